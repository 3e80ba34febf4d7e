/* Promises of tables: what spreadsheets, pandas and R save has the values that it shows, and what could be read in two ways is
 * refused with its line. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/input/tabular.h"

/* The rows as "time/tokens/who ", or "line: error". */
static void assert_read(const char *text, const char *expected)
{
    static const struct tabular_column columns[] = {{"Time", TABULAR_NUMBER, TABULAR_REQUIRED},
                                                    {"InputTokens", TABULAR_COUNT, TABULAR_REQUIRED},
                                                    {"who", TABULAR_TEXT, TABULAR_OPTIONAL}};
    struct tabular table;
    struct error error = {0};
    struct buf out;
    double time, tokens;
    buf_init(&out, 1024);
    enum status status = tabular_open(&table, bytes_of_text(text), columns, COUNT_OF(columns), &error);
    while (status == STATUS_OK && (status = tabular_next(&table, &error)) == STATUS_OK &&
           (status = tabular_number(&table, 0, &time, &error)) == STATUS_OK &&
           (status = tabular_number(&table, 1, &tokens, &error)) == STATUS_OK) {
        buf_printf(&out, "%g/%.0f/%s ", time, tokens, tabular_text(&table, 2));
    }
    if (status != STATUS_CLOSED) {
        buf_clear(&out);
        buf_printf(&out, "%zu: %s", table.line, error.text);
    }
    assert_string_equal(buf_text(&out), expected);
    buf_free(&out);
    tabular_close(&table);
}

static void test_layouts_mean_the_same(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "Time,InputTokens\n0.5,3740\n2,1000",
        "Time,InputTokens\n\" 0.5 \",3740\n# 1,5\n2,1000",
        "input_tokens, TIME \r\n 3740 , 0.5\r\n1000,2\r\n,,\r\n",
        "Time\tInput Tokens\r0.5\t3740\r2\t1000\r",
        "sep=;\nTraffic, \"May\n\nTime;InputTokens;\n0,5;3.740;\n# lunch\n2;1.000;\n",
        "Time,Client,InputTokens\n0.5,\"Miller, \"\"M\"\"\nLtd\",\"3,740\"\n2,5\" disk,\"1,000\"\n",
        "Time,InputTokens\n\"0,5\",3 740\n2,1'000\n",
        "Time,InputTokens,Client\n0.5,3740,M\xfcller\nTime,InputTokens,Client\n2,1000,x\n",
        ",Time,InputTokens\n0,0.5,3740.0\n1,2.0,1000.000\n",
        "   Time  InputTokens\n0   0.5         3740\n1   2.0         1000\n",
        "\"\",\"Time\",\"InputTokens\"\n\"1\",0.5,3740\n\"2\",2,1e+03\n",
        "\"Time\" \"InputTokens\"\n\"7\" 0.5 3740\n\"9\" 2 1000\n",
        "| Time | InputTokens |\n|---|---:|\n| 0.5 | 3740 |\n| 2 | 1000 |\n",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        assert_read(texts[i], "0.5/3740/ 2/1000/ ");
    }
    assert_read("who;Time;InputTokens\n\"a;\"\"b\"\"\";1;2\n#1;3;4", "1/2/a;\"b\" 3/4/#1 ");
}

static void test_other_numbers_decide_what_one_means(void **state)
{
    (void)state;
    assert_read("Time;InputTokens\n1;3.000\n2;1.396", "1/3000/ 2/1396/ ");
    assert_read("Time;InputTokens\n1;3.000\n2.5;7", "1/3/ 2.5/7/ ");
    assert_read("Time;InputTokens\n1.250;3\n2;1.234.567", "1250/3/ 2/1234567/ ");
    assert_read("Time;InputTokens\n1.250;3", "1.25/3/ ");
    assert_read("Time;InputTokens\n1,250;3", "1.25/3/ ");
}

static void test_what_is_wrong_or_ambiguous_is_named(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"Time;InputTokens\n1;3.000",
         "2: InputTokens: 3.000 may be 3 or 3000; write it without a separator of thousands"},
        {"Time,InputTokens\n1,3.740", "2: InputTokens must be a whole number, not 3.740"},
        {"Time,InputTokens\n0,5,3000",
         "2: the row has 3 cells, but the header has 2; put a value that contains ',' in quotes"},
        {"Time,InputTokens,x\n1,2,\"a\nb\"\n3,0x10", "4: InputTokens is not a number: \"0x10\""},
        {"Time,InputTokens\n1,2\n3,\"4\n5,6", "3: a quote is never closed"},
        {"Time,InputTokens\n1,\"2\"3", "2: a cell goes on after its closing quote; inside quotes, write \"\""},
        {"Time,InputTokens,who\n1,2,M\xfcller", "2: who is not UTF-8; save the file as UTF-8, not in a code page"},
        {"Time,InputTokens,time\n", "1: two columns are called Time"},
        {"May\nTime,Tokens\n1,2", "2: the column InputTokens is missing"},
        {"", "1: no row has a column Time"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_read(cases[i][0], cases[i][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_layouts_mean_the_same),
        cmocka_unit_test(test_other_numbers_decide_what_one_means),
        cmocka_unit_test(test_what_is_wrong_or_ambiguous_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
