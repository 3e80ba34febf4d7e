/* cuda/kernels_attention: attention over the paged pool, in spans of 256 positions as the CPU has them.
 *
 * A thread block takes some queries that read one kv head (a tile's tokens × the heads of that kv head), so keys and
 * values are read once for all of them. They come through shared memory in pieces: of a span first its keys, some
 * dimensions of all positions at a time, then its values, some positions at a time, then the next span's. A few pieces
 * are always on their way, also while the weights are computed.
 *
 * For scores, each thread has one position and all queries: a chain over dimensions. Then 16 threads per query sum its
 * weights. For values, a thread has some dimensions and some queries: a chain over positions.
 *
 * A span's result is merged into the earlier ones' in ascending order. Where attention_plan splits a row, every
 * span has a thread block of its own, which puts its result into scratch memory, and a second kernel merges them: the
 * same operations on the same numbers.
 *
 * Decoding rows and prompt rows are launched apart, each with the kernel for its number of queries. */
#include "worker/engine/compute/cuda/attention_device.h"

enum {
    THREADS = BACKEND_SPAN, /* one position each */
    LANES = 16,             /* virtual ones of a sum */
    QUERIES_MAX = 16,
    OWN_MAX = QUERIES_MAX / 4, /* queries of a thread when it comes to values */
    DIMENSIONS = 4,            /* of a thread: pairs 2i and 128 + 2i */
    IDS = 4,                   /* spans whose block ids are at hand */
    QUERY_BYTES = 4 * (BACKEND_DEVICE_HEAD_DIM_MAX + BACKEND_SPAN)
};

struct attend_shared {
    float largest[QUERIES_MAX], sum[QUERIES_MAX];
    uint32_t position[QUERIES_MAX], head[QUERIES_MAX];
    uint32_t row[QUERIES_MAX]; /* of scratch memory if the work is split, and else the token */
    uint32_t ids[IDS][BACKEND_SPAN_BLOCKS];
    ALIGNED(16) uint8_t bytes[]; /* q[queries][256] | weights[queries][256] | stages of pieces */
};

/* What a thread block works on: some queries of a tile, which are numbered token by token, head by head. */
struct work {
    unsigned first, count;  /* queries */
    unsigned kv_head, last; /* last: span */
    const uint32_t *table;
};

/* One query's results of a span, in a thread's dimensions. */
struct partial {
    float max, sum, acc[DIMENSIONS];
};

DEVICE unsigned first_seen(const struct attend *p, unsigned position)
{
    return KERNELS_FIRST_SEEN(position, p->window);
}

/* How many of the span's positions lie before query i's window. */
DEVICE unsigned skipped(const struct attend *p, const struct attend_shared *shared, unsigned i, unsigned span)
{
    const unsigned first = first_seen(p, shared->position[i]), begin = span * BACKEND_SPAN;
    return first > begin ? least(first - begin, BACKEND_SPAN) : 0;
}

/* Up to which of the span's positions query i sees. */
DEVICE unsigned seen(const struct attend_shared *shared, unsigned i, unsigned span)
{
    const unsigned positions = shared->position[i] + 1, first = span * BACKEND_SPAN;
    return positions > first ? least(positions - first, BACKEND_SPAN) : 0;
}

DEVICE float *query_at(struct attend_shared *shared, unsigned i)
{
    return (float *)(void *)shared->bytes + i * BACKEND_DEVICE_HEAD_DIM_MAX;
}

DEVICE float *weights_at(struct attend_shared *shared, const unsigned queries, unsigned i)
{
    return query_at(shared, queries) + i * BACKEND_SPAN;
}

DEVICE const uint8_t *pool_block(const struct attend *p, const struct attend_shared *shared, const struct work *work,
                                 unsigned span, unsigned block)
{
    return p->kv.blocks + (size_t)shared->ids[span % IDS][block] * p->kv.block_bytes + work->kv_head * p->unit_bytes;
}

DEVICE struct work work_of(const struct attend *p, const struct kernels_work *tile, const unsigned queries)
{
    struct work work;
    const unsigned all = tile->count * heads_of(p).count;
    work.kv_head = block_x() % p->kv_heads;
    work.first = block_y() * queries;
    work.count = all > work.first ? least(all - work.first, queries) : 0;
    work.table = p->tables + tile->slot * p->table_stride;
    work.last = 0;
    return work;
}

/* Queries, their positions and places. What is missing to `queries` is zeros that nobody looks at. */
DEVICE void load_queries(const struct attend *p, const struct kernels_work *tile, const struct work *work,
                         const unsigned queries, struct attend_shared *shared)
{
    const struct heads heads = heads_of(p);
    for (unsigned i = thread_index() / 64; i < queries; i += THREADS / 64) {
        const unsigned t = (work->first + i) / heads.count, head = heads.first + (work->first + i) % heads.count;
        for (unsigned d = thread_index() % 64; d < p->head_dim; d += 64)
            query_at(shared, i)[d] = i < work->count ? q_at(p, tile->token + t, head)[d] : 0.0f;
        if (i < work->count && thread_index() % 64 == 0) {
            shared->position[i] = tile->position + t;
            shared->head[i] = head;
            shared->row[i] = (tile->partial != KERNELS_WHOLE ? tile->partial : tile->token) + t;
        }
    }
}

/* A span's block ids, as far as there are some. */
DEVICE void load_ids(const struct work *work, struct attend_shared *shared, unsigned span, unsigned position_max)
{
    const unsigned block = span * BACKEND_SPAN_BLOCKS + thread_index();
    if (thread_index() < BACKEND_SPAN_BLOCKS && block <= position_max / DECODER_BLOCK_TOKENS)
        shared->ids[span % IDS][thread_index()] = work->table[block];
}

/* ── pieces ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Many queries take long for a piece, so that one under way is enough. */
BOTH unsigned stages_of(const unsigned queries)
{
    return queries == QUERIES_MAX ? 2 : 4;
}

BOTH unsigned piece_bytes(const unsigned queries)
{
    return queries == QUERIES_MAX ? 16384 : 8192;
}

/* Dimensions in a piece of keys. */
BOTH unsigned piece_dimensions(const enum element_type type, const unsigned queries)
{
    return piece_bytes(queries) / (BACKEND_SPAN * element_bytes(type));
}

DEVICE unsigned piece_positions(const enum element_type type, const struct attend *p, const unsigned queries)
{
    return least(piece_bytes(queries) / ((unsigned)p->kv.head_dim_padded * element_bytes(type)) / 4 * 4, BACKEND_SPAN);
}

/* From one block's keys to the next one's in a piece: a dimension more than there are, which keeps the two blocks that
 * a warp reads on different banks. */
BOTH unsigned keys_stride(const enum element_type type, const unsigned queries)
{
    return (piece_dimensions(type, queries) + 1) * DECODER_BLOCK_TOKENS * element_bytes(type);
}

BOTH size_t shared_bytes(const enum element_type type, const unsigned queries)
{
    return sizeof(struct attend_shared) + queries * QUERY_BYTES +
           stages_of(queries) * BACKEND_SPAN_BLOCKS * keys_stride(type, queries);
}

/* Where the next piece begins that is to be copied. */
struct feed {
    unsigned span, dimension, position, stage;
    unsigned positions; /* in a piece of values: a multiple of 4 */
};

DEVICE uint8_t *stage_at(const enum element_type type, const unsigned queries, struct attend_shared *shared,
                         unsigned stage)
{
    return shared->bytes + queries * QUERY_BYTES +
           stage % stages_of(queries) * DECODER_BLOCK_TOKENS * keys_stride(type, queries);
}

DEVICE void copy_keys(const enum element_type type, const struct attend *p, const struct work *work,
                      const unsigned queries, struct attend_shared *shared, const struct feed *next, unsigned count)
{
    const unsigned row = DECODER_BLOCK_TOKENS * element_bytes(type);
    const unsigned units = piece_dimensions(type, queries) * row / 16; /* of a block */
    uint8_t *to = stage_at(type, queries, shared, next->stage);
    UNROLL
    for (unsigned i = 0; i < BACKEND_SPAN_BLOCKS * units; i += THREADS) {
        const unsigned block = (i + thread_index()) / units, at = (i + thread_index()) % units * 16;
        if (block * DECODER_BLOCK_TOKENS < count && next->dimension * row + at < p->head_dim * row)
            copy_async_16(to + block * keys_stride(type, queries) + at,
                          pool_block(p, shared, work, next->span, block) + p->kv.keys + next->dimension * row + at);
    }
}

/* Four positions lie in a row; a warp copies them. */
DEVICE void copy_values(const enum element_type type, const struct attend *p, const struct work *work,
                        const unsigned queries, struct attend_shared *shared, const struct feed *next, unsigned count)
{
    const unsigned four = 4 * (unsigned)p->kv.head_dim_padded * element_bytes(type), warps = THREADS / 32;
    const unsigned end = least(next->position + next->positions, count);
    uint8_t *to = stage_at(type, queries, shared, next->stage);
    for (unsigned t = next->position + thread_index() / 32 * 4; t < end; t += warps * 4) {
        const uint8_t *from = pool_block(p, shared, work, next->span, t / DECODER_BLOCK_TOKENS) + p->kv.values +
                              t % DECODER_BLOCK_TOKENS / 4 * four;
        for (unsigned at = thread_index() % 32 * 16; at < four; at += 32 * 16)
            copy_async_16(to + (t - next->position) / 4 * four + at, from + at);
    }
}

/* Starts the copies of the next piece, if there is one more. */
DEVICE void copy_piece(const enum element_type type, const struct attend *p, const struct work *work,
                       const unsigned queries, struct attend_shared *shared, struct feed *next)
{
    if (next->span <= work->last) {
        const unsigned count = seen(shared, work->count - 1, next->span);
        if (next->dimension < p->head_dim) {
            copy_keys(type, p, work, queries, shared, next, count);
            next->dimension += piece_dimensions(type, queries);
        } else {
            copy_values(type, p, work, queries, shared, next, count);
            next->position += next->positions;
        }
        if (next->position >= count) {
            next->span++;
            next->dimension = next->position = 0;
        }
    }
    next->stage++;
    copy_commit();
}

/* The piece whose turn it is, once it has come. */
DEVICE const uint8_t *take_piece(const enum element_type type, const struct attend *p, const struct work *work,
                                 const unsigned queries, struct attend_shared *shared, struct feed *next)
{
    copy_wait(stages_of(queries) - 2);
    meet(); /* it has come for all, and all are through with the one before, whose place is filled again */
    copy_piece(type, p, work, queries, shared, next);
    return stage_at(type, queries, shared, next->stage - stages_of(queries));
}

/* ── scores ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Dimensions [first, first + count) of the thread's position against all queries. */
DEVICE void add_scores(const enum element_type type, const uint8_t *piece, unsigned first, unsigned count,
                       const unsigned queries, struct attend_shared *shared, float acc[QUERIES_MAX])
{
    const unsigned thread = thread_index();
    const uint8_t *keys = piece + thread / DECODER_BLOCK_TOKENS * keys_stride(type, queries);
    unsigned d = 0;
    for (; d + 4 <= count; d += 4) {
        float key[4];
        UNROLL
        for (unsigned j = 0; j < 4; j++)
            key[j] = element(type, keys, (d + j) * DECODER_BLOCK_TOKENS + thread % DECODER_BLOCK_TOKENS);
        UNROLL
        for (unsigned i = 0; i < queries; i++) {
            const struct words4 q = read4(query_at(shared, i) + first + d);
            UNROLL
            for (unsigned j = 0; j < 4; j++)
                acc[i] = fmaf(key[j], bits_float(q.word[j]), acc[i]);
        }
    }
    for (; d < count; d++) {
        const float key = element(type, keys, d * DECODER_BLOCK_TOKENS + thread % DECODER_BLOCK_TOKENS);
        UNROLL
        for (unsigned i = 0; i < queries; i++)
            acc[i] = fmaf(key, query_at(shared, i)[first + d], acc[i]);
    }
}

/* The span's scores of all queries: weights[query][position]. What a query does not see is anything. */
DEVICE void scores(const enum element_type type, const struct attend *p, const struct work *work,
                   const unsigned queries, unsigned span, struct attend_shared *shared, struct feed *next)
{
    const unsigned thread = thread_index(), step = piece_dimensions(type, queries);
    const bool inside = thread < seen(shared, work->count - 1, span);
    float acc[QUERIES_MAX], scale = 1.0f;
    UNROLL
    for (unsigned i = 0; i < queries; i++)
        acc[i] = 0.0f;
    if (type == ELEMENT_I8 && inside)
        scale =
            element(ELEMENT_F32, pool_block(p, shared, work, span, thread / DECODER_BLOCK_TOKENS) + p->kv.key_scales,
                    thread % DECODER_BLOCK_TOKENS);
    for (unsigned d = 0; d < p->head_dim; d += step) {
        const uint8_t *piece = take_piece(type, p, work, queries, shared, next);
        if (inside)
            add_scores(type, piece, d, least(p->head_dim - d, step), queries, shared, acc);
    }
    UNROLL
    for (unsigned i = 0; i < queries; i++)
        weights_at(shared, queries, i)[thread] = type == ELEMENT_I8 ? acc[i] * scale : acc[i];
    meet();
}

/* ── weights ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Scores become weights relative to the largest, and are summed. 16 threads have a query; adding what the 8th, 4th, 2nd
 * and next one has is the sum's tree. With int8, a weight is then multiplied by its value's scale, which the sum must
 * not see. Who reads the weights meets the others before. */
DEVICE void weigh(const enum element_type type, const struct attend *p, const struct work *work, const unsigned queries,
                  unsigned span, struct attend_shared *shared)
{
    const unsigned thread = thread_index(), query = thread / LANES, lane = thread % LANES;
    const unsigned own = query < work->count ? seen(shared, query, span) : 0;
    const unsigned skip = query < work->count ? skipped(p, shared, query, span) : 0;
    const unsigned begin = lane + (skip + LANES - 1 - lane) / LANES * LANES; /* the lane's first behind `skip` */
    const float *weights = weights_at(shared, queries, query);
    const bool inside = thread < seen(shared, work->count - 1, span);
    float largest = -INFINITY, sum = 0.0f, scale = 1.0f;
    if (type == ELEMENT_I8 && inside)
        scale =
            element(ELEMENT_F32, pool_block(p, shared, work, span, thread / DECODER_BLOCK_TOKENS) + p->kv.value_scales,
                    thread % DECODER_BLOCK_TOKENS);
    for (unsigned i = begin; i < own; i += LANES)
        largest = fmaxf(largest, weights[i]);
    UNROLL
    for (unsigned distance = LANES / 2; distance > 0; distance /= 2)
        largest = fmaxf(largest, warp_xor_float(largest, distance));
    if (lane == 0)
        shared->largest[query] = largest;
    meet();
    UNROLL
    for (unsigned i = 0; i < queries; i++) {
        float *weight = &weights_at(shared, queries, i)[thread];
        if (i < work->count && thread < seen(shared, i, span) && thread >= skipped(p, shared, i, span))
            *weight = exp_of(*weight - shared->largest[i]);
    }
    meet();
    for (unsigned i = begin; i < own; i += LANES)
        sum = sum + weights[i];
    UNROLL
    for (unsigned distance = LANES / 2; distance > 0; distance /= 2)
        sum = sum + warp_xor_float(sum, distance);
    if (lane == 0)
        shared->sum[query] = sum;
    if (type != ELEMENT_I8)
        return;
    meet();
    UNROLL
    for (unsigned i = 0; i < queries; i++)
        weights_at(shared, queries, i)[thread] = weights_at(shared, queries, i)[thread] * scale;
}

/* ── values ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Four positions of a piece for the thread's queries [first, first + own), in the dimensions of `half`. With `some`,
 * not every query sees all of them, but those from `skips` to `sees`. */
DEVICE void add_four(const enum element_type type, const uint8_t *piece, size_t at, size_t stride, unsigned half,
                     const float *weights, const bool some, const unsigned *skips, const unsigned *sees, unsigned t,
                     const unsigned own, struct partial *partial)
{
    float value[4][2];
    UNROLL
    for (unsigned j = 0; j < 4; j++)
        element_pair(type, piece, at + j * stride, value[j]);
    UNROLL
    for (unsigned i = 0; i < own; i++) {
        const struct words4 four = read4(&weights[i * BACKEND_SPAN + t]);
        float *acc = &partial[i].acc[2 * half];
        UNROLL
        for (unsigned j = 0; j < 4; j++) {
            if (some && (t + j >= sees[i] || t + j < skips[i]))
                continue;
            acc[0] = fmaf(value[j][0], bits_float(four.word[j]), acc[0]);
            acc[1] = fmaf(value[j][1], bits_float(four.word[j]), acc[1]);
        }
    }
}

/* Positions [from, to) of the span; the piece begins at `from`. All queries see those from `none` to `all`. */
DEVICE void add_values(const enum element_type type, const struct attend *p, const uint8_t *piece, unsigned half,
                       unsigned from, unsigned to, const float *weights, const unsigned *skips, unsigned none,
                       const unsigned *sees, unsigned all, const unsigned own, struct partial *partial)
{
    const size_t stride = p->kv.head_dim_padded;
    size_t at = half * 128 + thread_index() % 64 * 2;
    unsigned t = from;
    for (; t < least(to, none); t += 4, at += 4 * stride)
        add_four(type, piece, at, stride, half, weights, true, skips, sees, t, own, partial);
    for (; t + 4 <= least(to, all); t += 4, at += 4 * stride)
        add_four(type, piece, at, stride, half, weights, false, skips, sees, t, own, partial);
    for (; t < to; t += 4, at += 4 * stride)
        add_four(type, piece, at, stride, half, weights, true, skips, sees, t, own, partial);
}

/* The span's results of queries [first, first + own). */
DEVICE void values(const enum element_type type, const struct attend *p, const struct work *work,
                   const unsigned queries, unsigned span, unsigned first, const unsigned own,
                   struct attend_shared *shared, struct feed *next, struct partial *partial)
{
    const unsigned count = seen(shared, work->count - 1, span), step = next->positions;
    unsigned skips[OWN_MAX], none = 0, sees[OWN_MAX], all = BACKEND_SPAN;
    UNROLL
    for (unsigned i = 0; i < own; i++) {
        sees[i] = first + i < work->count ? seen(shared, first + i, span) : 0;
        all = first + i < work->count ? least(all, sees[i]) : all;
        skips[i] = first + i < work->count ? skipped(p, shared, first + i, span) : 0;
        none = skips[i] > none ? skips[i] : none;
        UNROLL
        for (unsigned j = 0; j < DIMENSIONS; j++)
            partial[i].acc[j] = 0.0f;
    }
    for (unsigned t = 0; t < count; t += step) {
        const uint8_t *piece = take_piece(type, p, work, queries, shared, next);
        UNROLL
        for (unsigned half = 0; half < 2; half++) {
            if (first < work->count && half * 128 + thread_index() % 64 * 2 < p->head_dim)
                add_values(type, p, piece, half, t, least(t + step, count), weights_at(shared, queries, first), skips,
                           none, sees, all, own, partial);
        }
    }
    UNROLL
    for (unsigned i = 0; i < own; i++) {
        partial[i].max = shared->largest[first + i];
        partial[i].sum = shared->sum[first + i];
    }
}

/* ── spans together ──────────────────────────────────────────────────────────────────────────────────────────── */

DEVICE unsigned dimension(unsigned j)
{
    return thread_index() % 64 * 2 + j % 2 + j / 2 * 128;
}

DEVICE void keep_partial(const struct attend *p, float *to, const struct partial *partial)
{
    UNROLL
    for (unsigned j = 0; j < DIMENSIONS; j++) {
        if (dimension(j) < p->head_dim)
            to[dimension(j)] = partial->acc[j];
    }
    if (thread_index() % 64 == 0) {
        to[p->head_dim] = partial->sum;
        to[p->head_dim + 1] = partial->max;
    }
}

/* One query's spans so far. Their `acc` waits in the query's place: it is used once a span, and registers are short. */
struct total {
    float max, sum;
};

DEVICE void merge(const struct attend *p, float *acc, bool is_first, struct total *into, const struct partial *next)
{
    const float max = is_first ? next->max : larger(into->max, next->max);
    const float keep = exp_of(into->max - max), take = exp_of(next->max - max);
    into->max = max;
    into->sum = is_first ? next->sum : fmaf(into->sum, keep, next->sum * take);
    UNROLL
    for (unsigned j = 0; j < DIMENSIONS; j++) {
        if (dimension(j) < p->head_dim)
            acc[dimension(j)] = is_first ? next->acc[j] : fmaf(acc[dimension(j)], keep, next->acc[j] * take);
    }
}

DEVICE void finish(const struct attend *p, unsigned token, unsigned head, const struct total *total)
{
    const float *acc = q_at(p, token, head);
    UNROLL
    for (unsigned j = 0; j < DIMENSIONS; j++) {
        if (dimension(j) < p->head_dim)
            put(&p->out, token, head * p->head_dim + dimension(j), acc[dimension(j)] / total->sum);
    }
}

DEVICE void attend(const enum element_type type, const unsigned queries, const struct attend *p)
{
    SHARED(attend_shared, shared);
    const struct kernels_work tile = p->works[block_x() / p->kv_heads];
    const bool is_split = tile.partial != KERNELS_WHOLE;
    struct work work = work_of(p, &tile, queries);
    const unsigned own = queries < 4 ? 1 : queries / 4, first = thread_index() / 64 * own;
    struct total total[OWN_MAX];
    memset(total, 0, sizeof total);
    if (work.count == 0)
        return;
    load_queries(p, &tile, &work, queries, shared);
    meet();
    const unsigned position = shared->position[work.count - 1], last = position / BACKEND_SPAN;
    const unsigned first_span = first_seen(p, shared->position[0]) / BACKEND_SPAN;
    const unsigned begin = is_split ? tile.span_first : first_span;
    if (begin > last || begin < first_span)
        return;
    work.last = is_split ? begin : last;
    for (unsigned i = 0; i + 2 < IDS; i++)
        load_ids(&work, shared, begin + i, position);
    meet();
    struct feed next;
    memset(&next, 0, sizeof next);
    next.span = begin;
    next.positions = piece_positions(type, p, queries);
    for (unsigned i = 0; i + 1 < stages_of(queries); i++)
        copy_piece(type, p, &work, queries, shared, &next);
    for (unsigned span = begin; span <= work.last; span++) {
        struct partial now[OWN_MAX];
        load_ids(&work, shared, span + IDS - 2, position); /* a span has two pieces at least, and three are under way */
        scores(type, p, &work, queries, span, shared, &next);
        weigh(type, p, &work, queries, span, shared);
        values(type, p, &work, queries, span, first, own, shared, &next, now);
        UNROLL
        for (unsigned i = 0; i < own; i++) {
            if (first + i >= work.count || seen(shared, first + i, span) <= skipped(p, shared, first + i, span))
                continue;
            if (is_split)
                keep_partial(p, partial_at(p, shared->row[first + i], shared->head[first + i]), &now[i]);
            else
                merge(p, q_at(p, shared->row[first + i], shared->head[first + i]),
                      span == first_seen(p, shared->position[first + i]) / BACKEND_SPAN, &total[i], &now[i]);
        }
    }
    UNROLL
    for (unsigned i = 0; i < own; i++) {
        if (!is_split && first + i < work.count)
            finish(p, shared->row[first + i], shared->head[first + i], &total[i]);
    }
}

/* ── spans that were computed apart ──────────────────────────────────────────────────────────────────────────── */

enum { MERGE_THREADS = 288, MERGE_SPANS = 256 }; /* threads: the largest head_dim, and one for the sum */

struct merge_shared {
    float max[MERGE_SPANS], keep[MERGE_SPANS], take[MERGE_SPANS];
    float sum;
};

/* The factors of `count` spans whose maxima stand in shared memory; `before` is the largest of earlier spans. A thread
 * has a span, so the exps are done at once and only the products below are a chain. */
DEVICE float merge_factors(const struct attend *p, struct merge_shared *shared, unsigned count, float before)
{
    const unsigned thread = thread_index();
    float largest = before, own = before;
    for (unsigned i = 0; i < count; i++) {
        own = i == thread ? largest : own;
        largest = larger(largest, shared->max[i]);
    }
    if (thread < count) {
        const float max = larger(own, shared->max[thread]);
        shared->keep[thread] = p->on_tensor_cores ? two_to(own - max) : exp_of(own - max);
        shared->take[thread] =
            p->on_tensor_cores ? two_to(shared->max[thread] - max) : exp_of(shared->max[thread] - max);
    }
    return largest;
}

/* Thread d has dimension d, thread head_dim the sum, which is merged alike. */
KERNEL(merge_spans, attend, MERGE_THREADS, 4)
{
    SHARED(merge_shared, shared);
    const struct kernels_merge merge = p->merges[block_x()];
    const unsigned thread = thread_index(), spans = merge.spans;
    const unsigned row = merge.stride * p->q_heads * KERNELS_PARTIAL_FLOATS(p->head_dim);
    const float *from = partial_at(p, merge.partial, block_y());
    const bool has = thread <= p->head_dim;
    float acc = 0.0f, largest = from[p->head_dim + 1];
    for (unsigned first = 0; first < spans; first += MERGE_SPANS) {
        const unsigned count = least(spans - first, MERGE_SPANS);
        meet();
        if (thread < count)
            shared->max[thread] = from[(size_t)(first + thread) * row + p->head_dim + 1];
        meet();
        largest = merge_factors(p, shared, count, largest);
        meet();
        for (unsigned i = 0; has && i < count; i++) {
            const float next = from[(size_t)(first + i) * row + thread];
            acc = first + i == 0 ? next : fmaf(acc, shared->keep[i], next * shared->take[i]);
        }
    }
    if (thread == p->head_dim)
        shared->sum = acc;
    meet();
    if (thread < p->head_dim)
        put(&p->out, merge.token, block_y() * p->head_dim + thread,
            p->on_tensor_cores ? tensor_result(acc, 1.0f / shared->sum) : acc / shared->sum);
}

/* ── launches ────────────────────────────────────────────────────────────────────────────────────────────────── */

#define KERNELS_OF(suffix, type)                                                                                       \
    KERNEL(attend_1_##suffix, attend, THREADS, 4)                                                                      \
    {                                                                                                                  \
        attend(type, 1, p);                                                                                            \
    }                                                                                                                  \
    KERNEL(attend_4_##suffix, attend, THREADS, (type) == ELEMENT_F32 ? 2 : 3)                                          \
    {                                                                                                                  \
        attend(type, 4, p);                                                                                            \
    }                                                                                                                  \
    KERNEL(attend_16_##suffix, attend, THREADS, 2)                                                                     \
    {                                                                                                                  \
        attend(type, 16, p);                                                                                           \
    }

KERNELS_OF(f32, ELEMENT_F32)
KERNELS_OF(f16, ELEMENT_F16)
KERNELS_OF(bf16, ELEMENT_BF16)
KERNELS_OF(i8, ELEMENT_I8)

/* For up to 1, 4 and 16 queries at once. */
static const void *kernel_of(enum decoder_kv_type type, unsigned queries)
{
    const unsigned size = queries <= 1 ? 0 : queries <= 4 ? 1 : 2;
    const void *const kernels[4][3] = {
        {(const void *)attend_1_f32, (const void *)attend_4_f32, (const void *)attend_16_f32},
        {(const void *)attend_1_f16, (const void *)attend_4_f16, (const void *)attend_16_f16},
        {(const void *)attend_1_bf16, (const void *)attend_4_bf16, (const void *)attend_16_bf16},
        {(const void *)attend_1_i8, (const void *)attend_4_i8, (const void *)attend_16_i8}};
    return kernels[type][size];
}

static struct attend attend_of(const struct kernels_attention *attention)
{
    struct attend p;
    memset(&p, 0, sizeof p);
    p.on_tensor_cores = attention->on_tensor_cores;
    p.tables = attention->tables;
    p.table_stride = attention->table_stride;
    p.q_heads = (unsigned)attention->q_heads;
    p.kv_heads = (unsigned)attention->kv_heads;
    p.head_dim = (unsigned)attention->head_dim;
    p.per_kv = (unsigned)attention->per_kv;
    p.q_before = (unsigned)attention->q_before;
    p.window = (unsigned)attention->window;
    p.q = attention->q;
    p.kv = attention->kv;
    p.unit_bytes = attention->unit_bytes;
    p.out = attention->out;
    p.scratch = attention->scratch;
    return p;
}

static void attend_exactly(cudaStream_t stream, struct attend *p, size_t works, unsigned tile_tokens)
{
    const unsigned queries = tile_tokens * least(p->per_kv, p->q_heads);
    const unsigned at_once = queries <= 1 ? 1 : queries <= 4 ? 4 : QUERIES_MAX;
    if (works > 0)
        LAUNCH(kernel_of(p->kv.type, at_once), works * p->kv_heads, (queries + at_once - 1) / at_once, 1, THREADS,
               shared_bytes((enum element_type)p->kv.type, at_once), p, stream);
}

void kernels_attend(cudaStream_t stream, const struct kernels_attention *attention, const struct kernels_round *round)
{
    struct attend p = attend_of(attention);
    p.works = attention->works + round->works_first;
    p.merges = attention->merges + round->merges_first;
    if (p.on_tensor_cores) {
        attend_on_tensor_cores(stream, &p, round->prompts + round->decodes);
    } else {
        attend_exactly(stream, &p, round->prompts, KERNELS_TILE_TOKENS);
        p.works += round->prompts;
        attend_exactly(stream, &p, round->decodes, 1);
    }
    if (round->merges > 0)
        LAUNCH(merge_spans, round->merges, p.q_heads, 1, MERGE_THREADS, sizeof(struct merge_shared), &p, stream);
}
