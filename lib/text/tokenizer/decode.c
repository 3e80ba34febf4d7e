/* decode: each decoder makes a list of strings from a list of strings; in the end they are joined. */
#include "text/tokenizer/decode.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "text/tokenizer/alphabet.h"
#include "text/tokenizer/find.h"
#include "text/tokenizer/matches.h"
#include "text/tokenizer/regex.h"

/* A list of strings, one behind the other in one buffer. */
struct strings {
    struct buf text;
    size_t *ends;
    size_t count, capacity;
};

static void strings_init(struct strings *strings, size_t max)
{
    *strings = (struct strings){0};
    buf_init(&strings->text, max);
}

static void strings_free(struct strings *strings)
{
    buf_free(&strings->text);
    mem_free(strings->ends);
}

/* Closes the string that has been appended to `text`. */
static void end_string(struct strings *strings)
{
    ARRAY_RESERVE(strings->ends, strings->capacity, strings->count + 1);
    strings->ends[strings->count++] = strings->text.length;
}

static void add_string(struct strings *strings, struct bytes text)
{
    buf_append_bytes(&strings->text, text);
    end_string(strings);
}

static struct bytes string_at(const struct strings *strings, size_t i)
{
    size_t begin = i == 0 ? 0 : strings->ends[i - 1];
    if (strings->ends[i] == begin)
        return bytes_of(NULL, 0);
    return bytes_of(strings->text.data + begin, strings->ends[i] - begin);
}

static void append_replaced(struct bytes text, struct bytes pattern, struct bytes content, struct buf *out)
{
    while (pattern.length > 0 && text.length > 0) {
        const uint8_t *found = find_text(text, pattern);
        if (found == NULL)
            break;
        size_t before = (size_t)(found - text.data);
        buf_append(out, text.data, before);
        buf_append_bytes(out, content);
        text = bytes_of(found + pattern.length, text.length - before - pattern.length);
    }
    buf_append_bytes(out, text);
}

/* ---- the decoders ------------------------------------------------------------------------------------------- */

/* A token as bytes if all of its characters are of the alphabet; false and nothing appended otherwise. */
static bool append_alphabet(struct bytes token, struct buf *out)
{
    size_t before = out->length;
    for (size_t at = 0; at < token.length;) {
        uint32_t character = 0;
        int length = utf8_decode(bytes_of(token.data + at, token.length - at), &character);
        int byte = length > 0 ? alphabet_byte(character) : -1;
        if (byte < 0) {
            out->length = before;
            return false;
        }
        buf_append_u8(out, (uint8_t)byte);
        at += (size_t)length;
    }
    return true;
}

static void byte_level(const struct strings *in, struct strings *out)
{
    struct buf bytes;
    buf_init(&bytes, out->text.max);
    for (size_t i = 0; i < in->count; i++) {
        struct bytes token = string_at(in, i);
        if (!append_alphabet(token, &bytes))
            buf_append_bytes(&bytes, token);
    }
    utf8_replace(buf_bytes(&bytes), &out->text);
    end_string(out);
    buf_free(&bytes);
}

/* <0xNN>, as Rust reads NN: in either case, or one digit behind a plus. */
static int byte_of_token(struct bytes token)
{
    if (token.length != 6 || memcmp(token.data, "<0x", 3) != 0 || token.data[5] != '>')
        return -1;
    int high = token.data[3] == '+' ? 0 : bytes_hex_digit(token.data[3]), low = bytes_hex_digit(token.data[4]);
    return high < 0 || low < 0 ? -1 : high * 16 + low;
}

static void end_run(struct buf *run, struct strings *out)
{
    if (run->length == 0)
        return;
    if (utf8_valid(buf_bytes(run))) {
        add_string(out, buf_bytes(run));
    } else {
        for (size_t i = 0; i < run->length; i++)
            add_string(out, BYTES_LITERAL("\xef\xbf\xbd"));
    }
    buf_clear(run);
}

static void byte_fallback(const struct strings *in, struct strings *out)
{
    struct buf run;
    buf_init(&run, out->text.max);
    for (size_t i = 0; i < in->count; i++) {
        struct bytes token = string_at(in, i);
        int byte = byte_of_token(token);
        if (byte >= 0) {
            buf_append_u8(&run, (uint8_t)byte);
            continue;
        }
        end_run(&run, out);
        add_string(out, token);
    }
    end_run(&run, out);
    buf_free(&run);
}

static void strip(const struct vocab_rule *rule, struct bytes token, struct strings *out)
{
    for (uint32_t i = 0; i < rule->count && bytes_starts_with(token, rule->content); i++)
        token = bytes_of(token.data + rule->content.length, token.length - rule->content.length);
    for (uint32_t i = 0; i < rule->count_behind && token.length >= rule->content.length; i++) {
        size_t rest = token.length - rule->content.length;
        if (!bytes_equal(bytes_of(token.data + rest, rule->content.length), rule->content))
            break;
        token.length = rest;
    }
    add_string(out, token);
}

/* What English texts are tidied of, in the reference's order. */
static void clean_up(struct bytes text, struct buf *out)
{
    static const char *const pairs[][2] = {{" .", "."},   {" ?", "?"},     {" !", "!"},    {" ,", ","},
                                           {" ' ", "'"},  {" n't", "n't"}, {" 'm", "'m"},  {" do not", " don't"},
                                           {" 's", "'s"}, {" 've", "'ve"}, {" 're", "'re"}};
    struct buf buffers[2];
    size_t next = 0;
    buf_init(&buffers[0], out->max);
    buf_init(&buffers[1], out->max);
    for (size_t i = 0; i < COUNT_OF(pairs); i++) {
        buf_clear(&buffers[next]);
        append_replaced(text, bytes_of_text(pairs[i][0]), bytes_of_text(pairs[i][1]), &buffers[next]);
        text = buf_bytes(&buffers[next]);
        next = 1 - next;
    }
    buf_append_bytes(out, text);
    buf_free(&buffers[0]);
    buf_free(&buffers[1]);
}

static void end_cleaned(bool clean, struct buf *token, struct strings *out)
{
    if (clean && memchr(buf_text(token), ' ', token->length) != NULL)
        clean_up(buf_bytes(token), &out->text);
    else
        buf_append_bytes(&out->text, buf_bytes(token));
    end_string(out);
    buf_clear(token);
}

static void wordpiece(const struct vocab_rule *rule, const struct strings *in, struct strings *out)
{
    struct buf token;
    buf_init(&token, out->text.max);
    for (size_t i = 0; i < in->count; i++) {
        struct bytes text = string_at(in, i);
        if (i > 0 && bytes_starts_with(text, rule->content))
            text = bytes_of(text.data + rule->content.length, text.length - rule->content.length);
        else if (i > 0)
            buf_append_u8(&token, ' ');
        buf_append_bytes(&token, text);
        end_cleaned(rule->clean, &token, out);
    }
    buf_free(&token);
}

static void ctc(const struct vocab_rule *rule, const struct strings *in, struct strings *out)
{
    struct buf token, cleaned;
    buf_init(&token, out->text.max);
    buf_init(&cleaned, out->text.max);
    for (size_t i = 0; i < in->count; i++) {
        struct bytes text = string_at(in, i);
        if (i > 0 && bytes_equal(text, string_at(in, i - 1)))
            continue;
        buf_clear(&token);
        append_replaced(text, rule->pattern, BYTES_LITERAL(""), &token);
        if (rule->clean) {
            buf_clear(&cleaned);
            clean_up(buf_bytes(&token), &cleaned);
            buf_clear(&token);
            append_replaced(buf_bytes(&cleaned), rule->content, BYTES_LITERAL(" "), &token);
        }
        if (token.length > 0)
            add_string(out, buf_bytes(&token));
    }
    buf_free(&token);
    buf_free(&cleaned);
}

/* The first token loses all of its marks; in others they are spaces. */
static void metaspace(const struct vocab_rule *rule, const struct strings *in, struct strings *out)
{
    for (size_t i = 0; i < in->count; i++) {
        struct bytes space = i == 0 && rule->prepend ? BYTES_LITERAL("") : BYTES_LITERAL(" ");
        append_replaced(string_at(in, i), rule->content, space, &out->text);
        end_string(out);
    }
}

/* A Replace with a regex, in each string by itself. */
static enum status replace_matches(const struct vocab_rule *rule, const struct regex *regex, const struct strings *in,
                                   struct strings *out, struct error *error)
{
    struct regex_scratch *scratch = regex_scratch_new();
    enum status status = STATUS_NOT_FOUND;
    for (size_t i = 0; i < in->count && status == STATUS_NOT_FOUND; i++) {
        struct bytes text = string_at(in, i);
        struct matches matches;
        size_t begin, end, done = 0;
        matches_init(&matches, regex, scratch, text);
        while ((status = matches_next(&matches, &begin, &end, error)) == STATUS_OK) {
            buf_append(&out->text, text.data + done, begin - done);
            buf_append_bytes(&out->text, rule->content);
            done = end;
        }
        if (status == STATUS_NOT_FOUND)
            add_string(out, bytes_of(text.data + done, text.length - done));
    }
    regex_scratch_free(scratch);
    return status == STATUS_NOT_FOUND ? STATUS_OK : status;
}

static void run_decoder(const struct vocab_rule *rule, const struct strings *in, struct strings *out)
{
    switch (rule->kind) {
    case RULE_DECODE_BYTE_LEVEL:
        byte_level(in, out);
        break;
    case RULE_BYTE_FALLBACK:
        byte_fallback(in, out);
        break;
    case RULE_FUSE:
        add_string(out, buf_bytes(&in->text));
        break;
    case RULE_METASPACE:
        metaspace(rule, in, out);
        break;
    case RULE_WORDPIECE:
        wordpiece(rule, in, out);
        break;
    case RULE_CTC:
        ctc(rule, in, out);
        break;
    case RULE_REPLACE:
        for (size_t i = 0; i < in->count; i++) {
            append_replaced(string_at(in, i), rule->pattern, rule->content, &out->text);
            end_string(out);
        }
        break;
    case RULE_STRIP:
        for (size_t i = 0; i < in->count; i++)
            strip(rule, string_at(in, i), out);
        break;
    case RULE_SUFFIX:
        for (size_t i = 0; i < in->count; i++) {
            struct bytes space = i + 1 == in->count ? BYTES_LITERAL("") : BYTES_LITERAL(" ");
            append_replaced(string_at(in, i), rule->content, space, &out->text);
            end_string(out);
        }
        break;
    default:
        CHECK(false);
    }
}

struct decoders {
    const struct vocab_tokenizer *from;
    struct regex **regexes; /* by decoder; NULL: it has none */
};

enum status decoders_new(const struct vocab_tokenizer *from, struct decoders **out, struct error *error)
{
    struct decoders *decoders = mem_new(struct decoders);
    decoders->from = from;
    decoders->regexes = mem_new_array(struct regex *, from->decoders.count);
    enum status status = STATUS_OK;
    for (size_t i = 0; i < from->decoders.count && status == STATUS_OK; i++) {
        const struct vocab_rule *rule = &from->decoders.list[i];
        if (rule->kind == RULE_REPLACE && rule->regex)
            status = regex_compile(rule->pattern, &decoders->regexes[i], error);
    }
    if (status != STATUS_OK)
        decoders_free(decoders);
    else
        *out = decoders;
    return status;
}

void decoders_free(struct decoders *decoders)
{
    if (decoders == NULL)
        return;
    for (size_t i = 0; i < decoders->from->decoders.count; i++)
        regex_free(decoders->regexes[i]);
    mem_free(decoders->regexes);
    mem_free(decoders);
}

enum status decoders_run(const struct decoders *decoders, const struct bytes *pieces, size_t count, struct buf *out,
                         struct error *error)
{
    const struct vocab_rules *rules = &decoders->from->decoders;
    struct strings lists[2];
    size_t now = 0;
    enum status status = STATUS_OK;
    strings_init(&lists[0], out->max);
    strings_init(&lists[1], out->max);
    for (size_t i = 0; i < count; i++) {
        if (decoders->from->no_decoder && i > 0)
            buf_append_u8(&lists[0].text, ' ');
        add_string(&lists[0], pieces[i]);
    }
    for (size_t i = 0; i < rules->count && status == STATUS_OK; i++) {
        struct strings *to = &lists[1 - now];
        buf_clear(&to->text);
        to->count = 0;
        if (decoders->regexes[i] != NULL)
            status = replace_matches(&rules->list[i], decoders->regexes[i], &lists[now], to, error);
        else
            run_decoder(&rules->list[i], &lists[now], to);
        now = 1 - now;
    }
    if (lists[0].text.overflow || lists[1].text.overflow)
        out->overflow = true;
    if (status == STATUS_OK)
        buf_append_bytes(out, buf_bytes(&lists[now].text));
    strings_free(&lists[0]);
    strings_free(&lists[1]);
    return status;
}
