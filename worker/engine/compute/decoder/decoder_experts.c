/* decoder_experts: a feed-forward of experts, with or without a dense part beside them.
 *
 *   [dense gate up, act] route MEET │ gate up, act GATHER │ [quantise GATHER] │ down, sum [dense down] add GATHER
 *
 * Every rank routes all tokens, and every thread sorts them by expert for itself. An expert's tokens form a *run*, or
 * several if they are many, and only the matrices of experts with a run are read.
 *
 * Gate and up are dealt by runs where there are enough of them, and else by packs, too. Down is dealt by packs of outputs
 * alone: a thread takes its outputs through all runs, so a token's sum is one chain by ascending expert id,
 *
 *   sum = fma(weight, down(middle) + bias, sum)
 *
 * with the dense part last, whatever the batch, the threads and the ranks. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <string.h>

#include "worker/engine/compute/routing.h"

enum {
    RUN_TOKENS = 192,    /* at most; whole tiles of every path */
    RUNS_PER_THREAD = 4, /* from so many on, a thread takes whole runs */
    SUM_PACKS = 8        /* of outputs that a thread sums at a time, for a step's most tokens */
};

struct experts_run {
    size_t expert;
    size_t first, count; /* of the members, and of the rows of the middle */
    size_t tiles_at;
};

struct experts_thread {
    struct routing_choice *choices; /* [WALK_MANY_TOKENS][used], of a step with fewer tokens */
    struct routing_choice *groups;
    float *scores;
    uint32_t *ends;                 /* [count]: of each expert's members */
    struct routing_choice *members; /* [tokens_max · used], by expert; `id` is the token */
    struct experts_run *runs;
    size_t runs_count;
    float *rows;            /* [RUN_TOKENS][hidden]: a run's input */
    struct backend_act act; /* the same, quantised */
    float *middle;          /* [RUN_TOKENS][ffn] */
    float *sums;            /* [2][tokens_max][SUM_PACKS][BACKEND_PACK] */
};

struct decoder_experts {
    float *logits;                  /* [tokens_max][count] */
    struct routing_choice *choices; /* [tokens_max][used] */
    float *dense_weights;           /* [tokens_max] */
    float *dense;                   /* shared [tokens_max][hidden]: of a dense part with a norm of its own */
    float *middle;                  /* shared [tokens_max · used][ffn], by expert */
    struct backend_act act;         /* the same, quantised */
    struct experts_thread thread[];
};

/* ── memory ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static struct experts_thread take_thread(struct decoder *decoder, size_t runs)
{
    const struct model_experts *shape = &decoder->shape.experts;
    const size_t tokens = decoder->config.tokens_max, run = MIN_OF(tokens, (size_t)RUN_TOKENS);
    const size_t choice = sizeof(struct routing_choice);
    return (struct experts_thread){
        .choices = decoder_take(decoder, WALK_MANY_TOKENS * shape->used, choice, false),
        .groups = decoder_take(decoder, shape->groups_used, choice, false),
        .scores = decoder_take(decoder, 2 * shape->count, sizeof(float), false),
        .ends = decoder_take(decoder, shape->count, sizeof(uint32_t), false),
        .members = decoder_take(decoder, tokens * shape->used, choice, false),
        .runs = decoder_take(decoder, runs, sizeof(struct experts_run), false),
        .rows = decoder_take(decoder, run * decoder->shape.hidden, sizeof(float), false),
        .act = decoder_take_act(decoder, run, run, decoder->shape.hidden, false),
        .middle = decoder_take(decoder, run * shape->ffn, sizeof(float), false),
        .sums = decoder_take(decoder, 2 * tokens * SUM_PACKS * BACKEND_PACK, sizeof(float), false)};
}

void decoder_experts_take(struct decoder *decoder)
{
    const struct model_experts *shape = &decoder->shape.experts;
    const size_t tokens = decoder->config.tokens_max, rows = tokens * shape->used;
    const size_t runs = shape->count + rows / RUN_TOKENS;
    struct decoder_experts all = {.logits = decoder_take(decoder, tokens * shape->count, sizeof(float), false),
                                  .choices = decoder_take(decoder, rows, sizeof(struct routing_choice), false),
                                  .dense_weights = decoder_take(decoder, tokens, sizeof(float), false)};
    if (decoder_widest(decoder, ROLE_DENSE_POST_NORM) > 0)
        all.dense = decoder_take(decoder, tokens * decoder->shape.hidden, sizeof(float), true);
    all.middle = decoder_take(decoder, rows * shape->ffn, sizeof(float), true);
    all.act = decoder_take_act(decoder, rows, rows + 16 * runs, shape->ffn, true); /* each run begins a tile */
    decoder->experts = decoder_take(decoder, sizeof all + decoder->threads * sizeof all.thread[0], 1, false);
    if (decoder->experts != NULL)
        *decoder->experts = all;
    for (size_t i = 0; i < decoder->threads; i++) {
        const struct experts_thread own = take_thread(decoder, runs);
        if (decoder->experts != NULL)
            decoder->experts->thread[i] = own;
    }
}

static struct experts_thread *own_of(const struct walk *walk)
{
    return &walk->decoder->experts->thread[walk->thread];
}

/* ── routing ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* A whole matrix for some tokens of walk->input. */
static void multiply_tokens(const struct walk *walk, enum model_role role, const float *bias, struct pool_range tokens,
                            float *y)
{
    const struct backend_matrix *matrix = &walk_weights(walk)->matrix[role];
    struct backend_matmul call = walk_call(&walk->input, matrix, y, matrix->rows);
    call.token_first = tokens.first;
    call.token_last = tokens.last;
    walk->decoder->backend->matmul(&call, 0, matrix->packs);
    walk_add_bias(y + tokens.first * matrix->rows, matrix->rows, tokens.last - tokens.first, bias, matrix->rows);
    for (size_t token = tokens.first; token < tokens.last && walk->decoder->adapters != NULL; token++)
        decoder_adapters_add(walk, role, 0, token, call.x + token * call.x_stride,
                             (struct pool_range){0, matrix->packs}, y + token * matrix->rows);
}

static void choose(const struct walk *walk, struct pool_range tokens, struct routing_choice *choices)
{
    const struct decoder *decoder = walk->decoder;
    const struct model_experts *shape = &decoder->shape.experts;
    const struct routing routing = {.backend = decoder->backend,
                                    .experts = shape,
                                    .choice_bias = walk_weights(walk)->vector[ROLE_CHOICE_BIAS],
                                    .expert_scale = walk_weights(walk)->vector[ROLE_EXPERT_SCALE],
                                    .scores = own_of(walk)->scores,
                                    .groups = own_of(walk)->groups};
    for (size_t token = tokens.first; token < tokens.last; token++)
        routing_choose(&routing, decoder->experts->logits + token * shape->count, choices + token * shape->used);
}

/* Returns all tokens' choices. Threads share out many tokens; of few, they share out the router's rows. */
static const struct routing_choice *route(struct walk *walk)
{
    struct decoder_experts *experts = walk->decoder->experts;
    const struct product router =
        walk_product(walk, ROLE_ROUTER, ROLE_ROUTER_BIAS, experts->logits, walk->decoder->shape.experts.count);
    if (walk->tokens < WALK_MANY_TOKENS) {
        walk_multiply(walk, &walk->input, walk->tokens, &router, 1, false);
        walk_meet(walk);
        choose(walk, (struct pool_range){0, walk->tokens}, own_of(walk)->choices);
        return own_of(walk)->choices;
    }
    const struct pool_range tokens = pool_share(walk->tokens, walk->thread, walk->threads);
    multiply_tokens(walk, ROLE_ROUTER, router.bias, tokens, experts->logits);
    choose(walk, tokens, experts->choices);
    walk_meet(walk);
    return experts->choices;
}

/* A counting sort of the choices, which lists the runs on its way. */
static void sort_by_expert(const struct walk *walk, const struct routing_choice *choices)
{
    const struct model_experts *shape = &walk->decoder->shape.experts;
    struct experts_thread *own = own_of(walk);
    memset(own->ends, 0, shape->count * sizeof *own->ends);
    for (size_t i = 0; i < walk->tokens * shape->used; i++)
        own->ends[choices[i].id]++;
    size_t first = 0, tiles_at = 0;
    own->runs_count = 0;
    for (size_t expert = 0; expert < shape->count; expert++) {
        size_t left = own->ends[expert];
        own->ends[expert] = (uint32_t)first;
        while (left > 0) {
            const size_t count = MIN_OF(left, (size_t)RUN_TOKENS);
            own->runs[own->runs_count++] = (struct experts_run){expert, first, count, tiles_at};
            tiles_at += backend_tiles_bytes(walk->decoder->backend, count, shape->ffn);
            first += count;
            left -= count;
        }
    }
    for (uint32_t token = 0; token < walk->tokens; token++) {
        for (size_t i = 0; i < shape->used; i++, choices++)
            own->members[own->ends[choices->id]++] = (struct routing_choice){token, choices->weight};
    }
}

/* ── gate and up ─────────────────────────────────────────────────────────────────────────────────────────────── */

/* The rows of `act` from `row` on, without tiles. */
static struct backend_act act_from(const struct backend_act *act, size_t row)
{
    const size_t blocks = row * (act->columns / BACKEND_BLOCK);
    return (struct backend_act){.columns = act->columns,
                                .q = act->q + blocks * BACKEND_BLOCK,
                                .d = act->d + blocks,
                                .dsum = act->dsum + blocks,
                                .sum = act->sum + blocks,
                                .pairs = act->pairs + blocks};
}

static struct backend_act middle_of(const struct decoder *decoder, const struct experts_run *run)
{
    const struct backend_act *all = &decoder->experts->act;
    struct backend_act act = act_from(all, run->first);
    if (all->tiles != NULL && run->count >= decoder->backend->tiled_tokens_min)
        act.tiles = all->tiles + run->tiles_at;
    return act;
}

/* The run's tokens as adjacent rows. `single` holds what the result points to, if that is one row of walk->input. */
static struct input input_of(const struct walk *walk, const struct experts_run *run, struct backend_act *single)
{
    const struct backend_matrix *matrix = walk_weights(walk)->matrix;
    const bool gate_is_integer = backend_type_is_integer(matrix[ROLE_EXPERT_GATE].type);
    const bool up_is_integer = backend_type_is_integer(matrix[ROLE_EXPERT_UP].type);
    const size_t hidden = walk->input.x_stride;
    struct experts_thread *own = own_of(walk);
    const struct routing_choice *members = own->members + run->first;
    if (run->count == 1) {
        *single = act_from(walk->input.act, members->id);
        return (struct input){single, walk->input.x + members->id * hidden, hidden};
    }
    for (size_t i = 0; i < run->count; i++) {
        if (gate_is_integer || up_is_integer)
            walk->decoder->backend->quantize(&own->act, i, walk->input.x + members[i].id * hidden);
        if (!gate_is_integer || !up_is_integer)
            memcpy(own->rows + i * hidden, walk->input.x + members[i].id * hidden, hidden * sizeof(float));
    }
    return (struct input){&own->act, own->rows, hidden};
}

/* Of an expert, from the rank's first row on; NULL: it has none. */
static const float *bias_of(const struct walk *walk, enum model_role role, enum model_role bias, size_t expert,
                            size_t rows)
{
    const struct weights_layer *weights = walk_weights(walk);
    return weights->vector[bias] != NULL ? weights->vector[bias] + expert * rows + weights->first_row[role] : NULL;
}

/* Packs of a run's middle. With `quantises` they are all, and are quantised while they are in the core's cache. */
static void gate_run(struct walk *walk, const struct experts_run *run, struct pool_range packs, bool quantises)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = walk_weights(walk);
    const size_t ffn = decoder->shape.experts.ffn;
    const bool is_private = quantises && !decoder_adapters_change(walk, ROLE_EXPERT_DOWN); /* adapters read floats */
    float *middle = is_private ? own_of(walk)->middle : decoder->experts->middle + run->first * ffn;
    struct backend_act single;
    const struct gating gating = {.input = input_of(walk, run, &single),
                                  .tokens = run->count,
                                  .gate = weights_stacked(&weights->matrix[ROLE_EXPERT_GATE], run->expert),
                                  .up = weights_stacked(&weights->matrix[ROLE_EXPERT_UP], run->expert),
                                  .gate_bias = bias_of(walk, ROLE_EXPERT_GATE, ROLE_EXPERT_GATE_BIAS, run->expert, ffn),
                                  .up_bias = bias_of(walk, ROLE_EXPERT_UP, ROLE_EXPERT_UP_BIAS, run->expert, ffn),
                                  .members = own_of(walk)->members + run->first,
                                  .expert = run->expert,
                                  .y = middle + weights->first_row[ROLE_EXPERT_GATE],
                                  .y_stride = ffn};
    walk_gate_packs(walk, &gating, packs);
    const struct backend_act act = middle_of(decoder, run);
    for (size_t i = 0; quantises && i < run->count; i++)
        decoder->backend->quantize(&act, i, middle + i * ffn);
}

static void quantise_middle(struct walk *walk)
{
    const struct decoder *decoder = walk->decoder;
    const struct experts_thread *own = own_of(walk);
    const struct pool_range rows = walk_share_of_stage(walk, walk->tokens * decoder->shape.experts.used);
    for (const struct experts_run *run = own->runs; run < own->runs + own->runs_count; run++) {
        const struct backend_act act = middle_of(decoder, run);
        for (size_t row = MAX_OF(rows.first, run->first); row < MIN_OF(rows.last, run->first + run->count); row++)
            decoder->backend->quantize(&act, row - run->first, decoder->experts->middle + row * act.columns);
    }
    walk_gather(walk);
}

/* Items are pairs of packs, run after run. Ends with a gather. */
static void gate_runs(struct walk *walk)
{
    const struct experts_thread *own = own_of(walk);
    const struct backend_matrix *matrix = walk_weights(walk)->matrix;
    const size_t packs = matrix[ROLE_EXPERT_GATE].packs, pairs = (packs + 1) / 2, items = own->runs_count * pairs;
    const size_t turns = RUNS_PER_THREAD * (size_t)walk->threads;
    const bool is_whole = walk->decoder->group->ranks == 1 && (own->runs_count >= turns || walk->threads == 1);
    const bool is_integer = backend_type_is_integer(matrix[ROLE_EXPERT_DOWN].type);
    struct dealer dealer = walk_deal(walk, items, is_whole ? pairs : MIN_OF(items / turns, pairs) + (items < turns),
                                     items > 0 && (is_whole || walk->tokens >= WALK_MANY_TOKENS));
    struct pool_range range;
    while (pairs > 0 && walk_next(&dealer, &range)) { /* a rank may have no rows of narrow experts */
        for (size_t run = range.first / pairs; run * pairs < range.last; run++) {
            const size_t first = MAX_OF(range.first, run * pairs) - run * pairs, last = range.last - run * pairs;
            gate_run(walk, &own->runs[run], (struct pool_range){2 * first, MIN_OF(2 * last, packs)},
                     is_whole && is_integer);
        }
    }
    walk_gather(walk);
    if (is_integer && !is_whole)
        quantise_middle(walk);
}

/* ── down ────────────────────────────────────────────────────────────────────────────────────────────────────── */

/* sums, y: [tokens][the rows of the packs]. */
static void add_run(const struct walk *walk, const struct experts_run *run, struct pool_range packs, float *sums,
                    float *y)
{
    const struct decoder *decoder = walk->decoder;
    const struct backend_matrix down = weights_stacked(&walk_weights(walk)->matrix[ROLE_EXPERT_DOWN], run->expert);
    const struct backend_matrix part = backend_part(&down, packs.first, packs.last);
    const struct backend_act act = middle_of(decoder, run);
    const struct input input = {&act, decoder->experts->middle + run->first * act.columns, act.columns};
    const struct routing_choice *members = own_of(walk)->members + run->first;
    const float *bias = bias_of(walk, ROLE_EXPERT_DOWN, ROLE_EXPERT_DOWN_BIAS, run->expert, decoder->shape.hidden);
    struct backend_matmul call = walk_call(&input, &part, y, part.rows);
    call.token_last = run->count;
    decoder->backend->matmul(&call, 0, part.packs);
    if (bias != NULL)
        walk_add_bias(y, part.rows, run->count, bias + packs.first * BACKEND_PACK, part.rows);
    for (size_t i = 0; i < run->count && decoder->adapters != NULL; i++)
        decoder_adapters_add(walk, ROLE_EXPERT_DOWN, run->expert, members[i].id, input.x + i * input.x_stride, packs,
                             y + i * part.rows);
    for (size_t i = 0; i < run->count; i++)
        decoder->backend->add_scaled(sums + members[i].id * part.rows, y + i * part.rows, members[i].weight, part.rows);
}

/* Its outputs join the sums, unless they have a norm of their own to pass first. */
static void add_dense(const struct walk *walk, struct pool_range packs, float *sums, float *y)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = walk_weights(walk);
    const struct backend_matrix part = backend_part(&weights->matrix[ROLE_DOWN], packs.first, packs.last);
    const size_t first = weights->first_row[ROLE_DOWN] + packs.first * BACKEND_PACK;
    const bool is_apart = weights_has(weights, ROLE_DENSE_POST_NORM);
    struct backend_matmul call =
        is_apart ? walk_call(&walk->input, &part, decoder->experts->dense + first, decoder->shape.hidden)
                 : walk_call(&walk->input, &part, y, part.rows);
    call.token_last = walk->tokens;
    decoder->backend->matmul(&call, 0, part.packs);
    decoder_adapters_expand(walk, ROLE_DOWN, packs.first, packs.last, call.y, call.y_stride);
    for (size_t token = 0; token < walk->tokens && !is_apart; token++) {
        const float weight = weights_has(weights, ROLE_DENSE_WEIGHT) ? decoder->experts->dense_weights[token] : 1.0F;
        decoder->backend->add_scaled(sums + token * part.rows, y + token * part.rows, weight, part.rows);
    }
}

/* The feed-forward's outputs of these packs go to the stream, or to decoder->block if they are still to be normed. */
static void down_packs(struct walk *walk, struct pool_range packs)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = walk_weights(walk);
    const struct experts_thread *own = own_of(walk);
    const size_t rows = backend_part(&weights->matrix[ROLE_EXPERT_DOWN], packs.first, packs.last).rows;
    const size_t first = weights->first_row[ROLE_EXPERT_DOWN] + packs.first * BACKEND_PACK;
    float *sums = own->sums, *y = sums + walk->tokens * (packs.last - packs.first) * BACKEND_PACK;
    memset(sums, 0, walk->tokens * rows * sizeof *sums);
    for (size_t run = 0; run < own->runs_count; run++) {
        add_run(walk, &own->runs[run], packs, sums, y);
        walk_beat(walk);
    }
    if (weights_has(weights, ROLE_DOWN))
        add_dense(walk, packs, sums, y);
    for (size_t token = 0; token < walk->tokens; token++, sums += rows) {
        const size_t at = token * decoder->shape.hidden + first;
        if (weights_has(weights, ROLE_FFN_POST_NORM))
            memcpy(decoder->block + at, sums, rows * sizeof *sums);
        else
            decoder->backend->add_scaled(walk->x + at, sums, 1, rows);
    }
}

static void down(struct walk *walk)
{
    const size_t packs = walk_weights(walk)->matrix[ROLE_EXPERT_DOWN].packs;
    const size_t fitting = walk->decoder->config.tokens_max / walk->tokens * SUM_PACKS;
    const size_t chunk = MIN_OF(MAX_OF(packs / walk->threads / 8 * 2, (size_t)2), fitting);
    struct dealer dealer = walk_deal(walk, packs, chunk, walk->tokens >= WALK_MANY_TOKENS);
    struct pool_range range;
    while (walk_next(&dealer, &range)) {
        for (size_t pack = range.first; pack < range.last; pack += fitting)
            down_packs(walk, (struct pool_range){pack, MIN_OF(pack + fitting, range.last)});
    }
    walk_gather(walk);
}

/* ── the feed-forward ────────────────────────────────────────────────────────────────────────────────────────── */

static void gate_dense(struct walk *walk)
{
    const struct pool_range tokens = pool_share(walk->tokens, walk->thread, walk->threads);
    float *weights = walk->decoder->experts->dense_weights;
    walk_gate(walk);
    if (!weights_has(walk_weights(walk), ROLE_DENSE_WEIGHT))
        return;
    multiply_tokens(walk, ROLE_DENSE_WEIGHT, NULL, tokens, weights);
    for (size_t token = tokens.first; token < tokens.last; token++) {
        const float logit = weights[token];
        weights[token] = 1.0F;
        walk->decoder->backend->sigmoid_gate(&weights[token], &logit, 1);
    }
}

/* If the layer has that norm, the next products read the stream normed by it. */
static void renorm(struct walk *walk, enum model_role norm, enum model_role first, enum model_role last)
{
    const struct weights_layer *weights = walk_weights(walk);
    if (!weights_has(weights, norm))
        return;
    walk_gather(walk);
    walk->input = walk_prepare(walk, NULL, walk->decoder->shape.hidden, walk->tokens, weights->vector[norm],
                               layer_has_integers(weights, first, last));
}

/* block = norm(dense part) + norm(experts) */
static void join_normed(struct walk *walk)
{
    const struct decoder *decoder = walk->decoder;
    const float *const *vector = walk_weights(walk)->vector;
    const size_t hidden = decoder->shape.hidden;
    const struct pool_range tokens = walk_share_of_stage(walk, walk->tokens);
    for (size_t token = tokens.first; token < tokens.last; token++) {
        float *block = decoder->block + token * hidden, *dense = decoder->experts->dense + token * hidden;
        decoder->backend->norm(block, vector[ROLE_EXPERTS_POST_NORM], decoder->shape.rms_epsilon, hidden, block);
        decoder->backend->norm(dense, vector[ROLE_DENSE_POST_NORM], decoder->shape.rms_epsilon, hidden, dense);
        decoder->backend->add_scaled(block, dense, 1, hidden);
    }
    walk_gather(walk);
}

void decoder_experts(struct walk *walk)
{
    const struct weights_layer *weights = walk_weights(walk);
    const bool has_dense = weights_has(weights, ROLE_DOWN);
    if (walk->tokens == 0)
        return;
    if (has_dense)
        gate_dense(walk);
    renorm(walk, ROLE_ROUTER_NORM, ROLE_ROUTER, ROLE_ROUTER);
    sort_by_expert(walk, route(walk));
    renorm(walk, ROLE_EXPERTS_NORM, ROLE_EXPERT_GATE, ROLE_EXPERT_UP);
    gate_runs(walk);
    walk_note(walk, walk->layer, GROUP_DOWN);
    if (has_dense) {
        walk->input = walk_prepare(walk, walk->decoder->gate, weights->ffn, walk->tokens, NULL,
                                   layer_has_integers(weights, ROLE_DOWN, ROLE_DOWN));
        decoder_adapters_shrink(walk, &walk->input, &(struct product){.role = ROLE_DOWN}, 1);
    }
    down(walk);
    if (weights_has(weights, ROLE_DENSE_POST_NORM))
        join_normed(walk);
    walk->post_norm = weights->vector[ROLE_FFN_POST_NORM];
}
