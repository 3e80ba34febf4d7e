/* Promises of relabel: pages join into one that Prometheus accepts, whatever they hold, and within its size. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/metrics/relabel.h"

static bool add(struct relabel *relabel, const char *replica, const char *page)
{
    return relabel_add(relabel, bytes_of_text(page), &(struct metrics_label){"replica", replica}, 1);
}

static void expect_and_free(struct relabel *relabel, const char *page)
{
    struct buf out;
    buf_init(&out, 4096);
    relabel_print(relabel, &out);
    assert_string_equal(buf_text(&out), page);
    buf_free(&out);
    relabel_free(relabel);
}

static void a_family_stands_together_under_one_heading(void **state)
{
    (void)state;
    static const char page[] =
        "# HELP a:b Fish.\n# TYPE a:b histogram\na:b_bucket{le=\"+Inf\"} 2.0\na:b_count 2\na:b_size 1e-3\n";
    struct relabel *relabel = relabel_new(4096);
    assert_true(add(relabel, "1", page) && add(relabel, "2", page));
    expect_and_free(relabel, "# HELP a:b Fish.\n# TYPE a:b histogram\n"
                             "a:b_bucket{replica=\"1\",le=\"+Inf\"} 2.0\na:b_count{replica=\"1\"} 2\n"
                             "a:b_bucket{replica=\"2\",le=\"+Inf\"} 2.0\na:b_count{replica=\"2\"} 2\n"
                             "a:b_size{replica=\"1\"} 1e-3\na:b_size{replica=\"2\"} 1e-3\n");
}

static void our_labels_and_names_win(void **state)
{
    (void)state;
    struct relabel *relabel = relabel_new(4096);
    assert_true(
        add(relabel, "1", "a{x=\"\\\"},\\\\\",replica=\"9\",y=\"é\",} NaN 17\nshoal_up 1\nprocess_open_fds 1\n"));
    expect_and_free(relabel, "a{replica=\"1\",x=\"\\\"},\\\\\",y=\"é\"} NaN\n");
}

static void a_name_may_have_any_characters(void **state)
{
    (void)state;
    struct relabel *relabel = relabel_new(4096);
    assert_true(add(relabel, "\"\\\n", "a 1\n"));
    expect_and_free(relabel, "a{replica=\"\\\"\\\\\\n\"} 1\n");
}

static void malformed_lines_are_left_out(void **state)
{
    (void)state;
    static const char *const pages[] = {"a\n",
                                        "a 1",
                                        "1a 1\n",
                                        "a{x=1} 1\n",
                                        "a{x=\"1} 1\n",
                                        "a{x=\"\\t\"} 1\n",
                                        "a{x=\"1\",x=\"2\"} 1\n",
                                        "a{__name__=\"b\"} 1\n",
                                        "a{x=\"\xff\"} 1\n",
                                        "a{x=\"1\"\n",
                                        "a one\n",
                                        "a 1e999\n",
                                        "a 0x1\n",
                                        "a 1.2.3\n",
                                        "a 1 b\n",
                                        "<html>\n"};
    struct relabel *relabel = relabel_new(4096);
    for (size_t i = 0; i < COUNT_OF(pages); i++) {
        assert_true(add(relabel, "1", pages[i]));
    }
    assert_true(add(relabel, "1", "# HELP a \\q\n# TYPE a fish\na 1\n"));
    expect_and_free(relabel, "a{replica=\"1\"} 1\n");
}

static void a_page_that_does_not_fit_is_left_out_whole(void **state)
{
    (void)state;
    struct relabel *relabel = relabel_new(70);
    assert_true(add(relabel, "1", "a 1\n"));
    assert_false(add(relabel, "2", "a 2\nb 2\nc 2\nd 2\n"));
    assert_true(add(relabel, "3", "# TYPE b gauge\nb 3\n"));
    expect_and_free(relabel, "a{replica=\"1\"} 1\n# TYPE b gauge\nb{replica=\"3\"} 3\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_family_stands_together_under_one_heading), cmocka_unit_test(our_labels_and_names_win),
        cmocka_unit_test(a_name_may_have_any_characters), cmocka_unit_test(malformed_lines_are_left_out),
        cmocka_unit_test(a_page_that_does_not_fit_is_left_out_whole)};
    return cmocka_run_group_tests_name("base.relabel", tests, NULL, NULL);
}
