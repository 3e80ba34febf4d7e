/* What an embedding model's folder, or its GGUF, says of its vectors. */
#include "tests/unit/model/support.h"

#include "base/json/json.h"
#include "model/formats/pooling.h"
#include "model/owner.h"
#include "model/sentence.h"

#define STEP(path, class) "{'path': '" path "', 'type': 'sentence_transformers.models." class "'}"
#define POOLS(config)     "'modules.json': [" STEP("p", "Pooling") "], 'p/config.json': " config
#define DENSE(config)                                                                                                  \
    "'modules.json': [" STEP("p", "Pooling") "," STEP("d", "Dense") "], 'p/config.json': {}, 'd/config.json': " config
#define BERT(config)  "'sentence_bert_config.json': " config
#define MODEL(config) "'config_sentence_transformers.json': " config

/* A decoder of 8 dimensions and 100 tokens with those files, which are written with single quotes. */
static struct model_desc *read_files(enum model_pooling pooling, const char *files, bool is_legacy, struct error *error)
{
    char text[1024];
    struct json *json;
    snprintf(text, sizeof text, "{%s}", files);
    for (char *at = text; (at = strchr(at, '\'')) != NULL;)
        *at = '"';
    assert_int_equal(json_parse(bytes_of_text(text), &json, error), STATUS_OK);
    struct model_desc *desc = desc_new();
    desc->pooling = pooling;
    desc->hidden = 8;
    desc->context_tokens = 100;
    const enum status status = pooling_read(json, &(struct model_options){.is_legacy = is_legacy}, desc, error);
    json_free(json);
    if (status == STATUS_OK)
        return desc;
    model_close(desc);
    return NULL;
}

static void steps_that_cannot_be_computed_are_refused(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"'modules.json': [" STEP("1", "LSTM") "]", "isn't supported: sentence_transformers.models.LSTM"},
        {"'modules.json': [" STEP("../x", "Pooling") "]", "names no folder"},
        {"'modules.json': [" STEP("", "Pooling") "]", "names no folder"},
        {"'modules.json': [" STEP("d", "Dense") "]", "d: config.json is missing"},
        {"'modules.json': [" STEP("d", "Dense") "], 'd/config.json': {}", "only on the pooled vector"},
        {POOLS("{'pooling_mode_mean_tokens': true, 'pooling_mode_cls_token': true}"), "pooling_mode"},
        {POOLS("{'pooling_mode': 'attention'}"), "pooling_mode"},
        {DENSE("{'out_features': -1}"), "out_features"},
        {DENSE("{'out_features': 4, 'activation_function': 'torch.nn.Mish'}"), "torch.nn.Mish"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct error error = {0};
        if (read_files(MODEL_POOLING_NONE, rows[i][0], false, &error) != NULL || strstr(error.text, rows[i][1]) == NULL)
            fail_msg("%s: %s", rows[i][0], error.text);
    }
}

static void folders_that_0_3_0_ran_open_with_a_fault(void **state)
{
    (void)state;
    static const struct {
        enum model_pooling pooling;
        const char *files, *fault;
    } rows[] = {
        {MODEL_POOLING_NONE, "'modules.json': [" STEP("p", "Pooling") "]", "p/config.json is missing"},
        {MODEL_POOLING_LAST, "'config.json': {'is_causal': false}", "is_causal"},
        {MODEL_POOLING_LAST, BERT("{'modality_config': {'message': {}}}"), "chat template"},
        {MODEL_POOLING_LAST, BERT("{'processing_kwargs': {'text': {}}}"), "processing_kwargs"},
        {MODEL_POOLING_LAST, MODEL("[]"), "not a JSON object"},
        {MODEL_POOLING_LAST, MODEL("{'default_prompt_name': 'lost'}"), "default_prompt_name lost"},
        {MODEL_POOLING_SCORE, MODEL("{'activation_fn': 'torch.nn.GELU'}"), "torch.nn.GELU"},
        {MODEL_POOLING_SCORE, "'modules.json': [" STEP("d", "Dense") "]", "Dense"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct error error = {0};
        struct model_desc *full = read_files(rows[i].pooling, rows[i].files, false, &error),
                          *legacy = read_files(rows[i].pooling, rows[i].files, true, &error);
        assert_non_null(strstr(sentence_fault(full, false), rows[i].fault));
        assert_int_equal(sentence_fault(full, true) == NULL, strcmp(rows[i].fault, "is_causal") == 0);
        assert_null(sentence_fault(legacy, false));
        model_close(full);
        model_close(legacy);
    }
}

static void ways_of_pooling_and_limits(void **state)
{
    (void)state;
    static const struct {
        const char *files;
        enum model_pooling pooling;
        size_t tokens_max;
    } rows[] = {
        {POOLS("{'pooling_mode_cls_token': false, 'pooling_mode_lasttoken': true}"), MODEL_POOLING_LAST, 0},
        {POOLS("{'pooling_mode_mean_tokens': true}"), MODEL_POOLING_MEAN, 0},
        {POOLS("{'pooling_mode_cls_token': true}"), MODEL_POOLING_FIRST, 0},
        {POOLS("{'pooling_mode': 'lasttoken'}"), MODEL_POOLING_LAST, 0},
        {POOLS("{'pooling_mode_max_tokens': true}"), MODEL_POOLING_MAX, 0},
        {POOLS("{}, 'tokenizer_config.json': {'model_max_length': 1e30}"), MODEL_POOLING_MEAN, 0},
        {POOLS("{}, 'tokenizer_config.json': {'model_max_length': 9}"), MODEL_POOLING_MEAN, 9},
        {POOLS("{}, 'tokenizer_config.json': {'model_max_length': 9}," BERT("{'max_seq_length': 20}")),
         MODEL_POOLING_MEAN, 20},
        {BERT("{'max_seq_length': 20}"), MODEL_POOLING_NONE, 0},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc = read_files(MODEL_POOLING_NONE, rows[i].files, false, &(struct error){0});
        assert_int_equal(desc->pooling, rows[i].pooling);
        assert_int_equal(sentence_of(desc)->tokens_max, rows[i].tokens_max);
        assert_int_equal(desc->context_tokens, 100); /* engines serve the legacy pipeline, too */
        model_close(desc);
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
        cmocka_unit_test(steps_that_cannot_be_computed_are_refused),
        cmocka_unit_test(folders_that_0_3_0_ran_open_with_a_fault),
        cmocka_unit_test(ways_of_pooling_and_limits),
        cmocka_unit_test(a_gguf_says_it_by_number),
    };
    return cmocka_run_group_tests_name("model.pooling", tests, NULL, NULL);
}
