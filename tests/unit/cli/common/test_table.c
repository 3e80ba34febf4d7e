/* Promises of the table: columns line up by characters, not bytes; lines end without blanks; nothing that a terminal
 * would obey gets through. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "cli/common/table.h"

static void assert_prints_as(struct table *table, const struct table_look *look, const char *expected)
{
    char *text = NULL;
    size_t length = 0;
    FILE *to = open_memstream(&text, &length);
    assert_non_null(to);
    table_print_as(table, look, to);
    assert_int_equal(fclose(to), 0);
    assert_string_equal(text, expected);
    free(text);
    table_free(table);
}

static void assert_prints(struct table *table, const char *expected)
{
    const struct table_look plain = {0};
    assert_prints_as(table, &plain, expected);
}

static void test_columns_line_up(void **state)
{
    (void)state;
    struct table *table = table_new(3);
    table_add(table, (const char *const[]){"NAME", "STATE", ""});
    table_add(table, (const char *const[]){"größer", "up", "why"});
    table_add(table, (const char *const[]){"n", "", "reason"});
    assert_prints(table, "NAME    STATE\n"
                         "größer  up     why\n"
                         "n              reason\n");
}

static void test_control_characters_are_shown_as_such(void **state)
{
    (void)state;
    struct table *table = table_new(1);
    table_add(table, (const char *const[]){"a\x1b[2Jb\nc\x7f"});
    assert_prints(table, "a?[2Jb?c?\n");
}

static void test_a_table_fits_its_width(void **state)
{
    (void)state;
    struct table *table = table_new(3);
    table->is_number[1] = true;
    table_add(table, (const char *const[]){"NAME", "REQS", "WHERE"});
    table_add(table, (const char *const[]){"größter-of-all/17", "9", "here"});
    table_note(table, "because of the weather");
    const struct table_look look = {.width = 25};
    assert_prints_as(table, &look,
                     "NAME          REQS  WHERE\n"
                     "größt…all/17     9  here\n"
                     "    because of the\n"
                     "    weather\n");
}

static void test_the_last_column_goes_below_where_there_is_no_room(void **state)
{
    (void)state;
    static const struct {
        size_t width;
        const char *text;
    } cases[] = {{40, "CHECK  FOUND  WHAT TO DO\n"
                      "disk   slow   buy another one, or wait\n"
                      "cpu    fast\n"},
                 {30, "CHECK  FOUND\n"
                      "disk   slow\n"
                      "    buy another one, or wait\n"
                      "cpu    fast\n"}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct table *table = table_new(3);
        table_add(table, (const char *const[]){"CHECK", "FOUND", "WHAT TO DO"});
        table_add(table, (const char *const[]){"disk", "slow", "buy another one, or wait"});
        table_add(table, (const char *const[]){"cpu", "fast", ""});
        const struct table_look look = {.width = cases[i].width, .folds = true};
        assert_prints_as(table, &look, cases[i].text);
    }
}

static void test_the_widest_columns_go_below_whole(void **state)
{
    (void)state;
    struct table *table = table_headed("NODE|HOST|#CORES|GPUS|ENGINES|LABELS");
    TABLE_ROW(table, "n1", "127.0.0.1", "64", "2 of 8 stand-in", "vllm 0.35.0", "region=eu-west");
    TABLE_ROW(table, "n2", "10.0.0.2", "8", "-", "-", "");
    assert_prints_as(table, &(struct table_look){.width = 32, .all_give_way = true},
                     "NODE  HOST       CORES\n"
                     "n1    127.0.0.1     64\n"
                     "    GPUS 2 of 8 stand-in\n"
                     "    ENGINES vllm 0.35.0\n"
                     "    LABELS region=eu-west\n"
                     "n2    10.0.0.2       8\n");
}

static void test_no_row_is_dropped(void **state)
{
    (void)state;
    struct table *table = table_new(1);
    for (int i = 0; i < 10000; i++) {
        table_add(table, (const char *const[]){"x"});
    }
    assert_int_equal(table->rows, 10000);
    table_free(table);
    assert_prints(table_new(2), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_columns_line_up),
        cmocka_unit_test(test_control_characters_are_shown_as_such),
        cmocka_unit_test(test_a_table_fits_its_width),
        cmocka_unit_test(test_the_last_column_goes_below_where_there_is_no_room),
        cmocka_unit_test(test_the_widest_columns_go_below_whole),
        cmocka_unit_test(test_no_row_is_dropped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
