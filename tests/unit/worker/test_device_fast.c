/* A device that computes wrongly never serves, and tensor cores serve only where a row's bits don't depend on its batch. The
 * module is the real one; the device and cuBLASLt are stand-ins (tests/support), each of which can be told to misbehave. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <dlfcn.h>
#include <math.h>
#include <stdlib.h>

#include "tests/support/device_tensor.h"
#include "tests/support/fake_cuda.h"
#include "tests/unit/worker/random_model.h"
#include "tests/unit/worker/runner.h"
#include "worker/engine/compute/decoder/probe_device.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/engine_state.h"

enum { CPU_CLASS = 1 };

static const enum model_type halves[8] = {MODEL_BF16, MODEL_F16, MODEL_Q8_0, MODEL_BF16,
                                          MODEL_F16,  MODEL_F16, MODEL_Q8_0, MODEL_BF16};
static struct fake_cuda *stand_in;
static struct tensor_rounding *rounding;
static struct random_model *model;
static struct device_products products;

static int open_all(void **state)
{
    (void)state;
    void *module = dlopen(SHOAL_TEST_MODULES "/shoal-cuda.so", RTLD_NOW);
    stand_in = module != NULL ? dlsym(module, "fake_cuda") : NULL;
    rounding = module != NULL ? dlsym(module, "tensor_rounding") : NULL;
    model = random_model_new(3, halves, true, true);
    model->desc.layers = 2;
    model->layers[0].window = model->layers[1].window = 32; /* keeps long prompts cheap */
    return stand_in == NULL || setenv("SHOAL_MODULES", SHOAL_TEST_MODULES, 1) != 0;
}

static int close_all(void **state)
{
    (void)state;
    random_model_free(model);
    return 0;
}

static int behave(void **state)
{
    (void)state;
    stand_in->wrong_factor = 0;
    stand_in->wrong_device = stand_in->processors = stand_in->gathers_garble = 0;
    *rounding = (struct tensor_rounding)TENSOR_H100;
    return unsetenv("FAKE_CUBLASLT") != 0 || stand_in->allocated != 0;
}

static void set_mood(const char *mood)
{
    assert_int_equal(setenv("FAKE_CUBLASLT", mood, 1), 0);
}

static enum status probe(const char *device, uint64_t *class_id, struct error *error)
{
    const struct decoder_config config = {.desc = &model->desc, .device = device, .threads = 1};
    *class_id = CPU_CLASS;
    return probe_device(&config, &products, class_id, error);
}

static uint64_t class_of(const char *device)
{
    struct error error = {0};
    uint64_t class_id;
    if (probe(device, &class_id, &error) != STATUS_OK) {
        fail_msg("%s", error.text);
    }
    return class_id;
}

static void assert_says(const char *text, const char *words)
{
    if (strstr(text, words) == NULL) {
        fail_msg("'%s' lacks '%s'", text, words);
    }
}

/* ---- the probe ---- */

static void a_wrong_device_is_refused(void **state)
{
    (void)state;
    static const struct {
        float factor;
        const char *words;
    } faults[] = {{NAN, "device 0 computes wrongly: its logits"}, {1.5F, "differ from the CPU's by"}};
    for (size_t i = 0; i < COUNT_OF(faults); i++) {
        struct error error = {0};
        uint64_t class_id;
        stand_in->wrong_factor = faults[i].factor;
        assert_int_equal(probe("cuda", &class_id, &error), STATUS_CONFLICT);
        assert_says(error.text, faults[i].words);
    }
}

static void a_device_that_rounds_otherwise_has_its_own_class(void **state)
{
    (void)state;
    assert_true(class_of("cuda") == CPU_CLASS);
    stand_in->wrong_factor = 1 + 0x1p-22F;
    assert_true(class_of("cuda") != CPU_CLASS);
}

static void every_rank_probes_its_own_device(void **state)
{
    (void)state;
    const struct decoder_config config = {.desc = &model->desc,
                                          .device = "cuda",
                                          .threads = 1,
                                          .blocks = 1,
                                          .slots = 1,
                                          .tokens_max = 1,
                                          .blocks_per_slot_max = 1};
    struct error error = {0};
    struct ranks *ranks;
    stand_in->wrong_device = 1;
    stand_in->wrong_factor = -1;
    assert_int_equal(ranks_open(&config, 2, 1, &ranks, &error), STATUS_CONFLICT);
    assert_says(error.text, "device 1 computes wrongly");
}

static void ranks_whose_gathers_are_wrong_are_refused(void **state)
{
    (void)state;
    products = (struct device_products){0};
    const struct decoder_config config = {.desc = &model->desc,
                                          .device = "cuda",
                                          .device_probed = &products,
                                          .threads = 1,
                                          .blocks = 1,
                                          .slots = 1,
                                          .tokens_max = 2,
                                          .blocks_per_slot_max = 1};
    struct error error = {0};
    struct ranks *ranks;
    stand_in->gathers_garble = 1;
    assert_int_equal(ranks_open(&config, 2, 1, &ranks, &error), STATUS_IO);
    assert_says(error.text, "wrong data from rank 1");
}

static struct random_model *model_of(enum model_type type, struct random_sizes sizes)
{
    const enum model_type types[8] = {type, type, type, type, type, type, type, type};
    return random_model_sized(4, types, true, true, sizes);
}

/* With quantised weights, attention is all that cuda-fast changes. */
static void attention_on_broken_tensor_cores_falls_back(void **state)
{
    (void)state;
    struct random_model *small = model_of(MODEL_Q8_0, (struct random_sizes){32, 32, 1, 1, 64});
    const struct decoder_config config = {
        .desc = &small->desc, .device = "cuda-fast", .kv_type = DECODER_KV_F16, .threads = 1};
    uint64_t sound = CPU_CLASS, broken = CPU_CLASS;
    assert_int_equal(probe_device(&config, &products, &sound, NULL), STATUS_OK);
    assert_string_equal(products.warning.text, "");
    assert_true(products.tensor_attention && sound != CPU_CLASS);
    rounding->bits = 0;
    assert_int_equal(probe_device(&config, &products, &broken, NULL), STATUS_OK);
    assert_says(products.warning.text, "exact attention: on tensor cores, its logits differ");
    assert_true(!products.tensor_attention && broken == CPU_CLASS);
    random_model_free(small);
}

/* ---- the rungs ---- */

static void each_mood_ends_on_its_rung(void **state)
{
    (void)state;
    static const struct {
        const char *mood;
        enum device_rung rung;
        const char *why;
    } cases[] = {{"honest", DEVICE_RUNG_TUNED, ""},
                 {"batch", DEVICE_RUNG_FIXED, "same bits at every batch size"},
                 {"narrow", DEVICE_RUNG_FIXED, "same bits at every batch size"},
                 {"place", DEVICE_RUNG_EXACT, "its place in the batch, for BF16 weights of 32 x 96"},
                 {"wrong", DEVICE_RUNG_EXACT, "results are wrong"},
                 {"coarse", DEVICE_RUNG_EXACT, "results are wrong"},
                 {"nan", DEVICE_RUNG_EXACT, "results are wrong"},
                 {"split", DEVICE_RUNG_EXACT, "no algorithm"},
                 {"none", DEVICE_RUNG_EXACT, "no algorithm"},
                 {"no-device", DEVICE_RUNG_EXACT, "not initialized"}};
    const struct device_ops *ops;
    unsigned index;
    assert_int_equal(device_find("cuda-fast", 0, &ops, &index, NULL), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        products = (struct device_products){
            .shapes_count = 2,
            .shapes = {{MODEL_BF16, .rows = 32, .columns = 96}, {MODEL_F16, .rows = 48, .columns = 40}}};
        set_mood(cases[i].mood);
        assert_int_equal(ops->choose(index, &products, NULL), STATUS_OK);
        assert_string_equal(device_rung_name(products.rung), device_rung_name(cases[i].rung));
        assert_says(products.why, cases[i].why);
    }
    set_mood("honest");
    products = (struct device_products){.shapes_count = 1, .shapes = {{MODEL_F16, .rows = 16, .columns = 20}}};
    assert_int_equal(ops->choose(index, &products, NULL), STATUS_OK);
    assert_int_equal(products.rung, DEVICE_RUNG_EXACT);
}

static void a_library_that_fails_only_in_a_model_is_refused(void **state)
{
    (void)state;
    struct error error = {0};
    uint64_t class_id;
    set_mood("late");
    assert_int_equal(probe("cuda-fast", &class_id, &error), STATUS_CONFLICT);
    assert_says(error.text, "wrongly on tensor cores");
    set_mood("refuses");
    assert_int_equal(probe("cuda-fast", &class_id, &error), STATUS_IO);
    assert_says(error.text, "a product of cuBLASLt");
}

static void only_like_devices_share_a_class(void **state)
{
    (void)state;
    const uint64_t first = class_of("cuda-fast");
    assert_true(first != CPU_CLASS);
    set_mood("none");
    assert_true(class_of("cuda-fast") == CPU_CLASS);
    set_mood("batch"); /* the upper two rungs have the same bits */
    assert_true(class_of("cuda-fast:3") == first);
    stand_in->processors = 2;
    assert_true(class_of("cuda-fast") != first);
    stand_in->processors = 0;
    set_mood("version");
    assert_true(class_of("cuda-fast") != first);
}

/* ---- serving ---- */

enum { PROMPT = 20, OTHERS = DEVICE_SIZE_MAX - 8 /* with the prompt, more than the largest size */ };

/* Logits after a prompt that comes in chunks of `chunk` tokens, the first of them after `others` of another stream. */
static void run_prompt(struct runner *runner, uint32_t slot, uint32_t chunk, uint32_t others, float *logits)
{
    static uint32_t ids[OTHERS];
    for (uint32_t i = 0; i < OTHERS; i++) {
        ids[i] = (i * 31 + 5) % RANDOM_VOCAB;
    }
    for (uint32_t done = 0; done < PROMPT; done += chunk) {
        struct runner_row rows[] = {{.slot = slot + 1, .ids = ids, .count = others},
                                    {.slot = slot, .ids = ids + 7 + done, .count = chunk, .logits = logits}};
        const bool is_alone = done > 0 || others == 0;
        runner_step(runner, rows + is_alone, 2 - is_alone);
    }
}

static void logits_dont_depend_on_batch_rung_or_layout(void **state)
{
    (void)state;
    static const struct {
        const char *mood;
        unsigned ranks, stages;
        uint32_t others;
    } cases[] = {{"honest", 1, 1, OTHERS}, {"batch", 1, 1, 150}, {"honest", 2, 1, 30}};
    struct runner_options options = {
        .threads = 1, .ranks = 1, .stages = 1, .slots = 3, .context = OTHERS, .tokens_max = OTHERS + PROMPT};
    float cpu[RANDOM_VOCAB], first[RANDOM_VOCAB], alone[RANDOM_VOCAB], crowded[RANDOM_VOCAB];
    struct runner runner = runner_open(&model->desc, &options);
    run_prompt(&runner, 0, PROMPT, 0, cpu);
    runner_close(&runner);
    options.device = "cuda-fast";
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        set_mood(cases[i].mood);
        options.ranks = cases[i].ranks;
        options.stages = cases[i].stages;
        options.tokens_max = cases[i].others + PROMPT;
        runner = runner_open(&model->desc, &options);
        run_prompt(&runner, 0, PROMPT / 4, 0, i == 0 ? first : alone);
        run_prompt(&runner, 1, PROMPT, cases[i].others, crowded);
        runner_close(&runner);
        assert_memory_equal(first, crowded, sizeof(first));
        assert_memory_equal(first, i == 0 ? first : alone, sizeof(first));
    }
    double apart = 0, length = 0;
    for (size_t i = 0; i < RANDOM_VOCAB; i++) {
        apart += pow(first[i] - cpu[i], 2);
        length += pow(cpu[i], 2);
    }
    assert_true(apart > 0 && sqrt(apart / length) < 0.1);
}

struct step_cost {
    unsigned long calls, gathered_bytes; /* of a rank */
    float logits[2][RANDOM_VOCAB];
};

/* Of a step with a prompt and a decoding row whose spans are split. That row's context is the pool's zeros. */
static struct step_cost cost_of(struct model_desc desc, size_t layers, unsigned ranks)
{
    static const uint32_t ids[] = {5, 6, 7};
    const struct runner_options options = {.device = "cuda-fast",
                                           .device_probed = &products,
                                           .kv_type = DECODER_KV_F16,
                                           .threads = 1,
                                           .ranks = ranks,
                                           .stages = 1,
                                           .slots = 2,
                                           .context = 272,
                                           .tokens_max = 4};
    struct step_cost cost;
    struct runner_row rows[] = {{.slot = 0, .ids = ids, .count = 3, .logits = cost.logits[0]},
                                {.slot = 1, .ids = ids, .count = 1, .logits = cost.logits[1]}};
    desc.layers = layers;
    struct runner runner = runner_open(&desc, &options);
    runner_step(&runner, &rows[1], 1);
    runner.position[1] = BACKEND_SPAN;
    stand_in->calls = stand_in->gathered_bytes = 0;
    runner_step(&runner, rows, 2);
    runner_close(&runner);
    cost.calls = stand_in->calls / ranks;
    cost.gathered_bytes = stand_in->gathered_bytes / ranks;
    return cost;
}

/* The model has Llama 3's proportions. The probe would take long, so the shapes of both layouts are listed here. */
static void a_layer_takes_few_calls_and_gathers_few_bytes(void **state)
{
    (void)state;
    enum { HIDDEN = 512, FFN = 1792 };
    static const size_t shapes[][2] = {{640, HIDDEN}, {HIDDEN, HIDDEN}, {3584, HIDDEN}, {HIDDEN, FFN}, {112, HIDDEN},
                                       {192, HIDDEN}, {64, HIDDEN},     {448, HIDDEN},  {64, FFN},     {16, HIDDEN}};
    struct random_model *llama = model_of(MODEL_BF16, (struct random_sizes){HIDDEN, FFN, 8, 1, 64});
    const struct device_ops *ops;
    unsigned index;
    products = (struct device_products){.shapes_count = 1, .shapes = {{MODEL_BF16, 16, 16, .tokens_max = 4}}};
    assert_int_equal(device_find("cuda-fast", 0, &ops, &index, NULL), STATUS_OK);
    assert_int_equal(ops->choose(index, &products, NULL), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(shapes); i++) { /* the stand-in's algorithms take any shape */
        struct device_shape *shape = &products.shapes[products.shapes_count++];
        *shape = products.shapes[0];
        shape->rows = shapes[i][0];
        shape->columns = shapes[i][1];
    }
    products.tensor_attention = true;
    const struct step_cost one[] = {cost_of(llama->desc, 1, 1), cost_of(llama->desc, 2, 1)};
    const struct step_cost eight[] = {cost_of(llama->desc, 1, 8), cost_of(llama->desc, 2, 8)};
    assert_int_equal(one[1].calls - one[0].calls, 11);
    assert_int_equal(eight[1].calls - eight[0].calls, 19);
    assert_int_equal(eight[1].gathered_bytes - eight[0].gathered_bytes, 17 * 4 * HIDDEN);
    assert_memory_equal(one[1].logits, eight[1].logits, sizeof(one[1].logits));
    random_model_free(llama);
}

static struct engine_sizes sizes_of(struct engine_config config)
{
    struct decoder_config decoder = {.desc = &model->desc, .device = config.device, .threads = 1};
    struct engine_sizes sizes;
    config.desc = &model->desc;
    assert_int_equal(engine_choose_sizes(&config, &decoder, &sizes, NULL), STATUS_OK);
    return sizes;
}

static void defaults_come_from_the_device(void **state)
{
    (void)state;
    const struct engine_sizes cpu = sizes_of((struct engine_config){0});
    stand_in->processors = 132;
    const struct engine_sizes one = sizes_of((struct engine_config){.device = "cuda"});
    const struct engine_sizes asked = sizes_of(
        (struct engine_config){.device = "cuda", .streams_max = 5, .step_tokens_max = 100, .context_tokens = 64});
    assert_true(cpu.slots == 64 && cpu.step_tokens == 512);
    assert_true(one.slots == 256 && one.step_tokens == 2048 && one.blocks > cpu.blocks);
    assert_true(asked.slots == 5 && asked.step_tokens == 100 && asked.blocks == 5 * 64 / DECODER_BLOCK_TOKENS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_wrong_device_is_refused, behave),
        cmocka_unit_test_teardown(a_device_that_rounds_otherwise_has_its_own_class, behave),
        cmocka_unit_test_teardown(every_rank_probes_its_own_device, behave),
        cmocka_unit_test_teardown(ranks_whose_gathers_are_wrong_are_refused, behave),
        cmocka_unit_test_teardown(attention_on_broken_tensor_cores_falls_back, behave),
        cmocka_unit_test_teardown(a_layer_takes_few_calls_and_gathers_few_bytes, behave),
        cmocka_unit_test_teardown(each_mood_ends_on_its_rung, behave),
        cmocka_unit_test_teardown(a_library_that_fails_only_in_a_model_is_refused, behave),
        cmocka_unit_test_teardown(only_like_devices_share_a_class, behave),
        cmocka_unit_test_teardown(logits_dont_depend_on_batch_rung_or_layout, behave),
        cmocka_unit_test_teardown(defaults_come_from_the_device, behave)};
    return cmocka_run_group_tests_name("worker.device_fast", tests, open_all, close_all);
}
