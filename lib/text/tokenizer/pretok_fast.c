/* pretok_fast: the table of classes, and the scanners.
 *
 * A class is a set of bits, found in two steps: a character's block of 256, and its place there. Equal blocks are
 * stored once (about 200 of 4,352). Only planes 0 to 3 and 14 have letters, marks or numerals in any Unicode version
 * so far; the test checks the others. The scanners follow the alternatives of their pattern in order; where the regex
 * would backtrack, the comment says to what. */
#include "text/tokenizer/pretok_fast.h"

#include <stdatomic.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "text/tokenizer/regex.h"
#include "text/unicode/unicode.h"

enum {
    LETTER = 1,  /* \p{L} */
    NUMERAL = 2, /* \p{N} */
    SPACE = 4,   /* \s */
    LINE = 8,    /* \r \n */
    UPPER = 16,  /* [\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}] */
    LOWER = 32   /* [\p{Ll}\p{Lm}\p{Lo}\p{M}] */
};
enum { BLOCK = 256, BLOCKS_OF_UNICODE = 0x110000 / BLOCK, BLOCKS_MAX = 1024, SEARCHED_BYTES_MAX = 2 << 20 };

struct pretok_classes {
    uint8_t ascii[256]; /* by byte; 0 for the parts of longer characters */
    uint16_t block_of[BLOCKS_OF_UNICODE];
    size_t blocks_count;
    uint8_t blocks[][BLOCK];
};

/* One table for the process; of two threads that make it at once, the second throws its own away. */
static _Atomic(struct pretok_classes *) shared_classes;

/* A text with the table, for the scanners. */
struct subject {
    const uint8_t *data;
    size_t length;
    const struct pretok_classes *classes;
};

/* ---- the table ---------------------------------------------------------------------------------------------- */

/* Whether a code point is looked up at all: no surrogates, no planes without letters. */
static bool is_searched(uint32_t point)
{
    return (point < 0x40000 || (point >> 16) == 14) && (point < 0xd800 || point > 0xdfff);
}

/* Sets `bit` for every character that the engine's class contains. */
static enum status mark_class(const char *class, uint8_t bit, struct bytes all, uint8_t *of_point, struct error *error)
{
    struct regex *regex;
    size_t begin = 0, end = 0;
    enum status status = regex_compile(bytes_of_text(class), &regex, error);
    if (status != STATUS_OK)
        return status;
    struct regex_scratch *scratch = regex_scratch_new();
    while ((status = regex_find(regex, scratch, all, end, &begin, &end, error)) == STATUS_OK) {
        for (size_t at = begin; at < end;) {
            uint32_t point;
            int length = utf8_decode(bytes_of(all.data + at, end - at), &point);
            CHECK(length > 0);
            of_point[point] |= bit;
            at += (size_t)length;
        }
    }
    regex_scratch_free(scratch);
    regex_free(regex);
    return status == STATUS_NOT_FOUND ? STATUS_OK : status;
}

static struct pretok_classes *compress(const uint8_t *of_point)
{
    struct pretok_classes *classes = mem_alloc(sizeof *classes + (size_t)BLOCKS_MAX * BLOCK);
    for (size_t block = 0; block < BLOCKS_OF_UNICODE; block++) {
        size_t same = classes->blocks_count;
        while (same > 0 && memcmp(classes->blocks[same - 1], of_point + block * BLOCK, BLOCK) != 0)
            same--;
        if (same == 0) {
            CHECK(classes->blocks_count < BLOCKS_MAX);
            memcpy(classes->blocks[classes->blocks_count], of_point + block * BLOCK, BLOCK);
            same = ++classes->blocks_count;
        }
        classes->block_of[block] = (uint16_t)(same - 1);
    }
    memcpy(classes->ascii, of_point, 0x80);
    return mem_realloc_array(classes, 1, sizeof *classes + classes->blocks_count * BLOCK);
}

static enum status make_classes(struct pretok_classes **out, struct error *error)
{
    static const struct {
        const char *class;
        uint8_t bit;
    } wanted[] = {{"[\\p{L}]+", LETTER},
                  {"[\\p{N}]+", NUMERAL},
                  {"[\\s]+", SPACE},
                  {"[\\r\\n]+", LINE},
                  {"[\\p{Lu}\\p{Lt}\\p{Lm}\\p{Lo}\\p{M}]+", UPPER},
                  {"[\\p{Ll}\\p{Lm}\\p{Lo}\\p{M}]+", LOWER}};
    uint8_t *of_point = mem_alloc(0x110000);
    enum status status = STATUS_OK;
    struct buf all;
    buf_init(&all, SEARCHED_BYTES_MAX);
    for (uint32_t point = 0; point < 0x110000; point++) {
        uint8_t encoded[4];
        if (is_searched(point))
            buf_append(&all, encoded, utf8_encode(point, encoded));
    }
    CHECK(!all.overflow);
    for (size_t i = 0; i < COUNT_OF(wanted) && status == STATUS_OK; i++)
        status = mark_class(wanted[i].class, wanted[i].bit, buf_bytes(&all), of_point, error);
    if (status == STATUS_OK)
        *out = compress(of_point);
    buf_free(&all);
    mem_free(of_point);
    return status;
}

enum status pretok_fast_prepare(struct pretok_fast *fast, struct error *error)
{
    struct pretok_classes *classes = atomic_load(&shared_classes);
    if (classes == NULL) {
        struct pretok_classes *made;
        enum status status = make_classes(&made, error);
        if (status != STATUS_OK)
            return status;
        if (atomic_compare_exchange_strong(&shared_classes, &classes, made))
            classes = made;
        else
            mem_free(made);
    }
    fast->classes = classes;
    return STATUS_OK;
}

/* ---- characters --------------------------------------------------------------------------------------------- */

/* The class of the character at `at`, and where the next one starts. */
static inline unsigned class_at(struct subject text, size_t at, size_t *next)
{
    const uint8_t *in = text.data + at;
    uint32_t point;
    if (in[0] < 0x80) {
        *next = at + 1;
        return text.classes->ascii[in[0]];
    }
    if (in[0] < 0xe0) {
        *next = at + 2;
        point = (uint32_t)(in[0] & 0x1f) << 6 | (in[1] & 0x3f);
    } else if (in[0] < 0xf0) {
        *next = at + 3;
        point = (uint32_t)(in[0] & 0x0f) << 12 | (uint32_t)(in[1] & 0x3f) << 6 | (in[2] & 0x3f);
    } else {
        *next = at + 4;
        point = (uint32_t)(in[0] & 0x07) << 18 | (uint32_t)(in[1] & 0x3f) << 12 | (uint32_t)(in[2] & 0x3f) << 6 |
                (in[3] & 0x3f);
    }
    return text.classes->blocks[text.classes->block_of[point / BLOCK]][point % BLOCK];
}

/* Where the run of characters that have a bit of `bits` ends; with bits 0: of those that have none of `none`. */
static inline size_t run_of(struct subject text, size_t at, unsigned bits)
{
    size_t next;
    while (at < text.length && (text.classes->ascii[text.data[at]] & bits) != 0)
        at++;
    while (at < text.length && (class_at(text, at, &next) & bits) != 0)
        at = next;
    return at;
}

static inline size_t run_without(struct subject text, size_t at, unsigned bits)
{
    size_t next;
    while (at < text.length && (class_at(text, at, &next) & bits) == 0)
        at = next;
    return at;
}

static inline size_t previous(struct subject text, size_t at)
{
    do
        at--;
    while ((text.data[at] & 0xc0) == 0x80);
    return at;
}

/* ---- parts that the patterns share -------------------------------------------------------------------------- */

static uint8_t folded(uint8_t c, enum pretok_contractions how)
{
    return how != PRETOK_LOWER && c >= 'A' && c <= 'Z' ? (uint8_t)(c + 32) : c;
}

/* The length of a contraction at `at`, 0: none there. Without regard to case, U+017F (c5 bf) is an s, too. */
static size_t contraction(struct subject text, size_t at, enum pretok_contractions how)
{
    size_t left = text.length - at;
    const uint8_t *in = text.data + at;
    if (left < 2 || in[0] != '\'')
        return 0;
    if (how == PRETOK_CASELESS && left >= 3 && in[1] == 0xc5 && in[2] == 0xbf)
        return 3;
    uint8_t first = folded(in[1], how);
    if (first == 's' || first == 't' || first == 'm' || first == 'd')
        return 2;
    if (left < 3)
        return 0;
    uint8_t second = folded(in[2], how);
    bool two = (first == 'r' && second == 'e') || (first == 'v' && second == 'e') || (first == 'l' && second == 'l');
    return two ? 3 : 0;
}

/* \s+(?!\S)|\s+ : white space up to its last character if something follows it, unless that is all there is. */
static size_t spaces(struct subject text, size_t at, size_t run_end)
{
    if (run_end == text.length)
        return run_end;
    size_t last = previous(text, run_end);
    return last > at ? last : run_end;
}

static size_t numerals(struct subject text, size_t at, size_t max)
{
    size_t next;
    for (size_t count = 0; count < max && at < text.length && (class_at(text, at, &next) & NUMERAL) != 0; count++)
        at = next;
    return at;
}

/* \s*[\r\n]+|\s+(?!\S)|\s+ : the first one backtracks to the last line end among the white space. */
static size_t lines_or_spaces(struct subject text, size_t at)
{
    size_t end = run_of(text, at, SPACE);
    for (size_t i = end; i > at; i--) {
        if (text.data[i - 1] == '\n' || text.data[i - 1] == '\r')
            return i;
    }
    return spaces(text, at, end);
}

/* ---- the patterns ------------------------------------------------------------------------------------------- */

static size_t scan_gpt2(const struct pretok_fast *fast, struct subject text, size_t at)
{
    size_t next, word = at, length = contraction(text, at, fast->contractions);
    if (length > 0)
        return at + length;
    if (text.data[at] == ' ' && at + 1 < text.length)
        word = at + 1;
    unsigned class = class_at(text, word, &next);
    if ((class & LETTER) != 0)
        return run_of(text, next, LETTER);
    if ((class & NUMERAL) != 0)
        return run_of(text, next, NUMERAL);
    if ((class & SPACE) == 0)
        return run_without(text, next, SPACE | LETTER | NUMERAL);
    return spaces(text, at, run_of(text, word, SPACE));
}

/* ` ?[^\s\p{L}\p{N}]+` and the line ends (and, in o200k, slashes) behind it; `at` when it doesn't match. */
static size_t others(struct subject text, size_t at, bool slashes)
{
    size_t next, start = at + (text.data[at] == ' ' ? 1 : 0);
    if (start == text.length || (class_at(text, start, &next) & (SPACE | LETTER | NUMERAL)) != 0)
        return at;
    size_t end = run_without(text, next, SPACE | LETTER | NUMERAL);
    while (end < text.length &&
           (text.data[end] == '\r' || text.data[end] == '\n' || (slashes && text.data[end] == '/')))
        end++;
    return end;
}

static size_t scan_cl100k(const struct pretok_fast *fast, struct subject text, size_t at)
{
    size_t next, end, length = contraction(text, at, fast->contractions);
    if (length > 0)
        return at + length;
    unsigned class = class_at(text, at, &next);
    if ((class & LETTER) != 0)
        return run_of(text, next, LETTER);
    if ((class & NUMERAL) != 0)
        return numerals(text, at, fast->digits_max);
    if ((class & LINE) == 0 && next < text.length && (class_at(text, next, &end) & LETTER) != 0)
        return run_of(text, end, LETTER);
    end = others(text, at, false);
    return end > at ? end : lines_or_spaces(text, at);
}

/* UPPER*LOWER+ from `at`, or UPPER+LOWER*; then a contraction. `at` when neither matches. */
static size_t cased_word(const struct pretok_fast *fast, struct subject text, size_t at, bool lower_needed)
{
    size_t next, upper = run_of(text, at, UPPER), end = run_of(text, upper, LOWER);
    if (end == upper && lower_needed) { /* gives back upper ones until what follows is a lower one, too */
        while (upper > at && (class_at(text, previous(text, upper), &next) & LOWER) == 0)
            upper = previous(text, upper);
        end = upper;
    }
    if (end == at || (!lower_needed && upper == at))
        return at;
    return end + contraction(text, end, fast->contractions);
}

static size_t scan_o200k(const struct pretok_fast *fast, struct subject text, size_t at)
{
    size_t next, end;
    unsigned class = class_at(text, at, &next);
    bool prefix = (class & (LETTER | NUMERAL | LINE)) == 0;
    for (int lower_needed = 1; lower_needed >= 0; lower_needed--) {
        if (prefix && next < text.length) {
            end = cased_word(fast, text, next, lower_needed != 0);
            if (end > next)
                return end;
        }
        end = cased_word(fast, text, at, lower_needed != 0);
        if (end > at)
            return end;
    }
    if ((class & NUMERAL) != 0)
        return numerals(text, at, fast->digits_max);
    end = others(text, at, true);
    return end > at ? end : lines_or_spaces(text, at);
}

/* Where the first numeral is. Eight bytes of ASCII at a time, as long as none is between 0x30 and 0x3f. */
static size_t find_numeral(struct subject text, size_t at)
{
    const uint64_t ones = 0x0101010101010101;
    while (at < text.length) {
        for (uint64_t eight; text.length - at >= sizeof eight; at += sizeof eight) {
            memcpy(&eight, text.data + at, sizeof eight);
            if (((eight | ((eight ^ ones * 0x30) - ones * 0x10)) & ones * 0x80) != 0)
                break;
        }
        for (size_t next, end = MIN_OF(at + 32, text.length); at < end; at = next) {
            if ((class_at(text, at, &next) & NUMERAL) != 0)
                return at;
        }
    }
    return at;
}

/* Where the piece ends that begins at `at`. The alternatives of all patterns but that of digits cover every character. */
static inline size_t piece_end(const struct pretok_fast *fast, struct subject text, size_t at)
{
    if (fast->family == PRETOK_DIGITS) {
        const size_t end = numerals(text, at, fast->digits_max);
        return end > at ? end : find_numeral(text, at);
    }
    return fast->family == PRETOK_GPT2     ? scan_gpt2(fast, text, at)
           : fast->family == PRETOK_CL100K ? scan_cl100k(fast, text, at)
                                           : scan_o200k(fast, text, at);
}

__attribute__((flatten)) size_t pretok_fast_cut(const struct pretok_fast *fast, struct bytes *whole,
                                                struct bytes *pieces, size_t most)
{
    const struct subject text = {.data = whole->data, .length = whole->length, .classes = fast->classes};
    size_t count = 0, at = 0;
    while (count < most && at < text.length) {
        const size_t end = piece_end(fast, text, at);
        pieces[count++] = bytes_of(text.data + at, end - at);
        at = end;
    }
    *whole = bytes_of(text.data + at, text.length - at);
    return count;
}

bool pretok_fast_find(const struct pretok_fast *fast, struct bytes whole, size_t from, size_t *begin, size_t *end)
{
    struct subject text = {.data = whole.data, .length = whole.length, .classes = fast->classes};
    if (from >= text.length)
        return false;
    *begin = fast->family == PRETOK_DIGITS ? find_numeral(text, from) : from;
    *end = *begin < text.length ? piece_end(fast, text, *begin) : *begin;
    return *begin < text.length;
}

/* ---- which pattern it is ------------------------------------------------------------------------------------ */

#define GPT2_WORDS     " ?\\p{L}+| ?\\p{N}+| ?[^\\s\\p{L}\\p{N}]+|\\s+(?!\\S)|\\s+"
#define CASELESS       "(?i:'s|'t|'re|'ve|'m|'ll|'d)"
#define LETTER_CASES   "'[sS]|'[tT]|'[rR][eE]|'[vV][eE]|'[mM]|'[lL][lL]|'[dD]"
#define CL100K(digits) "|[^\\r\\n\\p{L}\\p{N}]?\\p{L}+|" digits "| ?[^\\s\\p{L}\\p{N}]+[\\r\\n]*|\\s*[\\r\\n]+" SPACES
#define SPACES         "|\\s+(?!\\S)|\\s+"
#define UPPERS         "[\\p{Lu}\\p{Lt}\\p{Lm}\\p{Lo}\\p{M}]"
#define LOWERS         "[\\p{Ll}\\p{Lm}\\p{Lo}\\p{M}]"
#define ONE_BEFORE     "[^\\r\\n\\p{L}\\p{N}]?"
#define O200K                                                                                                          \
    ONE_BEFORE UPPERS "*" LOWERS "+" CASELESS "?|" ONE_BEFORE UPPERS "+" LOWERS "*" CASELESS                           \
                      "?|\\p{N}{1,3}| ?[^\\s\\p{L}\\p{N}]+[\\r\\n/]*|\\s*[\\r\\n]+" SPACES

static const struct {
    const char *pattern;
    struct pretok_fast fast;
} KNOWN[] = {
    {"'s|'t|'re|'ve|'m|'ll|'d|" GPT2_WORDS, {PRETOK_GPT2, PRETOK_LOWER, 0, NULL}},
    {"'(?:[sdmt]|ll|ve|re)|" GPT2_WORDS, {PRETOK_GPT2, PRETOK_LOWER, 0, NULL}},
    {CASELESS CL100K("\\p{N}"), {PRETOK_CL100K, PRETOK_CASELESS, 1, NULL}},
    {CASELESS CL100K("\\p{N}{1,3}"), {PRETOK_CL100K, PRETOK_CASELESS, 3, NULL}},
    {LETTER_CASES CL100K("\\p{N}"), {PRETOK_CL100K, PRETOK_LETTER_CASES, 1, NULL}},
    {LETTER_CASES CL100K("\\p{N}{1,3}"), {PRETOK_CL100K, PRETOK_LETTER_CASES, 3, NULL}},
    {O200K, {PRETOK_O200K, PRETOK_CASELESS, 3, NULL}},
    {"\\p{N}", {PRETOK_DIGITS, PRETOK_LOWER, 1, NULL}},
    {"\\p{N}{1,3}", {PRETOK_DIGITS, PRETOK_LOWER, 3, NULL}},
    {"\\p{N}+", {PRETOK_DIGITS, PRETOK_LOWER, SIZE_MAX, NULL}},
};

bool pretok_fast_known(struct bytes pattern, struct pretok_fast *out)
{
    for (size_t i = 0; i < COUNT_OF(KNOWN); i++) {
        if (bytes_equal(pattern, bytes_of_text(KNOWN[i].pattern))) {
            *out = KNOWN[i].fast;
            return true;
        }
    }
    return false;
}
