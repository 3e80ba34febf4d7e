/* Promises of base/json/span: it finds exactly the items and members that the parser does, whatever their strings hold. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/json/span.h"

static void assert_next(struct bytes *rest, const char *key, const char *value)
{
    struct json_span span;
    assert_true(json_span_next(rest, &span));
    assert_true(bytes_is(span.key, key) && bytes_is(span.value, value));
}

static void members_come_in_order_as_they_are_written(void **state)
{
    (void)state;
    struct bytes rest = BYTES_LITERAL("{\"a:\\\"\":\"],\\\\\", \"ü\" : [1,{\"b\":[]}] ,\"\":null}, 7");
    assert_next(&rest, "a:\\\"", "\"],\\\\\"");
    assert_next(&rest, "ü", "[1,{\"b\":[]}]");
    assert_next(&rest, "", "null");
    assert_false(json_span_next(&rest, &(struct json_span){0}));
    assert_true(bytes_is(rest, "}, 7"));
}

static void items_have_no_key(void **state)
{
    (void)state;
    struct bytes rest = BYTES_LITERAL("[\"a:b\",{\"c\":1}]");
    assert_next(&rest, "", "\"a:b\"");
    assert_next(&rest, "", "{\"c\":1}");
    assert_false(json_span_next(&rest, &(struct json_span){0}));
    assert_false(json_span_next(&(struct bytes){(const uint8_t *)"[ ]", 3}, &(struct json_span){0}));
}

static void only_an_objects_own_members_are_found(void **state)
{
    (void)state;
    const struct bytes object = BYTES_LITERAL("{\"tools\":{\"role\":1,\"x\":2},\"role\":\"user\"}");
    assert_true(bytes_is(json_span_get(object, "role"), "\"user\""));
    assert_int_equal(json_span_get(object, "x").length, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(members_come_in_order_as_they_are_written),
        cmocka_unit_test(items_have_no_key),
        cmocka_unit_test(only_an_objects_own_members_are_found),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
