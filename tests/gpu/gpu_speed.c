/* gpu_speed: tokens per second of one device, as shares of what it can do at best, measured just before (cuda/peaks).
 *
 * The model is made up in memory, so nothing has to be fetched: its layers share one set of numbers here, and each has
 * its own copy on the device. A line of logfmt for the device, for each prompt and for each number of streams;
 * with cuda-fast also for the rung, and for each shape and size, whose peak is the nominal one. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "tests/unit/worker/kernel_data.h"
#include "worker/engine/compute/cuda/peaks.h"
#include "worker/engine/compute/decoder/decoder.h"
#include "worker/engine/compute/decoder/probe_device.h"
#include "worker/engine/compute/device.h"

enum { STREAMS_MAX = 256, PROMPT_MAX = 4096, HEAD_DIM = 128, TENSORS = 16 };

struct speed_options {
    const char *device;
    int64_t layers, hidden, ffn, vocab, steps;
    int type;
    bool quick;
};

static const struct opts_entry ENTRIES[] = {
    {"device", 0, OPTS_TEXT, offsetof(struct speed_options, device), "cuda", 0, 0, NULL, "NAME",
     "cuda or cuda-fast, with :N for device N"},
    {"type", 0, OPTS_CHOICE, offsetof(struct speed_options, type), "q8_0", 0, 0, "f32|f16|bf16|q8_0|q4_0|q4_1", "TYPE",
     "of the weights"},
    {"layers", 0, OPTS_INT, offsetof(struct speed_options, layers), "32", 1, 200, NULL, "N", "the model's"},
    {"hidden", 0, OPTS_INT, offsetof(struct speed_options, hidden), "4096", 256, 16384, NULL, "N",
     "its width, a multiple of 256"},
    {"ffn", 0, OPTS_INT, offsetof(struct speed_options, ffn), "14336", 256, 65536, NULL, "N", "likewise"},
    {"vocab", 0, OPTS_INT, offsetof(struct speed_options, vocab), "128000", 256, 300000, NULL, "N", "tokens"},
    {"steps", 0, OPTS_INT, offsetof(struct speed_options, steps), "50", 1, 10000, NULL, "N", "decode steps to time"},
    {"quick", 0, OPTS_FLAG, offsetof(struct speed_options, quick), NULL, 0, 0, NULL, NULL,
     "a tiny model and few tokens, to try this program"},
};
static const struct opts OPTS = {.usage = "gpu_speed [options]",
                                 .summary = "Measures tokens per second of a device as shares of its peaks.",
                                 .entries = ENTRIES,
                                 .entries_count = COUNT_OF(ENTRIES)};

static void die(const struct error *error)
{
    fprintf(stderr, "gpu_speed: %s\n", error->text);
    exit(1);
}

/* ── the model ───────────────────────────────────────────────────────────────────────────────────────────────── */

struct model {
    struct model_desc desc;
    struct model_layer *layers;
    void *owned[TENSORS];
    size_t owned_count;
    double weights; /* that a token is multiplied with */
    struct device_products products;
};

static struct model_tensor tensor(struct model *model, struct rng *rng, enum model_type type, size_t rows,
                                  size_t columns)
{
    struct model_tensor made = random_tensor(rng, type, rows, columns);
    CHECK(model->owned_count < TENSORS);
    model->owned[model->owned_count++] = (void *)made.data;
    return made;
}

static void make_model(struct model *model, const struct speed_options *options)
{
    const enum model_type type = (enum model_type)options->type;
    const size_t hidden = (size_t)options->hidden, ffn = (size_t)options->ffn, vocab = (size_t)options->vocab;
    const size_t q_heads = hidden / HEAD_DIM, kv_heads = q_heads >= 4 ? q_heads / 4 : 1, kv = kv_heads * HEAD_DIM;
    struct rng rng;
    rng_init(&rng, 21);
    *model = (struct model){.layers = mem_new_array(struct model_layer, (size_t)options->layers)};
    model->desc = (struct model_desc){.architecture = "llama",
                                      .layers = (size_t)options->layers,
                                      .hidden = hidden,
                                      .ffn = ffn,
                                      .q_heads = q_heads,
                                      .kv_heads = kv_heads,
                                      .head_dim = HEAD_DIM,
                                      .vocab_size = vocab,
                                      .context_tokens = 2 * PROMPT_MAX,
                                      .rms_epsilon = 1e-5f,
                                      .rope = {{.base = 500000}},
                                      .rope_dim = HEAD_DIM,
                                      .rope_layout = MODEL_ROPE_HALVES,
                                      .layer = model->layers};
    model->layers[0] = (struct model_layer){.tensor[ROLE_ATTN_NORM] = tensor(model, &rng, MODEL_F32, 1, hidden),
                                            .tensor[ROLE_Q] = tensor(model, &rng, type, hidden, hidden),
                                            .tensor[ROLE_K] = tensor(model, &rng, type, kv, hidden),
                                            .tensor[ROLE_V] = tensor(model, &rng, type, kv, hidden),
                                            .tensor[ROLE_O] = tensor(model, &rng, type, hidden, hidden),
                                            .tensor[ROLE_FFN_NORM] = tensor(model, &rng, MODEL_F32, 1, hidden),
                                            .tensor[ROLE_GATE] = tensor(model, &rng, type, ffn, hidden),
                                            .tensor[ROLE_UP] = tensor(model, &rng, type, ffn, hidden),
                                            .tensor[ROLE_DOWN] = tensor(model, &rng, type, hidden, ffn)};
    for (size_t layer = 1; layer < model->desc.layers; layer++)
        model->layers[layer] = model->layers[0];
    model->desc.embedding = model->desc.output = tensor(model, &rng, type, vocab, hidden);
    model->desc.output_norm = tensor(model, &rng, MODEL_F32, 1, hidden);
    model->desc.tied = true;
    model->weights = (double)model->desc.layers * (double)hidden * (double)(2 * hidden + 2 * kv + 3 * ffn);
}

static void free_model(struct model *model)
{
    for (size_t i = 0; i < model->owned_count; i++)
        mem_free(model->owned[i]);
    mem_free(model->layers);
}

/* ── steps ───────────────────────────────────────────────────────────────────────────────────────────────────── */

struct driver {
    struct decoder *decoder;
    uint32_t per_slot;
    uint64_t step;
    uint32_t *ids;               /* [PROMPT_MAX] */
    uint32_t drawn[STREAMS_MAX]; /* the last step's */
};

/* Seconds that a step of `count` tokens for each of `streams` took. */
static double run_step(struct driver *driver, uint32_t streams, uint32_t position, uint32_t count)
{
    struct plan_row rows[STREAMS_MAX];
    uint32_t *blocks = mem_new_array(uint32_t, (size_t)streams * driver->per_slot);
    struct error error = {0};
    for (uint32_t s = 0; s < streams; s++) {
        rows[s] = (struct plan_row){.slot = s,
                                    .reset = position == 0,
                                    .position = position,
                                    .count = count,
                                    .ids = position == 0 ? driver->ids : &driver->drawn[s],
                                    .new_blocks = blocks + (size_t)s * driver->per_slot,
                                    .want_token = true};
        for (uint32_t b = (position + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS;
             b * DECODER_BLOCK_TOKENS < position + count; b++)
            blocks[(size_t)s * driver->per_slot + rows[s].new_blocks_count++] = s * driver->per_slot + b;
    }
    const struct plan plan = {
        .epoch = 1, .step = ++driver->step, .rows = rows, .rows_count = streams, .tokens = (size_t)streams * count};
    uint32_t out[STREAMS_MAX];
    struct plan_result result = {.ids = out};
    const uint64_t begin_ns = clock_mono_ns();
    if (decoder_run(driver->decoder, &plan, &result, &error) != STATUS_OK)
        die(&error);
    const double took_s = (double)(clock_mono_ns() - begin_ns) * 1e-9;
    memcpy(driver->drawn, out, streams * sizeof(*out));
    mem_free(blocks);
    return took_s;
}

static void open_driver(struct driver *driver, const struct model *model, const struct speed_options *options,
                        uint32_t streams, uint32_t context, uint32_t tokens_max)
{
    struct error error = {0};
    *driver =
        (struct driver){.per_slot = context / DECODER_BLOCK_TOKENS + 1, .ids = mem_new_array(uint32_t, PROMPT_MAX)};
    for (uint32_t i = 0; i < PROMPT_MAX; i++)
        driver->ids[i] = (i * 7919 + 13) % (uint32_t)options->vocab;
    const struct decoder_config config = {.desc = &model->desc,
                                          .device = options->device,
                                          .device_probed = &model->products,
                                          .kv_type = DECODER_KV_F16,
                                          .blocks = driver->per_slot * streams,
                                          .slots = streams,
                                          .tokens_max = tokens_max,
                                          .blocks_per_slot_max = driver->per_slot};
    if (decoder_open(&config, &driver->decoder, &error) != STATUS_OK)
        die(&error);
}

static void close_driver(struct driver *driver)
{
    decoder_close(driver->decoder);
    mem_free(driver->ids);
}

static void measure_prompt(const struct model *model, const struct speed_options *options, uint32_t tokens,
                           double peak_ops_per_s)
{
    struct driver driver;
    double best_s = 1e9;
    open_driver(&driver, model, options, 1, tokens, tokens);
    for (int run = 0; run < 4; run++) {
        const double took_s = run_step(&driver, 1, 0, tokens);
        best_s = run > 0 && took_s < best_s ? took_s : best_s;
    }
    printf("prompt=%u tokens_per_s=%.1f share_of_peak=%.3f\n", tokens, tokens / best_s,
           2 * model->weights * tokens / best_s / peak_ops_per_s);
    (void)fflush(stdout);
    close_driver(&driver);
}

static void measure_streams(const struct model *model, const struct speed_options *options, uint32_t streams,
                            double bytes_per_s)
{
    enum { BEHIND = 16 };
    struct driver driver;
    struct decoder_info info;
    double total_s = 0;
    open_driver(&driver, model, options, streams, BEHIND + (uint32_t)options->steps + 4, streams * BEHIND);
    decoder_info(driver.decoder, &info);
    (void)run_step(&driver, streams, 0, BEHIND);
    for (uint32_t step = 0; step < 3 + (uint32_t)options->steps; step++) {
        const double took_s = run_step(&driver, streams, BEHIND + step, 1);
        total_s += step < 3 ? 0 : took_s;
    }
    const double steps_per_s = (double)options->steps / total_s;
    printf("streams=%u tokens_per_s=%.1f share_of_bandwidth=%.3f\n", streams, steps_per_s * streams,
           steps_per_s * (double)info.weights_bytes / bytes_per_s);
    (void)fflush(stdout);
    close_driver(&driver);
}

/* A shape's weights are read again and again, so small ones come from the device's cache. */
static void tell_products(const struct device_products *products, double bytes_per_s, double ops_per_s)
{
    printf("rung=%s bf16_tflops=%.1f detail=\"%s\"\n", device_rung_name(products->rung), ops_per_s * 1e-12,
           products->why);
    for (size_t i = 0; i < products->shapes_count && products->rung != DEVICE_RUNG_EXACT; i++) {
        const struct device_shape *shape = &products->shapes[i];
        const double weights = (double)(shape->rows * shape->columns);
        for (size_t size = 0; size < DEVICE_SIZES; size++) {
            const double seconds = shape->seconds[size];
            if (seconds > 0 && (products->rung == DEVICE_RUNG_TUNED || size == DEVICE_SIZE_FIXED))
                printf("shape=%zux%zu tokens=%zu us=%.1f of_bandwidth=%.3f of_peak=%.3f\n", shape->rows, shape->columns,
                       device_size(size), seconds * 1e6, 2 * weights / seconds / bytes_per_s,
                       2 * weights * (double)device_size(size) / seconds / ops_per_s);
        }
    }
}

int main(int argc, char **argv)
{
    struct speed_options options = {0};
    struct error error = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "gpu_speed", argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    if (options.quick)
        options.layers = 1, options.hidden = options.ffn = options.vocab = 256, options.steps = 2;
    const struct device_ops *ops;
    unsigned index;
    void (*measure_peaks)(unsigned, struct cuda_peaks *) = NULL;
    struct cuda_peaks peaks;
    struct device_facts facts;
    if (device_find(options.device, 0, &ops, &index, &error) != STATUS_OK ||
        ops->facts(index, &facts, &error) != STATUS_OK ||
        device_symbol("shoal-cuda.so", CUDA_PEAKS_SYMBOL, (void **)&measure_peaks, &error) != STATUS_OK)
        die(&error);
    measure_peaks(index, &peaks);
    if (peaks.error[0] != '\0') {
        fprintf(stderr, "gpu_speed: %s\n", peaks.error);
        return 1;
    }
    struct model model;
    make_model(&model, &options);
    const bool integer = model_type_block((enum model_type)options.type) > 1;
    printf("device=%s gb_per_s=%.0f int8_tops=%.1f fp32_tflops=%.1f weights=%s parameters=%.2fe9\n", options.device,
           peaks.bytes_per_s * 1e-9, peaks.integer_ops_per_s * 1e-12, peaks.float_ops_per_s * 1e-12,
           model_type_name((enum model_type)options.type), model.weights * 1e-9);
    const struct decoder_config probed = {.desc = &model.desc,
                                          .device = options.device,
                                          .kv_type = DECODER_KV_F16,
                                          .slots = STREAMS_MAX,
                                          .tokens_max = options.quick ? STREAMS_MAX : PROMPT_MAX};
    uint64_t class_id = 0;
    if (probe_device(&probed, &model.products, &class_id, &error) != STATUS_OK)
        die(&error);
    if (device_is_fast(options.device))
        tell_products(&model.products, peaks.bytes_per_s, facts.half_ops_per_s);
    const double float_ops_per_s =
        model.products.rung == DEVICE_RUNG_EXACT ? peaks.float_ops_per_s : facts.half_ops_per_s;
    (void)fflush(stdout);
    static const uint32_t streams[] = {1, 32, 256}, prompts[] = {512, 4096};
    for (size_t i = 0; i < COUNT_OF(streams) - options.quick; i++)
        measure_streams(&model, &options, options.quick ? streams[i] / 16 + 1 : streams[i], peaks.bytes_per_s);
    for (size_t i = 0; i < COUNT_OF(prompts) - options.quick; i++)
        measure_prompt(&model, &options, options.quick ? 8 : prompts[i],
                       integer ? peaks.integer_ops_per_s : float_ops_per_s);
    free_model(&model);
    return 0;
}
