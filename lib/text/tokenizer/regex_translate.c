/* regex_translate: one pass over the pattern, and a small recursive descent for bracketed classes.
 *
 * A class is a union of simple items (which PCRE2 can say between brackets) and parts of their own; unions are joined
 * by
 * &&. Both become groups of alternatives and look-aheads around single characters: PCRE2 10.42 has no set operations.
 */
#include "text/tokenizer/regex_translate.h"

#include <stdbool.h>
#include <string.h>

#include "base/check.h"

/* White_Space and its complement, as ranges for a bracketed class. */
#define SPACES                                                                                                         \
    "\\x{9}-\\x{d}\\x{20}\\x{85}\\x{a0}\\x{1680}\\x{2000}-\\x{200a}\\x{2028}\\x{2029}\\x{202f}\\x{205f}\\x{3000}"
#define WORDS "\\p{Alphabetic}\\p{M}\\p{Nd}\\p{Pc}"
#define WORD  "[" WORDS "]"

struct translator {
    struct bytes pattern;
    size_t at;
    struct buf *out;
    struct error *error;
};

static enum status refuse(struct translator *translator, const char *what)
{
    return error_set(
        translator->error, STATUS_UNSUPPORTED, "the regex \"%.*s\" uses %s, which shoal does not translate",
        (int)MIN_OF(translator->pattern.length, (size_t)200), (const char *)translator->pattern.data, what);
}

static enum status unfinished(struct translator *translator)
{
    return error_set(translator->error, STATUS_INVALID, "the regex \"%.*s\" has an unterminated class",
                     (int)MIN_OF(translator->pattern.length, (size_t)200), (const char *)translator->pattern.data);
}

static bool ahead(const struct translator *translator, const char *text)
{
    struct bytes rest =
        bytes_of(translator->pattern.data + translator->at, translator->pattern.length - translator->at);
    return bytes_starts_with(rest, bytes_of_text(text));
}

/* ---- escapes ------------------------------------------------------------------------------------------------ */

/* Classes by a letter, as items between brackets. */
static const struct {
    char letter, negated;
    const char *items;
} LETTERS[] = {{'s', 'S', SPACES}, {'w', 'W', WORDS}, {'d', 'D', "\\p{Nd}"}, {'h', 'H', "0-9a-fA-F"}};

/* A class escape at `at`: its items, and whether they are negated; NULL: it is none. */
static const char *class_escape(const struct translator *translator, bool *negated)
{
    char letter = (char)translator->pattern.data[translator->at + 1];
    for (size_t i = 0; i < COUNT_OF(LETTERS); i++) {
        *negated = LETTERS[i].negated == letter;
        if (*negated || LETTERS[i].letter == letter)
            return LETTERS[i].items;
    }
    return NULL;
}

/* \uHHHH, \xHH: characters. \x{…} is the same in both. */
static enum status numeric_escape(struct translator *translator, struct buf *out)
{
    const uint8_t *data = translator->pattern.data + translator->at;
    size_t left = translator->pattern.length - translator->at, digits = data[1] == 'u' ? 4 : 2, count = 0;
    if (left > 2 && data[1] == 'x' && data[2] == '{') {
        const uint8_t *end = memchr(data, '}', left);
        size_t length = end == NULL ? left : (size_t)(end - data) + 1;
        buf_append(out, data, length);
        translator->at += length;
        return STATUS_OK;
    }
    while (count < digits && count + 2 < left && bytes_hex_digit(data[count + 2]) >= 0)
        count++;
    if (count == 0 || (data[1] == 'u' && count < 4))
        return refuse(translator, "an incomplete number");
    if (data[1] == 'x' && count == 2 && data[2] >= '8')
        return refuse(translator, "a byte that is not a character");
    buf_printf(out, "\\x{%.*s}", (int)count, (const char *)data + 2);
    translator->at += 2 + count;
    return STATUS_OK;
}

/* Copies an escape that both read alike. But PCRE2 takes a script's bare name for Script_Extensions, which count the
 * punctuation and marks that scripts share. */
static void copy_escape(struct translator *translator, struct buf *out)
{
    static const char *const scripts[] = {"Han}",     "Hiragana}", "Katakana}", "Hangul}", "Bopomofo}",
                                          "Latin}",   "Greek}",    "Cyrillic}", "Arabic}", "Devanagari}",
                                          "Bengali}", "Tamil}",    "Myanmar}",  "Thai}"};
    const bool is_property = ahead(translator, "\\p{") || ahead(translator, "\\P{");
    const size_t length = is_property ? 3 : 2;
    buf_append(out, translator->pattern.data + translator->at, length);
    translator->at += length;
    for (size_t i = 0; i < COUNT_OF(scripts) && is_property; i++) {
        if (ahead(translator, scripts[i]))
            buf_append_text(out, "sc:");
    }
}

static enum status escape(struct translator *translator)
{
    static const struct {
        char letter;
        const char *means;
    } assertions[] = {{'b', "(?:(?<=" WORD ")(?!" WORD ")|(?<!" WORD ")(?=" WORD "))"},
                      {'B', "(?:(?<=" WORD ")(?=" WORD ")|(?<!" WORD ")(?!" WORD "))"},
                      {'Z', "(?=\\n?\\z)"}};
    if (translator->at + 1 == translator->pattern.length)
        return refuse(translator, "a backslash at its end");
    uint8_t letter = translator->pattern.data[translator->at + 1];
    bool negated;
    const char *items = class_escape(translator, &negated);
    if (items != NULL) {
        buf_printf(translator->out, negated ? "[^%s]" : "[%s]", items);
        translator->at += 2;
        return STATUS_OK;
    }
    for (size_t i = 0; i < COUNT_OF(assertions); i++) {
        if ((uint8_t)assertions[i].letter == letter) {
            buf_append_text(translator->out, assertions[i].means);
            translator->at += 2;
            return STATUS_OK;
        }
    }
    if (letter == 'u' || letter == 'x')
        return numeric_escape(translator, translator->out);
    if (letter != 0 && strchr("XGKyYNOcCM", letter) != NULL)
        return refuse(translator, "an escape of its dialect");
    copy_escape(translator, translator->out);
    return STATUS_OK;
}

/* ---- classes ------------------------------------------------------------------------------------------------ */

static const struct {
    const char *name, *items;
} POSIX[] = {
    {"alpha", "\\p{Alphabetic}"},
    {"digit", "\\p{Nd}"},
    {"alnum", "\\p{Alphabetic}\\p{Nd}"},
    {"upper", "\\p{Uppercase}"},
    {"lower", "\\p{Lowercase}"},
    {"space", SPACES},
    {"blank", "\\p{Zs}\\x{9}"},
    {"cntrl", "\\p{Cc}"},
    {"punct", "\\p{P}\\p{S}"},
    {"xdigit", "0-9a-fA-F"},
    {"word", WORDS},
    {"ascii", "\\x{0}-\\x{7f}"},
    {"graph", "\\p{L}\\p{M}\\p{N}\\p{P}\\p{S}\\p{Cf}\\p{Co}"},
    {"print", "\\p{L}\\p{M}\\p{N}\\p{P}\\p{S}\\p{Cf}\\p{Co}\\p{Zs}"},
};

/* One union of a class, while it is read. */
struct set {
    struct buf items;  /* between brackets */
    struct buf others; /* alternatives, each behind a | */
};

static enum status read_class(struct translator *translator, struct buf *out, int depth);

static void add_items(struct set *set, const char *items, bool negated)
{
    if (negated)
        buf_printf(&set->others, "|[^%s]", items);
    else
        buf_append_text(&set->items, items);
}

/* [:name:] or [:^name:]; *found is false when it is something else. */
static enum status posix(struct translator *translator, struct set *set, bool *found)
{
    struct bytes rest =
        bytes_of(translator->pattern.data + translator->at, translator->pattern.length - translator->at);
    bool negated = rest.length > 2 && rest.data[2] == '^';
    size_t begin = negated ? 3 : 2;
    for (size_t i = 0; i < COUNT_OF(POSIX) && rest.length > begin; i++) {
        size_t length = strlen(POSIX[i].name);
        struct bytes name = bytes_of(rest.data + begin, rest.length - begin);
        if (name.length < length + 2 || memcmp(name.data, POSIX[i].name, length) != 0 || name.data[length] != ':' ||
            name.data[length + 1] != ']')
            continue;
        add_items(set, POSIX[i].items, negated);
        translator->at += begin + length + 2;
        *found = true;
        return STATUS_OK;
    }
    *found = false;
    return STATUS_OK;
}

static enum status class_item(struct translator *translator, struct set *set, int depth)
{
    struct bytes pattern = translator->pattern;
    uint8_t c = pattern.data[translator->at];
    if (c == '[') {
        bool found = false;
        enum status status = ahead(translator, "[:") ? posix(translator, set, &found) : STATUS_OK;
        if (status != STATUS_OK || found)
            return status;
        buf_append_u8(&set->others, '|');
        return read_class(translator, &set->others, depth + 1);
    }
    if (c != '\\') {
        buf_append_u8(&set->items, c);
        translator->at++;
        return STATUS_OK;
    }
    if (translator->at + 1 == pattern.length)
        return unfinished(translator);
    bool negated;
    const char *items = class_escape(translator, &negated);
    uint8_t letter = pattern.data[translator->at + 1];
    if (items == NULL && (letter == 'u' || letter == 'x'))
        return numeric_escape(translator, &set->items);
    if (items == NULL && letter != 0 && strchr("RXGKyYNOcCMBAZz", letter) != NULL)
        return refuse(translator, "an escape of its dialect in a class");
    if (items == NULL) {
        copy_escape(translator, &set->items);
        return STATUS_OK;
    }
    add_items(set, items, negated);
    translator->at += 2;
    return STATUS_OK;
}

/* Appends the union: [items], or (?:[items]|…). */
static void put_set(const struct set *set, struct buf *out)
{
    const char *items = buf_text(&set->items), *others = buf_text(&set->others);
    if (set->others.length == 0)
        buf_printf(out, set->items.length == 0 ? "(?!)" : "[%s]", items);
    else if (set->items.length == 0)
        buf_printf(out, "(?:%s)", others + 1);
    else
        buf_printf(out, "(?:[%s]%s)", items, others);
}

/* Reads one union, up to && or the class's end. */
static enum status read_union(struct translator *translator, struct set *set, bool first, int depth)
{
    bool any = false;
    while (translator->at < translator->pattern.length) {
        if (ahead(translator, "&&"))
            return STATUS_OK;
        if (translator->pattern.data[translator->at] == ']') {
            if (any || !first)
                return STATUS_OK;
            buf_append_text(&set->items, "\\]"); /* in front of everything else it is a character */
            translator->at++;
        } else {
            enum status status = class_item(translator, set, depth);
            if (status != STATUS_OK)
                return status;
        }
        any = true;
    }
    return unfinished(translator);
}

/* All but the last union are looked at ahead, the last one is matched: *plain when there is only one, of items only. */
static enum status read_unions(struct translator *translator, struct buf *out, bool *plain, int depth)
{
    enum status status = STATUS_OK;
    for (size_t count = 0; status == STATUS_OK; count++) {
        struct set set;
        buf_init(&set.items, out->max);
        buf_init(&set.others, out->max);
        status = read_union(translator, &set, count == 0, depth);
        bool last = status == STATUS_OK && !ahead(translator, "&&");
        *plain = count == 0 && last && set.others.length == 0;
        if (status == STATUS_OK) {
            buf_append_text(out, last ? "" : "(?=");
            put_set(&set, out);
            buf_append_text(out, last ? "" : ")");
        }
        buf_free(&set.items);
        buf_free(&set.others);
        translator->at += status == STATUS_OK && !last ? 2 : 0;
        if (last)
            break;
    }
    return status;
}

/* From [ to its ]. */
static enum status read_class(struct translator *translator, struct buf *out, int depth)
{
    if (depth > REGEX_CLASS_DEPTH_MAX)
        return refuse(translator, "classes nested too deeply");
    struct buf inner;
    bool plain = false;
    translator->at++;
    bool negated = ahead(translator, "^");
    translator->at += negated ? 1 : 0;
    buf_init(&inner, out->max);
    enum status status = read_unions(translator, &inner, &plain, depth);
    translator->at++; /* the ] */
    if (status == STATUS_OK && !negated)
        buf_printf(out, plain ? "%s" : "(?:%s)", buf_text(&inner));
    else if (status == STATUS_OK && plain && inner.data[0] == '[')
        buf_printf(out, "[^%s", buf_text(&inner) + 1);
    else if (status == STATUS_OK)
        buf_printf(out, "(?:(?!%s)(?s:.))", buf_text(&inner));
    buf_free(&inner);
    return status;
}

/* ---- the rest ----------------------------------------------------------------------------------------------- */

/* The options of a group: Ruby's m is PCRE2's s. Copies up to the last of them. */
static enum status group_options(struct translator *translator)
{
    struct bytes pattern = translator->pattern;
    if (ahead(translator, "(?~"))
        return refuse(translator, "an absent operator");
    if (!ahead(translator, "(?")) {
        buf_append_u8(translator->out, '(');
        translator->at++;
        return STATUS_OK;
    }
    buf_append_text(translator->out, "(?");
    translator->at += 2;
    size_t end = translator->at;
    while (end < pattern.length && strchr("imx-", pattern.data[end]) != NULL && pattern.data[end] != 0)
        end++;
    if (end < pattern.length && (pattern.data[end] == ':' || pattern.data[end] == ')')) {
        for (; translator->at < end; translator->at++) {
            uint8_t option = pattern.data[translator->at];
            buf_append_u8(translator->out, option == 'm' ? 's' : option);
        }
    }
    return STATUS_OK;
}

/* {n,m} as it is, {,n} from 0; a + behind one would be possessive in PCRE2 and is not in Ruby. */
static enum status braces(struct translator *translator)
{
    struct bytes pattern = translator->pattern;
    size_t end = translator->at + 1;
    while (end < pattern.length && ((pattern.data[end] >= '0' && pattern.data[end] <= '9') || pattern.data[end] == ','))
        end++;
    bool quantifier = end < pattern.length && pattern.data[end] == '}' && end > translator->at + 1;
    if (quantifier && end + 1 < pattern.length && pattern.data[end + 1] == '+')
        return refuse(translator, "a + after a counted repetition");
    buf_append_u8(translator->out, '{');
    if (quantifier && pattern.data[translator->at + 1] == ',')
        buf_append_u8(translator->out, '0');
    translator->at++;
    return STATUS_OK;
}

enum status regex_translate(struct bytes pattern, struct buf *out, struct error *error)
{
    struct translator translator = {.pattern = pattern, .out = out, .error = error};
    enum status status = STATUS_OK;
    while (translator.at < pattern.length && status == STATUS_OK) {
        uint8_t c = pattern.data[translator.at];
        if (c == '\\') {
            status = escape(&translator);
        } else if (c == '[') {
            status = read_class(&translator, out, 1);
        } else if (c == '(') {
            status = group_options(&translator);
        } else if (c == '{') {
            status = braces(&translator);
        } else {
            buf_append_u8(out, c);
            translator.at++;
        }
    }
    if (status == STATUS_OK && out->overflow)
        return refuse(&translator, "more than the translator's limits allow");
    return status;
}
