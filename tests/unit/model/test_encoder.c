/* Encoders as their folders have them: what config.json says, and the names that tensors have in checkpoints. */
#include "tests/unit/model/support.h"

#include "base/file.h"
#include "model/formats/config.h"
#include "model/owner.h"

static enum status read_config(const char *type, const char *class, const char *entries, struct model_desc **out,
                               struct error *error)
{
    static const struct model_options options = {0};
    char text[1024];
    struct json *config;
    snprintf(text, sizeof text,
             "{\"model_type\": \"%s\", \"architectures\": [\"%s\"], \"hidden_size\": 128, \"intermediate_size\": 64, "
             "\"num_hidden_layers\": 2, \"num_attention_heads\": 4, \"vocab_size\": 12, "
             "\"max_position_embeddings\": 64%s%s}",
             type, class, entries[0] != '\0' ? ", " : "", entries);
    assert_int_equal(json_parse(bytes_of_text(text), &config, error), STATUS_OK);
    *out = desc_new();
    enum status status = config_read(config, &options, *out, error);
    json_free(config);
    if (status != STATUS_OK)
        model_close(*out);
    return status;
}

static void positions_begin_behind_the_padding(void **state)
{
    (void)state;
    static const struct {
        const char *type, *class, *entries;
        size_t first, context;
    } rows[] = {
        {"bert", "BertModel", "\"pad_token_id\": 0", 0, 64},
        {"xlm-roberta", "XLMRobertaModel", "", 2, 62},
        {"xlm-roberta", "XLMRobertaModel", "\"pad_token_id\": 0", 1, 63},
        {"roberta", "RobertaModel", "\"pad_token_id\": 1", 2, 62},
        {"roberta", "RobertaForMaskedLM", "", 2, 62},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc;
        struct error error = {0};
        if (read_config(rows[i].type, rows[i].class, rows[i].entries, &desc, &error) != STATUS_OK)
            fail_msg("%s: %s", rows[i].type, error.text);
        assert_true(desc->encoder);
        assert_int_equal(desc->pooling, MODEL_POOLING_MEAN);
        assert_int_equal(desc->first_position, rows[i].first);
        assert_int_equal(desc->context_tokens, rows[i].context);
        model_close(desc);
    }
}

static void what_nobody_runs_is_refused(void **state)
{
    (void)state;
    static const struct {
        const char *type, *class, *entries, *says;
    } rows[] = {
        {"bert", "BertForSequenceClassification", "", "BertForSequenceClassification with 2 labels"},
        {"nomic_bert", "NomicBertModel", "\"prenorm\": true", "prenorm isn't supported"},
        {"nomic_bert", "NomicBertModel", "\"activation_function\": \"gelu\"", "activation_function isn't swiglu"},
        {"nomic_bert", "NomicBertModel", "\"rotary_emb_fraction\": 0.5", "rotary_emb_fraction"},
        {"bert", "BertModel", "\"hidden_act\": \"relu\"", "hidden_act relu isn't supported"},
        {"bert", "BertModel", "\"position_embedding_type\": \"relative_key\"",
         "position_embedding_type isn't absolute"},
        {"bert", "BertModel", "\"is_decoder\": true", "is_decoder"},
        {"bert", "BertModel", "\"layer_norm_eps\": 0", "epsilon 0"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc;
        struct error error = {0};
        if (read_config(rows[i].type, rows[i].class, rows[i].entries, &desc, &error) == STATUS_OK ||
            strstr(error.text, rows[i].says) == NULL)
            fail_msg("%s, %s: %s", rows[i].class, rows[i].entries, error.text);
    }
    struct model_desc *desc;
    struct error error = {0};
    assert_int_equal(read_config("xlm-roberta", "XLMRobertaModel", "\"pad_token_id\": 63", &desc, &error),
                     STATUS_INVALID);
    assert_non_null(strstr(error.text, "pad_token_id 63 leaves none of 64 positions"));
}

/* ---- tensors ---- */

static const char MODEL[] = "tests/unit/worker/encoders/bert";

static void copy_file(const struct folder *folder, const char *name)
{
    struct buf file;
    struct error error = {0};
    char path[128];
    snprintf(path, sizeof path, "%s/%s", MODEL, name);
    buf_init(&file, 1 << 20);
    assert_int_equal(file_read(path, 1 << 20, &file, &error), STATUS_OK);
    folder_write(folder, name, buf_bytes(&file));
    buf_free(&file);
}

/* The weights with `new` for each `old` in their header, and `more` in front of its entries. */
static void write_weights(const struct folder *folder, const char *old, const char *new, const char *more)
{
    struct buf file, header, out;
    struct error error = {0};
    char path[128];
    snprintf(path, sizeof path, "%s/model.safetensors", MODEL);
    buf_init(&file, 1 << 20);
    buf_init(&header, 1 << 20);
    buf_init(&out, 1 << 20);
    assert_int_equal(file_read(path, 1 << 20, &file, &error), STATUS_OK);
    const size_t length = (size_t)load_u64le(file.data);
    const uint8_t *at = file.data + 8, *end = at + length;
    buf_printf(&header, "{%s", more);
    for (at++; at < end; at++) {
        if (strncmp((const char *)at, old, strlen(old)) == 0) {
            buf_append_text(&header, new);
            at += strlen(old) - 1;
        } else {
            buf_append_u8(&header, *at);
        }
    }
    uint8_t count[8];
    store_u64le(count, header.length);
    buf_append(&out, count, sizeof count);
    buf_append_bytes(&out, buf_bytes(&header));
    buf_append(&out, end, file.length - 8 - length);
    folder_write(folder, "model.safetensors", buf_bytes(&out));
    buf_free(&file);
    buf_free(&header);
    buf_free(&out);
}

static void names_in_checkpoints(void **state)
{
    (void)state;
    static const char positions[] =
        "\"embeddings.position_ids\": {\"dtype\": \"I64\", \"shape\": [1, 320], \"data_offsets\": [0, 2560]}, ";
    static const struct {
        const char *old, *new, *more, *says; /* NULL: it is the same model */
    } rows[] = {
        {"#", "#", "", NULL},
        {"#", "#", positions, NULL},
        {"\"e", "\"bert.e", positions, NULL},
        {"\"e", "\"roberta.e", "", NULL},
        {"\"e", "\"other.e", "", "tensor embeddings.word_embeddings.weight is missing"},
        {"pooler.dense", "cls.predictions", "", NULL},
        {"pooler.dense", "adapter.dense", "", "tensor adapter.dense."},
        {"layer.1.output.LayerNorm", "layer.1.output.norm", "", "layer.1.output.LayerNorm.weight is missing"},
    };
    struct model_desc *whole, *desc;
    struct error error = {0};
    struct folder folder;
    assert_int_equal(model_open(MODEL, NULL, &whole, &error), STATUS_OK);
    folder_make(&folder);
    copy_file(&folder, "config.json");
    copy_file(&folder, "sentence_bert_config.json");
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        write_weights(&folder, rows[i].old, rows[i].new, rows[i].more);
        const enum status status = model_open(folder.path, NULL, &desc, &error);
        if (rows[i].says != NULL ? status == STATUS_OK || strstr(error.text, rows[i].says) == NULL
                                 : status != STATUS_OK)
            fail_msg("%s for %s: %s", rows[i].new, rows[i].old, error.text);
        if (status != STATUS_OK)
            continue;
        assert_memory_equal(desc->hash, whole->hash, sizeof whole->hash);
        model_close(desc);
    }
    folder_drop(&folder);
    model_close(whole);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(positions_begin_behind_the_padding),
        cmocka_unit_test(what_nobody_runs_is_refused),
        cmocka_unit_test(names_in_checkpoints),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
