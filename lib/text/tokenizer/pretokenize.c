/* pretokenize: a pattern gives segments (a match, or what lies between two), a behaviour makes pieces of them.
 *
 * The behaviours need one segment of memory (`struct cutter`): what waits may still grow by its neighbour. */
#include "text/tokenizer/pretokenize.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "text/tokenizer/alphabet.h"
#include "text/tokenizer/find.h"
#include "text/tokenizer/matches.h"
#include "text/unicode/scripts.h"
#include "text/unicode/unicode.h"

struct pretok_step {
    const struct vocab_rule *rule;
    struct regex *regex;
};

struct pretokenizer {
    struct pretok_step *steps;
    size_t count;
};

/* One run over one piece. */
struct run {
    const struct pretokenizer *pretokenizer;
    struct pretokenize_scratch *scratch;
    pretokenize_sink *sink;
    void *owner;
    struct error *error;
};

struct cutter {
    struct run *run;
    size_t level; /* of the step whose pieces these are */
    struct bytes text;
    bool first;
    enum vocab_behaviour behaviour;
    bool invert;
    bool waiting, previous; /* whether [begin, end) waits; whether the last segment was a match */
    size_t begin, end;
};

static enum status hand_on(struct run *run, size_t level, struct bytes piece, bool first);

void pretokenize_scratch_init(struct pretokenize_scratch *scratch, size_t max)
{
    *scratch = (struct pretokenize_scratch){.max = max};
}

void pretokenize_scratch_free(struct pretokenize_scratch *scratch)
{
    for (size_t i = 0; i < scratch->buffers_count; i++)
        buf_free(&scratch->buffers[i]);
    mem_free(scratch->buffers);
    regex_scratch_free(scratch->regex);
}

size_t pretokenize_scratch_capacity(const struct pretokenize_scratch *scratch)
{
    size_t most = 0;
    for (size_t i = 0; i < scratch->buffers_count; i++)
        most = MAX_OF(most, scratch->buffers[i].capacity);
    return most;
}

static enum status add_step(struct pretokenizer *made, const struct vocab_rule *rule, struct error *error)
{
    struct pretok_step *step = &made->steps[made->count++];
    step->rule = rule;
    bool regex = (rule->kind == RULE_SPLIT || rule->kind == RULE_BYTE_LEVEL) && rule->regex && rule->pattern.length > 0;
    return regex ? regex_compile(rule->pattern, &step->regex, error) : STATUS_OK;
}

enum status pretokenizer_new(const struct vocab_rules *rules, struct pretokenizer **out, struct error *error)
{
    struct pretokenizer *made = mem_new(struct pretokenizer);
    made->steps = mem_new_array(struct pretok_step, rules->count);
    for (size_t i = 0; i < rules->count; i++) {
        enum status status = add_step(made, &rules->list[i], error);
        if (status != STATUS_OK) {
            pretokenizer_free(made);
            return status;
        }
    }
    *out = made;
    return STATUS_OK;
}

void pretokenizer_free(struct pretokenizer *pretokenizer)
{
    if (pretokenizer == NULL)
        return;
    for (size_t i = 0; i < pretokenizer->count; i++)
        regex_free(pretokenizer->steps[i].regex);
    mem_free(pretokenizer->steps);
    mem_free(pretokenizer);
}

/* ---- segments to pieces ------------------------------------------------------------------------------------- */

static struct cutter cutter_of(struct run *run, size_t level, struct bytes text, bool first,
                               enum vocab_behaviour behaviour, bool invert)
{
    return (struct cutter){
        .run = run, .level = level, .text = text, .first = first, .behaviour = behaviour, .invert = invert};
}

static enum status cut_piece(struct cutter *cutter, size_t begin, size_t end)
{
    struct run *run = cutter->run;
    struct bytes piece = bytes_of(cutter->text.data + begin, end - begin);
    if (piece.length == 0)
        return STATUS_OK;
    bool first = cutter->first && begin == 0;
    if (run->pretokenizer->steps[cutter->level].rule->kind != RULE_BYTE_LEVEL)
        return hand_on(run, cutter->level + 1, piece, first);
    struct buf *spelled = &run->scratch->buffers[2 * cutter->level + 1];
    buf_clear(spelled);
    alphabet_spell(piece, spelled);
    if (spelled->overflow)
        return error_set(run->error, STATUS_LIMIT, "the text is too long for the tokenizer");
    return hand_on(run, cutter->level + 1, buf_bytes(spelled), first);
}

static enum status cut_waiting(struct cutter *cutter)
{
    bool waiting = cutter->waiting;
    cutter->waiting = false;
    return waiting ? cut_piece(cutter, cutter->begin, cutter->end) : STATUS_OK;
}

/* The next segment, in order and without gaps. */
static enum status cut_segment(struct cutter *cutter, size_t begin, size_t end, bool match)
{
    match = match != cutter->invert;
    bool previous = cutter->previous, joins = false;
    cutter->previous = match;
    switch (cutter->behaviour) {
    case SPLIT_REMOVED:
        return match ? STATUS_OK : cut_piece(cutter, begin, end);
    case SPLIT_ISOLATED:
        return cut_piece(cutter, begin, end);
    case SPLIT_CONTIGUOUS:
        joins = match == previous;
        break;
    case SPLIT_MERGED_WITH_PREVIOUS:
        joins = match && !previous;
        break;
    case SPLIT_MERGED_WITH_NEXT:
        joins = !match && previous;
        break;
    }
    if (cutter->waiting && joins) {
        cutter->end = end;
        return STATUS_OK;
    }
    enum status status = cut_waiting(cutter);
    cutter->waiting = true;
    cutter->begin = begin;
    cutter->end = end;
    return status;
}

/* ---- patterns to segments ----------------------------------------------------------------------------------- */

static enum status cut_by_regex(struct cutter *cutter, const struct regex *regex)
{
    struct matches matches;
    size_t begin = 0, end = 0, done = 0;
    enum status status;
    struct run *run = cutter->run;
    if (run->scratch->regex == NULL)
        run->scratch->regex = regex_scratch_new();
    matches_init(&matches, regex, run->scratch->regex, cutter->text);
    while ((status = matches_next(&matches, &begin, &end, run->error)) == STATUS_OK) {
        if (done != begin)
            status = cut_segment(cutter, done, begin, false);
        if (status == STATUS_OK)
            status = cut_segment(cutter, begin, end, true);
        if (status != STATUS_OK)
            return status;
        done = end;
    }
    if (status != STATUS_NOT_FOUND)
        return status;
    status = done == cutter->text.length ? STATUS_OK : cut_segment(cutter, done, cutter->text.length, false);
    return status == STATUS_OK ? cut_waiting(cutter) : status;
}

static enum status cut_by_text(struct cutter *cutter, struct bytes pattern)
{
    struct bytes text = cutter->text;
    size_t done = 0;
    while (done < text.length) {
        const uint8_t *found = find_text(bytes_of(text.data + done, text.length - done), pattern);
        size_t begin = found == NULL ? text.length : (size_t)(found - text.data);
        enum status status = done == begin ? STATUS_OK : cut_segment(cutter, done, begin, false);
        if (status == STATUS_OK && found != NULL)
            status = cut_segment(cutter, begin, begin + pattern.length, true);
        if (status != STATUS_OK)
            return status;
        done = found == NULL ? begin : begin + pattern.length;
    }
    return cut_waiting(cutter);
}

/* Letters and digits of ASCII need no look at a table. */
static inline bool is_plain(uint32_t point)
{
    return (point | 0x20) - 'a' < 26 || point - '0' < 10;
}

/* Classes of characters; a run of class 0 is one segment, of the others each character is a match of its own. */
typedef int character_class(uint32_t point);

static enum status cut_by_class(struct cutter *cutter, character_class *class)
{
    struct bytes text = cutter->text;
    size_t done = 0;
    enum status status = STATUS_OK;
    for (size_t at = 0; at < text.length && status == STATUS_OK;) {
        uint32_t point = text.data[at];
        int length = point < 0x80 ? 1 : utf8_decode(bytes_of(text.data + at, text.length - at), &point);
        CHECK(length > 0);
        if (class(point) != 0) {
            if (done < at)
                status = cut_segment(cutter, done, at, false);
            if (status == STATUS_OK)
                status = cut_segment(cutter, at, at + (size_t)length, true);
            done = at + (size_t)length;
        }
        at += (size_t)length;
    }
    if (status == STATUS_OK && done < text.length)
        status = cut_segment(cutter, done, text.length, false);
    return status == STATUS_OK ? cut_waiting(cutter) : status;
}

static int is_space(uint32_t point)
{
    return unicode_is_space(point);
}

static int is_punctuation(uint32_t point)
{
    return unicode_is_punctuation(point);
}

static int is_digit(uint32_t point)
{
    return unicode_is_numeric(point);
}

/* Runs of equal class are pieces; class 0 is dropped. */
static enum status cut_runs(struct cutter *cutter, character_class *class)
{
    struct bytes text = cutter->text;
    size_t begin = 0;
    int current = 0;
    enum status status = STATUS_OK;
    for (size_t at = 0; at < text.length && status == STATUS_OK;) {
        uint32_t point = text.data[at];
        int length = point < 0x80 ? 1 : utf8_decode(bytes_of(text.data + at, text.length - at), &point);
        CHECK(length > 0);
        int next = class(point);
        if (next != current) {
            if (current != 0)
                status = cut_piece(cutter, begin, at);
            begin = at;
            current = next;
        }
        at += (size_t)length;
    }
    return status == STATUS_OK && current != 0 ? cut_piece(cutter, begin, text.length) : status;
}

enum { CLASS_SPACE, CLASS_WORD, CLASS_OTHER };

static int word_class(uint32_t point)
{
    return is_plain(point) || unicode_is_word(point) ? CLASS_WORD : unicode_is_space(point) ? CLASS_SPACE : CLASS_OTHER;
}

/* BERT: white space is dropped, punctuation stands alone. */
static enum status cut_bert(struct cutter *cutter)
{
    struct bytes text = cutter->text;
    size_t begin = 0;
    enum status status = STATUS_OK;
    for (size_t at = 0; at < text.length && status == STATUS_OK;) {
        uint32_t point = text.data[at];
        if (is_plain(point)) {
            at++;
            continue;
        }
        int length = point < 0x80 ? 1 : utf8_decode(bytes_of(text.data + at, text.length - at), &point);
        CHECK(length > 0);
        size_t end = at + (size_t)length;
        bool space = unicode_is_space(point), alone = unicode_is_punctuation(point);
        if (space || alone) {
            status = cut_piece(cutter, begin, at);
            if (status == STATUS_OK && alone && !space)
                status = cut_piece(cutter, at, end);
            begin = end;
        }
        at = end;
    }
    return status == STATUS_OK ? cut_piece(cutter, begin, text.length) : status;
}

/* A piece begins with a character of another script than the last one that had any; what stands in front of the first
 * such character is lost, as in the reference. */
static enum status cut_scripts(struct cutter *cutter)
{
    struct bytes text = cutter->text;
    size_t begin = 0;
    int current = 0;
    enum status status = STATUS_OK;
    for (size_t at = 0; at < text.length && status == STATUS_OK;) {
        uint32_t point = text.data[at];
        int length = point < 0x80 ? 1 : utf8_decode(bytes_of(text.data + at, text.length - at), &point);
        CHECK(length > 0);
        int script = scripts_of(point);
        if (script != 0 && script != current) {
            if (current != 0)
                status = cut_piece(cutter, begin, at);
            begin = at;
            current = script;
        }
        at += (size_t)length;
    }
    return status == STATUS_OK && current != 0 ? cut_piece(cutter, begin, text.length) : status;
}

static enum status cut_lengths(struct cutter *cutter, uint32_t count)
{
    struct bytes text = cutter->text;
    size_t begin = 0;
    uint32_t characters = 0;
    for (size_t at = 0; at < text.length; at++) {
        if ((text.data[at] & 0xc0) == 0x80)
            continue;
        if (characters++ == count) {
            enum status status = cut_piece(cutter, begin, at);
            if (status != STATUS_OK)
                return status;
            begin = at;
            characters = 1;
        }
    }
    return cut_piece(cutter, begin, text.length);
}

/* ---- the steps ---------------------------------------------------------------------------------------------- */

static enum status run_byte_level(struct run *run, size_t level, struct bytes piece, bool first)
{
    const struct pretok_step *step = &run->pretokenizer->steps[level];
    struct buf *prefixed = &run->scratch->buffers[2 * level];
    if (step->rule->prepend && piece.data[0] != ' ') {
        buf_clear(prefixed);
        buf_append_u8(prefixed, ' ');
        buf_append_bytes(prefixed, piece);
        piece = buf_bytes(prefixed);
    }
    struct cutter cutter = cutter_of(run, level, piece, first, SPLIT_ISOLATED, false);
    return step->regex == NULL ? cut_piece(&cutter, 0, piece.length) : cut_by_regex(&cutter, step->regex);
}

static enum status run_metaspace(struct run *run, size_t level, struct bytes piece, bool first)
{
    const struct vocab_rule *rule = run->pretokenizer->steps[level].rule;
    struct buf *marked = &run->scratch->buffers[2 * level];
    bool prepend = rule->prepend && (first || !rule->first_only) && piece.data[0] != ' ' &&
                   !bytes_starts_with(piece, rule->content);
    buf_clear(marked);
    if (prepend)
        buf_append_bytes(marked, rule->content);
    for (;;) {
        const uint8_t *space = piece.length == 0 ? NULL : memchr(piece.data, ' ', piece.length);
        if (space == NULL)
            break;
        size_t before = (size_t)(space - piece.data);
        buf_append(marked, piece.data, before);
        buf_append_bytes(marked, rule->content);
        piece = bytes_of(space + 1, piece.length - before - 1);
    }
    buf_append_bytes(marked, piece);
    if (marked->overflow)
        return error_set(run->error, STATUS_LIMIT, "the text is too long for the tokenizer");
    struct cutter cutter = cutter_of(run, level, buf_bytes(marked), first, SPLIT_MERGED_WITH_NEXT, false);
    return rule->split ? cut_by_text(&cutter, rule->content) : cut_piece(&cutter, 0, marked->length);
}

static enum status hand_on(struct run *run, size_t level, struct bytes piece, bool first)
{
    if (level == run->pretokenizer->count)
        return run->sink(run->owner, piece, run->error);
    const struct pretok_step *step = &run->pretokenizer->steps[level];
    const struct vocab_rule *rule = step->rule;
    struct cutter cutter = cutter_of(run, level, piece, first, rule->behaviour, rule->invert);
    switch (rule->kind) {
    case RULE_BYTE_LEVEL:
        return run_byte_level(run, level, piece, first);
    case RULE_METASPACE:
        return run_metaspace(run, level, piece, first);
    case RULE_SPLIT:
        return step->regex != NULL ? cut_by_regex(&cutter, step->regex) : cut_by_text(&cutter, rule->pattern);
    case RULE_WHITESPACE:
        return cut_runs(&cutter, word_class);
    case RULE_WHITESPACE_SPLIT:
        cutter.behaviour = SPLIT_REMOVED;
        return cut_by_class(&cutter, is_space);
    case RULE_PUNCTUATION:
        return cut_by_class(&cutter, is_punctuation);
    case RULE_DIGITS:
        return cut_by_class(&cutter, is_digit);
    case RULE_BERT_PRETOKENIZER:
        return cut_bert(&cutter);
    case RULE_DELIMITER:
        return cut_by_text(&cutter, rule->content);
    case RULE_FIXED_LENGTH:
        return cut_lengths(&cutter, rule->count);
    case RULE_SCRIPTS:
        return cut_scripts(&cutter);
    default:
        CHECK(false);
    }
    return STATUS_UNSUPPORTED;
}

enum status pretokenizer_run(const struct pretokenizer *pretokenizer, struct pretokenize_scratch *scratch,
                             struct bytes piece, bool first, pretokenize_sink *sink, void *owner, struct error *error)
{
    struct run run = {.pretokenizer = pretokenizer, .scratch = scratch, .sink = sink, .owner = owner, .error = error};
    if (scratch->buffers == NULL && pretokenizer->count > 0) {
        scratch->buffers_count = 2 * pretokenizer->count;
        scratch->buffers = mem_new_array(struct buf, scratch->buffers_count);
        for (size_t i = 0; i < scratch->buffers_count; i++)
            buf_init(&scratch->buffers[i], scratch->max);
    }
    return piece.length == 0 ? STATUS_OK : hand_on(&run, 0, piece, first);
}
