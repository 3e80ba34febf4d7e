/* Which files make a model, of repositories as people publish them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "hub/choose.h"

static struct hub_files files_of(const char *const *paths)
{
    struct hub_files files = {0};
    for (; *paths != NULL; paths++)
        assert_true(hub_files_add(&files, *paths, 1, ""));
    return files;
}

/* The chosen paths joined by blanks, or the status's name. */
static void expect(const char *const *paths, const char *path, const char *tag, const char *opens, const char *wanted)
{
    struct hub_name name = {.repo = "a/b"};
    struct hub_files files = files_of(paths);
    struct hub_choice choice;
    struct error error = {0};
    char got[1000] = "";
    snprintf(name.path, sizeof name.path, "%s", path);
    snprintf(name.tag, sizeof name.tag, "%s", tag);
    const enum status status = hub_choose(&files, &name, &choice, &error);
    for (size_t i = 0; status == STATUS_OK && i < choice.files.count; i++)
        snprintf(got + strlen(got), sizeof got - strlen(got), "%s%s", i > 0 ? " " : "", choice.files.list[i].path);
    assert_string_equal(status == STATUS_OK ? got : status_name(status), wanted);
    if (status == STATUS_OK) {
        assert_string_equal(choice.opens, opens);
        hub_choice_free(&choice);
    } else if (strstr(error.text, opens) == NULL) {
        fail_msg("%s doesn't say \"%s\"", error.text, opens);
    }
    hub_files_free(&files);
}

static void folders_of_safetensors(void **state)
{
    (void)state;
    static const char *const whole[] = {"README.md",
                                        "config.json",
                                        "model.safetensors",
                                        "onnx/model.onnx",
                                        "pytorch_model.bin",
                                        "tokenizer.json",
                                        "model.safetensors.index.json",
                                        "x.gguf",
                                        "sub/config.json",
                                        "sub/model.safetensors",
                                        NULL};
    expect(whole, "", "", "", "config.json tokenizer.json model.safetensors");
    expect(whole, "sub", "", "sub", "sub/config.json sub/model.safetensors");
    expect(whole, "sub/config.json", "", "sub", "sub/config.json sub/model.safetensors");
    expect(whole, "x.gguf", "", "x.gguf", "x.gguf");
    expect(whole, "none", "", "neither config.json nor a GGUF", "not_found");
    static const char *const sharded[] = {"config.json", "model-00001-of-00002.safetensors",
                                          "model-00002-of-00002.safetensors", "model.safetensors.index.json", NULL};
    expect(sharded, "", "", "", "config.json model.safetensors.index.json");
    static const char *const embeds[] = {
        "config.json",  "model.safetensors",         "1_Pooling/config.json",
        "modules.json", "sentence_bert_config.json", NULL}; /* the last one bounds its inputs */
    expect(embeds, "", "", "",
           "config.json modules.json 1_Pooling/config.json sentence_bert_config.json model.safetensors");
    static const char *const old[] = {"config.json", "pytorch_model.bin", NULL};
    expect(old, "", "", "neither safetensors nor GGUF", "unsupported");
    static const char *const adapter[] = {"adapter_config.json", "adapter_model.safetensors", NULL};
    expect(adapter, "", "", "adapter", "unsupported");
}

static void onnx_graphs(void **state)
{
    (void)state;
    static const char *const repo[] = {"config.json",          "tokenizer.json",   "onnx/model.onnx",
                                       "onnx/model_fp16.onnx", "onnx/config.json", NULL};
    expect(repo, "", "", "pass --engine onnx", "unsupported");
    expect(repo, "onnx/model_fp16.onnx", "", "onnx/model_fp16.onnx", "onnx/model_fp16.onnx config.json tokenizer.json");
    expect(repo, "onnx/none.onnx", "", "onnx/model.onnx, onnx/model_fp16.onnx", "unsupported");
    static const char *const nested[] = {"config.json", "a/b/config.json", "a/b/m.onnx", NULL};
    expect(nested, "a/b/m.onnx", "", "a/b/m.onnx", "a/b/m.onnx a/b/config.json");
}

static void ggufs(void **state)
{
    (void)state;
    static const char *const many[] = {
        "m-IQ2_M.gguf",         "m-UD-Q4_K_M.gguf", "m-Q4_K_M.gguf", "m-Q4_K_S.gguf",  "m.Q8_0.GGUF",
        "mmproj-m-Q4_K_M.gguf", "m-IQ4_XS.gguf",    "config.json",   "m.imatrix.gguf", NULL};
    expect(many, "", "", "m-Q4_K_M.gguf", "m-Q4_K_M.gguf");
    expect(many, "", "q8_0", "m.Q8_0.GGUF", "m.Q8_0.GGUF");
    expect(many, "", "UD-Q4_K_M", "m-UD-Q4_K_M.gguf", "m-UD-Q4_K_M.gguf");
    expect(many, "", "Q4_K", "it has IQ2_M, Q4_K_M, Q4_K_S, Q8_0", "not_found");
    expect(many, "", "IQ2_M", "doesn't support weights of type IQ2_M", "unsupported");
    expect(many, "", "IQ4_XS", "m-IQ4_XS.gguf", "m-IQ4_XS.gguf");
    static const char *const split[] = {"Q8_0/m-Q8_0-00001-of-00002.gguf", "Q8_0/m-Q8_0-00002-of-00002.gguf",
                                        "F16/m-F16-00001-of-00002.gguf", NULL};
    expect(split, "", "", "Q8_0/m-Q8_0-00001-of-00002.gguf",
           "Q8_0/m-Q8_0-00001-of-00002.gguf Q8_0/m-Q8_0-00002-of-00002.gguf");
    expect(split, "", "F16", "F16/m-F16-00002-of-00002.gguf is missing", "not_found");
    expect(split, "Q8_0", "", "Q8_0/m-Q8_0-00001-of-00002.gguf",
           "Q8_0/m-Q8_0-00001-of-00002.gguf Q8_0/m-Q8_0-00002-of-00002.gguf");
    static const char *const one[] = {"model.gguf", NULL}, *const none[] = {"m-IQ1_S.gguf", "m-TQ2_0.gguf", NULL};
    expect(one, "", "", "model.gguf", "model.gguf");
    expect(none, "", "", "doesn't support: IQ1_S, TQ2_0", "unsupported");
}

static void types_in_names(void **state)
{
    (void)state;
    static const struct {
        const char *path, *type;
        bool runs;
    } rows[] = {
        {"SmolLM2-135M-Instruct.Q4_1.gguf", "Q4_1", true},
        {"ggml-model-q4_0.gguf", "Q4_0", true},
        {"Qwen2.5-7B-fp16.gguf", "FP16", true},
        {"x-BF16-00001-of-00009.gguf", "BF16", true},
        {"Q6_K/x.gguf", "Q6_K", true},
        {"qwen.gguf", "", true},
        {"x-UD-Q5_K_XL.gguf", "Q5_K_XL", true},
        {"x-IQ2_XXS.gguf", "IQ2_XXS", false},
        {"x-TQ1_0.gguf", "TQ1_0", false},
        {"x-MXFP4_MOE.gguf", "MXFP4_MOE", true},
        {"x-Q3_K_L.gguf", "Q3_K_L", true},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        char type[HUB_TAG_MAX];
        hub_gguf_type(rows[i].path, type);
        assert_string_equal(type, rows[i].type);
        if (hub_gguf_runs(type) != rows[i].runs)
            fail_msg("%s", type);
    }
}

static void shards(void **state)
{
    (void)state;
    static const struct {
        const char *index, *wanted;
    } rows[] = {
        {"{\"weight_map\": {\"a\": \"x-1\", \"b\": \"x-2\", \"c\": \"x-1\"}}", "x-1 x-2 "},
        {"{\"weight_map\": {\"a\": \"x-3\"}}", "not_found"},
        {"{\"weight_map\": {\"a\": \"../x-1\"}}", "invalid"},
        {"{\"weight_map\": {\"a\": 5}}", "invalid"},
        {"{\"weight_map\": {}}", "invalid"},
        {"[]", "invalid"},
    };
    static const char *const paths[] = {"x-1", "x-2", NULL};
    struct hub_files files = files_of(paths);
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct hub_choice choice = {0};
        struct json *index;
        char got[100] = "";
        assert_int_equal(json_parse(bytes_of_text(rows[i].index), &index, NULL), STATUS_OK);
        const enum status status = hub_choose_shards(index, &files, false, &choice, NULL);
        for (size_t c = 0; status == STATUS_OK && c < choice.files.count; c++)
            snprintf(got + strlen(got), sizeof got - strlen(got), "%s ", choice.files.list[c].path);
        assert_string_equal(status == STATUS_OK ? got : status_name(status), rows[i].wanted);
        json_free(index);
        hub_choice_free(&choice);
    }
    hub_files_free(&files);
}

static void lists_of_the_hub(void **state)
{
    (void)state;
    static const char tree[] =
        "[{\"type\": \"directory\", \"path\": \"x\"}, {\"type\": \"file\", \"path\": \"a\", \"size\": 5, \"oid\": "
        "\"e69de29bb2d1d6434b8b29ae775ad8c2e48c5391\"}, {\"type\": \"file\", \"path\": \"../b\"}, {\"path\": "
        "\"a\\u0000\"},"
        "{\"path\": 5}, null, {\"path\": \"c\", \"size\": -1, \"oid\": \"e69de29bb2d1d6434b8b29ae775ad8c2e48c5391\", "
        "\"lfs\": {\"oid\": \"x\"}}]";
    struct hub_files files = {0};
    struct json *answer;
    assert_int_equal(json_parse(bytes_of_text(tree), &answer, NULL), STATUS_OK);
    assert_int_equal(hub_files_read(answer, &files, NULL), STATUS_OK);
    assert_int_equal(files.count, 2);
    assert_true(files.list[0].size == 5 && files.list[1].size == HUB_SIZE_UNKNOWN);
    assert_string_equal(files.list[0].digest, "e69de29bb2d1d6434b8b29ae775ad8c2e48c5391");
    assert_string_equal(files.list[1].digest, ""); /* the large file's pointer has another than the file */
    json_free(answer);
    hub_files_free(&files);
}

static void another_server_gets_any_type_and_all_configuration(void **state)
{
    (void)state;
    static const char *const folder[] = {"README.md",         "config.json",
                                         "tokenizer.json",    "model.safetensors",
                                         "modeling_x.py",     "preprocessor_config.json",
                                         "pytorch_model.bin", "pytorch_model.bin.index.json",
                                         "onnx/config.json",  NULL};
    static const char *const ggufs[] = {"m-IQ2_XS.gguf", NULL};
    const struct hub_name name = {.repo = "a/b", .use = HUB_FOR_OTHERS};
    struct hub_files files = files_of(folder);
    struct hub_choice choice;
    assert_int_equal(hub_choose(&files, &name, &choice, NULL), STATUS_OK);
    assert_int_equal(choice.files.count, 5);
    assert_non_null(hub_files_find(&choice.files, "modeling_x.py"));
    assert_non_null(hub_files_find(&choice.files, "preprocessor_config.json"));
    hub_choice_free(&choice);
    const struct hub_name attached = {.repo = "a/b", .use = HUB_FOR_TOKENIZER};
    assert_int_equal(hub_choose(&files, &attached, &choice, NULL), STATUS_OK);
    assert_true(choice.files.count == 2 && !choice.sharded); /* no weights */
    hub_choice_free(&choice);
    hub_files_free(&files);
    expect(folder, "", "", "", "config.json tokenizer.json model.safetensors");
    files = files_of(ggufs);
    assert_int_equal(hub_choose(&files, &name, &choice, NULL), STATUS_OK);
    assert_string_equal(choice.opens, "m-IQ2_XS.gguf");
    hub_choice_free(&choice);
    hub_files_free(&files);
    expect(ggufs, "", "", "IQ2_XS", status_name(STATUS_UNSUPPORTED));
}

static void companions_are_not_taken_for_the_model(void **state)
{
    (void)state;
    static const struct {
        const char *tag, *paths[3];
        uint64_t sizes[3];
        int chosen; /* -1: none */
    } cases[] = {
        {"", {"R-Q8_0.gguf", "R-BF16.gguf", "mtp-R-Q4_0.gguf"}, {800, 1600, 20}, 0},
        {"Q4_0", {"R-Q8_0.gguf", "mtp-R-Q4_0.gguf"}, {800, 20}, -1},
        {"mtp", {"R-Q8_0.gguf", "mtp-R-Q4_0.gguf"}, {800, 20}, 1},
        {"", {"R-MXFP4_MOE.gguf", "mtp-R-BF16.gguf"}, {400, 300}, 0},
        {"",
         {"R-Q8_0.gguf", "MTP/R-Q4_0.gguf", "eagle3-Q4_1.gguf"},
         {HUB_SIZE_UNKNOWN, HUB_SIZE_UNKNOWN, HUB_SIZE_UNKNOWN},
         0},
        {"", {"R-Q8_0.gguf", "newkind-R-Q4_0.gguf", "R-MTP-Q4_1.gguf"}, {800, 20, 20}, 0},
        {"", {"R-Q8_0.gguf", "R-Q4_0-mtp.gguf", "heads/R-Q4_1.gguf"}, {800, 20, 20}, 0},
        {"", {"R-Q8_0-00001-of-00002.gguf", "R-Q8_0-00002-of-00002.gguf", "R-MTP-Q4_0.gguf"}, {1, 800, 20}, 0},
        {"", {"R-MTP-Q8_0.gguf", "R-BF16.gguf"}, {820, 1600}, 0},
        {"", {"R-UD-Q2_K.gguf", "R-F32.gguf", "R-UD-Q4_K_XL.gguf"}, {260, 3200, 450}, 2},
        {"", {"R-1B-Q4_0.gguf", "R-70B-Q4_0.gguf"}, {10, 700}, 0},
        {"", {"mtp-R-Q4_0.gguf"}, {20}, 0},
        {"", {"R-Q8_0-imatrix.gguf", "imatrix-R-Q4_0.gguf"}, {800, 1}, 0},
        {"Q4_0", {"R-Q4_0-imatrix.gguf", "R-F16.gguf"}, {450, 1600}, 0},
        {"", {"R.imatrix.gguf"}, {1}, -1},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct hub_name name = {.repo = "a/b"};
        struct hub_files files = {0};
        struct hub_choice choice;
        snprintf(name.tag, sizeof name.tag, "%s", cases[i].tag);
        for (size_t f = 0; f < 3 && cases[i].paths[f] != NULL; f++)
            assert_true(hub_files_add(&files, cases[i].paths[f], cases[i].sizes[f], ""));
        assert_string_equal(hub_choose(&files, &name, &choice, NULL) == STATUS_OK ? choice.opens : "",
                            cases[i].chosen >= 0 ? cases[i].paths[cases[i].chosen] : "");
        hub_choice_free(&choice);
        hub_files_free(&files);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(folders_of_safetensors),
        cmocka_unit_test(onnx_graphs),
        cmocka_unit_test(ggufs),
        cmocka_unit_test(companions_are_not_taken_for_the_model),
        cmocka_unit_test(types_in_names),
        cmocka_unit_test(shards),
        cmocka_unit_test(lists_of_the_hub),
        cmocka_unit_test(another_server_gets_any_type_and_all_configuration),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
