/* Where shoal shall send something is http:// or https:// with a host, and nothing that a log must not show. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/input/url.h"

static void test_faults(void **state)
{
    (void)state;
    const char *const good[] = {"https://a.example", "HTTP://127.0.0.1:8000/x?y=%20z#@", "http://[::1]:80/"};
    const char *const bad[] = {"",           "a.example",       "ftp://a",        "file:///etc/passwd", "https://",
                               "https:///x", "http://:80/",     "https://a b/",   "https://a/\n",       "https://ä/",
                               "http",       "https://u:p@a/x", "https://a/\"x\""};
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        assert_null(url_fault(bytes_of_text(good[i])));
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_non_null(url_fault(bytes_of_text(bad[i])));
    }
    assert_non_null(url_fault(BYTES_LITERAL("https://a/\0b")));
}

static void test_hosts(void **state)
{
    (void)state;
    assert_int_equal(url_host_length("https://a.example:443/secret"), 21);
    assert_int_equal(url_host_length("https://a?x"), 9);
    assert_int_equal(url_host_length("a.example"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_faults), cmocka_unit_test(test_hosts)};
    return cmocka_run_group_tests_name("base.url", tests, NULL, NULL);
}
