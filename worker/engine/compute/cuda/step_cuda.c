/* cuda/step_cuda: one step on a CUDA device, queued on one stream: embed, the layers (layer.h), norm and logits,
 * sampling.
 *
 * Nothing waits for the host in between; the host waits at the end, and tells meanwhile which layer was reached. Only
 * then are results copied into ordinary memory: such a copy holds up the host's thread until all that was queued before
 * it is done, and with a lost rank that is never. */
#include <string.h>

#include "base/check.h"
#include "worker/engine/compute/cuda/device_parts.h"
#include "worker/engine/compute/cuda/ranges.h"
#include "worker/engine/compute/decoder/layer.h"

enum { ALIGN = 256 };
static const double patience_s = 60; /* of a step: what hangs is ended by its supervisor long before */

struct step {
    struct device *device;
    const struct weights *weights;
    const struct device_step *given;
    size_t tokens;
    /* In the device's memory. */
    const uint32_t *ids, *positions, *slots, *wanted;
    const float *cosines[MODEL_ROPES], *sines[MODEL_ROPES];
    struct kernels_tiles decode, prompt;
    struct kernels_sampling sampling;
    const float *post_norm, *bias; /* what is still to be added to x: device->block, normed by it, or a bias */
    struct backend_matmul input;   /* of the layer's next products */
};

/* ── what goes over ──────────────────────────────────────────────────────────────────────────────────────────── */

static bool check(struct device *device, cudaError_t status, const char *what)
{
    return cuda_ranks_cuda(&device->ranks, status, what);
}

/* Room for a list, which is filled on the host; returns where it will be. */
static void *room(struct inputs *inputs, size_t bytes, void **host)
{
    const size_t at = inputs->used;
    CHECK(at + bytes <= inputs->bytes);
    inputs->used = (at + bytes + ALIGN - 1) / ALIGN * ALIGN;
    *host = inputs->host + at;
    return inputs->device + at;
}

static const void *put(struct inputs *inputs, const void *from, size_t bytes)
{
    void *host;
    const void *there = room(inputs, bytes, &host);
    memcpy(host, from, bytes);
    return there;
}

/* Tokens of one stream attend together, so many at a time. Lists the tiles of one token, or the others. */
static struct kernels_tiles place_tiles(struct step *step, bool single)
{
    const struct device_step *given = step->given;
    struct inputs *inputs = &step->device->inputs;
    struct kernels_tiles tiles = {0};
    void *host;
    (void)room(inputs, 0, &host); /* how much is known only at the end */
    for (size_t i = 0; i < given->rows_count; i++) {
        const struct device_row *row = &given->rows[i];
        for (uint32_t t = 0; t < row->count; t += KERNELS_TILE_TOKENS) {
            const struct kernels_tile tile = {row->slot, row->token + t,
                                              MIN_OF(row->count - t, (uint32_t)KERNELS_TILE_TOKENS)};
            if ((tile.count == 1) != single)
                continue;
            ((struct kernels_tile *)host)[tiles.count++] = tile;
            tiles.position_max = MAX_OF(tiles.position_max, given->positions[tile.token + tile.count - 1]);
        }
    }
    tiles.tile = room(inputs, tiles.count * sizeof(*tiles.tile), &host);
    return tiles;
}

static void place_rows(struct step *step)
{
    void *host;
    step->slots = room(&step->device->inputs, step->tokens * sizeof(*step->slots), &host);
    uint32_t *slots = host;
    for (size_t i = 0; i < step->given->rows_count; i++) {
        const struct device_row *row = &step->given->rows[i];
        for (uint32_t t = 0; t < row->count; t++)
            slots[row->token + t] = row->slot;
    }
    step->decode = place_tiles(step, true);
    step->prompt = place_tiles(step, false);
}

static void place_draws(struct step *step)
{
    struct device *device = step->device;
    const size_t rows = device->config.rank == 0 ? step->given->wanted_count : 0;
    void *draws_host, *adjusts_host;
    step->sampling =
        (struct kernels_sampling){.logits = device->logits,
                                  .rows = rows,
                                  .vocab = device->config.vocab,
                                  .cap = device->config.logit_cap,
                                  .draws = room(&device->inputs, rows * sizeof(struct kernels_draw), &draws_host),
                                  .ids = device->drawn};
    (void)room(&device->inputs, 0, &adjusts_host);
    struct kernels_draw *draws = draws_host;
    struct kernels_adjust *adjusts = adjusts_host;
    uint32_t count = 0;
    for (size_t i = 0; i < rows; i++) {
        const struct plan_row *row = step->given->draws[i].row;
        const bool is_skipped =
            row->mask != NULL || row->adjusts_count > device->config.slots * ADJUSTS_PER_SLOT - count;
        draws[i] = (struct kernels_draw){.random = step->given->draws[i].random,
                                         .temperature = row->sampling.temperature,
                                         .top_p = row->sampling.top_p,
                                         .min_p = row->sampling.min_p,
                                         .top_k = row->sampling.top_k,
                                         .adjusts_first = count,
                                         .adjusts_count = is_skipped ? 0 : row->adjusts_count,
                                         .is_skipped = is_skipped};
        for (const struct plan_adjust *entry = row->adjusts; count < draws[i].adjusts_first + draws[i].adjusts_count;
             entry++)
            adjusts[count++] = (struct kernels_adjust){entry->id, entry->bias, entry->repetition, entry->less, 0.0f};
    }
    step->sampling.adjusts = room(&device->inputs, count * sizeof(*adjusts), &adjusts_host);
}

static bool copy_inputs(struct step *step)
{
    struct device *device = step->device;
    struct inputs *inputs = &device->inputs;
    const struct device_step *given = step->given;
    const size_t angles = step->tokens * (device->config.rope_dim / 2) * sizeof(float);
    inputs->used = 0;
    step->ids = put(inputs, given->ids, step->tokens * sizeof(uint32_t));
    step->positions = put(inputs, given->positions, step->tokens * sizeof(uint32_t));
    step->wanted = put(inputs, given->wanted, given->wanted_count * sizeof(uint32_t));
    for (size_t i = 0; i < device->config.ropes; i++) {
        step->cosines[i] = put(inputs, given->cosines[i], angles);
        step->sines[i] = put(inputs, given->sines[i], angles);
    }
    place_rows(step);
    place_draws(step);
    bool good =
        check(device,
              cudaMemcpyAsync(inputs->device, inputs->host, inputs->used, cudaMemcpyHostToDevice, device->ranks.stream),
              "a step's inputs");
    for (size_t i = 0; i < given->entries_count && good; i++) {
        const struct device_entries *entries = &given->entries[i];
        uint32_t *to = device->tables + entries->slot * device->config.blocks_per_slot_max + entries->first;
        good = check(device,
                     cudaMemcpyAsync(to, entries->blocks, entries->count * sizeof(uint32_t), cudaMemcpyHostToDevice,
                                     device->ranks.stream),
                     "a block table");
    }
    return good;
}

/* ── layers ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static bool gather_rows(struct step *step, float *data, size_t rows, const size_t *first)
{
    struct cuda_ranks *ranks = &step->device->ranks;
    const struct cuda_area area = {
        .data = data, .rows = rows, .columns = first[step->device->config.ranks], .first = first};
    return step->device->config.ranks == 1 || cuda_ranks_gather(ranks, &area);
}

static bool gather(struct step *step, float *data, const size_t *first)
{
    return gather_rows(step, data, step->tokens, first);
}

static bool is_integer(const struct backend_matrix *matrix)
{
    return backend_type_is_integer(matrix->type);
}

/* Rows of x as the input of products: normed by `norm` if there is one, quantised for integer weights. The residual
 * stream is brought up to date first. */
static struct backend_matmul prepare(struct step *step, float *x, const uint32_t *rows, size_t count, size_t columns,
                                     const float *norm, bool integer)
{
    struct device *device = step->device;
    const bool copied = norm != NULL || rows != NULL;
    device->act.columns = columns;
    struct kernels_rows call = {.x = x,
                                .rows = rows,
                                .count = count,
                                .columns = columns,
                                .norm = norm,
                                .epsilon = device->config.epsilon,
                                .out = copied ? device->normed : NULL,
                                .act = integer ? &device->act : NULL};
    if (x == device->x) {
        call.block = step->post_norm != NULL ? device->block : NULL;
        call.block_norm = step->post_norm;
        call.bias = step->bias;
        step->post_norm = step->bias = NULL;
    }
    if (copied || integer || call.block != NULL || call.bias != NULL)
        kernels_prepare(device->ranks.stream, &call);
    return (struct backend_matmul){
        .act = &device->act, .x = copied ? device->normed : x, .x_stride = columns, .token_last = count};
}

static struct backend_matmul product(const struct backend_matmul *input, const struct backend_matrix *matrix, float *y,
                                     size_t y_stride, bool add)
{
    struct backend_matmul call = *input;
    call.matrix = matrix;
    call.y = y;
    call.y_stride = y_stride;
    call.add = add;
    return call;
}

static struct kernels_attention attention_of(const struct step *step, size_t layer)
{
    struct device *device = step->device;
    const struct device_config *config = &device->config;
    const struct weights_slices *own = &config->slices[config->rank];
    const struct weights_layer *weights = &step->weights->layer[layer];
    const size_t per_kv = config->q_heads / config->kv_heads;
    const size_t at = layer * config->places.count * config->pool->unit_bytes;
    struct backend_kv kv = config->pool->view;
    kv.blocks = device->blocks;
    kv.block_bytes = device->block_bytes;
    kv.keys += at;
    kv.values += at;
    kv.key_scales += at;
    kv.value_scales += at;
    return (struct kernels_attention){.tokens = step->tokens,
                                      .positions = step->positions,
                                      .slots = step->slots,
                                      .tables = device->tables,
                                      .table_stride = config->blocks_per_slot_max,
                                      .decode = step->decode,
                                      .prompt = step->prompt,
                                      .q_heads = own->q_heads.count,
                                      .kv_heads = own->kv_heads.count,
                                      .head_dim = config->head_dim,
                                      .per_kv = per_kv,
                                      .q_before = own->q_heads.first - own->kv_heads.first * per_kv,
                                      .window = weights->window,
                                      .cosines = step->cosines[weights->rope],
                                      .sines = step->sines[weights->rope],
                                      .half = config->rope_dim / 2,
                                      .query_scale = config->query_scale,
                                      .q = device->q,
                                      .k = device->k,
                                      .v = device->v,
                                      .q_bias = weights->vector[ROLE_Q_BIAS],
                                      .k_bias = weights->vector[ROLE_K_BIAS],
                                      .v_bias = weights->vector[ROLE_V_BIAS],
                                      .q_norm = weights->vector[ROLE_Q_NORM],
                                      .k_norm = weights->vector[ROLE_K_NORM],
                                      .epsilon = config->epsilon,
                                      .kv = kv,
                                      .unit_bytes = config->pool->unit_bytes,
                                      .out = device->attended + own->q_heads.first * config->head_dim,
                                      .out_stride = config->q_heads * config->head_dim,
                                      .scratch = device->scratch,
                                      .scratch_floats = device->scratch_floats};
}

/* The host doesn't know yet what the device is at: this is for a profiler alone. queue_layer ends the last one. */
static void part_note(void *context, size_t layer, enum group_operation next)
{
    static const char *const names[GROUP_OPERATIONS] = {[GROUP_QKV] = "qkv",
                                                        [GROUP_ATTEND] = "attend",
                                                        [GROUP_OUT] = "out",
                                                        [GROUP_FFN] = "ffn",
                                                        [GROUP_DOWN] = "down"};
    (void)context;
    if (next != GROUP_QKV)
        ranges_end();
    ranges_begin(names[next], layer);
}

static void part_input(void *context, enum layer_rows rows, const float *norm, bool integer)
{
    struct step *step = context;
    const struct device *device = step->device;
    const struct device_config *config = &device->config;
    if (rows == LAYER_STREAM)
        step->input = prepare(step, device->x, NULL, step->tokens, config->hidden, norm, integer);
    else if (rows == LAYER_ATTENDED)
        step->input =
            prepare(step, device->attended, NULL, step->tokens, config->q_heads * config->head_dim, norm, integer);
    else
        step->input = prepare(step, device->gate, NULL, step->tokens, config->ffn, norm, integer);
}

static void part_mix(void *context, size_t layer)
{
    struct step *step = context;
    const struct device *device = step->device;
    const struct backend_matrix *matrix = step->weights->layer[layer].matrix;
    const struct backend_matmul qkv[] = {product(&step->input, &matrix[ROLE_Q], device->q, matrix[ROLE_Q].rows, false),
                                         product(&step->input, &matrix[ROLE_K], device->k, matrix[ROLE_K].rows, false),
                                         product(&step->input, &matrix[ROLE_V], device->v, matrix[ROLE_V].rows, false)};
    const struct kernels_attention attention = attention_of(step, layer);
    fast_multiply(&device->fast, qkv, COUNT_OF(qkv));
    kernels_store(device->ranks.stream, &attention);
    part_note(context, layer, GROUP_ATTEND);
    kernels_attend(step->device->ranks.stream, &attention);
}

static void part_gate(void *context, size_t layer)
{
    struct step *step = context;
    const struct device *device = step->device;
    const struct backend_matrix *matrix = step->weights->layer[layer].matrix;
    const struct group_slice slice = step->weights->slices.ffn;
    const size_t ffn = device->config.ffn;
    const struct backend_matmul both[] = {
        product(&step->input, &matrix[ROLE_GATE], device->gate + slice.first, ffn, false),
        product(&step->input, &matrix[ROLE_UP], device->up, slice.count, false)};
    fast_multiply(&device->fast, both, COUNT_OF(both));
    kernels_activate(device->ranks.stream, device->config.act, device->gate + slice.first, ffn, device->up, slice.count,
                     slice.count, step->tokens);
}

static bool part_gather(void *context, enum layer_rows rows)
{
    struct step *step = context;
    struct device *device = step->device;
    return rows == LAYER_ATTENDED ? gather(step, device->attended, device->attended_first)
                                  : gather(step, device->gate, device->ffn_first);
}

/* What else is to be done to whole rows is left for the next input. */
static bool part_add(void *context, const struct backend_matrix *matrix, const float *bias, const float *norm)
{
    struct step *step = context;
    struct device *device = step->device;
    float *to = norm != NULL ? device->block : device->x;
    const struct backend_matmul last =
        product(&step->input, matrix, to + step->weights->slices.hidden.first, device->config.hidden, norm == NULL);
    fast_multiply(&device->fast, &last, 1);
    step->post_norm = norm;
    step->bias = bias;
    return gather(step, to, device->hidden_first);
}

static const struct layer_parts parts = {
    .note = part_note, .input = part_input, .mix = part_mix, .gate = part_gate, .gather = part_gather, .add = part_add};

/* ── both ends ───────────────────────────────────────────────────────────────────────────────────────────────── */

/* The residual stream at the stage's begin: from the stage before, or the embedding, which only rank 0 has. */
static bool enter(struct step *step)
{
    struct device *device = step->device;
    const size_t hidden = device->config.hidden;
    size_t from_first[DEVICE_RANKS_MAX + 1] = {0};
    if (step->given->x_in != NULL)
        return check(device,
                     cudaMemcpyAsync(device->x, step->given->x_in, step->tokens * hidden * sizeof(float),
                                     cudaMemcpyHostToDevice, device->ranks.stream),
                     "activations to it");
    if (device->config.rank == 0)
        fast_embed(&device->fast, &step->weights->embedding, step->ids, step->tokens, device->config.embedding_scale,
                   device->x);
    for (unsigned rank = 1; rank <= device->config.ranks; rank++)
        from_first[rank] = hidden;
    return gather(step, device->x, from_first);
}

/* When the tokens have come: the logits of the rows that need them. */
static bool copy_logits(struct step *step)
{
    struct device *device = step->device;
    const size_t vocab = device->config.vocab;
    bool good = true;
    for (size_t i = 0; i < step->sampling.rows && good; i++) {
        struct device_draw *draw = &step->given->draws[i];
        draw->id = device->host_drawn[i] < vocab ? device->host_drawn[i] : DEVICE_UNDRAWN;
        draw->logits = draw->wants_logits || draw->id == DEVICE_UNDRAWN ? device->host_logits + i * vocab : NULL;
        good = draw->logits == NULL ||
               check(device,
                     cudaMemcpyAsync(draw->logits, device->logits + i * vocab, vocab * sizeof(float),
                                     cudaMemcpyDeviceToHost, device->ranks.stream),
                     "logits from it");
    }
    return good;
}

/* Rank 0 gets the others' columns, and draws. */
static bool compute_logits(struct step *step)
{
    struct device *device = step->device;
    const struct weights *weights = step->weights;
    const size_t wanted = step->given->wanted_count, vocab = device->config.vocab;
    if (wanted == 0)
        return true;
    const struct backend_matmul input = prepare(step, device->x, step->wanted, wanted, device->config.hidden,
                                                weights->output_norm, is_integer(&weights->output));
    const struct backend_matmul output =
        product(&input, &weights->output, device->logits + weights->slices.vocab.first, vocab, false);
    fast_multiply(&device->fast, &output, 1);
    if (!gather_rows(step, device->logits, wanted, device->vocab_first))
        return false;
    if (device->config.rank > 0)
        return true;
    kernels_sample(device->ranks.stream, &step->sampling);
    return check(device,
                 cudaMemcpyAsync(device->host_drawn, device->drawn, wanted * sizeof(*device->drawn),
                                 cudaMemcpyDeviceToHost, device->ranks.stream),
                 "tokens from it");
}

/* When all is computed. */
static bool copy_results(struct step *step)
{
    struct device *device = step->device;
    float *out = step->given->x_out;
    return copy_logits(step) &&
           (out == NULL || check(device,
                                 cudaMemcpyAsync(out, device->x, step->tokens * device->config.hidden * sizeof(float),
                                                 cudaMemcpyDeviceToHost, device->ranks.stream),
                                 "activations from it"));
}

static bool queue_layer(struct step *step, size_t layer)
{
    struct device *device = step->device;
    ranges_begin("layer", layer);
    const bool good = layer_walk(&parts, step, &step->weights->layer[layer], layer) &&
                      check(device, cudaEventRecord(device->layer_done[layer], device->ranks.stream), "an event");
    ranges_end();
    ranges_end();
    return good;
}

static bool queue(struct step *step)
{
    struct device *device = step->device;
    bool good = check(device, cudaSetDevice(device->ranks.device), "can't be used") && copy_inputs(step) && enter(step);
    for (size_t layer = 0; layer < device->config.layers && good; layer++)
        good = queue_layer(step, layer);
    if (step->given->x_out != NULL && (step->post_norm != NULL || step->bias != NULL))
        (void)prepare(step, device->x, NULL, step->tokens, device->config.hidden, NULL, false);
    return good && compute_logits(step) && check(device, cudaGetLastError(), "a kernel") &&
           device->ranks.error[0] == '\0';
}

enum status device_run(struct device *device, const struct weights *weights, const struct device_step *given,
                       struct error *error)
{
    struct step step = {.device = device, .weights = weights, .given = given, .tokens = given->tokens};
    const double end_s = cuda_ranks_now_s() + patience_s;
    ranges_begin("step", step.tokens);
    bool good = queue(&step);
    for (size_t layer = 0; layer < device->config.layers && good; layer++) {
        given->at(given->context, layer);
        good = cuda_ranks_reach(&device->ranks, device->layer_done[layer], end_s);
    }
    good = good && cuda_ranks_reach(&device->ranks, NULL, end_s) && copy_results(&step) &&
           cuda_ranks_reach(&device->ranks, NULL, end_s);
    ranges_end();
    return good ? STATUS_OK : device_failed(device, error);
}
