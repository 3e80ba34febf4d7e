/* decoder_step: the arithmetic of one step, as every thread of one rank executes it.
 *
 * All threads walk the same phases: embed, the layers (layer.h), norm and logits, sample. A phase deals items (tokens,
 * packs of outputs, attention tiles) and ends with a meeting where the next one reads what others wrote. Of the four
 * meetings of a layer marked GATHER the ranks of the stage take part too: before them each has written its slice of the
 * outputs into the shared activations.
 *
 * What is summed, and in which order, is the kernels' business alone.
 *
 * Of a token whose logits nobody wants, only keys, values and states are needed. After the mixer of the last layer that
 * keeps any, the step is narrowed to the other tokens. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <math.h>
#include <string.h>

#include "base/check.h"

/* ── layers ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static void part_note(void *context, size_t layer, enum group_operation next)
{
    walk_note(context, layer, next);
}

static void part_input(void *context, enum layer_rows rows, const float *norm, bool integer)
{
    struct walk *walk = context;
    const struct decoder *decoder = walk->decoder;
    if (rows == LAYER_STREAM)
        walk->input = walk_prepare(walk, NULL, decoder->shape.hidden, walk->tokens, norm, integer);
    else if (rows == LAYER_ATTENDED)
        walk->input = walk_prepare(walk, decoder->attended, walk_weights(walk)->attended, walk->tokens, norm, integer);
    else
        walk->input = walk_prepare(walk, decoder->gate, walk_weights(walk)->ffn, walk->tokens, norm, integer);
    if (decoder->config.tap.input != NULL && walk->thread == 0)
        decoder->config.tap.input(decoder->config.tap.context, walk->input.x, walk->tokens, walk->input.x_stride);
}

const struct decoder_mixer decoder_mixers[] = {
    [MODEL_ATTENTION] = {decoder_heads_take, decoder_heads},
    [MODEL_RECURRENT] = {decoder_recurrent_take, decoder_recurrent},
    [MODEL_LATENT] = {decoder_latent_take, decoder_latent},
};

static void part_mix(void *context, size_t layer)
{
    decoder_mixers[walk_weights(context)->mixer].mix(context, layer);
}

static void part_gate(void *context, size_t layer)
{
    (void)layer;
    walk_gate(context);
}

static void part_experts(void *context)
{
    decoder_experts(context);
}

static void move_row(float *rows, size_t columns, size_t from, size_t to)
{
    memmove(rows + to * columns, rows + from * columns, columns * sizeof *rows);
}

/* What the stage's ranks share of a token. */
static void move_shared(const struct walk *walk, size_t from, size_t to)
{
    const struct decoder *decoder = walk->decoder;
    move_row(walk->x, decoder->shape.hidden, from, to);
    move_row(decoder->attended, walk_weights(walk)->attended, from, to);
    for (size_t layer = walk->layer; decoder->ple != NULL && layer < decoder->weights.slices.layers.count; layer++)
        move_row(decoder_ple_rows(decoder, layer), decoder->shape.ple_dim, from, to);
}

/* What later layers need of it to attend. */
static void move_place(struct decoder *decoder, size_t from, size_t to)
{
    const size_t tokens = decoder->config.tokens_max, half = decoder->shape.rope_dim / 2;
    for (size_t rope = 0; rope < decoder->ropes; rope++) {
        move_row(decoder->cosines + rope * tokens * half, half, from, to);
        move_row(decoder->sines + rope * tokens * half, half, from, to);
    }
    decoder->token_position[to] = decoder->token_position[from];
    decoder->token_row[to] = decoder->token_row[from];
    decoder->tiles[to] = (struct decoder_tile){decoder->token_row[to], (uint32_t)to, 1, true};
    decoder->tiles_count = to + 1;
}

/* A part of a prompt has no logits to show a NaN, but its blocks are published. A NaN stays in its token's residual stream. */
static void check_row(const struct walk *walk, size_t row, size_t first)
{
    const struct decoder *decoder = walk->decoder;
    const size_t count = decoder->plan->rows[row].count, hidden = decoder->shape.hidden;
    if (decoder->group->rank == 0 && !sampler_are_finite(walk->x + first * hidden, count * hidden))
        decoder->result->ids[row] = PLAN_NOT_FINITE;
}

/* The tokens whose logits are wanted move to the front of the step's rows, and the others are left behind. */
static void narrow(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    size_t end = 0, to = 0;
    for (size_t r = 0; walk->thread == 0 && r < decoder->plan->rows_count; r++) {
        end += decoder->plan->rows[r].count;
        if (!decoder->plan->rows[r].want_token) {
            check_row(walk, r, end - decoder->plan->rows[r].count);
            continue;
        }
        if (decoder->group->rank == 0)
            move_shared(walk, end - 1, to);
        if (walk->layer + 1 < decoder->weights.slices.layers.count)
            move_place(decoder, end - 1, to);
        to++;
    }
    walk->tokens = decoder->wanted_count;
    walk_gather(walk);
}

/* Ranks write into shared rows: they only have to be there. One that is lost ends the step behind its layers. */
static bool part_gather(void *context, enum layer_rows rows)
{
    struct walk *walk = context;
    walk_gather(walk);
    if (rows == LAYER_ATTENDED && walk->narrows && walk->decoder->wanted_count < walk->tokens)
        narrow(walk);
    return true;
}

static bool part_add(void *context, const struct backend_matrix *matrix, const float *bias, const float *norm)
{
    walk_add(context, (enum model_role)(matrix - walk_weights(context)->matrix), bias, norm);
    return true;
}

static const struct layer_parts parts = {.note = part_note,
                                         .input = part_input,
                                         .mix = part_mix,
                                         .gate = part_gate,
                                         .gather = part_gather,
                                         .add = part_add,
                                         .experts = part_experts};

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
            rope_angles(decoder->frequencies + rope * half, model_rope_dim(&decoder->shape, (unsigned)rope) / 2,
                        magnitude, decoder->token_position[token], decoder->cosines + (first + token) * half,
                        decoder->sines + (first + token) * half);
    }
    if (decoder->group->stage > 0) {
        if (walk->thread == 0 && decoder->group->rank == 0) {
            walk_note(walk, 0, GROUP_RECEIVE);
            walk_fail(walk, decoder->group->ops->receive(decoder->group, decoder->x, decoder->tokens * hidden));
        }
        walk_gather(walk);
    } else {
        walk_embed(walk, decoder->x);
    }
    if (decoder->ple != NULL)
        decoder_ple_enter(walk);
    if (decoder->joined != NULL)
        decoder_predict_join(walk);
}

void decoder_sample(void *context, unsigned thread)
{
    struct decoder *decoder = context;
    const size_t vocab = decoder->shape.vocab_size;
    struct walk walk = {.decoder = decoder, .thread = thread, .threads = pool_threads(decoder->pool)};
    for (size_t i = thread; i < decoder->wanted_count; i += walk.threads) {
        const uint32_t index = decoder->wanted[i];
        struct plan_row ahead = decoder->plan->rows[index];
        const struct plan_row *row = &ahead;
        ahead.position += decoder->plan->draws_ahead;
        const struct device_draw *draw = decoder->device != NULL ? &decoder->device->draws[i] : NULL;
        float *logits = draw != NULL ? draw->logits : decoder->logits + i * vocab;
        const bool is_drawn = draw != NULL && draw->id != DEVICE_UNDRAWN;
        const bool is_finite = is_drawn || sampler_can_draw(logits, vocab);
        if (draw == NULL && is_finite && decoder->shape.logit_cap != 0)
            decoder->backend->softcap(logits, vocab, decoder->shape.logit_cap);
        if (decoder->result->logits != NULL && decoder->result->logits[index] != NULL)
            memcpy(decoder->result->logits[index], logits, vocab * sizeof(float));
        if (!is_finite) {
            decoder->result->ids[index] = PLAN_NOT_FINITE;
            continue;
        }
        decoder->result->ids[index] =
            is_drawn ? draw->id : sampler_draw_row(&decoder->thread[thread].sampler, decoder->backend, logits, row);
        if (row->scores > 0 && decoder->result->scores != NULL)
            sampler_score(&decoder->thread[thread].sampler, decoder->backend, logits, row,
                          row->scored != UINT32_MAX ? row->scored : decoder->result->ids[index],
                          &decoder->result->scores[index]);
        walk_beat(&walk);
    }
}

/* A text's vector: that of its last token, with length 1 unless it keeps its norm. */
static void write_vector(const float *from, size_t n, bool keeps_norm, float *to)
{
    double sum = 0;
    for (size_t i = 0; i < n; i++)
        sum += (double)from[i] * (double)from[i];
    const double scale = keeps_norm ? 1 : sum > 0 ? 1 / sqrt(sum) : 0;
    for (size_t i = 0; i < n; i++)
        to[i] = (float)((double)from[i] * scale);
}

/* An embedding model: no logits, and no tokens that mean anything. */
static void embed(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden;
    const struct input input = walk_prepare(walk, NULL, hidden, walk->tokens, decoder->weights.output_norm, false);
    for (size_t i = walk->thread; i < walk->tokens && decoder->group->rank == 0; i += walk->threads) {
        const uint32_t row = decoder->wanted[i];
        decoder->result->ids[row] = 0;
        if (decoder->result->vectors != NULL)
            write_vector(input.x + i * hidden, hidden, decoder->plan->rows[row].pooling.keeps_norm,
                         decoder->result->vectors + row * hidden);
    }
    walk_gather(walk); /* the next step begins by writing the stream */
}

/* Logits of the rows that want a token, and the tokens. The last layer has left no others in the stream. */
static void finish(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    walk_note(walk, decoder->weights.slices.layers.count, GROUP_LOGITS);
    if (decoder->shape.pooling != MODEL_POOLING_NONE) {
        embed(walk);
        return;
    }
    if (walk->tokens > 0) {
        const struct backend_matrix *output = &decoder->weights.output;
        const struct input input = walk_prepare(walk, NULL, decoder->shape.hidden, walk->tokens,
                                                decoder->weights.output_norm, backend_type_is_integer(output->type));
        const struct product product = {output, decoder->logits + decoder->weights.slices.vocab.first,
                                        decoder->shape.vocab_size, NULL, ROLE_COUNT};
        walk_multiply(walk, &input, walk->tokens, &product, 1, false);
    }
    walk_gather(walk);
    walk_note(walk, decoder->weights.slices.layers.count, GROUP_SAMPLE);
    if (decoder->group->rank == 0)
        decoder_sample(decoder, walk->thread);
}

/* Leaves the residual stream whole to the next stage. */
static void leave(struct walk *walk)
{
    struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden;
    walk_settle(walk);
    if (walk->thread == 0 && decoder->group->rank == 0) {
        walk_note(walk, decoder->weights.slices.layers.count, GROUP_SEND);
        walk_fail(walk, decoder->group->ops->send(decoder->group, walk->x, decoder->tokens * hidden));
    }
}

static bool wants_hidden(const struct decoder *decoder)
{
    for (size_t i = 0; i < decoder->plan->rows_count && decoder->group->stages == 1; i++) {
        if (decoder->plan->rows[i].want_hidden)
            return true;
    }
    return false;
}

/* Of the stage's layers the one after whose mixer the step is narrowed; none of them before the last stage, or where
 * all hidden states are wanted. */
static size_t narrowing_layer(const struct decoder *decoder)
{
    size_t layer = decoder->weights.slices.layers.count;
    if (!group_is_last_stage(decoder->group) || wants_hidden(decoder))
        return layer;
    while (decoder->weights.layer[layer - 1].kv_back > 0)
        layer--;
    return layer - 1;
}

void decoder_forward(void *context, unsigned thread)
{
    struct decoder *decoder = context;
    struct walk walk = {.decoder = decoder,
                        .thread = thread,
                        .threads = pool_threads(decoder->pool),
                        .x = decoder->x,
                        .tokens = decoder->tokens};
    const size_t layers = decoder->weights.slices.layers.count, narrowing = narrowing_layer(decoder);
    walk_note(&walk, 0, GROUP_ENTER);
    enter(&walk);
    for (walk.layer = 0; walk.layer < layers && walk.tokens > 0; walk.layer++) {
        walk.narrows = walk.layer == narrowing;
        (void)layer_walk(&parts, &walk, walk_weights(&walk), walk.layer);
        if (decoder->ple != NULL)
            decoder_ple(&walk);
        walk.scale = walk_weights(&walk)->output_scale;
    }
    if (wants_hidden(decoder)) {
        walk.layer = layers - 1;
        decoder_predict_show(&walk);
        narrow(&walk);
    }
    if (group_is_last_stage(decoder->group))
        finish(&walk);
    else
        leave(&walk);
    walk_note(&walk, layers, GROUP_IDLE);
}
