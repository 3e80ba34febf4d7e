/* base/input/input: texts as people's programs save them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/input/input.h"

#define TEXT "a \xc3\xa4 \xe2\x82\xac \xf0\x9f\x90\x9f\r\n" /* one character of each length, and a line end */

static const struct bytes forms[] = {
    BYTES_LITERAL("\xef\xbb\xbf" TEXT),
    BYTES_LITERAL("\xff\xfe"
                  "a\0 \0\xe4\0 \0\xac\x20 \0\x3d\xd8\x1f\xdc\r\0\n\0"),
    BYTES_LITERAL("\xfe\xff"
                  "\0a\0 \0\xe4\0 \x20\xac\0 \xd8\x3d\xdc\x1f\0\r\0\n"),
};

static enum status decoded(struct bytes text, struct buf *out, struct error *error)
{
    buf_init(out, 1000);
    buf_append_bytes(out, text);
    return input_decode(out, error);
}

static void marked_texts_are_utf8_without_the_mark(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT_OF(forms); i++) {
        struct buf text;
        assert_int_equal(decoded(forms[i], &text, NULL), STATUS_OK);
        assert_string_equal(buf_text(&text), TEXT);
        assert_int_equal(text.length, strlen(TEXT));
        buf_free(&text);
    }
}

static void unmarked_texts_stay_as_they_are(void **state)
{
    (void)state;
    static const struct bytes texts[] = {BYTES_LITERAL(""), BYTES_LITERAL("a\0b\0"), BYTES_LITERAL("\r\r\n\xff\xfe\n"),
                                         BYTES_LITERAL("\xef\xbb")};
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct buf text;
        assert_int_equal(decoded(texts[i], &text, NULL), STATUS_OK);
        assert_true(bytes_equal(buf_bytes(&text), texts[i]));
        buf_free(&text);
    }
}

static void broken_utf16_is_named(void **state)
{
    (void)state;
    static const struct {
        struct bytes text;
        const char *part;
    } cases[] = {
        {BYTES_LITERAL("\xff\xfe"
                       "a\0b"),
         "truncated"},
        {BYTES_LITERAL("\xff\xfe\x3d\xd8"), "truncated"},
        {BYTES_LITERAL("\xff\xfe\x3d\xd8"
                       "a\0"),
         "an unpaired surrogate"},
        {BYTES_LITERAL("\xfe\xff\xdc\x1f"), "an unpaired surrogate"},
        {BYTES_LITERAL("\xff\xfe\0\0a\0\0\0"), "UTF-32"},
        {BYTES_LITERAL("\0\0\xfe\xff\0\0\0a"), "UTF-32"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf text;
        struct error error = {0};
        assert_int_not_equal(decoded(cases[i].text, &text, &error), STATUS_OK);
        assert_non_null(strstr(error.text, cases[i].part));
        buf_free(&text);
    }
}

static void files_are_decoded_and_named(void **state)
{
    (void)state;
    char path[] = "/tmp/test_input.XXXXXX";
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    close(fd);
    struct buf text;
    buf_init(&text, 1000);
    assert_int_equal(file_write_atomic(path, forms[1], 0600, NULL), STATUS_OK);
    assert_int_equal(input_read(path, 1000, &text, NULL), STATUS_OK);
    assert_string_equal(buf_text(&text), TEXT);
    buf_clear(&text);
    struct error error = {0};
    assert_int_equal(file_write_atomic(path, BYTES_LITERAL("\xff\xfe."), 0600, NULL), STATUS_OK);
    assert_int_equal(input_read(path, 1000, &text, &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, path));
    buf_free(&text);
    unlink(path);
}

/* JSON needs no mark: its first character is ASCII. */
static void json_of_any_encoding_is_read(void **state)
{
    (void)state;
    static const struct bytes texts[] = {
        BYTES_LITERAL("{\"a\": \"\xc3\xa4\"}"),
        BYTES_LITERAL("\xef\xbb\xbf{\"a\": \"\xc3\xa4\"}\r\n"),
        BYTES_LITERAL("{\0\"\0a\0\"\0:\0\"\0\xe4\0\"\0}\0"),
        BYTES_LITERAL("\xff\xfe{\0\"\0a\0\"\0:\0\"\0\xe4\0\"\0}\0"),
        BYTES_LITERAL("\0{\0\"\0a\0\"\0:\0\"\0\xe4\0\"\0}"),
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct json *root = NULL;
        assert_int_equal(input_json(texts[i], &root, NULL), STATUS_OK);
        assert_true(json_is_string(json_get(root, "a"), "\xc3\xa4"));
        json_free(root);
    }
}

static void what_is_wrong_with_json_is_named(void **state)
{
    (void)state;
    static const struct {
        struct bytes text;
        const char *part;
    } cases[] = {
        {BYTES_LITERAL(""), "empty"},
        {BYTES_LITERAL("\xef\xbb\xbf\r\n"), "empty"},
        {BYTES_LITERAL("{\"a\": 1,\n \"b\xe4\": 2}"), "line 2, column 4: byte 0xe4 is not UTF-8"},
        {BYTES_LITERAL("{\"0123456789\xc3\xa4\xe2\x82\": 1}"), "line 1, column 14: byte 0xe2"},
        {BYTES_LITERAL("{\n\"a\" 1}"), "line 2, column 5: ':' expected"},
        {BYTES_LITERAL("{\0\0\0}\0\0\0"), "UTF-32"},
        {BYTES_LITERAL("{\"a\0\": 1}"), "NUL"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct json *root = NULL;
        struct error error = {0};
        assert_int_not_equal(input_json(cases[i].text, &root, &error), STATUS_OK);
        if (strstr(error.text, cases[i].part) == NULL)
            fail_msg("case %zu: %s", i, error.text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(marked_texts_are_utf8_without_the_mark),
        cmocka_unit_test(unmarked_texts_stay_as_they_are),
        cmocka_unit_test(broken_utf16_is_named),
        cmocka_unit_test(files_are_decoded_and_named),
        cmocka_unit_test(json_of_any_encoding_is_read),
        cmocka_unit_test(what_is_wrong_with_json_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
