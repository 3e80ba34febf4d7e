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
#include "worker/engine/compute/decoder/decoder_walk.h"

/* Query `i` is q head i % heads of the rank's, of token i / heads. */
static const float *query_of(const struct attending *attending, size_t query)
{
    return attending->q + query * attending->q_dim;
}

/* All spans are in `total`. A sink is one more score, with no value. */
static void finish_query(const struct walk *walk, const struct attending *attending, size_t query,
                         struct backend_partial *total)
{
    static float no_value[BACKEND_HEAD_DIM_MAX];
    const struct backend *backend = walk->decoder->backend;
    const size_t heads = walk->decoder->weights.slices.q_heads.count, d = attending->out_dim;
    float *out = attending->out + query / heads * attending->out_stride + query % heads * d;
    if (attending->sinks != NULL)
        backend->attend_merge(total, &(struct backend_partial){attending->sinks[query % heads], 1.0F, no_value}, d);
    backend->attend_finish(total, d, out);
    if (attending->gates != NULL)
        backend->sigmoid_gate(out, attending->gates + query * d, d);
}

/* Queries of one kv head that share a pass: positions ascending. */
static void attend_queries(const struct walk *walk, const struct attending *attending, const struct backend_kv *view,
                           const uint32_t *table, const struct backend_query *queries, const size_t *numbers,
                           size_t count)
{
    const struct decoder *decoder = walk->decoder;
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
            decoder->backend->attend_merge(&total[i], &next[i], attending->out_dim);
        if (end > begun)
            decoder->backend->attend(view, table, span, queries + begun, end - begun, total + begun);
    }
    for (size_t i = 0; i < count; i++)
        finish_query(walk, attending, numbers[i], &total[i]);
}

/* A window has the token itself and those before it. */
static uint32_t first_seen(uint32_t position, size_t window)
{
    return window == 0 || position < window ? 0 : position + 1 - (uint32_t)window;
}

/* Some q heads of the slice, all of one kv head, for the tokens of a tile. */
static void attend_tile(const struct walk *walk, const struct attending *attending, const struct decoder_tile *tile,
                        size_t kv_head, struct pool_range heads)
{
    const struct decoder *decoder = walk->decoder;
    const uint32_t *table = NULL;
    const struct backend_kv view = decoder_view(decoder, walk->layer, kv_head);
    struct backend_query queries[BACKEND_QUERIES_MAX];
    size_t numbers[BACKEND_QUERIES_MAX], count = 0;
    for (size_t token = tile->token; token < tile->token + tile->count; token++) {
        const struct decoder_context context = decoder_context_of(decoder, walk->layer, token, kv_head);
        for (size_t h = heads.first; h < heads.last; h++) {
            if (count == BACKEND_QUERIES_MAX || (count > 0 && context.table != table)) {
                attend_queries(walk, attending, &view, table, queries, numbers, count);
                count = 0;
            }
            table = context.table;
            numbers[count] = token * decoder->weights.slices.q_heads.count + h;
            queries[count].q = query_of(attending, numbers[count]);
            queries[count].position = context.position;
            queries[count++].first = first_seen(context.position, walk_weights(walk)->window);
        }
    }
    if (count > 0)
        attend_queries(walk, attending, &view, table, queries, numbers, count);
}

/* This slice's q heads [first, last) of a kv head. */
static struct pool_range heads_of(const struct walk *walk, size_t kv_head)
{
    const struct group_slice q_heads = walk->decoder->weights.slices.q_heads;
    const size_t per_kv = walk_weights(walk)->per_kv, begin = (walk_weights(walk)->kv_heads.first + kv_head) * per_kv;
    return (struct pool_range){MAX_OF(begin, q_heads.first) - q_heads.first,
                               MIN_OF(begin + per_kv, q_heads.first + q_heads.count) - q_heads.first};
}

/* ── apart ───────────────────────────────────────────────────────────────────────────────────────────────────── */

/* There is enough to deal without cutting contexts. */
static bool is_together(size_t tiles, size_t kv_heads, size_t threads)
{
    return tiles * kv_heads >= 4 * threads;
}

void decoder_attend_take(struct decoder *decoder, size_t out_dim)
{
    const struct weights_slices *slices = &decoder->weights.slices;
    const size_t width = (out_dim + 15) / 16 * 16,
                 spans = decoder->config.blocks_per_slot_max / BACKEND_SPAN_BLOCKS + 1;
    size_t streams = 1, kv_heads = slices->kv_heads.count;
    for (size_t i = slices->layers.first; i < slices->layers.first + slices->layers.count; i++)
        kv_heads = MIN_OF(kv_heads, weights_kv_heads(&decoder->shape, slices, &decoder->shape.layer[i]).count);
    while (streams < decoder->config.slots && !is_together(streams + 1, kv_heads, decoder->threads))
        streams++;
    decoder->partials_count = streams * slices->q_heads.count * spans;
    decoder->partials = decoder_take(decoder, decoder->partials_count, sizeof(struct backend_partial), false);
    float *found = decoder_take(decoder, decoder->partials_count * width, sizeof(float), false);
    for (size_t i = 0; found != NULL && i < decoder->partials_count; i++)
        decoder->partials[i].acc = found + i * width;
}

static struct pool_range spans_of(const struct decoder *decoder, size_t layer, size_t token)
{
    const uint32_t position = decoder_context_of(decoder, layer, token, 0).position;
    return (struct pool_range){first_seen(position, decoder->weights.layer[layer].window) / BACKEND_SPAN,
                               position / BACKEND_SPAN + 1};
}

/* Of all tokens together. */
static size_t count_spans(const struct walk *walk)
{
    size_t count = 0;
    for (size_t token = 0; token < walk->tokens; token++) {
        const struct pool_range spans = spans_of(walk->decoder, walk->layer, token);
        count += spans.last - spans.first;
    }
    return count;
}

/* The q heads of a kv head in one span; `partials` has the token's, for each q head one a span. */
static void attend_span(const struct walk *walk, const struct attending *attending, size_t token, size_t kv_head,
                        size_t span, struct backend_partial *partials)
{
    const struct decoder *decoder = walk->decoder;
    const size_t layer = walk->layer;
    const struct decoder_context context = decoder_context_of(decoder, layer, token, kv_head);
    const struct backend_kv view = decoder_view(decoder, layer, kv_head);
    const struct pool_range spans = spans_of(decoder, layer, token), heads = heads_of(walk, kv_head);
    const size_t q_heads = decoder->weights.slices.q_heads.count;
    struct backend_query queries[BACKEND_QUERIES_MAX];
    struct backend_partial found[BACKEND_QUERIES_MAX];
    for (size_t first = heads.first; first < heads.last; first += BACKEND_QUERIES_MAX) {
        const size_t count = MIN_OF(heads.last - first, (size_t)BACKEND_QUERIES_MAX);
        struct backend_partial *own = partials + first * (spans.last - spans.first) + span - spans.first;
        for (size_t i = 0; i < count; i++) {
            queries[i].q = query_of(attending, token * q_heads + first + i);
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
static void attend_spans(struct walk *walk, const struct attending *attending, size_t spans_count)
{
    struct decoder *decoder = walk->decoder;
    const size_t layer = walk->layer;
    const size_t kv_heads = walk_weights(walk)->kv_heads.count, q_heads = decoder->weights.slices.q_heads.count;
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
            attend_span(walk, attending, token, own / count, spans.first + own % count,
                        decoder->partials + before * q_heads);
            walk_beat(walk);
        }
    }
}

/* Puts the partial results together. */
static void join_spans(struct walk *walk, const struct attending *attending)
{
    struct decoder *decoder = walk->decoder;
    const struct group_slice q_heads = decoder->weights.slices.q_heads;
    const struct pool_range heads = pool_share(q_heads.count, walk->thread, walk->threads);
    struct backend_partial *partials = decoder->partials;
    for (size_t token = 0; token < walk->tokens; token++) {
        const struct pool_range spans = spans_of(decoder, walk->layer, token);
        const size_t count = spans.last - spans.first;
        for (size_t h = heads.first; h < heads.last; h++) {
            struct backend_partial *own = partials + h * count;
            for (size_t i = 1; i < count; i++)
                decoder->backend->attend_merge(own, own + i, attending->out_dim);
            finish_query(walk, attending, token * q_heads.count + h, own);
        }
        partials += count * q_heads.count;
    }
}

/* ── together, or by head ────────────────────────────────────────────────────────────────────────────────────── */

static void attend_tiles(struct walk *walk, const struct attending *attending, bool together)
{
    struct decoder *decoder = walk->decoder;
    const struct weights_slices *slices = &decoder->weights.slices;
    const struct weights_layer *weights = walk_weights(walk);
    const size_t units = together ? weights->kv_heads.count : slices->q_heads.count;
    struct dealer dealer =
        walk_deal(walk, decoder->tiles_count * units, 1, decoder->tiles_count * units > walk->threads);
    struct pool_range range;
    while (walk_next(&dealer, &range)) {
        for (size_t item = range.first; item < range.last; item++) {
            if (walk->narrows && !decoder->tiles[item / units].is_wanted)
                continue;
            const size_t unit = item % units;
            const size_t kv_head =
                together ? unit : (slices->q_heads.first + unit) / weights->per_kv - weights->kv_heads.first;
            const struct pool_range heads = together ? heads_of(walk, kv_head) : (struct pool_range){unit, unit + 1};
            attend_tile(walk, attending, &decoder->tiles[item / units], kv_head, heads);
            walk_beat(walk);
        }
    }
}

void decoder_attend(struct walk *walk, const struct attending *attending)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_slices *slices = &decoder->weights.slices;
    const bool together = is_together(decoder->tiles_count, walk_weights(walk)->kv_heads.count, walk->threads);
    const size_t spans = together ? 0 : count_spans(walk);
    if (spans > walk->tokens && spans * slices->q_heads.count <= decoder->partials_count) {
        attend_spans(walk, attending, spans);
        walk_meet(walk);
        join_spans(walk, attending);
    } else {
        attend_tiles(walk, attending, together);
    }
}
