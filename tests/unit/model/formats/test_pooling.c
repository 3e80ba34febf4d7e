/* What an embedding model's folder, or its GGUF, says of its vectors. */
#include "tests/unit/model/support.h"

#include "base/json/json.h"
#include "model/formats/pooling.h"

static struct json *json_of(const char *text)
{
    struct json *json;
    struct error error;
    assert_int_equal(json_parse(bytes_of_text(text), &json, &error), STATUS_OK);
    return json;
}

static const char modules[] = "[{\"path\": \"\", \"type\": \"sentence_transformers.models.Transformer\"},"
                              "{\"path\": \"%s\", \"type\": \"sentence_transformers.models.%s\"},"
                              "{\"path\": \"2_Normalize\", \"type\": \"sentence_transformers.models.Normalize\"}]";

static void steps_behind_the_transformer(void **state)
{
    (void)state;
    static const struct {
        const char *path, *class, *refused;
    } rows[] = {
        {"1_Pooling", "Pooling", NULL},
        {"1_Dense", "Dense", "isn't supported: sentence_transformers.models.Dense"},
        {"../x", "Pooling", "names no folder"},
        {"", "Pooling", "names no folder"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        char text[512], path[POOLING_PATH_MAX];
        struct error error = {0};
        snprintf(text, sizeof text, modules, rows[i].path, rows[i].class);
        struct json *json = json_of(text);
        enum status status = pooling_find(json, path, &error);
        json_free(json);
        if (rows[i].refused == NULL)
            assert_string_equal(path, rows[i].path);
        else if (status == STATUS_OK || strstr(error.text, rows[i].refused) == NULL)
            fail_msg("%s: %s", text, error.text);
    }
}

static void ways_of_pooling(void **state)
{
    (void)state;
    static const struct {
        const char *config;
        enum model_pooling pooling; /* NONE: refused */
    } rows[] = {
        {"{\"pooling_mode_cls_token\": false, \"pooling_mode_lasttoken\": true}", MODEL_POOLING_LAST},
        {"{\"pooling_mode_mean_tokens\": true}", MODEL_POOLING_MEAN},
        {"{\"pooling_mode_cls_token\": true}", MODEL_POOLING_FIRST},
        {"{\"pooling_mode\": \"lasttoken\"}", MODEL_POOLING_LAST},
        {"{}", MODEL_POOLING_MEAN},
        {"{\"pooling_mode_mean_tokens\": true, \"pooling_mode_cls_token\": true}", MODEL_POOLING_NONE},
        {"{\"pooling_mode_max_tokens\": true}", MODEL_POOLING_NONE},
        {"{\"pooling_mode\": \"attention\"}", MODEL_POOLING_NONE},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        enum model_pooling pooling;
        struct error error = {0};
        struct json *json = json_of(rows[i].config);
        enum status status = pooling_read(json, &pooling, &error);
        json_free(json);
        if (status != (rows[i].pooling == MODEL_POOLING_NONE ? STATUS_UNSUPPORTED : STATUS_OK) ||
            (status == STATUS_OK && pooling != rows[i].pooling))
            fail_msg("%s: %s, %d", rows[i].config, status_name(status), (int)pooling);
    }
}

static void a_gguf_says_it_by_number(void **state)
{
    (void)state;
    static const struct {
        uint32_t type;
        enum status status;
        enum model_pooling pooling;
    } rows[] = {{0, STATUS_OK, MODEL_POOLING_NONE}, {3, STATUS_OK, MODEL_POOLING_LAST}, {4, STATUS_UNSUPPORTED, 0}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        const struct gguf_recipe recipe = {.u32_key = "llama.pooling_type", .u32_value = rows[i].type};
        struct buf file;
        struct model_desc *desc = NULL;
        struct error error = {0};
        void *copy;
        buf_init(&file, 1 << 20);
        make_gguf(&recipe, &file);
        assert_int_equal(open_gguf_bytes(buf_bytes(&file), false, &desc, &copy, &error), rows[i].status);
        if (desc != NULL)
            assert_int_equal(desc->pooling, rows[i].pooling);
        model_close(desc);
        mem_free(copy);
        buf_free(&file);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(steps_behind_the_transformer),
        cmocka_unit_test(ways_of_pooling),
        cmocka_unit_test(a_gguf_says_it_by_number),
    };
    return cmocka_run_group_tests_name("model.pooling", tests, NULL, NULL);
}
