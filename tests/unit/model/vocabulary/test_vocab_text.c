/* Promise: reading the two long lists of a tokenizer.json without a tree gives what reading them as JSON gives, and
 * refuses what base/json refuses. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/input/input.h"
#include "base/json/json.h"
#include "model/owner.h"
#include "model/vocabulary/tokenizer_json.h"
#include "model/vocabulary/vocab_text.h"

#define RULES  "\"pre_tokenizer\": {\"type\": \"ByteLevel\", \"add_prefix_space\": false, \"use_regex\": true}"
#define OPENED "{" RULES ", \"model\": {\"type\": \"BPE\", "

static void compare(const struct model_desc *a, const struct model_desc *b)
{
    assert_int_equal(a->vocab->count, b->vocab->count);
    for (size_t i = 0; i < a->vocab->count; i++) {
        assert_int_equal(a->vocab->tokens[i].kind, b->vocab->tokens[i].kind);
        assert_true(bytes_equal(a->vocab->tokens[i].piece, b->vocab->tokens[i].piece));
        assert_true(bytes_equal(a->vocab->tokens[i].bytes, b->vocab->tokens[i].bytes));
    }
    assert_int_equal(a->tokenizer.merges_count, b->tokenizer.merges_count);
    for (size_t i = 0; i < a->tokenizer.merges_count; i++)
        assert_memory_equal(&a->tokenizer.merges[i], &b->tokenizer.merges[i], sizeof *a->tokenizer.merges);
}

static enum status read_as_tree(struct bytes text, struct model_desc *desc, struct error *error)
{
    struct json *root;
    enum status status = input_json(text, &root, error);
    if (status != STATUS_OK)
        return status;
    status = tokenizer_json_read(root, NULL, desc, error);
    json_free(root);
    return status;
}

/* Reads it both ways; the same outcome, word for word unless `words` is false. */
static enum status both(const char *source, bool words)
{
    struct model_desc *tree = desc_new(), *text = desc_new();
    struct error tree_error = {0}, text_error = {0};
    struct bytes bytes = bytes_of_text(source);
    enum status status = read_as_tree(bytes, tree, &tree_error);
    assert_int_equal(tokenizer_json_read_text(bytes, NULL, text, &text_error), status);
    if (status == STATUS_OK)
        compare(tree, text);
    else if (words)
        assert_string_equal(text_error.text, tree_error.text);
    model_close(tree);
    model_close(text);
    return status;
}

static void reads_the_same(void **state)
{
    (void)state;
    static const char *const documents[] = {
        OPENED "\"vocab\": {\"a\": 0, \"b\": 1, \"ab\": 2}, \"merges\": [\"a b\"]}}",
        OPENED "\"vocab\": {\"a\": 0, \"b\": 1, \"ab\": 2}, \"merges\": [[\"a\", \"b\"]]}}",
        "{\"model\" : {\"merges\":[ [ \"a\" , \"b\" ] ] , \"vocab\"\n:\t{ \"b\" : 1 , \"a\" : 0 , \"ab\" : 2 } } "
        "," RULES "}",
        OPENED
        "\"vocab\": {\"\\\"\\\\\\/\\b\\f\\n\\r\\t\": 0, \"\\u00e9\\ud83d\\ude00\": 1, \"\": 2}, \"merges\": []}}",
        OPENED "\"vocab\": {\"\xc3\xa9\xf0\x9f\x98\x80\": 5}, \"merges\": []}, \"added_tokens\": [{\"id\": 7, "
               "\"content\": \"<s>\", \"special\": true}]}",
        OPENED "\"vocab\": {}, \"merges\": []}, \"added_tokens\": [{\"id\": 0, \"content\": \"vocab\"}]}",
        OPENED "\"unk_token\": \"a\", \"voc\\u0061b\": {\"a\": 0}, \"merges\": []}}", /* left to base/json */
        OPENED "\"vocab\": {\"a\": 1e0, \"b\": 2.0}, \"merges\": []}}",
    };
    for (size_t i = 0; i < COUNT_OF(documents); i++)
        assert_int_equal(both(documents[i], true), STATUS_OK);
}

static void refuses_the_same(void **state)
{
    (void)state;
    static const char *const parts[] = {
        "\"vocab\": {\"a\": 0, \"a\": 0}, \"merges\": []}}",
        "\"vocab\": {\"a\": 0, \"\\u0061\": 1}, \"merges\": []}}",
        "\"vocab\": {\"a\": 0}, \"vocab\": {\"b\": 0}, \"merges\": []}}",
        "\"vocab\": {\"a\": -1}, \"merges\": []}}",
        "\"vocab\": {\"a\": 01}, \"merges\": []}}",
        "\"vocab\": {\"a\": 1.5}, \"merges\": []}}",
        "\"vocab\": {\"a\": 99999999}, \"merges\": []}}",
        "\"vocab\": {\"a\": 9999999}, \"merges\": []}}",
        "\"vocab\": {\"a\": 0, \"b\": 0}, \"merges\": []}}",
        "\"vocab\": {\"a\": 0,}, \"merges\": []}}",
        "\"vocab\": {\"a\" 0}, \"merges\": []}}",
        "\"vocab\": {\"\xc3\": 0}, \"merges\": []}}",
        "\"vocab\": {\"\xed\xa0\x80\": 0}, \"merges\": []}}",
        "\"vocab\": {\"\\ud800\": 0}, \"merges\": []}}",
        "\"vocab\": {\"\\udc00\": 0}, \"merges\": []}}",
        "\"vocab\": {\"\\x\": 0}, \"merges\": []}}",
        "\"vocab\": {\"a\nb\": 0}, \"merges\": []}}",
        "\"vocab\": {\"a\": 0}, \"merges\": [\"a\"]}}",
        "\"vocab\": {\"a\": 0}, \"merges\": [\"a a a\"]}}",
        "\"vocab\": {\"a\": 0}, \"merges\": [[\"a\"]]}}",
        "\"vocab\": {\"a\": 0}, \"merges\": [\"a a\"]}}",
        "\"vocab\": {\"a\": 0}, \"merges\": {}}}",
        "\"vocab\": {\"a\": 0}}}",
        "\"vocab\": [], \"merges\": []}}",
        "\"vocab\": {\"a\": 0}, \"merges\": []}} {}",
        "\"vocab\": {\"a\": 0}, \"merges\": []}",
        "\"vocab\": {\"a\": 0",
        "\"vocab\": {\"a",
        "\"vocab\": {\"a\\",
    };
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        char document[512];
        snprintf(document, sizeof document, "%s%s", OPENED, parts[i]);
        bool twice = i < 2; /* said in other words, without a line */
        if (both(document, !twice) == STATUS_OK)
            fail_msg("%s was read", document);
    }
}

/* The one exception: base/json has no keys with U+0000, real vocabularies do. */
static void reads_zeros(void **state)
{
    (void)state;
    struct model_desc *desc = desc_new();
    struct error error = {0};
    struct bytes text = BYTES_LITERAL(OPENED "\"vocab\": {\"a\\u0000\": 0}, \"merges\": []}}");
    assert_int_equal(read_as_tree(text, desc, &error), STATUS_INVALID);
    assert_int_equal(tokenizer_json_read_text(text, NULL, desc, &error), STATUS_OK);
    assert_true(bytes_equal(desc->vocab->tokens[0].piece, bytes_of("a\0", 2)));
    model_close(desc);
}

static void takes_out_what_it_reads(void **state)
{
    (void)state;
    struct arena arena;
    struct buf rest;
    struct vocab_text lists;
    arena_init(&arena, 1 << 20);
    buf_init(&rest, 1 << 20);
    assert_true(vocab_text_split(BYTES_LITERAL("{\"a\": \"}\", \"model\": {\"vocab\": {\"x\": 3}, \"merges\": "
                                               "[\"p q\"], \"c\": [{}]}, \"d\": 1}"),
                                 &arena, &lists, &rest));
    assert_string_equal(buf_text(&rest),
                        "{\"a\": \"}\", \"model\": {\"vocab\": {}, \"merges\": [], \"c\": [{}]}, \"d\": 1}");
    assert_int_equal(lists.vocab_count, 1);
    assert_int_equal(lists.vocab[0].id, 3);
    assert_true(bytes_equal(lists.merges[0].right, BYTES_LITERAL("q")));
    vocab_text_free(&lists);
    buf_free(&rest);
    arena_free(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(reads_the_same), cmocka_unit_test(refuses_the_same),
                                       cmocka_unit_test(reads_zeros), cmocka_unit_test(takes_out_what_it_reads)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
