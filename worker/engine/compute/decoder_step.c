/* decoder_step: the arithmetic of one step, as every thread of one rank executes it.
 *
 * All threads walk the same phases: embed, the layers (layer.h), norm and logits, sample. A phase deals items (tokens,
 * packs of outputs, attention tiles) and ends with a meeting where the next one reads what others wrote. Of the four
 * meetings of a layer marked GATHER the ranks of the stage take part too: before them each has written its slice of the
 * outputs into the shared activations.
 *
 * Inputs of products are prepared (normed, quantised) by all threads of all ranks together, which ends with a GATHER,
 * too. With few tokens every thread prepares all of them in memory of its own, which is cheaper than a meeting. What is
 * summed, and in which order, is the kernels' business alone.
 *
 * Of a token whose logits nobody wants, the model's last layer is needed for keys and values only. What follows them there
 * is computed for the other tokens alone. */
#include "worker/engine/compute/decoder_walk.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "worker/engine/compute/layer.h"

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

static void note(struct walk *walk, size_t layer, enum group_operation operation)
{
    const struct decoder *decoder = walk->decoder;
    if (walk->thread == 0)
        decoder_note(decoder, layer, operation);
    else
        timeline_mark(walk->thread, operation, decoder->weights.slices.layers.first + layer, decoder->step);
}

static void fail(struct decoder *decoder, enum status status)
{
    int expected = STATUS_OK;
    if (status != STATUS_OK)
        atomic_compare_exchange_strong(&decoder->failed, &expected, (int)status);
}

static void gather(struct walk *walk)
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
        fail(decoder, decoder->group->ops->gather(decoder->group));
    }
    walk_meet(walk);
}

static bool many_tokens(const struct walk *walk)
{
    return walk->tokens >= 16;
}

/* ── inputs ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* This thread's part of rows that all ranks of the stage share out. */
static struct pool_range share_of_stage(const struct walk *walk, size_t tokens)
{
    const struct group *group = walk->decoder->group;
    const struct group_slice rank = group_deal(tokens, group->ranks, group->rank);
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
}

/* Prepares rows [0, tokens) of x (NULL: the residual stream) for products: the norm if there is a weight, quantised if
 * `integer`. Ends with a gather unless the rows are few. */
static struct input prepare(struct walk *walk, const float *x, size_t columns, size_t tokens, const float *norm,
                            bool integer)
{
    struct decoder *decoder = walk->decoder;
    const bool private = tokens <= DECODER_PRIVATE_TOKENS;
    struct decoder_thread *own = &decoder->thread[walk->thread];
    struct backend_act *act = &own->input;
    float *normed = private ? own->normed : decoder->normed;
    *act = private ? own->act : decoder->act;
    act->columns = columns;
    const struct pool_range range = private ? (struct pool_range){0, tokens} : share_of_stage(walk, tokens);
    for (size_t token = range.first; token < range.last; token++) {
        const float *row =
            x != NULL ? x + token * columns : residual_row(walk, token, place_of_sum(walk, token, private));
        if (norm != NULL) {
            decoder->backend->norm(row, norm, decoder->shape.rms_epsilon, columns, normed + token * columns);
            row = normed + token * columns;
        }
        if (integer)
            decoder->backend->quantize(act, token, row);
    }
    if (x == NULL)
        turn_stream(walk);
    if (!private)
        gather(walk);
    return (struct input){.act = act, .x = norm != NULL ? normed : x, .x_stride = columns};
}

/* ── products ────────────────────────────────────────────────────────────────────────────────────────────────── */

struct product {
    const struct backend_matrix *matrix;
    float *y;
    size_t y_stride;
    const float *bias;    /* [rows] or NULL */
    enum model_role role; /* ROLE_COUNT: it is not of a layer */
};

static void add_bias(float *y, const float *bias, size_t n)
{
    for (size_t i = 0; bias != NULL && i < n; i++)
        y[i] = y[i] + bias[i];
}

/* To the outputs of packs [first, last). */
static void add_biases(const struct product *product, size_t first, size_t last, size_t tokens)
{
    const size_t row = first * BACKEND_PACK, end = MIN_OF(last * BACKEND_PACK, product->matrix->rows);
    for (size_t token = 0; token < tokens && product->bias != NULL; token++)
        add_bias(product->y + token * product->y_stride + row, product->bias + row, end - row);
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

/* The packs of several matrices with one input, dealt as if they were one matrix. */
static void multiply(struct walk *walk, const struct input *input, size_t tokens, const struct product *products,
                     size_t products_count, bool add)
{
    size_t packs = 0;
    for (size_t i = 0; i < products_count; i++)
        packs += products[i].matrix->packs;
    struct dealer dealer = walk_deal(walk, packs, 2, many_tokens(walk));
    struct pool_range range;
    while (next_packs(walk, &dealer, &range)) {
        size_t begin = 0;
        for (size_t i = 0; i < products_count; begin += products[i].matrix->packs, i++) {
            const size_t end = begin + products[i].matrix->packs;
            const size_t first = MAX_OF(range.first, begin), last = MIN_OF(range.last, end);
            if (first >= last)
                continue;
            const struct backend_matmul call = {.matrix = products[i].matrix,
                                                .act = input->act,
                                                .x = input->x,
                                                .x_stride = input->x_stride,
                                                .token_last = tokens,
                                                .y = products[i].y,
                                                .y_stride = products[i].y_stride,
                                                .add = add};
            walk->decoder->backend->matmul(&call, first - begin, last - begin);
            add_biases(&products[i], first - begin, last - begin, tokens);
            if (products[i].role != ROLE_COUNT)
                decoder_adapters_expand(walk, products[i].role, first - begin, last - begin,
                                        products[i].y + (first - begin) * BACKEND_PACK, products[i].y_stride);
            walk_beat(walk);
        }
    }
}

static bool is_integer(const struct backend_matrix *matrix)
{
    return backend_type_is_integer(matrix->type);
}

/* ── attention ───────────────────────────────────────────────────────────────────────────────────────────────── */

/* Heads of one token, [count][head_dim]: normed, each by itself, if there is a weight; rotated; scaled. */
static void turn_heads(const struct decoder *decoder, float *heads, size_t count, const float *norm,
                       const float *cosines, const float *sines, float scale)
{
    const size_t d = decoder->shape.head_dim, half = decoder->shape.rope_dim / 2;
    for (float *head = heads; head < heads + count * d; head += d) {
        if (norm != NULL)
            decoder->backend->norm(head, norm, decoder->shape.rms_epsilon, d, head);
        decoder->backend->rope(head, cosines, sines, half, d, scale);
    }
}

/* Makes a token's queries and keys what attention takes, and puts its keys and values into the pool. */
static void rotate_and_store(struct decoder *decoder, size_t layer, size_t token)
{
    const struct weights_layer *weights = &decoder->weights.layer[layer];
    const struct weights_slices *slices = &decoder->weights.slices;
    const size_t d = decoder->shape.head_dim, half = decoder->shape.rope_dim / 2;
    const size_t angles = (weights->rope * decoder->config.tokens_max + token) * half;
    const float *cosines = decoder->cosines + angles, *sines = decoder->sines + angles;
    const uint32_t position = decoder->token_position[token];
    const struct plan_row *row = &decoder->plan->rows[decoder->token_row[token]];
    const uint32_t *table = decoder->tables + (size_t)row->slot * decoder->config.blocks_per_slot_max;
    float *q = decoder->q + token * weights->matrix[ROLE_Q].rows;
    float *k = decoder->k + token * weights->matrix[ROLE_K].rows;
    float *v = decoder->v + token * weights->matrix[ROLE_V].rows;
    turn_heads(decoder, q, slices->q_heads.count, weights->vector[ROLE_Q_NORM], cosines, sines, decoder->query_scale);
    turn_heads(decoder, k, slices->kv_heads.count, weights->vector[ROLE_K_NORM], cosines, sines, 1.0f);
    for (size_t h = 0; h < slices->kv_heads.count; h++) {
        const struct backend_kv view = kvpool_view(&decoder->kv, layer, decoder_place(decoder, h));
        decoder->backend->kv_store(&view, table[position / DECODER_BLOCK_TOKENS], position % DECODER_BLOCK_TOKENS,
                                   k + h * d, v + h * d);
    }
}

/* ── layers ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static void part_note(void *context, size_t layer, enum group_operation next)
{
    note(context, layer, next);
}

static void part_input(void *context, enum layer_rows rows, const float *norm, bool integer)
{
    struct walk *walk = context;
    const struct decoder *decoder = walk->decoder;
    const size_t width = decoder->shape.q_heads * decoder->shape.head_dim;
    if (rows == LAYER_STREAM)
        walk->input = prepare(walk, NULL, decoder->shape.hidden, walk->tokens, norm, integer);
    else if (rows == LAYER_ATTENDED)
        walk->input = prepare(walk, decoder->attended, width, walk->tokens, norm, integer);
    else
        walk->input = prepare(walk, decoder->gate, decoder->shape.ffn, walk->tokens, norm, integer);
    if (decoder->config.tap.input != NULL && walk->thread == 0)
        decoder->config.tap.input(decoder->config.tap.context, walk->input.x, walk->tokens, walk->input.x_stride);
}

static void part_heads(void *context, size_t layer)
{
    struct walk *walk = context;
    struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = &decoder->weights.layer[layer];
    const struct backend_matrix *matrix = weights->matrix;
    const struct product qkv[] = {
        {&matrix[ROLE_Q], decoder->q, matrix[ROLE_Q].rows, weights->vector[ROLE_Q_BIAS], ROLE_Q},
        {&matrix[ROLE_K], decoder->k, matrix[ROLE_K].rows, weights->vector[ROLE_K_BIAS], ROLE_K},
        {&matrix[ROLE_V], decoder->v, matrix[ROLE_V].rows, weights->vector[ROLE_V_BIAS], ROLE_V},
    };
    decoder_adapters_shrink(walk, ROLE_Q, ROLE_V);
    multiply(walk, &walk->input, decoder->tokens, qkv, COUNT_OF(qkv), false);
    walk_meet(walk);
    const struct pool_range tokens = pool_share(decoder->tokens, walk->thread, walk->threads);
    for (size_t token = tokens.first; token < tokens.last; token++)
        rotate_and_store(decoder, layer, token);
    walk_meet(walk);
}

static void part_attend(void *context, size_t layer)
{
    if (decoder_sparse_prepare(context, layer)) {
        gather(context);
        decoder_sparse_choose(context, layer);
    }
    decoder_attend(context, layer);
}

/* Both products of packs [first, last) stay in the thread's own memory, and so in its core's cache, until they are one. */
static void gate_packs(const struct walk *walk, const struct backend_matrix *matrix, size_t first, size_t last)
{
    const struct decoder *decoder = walk->decoder;
    const struct backend_matrix gate_rows = backend_part(&matrix[ROLE_GATE], first, last);
    const struct backend_matrix up_rows = backend_part(&matrix[ROLE_UP], first, last);
    const size_t rows = gate_rows.rows;
    float *gate = (float *)(void *)backend_line(decoder->thread[walk->thread].gating);
    float *up = gate + walk->tokens * gate_rows.packs * BACKEND_PACK;
    struct backend_matmul call = {.matrix = &gate_rows,
                                  .act = walk->input.act,
                                  .x = walk->input.x,
                                  .x_stride = walk->input.x_stride,
                                  .token_last = walk->tokens,
                                  .y = gate,
                                  .y_stride = rows};
    decoder->backend->matmul(&call, 0, gate_rows.packs);
    call.matrix = &up_rows;
    call.y = up;
    decoder->backend->matmul(&call, 0, up_rows.packs);
    decoder_adapters_expand(walk, ROLE_GATE, first, last, gate, rows);
    decoder_adapters_expand(walk, ROLE_UP, first, last, up, rows);
    decoder->activate(gate, up, walk->tokens * rows);
    float *to = decoder->gate + decoder->weights.slices.ffn.first + first * BACKEND_PACK;
    for (size_t token = 0; token < walk->tokens; token++)
        memcpy(to + token * decoder->shape.ffn, gate + token * rows, rows * sizeof(float));
}

static void part_gate(void *context, size_t layer)
{
    struct walk *walk = context;
    const struct decoder *decoder = walk->decoder;
    const struct backend_matrix *matrix = decoder->weights.layer[layer].matrix;
    const size_t packs = matrix[ROLE_GATE].packs;
    const size_t fitting = decoder->config.tokens_max / MAX_OF(walk->tokens, (size_t)1) * DECODER_GATING_PACKS;
    decoder_adapters_shrink(walk, ROLE_GATE, ROLE_UP);
    struct dealer dealer = walk_deal(walk, packs, 2, many_tokens(walk));
    struct pool_range range;
    while (next_packs(walk, &dealer, &range)) {
        for (size_t pack = range.first; pack < range.last; pack += fitting) {
            gate_packs(walk, matrix, pack, MIN_OF(pack + fitting, range.last));
            walk_beat(walk);
        }
    }
}

/* The tokens whose logits are wanted move to the front of the step's rows, and the others are left behind. */
static void narrow(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden, width = decoder->shape.q_heads * decoder->shape.head_dim;
    const bool moves = walk->thread == 0 && decoder->group->rank == 0;
    size_t end = 0, to = 0;
    for (size_t r = 0; moves && r < decoder->plan->rows_count; r++) {
        end += decoder->plan->rows[r].count;
        if (!decoder->plan->rows[r].want_token)
            continue;
        memmove(walk->x + to * hidden, walk->x + (end - 1) * hidden, hidden * sizeof(float));
        memmove(decoder->attended + to * width, decoder->attended + (end - 1) * width, width * sizeof(float));
        to++;
    }
    walk->tokens = decoder->wanted_count;
    gather(walk);
}

/* Ranks write into shared rows: they only have to be there. One that is lost ends the step behind its layers. */
static bool part_gather(void *context, enum layer_rows rows)
{
    struct walk *walk = context;
    gather(walk);
    if (rows == LAYER_ATTENDED && walk->is_last_layer && walk->decoder->wanted_count < walk->tokens)
        narrow(walk);
    return true;
}

/* A norm takes whole rows, so the sum is made when the next input is prepared. */
static bool part_add(void *context, const struct backend_matrix *matrix, const float *bias, const float *norm)
{
    struct walk *walk = context;
    const struct decoder *decoder = walk->decoder;
    const size_t first = decoder->weights.slices.hidden.first;
    float *to = norm != NULL ? decoder->block : walk->x;
    const enum model_role role = (enum model_role)(matrix - decoder->weights.layer[walk->layer].matrix);
    const struct product product = {matrix, to + first, decoder->shape.hidden, bias != NULL ? bias + first : NULL,
                                    role};
    decoder_adapters_shrink(walk, role, role);
    multiply(walk, &walk->input, walk->tokens, &product, 1, norm == NULL);
    walk->post_norm = norm;
    gather(walk);
    return true;
}

static const struct layer_parts parts = {.note = part_note,
                                         .input = part_input,
                                         .heads = part_heads,
                                         .attend = part_attend,
                                         .gate = part_gate,
                                         .gather = part_gather,
                                         .add = part_add};

/* ── both ends ───────────────────────────────────────────────────────────────────────────────────────────────── */

/* The residual stream at the stage's begin, and every token's angles. */
static void enter(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden, half = decoder->shape.rope_dim / 2;
    const struct pool_range tokens = pool_share(decoder->tokens, walk->thread, walk->threads);
    for (size_t rope = 0; rope < decoder->ropes; rope++) {
        const size_t first = rope * decoder->config.tokens_max;
        const double magnitude = rope_magnitude(&decoder->shape.rope[rope]);
        for (size_t token = tokens.first; token < tokens.last; token++)
            rope_angles(decoder->frequencies + rope * half, half, magnitude, decoder->token_position[token],
                        decoder->cosines + (first + token) * half, decoder->sines + (first + token) * half);
    }
    if (decoder->group->stage > 0) {
        if (walk->thread == 0 && decoder->group->rank == 0) {
            note(walk, 0, GROUP_RECEIVE);
            fail(decoder, decoder->group->ops->receive(decoder->group, decoder->x, decoder->tokens * hidden));
        }
        gather(walk);
        return;
    }
    /* Ranks share x: one of them fills it. */
    for (size_t token = tokens.first; token < tokens.last && decoder->group->rank == 0; token++) {
        float *row = decoder->x + token * hidden;
        decoder->backend->gather(&decoder->weights.embedding, decoder->token_id[token], row);
        for (size_t i = 0; i < hidden && decoder->shape.embedding_scale != 0; i++)
            row[i] = row[i] * decoder->shape.embedding_scale;
    }
    gather(walk);
}

void decoder_sample(void *context, unsigned thread)
{
    struct decoder *decoder = context;
    const size_t vocab = decoder->shape.vocab_size;
    struct walk walk = {.decoder = decoder, .thread = thread, .threads = pool_threads(decoder->pool)};
    for (size_t i = thread; i < decoder->wanted_count; i += walk.threads) {
        const uint32_t index = decoder->wanted[i];
        const struct plan_row *row = &decoder->plan->rows[index];
        const struct device_draw *draw = decoder->device != NULL ? &decoder->device->draws[i] : NULL;
        float *logits = draw != NULL ? draw->logits : decoder->logits + i * vocab;
        if (draw == NULL && decoder->shape.logit_cap != 0)
            decoder->backend->softcap(logits, vocab, decoder->shape.logit_cap);
        if (decoder->result->logits != NULL && decoder->result->logits[index] != NULL)
            memcpy(decoder->result->logits[index], logits, vocab * sizeof(float));
        decoder->result->ids[index] =
            draw != NULL && draw->id != DEVICE_UNDRAWN
                ? draw->id
                : sampler_draw_row(&decoder->thread[thread].sampler, decoder->backend, logits, row);
        if (row->scores > 0 && decoder->result->scores != NULL)
            sampler_score(&decoder->thread[thread].sampler, decoder->backend, logits, row,
                          row->scored != UINT32_MAX ? row->scored : decoder->result->ids[index],
                          &decoder->result->scores[index]);
        walk_beat(&walk);
    }
}

/* A text's vector: that of its last token, with length 1. */
static void write_vector(const float *from, size_t n, float *to)
{
    double sum = 0;
    for (size_t i = 0; i < n; i++)
        sum += (double)from[i] * (double)from[i];
    const double scale = sum > 0 ? 1 / sqrt(sum) : 0;
    for (size_t i = 0; i < n; i++)
        to[i] = (float)((double)from[i] * scale);
}

/* An embedding model: no logits, and no tokens that mean anything. */
static void embed(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden;
    const struct input input = prepare(walk, NULL, hidden, walk->tokens, decoder->weights.output_norm, false);
    for (size_t i = walk->thread; i < walk->tokens && decoder->group->rank == 0; i += walk->threads) {
        const uint32_t row = decoder->wanted[i];
        decoder->result->ids[row] = 0;
        if (decoder->result->vectors != NULL)
            write_vector(input.x + i * hidden, hidden, decoder->result->vectors + row * hidden);
    }
    gather(walk); /* the next step begins by writing the stream */
}

/* Logits of the rows that want a token, and the tokens. The last layer has left no others in the stream. */
static void finish(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    note(walk, decoder->weights.slices.layers.count, GROUP_LOGITS);
    if (decoder->shape.pooling != MODEL_POOLING_NONE) {
        embed(walk);
        return;
    }
    if (walk->tokens > 0) {
        const struct backend_matrix *output = &decoder->weights.output;
        const struct input input =
            prepare(walk, NULL, decoder->shape.hidden, walk->tokens, decoder->weights.output_norm, is_integer(output));
        const struct product product = {output, decoder->logits + decoder->weights.slices.vocab.first,
                                        decoder->shape.vocab_size, NULL, ROLE_COUNT};
        multiply(walk, &input, walk->tokens, &product, 1, false);
    }
    gather(walk);
    note(walk, decoder->weights.slices.layers.count, GROUP_SAMPLE);
    if (decoder->group->rank == 0)
        decoder_sample(decoder, walk->thread);
}

/* Leaves the residual stream whole to the next stage. */
static void leave(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden;
    if (walk->post_norm != NULL) {
        const struct pool_range tokens = share_of_stage(walk, decoder->tokens);
        for (size_t token = tokens.first; token < tokens.last; token++)
            (void)residual_row(walk, token, place_of_sum(walk, token, false));
        turn_stream(walk);
        gather(walk);
    }
    if (walk->thread == 0 && decoder->group->rank == 0) {
        note(walk, decoder->weights.slices.layers.count, GROUP_SEND);
        fail(decoder, decoder->group->ops->send(decoder->group, walk->x, decoder->tokens * hidden));
    }
}

void decoder_forward(void *context, unsigned thread)
{
    struct decoder *decoder = context;
    struct walk walk = {.decoder = decoder,
                        .thread = thread,
                        .threads = pool_threads(decoder->pool),
                        .x = decoder->x,
                        .tokens = decoder->tokens};
    const size_t layers = decoder->weights.slices.layers.count;
    note(&walk, 0, GROUP_ENTER);
    enter(&walk);
    for (size_t layer = 0; layer < layers; layer++) {
        walk.layer = layer;
        walk.is_last_layer = group_is_last_stage(decoder->group) && layer + 1 == layers;
        (void)layer_walk(&parts, &walk, &decoder->weights.layer[layer], layer);
    }
    if (group_is_last_stage(decoder->group))
        finish(&walk);
    else
        leave(&walk);
    note(&walk, layers, GROUP_IDLE);
}
