/* Where an ONNX model's folder is, what it is called, which data files its graph names, and what its configuration says. */
#include "tests/unit/model/support.h"

#include "model/onnx.h"
#include "model/owner.h"

static bool is_listed(const void *list, const char *path)
{
    char word[64];
    (void)snprintf(word, sizeof word, " %s ", path);
    return strstr(list, word) != NULL;
}

static void the_folder_is_where_the_configuration_is(void **state)
{
    (void)state;
    static const struct {
        const char *path, *files, *name;
    } rows[] = {
        {"/m/model.onnx", " /m/config.json /config.json ", "model.onnx"},
        {"/m/onnx/model.onnx", " /m/config.json ", "onnx/model.onnx"},
        {"/m/onnx/model.onnx", " /m/config.json /m/onnx/config.json ", "onnx/model.onnx"},
        {"/m/onnx/model.onnx", " /m/onnx/config.json ", "model.onnx"},
        {"/m/onnx/model.onnx", "", "onnx/model.onnx"},
        {"fp16/model.onnx", " config.json ", "fp16/model.onnx"},
        {"model.onnx", "", "model.onnx"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++)
        assert_string_equal(onnx_graph_name(rows[i].path, is_listed, rows[i].files), rows[i].name);
}

static void a_graph_without_a_name_has_its_folders(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"/srv/bge/model.onnx", "bge"},
        {"/srv/models/onnx/model_fp16.onnx", "models"},
        {"/srv/bge/Reranker.onnx", "reranker"},
        {"/c/models--Xenova--all-MiniLM/snapshots/abc/onnx/model.onnx", "all-minilm"},
        {"model.onnx", "model"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        char id[96];
        model_id_of_path(rows[i][0], id, sizeof id);
        assert_string_equal(id, rows[i][1]);
    }
}

/* Makes what is in `message` a field of a new one. */
static void wrap(struct buf *message, uint8_t number)
{
    uint8_t inner[128];
    const size_t length = message->length;
    assert_true(length < sizeof inner);
    memcpy(inner, buf_text(message), length);
    buf_clear(message);
    buf_append_u8(message, (uint8_t)(number << 3 | 2));
    buf_append_u8(message, (uint8_t)length);
    buf_append(message, inner, length);
}

/* A model whose one tensor, which those fields lead to from the inside, is at the location. */
static enum status read_location(const char *location, const char *fields, struct buf *names)
{
    struct buf model;
    buf_init(&model, 256);
    buf_append_text(&model, location);
    wrap(&model, 2);
    buf_append_text(&model, "\x0a\x08location");
    for (; *fields != '\0'; fields++)
        wrap(&model, (uint8_t)*fields);
    const enum status status = onnx_data_names(buf_bytes(&model), names, NULL);
    assert_int_equal(onnx_data_names(bytes_of(model.data, model.length - 1), names, NULL), STATUS_INVALID);
    buf_free(&model);
    return status;
}

static void data_files_are_found_once_and_stay_inside(void **state)
{
    (void)state;
    static const char initializer[] = {13, 5, 7, 0}, in_branch[] = {13, 5, 5, 1, 6, 5, 1, 7, 0};
    static const char *const outside[] = {"../a", "/a", "a/../../b", "a\nb", ""};
    struct buf names;
    buf_init(&names, 8);
    assert_int_equal(read_location("a", initializer, &names), STATUS_OK);
    assert_int_equal(read_location("./a", initializer, &names), STATUS_OK);
    assert_int_equal(read_location("b/c", in_branch, &names), STATUS_OK);
    assert_true(bytes_equal(buf_bytes(&names), BYTES_LITERAL("a\0b/c\0")));
    for (size_t i = 0; i < COUNT_OF(outside); i++)
        assert_int_equal(read_location(outside[i], initializer, &names), STATUS_INVALID);
    assert_int_equal(read_location("too long", initializer, &names), STATUS_LIMIT);
    assert_int_equal(onnx_data_names(BYTES_LITERAL("version https://git-lfs"), &names, NULL), STATUS_INVALID);
    buf_free(&names);
}

static void the_context_is_what_positions_and_tokenizer_allow(void **state)
{
    (void)state;
    static const struct {
        const char *config, *tokenizer;
        size_t context;
    } rows[] = {
        {"{\"hidden_size\": 8, \"max_position_embeddings\": 514}", "{\"model_max_length\": 1e30}", 512},
        {"{\"dim\": 8, \"max_position_embeddings\": 512}", "{\"model_max_length\": 128}", 128},
        {"{\"d_model\": 8}", "{\"model_max_length\": 2048}", 2048},
        {"{\"n_embd\": 8}", "{}", 512},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct json *config, *tokenizer;
        struct model_desc *desc = desc_new();
        assert_int_equal(json_parse(bytes_of_text(rows[i].config), &config, NULL), STATUS_OK);
        assert_int_equal(json_parse(bytes_of_text(rows[i].tokenizer), &tokenizer, NULL), STATUS_OK);
        assert_int_equal(onnx_config(config, tokenizer, desc, NULL), STATUS_OK);
        assert_int_equal(desc->context_tokens, rows[i].context);
        assert_int_equal(model_vector_length(desc), 8);
        json_free(config);
        json_free(tokenizer);
        model_close(desc);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_folder_is_where_the_configuration_is),
        cmocka_unit_test(a_graph_without_a_name_has_its_folders),
        cmocka_unit_test(data_files_are_found_once_and_stay_inside),
        cmocka_unit_test(the_context_is_what_positions_and_tokenizer_allow),
    };
    return cmocka_run_group_tests_name("model.onnx", tests, NULL, NULL);
}
