/* Tests of base/json/writer: punctuation, escaping, and values that JSON has no word for. */
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/json/writer.h"

static void commas_follow_the_spacing(void **state)
{
    (void)state;
    const char *const expected[] = {
        [JSON_COMPACT] = "{\"a\":[1,{},-2],\n \"b\":true\n}", [JSON_SPACED] = "{\"a\": [1, {}, -2],\n \"b\": true\n}"};
    for (enum json_spacing spacing = JSON_COMPACT; spacing <= JSON_SPACED; spacing++) {
        struct buf out;
        buf_init(&out, 256);
        struct json_writer json = json_writer_of(&out, spacing);
        json_begin_object(&json, NULL);
        json_begin_array(&json, "a");
        json_add_count(&json, NULL, 1);
        json_begin_object(&json, NULL);
        json_end(&json);
        json_add_integer(&json, NULL, -2);
        json_end(&json);
        json_break(&json, "\n ");
        json_add_bool(&json, "b", true);
        json_break(&json, "\n");
        json_end(&json);
        assert_string_equal(buf_text(&out), expected[spacing]);
        buf_free(&out);
    }
}

static void keys_and_texts_stay_text(void **state)
{
    (void)state;
    struct buf out;
    buf_init(&out, 256);
    struct json_writer json = json_writer_of(&out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "\"", "\\\n\xff");
    json_add_key(&json, BYTES_LITERAL("\t"));
    json_add_printf(&json, NULL, "%s/%d", "\"", 1);
    json_end(&json);
    assert_string_equal(buf_text(&out), "{\"\\\"\":\"\\\\\\n\xef\xbf\xbd\",\"\\t\":\"\\\"/1\"}");
    json_add_printf(&json, NULL, "%300s", "");
    assert_true(out.overflow);
    buf_free(&out);
}

static void what_is_absent_or_not_finite_is_null(void **state)
{
    (void)state;
    struct buf out;
    buf_init(&out, 256);
    struct json_writer json = json_writer_of(&out, JSON_COMPACT);
    json_begin_array(&json, NULL);
    json_add_text(&json, NULL, NULL);
    json_add_optional(&json, NULL, BYTES_LITERAL(""));
    json_add_time(&json, NULL, 0);
    json_add_number(&json, NULL, NAN);
    json_add_fixed(&json, NULL, INFINITY, 2);
    json_add_significant(&json, NULL, -INFINITY, 2);
    json_add_time(&json, NULL, 86400);
    json_add_fixed(&json, NULL, 1.5, 2);
    json_add_significant(&json, NULL, 0.1234, 2);
    json_end(&json);
    assert_string_equal(buf_text(&out), "[null,null,null,null,null,null,\"1970-01-02T00:00:00Z\",1.50,0.12]");
    buf_free(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commas_follow_the_spacing),
        cmocka_unit_test(keys_and_texts_stay_text),
        cmocka_unit_test(what_is_absent_or_not_finite_is_null),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
