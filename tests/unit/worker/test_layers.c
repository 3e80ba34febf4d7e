/* The parts of a layer, beyond what test_families.c shows with floats: quantised experts give the same bits however the
 * work is dealt, and what can't compute a part refuses it by name. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/formats/adapter.h"
#include "tests/unit/worker/families.h"
#include "tests/unit/worker/random_model.h"
#include "tests/unit/worker/runner.h"

enum { EXPERTS = 12, USED = 3, EXPERT_FFN = 160, TOKENS = 230 };

/* The random model with experts in layers 1 and 2; the latter keeps its dense part. Every token goes to expert 7. */
struct routed {
    struct random_model *model;
    struct model_tensor stacks[2][3][EXPERTS];
};

static void routed_open(struct routed *routed, enum model_type gate, enum model_type down)
{
    static const enum model_type types[8] = {MODEL_F32, MODEL_F32, MODEL_F32, MODEL_F32, MODEL_Q8_0, MODEL_F16};
    struct random_model *model = routed->model = random_model_new(3, types, true, false);
    struct rng rng;
    rng_init(&rng, 4);
    model->desc.experts = (struct model_experts){.count = EXPERTS, .used = USED, .ffn = EXPERT_FFN, .normalised = true};
    for (size_t l = 1; l <= 2; l++) {
        struct model_tensor *tensor = model->layers[l].tensor;
        model->layers[l].routed = true;
        tensor[ROLE_ROUTER] = random_model_tensor(model, &rng, MODEL_F32, EXPERTS, RANDOM_HIDDEN);
        tensor[ROLE_CHOICE_BIAS] = random_model_vector(model, &rng, EXPERTS, 0);
        memcpy((uint8_t *)tensor[ROLE_CHOICE_BIAS].data + 7 * sizeof(float), &(float){9}, sizeof(float));
        for (size_t m = 0; m < 3; m++) {
            struct model_tensor *stack = routed->stacks[l - 1][m];
            for (size_t e = 0; e < EXPERTS; e++)
                stack[e] = m < 2 ? random_tensor(&rng, m == 0 ? gate : MODEL_Q4_0, EXPERT_FFN, RANDOM_HIDDEN)
                                 : random_tensor(&rng, down, RANDOM_HIDDEN, EXPERT_FFN);
            tensor[ROLE_EXPERT_GATE + m] = stack[0];
            tensor[ROLE_EXPERT_GATE + m].count = EXPERTS;
            tensor[ROLE_EXPERT_GATE + m].stack = stack;
        }
    }
    memset(&model->layers[1].tensor[ROLE_GATE], 0, 3 * sizeof(struct model_tensor));
}

static void routed_close(struct routed *routed)
{
    for (size_t i = 0; i < 2 * 3 * EXPERTS; i++)
        mem_free((void *)routed->stacks[i / EXPERTS / 3][i / EXPERTS % 3][i % EXPERTS].data);
    random_model_free(routed->model);
}

static void last_logits(const struct model_desc *desc, struct runner_options options, uint32_t chunk, float *logits)
{
    uint32_t ids[TOKENS];
    options.slots = 1;
    options.context = options.tokens_max = TOKENS;
    struct runner runner = runner_open(desc, &options);
    for (uint32_t i = 0; i < TOKENS; i++)
        ids[i] = i * i % (uint32_t)desc->vocab_size;
    for (uint32_t at = 0; at < TOKENS; at += chunk) {
        struct runner_row row = {
            .ids = ids + at, .count = MIN_OF(chunk, TOKENS - at), .logits = logits, .goes_on = at + chunk < TOKENS};
        runner_step(&runner, &row, 1);
    }
    runner_close(&runner);
}

static void test_quantised_experts_have_the_same_bits_however_they_are_dealt(void **state)
{
    (void)state;
    static const enum model_type types[][2] = {{MODEL_Q8_0, MODEL_Q5_1}, {MODEL_F16, MODEL_BF16}};
    static const struct {
        unsigned threads, ranks, stages;
        uint32_t chunk;
    } ways[] = {{1, 1, 1, TOKENS}, {2, 1, 1, TOKENS}, {5, 1, 1, TOKENS}, {2, 3, 1, TOKENS},
                {1, 6, 1, 50},     {2, 2, 3, 17},     {3, 1, 1, 7},      {2, 1, 1, 3}};
    for (size_t t = 0; t < COUNT_OF(types); t++) {
        struct routed routed;
        float want[RANDOM_VOCAB], got[RANDOM_VOCAB];
        routed_open(&routed, types[t][0], types[t][1]);
        last_logits(&routed.model->desc,
                    (struct runner_options){.cpu_path = "c", .threads = 1, .ranks = 1, .stages = 1}, 1, want);
        assert_true(isfinite(want[0]) && want[0] != want[1]);
        for (size_t i = 0; i < COUNT_OF(ways); i++) {
            const struct runner_options options = {
                .threads = ways[i].threads, .ranks = ways[i].ranks, .stages = ways[i].stages};
            last_logits(&routed.model->desc, options, ways[i].chunk, got);
            assert_memory_equal(got, want, sizeof want);
        }
        routed_close(&routed);
    }
}

static void test_heads_of_512_have_the_same_bits_on_every_path(void **state)
{
    (void)state;
    static const enum model_type types[8] = {MODEL_F32};
    struct random_model *model = random_model_new(5, types, true, false);
    struct model_tensor *tensor = model->layers[0].tensor;
    float want[RANDOM_VOCAB], got[RANDOM_VOCAB];
    struct rng rng;
    rng_init(&rng, 6);
    model->desc.layers = model->desc.kv_heads = 1;
    model->desc.q_heads = 2;
    model->desc.head_dim = model->desc.rope_dim = 512;
    tensor[ROLE_Q] = random_model_tensor(model, &rng, MODEL_Q8_0, 1024, RANDOM_HIDDEN);
    tensor[ROLE_K] = tensor[ROLE_V] = random_model_tensor(model, &rng, MODEL_Q8_0, 512, RANDOM_HIDDEN);
    tensor[ROLE_O] = random_model_tensor(model, &rng, MODEL_Q8_0, RANDOM_HIDDEN, 1024);
    last_logits(&model->desc, (struct runner_options){.cpu_path = "c", .threads = 1, .ranks = 1, .stages = 1}, 1, want);
    last_logits(&model->desc, (struct runner_options){.threads = 2, .ranks = 2, .stages = 1}, 100, got);
    assert_true(isfinite(want[0]));
    assert_memory_equal(got, want, sizeof want);
    random_model_free(model);
}

static struct model_desc *open_named(const char *name)
{
    return family_open(&(struct family){.name = name});
}

/* `words` NULL: it is not refused. */
static void assert_checked(const char *family, struct decoder_config config, const char *words)
{
    struct model_desc *desc = open_named(family);
    struct error error = {0};
    config.desc = desc;
    assert_int_equal(decoder_check(&config, &error), words != NULL ? STATUS_UNSUPPORTED : STATUS_OK);
    if (words != NULL && strstr(error.text, words) == NULL)
        fail_msg("%s: %s", family, error.text);
    model_close(desc);
}

static void ignore(void *context, const float *x, size_t tokens, size_t columns)
{
    (void)context, (void)x, (void)tokens, (void)columns;
}

static void test_parts_that_are_lacking_are_refused_by_name(void **state)
{
    (void)state;
    const struct decoder_config device = {.device = "cuda", .blocks_per_slot_max = 64};
    assert_checked("mixtral", device, "has experts, which --device cuda can't compute; use --engine vllm");
    assert_checked("mixtral", device, "`shoal model add REPOSITORY --engine vllm`");
    assert_checked("qwen35", device, "has recurrent layers");
    assert_checked("gemma4", device, "--engine vllm");
    assert_checked("granite", device, NULL);
    assert_checked("phi3-long", device, NULL);
    assert_checked("ministral3", device, "has queries scaled by position");
    assert_checked("gemma4", (struct decoder_config){.attention = DECODER_SPARSE}, "use --attention dense");
    assert_checked("gpt-oss", (struct decoder_config){.attention = DECODER_SPARSE}, NULL);
    assert_checked("mixtral", (struct decoder_config){.tap = {.input = ignore}}, "has experts, which calibration");
}

static void test_no_stage_ends_between_a_layer_and_its_readers(void **state)
{
    (void)state;
    struct model_desc *desc = open_named("gemma4");
    struct error error = {0};
    struct weights_slices slices;
    struct group group = {.ranks = 1, .stages = 1};
    for (; weights_slices(desc, &group, &slices, &error) == STATUS_OK; group.stages++) {
        for (unsigned stage = 0; stage < group.stages; stage++) {
            const struct group_slice layers = weights_layers(desc, group.stages, stage);
            for (size_t i = 0; i < layers.count; i++)
                assert_true(desc->layer[layers.first + i].kv_back <= i);
        }
    }
    assert_non_null(strstr(error.text, "share keys and values, so they need one stage"));
    model_close(desc);
}

static struct decoder_info info_of(const struct model_desc *desc, uint32_t context)
{
    const struct decoder_config config = {.desc = desc,
                                          .threads = 1,
                                          .blocks = 1,
                                          .slots = 1,
                                          .tokens_max = 1,
                                          .blocks_per_slot_max = context / DECODER_BLOCK_TOKENS};
    struct decoder *decoder;
    struct decoder_info info;
    assert_int_equal(decoder_open(&config, &decoder, NULL), STATUS_OK);
    decoder_info(decoder, &info);
    decoder_close(decoder);
    return info;
}

static void test_long_and_short_rope_share_no_blocks(void **state)
{
    (void)state;
    struct model_desc *desc = open_named("phi3-long");
    const uint32_t original = (uint32_t)desc->rope[MODEL_ROPE_GLOBAL].original_context;
    const struct decoder_info within = info_of(desc, original), beyond = info_of(desc, 2 * original),
                              far = info_of(desc, 4 * original);
    assert_memory_not_equal(within.layout_hash, beyond.layout_hash, sizeof within.layout_hash);
    assert_memory_equal(far.layout_hash, beyond.layout_hash, sizeof far.layout_hash);
    model_close(desc);
}

static void test_an_adapter_needs_the_matrices_that_it_adapts(void **state)
{
    (void)state;
    struct model_desc *desc = open_named("mixtral");
    static const uint8_t zeros[4096];
    struct adapter_module module = {.name = "self_attn.q_proj.weight",
                                    .a = {.data = zeros, .rows = 1, .columns = desc->hidden},
                                    .b = {.data = zeros, .rows = desc->q_heads * desc->head_dim, .columns = 1}};
    const struct adapter adapter = {.modules = &module, .modules_count = 1};
    struct error error = {0};
    assert_int_equal(adapter_check(&adapter, desc, &error), STATUS_OK);
    snprintf(module.name, sizeof module.name, "mlp.up_proj.weight");
    module.b.rows = desc->ffn;
    assert_int_equal(adapter_check(&adapter, desc, &error), STATUS_UNSUPPORTED);
    assert_non_null(strstr(error.text, "mlp.up_proj"));
    model_close(desc);
}

static void adapted_logits(const struct model_desc *desc, const struct adapter *adapter, float *logits)
{
    static const uint32_t ids[] = {3, 1, 4, 1, 5, 9, 2}, block = 0;
    const struct decoder_config config = {
        .desc = desc, .threads = 2, .blocks = 1, .slots = 1, .tokens_max = 16, .blocks_per_slot_max = 1};
    const struct plan_row row = {.reset = true,
                                 .count = COUNT_OF(ids),
                                 .ids = ids,
                                 .new_blocks = &block,
                                 .new_blocks_count = 1,
                                 .want_token = true,
                                 .adapter = adapter != NULL};
    const struct plan plan = {.epoch = 1, .step = 1, .rows = &row, .rows_count = 1, .tokens = row.count};
    struct plan_result result = {.ids = &(uint32_t){0}, .logits = &logits};
    struct decoder *decoder;
    assert_int_equal(decoder_open(&config, &decoder, NULL), STATUS_OK);
    assert_int_equal(decoder_adapt(decoder, 1, adapter, NULL), STATUS_OK);
    assert_int_equal(decoder_run(decoder, &plan, &result, NULL), STATUS_OK);
    decoder_close(decoder);
}

/* The adapter's A is one row of ones, so B is added to every column. */
static void test_an_adapter_changes_a_shared_expert_as_if_it_were_merged(void **state)
{
    (void)state;
    struct routed routed;
    struct rng rng;
    float ones[RANDOM_FFN], plain[RANDOM_VOCAB], adapted[RANDOM_VOCAB], merged[RANDOM_VOCAB];
    routed_open(&routed, MODEL_F16, MODEL_F16);
    rng_init(&rng, 8);
    for (size_t i = 0; i < RANDOM_FFN; i++)
        ones[i] = 1;
    struct model_desc *mixtral = open_named("mixtral");
    routed.model->desc.family = mixtral->family;
    model_close(mixtral);
    struct adapter_module module = {
        .layer = 2,
        .name = "mlp.shared_expert.down_proj.weight",
        .alpha = 1,
        .a = {.data = (const uint8_t *)ones, .type = MODEL_F32, .rows = 1, .columns = RANDOM_FFN},
        .b = random_model_tensor(routed.model, &rng, MODEL_F32, RANDOM_HIDDEN, 1)};
    adapted_logits(&routed.model->desc, NULL, plain);
    adapted_logits(&routed.model->desc, &(struct adapter){.modules = &module, .modules_count = 1}, adapted);
    float *down = (float *)(void *)routed.model->layers[2].tensor[ROLE_DOWN].data;
    for (size_t i = 0; i < (size_t)RANDOM_HIDDEN * RANDOM_FFN; i++)
        down[i] += ((const float *)(const void *)module.b.data)[i / RANDOM_FFN];
    adapted_logits(&routed.model->desc, NULL, merged);
    for (size_t i = 0; i < RANDOM_VOCAB; i++)
        assert_true(fabsf(adapted[i] - merged[i]) < 1e-3F);
    assert_true(fabsf(adapted[0] - plain[0]) > 1e-2F);
    routed_close(&routed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_quantised_experts_have_the_same_bits_however_they_are_dealt),
        cmocka_unit_test(test_heads_of_512_have_the_same_bits_on_every_path),
        cmocka_unit_test(test_an_adapter_changes_a_shared_expert_as_if_it_were_merged),
        cmocka_unit_test(test_parts_that_are_lacking_are_refused_by_name),
        cmocka_unit_test(test_no_stage_ends_between_a_layer_and_its_readers),
        cmocka_unit_test(test_long_and_short_rope_share_no_blocks),
        cmocka_unit_test(test_an_adapter_needs_the_matrices_that_it_adapts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
