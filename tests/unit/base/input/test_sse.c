/* Promises about server-sent events: the same fields come out however the bytes are divided, and a line has a maximum. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/input/sse.h"

enum { LINE_BYTES_MAX = 12 };

/* `expected` has data as <text> and ids as (text). One reader serves all divisions, so sse_free must leave nothing. */
static void assert_reads(const char *stream, const char *expected, bool overflows)
{
    const size_t length = strlen(stream);
    struct sse sse;
    sse_init(&sse, LINE_BYTES_MAX);
    for (size_t piece = 1; piece <= length; piece++) {
        struct buf found;
        buf_init(&found, 1000);
        for (size_t at = 0; at < length; at += piece) {
            struct bytes input = bytes_of(stream + at, MIN_OF(piece, length - at)), value;
            for (enum sse_field field; (field = sse_next(&sse, &input, &value)) != SSE_NONE;)
                buf_printf(&found, field == SSE_DATA ? "<%.*s>" : "(%.*s)", (int)value.length,
                           (const char *)value.data);
            assert_int_equal(input.length, 0);
        }
        assert_string_equal(buf_text(&found), expected);
        assert_int_equal(sse.overflow, overflows);
        buf_free(&found);
        sse_free(&sse);
    }
}

static void only_data_and_ids_are_returned(void **state)
{
    (void)state;
    assert_reads(": ping\n\nevent: x\nid: 7\ndata: a\n\n data: b\ndatas: c\ndata: id: d\n", "(7)<a><id: d>", false);
}

static void a_value_loses_one_space_and_its_line_end(void **state)
{
    (void)state;
    assert_reads("data:a\r\n\r\ndata:  b \ndata:\ndata: \r\nid:\r\n", "<a>< b ><><>()", false);
}

static void an_unfinished_line_is_held_back(void **state)
{
    (void)state;
    assert_reads("data: a\ndata: b", "<a>", false);
}

static void nothing_is_read_after_too_long_a_line(void **state)
{
    (void)state;
    assert_reads("data: 123456\ndata: 123456\n", "<123456><123456>", false);
    assert_reads("data: a\ndata: 1234567\ndata: b\n", "<a>", true);
    assert_reads(": without an end", "", true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_data_and_ids_are_returned),
        cmocka_unit_test(a_value_loses_one_space_and_its_line_end),
        cmocka_unit_test(an_unfinished_line_is_held_back),
        cmocka_unit_test(nothing_is_read_after_too_long_a_line),
    };
    return cmocka_run_group_tests_name("base.sse", tests, NULL, NULL);
}
