/* Admission: a request meets the gates in their order, waits at one at a time, and reaches no engine before the last. */
#include "router/calls/router_gates.h"
#include "sched/quota/purse.h"
#include "sched/quota/share.h"
#include "tests/unit/router/lab.h"

static struct request *request_of(struct lab *lab, uint64_t number)
{
    struct request *request = map_get_u64(&lab->router->requests_by_number, number);
    assert_non_null(request);
    return request;
}

static bool waits_at(struct lab *lab, uint64_t number, enum gate gate)
{
    const struct admission *admission = &request_of(lab, number)->admission;
    return admission->waits && admission->gate == gate;
}

/* "t1" may send one request a minute, and has a budget of which no coordinator gives this router anything. */
static struct lab *new_lab(void)
{
    struct lab *lab = lab_new(1);
    lab->limits[LIMIT_REQUESTS] = 1;
    lab->budgets[0] = 1 << PURSE_TOTAL_TOKENS;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    return lab;
}

/* Without a leader, the limit's gate lets it pass after a while. */
static void pass_limits(struct lab *lab, uint64_t request)
{
    for (int ticks = 0; waits_at(lab, request, GATE_LIMITS); ticks++) {
        assert_true(ticks < 200);
        assert_false(request_of(lab, request)->is_started);
        assert_true(list_empty(&lab->router->wallet.waiting));
        lab_pass(lab, 50000);
    }
}

static void a_request_waits_at_one_gate_after_the_other(void **state)
{
    (void)state;
    struct lab *lab = new_lab();
    lab->hold_encode = true;
    const uint64_t request = lab_complete(lab, "abcd", "\"max_tokens\":3");
    assert_true(waits_at(lab, request, GATE_ENCODE));
    assert_true(list_empty(&lab->router->shares.waiting));
    lab_encode(lab);
    assert_true(waits_at(lab, request, GATE_LIMITS));
    pass_limits(lab, request);
    assert_true(waits_at(lab, request, GATE_BUDGETS));
    lab_pass(lab, 3000000);
    assert_over(lab, request, 503); /* not 429: the limit that it has used up was not asked again */
    assert_true(said(lab, request, "budget_unavailable"));
    assert_int_equal(lab->engines[0].submits_count, 0);
    lab_free(lab);
}

static void the_first_gate_that_refuses_is_the_one_that_answers(void **state)
{
    (void)state;
    struct lab *lab = new_lab();
    lab->router->config.strict_fields = true;
    const char *too_long = "\"max_tokens\":9999";
    assert_over(lab, lab_complete(lab, "abcd", too_long), 400); /* before limits and budgets */
    const uint64_t first = lab_complete(lab, "abcd", "\"max_tokens\":3");
    pass_limits(lab, first);
    lab_client(lab, first, ROUTER_CLIENT_GONE);
    /* The limit is reached from here on, and each request has one fault more than the last. */
    assert_over(lab, lab_complete(lab, "abcd", too_long), 429);
    assert_over(lab,
                lab_request(lab, "POST", "/v1/completions", "sk-1",
                            "{\"model\":\"none\",\"prompt\":\"a\",\"max_tokens\":9999}"),
                404);
    const uint64_t strange = lab_request(lab, "POST", "/v1/completions", "sk-1",
                                         "{\"model\":\"none\",\"prompt\":\"a\",\"max_tokens\":9999,\"strange\":1}");
    assert_over(lab, strange, 400);
    assert_true(said(lab, strange, "strange"));
    lab_free(lab);
}

static void only_its_own_gate_lets_a_waiting_request_go_on(void **state)
{
    (void)state;
    const char *body = "{\"model\":\"o\",\"prompt\":\"a\"}";
    struct lab *lab = lab_new(1);
    lab->has_other = lab->hold_text = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t stays = lab_request(lab, "POST", "/v1/completions", "sk-1", body);
    const uint64_t leaves = lab_request(lab, "POST", "/v1/completions", "sk-1", body);
    for (enum gate gate = 0; gate < GATE_COUNT; gate++) {
        gates_retry(lab->router, request_of(lab, stays), gate);
        assert_true(waits_at(lab, stays, GATE_TOKENIZER));
    }
    lab_client(lab, leaves, ROUTER_CLIENT_GONE);
    assert_int_equal(router_open_requests(lab->router), 1);
    struct router_event loaded = {
        .kind = ROUTER_TEXT_LOADED, .target = lab->held_text, .words = text_model_hold(lab->words)};
    lab_step(lab, &loaded);
    assert_true(request_of(lab, stays)->is_started);
    assert_false(request_of(lab, stays)->admission.waits);
    assert_int_equal(request_of(lab, stays)->streams[0]->state, STREAM_WAITING);
    lab_free(lab);
}

static void a_request_does_not_wait_for_the_tokenizer_of_a_model_that_is_gone(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->has_other = lab->hold_text = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t request = lab_request(lab, "POST", "/v1/completions", "sk-1", "{\"model\":\"o\",\"prompt\":\"a\"}");
    assert_true(waits_at(lab, request, GATE_TOKENIZER));
    lab->has_other = false;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_over(lab, request, 503);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_waits_at_one_gate_after_the_other),
        cmocka_unit_test(the_first_gate_that_refuses_is_the_one_that_answers),
        cmocka_unit_test(only_its_own_gate_lets_a_waiting_request_go_on),
        cmocka_unit_test(a_request_does_not_wait_for_the_tokenizer_of_a_model_that_is_gone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
