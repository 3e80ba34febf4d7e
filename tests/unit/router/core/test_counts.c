/* What /metrics tells by model and by reason: calls of the API and nothing else, and no text of a client's. */
#include "tests/unit/router/lab.h"

static uint64_t page(struct lab *lab)
{
    return lab_request(lab, "GET", "/metrics", NULL, "");
}

static void only_calls_of_the_api_are_counted(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    assert_true(said(lab, page(lab), "shoal_model_requests_total{model=\"m\",code=\"200\"} 0\n"));
    const uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":1");
    lab_tokens(lab, 0, request, 0, "1");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    (void)lab_request(lab, "GET", "/health", NULL, "");
    (void)lab_request(lab, "POST", "/health", NULL, "");
    (void)lab_request(lab, "GET", "/v1/models", "sk-1", "");
    (void)lab_request(lab, "POST", "/v1/completions", "sk-1", "{\"model\":\"secret\",\"prompt\":\"a\"}");
    (void)lab_request(lab, "POST", "/v1/completions", "sk-3", "{}");
    (void)lab_request(lab, "GET", "/nowhere", NULL, "");
    const uint64_t text = page(lab);
    assert_true(said(lab, text, "shoal_model_requests_total{model=\"m\",code=\"200\"} 1\n"));
    assert_true(said(lab, text, "shoal_model_requests_total{model=\"other\",code=\"200\"} 1\n"));
    assert_true(said(lab, text, "shoal_model_requests_total{model=\"other\",code=\"401\"} 1\n"));
    assert_true(said(lab, text, "shoal_model_requests_total{model=\"other\",code=\"404\"} 2\n"));
    assert_false(said(lab, text, "shoal_model_requests_total{model=\"other\",code=\"405\"}"));
    assert_false(said(lab, text, "secret"));
    assert_true(said(lab, text, "shoal_requests_total{code=\"405\"} 1\n")); /* which has them all */
    lab_free(lab);
}

static void counters_begin_at_zero(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t text = page(lab);
    assert_true(said(lab, text, "shoal_model_requests_total{model=\"m\",code=\"503\"} 0\n"));
    assert_true(said(lab, text, "shoal_model_requests_total{model=\"m\",code=\"500\"} 0\n"));
    assert_true(said(lab, text, "shoal_requests_total{code=\"504\"} 0\n"));
    assert_true(said(lab, text, ",model=\"m\",type=\"output\"} 0\n"));
    assert_true(said(lab, text, "\nshoal_cost_total{tenant=\""));
    lab_free(lab);
}

static void times_are_a_models_and_of_each_token(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":9");
    lab_tokens(lab, 0, request, 0, "1");
    lab->now_us += 40000;
    lab_tokens(lab, 0, request, 1, "2345"); /* one message with four tokens: 10 ms each */
    const uint64_t text = page(lab);
    assert_true(said(lab, text, "shoal_queue_seconds_count{model=\"m\"} 1\n"));
    assert_true(said(lab, text, "shoal_model_ttft_seconds_count{model=\"m\"} 1\n"));
    assert_true(said(lab, text, "shoal_ttft_seconds_count 1\n"));
    assert_true(said(lab, text, "shoal_itl_seconds_bucket{le=\"0.0056\"} 0\n"));
    assert_true(said(lab, text, "shoal_itl_seconds_bucket{le=\"0.01\"} 4\n"));
    assert_true(said(lab, text, "shoal_itl_seconds_sum 0.04\n"));
    lab_free(lab);
}

static void streams_that_move_say_why(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    const uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":9");
    lab_refused(lab, lab_where(lab, request), request, true, "busy");
    lab_down(lab, lab_where(lab, request));
    lab_pass(lab, 200000); /* the other one has refused it lately */
    const uint64_t text = page(lab);
    assert_true(said(lab, text, "shoal_resubmissions_total{why=\"refused\"} 1\n"));
    assert_true(said(lab, text, "shoal_resubmissions_total{why=\"disconnected\"} 1\n"));
    assert_true(said(lab, text, "shoal_resubmissions_total{why=\"draining\"} 0\n"));
    assert_true(said(lab, text, "shoal_queue_seconds_count{model=\"m\"} 1\n"));
    lab_free(lab);
}

static void a_models_series_go_with_it(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->has_other = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_true(said(lab, page(lab), "shoal_queue_seconds_count{model=\"o\"} 0\n"));
    lab->has_other = false;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_false(said(lab, page(lab), "model=\"o\""));
    lab_free(lab);
}

static unsigned status_of_page(bool metrics_apart)
{
    struct metrics *metrics = metrics_new();
    const struct router_config config = {
        .name = "r1", .version = "1", .incarnation = 1, .metrics = metrics, .metrics_apart = metrics_apart};
    struct router *router = router_new(&config);
    const struct api_http http = {.method = BYTES_LITERAL("GET"), .target = BYTES_LITERAL("/metrics")};
    const struct router_event event = {.kind = ROUTER_REQUEST, .now_us = 1, .target = 1, .http = &http};
    struct router_actions actions;
    router_actions_init(&actions);
    router_step(router, &event, &actions);
    assert_int_equal(actions.count, 1);
    const unsigned status = actions.items[0].http_status;
    router_actions_free(&actions);
    router_free(router);
    metrics_free(metrics);
    return status;
}

static void clients_need_not_see_the_page(void **state)
{
    (void)state;
    assert_int_equal(status_of_page(false), 200);
    assert_int_equal(status_of_page(true), 404);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_calls_of_the_api_are_counted),    cmocka_unit_test(counters_begin_at_zero),
        cmocka_unit_test(times_are_a_models_and_of_each_token), cmocka_unit_test(streams_that_move_say_why),
        cmocka_unit_test(a_models_series_go_with_it),           cmocka_unit_test(clients_need_not_see_the_page),
    };
    return cmocka_run_group_tests_name("router.counts", tests, NULL, NULL);
}
