/* decoder_attend: the attention of one step.
 *
 * A query's attention is a sum over spans of 256 positions, each of which gives a partial result; they are put together
 * in ascending order, which makes the sum the same however the work is dealt:
 *
 *   together   a token's or a tile's q heads of one kv head, over all spans: keys and values are read once
 *   apart      one span for the q heads of one kv head; the partial results are put together behind a meeting. For steps
 *              of few tokens with long contexts, where there are fewer kv heads than work for all threads
 *   by head    one q head over all spans: few tokens, short contexts
 *
 * Positions are those of a token's context, which sparse attention (decoder_sparse.c) makes shorter than its stream. */
#include "worker/engine/compute/decoder_walk.h"

/* Queries of one kv head that share a pass: positions ascending. */
static void attend_queries(struct decoder *decoder, const struct backend_kv *view, const uint32_t *table,
                           const struct backend_query *queries, float *const *outs, size_t count)
{
    _Alignas(64) float acc[BACKEND_QUERIES_MAX][BACKEND_HEAD_DIM_MAX],
        next_acc[BACKEND_QUERIES_MAX][BACKEND_HEAD_DIM_MAX];
    struct backend_partial total[BACKEND_QUERIES_MAX], next[BACKEND_QUERIES_MAX];
    for (size_t i = 0; i < count; i++) {
        total[i].acc = acc[i];
        next[i].acc = next_acc[i];
    }
    /* Queries [0, done) ended before the span, [done, begun) go on in it, and [begun, end) begin in it. */
    const size_t last = queries[count - 1].position / BACKEND_SPAN;
    size_t done = 0, begun = 0, end = 0;
    for (size_t span = queries[0].first / BACKEND_SPAN; span <= last; span++, begun = end) {
        while (done < begun && queries[done].position < span * BACKEND_SPAN)
            done++;
        while (end < count && queries[end].first < (span + 1) * BACKEND_SPAN)
            end++;
        if (begun > done)
            decoder->backend->attend(view, table, span, queries + done, begun - done, next + done);
        for (size_t i = done; i < begun; i++)
            decoder->backend->attend_merge(&total[i], &next[i], decoder->shape.head_dim);
        if (end > begun)
            decoder->backend->attend(view, table, span, queries + begun, end - begun, total + begun);
    }
    for (size_t i = 0; i < count; i++)
        decoder->backend->attend_finish(&total[i], decoder->shape.head_dim, outs[i]);
}

/* A window has the token itself and those before it. */
static uint32_t first_seen(uint32_t position, size_t window)
{
    return window == 0 || position < window ? 0 : position + 1 - (uint32_t)window;
}

/* q heads [first, last) of the slice, all of one kv head, for the tokens of a tile. */
static void attend_tile(struct decoder *decoder, size_t layer, const struct decoder_tile *tile, size_t kv_head,
                        size_t first, size_t last)
{
    const uint32_t *table = NULL;
    const struct backend_kv view = kvpool_view(&decoder->kv, layer, decoder_place(decoder, kv_head));
    const struct weights_slices *slices = &decoder->weights.slices;
    const size_t d = decoder->shape.head_dim, width = decoder->shape.q_heads * d;
    struct backend_query queries[BACKEND_QUERIES_MAX];
    float *outs[BACKEND_QUERIES_MAX];
    size_t count = 0;
    for (size_t token = tile->token; token < tile->token + tile->count; token++) {
        const struct decoder_context context = decoder_context_of(decoder, layer, token, kv_head);
        for (size_t h = first; h < last; h++) {
            if (count == BACKEND_QUERIES_MAX || (count > 0 && context.table != table)) {
                attend_queries(decoder, &view, table, queries, outs, count);
                count = 0;
            }
            table = context.table;
            queries[count].q = decoder->q + (token * slices->q_heads.count + h) * d;
            queries[count].position = context.position;
            queries[count].first = first_seen(context.position, decoder->weights.layer[layer].window);
            outs[count++] = decoder->attended + token * width + (slices->q_heads.first + h) * d;
        }
    }
    if (count > 0)
        attend_queries(decoder, &view, table, queries, outs, count);
}

/* This slice's q heads [first, last) of a kv head. */
static struct pool_range heads_of(const struct decoder *decoder, size_t kv_head)
{
    const struct weights_slices *slices = &decoder->weights.slices;
    const size_t per_kv = decoder->shape.q_heads / decoder->shape.kv_heads;
    const size_t begin = (slices->kv_heads.first + kv_head) * per_kv;
    return (struct pool_range){MAX_OF(begin, slices->q_heads.first) - slices->q_heads.first,
                               MIN_OF(begin + per_kv, slices->q_heads.first + slices->q_heads.count) -
                                   slices->q_heads.first};
}

/* ── apart ───────────────────────────────────────────────────────────────────────────────────────────────────── */

/* There is enough to deal without cutting contexts. */
static bool is_together(size_t tiles, size_t kv_heads, size_t threads)
{
    return tiles * kv_heads >= 4 * threads;
}

size_t decoder_attend_partials(const struct decoder_config *config, const struct weights_slices *slices, size_t threads)
{
    size_t streams = 1;
    while (streams < config->slots && !is_together(streams + 1, slices->kv_heads.count, threads))
        streams++;
    return streams * slices->q_heads.count * (config->blocks_per_slot_max / BACKEND_SPAN_BLOCKS + 1);
}

static struct pool_range spans_of(const struct decoder *decoder, size_t layer, size_t token)
{
    const uint32_t position = decoder_context_of(decoder, layer, token, 0).position;
    return (struct pool_range){first_seen(position, decoder->weights.layer[layer].window) / BACKEND_SPAN,
                               position / BACKEND_SPAN + 1};
}

/* Of all tokens together. */
static size_t count_spans(const struct decoder *decoder, size_t layer)
{
    size_t count = 0;
    for (size_t token = 0; token < decoder->tokens; token++) {
        const struct pool_range spans = spans_of(decoder, layer, token);
        count += spans.last - spans.first;
    }
    return count;
}

/* The q heads of a kv head in one span; `partials` has the token's, for each q head one a span. */
static void attend_span(struct decoder *decoder, size_t layer, size_t token, size_t kv_head, size_t span,
                        struct backend_partial *partials)
{
    const struct decoder_context context = decoder_context_of(decoder, layer, token, kv_head);
    const struct backend_kv view = kvpool_view(&decoder->kv, layer, decoder_place(decoder, kv_head));
    const struct pool_range spans = spans_of(decoder, layer, token), heads = heads_of(decoder, kv_head);
    const size_t d = decoder->shape.head_dim, q_heads = decoder->weights.slices.q_heads.count;
    struct backend_query queries[BACKEND_QUERIES_MAX];
    struct backend_partial found[BACKEND_QUERIES_MAX];
    for (size_t first = heads.first; first < heads.last; first += BACKEND_QUERIES_MAX) {
        const size_t count = MIN_OF(heads.last - first, (size_t)BACKEND_QUERIES_MAX);
        struct backend_partial *own = partials + first * (spans.last - spans.first) + span - spans.first;
        for (size_t i = 0; i < count; i++) {
            queries[i].q = decoder->q + (token * q_heads + first + i) * d;
            queries[i].position = context.position;
            queries[i].first = first_seen(context.position, decoder->weights.layer[layer].window);
            found[i] = own[i * (spans.last - spans.first)];
        }
        decoder->backend->attend(&view, context.table, span, queries, count, found);
        for (size_t i = 0; i < count; i++)
            own[i * (spans.last - spans.first)] = found[i];
    }
}

enum { TURNS_A_THREAD = 12 };

/* Each item is a span of a kv head. A thread takes several in a row: the kernel asks for the next while it computes one. */
static void attend_spans(struct walk *walk, size_t layer, size_t spans_count)
{
    struct decoder *decoder = walk->decoder;
    const size_t kv_heads = decoder->weights.slices.kv_heads.count, q_heads = decoder->weights.slices.q_heads.count;
    const size_t items = spans_count * kv_heads;
    struct dealer dealer = walk_deal(walk, items, items / (TURNS_A_THREAD * walk->threads) + 1, true);
    struct pool_range range;
    size_t token = 0, before = 0; /* spans of the tokens before */
    while (walk_next(&dealer, &range)) {
        for (size_t item = range.first; item < range.last; item++) {
            struct pool_range spans = spans_of(decoder, layer, token);
            while (item >= (before + spans.last - spans.first) * kv_heads) {
                before += spans.last - spans.first;
                spans = spans_of(decoder, layer, ++token);
            }
            const size_t own = item - before * kv_heads, count = spans.last - spans.first;
            attend_span(decoder, layer, token, own / count, spans.first + own % count,
                        decoder->partials + before * q_heads);
            walk_beat(walk);
        }
    }
}

/* Puts the partial results together. */
static void join_spans(struct walk *walk, size_t layer)
{
    struct decoder *decoder = walk->decoder;
    const struct group_slice q_heads = decoder->weights.slices.q_heads;
    const size_t d = decoder->shape.head_dim;
    const struct pool_range heads = pool_share(q_heads.count, walk->thread, walk->threads);
    struct backend_partial *partials = decoder->partials;
    for (size_t token = 0; token < decoder->tokens; token++) {
        const struct pool_range spans = spans_of(decoder, layer, token);
        const size_t count = spans.last - spans.first;
        float *out = decoder->attended + (token * decoder->shape.q_heads + q_heads.first) * d;
        for (size_t h = heads.first; h < heads.last; h++) {
            struct backend_partial *own = partials + h * count;
            for (size_t i = 1; i < count; i++)
                decoder->backend->attend_merge(own, own + i, d);
            decoder->backend->attend_finish(own, d, out + h * d);
        }
        partials += count * q_heads.count;
    }
}

/* ── together, or by head ────────────────────────────────────────────────────────────────────────────────────── */

static void attend_tiles(struct walk *walk, size_t layer, bool together)
{
    struct decoder *decoder = walk->decoder;
    const struct weights_slices *slices = &decoder->weights.slices;
    const size_t per_kv = decoder->shape.q_heads / decoder->shape.kv_heads;
    const size_t units = together ? slices->kv_heads.count : slices->q_heads.count;
    struct dealer dealer =
        walk_deal(walk, decoder->tiles_count * units, 1, decoder->tiles_count * units > walk->threads);
    struct pool_range range;
    while (walk_next(&dealer, &range)) {
        for (size_t item = range.first; item < range.last; item++) {
            if (walk->is_last_layer && !decoder->tiles[item / units].is_wanted)
                continue;
            const size_t unit = item % units;
            const size_t kv_head = together ? unit : (slices->q_heads.first + unit) / per_kv - slices->kv_heads.first;
            const struct pool_range heads = together ? heads_of(decoder, kv_head) : (struct pool_range){unit, unit + 1};
            attend_tile(decoder, layer, &decoder->tiles[item / units], kv_head, heads.first, heads.last);
            walk_beat(walk);
        }
    }
}

void decoder_attend(struct walk *walk, size_t layer)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_slices *slices = &decoder->weights.slices;
    const bool together = is_together(decoder->tiles_count, slices->kv_heads.count, walk->threads);
    const size_t spans = together ? 0 : count_spans(decoder, layer);
    if (spans > decoder->tokens && spans * slices->q_heads.count <= decoder->partials_count) {
        attend_spans(walk, layer, spans);
        walk_meet(walk);
        join_spans(walk, layer);
    } else {
        attend_tiles(walk, layer, together);
    }
}
