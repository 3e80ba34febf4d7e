/* cli/inspect/secrets.c: see secrets.h. */
#include "cli/inspect/secrets.h"

#include <ctype.h>

#include "base/check.h"
#include "base/format.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "worker/kinds/allowed.h"

#define SEPARATORS " \t\r\n\"'\\=,:;&?@{}[]"

/* Fewer than DISTINCT_BYTES could be part of another word by chance. */
enum { SECRET_BYTES_MIN = 4, DISTINCT_BYTES = 6, NUMBER_BYTES_MAX = 15, ENDING_BYTES = 24 };

enum secrecy { PUBLIC, SECRET_UNLESS_NUMBER, SECRET };

static struct bytes after(struct bytes text, size_t length)
{
    return length < text.length ? bytes_of(text.data + length, text.length - length) : BYTES_LITERAL("");
}

static struct bytes before_any(struct bytes text, const char *ends)
{
    size_t length = 0;
    while (length < text.length && strchr(ends, text.data[length]) == NULL) {
        length++;
    }
    return bytes_of(text.data, length);
}

struct bytes secrets_name_of(struct bytes word)
{
    return before_any(word, "= ");
}

bool secrets_is_name(struct bytes text)
{
    char ending[ENDING_BYTES] = "";
    const size_t length = MIN_OF(text.length, sizeof(ending));
    for (size_t i = 0; i < length; i++) {
        ending[i] = (char)tolower(text.data[text.length - length + i]);
    }
    return value_ends_with_any(bytes_of(ending, length),
                               "token|key|keys|key_id|secret|password|passwd|passphrase|"
                               "credential|credentials|auth|authorization|headers|cookie|connection_string");
}

bool secrets_is_number(struct bytes value)
{
    const struct bytes digits = bytes_trim_end(value, "kKmMgG");
    return value.length <= NUMBER_BYTES_MAX && digits.length > 0 && bytes_trim(digits, "= -.0123456789").length == 0;
}

/* ---- learning ---- */

static void add(struct secrets *secrets, struct bytes value, enum secrecy secrecy)
{
    char text[ENDING_BYTES];
    if (secrecy == PUBLIC || value.length < SECRET_BYTES_MIN ||
        value_switch(bytes_to_text(text, sizeof(text), value), &(bool){false})) {
        return;
    }
    if (secrecy == SECRET || !secrets_is_number(value)) {
        *ARRAY_PUSH(&secrets->values) = mem_strndup((const char *)value.data, value.length);
    }
}

/* The keys of JSON and YAML are public. All that follows a key like "password" is secret. */
static void learn(struct secrets *secrets, struct bytes name, struct bytes value, enum secrecy secrecy)
{
    secrecy = secrets_is_name(name) ? SECRET : secrecy;
    add(secrets, value, secrecy);
    for (size_t at = 0; at < value.length;) {
        const struct bytes word = before_any(after(value, at), SEPARATORS), rest = after(value, at + word.length);
        if (bytes_starts_with(rest, BYTES_LITERAL("\":")) || bytes_starts_with(rest, BYTES_LITERAL(": "))) {
            secrecy = secrets_is_name(word) ? SECRET : secrecy;
        } else if (word.length < value.length) {
            add(secrets, word, secrecy);
        }
        if (at > 0 && value.data[at - 1] == '\\') { /* without the n of \n */
            add(secrets, after(word, 1), secrecy);
        }
        at += word.length + 1;
    }
}

static void learn_pair(struct secrets *secrets, struct bytes pair, enum secrecy secrecy)
{
    const struct bytes name = secrets_name_of(pair);
    learn(secrets, name, after(pair, name.length + 1), secrecy);
}

void secrets_learn_key(struct secrets *secrets, struct bytes key)
{
    learn(secrets, BYTES_LITERAL(""), key, SECRET);
}

void secrets_learn_variable(struct secrets *secrets, const char *variable)
{
    learn_pair(secrets, bytes_of_text(variable), SECRET_UNLESS_NUMBER);
}

void secrets_learn_environment(struct secrets *secrets, char *const *variables)
{
    for (; *variables != NULL; variables++) {
        learn_pair(secrets, bytes_of_text(*variables), PUBLIC);
    }
}

static enum secrecy secrecy_of(const struct kind *kind, const struct flags_flag *flag)
{
    struct proto_argument words[] = {{bytes_of_text(flag->name)}, {flag->value}};
    const struct proto_view_model model = {
        .engine = bytes_of_text(kind->name), .engine_args = words, .engine_args_count = COUNT_OF(words)};
    if (secrets_is_name(words[0].name)) {
        return SECRET;
    }
    if (flag->row != NULL && flag->row->fate != FLAGS_DROPPED) {
        return PUBLIC;
    }
    return allowed_check(&(struct opts_list){0}, &model, &(struct error){0}) == STATUS_OK ? PUBLIC
                                                                                          : SECRET_UNLESS_NUMBER;
}

void secrets_learn_flag(struct secrets *secrets, const struct kind *kind, const struct flags_flag *flag)
{
    const enum secrecy secrecy = secrecy_of(kind, flag);
    learn_pair(secrets, flag->words[0].name, secrecy);
    for (size_t i = 1; i < flag->words_count; i++) {
        learn(secrets, secrets_name_of(flag->words[i].name), flag->words[i].name, secrecy);
    }
}

void secrets_learn_file(struct secrets *secrets, const struct kind *kind, struct bytes text)
{
    enum secrecy secrecy = SECRET_UNLESS_NUMBER;
    while (text.length > 0) {
        struct bytes line = before_any(text, "\n");
        text = after(text, line.length + 1);
        if (line.length > 0 && strchr(" \t\r-#", line.data[0]) == NULL) { /* it begins the next flag */
            const struct bytes key = before_any(line, ":");
            char name[FLAGS_NAME_BYTES];
            struct flags_flag flag;
            (void)format_into(name, sizeof(name), "--%.*s", (int)key.length, (const char *)key.data);
            CHECK(flags_next(kind, &(struct proto_argument){bytes_of_text(name)}, 1, &(size_t){0}, &flag));
            secrecy = secrecy_of(kind, &flag);
            line = after(line, key.length + 1);
        }
        line = bytes_trim(line, BYTES_BLANKS);
        if (!bytes_starts_with(line, BYTES_LITERAL("#"))) {
            learn(secrets, BYTES_LITERAL(""), line, secrecy);
        }
    }
}

void secrets_free(struct secrets *secrets)
{
    for (size_t i = 0; i < secrets->values.count; i++) {
        mem_free(secrets->values.items[i]);
    }
    ARRAY_FREE(&secrets->values);
}

/* ---- hiding ---- */

static bool is_in_word(struct bytes text, size_t at)
{
    return at < text.length && (isalnum(text.data[at]) || text.data[at] == '_');
}

/* How many bytes at that place are the secret, or its beginning before a cut. */
static size_t match(const char *secret, struct bytes text, size_t at)
{
    size_t length = 0;
    while (secret[length] != '\0' && at + length < text.length && text.data[at + length] == (uint8_t)secret[length]) {
        length++;
    }
    const bool is_whole = secret[length] == '\0';
    if (length >= DISTINCT_BYTES) {
        return is_whole || !is_in_word(text, at + length) ? length : 0;
    }
    return is_whole && !is_in_word(text, at - 1) && !is_in_word(text, at + length) ? length : 0;
}

static void hide_in_text(const struct secrets *secrets, struct bytes text, struct buf *out)
{
    for (size_t at = 0, hidden_until = 0; at < text.length; at++) {
        const bool was_hidden = at < hidden_until;
        for (size_t i = 0; i < secrets->values.count; i++) { /* secrets may overlap */
            const size_t end = at + match(secrets->values.items[i], text, at);
            hidden_until = MAX_OF(hidden_until, end);
        }
        if (at >= hidden_until) {
            buf_append_u8(out, text.data[at]);
        } else if (!was_hidden) {
            buf_append_text(out, REDACTED);
        }
    }
}

void secrets_hide(const struct secrets *secrets, struct bytes text, bool is_json, struct buf *out)
{
    if (!is_json) {
        hide_in_text(secrets, text, out);
        return;
    }
    for (bool is_string = false; text.length > 0;) {
        const struct bytes part = before_any(text, "\"\\"), rest = after(text, part.length);
        const size_t mark = bytes_starts_with(rest, BYTES_LITERAL("\\")) ? 2 : 1; /* an escape, or a quote */
        hide_in_text(is_string ? secrets : &(struct secrets){0}, part, out);
        buf_append(out, rest.data, MIN_OF(mark, rest.length));
        is_string ^= mark == 1;
        text = after(rest, mark);
    }
}
