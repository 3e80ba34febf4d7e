/* gpu_equal: does a device give the CPU's bits? For every weight type and KV type, and for streams and prompts of every
 * size at which kernels change their tiling: the same steps on both, logits compared with ==. One line a type; exit
 * status 1 when any bit differs. */
#include <stdio.h>
#include <string.h>

#include "base/options/opts.h"
#include "tests/unit/worker/random_model.h"
#include "tests/unit/worker/runner.h"

struct equal_options {
    const char *device;
    bool quick;
};

static const struct opts_entry ENTRIES[] = {
    {"device", 0, OPTS_TEXT, offsetof(struct equal_options, device), "cuda", 0, 0, NULL, "NAME", "cuda, or cuda:N"},
    {"quick", 0, OPTS_FLAG, offsetof(struct equal_options, quick), NULL, 0, 0, NULL, NULL,
     "two types and the smallest sizes only"},
};
static const struct opts OPTS = {.usage = "gpu_equal [options]",
                                 .summary = "Compares a device's numbers with the CPU's, bit for bit.",
                                 .entries = ENTRIES,
                                 .entries_count = COUNT_OF(ENTRIES)};

enum { STREAMS_MAX = 64, PROMPT_MAX = 600, CONTEXT = PROMPT_MAX + 8 };

/* Streams that decode at once, and tokens of a prompt. */
static const uint32_t streams_counts[] = {1, 2, 3, 5, 8, 9, 16, 17, 32, 33, 64};
static const uint32_t prompt_counts[] = {1, 2, 7, 8, 15, 16, 17, 31, 33, 64, 65, 128, 255, 257, 512, 600};

struct side {
    struct runner runner;
    float *logits; /* [STREAMS_MAX][RANDOM_VOCAB] */
};

static struct side open_side(const struct model_desc *desc, const char *device, enum decoder_kv_type kv_type)
{
    const struct runner_options options = {.device = device,
                                           .kv_type = kv_type,
                                           .threads = 0,
                                           .ranks = 1,
                                           .stages = 1,
                                           .slots = STREAMS_MAX,
                                           .context = CONTEXT,
                                           .tokens_max = PROMPT_MAX};
    return (struct side){.runner = runner_open(desc, &options),
                         .logits = mem_new_array(float, (size_t)STREAMS_MAX *RANDOM_VOCAB)};
}

static void close_side(struct side *side)
{
    runner_close(&side->runner);
    mem_free(side->logits);
}

/* `count` new tokens for each of `streams` slots from `first` on. */
static void run_side(struct side *side, uint32_t first, uint32_t streams, uint32_t count, const uint32_t *ids)
{
    struct runner_row rows[STREAMS_MAX];
    for (uint32_t i = 0; i < streams; i++)
        rows[i] = (struct runner_row){
            .slot = first + i, .ids = ids + i, .count = count, .logits = side->logits + (size_t)i * RANDOM_VOCAB};
    runner_step(&side->runner, rows, streams);
}

struct count {
    unsigned compared, differ;
};

/* Both sides take the same step. */
static void compare(struct side sides[2], uint32_t first, uint32_t streams, uint32_t count, const uint32_t *ids,
                    struct count *out)
{
    run_side(&sides[0], first, streams, count, ids);
    run_side(&sides[1], first, streams, count, ids);
    for (uint32_t i = 0; i < streams; i++) {
        const size_t at = (size_t)i * RANDOM_VOCAB;
        const void *cpu = sides[0].logits + at, *device = sides[1].logits + at; /* bits, not numbers */
        out->differ += memcmp(cpu, device, RANDOM_VOCAB * sizeof(float)) != 0;
    }
    out->compared += streams;
}

/* Each prompt in a slot of its own, then a token for each of more and more streams. */
static struct count run_type(const char *name, enum model_type type, enum decoder_kv_type kv_type, bool quick)
{
    const enum model_type types[8] = {type, type, type, type, type, type, type, type};
    const bool has_wide_blocks = model_type_block(type) > 32; /* then attention's output must fill one, too */
    struct random_model *model =
        has_wide_blocks ? random_model_sized(11, types, false, false, (struct random_sizes){256, 512, 8, 4, 32})
                        : random_model_new(11, types, false, false);
    struct side sides[2] = {open_side(&model->desc, NULL, kv_type), open_side(&model->desc, name, kv_type)};
    struct count count = {0};
    uint32_t ids[PROMPT_MAX + STREAMS_MAX];
    struct rng rng;
    rng_init(&rng, 12);
    for (size_t i = 0; i < COUNT_OF(ids); i++)
        ids[i] = (uint32_t)(rng_u64(&rng) % RANDOM_VOCAB);
    for (uint32_t i = 0; i < (quick ? 5 : COUNT_OF(prompt_counts)); i++)
        compare(sides, i, 1, prompt_counts[i], ids, &count);
    for (size_t i = 0; i < (quick ? 3 : COUNT_OF(streams_counts)); i++)
        compare(sides, 0, streams_counts[i], 1, ids, &count);
    close_side(&sides[0]);
    close_side(&sides[1]);
    random_model_free(model);
    return count;
}

int main(int argc, char **argv)
{
    static const char *const kv_names[] = {"f32", "f16", "bf16", "int8"};
    struct equal_options options = {0};
    char **positional;
    size_t positional_count;
    unsigned differ = 0;
    int exit_code;
    if (!opts_take(&OPTS, "gpu_equal", argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    for (int type = 0; type < MODEL_TYPE_COUNT; type++) {
        for (int kv_type = 0; types_run_on_devices((enum model_type)type) && kv_type < (int)COUNT_OF(kv_names);
             kv_type++) {
            if (options.quick && ((type != MODEL_Q8_0 && type != MODEL_Q6_K) || kv_type != DECODER_KV_F16))
                continue;
            const struct count count =
                run_type(options.device, (enum model_type)type, (enum decoder_kv_type)kv_type, options.quick);
            printf("weights=%s kv=%s compared=%u differ=%u\n", model_type_name((enum model_type)type),
                   kv_names[kv_type], count.compared, count.differ);
            (void)fflush(stdout);
            differ += count.differ;
        }
    }
    return differ > 0;
}
