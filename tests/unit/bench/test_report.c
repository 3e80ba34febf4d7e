/* Reports: JSON that can be read back, pages that are safe and complete with any data, and numbers that don't mislead. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "bench/report.h"
#include "tests/unit/bench/queue.h"

static struct report report;

static struct buf written(struct queue queue, void (*write)(const struct report *report, struct buf *out))
{
    struct buf out;
    report = (struct report){.command = "shoal bench",
                             .workload = "some",
                             .share = 0.99,
                             .price_hour = 3.6,
                             .target = {.ttft_ms = 50},
                             .runs_count = 1,
                             .runs = {{.url = "http://h/v1", .model = "<script>\"m\"", .samples = queue_play(&queue)}}};
    summary_compute(&report.runs[0].samples, &report.target, 0, &report.runs[0].summary);
    buf_init(&out, 1 << 24);
    write(&report, &out);
    samples_free(&report.runs[0].samples);
    return out;
}

static const struct queue runs[] = {
    {.rate = 100, .for_s = 10, .ttft_ms = 20, .tpot_ms = 2, .slots = 8},
    {.rate = 100, .for_s = 10, .ttft_ms = 20, .tpot_ms = 2, .slots = 1}, /* overloaded */
    {.rate = 100, .for_s = 1, .slots = 1, .refusals = 1},
    {.rate = 1, .for_s = 0.001, .slots = 1},
    {.rate = 1},
};

static void json_is_read_back_by_compare(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT_OF(runs); i++) {
        struct buf text = written(runs[i], report_write_json);
        struct json *root;
        struct compare_side side;
        assert_int_equal(json_parse(buf_bytes(&text), &root, NULL), STATUS_OK);
        assert_int_equal(compare_read(root, &side, NULL), STATUS_OK);
        assert_int_equal(side.blocks[9].sent, report.runs[0].summary.blocks[9].sent);
        assert_string_equal(side.model, report.runs[0].model);
        if (i == 0) { /* 0.001 a second for 11,100 tokens */
            assert_near(json_number(json_get(json_get(root, "cost"), "per_1000_tokens"), 0), 1 / 11100.0, 1e-6);
            assert_near(side.all.times[SUMMARY_TTFT].at[SUMMARY_P99], 20, 0.01);
            assert_int_equal(json_count(json_get(root, "warnings")), 0);
        }
        json_free(root);
        buf_free(&text);
    }
}

static void a_page_needs_nothing_else_and_obeys_no_name(void **state)
{
    static const char *const never[] = {"<script", "src=",  "href=", "url(", "@import",
                                        "nan ",    "nan\"", "inf ",  "inf\""};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(runs); i++) {
        struct buf text = written(runs[i], report_write_html);
        for (size_t k = 0; k < COUNT_OF(never); k++) {
            assert_null(strstr(buf_text(&text), never[k]));
        }
        assert_non_null(strstr(buf_text(&text), "<pre>shoal bench</pre>"));
        assert_int_equal(strstr(buf_text(&text), "overloaded") != NULL, i == 1);
        buf_free(&text);
    }
}

static void numbers_have_three_digits_and_hide_no_miss(void **state)
{
    static const struct {
        double value;
        enum unit unit;
        const char *text;
    } cases[] = {{1234567.8, UNIT_NUMBER, "1,234,568"},
                 {0.00012345, UNIT_NUMBER, "0.000123"},
                 {100, UNIT_NUMBER, "100"},
                 {-123.4, UNIT_NUMBER, "-123"},
                 {NAN, UNIT_MS, "-"},
                 {12.34, UNIT_MS, "12.3 ms"},
                 {999.7, UNIT_MS, "1 s"},
                 {0.99, UNIT_PERCENT, "99%"},
                 {0.99996, UNIT_PERCENT, "99.996%"},
                 {1, UNIT_PERCENT, "100%"},
                 {1.5, UNIT_CLOCK, "1.5 s"},
                 {150, UNIT_CLOCK, "2 min 30 s"},
                 {7199, UNIT_CLOCK, "2 h"}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct units_text written_text = units_write(cases[i].value, cases[i].unit);
        assert_string_equal(written_text.text, cases[i].text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(json_is_read_back_by_compare),
        cmocka_unit_test(a_page_needs_nothing_else_and_obeys_no_name),
        cmocka_unit_test(numbers_have_three_digits_and_hide_no_miss),
    };
    return cmocka_run_group_tests_name("bench.report", tests, NULL, NULL);
}
