/* decoder_walk: what all parts of a step are made of: meetings, inputs and products.
 *
 * Inputs of products are prepared (normed, quantised) by all threads of all ranks together, which ends with a gather. With
 * few tokens every thread prepares all of them in memory of its own, which is cheaper than a meeting. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <string.h>

/* ── walking ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* An operation of a layer takes no longer than the layer does, and layers are alike; what is outside of them, as the
 * output matrix, no longer than the step. */
static uint64_t expected_us(const struct decoder *decoder, enum group_operation operation)
{
    const bool in_layer = operation >= GROUP_QKV && operation <= GROUP_DEVICE;
    return in_layer ? decoder->expected_us / MAX_OF(decoder->shape.layers, (uint64_t)1) : decoder->expected_us;
}

void decoder_note(const struct decoder *decoder, size_t layer, enum group_operation operation)
{
    struct group_progress *progress = decoder->progress;
    layer += decoder->weights.slices.layers.first;
    timeline_mark(0, operation, layer, decoder->step);
    if (progress == NULL)
        return;
    atomic_store_explicit(&progress->step, decoder->step, memory_order_relaxed);
    atomic_store_explicit(&progress->expected_us, expected_us(decoder, operation), memory_order_relaxed);
    atomic_store_explicit(&progress->layer, (uint32_t)layer, memory_order_relaxed);
    atomic_store_explicit(&progress->operation, operation, memory_order_relaxed);
    atomic_fetch_add_explicit(&progress->beats, 1, memory_order_relaxed);
}

void walk_note(struct walk *walk, size_t layer, enum group_operation operation)
{
    const struct decoder *decoder = walk->decoder;
    if (walk->thread == 0)
        decoder_note(decoder, layer, operation);
    else
        timeline_mark(walk->thread, operation, decoder->weights.slices.layers.first + layer, decoder->step);
}

void walk_fail(struct walk *walk, enum status status)
{
    int expected = STATUS_OK;
    if (status != STATUS_OK)
        atomic_compare_exchange_strong(&walk->decoder->failed, &expected, (int)status);
}

void walk_gather(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    walk_meet(walk);
    if (decoder->group->ranks == 1)
        return;
    if (walk->thread == 0) {
        struct group_progress *progress = decoder->progress;
        if (progress != NULL)
            atomic_store_explicit(&progress->operation, GROUP_GATHER, memory_order_relaxed);
        walk_beat(walk);
        walk_fail(walk, decoder->group->ops->gather(decoder->group));
    }
    walk_meet(walk);
}

/* ── inputs ──────────────────────────────────────────────────────────────────────────────────────────────────── */

struct pool_range walk_share_of_stage(const struct walk *walk, size_t rows)
{
    const struct group *group = walk->decoder->group;
    const struct group_slice rank = group_deal(rows, group->ranks, group->rank);
    const struct pool_range own = pool_share(rank.count, walk->thread, walk->threads);
    return (struct pool_range){rank.first + own.first, rank.first + own.last};
}

static float *other_stream(const struct walk *walk)
{
    return walk->x == walk->decoder->x ? walk->decoder->x_other : walk->decoder->x;
}

/* A token's row of the residual stream, with what is still to be added. That sum goes into `sum` and not into the
 * stream, because other threads may be reading the row for the same. */
static const float *residual_row(const struct walk *walk, size_t token, float *sum)
{
    const struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden;
    const float *x = walk->x + token * hidden;
    if (walk->post_norm == NULL)
        return x;
    decoder->backend->norm(decoder->block + token * hidden, walk->post_norm, decoder->shape.rms_epsilon, hidden, sum);
    for (size_t i = 0; i < hidden; i++)
        sum[i] = x[i] + sum[i];
    for (size_t i = 0; i < hidden && walk->scale != 0; i++)
        sum[i] = sum[i] * walk->scale;
    return sum;
}

/* Where residual_row puts a token's sum: the other stream, but only one of those who make it all for themselves. */
static float *place_of_sum(const struct walk *walk, size_t token, bool private)
{
    const struct decoder *decoder = walk->decoder;
    if (walk->post_norm == NULL || (private && (walk->thread > 0 || decoder->group->rank > 0)))
        return decoder->thread[walk->thread].sum;
    return other_stream(walk) + token * decoder->shape.hidden;
}

/* All rows have been through residual_row, and their sums are in the other stream. */
static void turn_stream(struct walk *walk)
{
    if (walk->post_norm != NULL)
        walk->x = other_stream(walk);
    walk->post_norm = NULL;
    walk->scale = 0;
}

void walk_settle(struct walk *walk)
{
    if (walk->post_norm == NULL)
        return;
    const struct pool_range tokens = walk_share_of_stage(walk, walk->tokens);
    for (size_t token = tokens.first; token < tokens.last; token++)
        (void)residual_row(walk, token, place_of_sum(walk, token, false));
    turn_stream(walk);
    walk_gather(walk);
}

void walk_embed(struct walk *walk, float *rows)
{
    const struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden;
    const struct pool_range tokens = pool_share(walk->tokens, walk->thread, walk->threads);
    for (size_t token = tokens.first; token < tokens.last && decoder->group->rank == 0; token++) {
        float *row = rows + token * hidden;
        decoder->backend->gather(&decoder->weights.embedding, decoder->token_id[token], row);
        for (size_t i = 0; i < hidden && decoder->shape.embedding_scale != 0; i++)
            row[i] = row[i] * decoder->shape.embedding_scale;
    }
    walk_gather(walk);
}

struct input walk_prepare(struct walk *walk, const float *x, size_t columns, size_t tokens, const float *norm,
                          bool integer)
{
    struct decoder *decoder = walk->decoder;
    const bool private = tokens <= DECODER_PRIVATE_TOKENS;
    struct decoder_thread *own = &decoder->thread[walk->thread];
    struct backend_act *act = &own->input;
    float *normed = private ? own->normed : decoder->normed;
    *act = private ? own->act : decoder->act;
    act->columns = columns;
    if (tokens < decoder->backend->tiled_tokens_min)
        act->tiles = NULL;
    const struct pool_range range = private ? (struct pool_range){0, tokens} : walk_share_of_stage(walk, tokens);
    for (size_t token = range.first; token < range.last; token++) {
        const float *row =
            x != NULL ? x + token * columns : residual_row(walk, token, place_of_sum(walk, token, private));
        if (norm != NULL) {
            decoder->backend->norm(row, norm, decoder->shape.rms_epsilon, columns, normed + token * columns);
            row = normed + token * columns;
        } else if (x == NULL) {
            memcpy(normed + token * columns, row, columns * sizeof *row);
        }
        if (integer)
            decoder->backend->quantize(act, token, row);
    }
    if (x == NULL)
        turn_stream(walk);
    if (!private)
        walk_gather(walk);
    return (struct input){.act = act, .x = norm != NULL || x == NULL ? normed : x, .x_stride = columns};
}

/* ── products ────────────────────────────────────────────────────────────────────────────────────────────────── */

void walk_add_bias(float *y, size_t y_stride, size_t tokens, const float *bias, size_t n)
{
    for (size_t token = 0; bias != NULL && token < tokens; token++, y += y_stride) {
        for (size_t i = 0; i < n; i++)
            y[i] = y[i] + bias[i];
    }
}

/* To the outputs of packs [first, last). */
static void add_biases(const struct product *product, size_t first, size_t last, size_t tokens)
{
    const size_t row = first * BACKEND_PACK, end = MIN_OF(last * BACKEND_PACK, product->matrix->rows);
    if (product->bias != NULL)
        walk_add_bias(product->y + row, product->y_stride, tokens, product->bias + row, end - row);
}

/* The packs that this thread takes next: whole pairs, since some kernels compute two at once. They get fewer towards the
 * end, so that no thread waits long for another's last ones. */
static bool next_packs(const struct walk *walk, struct dealer *dealer, struct pool_range *range)
{
    if (dealer->counter != NULL) {
        const size_t taken = atomic_load_explicit(dealer->counter, memory_order_relaxed);
        const size_t left = dealer->count - MIN_OF(taken, dealer->count);
        const size_t share = MIN_OF(dealer->count / 8, left / 2) / walk->threads;
        dealer->chunk = MAX_OF(share / 2, (size_t)1) * 2;
    }
    return walk_next(dealer, range);
}

void walk_multiply(struct walk *walk, const struct input *input, size_t tokens, const struct product *products,
                   size_t products_count, bool add)
{
    decoder_adapters_shrink(walk, input, products, products_count);
    size_t packs = 0;
    for (size_t i = 0; i < products_count; i++)
        packs += products[i].matrix->packs;
    struct dealer dealer = walk_deal(walk, packs, 2, walk->tokens >= WALK_MANY_TOKENS);
    struct pool_range range;
    while (next_packs(walk, &dealer, &range)) {
        size_t begin = 0;
        for (size_t i = 0; i < products_count; begin += products[i].matrix->packs, i++) {
            const size_t end = begin + products[i].matrix->packs;
            const size_t first = MAX_OF(range.first, begin), last = MIN_OF(range.last, end);
            if (first >= last)
                continue;
            struct backend_matmul call = walk_call(input, products[i].matrix, products[i].y, products[i].y_stride);
            call.token_last = tokens;
            call.add = add;
            walk->decoder->backend->matmul(&call, first - begin, last - begin);
            add_biases(&products[i], first - begin, last - begin, tokens);
            if (products[i].role != ROLE_COUNT)
                decoder_adapters_expand(walk, products[i].role, first - begin, last - begin,
                                        products[i].y + (first - begin) * BACKEND_PACK, products[i].y_stride);
            walk_beat(walk);
        }
    }
}

/* A norm takes whole rows, so the sum is made when the next input is prepared. */
void walk_add(struct walk *walk, enum model_role role, const float *bias, const float *norm)
{
    const struct decoder *decoder = walk->decoder;
    const size_t first = decoder->weights.slices.hidden.first;
    float *to = norm != NULL ? decoder->block : walk->x;
    const struct product product = {&walk_weights(walk)->matrix[role], to + first, decoder->shape.hidden,
                                    bias != NULL ? bias + first : NULL, role};
    walk_multiply(walk, &walk->input, walk->tokens, &product, 1, norm == NULL);
    walk->post_norm = norm;
    walk_gather(walk);
}

/* ── gated products ──────────────────────────────────────────────────────────────────────────────────────────── */

void walk_activate(const struct walk *walk, float *gate, const float *up, size_t n)
{
    const struct backend *backend = walk->decoder->backend;
    const struct model_desc *shape = &walk->decoder->shape;
    if (shape->act == MODEL_ACT_CLAMPED)
        backend->swiglu_clamped(gate, up, n, shape->act_limit, shape->act_alpha);
    else if (shape->act == MODEL_ACT_GELU)
        backend->geglu(gate, up, n);
    else
        backend->swiglu(gate, up, n);
}

/* Both products of packs [first, last) stay in the thread's own memory, and so in its core's cache, until they are one. */
static void gate_some(const struct walk *walk, const struct gating *gating, size_t first, size_t last)
{
    const struct decoder *decoder = walk->decoder;
    const struct backend_matrix gate_rows = backend_part(&gating->gate, first, last);
    const struct backend_matrix up_rows = backend_part(&gating->up, first, last);
    const size_t rows = gate_rows.rows, tokens = gating->tokens, row = first * BACKEND_PACK;
    float *gate = decoder->thread[walk->thread].gating, *up = gate + tokens * gate_rows.packs * BACKEND_PACK;
    struct backend_matmul call = walk_call(&gating->input, &gate_rows, gate, rows);
    call.token_last = tokens;
    decoder->backend->matmul(&call, 0, gate_rows.packs);
    call.matrix = &up_rows;
    call.y = up;
    decoder->backend->matmul(&call, 0, up_rows.packs);
    if (gating->gate_bias != NULL)
        walk_add_bias(gate, rows, tokens, gating->gate_bias + row, rows);
    if (gating->up_bias != NULL)
        walk_add_bias(up, rows, tokens, gating->up_bias + row, rows);
    if (gating->members == NULL) {
        decoder_adapters_expand(walk, ROLE_GATE, first, last, gate, rows);
        decoder_adapters_expand(walk, ROLE_UP, first, last, up, rows);
    }
    for (size_t i = 0; gating->members != NULL && decoder->adapters != NULL && i < tokens; i++) {
        const size_t token = gating->members[i].id;
        const float *x = walk->input.x + token * walk->input.x_stride;
        const struct pool_range packs = {first, last};
        decoder_adapters_add(walk, ROLE_EXPERT_GATE, gating->expert, token, x, packs, gate + i * rows);
        decoder_adapters_add(walk, ROLE_EXPERT_UP, gating->expert, token, x, packs, up + i * rows);
    }
    walk_activate(walk, gate, up, tokens * rows);
    for (size_t token = 0; token < tokens; token++)
        memcpy(gating->y + token * gating->y_stride + row, gate + token * rows, rows * sizeof(float));
}

void walk_gate_packs(struct walk *walk, const struct gating *gating, struct pool_range packs)
{
    const size_t fitting = walk->decoder->config.tokens_max / MAX_OF(gating->tokens, (size_t)1) * DECODER_GATING_PACKS;
    for (size_t pack = packs.first; pack < packs.last; pack += fitting) {
        gate_some(walk, gating, pack, MIN_OF(pack + fitting, packs.last));
        walk_beat(walk);
    }
}

void walk_gate(struct walk *walk)
{
    const struct weights_layer *weights = walk_weights(walk);
    const struct gating gating = {.input = walk->input,
                                  .tokens = walk->tokens,
                                  .gate = weights->matrix[ROLE_GATE],
                                  .up = weights->matrix[ROLE_UP],
                                  .y = walk->decoder->gate + weights->first_row[ROLE_GATE],
                                  .y_stride = weights->ffn};
    decoder_adapters_shrink(walk, &walk->input, (struct product[]){{.role = ROLE_GATE}, {.role = ROLE_UP}}, 2);
    struct dealer dealer = walk_deal(walk, gating.gate.packs, 2, walk->tokens >= WALK_MANY_TOKENS);
    struct pool_range range;
    while (next_packs(walk, &dealer, &range))
        walk_gate_packs(walk, &gating, range);
}
