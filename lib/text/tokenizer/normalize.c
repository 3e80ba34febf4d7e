/* normalize: the steps. Those that work character by character share one loop (`each`), with a function per step. */
#include "text/tokenizer/normalize.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "text/tokenizer/alphabet.h"
#include "text/tokenizer/find.h"
#include "text/tokenizer/matches.h"
#include "text/tokenizer/precompiled.h"
#include "text/unicode/unicode.h"

struct step {
    const struct vocab_rule *rule;
    struct regex *regex;
    struct precompiled *map;
};

struct normalizer {
    struct step *steps;
    size_t count;
};

void normalize_scratch_init(struct normalize_scratch *scratch, size_t max)
{
    *scratch = (struct normalize_scratch){0};
    buf_init(&scratch->buffers[0], max);
    buf_init(&scratch->buffers[1], max);
}

void normalize_scratch_free(struct normalize_scratch *scratch)
{
    buf_free(&scratch->buffers[0]);
    buf_free(&scratch->buffers[1]);
    regex_scratch_free(scratch->regex);
}

size_t normalize_scratch_capacity(const struct normalize_scratch *scratch)
{
    return MAX_OF(scratch->buffers[0].capacity, scratch->buffers[1].capacity);
}

enum status normalizer_new(const struct vocab_rules *rules, struct normalizer **out, struct error *error)
{
    struct normalizer *normalizer = mem_new(struct normalizer);
    normalizer->steps = mem_new_array(struct step, rules->count);
    normalizer->count = rules->count;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < rules->count && status == STATUS_OK; i++) {
        struct step *step = &normalizer->steps[i];
        step->rule = &rules->list[i];
        if (step->rule->kind == RULE_REPLACE && step->rule->regex)
            status = regex_compile(step->rule->pattern, &step->regex, error);
        else if (step->rule->kind == RULE_PRECOMPILED)
            status = precompiled_new(step->rule->content, &step->map, error);
    }
    if (status != STATUS_OK)
        normalizer_free(normalizer);
    else
        *out = normalizer;
    return status;
}

void normalizer_free(struct normalizer *normalizer)
{
    if (normalizer == NULL)
        return;
    for (size_t i = 0; i < normalizer->count; i++) {
        regex_free(normalizer->steps[i].regex);
        precompiled_free(normalizer->steps[i].map);
    }
    mem_free(normalizer->steps);
    mem_free(normalizer);
}

/* ---- character by character --------------------------------------------------------------------------------- */

/* One character as a step writes it; returns where the next one goes. There is room for CHARACTER_MAX bytes. */
typedef uint8_t *character_step(const struct vocab_rule *rule, uint32_t point, uint8_t *to);

enum { CHUNK = 1024, CHARACTER_MAX = 8 };

static inline uint8_t *put(uint8_t *to, uint32_t point)
{
    if (point < 0x80) {
        *to = (uint8_t)point;
        return to + 1;
    }
    return to + utf8_encode(point, to);
}

/* Inlined with each step: these loops see every character of a text. A character of n bytes becomes at most 2 n, or n
 * and two spaces. */
static inline __attribute__((always_inline)) void each(const struct vocab_rule *rule, struct bytes text,
                                                       character_step *step, struct buf *out)
{
    for (size_t at = 0; at < text.length;) {
        size_t end = MIN_OF(at + CHUNK, text.length);
        uint8_t *begin = buf_reserve(out, 2 * (end - at) + CHARACTER_MAX), *to = begin;
        if (begin == NULL)
            return;
        while (at < end) {
            uint32_t point = text.data[at];
            int length = point < 0x80 ? 1 : utf8_decode(bytes_of(text.data + at, text.length - at), &point);
            CHECK(length > 0);
            to = step(rule, point, to);
            at += (size_t)length;
        }
        *to = 0;
        out->length += (size_t)(to - begin);
    }
}

static inline uint8_t *lower(const struct vocab_rule *rule, uint32_t point, uint8_t *to)
{
    (void)rule;
    if (point < 0x80) {
        *to = (uint8_t)(point >= 'A' && point <= 'Z' ? point + 32 : point);
        return to + 1;
    }
    if (point == 0x130) /* the one character whose lower case is two */
        return put(put(to, 'i'), 0x307);
    return put(to, unicode_to_lower(point));
}

static inline uint8_t *drop_marks(const struct vocab_rule *rule, uint32_t point, uint8_t *to)
{
    (void)rule;
    return unicode_is_mark(point) ? to : put(to, point);
}

static inline uint8_t *drop_nonspacing(const struct vocab_rule *rule, uint32_t point, uint8_t *to)
{
    (void)rule;
    return unicode_is_nonspacing(point) ? to : put(to, point);
}

static bool is_chinese(uint32_t point)
{
    return (point >= 0x4e00 && point <= 0x9fff) || (point >= 0x3400 && point <= 0x4dbf) ||
           (point >= 0x20000 && point <= 0x2a6df) || (point >= 0x2a700 && point <= 0x2b73f) ||
           (point >= 0x2b740 && point <= 0x2b81f) || (point >= 0x2b920 && point <= 0x2ceaf) ||
           (point >= 0xf900 && point <= 0xfaff) || (point >= 0x2f800 && point <= 0x2fa1f);
}

/* BERT's cleaning and the spaces around ideographs. */
static inline uint8_t *clean(const struct vocab_rule *rule, uint32_t point, uint8_t *to)
{
    if (point > ' ' && point < 0x7f) {
        *to = (uint8_t)point;
        return to + 1;
    }
    bool chinese = is_chinese(point);
    if (rule->clean && !chinese) {
        bool space = point == '\t' || point == '\n' || point == '\r' || unicode_is_space(point);
        if (point == 0 || point == 0xfffd ||
            (unicode_is_other(point) && !(space && point <= '\r' && point != 0x0b && point != 0x0c)))
            return to;
        if (space)
            point = ' ';
    }
    return chinese && rule->chinese ? put(put(put(to, ' '), point), ' ') : put(to, point);
}

static inline uint8_t *nmt(const struct vocab_rule *rule, uint32_t point, uint8_t *to)
{
    (void)rule;
    if ((point >= 1 && point <= 8) || point == 0x0b || (point >= 0x0e && point <= 0x1f) || point == 0x7f ||
        point == 0x8f || point == 0x9f)
        return to;
    bool space = point == '\t' || point == '\n' || point == 0x0c || point == '\r' || point == 0x1680 ||
                 (point >= 0x200b && point <= 0x200f) || point == 0x2028 || point == 0x2029 || point == 0x2581 ||
                 point == 0xfeff || point == 0xfffd;
    return put(to, space ? ' ' : point);
}

/* ---- whole texts -------------------------------------------------------------------------------------------- */

static struct bytes strip(struct bytes text, bool left, bool right)
{
    uint32_t point;
    while (left && text.length > 0) {
        int length = utf8_decode(text, &point);
        CHECK(length > 0);
        if (!unicode_is_space(point))
            break;
        text = bytes_of(text.data + length, text.length - (size_t)length);
    }
    while (right && text.length > 0) {
        size_t at = text.length - 1;
        while ((text.data[at] & 0xc0) == 0x80)
            at--;
        CHECK(utf8_decode(bytes_of(text.data + at, text.length - at), &point) > 0);
        if (!unicode_is_space(point))
            break;
        text.length = at;
    }
    return text;
}

static void replace_text(const struct vocab_rule *rule, struct bytes text, struct buf *out)
{
    for (;;) {
        const uint8_t *found = find_text(text, rule->pattern);
        if (found == NULL)
            break;
        size_t before = (size_t)(found - text.data);
        buf_append(out, text.data, before);
        buf_append_bytes(out, rule->content);
        text = bytes_of(found + rule->pattern.length, text.length - before - rule->pattern.length);
    }
    buf_append_bytes(out, text);
}

static enum status replace_regex(const struct step *step, struct normalize_scratch *scratch, struct bytes text,
                                 struct buf *out, struct error *error)
{
    struct matches matches;
    size_t begin, end, done = 0;
    enum status status;
    if (scratch->regex == NULL)
        scratch->regex = regex_scratch_new();
    matches_init(&matches, step->regex, scratch->regex, text);
    while ((status = matches_next(&matches, &begin, &end, error)) == STATUS_OK) {
        buf_append(out, text.data + done, begin - done);
        buf_append_bytes(out, step->rule->content);
        done = end;
    }
    buf_append(out, text.data + done, text.length - done);
    return status == STATUS_NOT_FOUND ? STATUS_OK : status;
}

/* The text may lie in `spare`, which is free once it has been read. */
static void bert(const struct vocab_rule *rule, struct bytes text, struct buf *out, struct buf *spare)
{
    each(rule, text, clean, out); /* as it is where neither of its two parts is wanted */
    bool overflow = out->overflow;
    if (rule->accents) {
        buf_clear(spare);
        unicode_normalize(UNICODE_NFD, buf_bytes(out), spare);
        overflow = overflow || spare->overflow;
        buf_clear(out);
        each(rule, buf_bytes(spare), drop_nonspacing, out);
    }
    if (rule->lower) {
        struct buf kept = *out;
        *out = *spare;
        *spare = kept;
        buf_clear(out);
        each(rule, buf_bytes(spare), lower, out);
    }
    out->overflow = out->overflow || overflow;
}

/* One step from `text` into `out`. */
static enum status run_step(const struct step *step, struct normalize_scratch *scratch, struct bytes text,
                            struct buf *out, struct error *error)
{
    const struct vocab_rule *rule = step->rule;
    switch (rule->kind) {
    case RULE_NFC:
        unicode_nfc(text, out);
        break;
    case RULE_NFD:
        unicode_normalize(UNICODE_NFD, text, out);
        break;
    case RULE_NFKC:
        unicode_normalize(UNICODE_NFKC, text, out);
        break;
    case RULE_NFKD:
        unicode_normalize(UNICODE_NFKD, text, out);
        break;
    case RULE_LOWERCASE:
        each(rule, text, lower, out);
        break;
    case RULE_STRIP_ACCENTS:
        each(rule, text, drop_marks, out);
        break;
    case RULE_NMT:
        each(rule, text, nmt, out);
        break;
    case RULE_REPLACE:
        if (rule->regex)
            return replace_regex(step, scratch, text, out, error);
        replace_text(rule, text, out);
        break;
    case RULE_PREPEND:
        if (text.length > 0)
            buf_append_bytes(out, rule->content);
        buf_append_bytes(out, text);
        break;
    case RULE_PRECOMPILED:
        precompiled_apply(step->map, text, out);
        break;
    case RULE_BYTES_AS_CHARACTERS:
        alphabet_spell(text, out);
        break;
    default:
        CHECK(false);
    }
    return STATUS_OK;
}

/* Whether the step may have removed the text's first character: the first bytes of text (-1: none) and result tell. */
static bool removes_start(const struct vocab_rule *rule, int first, struct bytes after)
{
    bool removing = rule->kind == RULE_STRIP_ACCENTS || rule->kind == RULE_NMT || rule->kind == RULE_BERT_NORMALIZER ||
                    (rule->kind == RULE_REPLACE && rule->content.length == 0);
    return removing && first >= 0 && (after.length == 0 || first != after.data[0]);
}

void normalize_lowercase(struct bytes text, struct buf *out)
{
    each(&(struct vocab_rule){.kind = RULE_LOWERCASE}, text, lower, out);
}

enum status normalizer_run(const struct normalizer *normalizer, struct normalize_scratch *scratch, struct bytes text,
                           struct bytes *out, bool *starts, struct error *error)
{
    size_t next = 0;
    for (size_t i = 0; i < normalizer->count; i++) {
        const struct step *step = &normalizer->steps[i];
        if (step->rule->kind == RULE_STRIP_ENDS) {
            struct bytes stripped = strip(text, step->rule->left, step->rule->right);
            *starts = *starts && stripped.data == text.data;
            text = stripped;
            continue;
        }
        struct buf *to = &scratch->buffers[next];
        int first = text.length == 0 ? -1 : text.data[0];
        buf_clear(to);
        enum status status = STATUS_OK;
        if (step->rule->kind == RULE_BERT_NORMALIZER)
            bert(step->rule, text, to, &scratch->buffers[1 - next]);
        else
            status = run_step(step, scratch, text, to, error);
        if (status != STATUS_OK)
            return status;
        if (to->overflow)
            return error_set(error, STATUS_LIMIT, "the text is longer than %zu bytes once normalised", to->max);
        *starts = *starts && !removes_start(step->rule, first, buf_bytes(to));
        text = buf_bytes(to);
        next = 1 - next;
    }
    *out = text;
    return STATUS_OK;
}
