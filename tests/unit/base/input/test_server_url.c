/* A server's URL is read as people paste it, and a pattern allows what it names and nothing that only looks alike. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/input/server_url.h"

static void test_urls(void **state)
{
    static const char *const good[][3] = {{"http://GPU1:8000", "gpu1:8000", ""},
                                          {"http://gpu1/v1/", "gpu1:80", ""},
                                          {"https://gw.example.com/qwen/v1", "gw.example.com:443", "/qwen"},
                                          {"http://[fd00::1]:81/", "[fd00::1]:81", ""}};
    static const char *const bad[] = {
        "gpu1:8000",   "http://a:0",   "http://a:65536", "http://a:",    "http://a:8x",   "http://a?b",
        "http://[::1", "http://[a:b]", "http://*.a",     "http://u:p@a", "http://[::1]x", "http://[]"};
    struct server_url url;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(good); i++) {
        assert_null(server_url_parse(bytes_of_text(good[i][0]), &url));
        assert_string_equal(url.authority, good[i][1]);
        assert_string_equal(url.prefix, good[i][2]);
        assert_true(server_url_matches(&url, bytes_of_text(url.authority)));
    }
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        assert_non_null(server_url_parse(bytes_of_text(bad[i]), &url));
    }
}

static void test_patterns(void **state)
{
    static const struct {
        const char *patterns, *url;
        bool matches;
    } cases[] = {{"", "http://a", false},
                 {"b A", "http://a:1", true},
                 {"a:80", "https://a", false},
                 {"gpu1", "http://gpu10", false},
                 {"*.example.com", "http://a.b.example.com", true},
                 {"*.example.com", "http://example.com", false},
                 {"*.example.com", "http://badexample.com", false},
                 {"*.0.0.1", "http://10.0.0.1", false},
                 {"10.0.0.0/23:8000", "http://10.0.1.9:8000", true},
                 {"10.0.0.0/23", "http://10.0.2.9", false},
                 {"10.0.0.0/8", "http://10.0.0.1.example.com", false},
                 {"0.0.0.0/0", "http://[fd00::1]", false},
                 {"[fd00::/64]", "http://[FD00:0::5]", true}};
    static const char *const bad[] = {"",         "*",   "gpu*", "a/8", "10.0.0.0/33",
                                      "http://a", "a:0", "a b",  "a,b", "fd00::1"};
    struct server_url url;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_null(server_url_parse(bytes_of_text(cases[i].url), &url));
        if (server_url_matches(&url, bytes_of_text(cases[i].patterns)) != cases[i].matches) {
            fail_msg("'%s' against %s", cases[i].patterns, cases[i].url);
        }
    }
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        assert_false(server_pattern_is_valid(bytes_of_text(bad[i])));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_urls), cmocka_unit_test(test_patterns)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
