/* Spans on their way to a collector: where that may be, and that no more than so much waits for one that is not there. */
#include <netinet/in.h>
#include <unistd.h>

#include "router/shell/tracer.h"
#include "tests/unit/router/support.h"

static void an_address_is_checked(void **state)
{
    (void)state;
    static const char *const fine[] = {"http://127.0.0.1:4318", "https://otel.example.com/", "HTTP://[::1]:4318",
                                       "http://collector/custom/path"};
    static const char *const wrong[] = {"",
                                        "127.0.0.1:4318",
                                        "ftp://a",
                                        "http://",
                                        "http:///v1",
                                        "http://:4318",
                                        "http://me:secret@a",
                                        "http://a?b=c",
                                        "http://a b",
                                        "http://a\n",
                                        "http://\xc3\xa4"};
    struct error error;
    for (size_t i = 0; i < COUNT_OF(fine); i++) {
        assert_int_equal(tracer_check(fine[i], &(struct opts_list){0}, &error), STATUS_OK);
    }
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        assert_int_equal(tracer_check(wrong[i], &(struct opts_list){0}, &error), STATUS_INVALID);
        assert_non_null(strstr(error.text, "--traces"));
    }
}

static double dropped(struct metrics *metrics, const char *why)
{
    return metric_value(metrics_counter(metrics, "shoal_spans_dropped_total", "", "why", why));
}

static void what_is_too_much_is_dropped_and_counted(void **state)
{
    (void)state;
    enum { LENGTH = 1 << 20 };
    assert_int_equal(setenv("no_proxy", "*", 1), 0);
    struct metrics *metrics = metrics_new();
    static const struct opts_list no_headers;
    const int held = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    assert_int_equal(bind(held, (struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(getsockname(held, (struct sockaddr *)&address, &(socklen_t){sizeof(address)}), 0);
    char url[32];
    (void)snprintf(url, sizeof(url), "http://127.0.0.1:%d", ntohs(address.sin_port));
    const struct tracer_config config = {.url = url,
                                         .headers = &no_headers,
                                         .name = "r1",
                                         .version = "1",
                                         .metrics = metrics}; /* nobody listens there */
    struct tracer *tracer = NULL;
    struct error error = {0};
    assert_int_equal(tracer_open(&config, &tracer, &error), STATUS_OK);
    char *spans = malloc(LENGTH);
    assert_non_null(spans);
    memset(spans, ' ', LENGTH);
    double count = 0;
    for (; dropped(metrics, "full") == 0; count += 3) {
        tracer_take(tracer, bytes_of(spans, LENGTH), 3);
    }
    assert_true(dropped(metrics, "full") == 3);
    tracer_close(tracer);
    assert_true(dropped(metrics, "full") + dropped(metrics, "unreachable") == count);
    (void)close(held);
    free(spans);
    metrics_free(metrics);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_address_is_checked),
        cmocka_unit_test(what_is_too_much_is_dropped_and_counted),
    };
    return cmocka_run_group_tests_name("router.tracer", tests, NULL, NULL);
}
