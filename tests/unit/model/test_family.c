/* What a family's row and a folder's config.json say together: windows, rotations, and what the file leaves out. */
#include "tests/unit/model/support.h"

#include "model/family.h"
#include "model/formats/config.h"
#include "model/owner.h"

static enum status read_text(const char *text, struct model_desc **out, struct error *error)
{
    static const struct model_options options = {0};
    struct json *config;
    assert_int_equal(json_parse(bytes_of_text(text), &config, error), STATUS_OK);
    *out = desc_new();
    enum status status = config_read(config, &options, *out, error);
    json_free(config);
    if (status != STATUS_OK)
        model_close(*out);
    return status;
}

/* A configuration of `type` with two layers and these further entries. */
static enum status read_as(const char *type, const char *entries, struct model_desc **out, struct error *error)
{
    char text[1024];
    const struct family *family = family_of_folder(type);
    assert_non_null(family);
    snprintf(text, sizeof text,
             "{\"model_type\": \"%s\", \"architectures\": [\"%s\"], \"hidden_size\": 128, \"intermediate_size\": 64, "
             "\"num_hidden_layers\": 2, \"num_attention_heads\": 32, \"vocab_size\": 12, "
             "\"max_position_embeddings\": 64%s%s}",
             type, family->hf_class, entries[0] != '\0' ? ", " : "", entries);
    return read_text(text, out, error);
}

static struct model_desc *reads_as(const char *type, const char *entries)
{
    struct model_desc *desc;
    struct error error = {0};
    if (read_as(type, entries, &desc, &error) != STATUS_OK)
        fail_msg("%s with %s: %s", type, entries, error.text);
    return desc;
}

static void layers_have_the_familys_windows(void **state)
{
    (void)state;
    static const struct {
        const char *type, *entries;
        size_t windows[2];
    } rows[] = {
        {"llama", "\"sliding_window\": 7", {0, 0}},
        {"llama", "\"sliding_window\": 7, \"layer_types\": [\"sliding_attention\", \"full_attention\"]", {7, 0}},
        {"mistral", "", {4096, 4096}},
        {"mistral", "\"sliding_window\": null", {0, 0}},
        {"mistral", "\"sliding_window\": 7", {7, 7}},
        {"mistral", "\"sliding_window\": 7, \"layer_types\": [\"full_attention\", \"sliding_attention\"]", {0, 7}},
        {"qwen2", "\"sliding_window\": 7", {0, 0}},
        {"qwen2", "\"sliding_window\": 7, \"use_sliding_window\": true", {0, 0}},
        {"qwen3", "\"sliding_window\": 7, \"use_sliding_window\": true, \"max_window_layers\": 1", {0, 7}},
        {"gemma3_text", "", {4096, 4096}},
        {"gemma3_text", "\"sliding_window\": 512, \"sliding_window_pattern\": 2", {512, 0}},
        {"gemma3_text", "\"layer_types\": [\"full_attention\", \"sliding_attention\"]", {0, 4096}},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc = reads_as(rows[i].type, rows[i].entries);
        for (size_t l = 0; l < 2; l++) {
            if (desc->layer[l].window != rows[i].windows[l])
                fail_msg("%s with %s: layer %zu has a window of %zu", rows[i].type, rows[i].entries, l,
                         desc->layer[l].window);
        }
        model_close(desc);
    }
}

static void what_nobody_runs_is_refused(void **state)
{
    (void)state;
    static const struct {
        const char *entries, *says;
    } rows[] = {
        {"\"layer_types\": [\"full_attention\"]", "layer_types is not a list of 2 types"},
        {"\"layer_types\": [\"full_attention\", \"linear_attention\"]",
         "linear_attention, which shoal doesn't support"},
        {"\"layer_types\": [\"full_attention\", \"sliding_attention\"]", "sliding_window is not a valid size"},
        {"\"sliding_window\": -1", "sliding_window is not a valid size"},
        {"\"hidden_act\": \"relu\"", "hidden_act"},
        {"\"attn_logit_softcapping\": 50.0", "attn_logit_softcapping"},
        {"\"use_bidirectional_attention\": true", "use_bidirectional_attention"},
        {"\"final_logit_softcapping\": -30.0", "logits capped at -30"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc;
        struct error error = {0};
        if (read_as("llama", rows[i].entries, &desc, &error) == STATUS_OK || strstr(error.text, rows[i].says) == NULL)
            fail_msg("%s: %s", rows[i].entries, error.text);
    }
}

static void missing_sizes_are_the_familys(void **state)
{
    (void)state;
    static const struct {
        const char *type, *entries;
        size_t kv_heads, head_dim;
    } rows[] = {
        {"llama", "", 32, 4},        {"mistral", "", 8, 4},
        {"qwen2", "", 32, 4},        {"qwen2", "\"num_key_value_heads\": null", 32, 4},
        {"qwen3", "", 32, 128},      {"qwen3", "\"num_key_value_heads\": 4, \"head_dim\": 64", 4, 64},
        {"gemma3_text", "", 4, 256},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc = reads_as(rows[i].type, rows[i].entries);
        if (desc->kv_heads != rows[i].kv_heads || desc->head_dim != rows[i].head_dim)
            fail_msg("%s with %s: %zu key-value heads of %zu", rows[i].type, rows[i].entries, desc->kv_heads,
                     desc->head_dim);
        model_close(desc);
    }
}

/* In each of the forms in which configurations have said it. */
static void rotations(void **state)
{
    (void)state;
    static const char *const forms[] = {
        "\"rope_theta\": 5000, \"rope_scaling\": {\"rope_type\": \"linear\", \"factor\": 4}, "
        "\"rope_local_base_freq\": 300",
        "\"rope_theta\": 5000.0, \"rope_scaling\": {\"type\": \"linear\", \"factor\": 4.0}, "
        "\"rope_local_base_freq\": 300.0",
        "\"rope_parameters\": {\"full_attention\": {\"rope_theta\": 5000, \"rope_type\": \"linear\", \"factor\": 4}, "
        "\"sliding_attention\": {\"rope_theta\": 300, \"rope_type\": \"default\"}}",
    };
    for (size_t i = 0; i < COUNT_OF(forms); i++) {
        struct model_desc *desc = reads_as("gemma3_text", forms[i]);
        assert_true(desc->rope[MODEL_ROPE_GLOBAL].base == 5000);
        assert_int_equal(desc->rope[MODEL_ROPE_GLOBAL].scaling, MODEL_ROPE_LINEAR);
        assert_true(desc->rope[MODEL_ROPE_GLOBAL].factor == 4);
        assert_true(desc->rope[MODEL_ROPE_LOCAL].base == 300);
        assert_int_equal(desc->rope[MODEL_ROPE_LOCAL].scaling, MODEL_ROPE_NONE);
        assert_int_equal(desc->layer[0].rope, MODEL_ROPE_LOCAL);
        model_close(desc);
    }
    struct model_desc *desc =
        reads_as("qwen2", "\"rope_parameters\": {\"rope_theta\": 5000, \"rope_type\": \"default\"}");
    assert_true(desc->rope[MODEL_ROPE_GLOBAL].base == 5000);
    assert_true(desc->rope[MODEL_ROPE_LOCAL].base == 0);
    model_close(desc);
}

/* Gemma 3 4B as it is published: most of it is left out. */
static void the_text_part_of_a_model_that_sees(void **state)
{
    (void)state;
    static const char text[] =
        "{\"architectures\": [\"Gemma3ForConditionalGeneration\"], \"eos_token_id\": [1, 106], "
        "\"model_type\": \"gemma3\", \"text_config\": {\"hidden_size\": 2560, \"intermediate_size\": 10240, "
        "\"model_type\": \"gemma3_text\", \"num_hidden_layers\": 34, \"rope_scaling\": {\"factor\": 8.0, "
        "\"rope_type\": \"linear\"}, \"sliding_window\": 1024}, \"vision_config\": {\"hidden_size\": 1152}}";
    struct model_desc *desc;
    struct error error = {0};
    if (read_text(text, &desc, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    const size_t sizes[] = {desc->layers,   desc->hidden,     desc->q_heads,        desc->kv_heads,
                            desc->head_dim, desc->vocab_size, desc->context_tokens, desc->eos_count};
    static const size_t wanted[] = {34, 2560, 8, 4, 256, 262208, 131072, 2};
    assert_memory_equal(sizes, wanted, sizeof wanted);
    assert_true(desc->tied);
    assert_true(desc->rope[MODEL_ROPE_GLOBAL].base == 1e6 && desc->rope[MODEL_ROPE_GLOBAL].factor == 8);
    assert_true(desc->rope[MODEL_ROPE_LOCAL].base == 1e4);
    for (size_t l = 0; l < desc->layers; l++)
        assert_int_equal(desc->layer[l].window, (l + 1) % 6 == 0 ? 0 : 1024);
    model_close(desc);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(layers_have_the_familys_windows),    cmocka_unit_test(what_nobody_runs_is_refused),
        cmocka_unit_test(missing_sizes_are_the_familys),      cmocka_unit_test(rotations),
        cmocka_unit_test(the_text_part_of_a_model_that_sees),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
