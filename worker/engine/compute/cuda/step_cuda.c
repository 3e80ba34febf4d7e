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
    struct kernels_sampling sampling;
    struct kernels_rows stream; /* device->x, with what is still to be added to it and the next norm */
    struct kernels_out middle;  /* what attention or the gate gave, in the type that the next product reads */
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

static void place_work(struct step *step, struct window_work *window)
{
    struct inputs *inputs = &step->device->inputs;
    void *merges, *works;
    window->merges = room(inputs, step->tokens * sizeof(*window->merges), &merges);
    (void)room(inputs, 0, &works); /* how much is known only at the end */
    const size_t count = attention_plan_make(&window->plan, step->given, works, merges);
    window->works = room(inputs, count * sizeof(*window->works), &works);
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
    for (size_t i = 0; i < step->device->windows_count; i++)
        place_work(step, &step->device->windows[i]);
}

static void place_draws(struct step *step)
{
    struct device *device = step->device;
    const size_t rows = device->config.rank == 0 ? step->given->wanted_count : 0;
    void *draws_host, *adjusts_host;
    step->sampling =
        (struct kernels_sampling){.rows = rows,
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

/* The rank's columns of a product's results become whole rows. */
static bool gather_results(struct device *device, struct kernels_floats *results, size_t rows, const size_t *first)
{
    const struct cuda_area area = {results->data, device->whole, rows, sizeof(float), BACKEND_PACK, first};
    if (device->config.ranks == 1)
        return true;
    *results = (struct kernels_floats){device->whole, first[device->config.ranks]};
    return cuda_ranks_gather(&device->ranks, &area);
}

/* Brings the residual stream up to date, norms it into each form that the matrices read, and multiplies. */
static void multiply_stream(struct step *step, const struct backend_matrix *matrices, size_t count,
                            struct kernels_floats *results)
{
    struct device *device = step->device;
    struct kernels_rows call = step->stream;
    device->act.columns = call.columns;
    for (const struct backend_matrix *matrix = matrices; matrix < matrices + count; matrix++) {
        const enum model_type type = fast_input_type(&device->fast, matrix);
        if (backend_type_is_integer(matrix->type))
            call.act = &device->act;
        else if (type == MODEL_F16)
            call.f16 = device->f16;
        else if (type == MODEL_BF16)
            call.bf16 = device->bf16;
        else
            call.out = device->normed;
    }
    const struct fast_input input = {call.count, call.out, call.f16, call.bf16, call.act};
    kernels_prepare(device->ranks.stream, &call);
    step->stream.block.data = NULL;
    fast_multiply(&device->fast, &input, matrices, count, device->y, results);
}

static struct kernels_attention attention_of(const struct step *step, size_t layer, const struct window_work *window,
                                             const struct kernels_floats qkv[3])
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
                                      .works = window->works,
                                      .merges = window->merges,
                                      .on_tensor_cores = config->products->tensor_attention,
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
                                      .q = qkv[0],
                                      .k = qkv[1],
                                      .v = qkv[2],
                                      .q_bias = weights->vector[ROLE_Q_BIAS],
                                      .k_bias = weights->vector[ROLE_K_BIAS],
                                      .v_bias = weights->vector[ROLE_V_BIAS],
                                      .q_norm = weights->vector[ROLE_Q_NORM],
                                      .k_norm = weights->vector[ROLE_K_NORM],
                                      .epsilon = config->epsilon,
                                      .kv = kv,
                                      .unit_bytes = config->pool->unit_bytes,
                                      .out = step->middle,
                                      .scratch = device->scratch};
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

/* The residual stream is prepared only when the matrices that read it are known. */
static void part_input(void *context, enum layer_rows rows, const float *norm, bool integer)
{
    struct step *step = context;
    struct device *device = step->device;
    step->stream.norm = norm;
    if (rows == LAYER_STREAM || !integer)
        return;
    device->act.columns = step->middle.stride;
    kernels_prepare(device->ranks.stream, &(struct kernels_rows){.x = step->middle.data,
                                                                 .count = step->tokens,
                                                                 .columns = step->middle.stride,
                                                                 .act = &device->act});
}

static void part_mix(void *context, size_t layer)
{
    struct step *step = context;
    const struct device *device = step->device;
    const struct backend_matrix *matrix = step->weights->layer[layer].matrix;
    const struct window_work *window = device_window(device, step->weights->layer[layer].window);
    struct kernels_floats qkv[3];
    multiply_stream(step, &matrix[ROLE_Q], COUNT_OF(qkv), qkv);
    step->middle =
        (struct kernels_out){device->middle, matrix[ROLE_Q].rows, fast_input_type(&device->fast, &matrix[ROLE_O])};
    const struct kernels_attention attention = attention_of(step, layer, window, qkv);
    kernels_store(device->ranks.stream, &attention);
    part_note(context, layer, GROUP_ATTEND);
    for (size_t i = 0; i < window->plan.rounds_count; i++)
        kernels_attend(device->ranks.stream, &attention, &window->plan.rounds[i]);
}

static void part_gate(void *context, size_t layer)
{
    struct step *step = context;
    const struct device *device = step->device;
    const struct backend_matrix *matrix = step->weights->layer[layer].matrix;
    const size_t columns = step->weights->slices.ffn.count;
    struct kernels_floats both[2];
    multiply_stream(step, &matrix[ROLE_GATE], COUNT_OF(both), both);
    step->middle = (struct kernels_out){device->middle, columns, fast_input_type(&device->fast, &matrix[ROLE_DOWN])};
    kernels_activate(device->ranks.stream, device->config.act, both[0], both[1], step->middle, columns, step->tokens);
}

static bool part_gather(void *context, enum layer_rows rows)
{
    struct step *step = context;
    struct device *device = step->device;
    const size_t *first = rows == LAYER_ATTENDED ? device->attended_first : device->ffn_first;
    const size_t element_bytes = step->middle.type == MODEL_F32 ? sizeof(float) : sizeof(uint16_t);
    const struct cuda_area area = {device->middle, device->whole, step->tokens, element_bytes, 1, first};
    if (device->config.ranks == 1)
        return true;
    step->middle = (struct kernels_out){device->whole, first[device->config.ranks], step->middle.type};
    return cuda_ranks_gather(&device->ranks, &area);
}

/* The addition itself is left to the next reader of the residual stream. */
static bool part_add(void *context, const struct backend_matrix *matrix, const float *bias, const float *norm)
{
    struct step *step = context;
    struct device *device = step->device;
    const void *middle = step->middle.data;
    const struct fast_input input = {step->tokens, middle, middle, middle, &device->act};
    fast_multiply(&device->fast, &input, matrix, 1, device->y, &step->stream.block);
    step->stream.block_norm = norm;
    step->stream.bias = bias;
    return gather_results(device, &step->stream.block, step->tokens, device->hidden_first);
}

static const struct layer_parts parts = {
    .note = part_note, .input = part_input, .mix = part_mix, .gate = part_gate, .gather = part_gather, .add = part_add};

/* ── both ends ───────────────────────────────────────────────────────────────────────────────────────────────── */

/* The residual stream at the stage's begin: from the stage before, or the embedding, which only rank 0 has. */
static bool enter(struct step *step)
{
    struct device *device = step->device;
    const size_t hidden = device->config.hidden;
    step->stream = (struct kernels_rows){
        .x = device->x, .count = step->tokens, .columns = hidden, .epsilon = device->config.epsilon};
    if (step->given->x_in != NULL)
        return check(device,
                     cudaMemcpyAsync(device->x, step->given->x_in, step->tokens * hidden * sizeof(float),
                                     cudaMemcpyHostToDevice, device->ranks.stream),
                     "activations to it");
    if (device->config.rank == 0)
        fast_embed(&device->fast, &step->weights->embedding, step->ids, step->tokens, device->config.embedding_scale,
                   device->x);
    return device->config.ranks == 1 ||
           cuda_ranks_broadcast(&device->ranks, device->x, step->tokens * hidden * sizeof(float));
}

/* When the tokens have come: the logits of the rows that need them. */
static bool copy_logits(struct step *step)
{
    struct device *device = step->device;
    const size_t vocab = device->config.vocab;
    const struct kernels_floats logits = step->sampling.logits;
    bool good = true;
    for (size_t i = 0; i < step->sampling.rows && good; i++) {
        struct device_draw *draw = &step->given->draws[i];
        draw->id = device->host_drawn[i] < vocab ? device->host_drawn[i] : DEVICE_UNDRAWN;
        draw->logits = draw->wants_logits || draw->id == DEVICE_UNDRAWN ? device->host_logits + i * vocab : NULL;
        good = draw->logits == NULL ||
               check(device,
                     cudaMemcpyAsync(draw->logits, logits.data + i * logits.stride, vocab * sizeof(float),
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
    const size_t wanted = step->given->wanted_count;
    if (wanted == 0)
        return true;
    step->stream.rows = step->wanted;
    step->stream.count = wanted;
    step->stream.norm = weights->output_norm;
    multiply_stream(step, &weights->output, 1, &step->sampling.logits);
    if (!gather_results(device, &step->sampling.logits, wanted, device->vocab_first))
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
    if (good && step->given->x_out != NULL)
        kernels_prepare(device->ranks.stream, &step->stream); /* adds the last layer's result */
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
