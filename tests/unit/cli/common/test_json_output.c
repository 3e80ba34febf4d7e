/* Promises of cli/common/json_output: a list has one item a line, and printing closes the document. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/json_output.h"
#include "proto/proto.h"

static void expect(struct json_writer *json, const char *wanted)
{
    char text[256] = "";
    FILE *to = fmemopen(text, sizeof(text), "w");
    assert_non_null(to);
    json_output_print(json, to);
    assert_int_equal(fclose(to), 0);
    assert_string_equal(text, wanted);
}

static void empty_documents_are_closed(void **state)
{
    (void)state;
    expect(json_output_list(), "[]\n");
    expect(json_output_object(), "{}\n");
    json_output_print(json_output_list(), NULL);
}

static void a_list_has_one_item_a_line(void **state)
{
    (void)state;
    const struct proto_name name = {.name = BYTES_LITERAL("a\"b")};
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < 2; i++) {
        json_output_line(json);
        json_begin_object(json, NULL);
        json_output_nonzero(json, "n", i);
        json_output_if_any(json, "text", bytes_of("x", i));
        json_output_names(json, "names", &name, i);
        json_end(json);
    }
    expect(json, "[{\"n\": null, \"names\": []},\n {\"n\": 1, \"text\": \"x\", \"names\": [\"a\\\"b\"]}]\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(empty_documents_are_closed),
                                       cmocka_unit_test(a_list_has_one_item_a_line)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
