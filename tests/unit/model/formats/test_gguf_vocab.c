/* Tests of model/formats/gguf_vocab: every kind of vocabulary in a GGUF's metadata, special ids, and refusals by name. */
#include "tests/unit/model/support.h"

static enum status open_made(const struct gguf_recipe *recipe, struct model_desc **desc, void **copy,
                             struct error *error)
{
    struct buf file;
    buf_init(&file, 1 << 22);
    make_gguf(recipe, &file);
    enum status status = open_gguf_bytes(buf_bytes(&file), true, desc, copy, error);
    buf_free(&file);
    return status;
}

static void assert_bytes(const struct model_desc *desc, uint32_t id, enum vocab_kind kind, const char *bytes,
                         size_t length)
{
    const struct vocab_token *token = vocab_token(desc->vocab, id);
    assert_non_null(token);
    assert_int_equal(token->kind, kind);
    if (!bytes_equal(token->bytes, bytes_of(bytes, length)))
        fail_msg("token %u: '%.*s'", id, (int)token->bytes.length, (const char *)token->bytes.data);
}

static void byte_level(void **state)
{
    (void)state;
    struct model_desc *desc;
    void *copy;
    struct error error = {0};
    assert_int_equal(open_made(&(struct gguf_recipe){0}, &desc, &copy, &error), STATUS_OK);
    const struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    assert_int_equal(tokenizer->model, VOCAB_MODEL_BPE_BYTES);
    assert_bytes(desc, 0, VOCAB_CONTROL, "", 0);
    assert_bytes(desc, 1, VOCAB_USER_DEFINED, "<tool>", 6);
    assert_bytes(desc, 2, VOCAB_NORMAL, "a", 1);
    assert_bytes(desc, 4, VOCAB_NORMAL, " ", 1);
    assert_bytes(desc, 5, VOCAB_NORMAL, "\xe9", 1);
    assert_bytes(desc, 8, VOCAB_NORMAL, " ab", 3);
    assert_bytes(desc, 10, VOCAB_UNUSED, "", 0);
    assert_bytes(desc, 11, VOCAB_NORMAL, "\xe2\x96\x81", 3); /* outside of the alphabet: as it stands */
    assert_null(vocab_token(desc->vocab, MADE_VOCAB));
    assert_int_equal(tokenizer->merges_count, 3);
    assert_int_equal(tokenizer->merges[2].left, 4);
    assert_int_equal(tokenizer->merges[2].right, 6);
    assert_int_equal(tokenizer->merges[2].merged, 8);
    assert_int_equal(tokenizer->regexes_count, 1);
    assert_int_equal(tokenizer->unk_id, -1); /* bytes that the vocabulary lacks are dropped */
    assert_int_equal(desc->bos_id, 9);
    assert_false(desc->add_bos);
    assert_int_equal(desc->eos_count, 2);
    assert_int_equal(desc->eos_ids[0], 0);
    assert_int_equal(desc->eos_ids[1], 9);
    assert_string_equal(desc->chat_template, "{{ messages }}");
    assert_int_equal(desc->chat_template_length, 14);
    assert_string_equal(desc->tool_template, "{{ tools }}");
    assert_int_equal(desc->tool_template_length, 11);
    model_close(desc);
    free(copy);
}

/* Tokens 1, 9, 10 and 11 have these names, and types that say "user-defined", "control", "unused" and "normal". */
static void expect_ends(const char *one, const char *nine, const char *ten, const char *eleven, const char *ends)
{
    struct model_desc *desc;
    void *copy;
    struct error error = {0};
    const struct gguf_recipe recipe = {.without = {"tokenizer.ggml.eot_token_id"},
                                       .piece = {[1] = one, [9] = nine, [10] = ten, [11] = eleven}};
    assert_int_equal(open_made(&recipe, &desc, &copy, &error), STATUS_OK);
    char found[64] = "";
    for (size_t i = 0; i < desc->eos_count; i++) {
        size_t length = strlen(found);
        snprintf(found + length, sizeof found - length, i > 0 ? " %u" : "%u", desc->eos_ids[i]);
        assert_bytes(desc, desc->eos_ids[i], VOCAB_CONTROL, "", 0);
    }
    assert_string_equal(found, ends);
    model_close(desc);
    free(copy);
}

/* The file's end id is 0, the text's end: an answer that ends at its turn's end goes on without these. */
static void names_that_end_a_turn(void **state)
{
    (void)state;
    expect_ends(NULL, NULL, NULL, NULL, "0");
    expect_ends("<|im_end|>", NULL, "<|endoftext|>", NULL, "0 1 10");
    expect_ends(NULL, NULL, NULL, "<end_of_turn>", "0 11");
    expect_ends("<|eot_id|>", "<|eom_id|>", "<turn|>", "<|end_of_text|>", "0 1 9 10 11");
    expect_ends("<|end|>", NULL, "<|return|>", NULL, "0 1 10");
    expect_ends("<|end|>", NULL, "<|return|>", "<|call|>", "0 10 11"); /* the end of a message, not of a turn */
    expect_ends("<|end|>", NULL, "<|calls|>", "<|flush|>", "0 10 11");
    expect_ends(NULL, "</s>", NULL, NULL, "0 9");
    expect_ends(NULL, "</s>", "<|tool_response>", NULL, "0 10");
    expect_ends("</s>", NULL, NULL, NULL, "0"); /* a tag of HTML */
}

static void sentencepiece_style(void **state)
{
    (void)state;
    struct model_desc *desc;
    void *copy;
    struct error error = {0};
    assert_int_equal(open_made(&(struct gguf_recipe){.spm = true}, &desc, &copy, &error), STATUS_OK);
    const struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    assert_int_equal(tokenizer->model, VOCAB_MODEL_BPE_SPM);
    assert_true(tokenizer->merge_by_score);
    assert_true(tokenizer->byte_fallback);
    assert_true(tokenizer->prepend_space);
    assert_true(tokenizer->escape_spaces);
    assert_true(tokenizer->strip_leading_space);
    assert_int_equal(tokenizer->merges_count, 0);
    assert_int_equal(tokenizer->unk_id, 0);
    assert_bytes(desc, 0, VOCAB_UNKNOWN, "", 0);
    assert_bytes(desc, 3, VOCAB_BYTE, "\0", 1);
    assert_bytes(desc, 4, VOCAB_BYTE, "\n", 1);
    assert_bytes(desc, 5, VOCAB_BYTE, "\xff", 1);
    assert_bytes(desc, 8, VOCAB_NORMAL, " ", 1);
    assert_bytes(desc, 10, VOCAB_NORMAL, " ab", 3);
    assert_bytes(desc, 11, VOCAB_USER_DEFINED, "<tool>", 6);
    assert_true(vocab_token(desc->vocab, 9)->score == -1);
    assert_true(desc->add_bos);
    assert_int_equal(desc->bos_id, 1);
    model_close(desc);
    free(copy);
}

static void assert_piece(const struct model_desc *desc, uint32_t id, const char *piece, bool in_model)
{
    const struct vocab_token *token = vocab_token(desc->vocab, id);
    assert_non_null(token);
    if (!bytes_equal(token->piece, bytes_of_text(piece)))
        fail_msg("token %u: '%.*s'", id, (int)token->piece.length, (const char *)token->piece.data);
    assert_int_equal(token->in_model, in_model);
}

static void wordpiece(void **state)
{
    (void)state;
    struct model_desc *desc;
    void *copy;
    struct error error = {0};
    assert_int_equal(open_made(&(struct gguf_recipe){.bert = true}, &desc, &copy, &error), STATUS_OK);
    const struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    assert_int_equal(tokenizer->model, VOCAB_MODEL_WORDPIECE);
    assert_piece(desc, 2, "[CLS]", true);
    assert_piece(desc, 4, "[unused0]", true);
    assert_piece(desc, 5, "a", true);
    assert_piece(desc, 6, "##b", true);
    assert_piece(desc, 7, "ab", true);
    assert_piece(desc, 9, "##ba", true);
    assert_piece(desc, 10, "[", true);
    assert_piece(desc, 11, "<tool>", false);
    assert_bytes(desc, 5, VOCAB_NORMAL, " a", 2);
    assert_bytes(desc, 9, VOCAB_NORMAL, "ba", 2);
    assert_int_equal(tokenizer->unk_id, 1);
    assert_false(desc->add_bos);
    assert_int_equal(tokenizer->around_count[0], 1);
    assert_int_equal(tokenizer->around[0][0], 2);
    assert_int_equal(tokenizer->around_count[1], 1);
    assert_int_equal(tokenizer->around[1][0], 3);
    assert_int_equal(tokenizer->normalizers.count, 1);
    assert_true(tokenizer->normalizers.list[0].lower); /* no piece has a capital */
    assert_true(tokenizer->normalizers.list[0].accents);
    model_close(desc);
    free(copy);
    struct gguf_recipe bare = {.bert = true,
                               .without = {"tokenizer.ggml.unknown_token_id", /* found by their pieces */
                                           "tokenizer.ggml.cls_token_id", "tokenizer.ggml.seperator_token_id"}};
    assert_int_equal(open_made(&bare, &desc, &copy, &error), STATUS_OK);
    assert_int_equal(desc->tokenizer.unk_id, 1);
    assert_int_equal(desc->tokenizer.around[0][0], 2);
    assert_int_equal(desc->tokenizer.around[1][0], 3);
    model_close(desc);
    free(copy);
}

static void unigram(void **state)
{
    (void)state;
    struct model_desc *desc;
    void *copy;
    struct error error = {0};
    assert_int_equal(open_made(&(struct gguf_recipe){.t5 = true}, &desc, &copy, &error), STATUS_OK);
    const struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    assert_int_equal(tokenizer->model, VOCAB_MODEL_UNIGRAM);
    assert_non_null(tokenizer->sentencepiece);
    assert_true(tokenizer->sentencepiece->prepend);
    assert_false(tokenizer->sentencepiece->clean);
    assert_true(tokenizer->sentencepiece->split);
    assert_true(tokenizer->byte_fallback);
    assert_true(tokenizer->scores[5] == -2.5);
    assert_piece(desc, 1, "</s>", false);
    assert_piece(desc, 5, "ab", true);
    assert_piece(desc, 8, "<tool>", true);
    assert_piece(desc, 11, "[unused]", false);
    assert_bytes(desc, 7, VOCAB_NORMAL, " ab", 3);
    assert_bytes(desc, 10, VOCAB_BYTE, "A", 1);
    assert_int_equal(tokenizer->unk_id, 2);
    assert_int_equal(tokenizer->around_count[0], 0);
    assert_int_equal(tokenizer->around_count[1], 1);
    assert_int_equal(tokenizer->around[1][0], 1);
    model_close(desc);
    free(copy);
}

static void refusals(void **state)
{
    (void)state;
    static const struct {
        const char *says;
        struct gguf_recipe recipe;
    } rows[] = {
        {"tokenizer.ggml.pre new-fashion", {.text_key = "tokenizer.ggml.pre", .text_value = "new-fashion"}},
        {"tokenizer.ggml.model rwkv", {.text_key = "tokenizer.ggml.model", .text_value = "rwkv"}},
        {"tokenizer.ggml.tokens", {.without = {"tokenizer.ggml.tokens"}}},
        {"tokenizer.ggml.tokens", {.text_key = "tokenizer.ggml.tokens", .text_value = "a"}},
        {"tokenizer.ggml.merges", {.without = {"tokenizer.ggml.merges"}}},
        {"tokenizer.ggml.scores", {.without = {"tokenizer.ggml.scores"}, .spm = true}},
        {"token_type", {.without = {"tokenizer.ggml.token_type"}, .spm = true}},
        {"token_type", {.without = {"tokenizer.ggml.token_type"}, .bert = true}},
        {"token_type", {.without = {"tokenizer.ggml.token_type"}, .t5 = true}},
        {"tokenizer.ggml.scores", {.without = {"tokenizer.ggml.scores"}, .t5 = true}},
        {"cls_token_id is 12", {.u32_key = "tokenizer.ggml.cls_token_id", .u32_value = 12, .bert = true}},
        {"unknown_token_id is 99", {.u32_key = "tokenizer.ggml.unknown_token_id", .u32_value = 99, .t5 = true}},
        {"precompiled_charsmap is not an array",
         {.text_key = "tokenizer.ggml.precompiled_charsmap", .text_value = "x", .t5 = true}},
        {"an array of 12 entries", {.types_cut = 1}},
        {"an array of 12 entries", {.types_cut = MADE_VOCAB, .spm = true}},
        {"tokenizer.ggml.token_type", {.text_key = "tokenizer.ggml.token_type", .text_value = "x"}},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct model_desc *desc;
        void *copy;
        struct error error = {0};
        enum status status = open_made(&rows[i].recipe, &desc, &copy, &error);
        if (status == STATUS_OK || strstr(error.text, rows[i].says) == NULL)
            fail_msg("row %zu: %s: %s", i, status_name(status), error.text);
    }
}

static void no_tokenizer_is_fine(void **state)
{
    (void)state;
    struct model_desc *desc;
    void *copy;
    struct error error = {0};
    struct gguf_recipe recipe = {.text_key = "tokenizer.ggml.model", .text_value = "none"};
    assert_int_equal(open_made(&recipe, &desc, &copy, &error), STATUS_OK);
    assert_null(desc->vocab);
    assert_int_equal(desc->tokenizer.model, VOCAB_MODEL_NONE);
    assert_null(desc->chat_template);
    model_close(desc);
    free(copy);
}

static void rules_that_ask_for_bos(void **state)
{
    (void)state;
    struct model_desc *desc;
    void *copy;
    struct error error = {0};
    struct gguf_recipe recipe = {.text_key = "tokenizer.ggml.pre", .text_value = "llama-bpe"};
    assert_int_equal(open_made(&recipe, &desc, &copy, &error), STATUS_OK);
    assert_true(desc->add_bos);
    assert_true(desc->tokenizer.ignore_merges);
    model_close(desc);
    free(copy);
    recipe.without[0] = "tokenizer.ggml.bos_token_id"; /* nothing to add */
    assert_int_equal(open_made(&recipe, &desc, &copy, &error), STATUS_OK);
    assert_false(desc->add_bos);
    assert_int_equal(desc->bos_id, -1);
    model_close(desc);
    free(copy);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(byte_level),
        cmocka_unit_test(names_that_end_a_turn),
        cmocka_unit_test(wordpiece),
        cmocka_unit_test(unigram),
        cmocka_unit_test(sentencepiece_style),
        cmocka_unit_test(refusals),
        cmocka_unit_test(no_tokenizer_is_fine),
        cmocka_unit_test(rules_that_ask_for_bos),
    };
    return cmocka_run_group_tests_name("model.gguf_vocab", tests, NULL, NULL);
}
