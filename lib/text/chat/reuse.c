/* reuse: the texts that are kept, and which of them a new one begins with.
 *
 * Every place is an atomic pointer: whoever wants the text there takes it out, and puts it or its successor back. So
 * there is no lock, and a thread that finds nothing to take merely starts from scratch. */
#include "text/chat/reuse.h"

#include <stdatomic.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum { TURN_MARKS = 2 /* added tokens at a text's end that its next turn may change */ };

struct kept {
    uint8_t *text;
    size_t length, capacity;
    struct span *spans;
    size_t spans_count;
    struct tokenizer_marks marks;
    struct ids ids;
    uint64_t used; /* by the clock of text_reuse: the higher, the later */
    size_t bytes;  /* what it was counted as */
};

struct text_reuse {
    const struct tokenizer *tokenizer;
    size_t bytes_max;
    _Atomic(struct kept *) places[TEXT_REUSE_TEXTS_MAX];
    _Atomic uint64_t clock;
    _Atomic size_t bytes;
    _Atomic uint64_t texts, text_bytes, texts_reused, bytes_reused;
};

struct text_reuse *text_reuse_new(const struct tokenizer *tokenizer, size_t bytes_max)
{
    struct text_reuse *reuse = mem_new(struct text_reuse);
    reuse->tokenizer = tokenizer;
    reuse->bytes_max = bytes_max;
    return reuse;
}

static void kept_free(struct text_reuse *reuse, struct kept *kept)
{
    if (kept == NULL)
        return;
    atomic_fetch_sub(&reuse->bytes, kept->bytes);
    mem_free(kept->text);
    mem_free(kept->spans);
    mem_free(kept->marks.data);
    ids_free(&kept->ids);
    mem_free(kept);
}

void text_reuse_free(struct text_reuse *reuse)
{
    if (reuse == NULL)
        return;
    for (size_t i = 0; i < COUNT_OF(reuse->places); i++)
        kept_free(reuse, atomic_load(&reuse->places[i]));
    mem_free(reuse);
}

/* ---- how much of a kept text holds -------------------------------------------------------------------------- */

static size_t common_length(const struct kept *kept, struct bytes text)
{
    size_t length = MIN_OF(kept->length, text.length), at = 0;
    for (size_t step = 1 << 14; step >= 64; step /= 16) {
        while (length - at >= step && memcmp(kept->text + at, text.data + at, step) == 0)
            at += step;
    }
    while (at < length && kept->text[at] == text.data[at])
        at++;
    return at;
}

/* How far the client's bytes are the same ones. */
static size_t common_spans(const struct kept *kept, const struct span *spans, size_t spans_count, size_t length)
{
    for (size_t i = 0; i < spans_count || i < kept->spans_count; i++) {
        struct span none = {SIZE_MAX, SIZE_MAX};
        struct span a = i < spans_count ? spans[i] : none, b = i < kept->spans_count ? kept->spans[i] : none;
        if (a.begin != b.begin)
            return MIN_OF(length, MIN_OF(a.begin, b.begin));
        if (a.end != b.end)
            return MIN_OF(length, MIN_OF(a.end, b.end));
        if (a.end >= length)
            break;
    }
    return length;
}

/* How many of the marks hold where the first `length` bytes are the same; `seen` only grows. */
static size_t marks_within(const struct tokenizer_marks *marks, size_t length)
{
    size_t low = 0, high = marks->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (marks->data[middle].seen <= length)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static size_t held_marks(const struct kept *kept, struct bytes text, const struct span *spans, size_t spans_count)
{
    size_t length = common_length(kept, text);
    return marks_within(&kept->marks, common_spans(kept, spans, spans_count, length));
}

/* ---- places ------------------------------------------------------------------------------------------------- */

static void put_back(struct text_reuse *reuse, size_t place, struct kept *kept)
{
    struct kept *empty = NULL;
    if (!atomic_compare_exchange_strong(&reuse->places[place], &empty, kept))
        kept_free(reuse, kept); /* somebody else's text stands there now */
}

/* A conversation's next turn replaces the last one; a text that only begins like another one (the same system prompt)
 * gets a copy of what they share. */
static struct kept *take_or_copy(struct text_reuse *reuse, size_t place, struct kept *kept, size_t held, bool may_take)
{
    if (may_take && held + TURN_MARKS >= kept->marks.count)
        return kept;
    struct kept *copy = mem_new(struct kept);
    size_t ids = kept->marks.data[held - 1].ids;
    copy->marks = (struct tokenizer_marks){
        .data = mem_dup(kept->marks.data, held * sizeof *kept->marks.data), .count = held, .capacity = held};
    copy->ids =
        (struct ids){.data = mem_dup(kept->ids.data, ids * sizeof *kept->ids.data), .count = ids, .capacity = ids};
    kept->used = atomic_fetch_add(&reuse->clock, 1);
    put_back(reuse, place, kept);
    return copy;
}

/* Takes out the kept text of which most holds, with the number of its marks that do; NULL: none does. */
static struct kept *take_best(struct text_reuse *reuse, struct bytes text, const struct span *spans, size_t spans_count,
                              bool may_take, size_t *marks)
{
    struct kept *best = NULL;
    size_t best_end = 0, best_place = 0;
    for (size_t i = 0; i < COUNT_OF(reuse->places); i++) {
        struct kept *kept = atomic_exchange(&reuse->places[i], NULL);
        if (kept == NULL)
            continue;
        size_t held = held_marks(kept, text, spans, spans_count);
        size_t end = held == 0 ? 0 : kept->marks.data[held - 1].end;
        if (end <= best_end) {
            put_back(reuse, i, kept);
            continue;
        }
        if (best != NULL)
            put_back(reuse, best_place, best);
        best = kept;
        best_end = end;
        best_place = i;
        *marks = held;
    }
    return best == NULL ? NULL : take_or_copy(reuse, best_place, best, *marks, may_take);
}

/* Puts a text into an empty place, or that of the least recently used one. */
static void put(struct text_reuse *reuse, struct kept *kept)
{
    size_t oldest = 0;
    uint64_t oldest_used = UINT64_MAX;
    kept->used = atomic_fetch_add(&reuse->clock, 1);
    for (size_t i = 0; i < COUNT_OF(reuse->places); i++) {
        struct kept *other = atomic_exchange(&reuse->places[i], NULL);
        if (other == NULL) {
            put_back(reuse, i, kept);
            return;
        }
        if (other->used < oldest_used) {
            oldest_used = other->used;
            oldest = i;
        }
        put_back(reuse, i, other);
    }
    kept_free(reuse, atomic_exchange(&reuse->places[oldest], kept));
}

static void drop_oldest(struct text_reuse *reuse)
{
    struct kept *oldest = NULL;
    size_t place = 0;
    for (size_t i = 0; i < COUNT_OF(reuse->places); i++) {
        struct kept *other = atomic_exchange(&reuse->places[i], NULL);
        if (other == NULL)
            continue;
        if (oldest != NULL && other->used >= oldest->used) {
            put_back(reuse, i, other);
            continue;
        }
        if (oldest != NULL)
            put_back(reuse, place, oldest);
        oldest = other;
        place = i;
    }
    kept_free(reuse, oldest);
}

/* ---- encoding ----------------------------------------------------------------------------------------------- */

/* Makes room, and keeps the text, whose first `same` bytes are there, unless it alone is too much. */
static void keep(struct text_reuse *reuse, struct kept *kept, struct bytes text, size_t same, const struct span *spans,
                 size_t spans_count)
{
    if (text.length > kept->capacity) {
        kept->capacity = text.length + text.length / 8;
        kept->text = mem_realloc_array(kept->text, kept->capacity, 1);
    }
    size_t bytes = sizeof *kept + kept->capacity + spans_count * sizeof *spans +
                   kept->marks.capacity * sizeof *kept->marks.data + kept->ids.capacity * sizeof *kept->ids.data;
    atomic_fetch_sub(&reuse->bytes, kept->bytes);
    kept->bytes = bytes;
    atomic_fetch_add(&reuse->bytes, bytes);
    if (bytes > reuse->bytes_max || kept->marks.count == 0) {
        kept_free(reuse, kept);
        return;
    }
    for (size_t i = 0; i < TEXT_REUSE_TEXTS_MAX && atomic_load(&reuse->bytes) > reuse->bytes_max; i++)
        drop_oldest(reuse);
    memcpy(kept->text + same, text.data + same, text.length - same);
    kept->length = text.length;
    /* lint: allow own-array: its exact size counts against the cache */
    kept->spans = mem_realloc_array(kept->spans, spans_count + 1, sizeof *spans);
    if (spans_count > 0)
        memcpy(kept->spans, spans, spans_count * sizeof *spans);
    kept->spans_count = spans_count;
    put(reuse, kept);
}

/* As a block: one by one would cost more than the turn's own text. */
static enum status append(struct ids *out, const struct ids *ids)
{
    if (ids->count > out->max - out->count)
        return STATUS_LIMIT;
    if (out->capacity - out->count < ids->count) {
        out->capacity = MIN_OF(MAX_OF(out->count + ids->count + ids->count / 8, (size_t)64), out->max);
        out->data = mem_realloc_array(out->data, out->capacity, sizeof *out->data);
    }
    if (ids->count > 0)
        memcpy(out->data + out->count, ids->data, ids->count * sizeof *ids->data);
    out->count += ids->count;
    return STATUS_OK;
}

static bool is_kept(struct bytes text)
{
    return text.length >= TEXT_REUSE_LENGTH_MIN && text.length <= TEXT_REUSE_LENGTH_MAX;
}

/* Up to where the first `held` marks hold. */
static size_t held_end(const struct kept *kept, size_t held)
{
    return held == 0 ? 0 : kept->marks.data[held - 1].end;
}

/* Encodes the text behind what holds, and keeps it; a copy of the ids goes to `out` (NULL: nobody wants them). The
 * kept text is gone when that fails. */
static enum status go_on(struct text_reuse *reuse, struct kept *kept, size_t held, struct bytes text,
                         const struct span *spans, size_t spans_count, struct ids *out, struct error *error)
{
    size_t same = kept->text != NULL ? held_end(kept, held) : 0;
    kept->marks.count = held;
    kept->ids.count = held == 0 ? 0 : kept->marks.data[held - 1].ids;
    kept->ids.max = out != NULL ? out->max - out->count : SIZE_MAX / sizeof(uint32_t);
    enum status status = kept->ids.count > kept->ids.max
                             ? error_set(error, STATUS_LIMIT, "the text has more than %zu tokens", kept->ids.max)
                             : tokenizer_encode_on(reuse->tokenizer, text, TOKENIZER_SPECIALS_SPANS, spans, spans_count,
                                                   &kept->marks, &kept->ids, error);
    if (status == STATUS_OK && out != NULL)
        status = append(out, &kept->ids);
    if (status != STATUS_OK) {
        kept_free(reuse, kept);
        return status;
    }
    keep(reuse, kept, text, same, spans, spans_count);
    return STATUS_OK;
}

enum status text_prefix_reuse(struct text_reuse *reuse, struct bytes text, const struct span *spans, size_t spans_count,
                              struct ids *out, struct error *error)
{
    atomic_fetch_add(&reuse->texts, 1);
    atomic_fetch_add(&reuse->text_bytes, text.length);
    if (!is_kept(text))
        return tokenizer_encode(reuse->tokenizer, text, TOKENIZER_SPECIALS_SPANS, spans, spans_count, out, error);
    size_t held = 0;
    struct kept *kept = take_best(reuse, text, spans, spans_count, true, &held);
    if (kept == NULL)
        kept = mem_new(struct kept);
    if (held > 0) {
        atomic_fetch_add(&reuse->texts_reused, 1);
        atomic_fetch_add(&reuse->bytes_reused, held_end(kept, held));
    }
    enum status status = go_on(reuse, kept, held, text, spans, spans_count, out, error);
    return status == STATUS_LIMIT && error != NULL && error->text[0] == '\0'
               ? error_set(error, status, "the text has more than %zu tokens", out->max)
               : status;
}

enum status text_reuse_peek(struct text_reuse *reuse, struct bytes text, const struct span *spans, size_t spans_count,
                            struct ids *out, struct error *error)
{
    size_t held = 0;
    struct kept *copy = is_kept(text) ? take_best(reuse, text, spans, spans_count, false, &held) : NULL;
    if (copy == NULL)
        return tokenizer_encode(reuse->tokenizer, text, TOKENIZER_SPECIALS_SPANS, spans, spans_count, out, error);
    copy->ids.max = MAX_OF(out->max, copy->ids.count);
    enum status status = tokenizer_encode_on(reuse->tokenizer, text, TOKENIZER_SPECIALS_SPANS, spans, spans_count,
                                             &copy->marks, &copy->ids, error);
    if (status == STATUS_OK)
        status = append(out, &copy->ids);
    kept_free(reuse, copy);
    return status;
}

void text_reuse_prepare(struct text_reuse *reuse, struct bytes text, const struct span *spans, size_t spans_count,
                        size_t fresh_max)
{
    size_t held = 0;
    struct kept *kept = is_kept(text) ? take_best(reuse, text, spans, spans_count, true, &held) : NULL;
    if (kept == NULL)
        return;
    if (text.length - held_end(kept, held) <= fresh_max)
        (void)go_on(reuse, kept, held, text, spans, spans_count, NULL, NULL); /* whoever wants it hears of a failure */
    else if (kept->text != NULL)
        put(reuse, kept);
    else
        kept_free(reuse, kept); /* a copy of what another text has */
}

struct text_reuse_stats text_reuse_stats(const struct text_reuse *reuse)
{
    return (struct text_reuse_stats){
        .texts = atomic_load(&reuse->texts),
        .bytes = atomic_load(&reuse->text_bytes),
        .texts_reused = atomic_load(&reuse->texts_reused),
        .bytes_reused = atomic_load(&reuse->bytes_reused),
    };
}
