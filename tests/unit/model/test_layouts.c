/* Folders whose tensors are fused, stacked or transposed, and whose layers differ: what the description says of them, and
 * what becomes of a configuration that doesn't match. That they compute rightly is unit.worker.families' matter. */
#include "tests/unit/model/support.h"

#include <ctype.h>

#include "base/file.h"
#include "model/features.h"
#include "model/roles.h"
#include "model/view.h"

#define FAMILIES "tests/unit/worker/families/"

/* A copy of a tiny model whose config.json can be changed. */
struct copy {
    struct folder folder;
    struct buf config;
};

static void copy_make(struct copy *copy, const char *family)
{
    char path[128];
    struct buf weights;
    folder_make(&copy->folder);
    buf_init(&weights, 1 << 22);
    buf_init(&copy->config, 1 << 16);
    snprintf(path, sizeof path, FAMILIES "%s/model.safetensors", family);
    assert_int_equal(file_read(path, 1 << 22, &weights, NULL), STATUS_OK);
    folder_write(&copy->folder, "model.safetensors", buf_bytes(&weights));
    snprintf(path, sizeof path, FAMILIES "%s/config.json", family);
    assert_int_equal(file_read(path, 1 << 16, &copy->config, NULL), STATUS_OK);
    buf_free(&weights);
}

static void copy_drop(struct copy *copy)
{
    folder_drop(&copy->folder);
    buf_free(&copy->config);
}

/* With `value` in place of the number or word at `place` in the configuration. */
static enum status open_with(struct copy *copy, const char *place, const char *value, struct model_desc **out,
                             struct error *error)
{
    const char *text = buf_text(&copy->config);
    struct buf changed;
    buf_init(&changed, 1 << 16);
    buf_printf(&changed, "%.*s%s%s", (int)(place - text), text, value, place + strcspn(place, ",}]\n"));
    folder_write(&copy->folder, "config.json", buf_bytes(&changed));
    buf_free(&changed);
    return model_open(copy->folder.path, NULL, out, error);
}

static struct model_desc *open_family(const char *family)
{
    char path[128];
    struct model_desc *desc = NULL;
    struct error error = {0};
    snprintf(path, sizeof path, FAMILIES "%s", family);
    if (model_open(path, NULL, &desc, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return desc;
}

/* A letter for each layer: attention, window, recurrent or latent; a capital one with experts. */
static void layers_have_their_kinds(void **state)
{
    (void)state;
    static const struct {
        const char *family, *kinds;
        size_t predictors;
    } rows[] = {{"mixtral", "AAA", 0},
                {"gpt-oss", "WAW", 0},
                {"gemma4", "wawawwa", 0},
                {"deepseek3", "lLL", 0},
                {"qwen35-moe", "RRARA", 1}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc = open_family(rows[i].family);
        char kinds[16] = "";
        for (size_t l = 0; l < desc->layers; l++) {
            const struct model_layer *layer = &desc->layer[l];
            kinds[l] = (layer->routed ? "ARLW" : "arlw")[layer->window != 0 ? 3 : layer->mixer];
        }
        assert_string_equal(kinds, rows[i].kinds);
        assert_int_equal(desc->predictors, rows[i].predictors);
        model_close(desc);
    }
}

static void the_models_sizes_are_its_layers_largest(void **state)
{
    (void)state;
    struct model_desc *desc = open_family("gemma4");
    static const size_t wanted[][3] = {{16, 22, 0}, {32, 22, 0}, {16, 22, 0}, {32, 22, 0},
                                       {16, 22, 0}, {16, 44, 1}, {32, 44, 3}};
    for (size_t l = 0; l < COUNT_OF(wanted); l++) {
        const struct model_sizes sizes = model_layer_sizes(desc, &desc->layer[l]);
        const size_t found[] = {sizes.head_dim, sizes.ffn, desc->layer[l].kv_back};
        assert_memory_equal(found, wanted[l], sizeof found);
        assert_int_equal(model_rope_dim(desc, desc->layer[l].rope), sizes.head_dim);
    }
    assert_int_equal(desc->head_dim, 32);
    assert_int_equal(desc->ffn, 44);
    assert_string_equal(model_feature_beyond(desc, MODEL_HAS_ALL & ~MODEL_HAS_PLE), "per-layer embeddings");
    model_close(desc);
}

static void views_name_the_right_elements(void **state)
{
    (void)state;
    static const float numbers[] = {0, 1, 2, 3, 10, 11, 12, 13, 20, 21, 22, 23, 30, 31, 32, 33};
    const struct model_tensor whole = {.data = (const uint8_t *)numbers, .type = MODEL_F32, .rows = 4, .columns = 4};
    const struct model_tensor across = view_transposed(&whole);
    const struct {
        struct model_tensor view;
        float second_row[4];
    } rows[] = {{view_rows(&whole, 1, 2), {20, 21, 22, 23}},
                {view_runs(&whole, 1, 1, 2), {30, 31, 32, 33}},
                {view_columns(&whole, 2, 2), {12, 13}},
                {view_runs(&across, 0, 1, 2), {2, 12, 22, 32}}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        uint8_t scratch[sizeof rows->second_row];
        assert_memory_equal(model_tensor_row(&rows[i].view, 1, scratch), rows[i].second_row,
                            model_row_bytes(&rows[i].view));
    }
    static const uint8_t halves[] = {0x00, 0xc1, 0x01, 0x00}; /* −2.5, and the least F16 */
    const struct model_tensor vector = {.data = halves, .type = MODEL_F16, .rows = 1, .columns = 2};
    assert_true(model_vector_at(&vector, 0) == -2.5F && model_vector_at(&vector, 1) == 0x1p-24F);
}

static void mismatches_are_refused_by_name(void **state)
{
    (void)state;
    static const struct {
        const char *family, *key, *value, *says;
    } rows[] = {
        {"mixtral", "num_local_experts", "null", "layer 0 has a router, but"},
        {"mixtral", "num_experts_per_tok", "6", "experts used for a token: 6 is outside"},
        {"mixtral", "num_experts_per_tok", "\"two\"", "num_experts_per_tok is not a valid size"},
        {"granite-moe", "intermediate_size", "15",
         "input_linear.weight is [7, 28, 30], but the hyper-parameters require [7, 30, 30]"},
        {"granite", "logits_scaling", "0", "logits_scaling is not a positive number"},
        {"phi3", "num_key_value_heads", "3", "qkv_proj.weight is"},
        {"qwen35", "linear_num_value_heads", "7", "7 value heads of recurrent layers don't divide"},
        {"qwen35", "linear_conv_kernel_dim", "3", "conv1d.weight is"},
        {"gemma4", "num_kv_shared_layers", "6", "layer 1: it shares keys and values, but no earlier layer"},
        {"gemma4", "global_head_dim", "4096", "layer 1: head size: 4096 is outside"},
        {"gemma4", "num_kv_shared_layers", "0", "layers.5."},
        {"deepseek3", "n_group", "5", "12 experts don't divide into 5 groups"},
        {"deepseek3", "scoring_func", "\"softmax\"", "scoring_func is not sigmoid"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct copy copy;
        struct model_desc *desc;
        struct error error = {0};
        char key[64];
        copy_make(&copy, rows[i].family);
        const int length = snprintf(key, sizeof key, "\"%s\": ", rows[i].key);
        const char *place = strstr(buf_text(&copy.config), key);
        assert_non_null(place);
        if (open_with(&copy, place + length, rows[i].value, &desc, &error) == STATUS_OK ||
            strstr(error.text, rows[i].says) == NULL)
            fail_msg("%s with %s%s: %s", rows[i].family, key, rows[i].value, error.text);
        copy_drop(&copy);
    }
}

static void check_shapes(const struct model_desc *desc)
{
    for (const struct model_layer *layer = desc->layer; layer < desc->layer + desc->layers + desc->predictors;
         layer++) {
        for (enum model_role role = 0; role < ROLE_COUNT; role++) {
            const struct model_tensor *tensor = &layer->tensor[role];
            const struct model_role_row *row = model_role(role);
            for (size_t i = 0; tensor->data != NULL && i < model_layer_dim(desc, layer, row->stack); i++) {
                assert_int_equal(model_stack_at(tensor, i)->rows, model_layer_dim(desc, layer, row->rows));
                assert_int_equal(model_stack_at(tensor, i)->columns, model_layer_dim(desc, layer, row->columns));
            }
        }
    }
}

/* The engine sizes its buffers by the hyper-parameters, so none may get past the tensors. */
static void any_number_gives_a_reason_or_matching_shapes(void **state)
{
    (void)state;
    static const char *const families[] = {"phi3-long", "granite-moe", "qwen3-moe-mixed", "qwen35-moe",
                                           "gemma4",    "gemma4-moe",  "gpt-oss",         "deepseek3"};
    static const char *const values[] = {"0", "1", "6", "-1", "4294967296", "null"};
    for (size_t f = 0; f < COUNT_OF(families); f++) {
        struct copy copy;
        copy_make(&copy, families[f]);
        for (const char *place = buf_text(&copy.config); (place = strstr(place, "\": ")) != NULL;) {
            place += 3;
            for (size_t v = 0; v < COUNT_OF(values) && isdigit((unsigned char)*place); v++) {
                struct model_desc *desc = NULL;
                struct error error = {0};
                if (open_with(&copy, place, values[v], &desc, &error) == STATUS_OK)
                    check_shapes(desc);
                assert_true(desc != NULL || error.text[0] != '\0');
                model_close(desc);
            }
        }
        copy_drop(&copy);
    }
}

/* Stored caches and placements have them. These are release 0.2.0's. */
static void hashes_of_earlier_families_stay(void **state)
{
    (void)state;
    static const struct {
        const char *family;
        uint64_t hash;
    } rows[] = {{"gemma3", 0x8dcc7a5834205cb7U},
                {"qwen3", 0xea9ca1b16081cefcU},
                {"llama-yarn", 0x3af8080eafd5fab5U},
                {"smollm3", 0x3c33dc5d4935ad9cU}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc = open_family(rows[i].family);
        assert_int_equal(load_u64le(desc->hash), rows[i].hash);
        model_close(desc);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(layers_have_their_kinds),
        cmocka_unit_test(the_models_sizes_are_its_layers_largest),
        cmocka_unit_test(views_name_the_right_elements),
        cmocka_unit_test(mismatches_are_refused_by_name),
        cmocka_unit_test(any_number_gives_a_reason_or_matching_shapes),
        cmocka_unit_test(hashes_of_earlier_families_stay),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
