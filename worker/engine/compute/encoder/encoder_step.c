/* encoder_step: the arithmetic of one call, as every thread executes it.
 *
 * All threads walk the same phases, or each walks alone with texts of its own. A phase deals items (tokens, packs of
 * outputs, tiles of attention) and ends with a meeting, since the next one reads what others wrote. What is summed, and in
 * which order, is the kernels' business alone. */
#include <math.h>
#include <string.h>

#include "base/check.h"
#include "worker/engine/compute/encoder/encoder_parts.h"
#include "worker/engine/compute/encoder/encoder_pooling.h"

enum { FEW_TOKENS = 16 /* fewer stream the weights once: static shares keep each thread's reads in one stream */ };

struct walk {
    struct encoder *encoder;
    unsigned thread, threads;
    size_t counter; /* the next dynamic one; the same on all threads */
};

static void meet(const struct walk *walk)
{
    if (walk->threads > 1)
        pool_meet(walk->encoder->pool);
}

/* A part is done, by whichever thread. */
static void beat(const struct encoder *encoder)
{
    if (encoder->progress != NULL)
        atomic_fetch_add_explicit(&encoder->progress->beats, 1, memory_order_relaxed);
}

static struct pool_range share(const struct walk *walk, size_t count)
{
    return pool_share(count, walk->thread, walk->threads);
}

/* ── products ────────────────────────────────────────────────────────────────────────────────────────────────── */

struct product {
    enum encoder_role matrix, bias;
    float *y;
    bool activated; /* the feed-forward's middle */
};

static void multiply_matrix(const struct encoder *encoder, const struct backend_matrix *matrix, const float *x,
                            size_t first, size_t last, float *y)
{
    struct backend_act act = encoder->act;
    act.columns = matrix->columns;
    const struct backend_matmul call = {.matrix = matrix,
                                        .act = &act,
                                        .x = x,
                                        .x_stride = matrix->columns,
                                        .token_last = encoder->tokens,
                                        .y = y,
                                        .y_stride = matrix->rows};
    encoder->backend->matmul(&call, first, last);
    beat(encoder);
}

/* y += bias, [count]. Sixteen at a time, which compilers make vectors of. */
static void add_bias(float *restrict y, const float *restrict bias, size_t count)
{
    size_t i = 0;
    for (; i + BACKEND_PACK <= count; i += BACKEND_PACK) {
        for (size_t j = 0; j < BACKEND_PACK; j++)
            y[i + j] = y[i + j] + bias[i + j];
    }
    for (; i < count; i++)
        y[i] = y[i] + bias[i];
}

/* The packs [first, last) of one product, whole: bias and activation are added while the outputs are near. */
static void multiply_packs(const struct encoder *encoder, const struct encoder_layer *layer,
                           const struct product *product, const float *x, size_t first, size_t last)
{
    const struct backend_matrix *matrix = &layer->matrix[product->matrix];
    const float *bias = layer->vector[product->bias];
    const bool gated = product->activated && layer->matrix[ENCODER_GATE].rows > 0;
    multiply_matrix(encoder, matrix, x, first, last, gated ? encoder->up : product->y);
    if (gated)
        multiply_matrix(encoder, &layer->matrix[ENCODER_GATE], x, first, last, product->y);
    const size_t row = first * BACKEND_PACK, end = MIN_OF(last * BACKEND_PACK, matrix->rows);
    for (size_t token = 0; token < encoder->tokens; token++) {
        float *y = product->y + token * matrix->rows;
        if (bias != NULL)
            add_bias(y + row, bias + row, end - row);
        if (gated)
            encoder->backend->swiglu(y + row, encoder->up + token * matrix->rows + row, end - row);
        else if (product->activated)
            encoder->backend->gelu(y + row, end - row);
    }
}

/* The packs of several matrices with one input, dealt as if they were one matrix. */
static void multiply(struct walk *walk, size_t layer_index, const float *x, const struct product *products,
                     size_t products_count)
{
    struct encoder *encoder = walk->encoder;
    const struct encoder_layer *layer = &encoder->weights.layer[layer_index];
    _Atomic size_t *counter = &encoder->counters[walk->counter++];
    size_t packs = 0;
    for (size_t i = 0; i < products_count; i++)
        packs += layer->matrix[products[i].matrix].packs;
    const bool dealt = encoder->tokens >= FEW_TOKENS && walk->threads > 1;
    const size_t chunk = MAX_OF(packs / (walk->threads * 16), (size_t)1) * 2; /* some kernels compute two at once */
    struct pool_range range = dealt ? pool_take(counter, packs, chunk) : share(walk, packs);
    while (range.first < range.last) {
        size_t begin = 0;
        for (size_t i = 0; i < products_count; i++) {
            const size_t end = begin + layer->matrix[products[i].matrix].packs;
            const size_t first = MAX_OF(range.first, begin), last = MIN_OF(range.last, end);
            if (first < last)
                multiply_packs(encoder, layer, &products[i], x, first - begin, last - begin);
            begin = end;
        }
        range = dealt ? pool_take(counter, packs, chunk) : (struct pool_range){0};
    }
    meet(walk);
}

/* ── inputs ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static bool reads_integers(const struct encoder_layer *layer, enum encoder_role first, enum encoder_role last)
{
    for (enum encoder_role role = first; role <= last; role++) {
        if (backend_type_is_integer(layer->matrix[role].type))
            return true;
    }
    return false;
}

/* Rows of x, [tokens][columns], for matrices with integer weights. */
static void quantize(const struct walk *walk, const float *x, size_t columns)
{
    const struct pool_range tokens = share(walk, walk->encoder->tokens);
    struct backend_act act = walk->encoder->act;
    act.columns = columns;
    for (size_t token = tokens.first; token < tokens.last; token++)
        walk->encoder->backend->quantize(&act, token, x + token * columns);
}

/* For the one matrix that reads what a phase before has left in x. */
static void prepare(const struct walk *walk, size_t layer, enum encoder_role role, const float *x)
{
    const struct encoder_layer *weights = &walk->encoder->weights.layer[layer];
    if (!reads_integers(weights, role, role))
        return;
    quantize(walk, x, weights->matrix[role].columns);
    meet(walk);
}

/* The stream becomes the norm of its sum with the block, [tokens][hidden], which is what is read next. */
static void norm(const struct walk *walk, const float *weight, const float *bias, bool integer)
{
    struct encoder *encoder = walk->encoder;
    const size_t hidden = encoder->shape.hidden;
    const struct pool_range tokens = share(walk, encoder->tokens);
    for (size_t token = tokens.first; token < tokens.last; token++)
        encoder->backend->layer_norm(encoder->x + token * hidden, encoder->block + token * hidden, weight, bias,
                                     encoder->shape.rms_epsilon, hidden);
    if (integer)
        quantize(walk, encoder->x, hidden);
    meet(walk);
}

/* ── attention ───────────────────────────────────────────────────────────────────────────────────────────────── */

/* A token's heads, turned as far as its position says if the model does that, and scaled. */
static void turn_heads(const struct encoder *encoder, size_t position, float *heads, float scale)
{
    const size_t d = encoder->shape.head_dim, half = encoder->cosines != NULL ? encoder->shape.rope_dim / 2 : 0;
    const float *cosines = half > 0 ? encoder->cosines + position * half : NULL;
    const float *sines = half > 0 ? encoder->sines + position * half : NULL;
    for (size_t h = 0; h < encoder->shape.q_heads; h++)
        encoder->backend->rope(heads + h * d, cosines, sines, half, d, scale);
}

/* Scales the queries, and puts keys and values where attention reads them. */
static void store_keys(const struct walk *walk)
{
    struct encoder *encoder = walk->encoder;
    const size_t d = encoder->shape.head_dim, heads = encoder->shape.q_heads, width = heads * d;
    const struct pool_range tokens = share(walk, encoder->tokens);
    const float scale = 1.0f / sqrtf((float)d);
    for (size_t token = tokens.first; token < tokens.last; token++) {
        const struct encoder_place *place = &encoder->places[encoder->text_of[token]];
        const size_t position = token - place->first_token;
        const uint32_t block = (uint32_t)(place->first_block + position / DECODER_BLOCK_TOKENS);
        turn_heads(encoder, position, encoder->q + token * width, scale);
        turn_heads(encoder, position, encoder->k + token * width, 1.0f);
        for (size_t h = 0; h < heads; h++) {
            const struct backend_kv keys = encoder_keys(encoder, h);
            encoder->backend->kv_store(&keys, block, position % DECODER_BLOCK_TOKENS,
                                       encoder->k + token * width + h * d, encoder->v + token * width + h * d);
        }
    }
    meet(walk);
}

/* Each of the tile's tokens sees the whole text. */
static void attend_tile(const struct encoder *encoder, const struct encoder_tile *tile, size_t head)
{
    _Alignas(64) float found[2][BACKEND_QUERIES_MAX][BACKEND_HEAD_DIM_MAX];
    struct backend_partial sum[BACKEND_QUERIES_MAX], next[BACKEND_QUERIES_MAX];
    struct backend_query queries[BACKEND_QUERIES_MAX];
    const size_t d = encoder->shape.head_dim, width = encoder->shape.q_heads * d;
    const size_t count = encoder->texts[tile->text].count, at = tile->token * width + head * d;
    const uint32_t *table = encoder->table + encoder->places[tile->text].first_block;
    const struct backend_kv keys = encoder_keys(encoder, head);
    for (size_t i = 0; i < tile->count; i++) {
        queries[i] = (struct backend_query){.q = encoder->q + at + i * width, .position = (uint32_t)(count - 1)};
        sum[i].acc = found[0][i];
        next[i].acc = found[1][i];
    }
    encoder->backend->attend(&keys, table, 0, queries, tile->count, sum);
    for (size_t span = 1; span * BACKEND_SPAN < count; span++) {
        encoder->backend->attend(&keys, table, span, queries, tile->count, next);
        for (size_t i = 0; i < tile->count; i++)
            encoder->backend->attend_merge(&sum[i], &next[i], d);
    }
    for (size_t i = 0; i < tile->count; i++)
        encoder->backend->attend_finish(&sum[i], d, encoder->attended + at + i * width);
}

/* Head by head, so that its keys and values stay near. */
static void attend(struct walk *walk)
{
    struct encoder *encoder = walk->encoder;
    const size_t items = encoder->shape.q_heads * encoder->tiles_count;
    _Atomic size_t *counter = &encoder->counters[walk->counter++];
    struct pool_range range;
    while (range = pool_take(counter, items, 8), range.first < range.last) {
        for (size_t i = range.first; i < range.last; i++)
            attend_tile(encoder, &encoder->tiles[i % encoder->tiles_count], i / encoder->tiles_count);
        beat(encoder);
    }
    meet(walk);
}

/* ── a call ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static void embed(const struct walk *walk)
{
    struct encoder *encoder = walk->encoder;
    const size_t hidden = encoder->shape.hidden;
    const struct pool_range tokens = share(walk, encoder->tokens);
    for (size_t token = tokens.first; token < tokens.last; token++) {
        const uint32_t text = encoder->text_of[token];
        const size_t position = token - encoder->places[text].first_token;
        encoder->backend->gather(&encoder->weights.embedding, encoder->texts[text].ids[position],
                                 encoder->x + token * hidden);
        memcpy(encoder->block + token * hidden,
               encoder->weights.positions + position * encoder->weights.positions_stride, hidden * sizeof(float));
        if (position >= encoder->places[text].second_from)
            add_bias(encoder->block + token * hidden, encoder->weights.second_type, hidden);
    }
}

static void compute_layer(struct walk *walk, size_t layer)
{
    struct encoder *encoder = walk->encoder;
    const struct encoder_layer *weights = &encoder->weights.layer[layer];
    const struct product heads[] = {{ENCODER_Q, ENCODER_Q_BIAS, encoder->q, false},
                                    {ENCODER_K, ENCODER_K_BIAS, encoder->k, false},
                                    {ENCODER_V, ENCODER_V_BIAS, encoder->v, false}};
    const struct product out = {ENCODER_O, ENCODER_O_BIAS, encoder->block, false};
    const struct product up = {ENCODER_UP, ENCODER_UP_BIAS, encoder->middle, true};
    const struct product down = {ENCODER_DOWN, ENCODER_DOWN_BIAS, encoder->block, false};
    const bool last = layer + 1 == encoder->shape.layers;
    multiply(walk, layer, encoder->x, heads, COUNT_OF(heads));
    store_keys(walk);
    attend(walk);
    prepare(walk, layer, ENCODER_O, encoder->attended);
    multiply(walk, layer, encoder->attended, &out, 1);
    norm(walk, weights->vector[ENCODER_ATTN_NORM], weights->vector[ENCODER_ATTN_NORM_BIAS],
         reads_integers(weights, ENCODER_GATE, ENCODER_UP));
    multiply(walk, layer, encoder->x, &up, 1);
    prepare(walk, layer, ENCODER_DOWN, encoder->middle);
    multiply(walk, layer, encoder->middle, &down, 1);
    norm(walk, weights->vector[ENCODER_FFN_NORM], weights->vector[ENCODER_FFN_NORM_BIAS],
         !last && reads_integers(weights + 1, ENCODER_Q, ENCODER_V));
}

static float float_at(const void *numbers, size_t index)
{
    return ((const float *)numbers)[index];
}

/* One vector of the text's rows. */
static void pool_text(const struct encoder *encoder, size_t text, float *out)
{
    const size_t hidden = encoder->shape.hidden;
    encoder_pool(encoder->shape.pooling, &encoder->texts[text], hidden, float_at, encoder->x,
                 encoder->places[text].first_token * hidden, out);
    if (encoder->texts[text].keeps_norm)
        return;
    double squares = 0;
    for (size_t i = 0; i < hidden; i++)
        squares += (double)out[i] * (double)out[i];
    const float scale = squares > 0 ? (float)(1 / sqrt(squares)) : 0.0f;
    for (size_t i = 0; i < hidden; i++)
        out[i] = out[i] * scale;
}

static float dot(const float *a, const float *b, float bias, size_t count)
{
    double sum = bias;
    for (size_t i = 0; i < count; i++)
        sum += (double)a[i] * (double)b[i];
    return (float)sum;
}

/* A reranker's head, on the text's first row. */
static void score_text(const struct encoder *encoder, size_t text, float *out)
{
    const size_t hidden = encoder->shape.hidden, at = encoder->places[text].first_token * hidden;
    const float *const *head = encoder->weights.head;
    float *pooled = encoder->block + at;
    for (size_t i = 0; i < hidden; i++)
        pooled[i] = dot(head[ENCODER_DENSE] + i * hidden, encoder->x + at, head[ENCODER_DENSE_BIAS][i], hidden);
    encoder->backend->softcap(pooled, hidden, 1.0f); /* tanh, with the same bits on every machine */
    out[0] = dot(head[ENCODER_OUT], pooled, head[ENCODER_OUT_BIAS][0], hidden);
}

static void forward(struct walk *walk)
{
    struct encoder *encoder = walk->encoder;
    embed(walk);
    norm(walk, encoder->weights.norm, encoder->weights.norm_bias,
         reads_integers(&encoder->weights.layer[0], ENCODER_Q, ENCODER_V));
    for (size_t layer = 0; layer < encoder->shape.layers; layer++)
        compute_layer(walk, layer);
    const struct pool_range texts = share(walk, encoder->texts_count);
    for (size_t text = texts.first; text < texts.last; text++)
        (encoder->shape.pooling == MODEL_POOLING_SCORE ? score_text : pool_text)(
            encoder, text, encoder->vectors + text * encoder->shape.hidden);
}

void encoder_forward(void *context, unsigned thread)
{
    struct encoder *encoder = context;
    struct walk walk = {.encoder = encoder, .thread = thread, .threads = pool_threads(encoder->pool)};
    forward(&walk);
}

void encoder_forward_alone(struct encoder *encoder)
{
    struct walk walk = {.encoder = encoder, .threads = 1};
    forward(&walk);
}
