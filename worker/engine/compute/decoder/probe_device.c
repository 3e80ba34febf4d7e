/* probe_device: see probe_device.h. */
#include "worker/engine/compute/decoder/probe_device.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/compute/sampler.h"
#include "worker/engine/threads/float_mode.h"

enum {
    LAYERS_MAX = 3,
    VOCAB_MAX = 1000,
    STEPS = 3,
    LONG_TOKENS = 262,
    SHORT_TOKENS = 20,
    TOKENS_MAX = LONG_TOKENS + 2 * SHORT_TOKENS,
    BLOCKS_EACH = LONG_TOKENS / DECODER_BLOCK_TOKENS + 1
};

/* All streams have the same ids; the short ones end at the same token. */
enum stream {
    LONG,  /* crosses the end of a span of attention, and decodes its prompt's last token again, with the spans apart */
    WHOLE, /* a prompt in one piece */
    CHUNKED, /* the same in other pieces */
    STREAMS
};

/* Tokens of each step: many, some and few, since each count has kernels of its own. */
static const uint32_t counts[STEPS][STREAMS] = {
    {LONG_TOKENS - 2, SHORT_TOKENS - 1, 3}, {1, 0, SHORT_TOKENS - 4}, {1, 1, 1}};

static const struct plan_sampling samplings[STREAMS] = {
    [LONG] = {.temperature = 1, .top_p = 1, .seed = 5},
    [WHOLE] = {.temperature = 1.5F, .top_k = 200, .top_p = 0.95F, .min_p = 0.001F, .seed = 7},
    [CHUNKED] = {.top_p = 1}};

/* How far a row of logits may be from the CPU's, as a share of its length. A last bit can change how an activation is
 * quantised; tensor cores round every input to as few as 8 bits. */
static const double exact_distance_max = 0.02, fast_distance_max = 0.1;

struct results {
    float logits[STEPS][STREAMS][VOCAB_MAX];
    uint32_t misdrawn; /* tokens that are not what the host draws from the same logits */
};

struct probe {
    const struct decoder_config *config;
    const struct device_ops *ops;
    unsigned index;
    const struct backend *backend;
    struct sampler sampler;
    struct model_desc desc;
    struct model_layer layers[LAYERS_MAX];
    struct results cpu, device;
    double distance; /* between the two */
    char fault[80];  /* of the latest run on the device; "": none in its results */
};

/* ---- the model ---- */

static bool are_alike(const struct model_layer *a, const struct model_layer *b)
{
    bool alike = a->window == b->window && a->rope == b->rope;
    for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
        alike = alike && a->tensor[role].type == b->tensor[role].type;
    }
    return alike;
}

/* One layer of each kind, and the first part of the vocabulary. */
static void shorten_model(struct probe *probe)
{
    const struct model_desc *whole = probe->config->desc;
    struct model_desc *desc = &probe->desc;
    *desc = *whole;
    desc->owner = NULL; /* no other process shares these weights */
    desc->layer = probe->layers;
    desc->layers = 0;
    desc->vocab_size = desc->embedding.rows = desc->output.rows = MIN_OF(whole->vocab_size, (size_t)VOCAB_MAX);
    for (size_t i = 0; i < whole->layers && desc->layers < LAYERS_MAX; i++) {
        bool is_new = true;
        for (size_t j = 0; j < desc->layers; j++) {
            is_new = is_new && !are_alike(&whole->layer[i], &desc->layer[j]);
        }
        if (is_new) {
            desc->layer[desc->layers++] = whole->layer[i];
        }
    }
}

/* rows: whole packs. False: the list is full. */
static bool list_shape(struct device_products *products, const struct model_tensor *tensor, size_t rows, size_t tokens)
{
    if (rows == 0 || !device_type_is_half(tensor->type)) {
        return true;
    }
    const struct device_shape *listed = device_shape_of(products, tensor->type, rows, tensor->columns);
    const size_t i = listed != NULL ? (size_t)(listed - products->shapes) : products->shapes_count;
    if (i == DEVICE_SHAPES_MAX) {
        return false;
    }
    products->shapes_count += listed == NULL;
    products->shapes[i] = (struct device_shape){.type = tensor->type,
                                                .rows = rows,
                                                .columns = tensor->columns,
                                                .tokens_max = MAX_OF(tokens, products->shapes[i].tokens_max)};
    return true;
}

/* Neighbours that have their input and type in common are multiplied as one matrix. */
static bool list_layer(struct device_products *products, const struct model_tensor *tensors, const size_t *rows,
                       size_t tokens)
{
    bool fits = true;
    size_t packs = 0;
    for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
        const bool shares_input = role == ROLE_Q || role == ROLE_K || role == ROLE_GATE;
        packs += backend_packs(rows[role]);
        if (!shares_input || tensors[role].type != tensors[role + 1].type) {
            fits = fits && list_shape(products, &tensors[role], packs * BACKEND_PACK, tokens);
            packs = 0;
        }
    }
    return fits;
}

/* Of every rank, in all stages. */
static bool list_shapes(struct device_products *products, const struct model_desc *desc, unsigned ranks, size_t tokens,
                        size_t slots)
{
    bool fits = true;
    for (struct group member = {.ranks = ranks, .stages = 1}; member.rank < ranks; member.rank++) {
        struct weights_slices own;
        CHECK(weights_slices(desc, &member, &own, NULL) == STATUS_OK);
        const size_t kv_rows = own.kv_heads.count * desc->head_dim;
        const size_t rows[ROLE_PLAIN_COUNT] = {[ROLE_Q] = own.q_heads.count * desc->head_dim,
                                               [ROLE_K] = kv_rows,
                                               [ROLE_V] = kv_rows,
                                               [ROLE_O] = own.hidden.count,
                                               [ROLE_GATE] = own.ffn.count,
                                               [ROLE_UP] = own.ffn.count,
                                               [ROLE_DOWN] = own.hidden.count};
        for (size_t layer = 0; layer < desc->layers; layer++) {
            fits = fits && list_layer(products, desc->layer[layer].tensor, rows, tokens);
        }
        fits = fits && list_shape(products, &desc->output, backend_packs(own.vocab.count) * BACKEND_PACK, slots);
    }
    return fits;
}

/* ---- running it ---- */

static enum status run_step(struct probe *probe, struct decoder *decoder, const uint32_t *ids, size_t step,
                            uint32_t positions[STREAMS], struct results *out, struct error *error)
{
    struct plan_row rows[STREAMS];
    uint32_t blocks[STREAMS][BLOCKS_EACH], tokens[STREAMS];
    float *logits[STREAMS];
    struct plan plan = {.epoch = 1, .step = step + 1, .rows = rows};
    for (uint32_t stream = 0; stream < STREAMS; stream++) {
        const uint32_t count = counts[step][stream];
        if (count == 0) {
            continue;
        }
        for (uint32_t i = 0; i < BLOCKS_EACH; i++) {
            blocks[stream][i] = (BLOCKS_EACH - 1 - i) * STREAMS + stream;
        }
        logits[plan.rows_count] = out->logits[step][stream];
        rows[plan.rows_count++] = (struct plan_row){.slot = stream,
                                                    .reset = step == 0,
                                                    .position = positions[stream],
                                                    .count = count,
                                                    .ids = ids + positions[stream],
                                                    .new_blocks = blocks[stream],
                                                    .new_blocks_count = step == 0 ? BLOCKS_EACH : 0,
                                                    .sampling = samplings[stream],
                                                    .want_token = true};
        positions[stream] += count - (stream == LONG && step == 0);
        plan.tokens += count;
    }
    const enum status status =
        decoder_run(decoder, &plan, &(struct plan_result){.ids = tokens, .logits = logits}, error);
    const unsigned mode = float_mode_enter();
    for (size_t i = 0; i < plan.rows_count && status == STATUS_OK; i++) {
        out->misdrawn += tokens[i] != sampler_draw_row(&probe->sampler, probe->backend, logits[i], &rows[i]);
    }
    float_mode_leave(mode);
    return status;
}

/* products NULL: on the CPU. */
static enum status compute(struct probe *probe, const struct device_products *products, struct results *out,
                           struct error *error)
{
    const struct decoder_config config = {.desc = &probe->desc,
                                          .cpu_path = probe->config->cpu_path,
                                          .device = products != NULL ? probe->config->device : NULL,
                                          .device_next = probe->config->device_next,
                                          .device_probed = products,
                                          .threads = probe->config->threads,
                                          .kv_type = probe->config->kv_type,
                                          .blocks = STREAMS * BLOCKS_EACH,
                                          .slots = STREAMS,
                                          .tokens_max = TOKENS_MAX,
                                          .blocks_per_slot_max = BLOCKS_EACH};
    uint32_t ids[LONG_TOKENS], positions[STREAMS] = {0};
    struct decoder *decoder = NULL;
    for (size_t i = 0; i < LONG_TOKENS; i++) {
        ids[i] = (uint32_t)((i * 367 + 300) % probe->desc.vocab_size);
    }
    memset(out, 0, sizeof(*out));
    enum status status = decoder_open(&config, &decoder, error);
    for (size_t step = 0; step < STEPS && status == STATUS_OK; step++) {
        status = run_step(probe, decoder, ids, step, positions, out, error);
    }
    decoder_close(decoder);
    return status;
}

/* ---- judging it ---- */

/* Of the row that is farthest from the CPU's; not a number if a logit is not finite. */
static double distance_of(const struct results *got, const struct results *want)
{
    double farthest = 0;
    for (size_t row = 0; row < (size_t)STEPS * STREAMS; row++) {
        const float *a = got->logits[row / STREAMS][row % STREAMS], *b = want->logits[row / STREAMS][row % STREAMS];
        double apart = 0, length = 0;
        for (size_t i = 0; i < VOCAB_MAX; i++) {
            apart += ((double)a[i] - b[i]) * ((double)a[i] - b[i]);
            length += (double)b[i] * b[i];
        }
        if (!isfinite(apart)) {
            return NAN;
        }
        farthest = apart > 0 ? MAX_OF(farthest, sqrt(apart / length)) : farthest;
    }
    return farthest;
}

static uint64_t hash_of(const void *logits, size_t bytes)
{
    return hash_xx64(logits, bytes, 0);
}

static bool uses_tensor_cores(const struct device_products *products)
{
    return products->rung != DEVICE_RUNG_EXACT || products->tensor_attention;
}

static enum status judge(struct probe *probe, const struct device_products *products, struct error *error)
{
    const bool is_exact = !uses_tensor_cores(products);
    const struct results *got = &probe->device;
    const enum status status = compute(probe, products, &probe->device, error);
    if (status != STATUS_OK) {
        return status;
    }
    const double distance = probe->distance = distance_of(got, &probe->cpu);
    const size_t row_bytes = sizeof(got->logits[0][0]);
    if (isnan(distance)) {
        (void)snprintf(probe->fault, sizeof(probe->fault), "its logits are not finite");
    } else if (distance > (is_exact ? exact_distance_max : fast_distance_max)) {
        (void)snprintf(probe->fault, sizeof(probe->fault), "its logits differ from the CPU's by %.3g%%",
                       distance * 100);
    } else if (hash_of(got->logits[STEPS - 1][WHOLE], row_bytes) !=
                   hash_of(got->logits[STEPS - 1][CHUNKED], row_bytes) ||
               hash_of(got->logits[0][LONG], row_bytes) != hash_of(got->logits[1][LONG], row_bytes)) {
        (void)snprintf(probe->fault, sizeof(probe->fault), "its logits depend on the batch");
    } else if (got->misdrawn > 0) {
        (void)snprintf(probe->fault, sizeof(probe->fault), "it draws other tokens than the host");
    } else {
        return STATUS_OK;
    }
    return error_set(error, STATUS_CONFLICT, "CUDA device %u computes wrongly%s: %s. %s", probe->index,
                     is_exact ? "" : " on tensor cores", probe->fault,
                     is_exact ? "Check the GPU and its driver, or use another one." : "Use --device cuda.");
}

static enum status probe_exact(struct probe *probe, const struct device_products *products, uint64_t *class_id,
                               struct error *error)
{
    enum status status = compute(probe, NULL, &probe->cpu, error);
    if (status == STATUS_OK && isnan(distance_of(&probe->cpu, &probe->cpu))) {
        return error_set(error, STATUS_INVALID, "The model's logits are not finite, even on the CPU. Check its files.");
    }
    if (status == STATUS_OK) {
        status = judge(probe, products, error);
    }
    if (status == STATUS_OK &&
        hash_of(&probe->device, sizeof(probe->device)) != hash_of(&probe->cpu, sizeof(probe->cpu))) {
        *class_id = hash_xx64(&probe->device, sizeof(probe->device), *class_id);
        LOG_W("engine", "device_class",
              "device=%u detail=\"its results differ slightly from the CPU's: streams can't migrate between the two\"",
              probe->index);
    }
    return status;
}

/* A device whose products fell back to the exact kernels stays in the CPU's class, so it attends exactly, too. */
static enum status judge_fast(struct probe *probe, struct device_products *products, struct error *error)
{
    const double exact_distance = probe->distance;
    struct error failure = {0};
    products->tensor_attention = device_attention_fits(&probe->desc, probe->config->kv_type) &&
                                 (products->rung != DEVICE_RUNG_EXACT || products->shapes_count == 0);
    if (products->tensor_attention) {
        if (judge(probe, products, &failure) == STATUS_OK) {
            return STATUS_OK;
        }
        products->tensor_attention = false;
        probe->distance = exact_distance;
        device_warn(&products->warning, "cuda-fast fell back to the slower exact attention: on tensor cores, %s",
                    probe->fault[0] != '\0' ? probe->fault : failure.text);
    }
    return uses_tensor_cores(products) ? judge(probe, products, error) : STATUS_OK;
}

static enum status probe_fast(struct probe *probe, struct device_products *products, uint64_t *class_id,
                              struct error *error)
{
    const struct decoder_config *config = probe->config;
    struct device_facts facts;
    enum status status = probe->ops->facts(probe->index, &facts, error);
    if (!list_shapes(products, config->desc, config->group != NULL ? config->group->ranks : 1, config->tokens_max,
                     config->slots) ||
        !list_shapes(products, &probe->desc, 1, TOKENS_MAX, STREAMS)) {
        (void)snprintf(products->why, sizeof(products->why), "the model has too many shapes of matrices");
    } else if (products->shapes_count == 0) {
        (void)snprintf(products->why, sizeof(products->why), "the model has no BF16 or F16 matrices");
    } else if (status == STATUS_OK) {
        status = probe->ops->choose(probe->index, products, error);
    }
    if (status == STATUS_OK) {
        status = judge_fast(probe, products, error);
    }
    if (status == STATUS_OK && uses_tensor_cores(products)) {
        const uint64_t like[] = {products->hash, products->version, facts.architecture, facts.processors,
                                 products->tensor_attention};
        *class_id = hash_xx64(&probe->device, sizeof(probe->device), hash_xx64(like, sizeof(like), *class_id));
    }
    if (products->rung != DEVICE_RUNG_TUNED && products->shapes_count > 0) {
        device_warn(&products->warning, "cuda-fast fell back to the slower mode %s: %s",
                    device_rung_name(products->rung), products->why);
    }
    if (status == STATUS_OK) {
        log_event(products->rung == DEVICE_RUNG_TUNED || products->shapes_count == 0 ? LOG_INFO : LOG_WARN, "engine",
                  "device_products", "device=%u rung=%s attention=%s shapes=%zu from_cpu=%.4f detail=%s", probe->index,
                  device_rung_name(products->rung), products->tensor_attention ? "tensor" : "exact",
                  products->shapes_count, probe->distance, log_quoted(products->why));
    }
    return status;
}

enum status probe_device(const struct decoder_config *config, struct device_products *products, uint64_t *class_id,
                         struct error *error)
{
    struct probe *probe = mem_new(struct probe);
    probe->config = config;
    memset(products, 0, sizeof(*products));
    shorten_model(probe);
    sampler_open(&probe->sampler, probe->desc.vocab_size);
    enum status status = cpu_backend(config->cpu_path, &probe->backend, error);
    if (status == STATUS_OK) {
        status = device_find(config->device, config->device_next, &probe->ops, &probe->index, error);
    }
    if (status == STATUS_OK) {
        status = probe_exact(probe, products, class_id, error);
    }
    if (status == STATUS_OK && device_is_fast(config->device)) {
        status = probe_fast(probe, products, class_id, error);
    }
    model_release(config->desc, NULL, 0);
    sampler_close(&probe->sampler);
    mem_free(probe);
    return status;
}
