/* A device computes what the CPU does, bit for bit, in every layout, and KV blocks go from one to the other. The module
 * is the real one with a stand-in for the device below it (tests/support): what it can't show is that a real device
 * agrees; `shoal-engine --device cuda` asks that itself, each time that it starts (probe_device.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <dlfcn.h>
#include <stdlib.h>

#include "tests/support/fake_cuda.h"
#include "tests/unit/worker/random_model.h"
#include "tests/unit/worker/runner.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/compute/kvpool.h"

enum { CONTEXT = 320, STEPS = 5, STREAMS = 3 };

static const enum model_type mixed[8] = {MODEL_Q8_0, MODEL_F16,  MODEL_Q4_0, MODEL_BF16,
                                         MODEL_Q4_1, MODEL_Q8_0, MODEL_Q4_0, MODEL_F32};

static void draw_ids(struct rng *rng, uint32_t *ids, size_t count)
{
    for (size_t i = 0; i < count; i++)
        ids[i] = (uint32_t)(rng_u64(rng) % RANDOM_VOCAB);
}

/* Prompts in chunks that end anywhere, one over the first span's end, then tokens one by one. */
static void run_streams(const struct model_desc *desc, const struct runner_options *options, float *logits)
{
    static const uint32_t counts[STEPS][STREAMS] = {{37, 9, 0}, {100, 1, 1}, {127, 16, 40}, {1, 1, 1}, {1, 1, 7}};
    struct runner runner = runner_open(desc, options);
    struct rng rng;
    uint32_t ids[STREAMS][CONTEXT];
    rng_init(&rng, 5);
    for (size_t step = 0; step < STEPS; step++) {
        struct runner_row rows[STREAMS];
        size_t count = 0;
        for (uint32_t slot = 0; slot < STREAMS; slot++, logits += RANDOM_VOCAB) {
            if (counts[step][slot] == 0)
                continue;
            draw_ids(&rng, ids[slot], counts[step][slot]);
            rows[count++] =
                (struct runner_row){.slot = slot, .ids = ids[slot], .count = counts[step][slot], .logits = logits};
        }
        runner_step(&runner, rows, count);
    }
    runner_close(&runner);
}

/* From the case `first` on. The model is freed. */
static void check_layouts(struct random_model *model, size_t first)
{
    static const struct {
        enum decoder_kv_type kv_type;
        unsigned ranks, stages;
    } cases[] = {{DECODER_KV_F32, 1, 1}, {DECODER_KV_F16, 4, 1}, {DECODER_KV_INT8, 3, 1}, {DECODER_KV_BF16, 2, 2}};
    static float want[STEPS][STREAMS][RANDOM_VOCAB], got[STEPS][STREAMS][RANDOM_VOCAB];
    for (size_t i = first; i < COUNT_OF(cases); i++) {
        struct runner_options options = {.kv_type = cases[i].kv_type,
                                         .threads = 1,
                                         .ranks = 1,
                                         .stages = 1,
                                         .slots = STREAMS,
                                         .context = CONTEXT,
                                         .tokens_max = 200};
        run_streams(&model->desc, &options, &want[0][0][0]);
        options.device = "cuda";
        options.ranks = cases[i].ranks;
        options.stages = cases[i].stages;
        run_streams(&model->desc, &options, &got[0][0][0]);
        for (size_t step = 0; step < STEPS; step++) {
            for (size_t slot = 0; slot < STREAMS; slot++) {
                if (memcmp(want[step][slot], got[step][slot], sizeof(want[step][slot])) != 0)
                    fail_msg("%u x %u: step %zu, stream %zu", cases[i].ranks, cases[i].stages, step, slot);
            }
        }
    }
    random_model_free(model);
}

static void test_a_device_computes_the_same_in_every_layout(void **state)
{
    (void)state;
    check_layouts(random_model_new(3, mixed, false, true), 0);
}

/* Granite's, Phi's long rope, and Ministral's queries within the original context. */
static void set_constants(struct model_desc *desc)
{
    static const float factors[RANDOM_HEAD_DIM / 2] = {1, 1, 2, 3, 5, 8, 13, 21};
    desc->residual_scale = 0.22f;
    desc->logit_scale = 0.5f;
    desc->query_growth = 0.1f;
    desc->query_growth_tokens = 4096;
    desc->rope[MODEL_ROPE_GLOBAL] =
        (struct model_rope){.base = 1e4, .scaling = MODEL_ROPE_LONG, .original_context = 16, .attention_factor = 1.2};
    desc->rope_long_factors = factors;
}

/* Windows that end in the span before and in the same one; norms of heads and of blocks; what Gemma does besides. */
static void test_a_device_computes_what_families_do_otherwise(void **state)
{
    (void)state;
    static const size_t windows[RANDOM_LAYERS] = {60, 0, 5};
    struct random_model *model = random_model_new(3, mixed, false, true);
    random_model_set_windows(model, windows);
    random_model_norm_heads(model);
    random_model_norm_blocks(model);
    set_constants(&model->desc);
    check_layouts(model, 3);
}

/* ── sampling ────────────────────────────────────────────────────────────────────────────────────────────────── */

enum { DRAWS = 6, DRAW_STEPS = 4 };

/* Streams that feed on their own tokens. The last two need their logits: one has a mask, the other asks for them. */
static void draw_streams(const struct model_desc *desc, const char *device, unsigned ranks,
                         uint32_t tokens[DRAW_STEPS + 1][DRAWS], float *logits, struct fake_cuda *stand_in)
{
    static const struct plan_adjust adjusts[] = {{.id = 3, .bias = 9, .repetition = 1.3f},
                                                 {.id = 7, .bias = 8, .repetition = 1, .less = 0.5f}};
    static const struct plan_sampling sampling[DRAWS] = {
        {0, 0, 1, 0, 1, 0},       {1, 0, 1, 0, 2, 1}, {1.5f, 20, 0.9f, 0.01f, 3, 0},
        {0.8f, 0, 0.9f, 0, 4, 0}, {1, 0, 1, 0, 5, 0}, {1, 0, 1, 0, 6, 0}};
    const struct runner_options options = {
        .device = device, .threads = 1, .ranks = ranks, .stages = 1, .slots = DRAWS, .context = 16, .tokens_max = 16};
    struct runner runner = runner_open(desc, &options);
    uint32_t mask[(RANDOM_VOCAB + 31) / 32];
    stand_in->to_pinned_bytes = stand_in->to_pageable_bytes = 0; /* the probe is over */
    memset(mask, 0x11, sizeof mask);
    for (size_t step = 0; step < DRAW_STEPS; step++) {
        struct runner_row rows[DRAWS];
        for (uint32_t i = 0; i < DRAWS; i++)
            rows[i] = (struct runner_row){.slot = i,
                                          .ids = &tokens[step][i],
                                          .count = 1,
                                          .sampling = sampling[i],
                                          .adjusts = adjusts + i / 4,
                                          .adjusts_count = i % 2};
        rows[DRAWS - 2].mask = mask;
        rows[DRAWS - 1].logits = logits;
        runner_step(&runner, rows, DRAWS);
        for (size_t i = 0; i < DRAWS; i++)
            tokens[step + 1][i] = rows[i].token;
    }
    runner_close(&runner);
}

static void test_a_device_draws_the_same_tokens_and_keeps_its_logits(void **state)
{
    (void)state;
    void *module = dlopen(SHOAL_TEST_MODULES "/shoal-cuda.so", RTLD_NOW);
    struct fake_cuda *stand_in = module != NULL ? dlsym(module, "fake_cuda") : NULL;
    assert_non_null(stand_in);
    struct random_model *model = random_model_new(10, mixed, false, false);
    for (unsigned ranks = 1; ranks <= 2; ranks++) {
        uint32_t want[DRAW_STEPS + 1][DRAWS] = {{1, 2, 3, 4, 5, 6}}, got[DRAW_STEPS + 1][DRAWS] = {{1, 2, 3, 4, 5, 6}};
        float want_logits[RANDOM_VOCAB], got_logits[RANDOM_VOCAB];
        model->desc.logit_cap = ranks == 1 ? 0.0f : 3.0f;
        draw_streams(&model->desc, NULL, 1, want, want_logits, stand_in);
        draw_streams(&model->desc, "cuda", ranks, got, got_logits, stand_in);
        assert_memory_equal(want, got, sizeof(want));
        assert_memory_equal(want_logits, got_logits, sizeof(want_logits));
        assert_int_equal(stand_in->to_pinned_bytes, DRAW_STEPS * (DRAWS * sizeof(uint32_t) + 2 * sizeof(got_logits)));
        assert_int_equal(stand_in->to_pageable_bytes, 0);
    }
    random_model_free(model);
    (void)dlclose(module);
}

/* ── blocks that travel ──────────────────────────────────────────────────────────────────────────────────────── */

enum { PROMPT = 40, FULL = PROMPT / DECODER_BLOCK_TOKENS };

static struct decoder *open_decoder(const struct model_desc *desc, const char *device)
{
    const struct decoder_config config = {.desc = desc,
                                          .device = device,
                                          .threads = 1,
                                          .kv_type = DECODER_KV_F16,
                                          .blocks = 8,
                                          .slots = 2,
                                          .tokens_max = 64,
                                          .blocks_per_slot_max = 4};
    struct error error = {0};
    struct decoder *decoder = NULL;
    if (decoder_open(&config, &decoder, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return decoder;
}

/* Logits behind the prompt, of which `known` tokens are in the blocks already. */
static void run_prompt(struct decoder *decoder, uint64_t step, const uint32_t *ids, uint32_t known,
                       const uint32_t blocks[FULL + 1], float *logits)
{
    uint32_t drawn;
    const struct plan_row row = {.reset = true,
                                 .position = known,
                                 .count = PROMPT - known,
                                 .ids = ids + known,
                                 .new_blocks = blocks,
                                 .new_blocks_count = FULL + 1,
                                 .want_token = true};
    const struct plan plan = {.epoch = 1, .step = step, .rows = &row, .rows_count = 1, .tokens = row.count};
    struct plan_result result = {.ids = &drawn, .logits = &logits};
    struct error error;
    assert_int_equal(decoder_run(decoder, &plan, &result, &error), STATUS_OK);
}

static void test_blocks_go_both_ways(void **state)
{
    (void)state;
    struct random_model *model = random_model_new(4, mixed, false, false);
    struct decoder *cpu = open_decoder(&model->desc, NULL), *device = open_decoder(&model->desc, "cuda");
    const struct kvpool *here = decoder_pool(cpu), *there = decoder_pool(device);
    const uint32_t own[] = {0, 1, 2}, others[] = {5, 3, 4}, fetched[] = {7, 6, 4};
    float want[RANDOM_VOCAB], got[RANDOM_VOCAB];
    struct rng rng;
    rng_init(&rng, 6);
    for (uint64_t round = 0; round < 3; round++) { /* the blocks get new content each time */
        uint32_t ids[PROMPT];
        draw_ids(&rng, ids, PROMPT);
        run_prompt(cpu, round + 1, ids, 0, own, want);
        /* What the device computed is in its pool on the host, ready to be sealed and fetched. */
        run_prompt(device, 2 * round + 1, ids, 0, others, got);
        assert_memory_equal(want, got, sizeof(want));
        for (size_t i = 0; i < FULL; i++) {
            kvpool_await(there, others[i]);
            assert_memory_equal(kvpool_block(here, own[i]), kvpool_block(there, others[i]), here->block_bytes);
        }
        /* What came from elsewhere is read as if it had computed it. */
        for (size_t i = 0; i < FULL; i++) {
            memcpy(kvpool_block(there, fetched[i]), kvpool_block(here, own[i]), here->block_bytes);
            decoder_spread(device, fetched[i]);
        }
        memset(got, 0, sizeof(got));
        run_prompt(device, 2 * round + 2, ids, FULL * DECODER_BLOCK_TOKENS, fetched, got);
        assert_memory_equal(want, got, sizeof(want));
    }
    struct decoder_info cpu_info, device_info;
    decoder_info(cpu, &cpu_info);
    decoder_info(device, &device_info);
    assert_true(cpu_info.class_id == device_info.class_id);
    assert_memory_equal(cpu_info.layout_hash, device_info.layout_hash, sizeof(cpu_info.layout_hash));
    assert_string_equal(device_info.cpu_path, "cuda");
    decoder_close(cpu);
    decoder_close(device);
    random_model_free(model);
}

/* The step ends with a reason, at once, and no thread stays in a copy that would wait for the lost rank. */
static void test_a_lost_rank_ends_the_step(void **state)
{
    (void)state;
    void *module = dlopen(SHOAL_TEST_MODULES "/shoal-cuda.so", RTLD_NOW);
    struct fake_cuda *stand_in = module != NULL ? dlsym(module, "fake_cuda") : NULL;
    assert_non_null(stand_in);
    struct random_model *model = random_model_new(9, mixed, false, false);
    struct decoder_config config = {.desc = &model->desc,
                                    .device = "cuda",
                                    .threads = 1,
                                    .blocks = 8,
                                    .slots = 1,
                                    .tokens_max = 64,
                                    .blocks_per_slot_max = 4};
    const uint32_t ids[] = {1, 2, 3}, blocks[] = {0};
    struct error error = {0};
    struct ranks *ranks = NULL;
    uint32_t drawn;
    float logits[RANDOM_VOCAB], *logits_of_row = logits;
    const struct plan_row row = {
        .reset = true, .count = 3, .ids = ids, .new_blocks = blocks, .new_blocks_count = 1, .want_token = true};
    const struct plan plan = {.epoch = 1, .step = 1, .rows = &row, .rows_count = 1, .tokens = 3};
    struct plan_result result = {.ids = &drawn, .logits = &logits_of_row};
    assert_int_equal(ranks_open(&config, 2, 1, &ranks, &error), STATUS_OK);
    stand_in->lost = 1;
    assert_int_not_equal(ranks_run(ranks, &plan, &result, &error), STATUS_OK);
    assert_non_null(strstr(error.text, "the other ranks"));
    assert_int_equal(stand_in->held_up, 0);
    ranks_close(ranks);
    stand_in->lost = 0;
    random_model_free(model);
    (void)dlclose(module);
}

static void test_devices_that_are_not_there_are_refused_by_name(void **state)
{
    (void)state;
    static const char *const unknown[] = {"", "cud", "cuda:", "cuda:-1", "cuda:1x", "cuda:99999", "rocm"};
    const struct device_ops *ops;
    struct error error = {0};
    unsigned index;
    for (size_t i = 0; i < COUNT_OF(unknown); i++)
        assert_int_equal(device_find(unknown[i], 0, &ops, &index, &error), STATUS_INVALID);
    assert_int_equal(device_find("cuda:4", 2, &ops, &index, &error), STATUS_OK);
    assert_int_equal(index, 6);
    assert_int_equal(device_find("cuda:4,9,5", 2, &ops, &index, &error), STATUS_OK);
    assert_int_equal(index, 5);
    assert_int_equal(device_find("cuda:4,9", 2, &ops, &index, &error), STATUS_INVALID); /* none for it */
    assert_int_equal(device_find("cuda:1234", 0, &ops, &index, &error), STATUS_OK);
    assert_int_equal(index, 1234);
    uint64_t available, total;
    assert_int_equal(ops->memory(index, &available, &total, &error), STATUS_NOT_FOUND);
    assert_non_null(strstr(error.text, "1234"));
    struct random_model *model = random_model_new(4, mixed, false, false);
    const struct decoder_config config = {.desc = &model->desc,
                                          .device = "cuda:1234",
                                          .threads = 1,
                                          .blocks = 1,
                                          .slots = 1,
                                          .tokens_max = 1,
                                          .blocks_per_slot_max = 1};
    struct decoder *decoder;
    assert_int_not_equal(decoder_open(&config, &decoder, &error), STATUS_OK);
    assert_non_null(strstr(error.text, "1234"));
    random_model_free(model);
}

int main(void)
{
    if (setenv("SHOAL_MODULES", SHOAL_TEST_MODULES, 1) != 0)
        return 1;
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_devices_that_are_not_there_are_refused_by_name),
                                       cmocka_unit_test(test_blocks_go_both_ways),
                                       cmocka_unit_test(test_a_device_draws_the_same_tokens_and_keeps_its_logits),

                                       cmocka_unit_test(test_a_lost_rank_ends_the_step),
                                       cmocka_unit_test(test_a_device_computes_the_same_in_every_layout),
                                       cmocka_unit_test(test_a_device_computes_what_families_do_otherwise)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
