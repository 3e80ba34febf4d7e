/* Requests for a model that is scaled to zero: they wait in silence while the leader wakes it, or are told when to come back. */
#include "sched/quota/purse.h"
#include "tests/unit/router/lab.h"

enum { SECOND = 1000000 };

static const char *const SHORT = "\"max_tokens\":3,\"stream\":true";

static struct lab *resting_lab(void)
{
    struct lab *lab = lab_new(0);
    lab->rest = PROTO_REST_RESTING;
    lab_view(lab, 0, PROTO_REPLICA_READY);
    return lab;
}

static void leader_says(struct lab *lab, uint64_t left_ms, bool lacks_room)
{
    struct proto_wake wake = {.model = BYTES_LITERAL("m"), .left_ms = left_ms, .lacks_room = lacks_room};
    const struct proto_message answer = {.opcode = PROTO_WAKE_ANSWER, .any.wake_answer = {&wake, 1}};
    lab_leader_says(lab, &answer);
    lab_pass(lab, 50000);
}

static void a_request_waits_in_silence_until_the_model_is_awake(void **state)
{
    (void)state;
    struct lab *lab = resting_lab();
    const uint64_t request = lab_complete(lab, "abcd", SHORT);
    assert_int_equal(lab->wake_asks, 1);
    leader_says(lab, 50000, false);
    lab_pass(lab, 50 * SECOND);
    assert_in_range(lab->wake_asks, 200, 252);
    assert_false(lab_of(lab, request)->begun || lab_of(lab, request)->over);
    lab->rest = PROTO_REST_AWAKE;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    lab_tokens(lab, 0, request, 0, "xyz");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    const size_t asks = lab->wake_asks;
    lab_pass(lab, SECOND);
    assert_int_equal(lab->wake_asks, asks);
    lab_free(lab);
}

static void a_resting_models_last_replica_gets_nothing_new(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t admitted = lab_complete(lab, "abcd", SHORT);
    lab->rest = PROTO_REST_RESTING;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_client(lab, lab_complete(lab, "efgh", SHORT), ROUTER_CLIENT_GONE);
    assert_int_equal(lab->engines[0].submits_count, 1);
    lab_tokens(lab, 0, admitted, 0, "xyz");
    lab_finished(lab, 0, admitted, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, admitted, 200);
    lab_free(lab);
}

static void what_is_refused_or_needs_no_replica_wakes_nothing(void **state)
{
    (void)state;
    struct lab *lab = resting_lab();
    assert_over(lab, lab_request(lab, "POST", "/v1/completions", "sk-9", "{\"model\":\"m\",\"prompt\":\"a\"}"), 401);
    assert_over(lab, lab_complete(lab, "abcd", "\"temperature\":-1"), 400);
    assert_over(lab, lab_request(lab, "POST", "/tokenize", "sk-1", "{\"model\":\"m\",\"prompt\":\"a\"}"), 200);
    assert_over(lab, lab_request(lab, "GET", "/v1/models/m", "sk-1", ""), 200);
    assert_over(lab, lab_request(lab, "GET", "/ready?model=m", NULL, ""), 200);
    lab->budgets[0] = 1 << PURSE_TOTAL_TOKENS; /* of which this router gets nothing */
    lab_view(lab, 0, PROTO_REPLICA_READY);
    const uint64_t unpaid = lab_complete(lab, "abcd", SHORT);
    lab_pass(lab, 5 * SECOND);
    assert_over(lab, unpaid, 503);
    assert_int_equal(lab->wake_asks, 0);
    lab_free(lab);
}

static void a_refusal_says_when_to_come_back(void **state)
{
    (void)state;
    const struct {
        const char *timeout_ms;
        uint64_t left_ms, wait_s;
        bool lacks_room;
        unsigned status, retry_after_s;
        const char *code;
    } cases[] = {
        {NULL, 119500, 0, false, 503, 120, "model_waking"}, {"5000", 8000, 0, false, 503, 8, "model_waking"},
        {NULL, 0, 55, false, 503, 10, "model_waking"},      {"5000", 0, 5, false, 504, 2, "deadline_exceeded"},
        {NULL, 0, 0, true, 503, 30, "service_unavailable"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct lab *lab = resting_lab();
        lab->timeout_ms = cases[i].timeout_ms;
        const uint64_t request = lab_complete(lab, "abcd", SHORT);
        leader_says(lab, cases[i].left_ms, cases[i].lacks_room);
        if (cases[i].wait_s > 0) {
            lab_pass(lab, (cases[i].wait_s - 1) * SECOND);
            assert_false(lab_of(lab, request)->over);
            lab_pass(lab, SECOND);
        }
        assert_over(lab, request, cases[i].status);
        assert_int_equal(lab_of(lab, request)->retry_after_s, cases[i].retry_after_s);
        assert_true(said(lab, request, cases[i].code));
        lab_free(lab);
    }
}

static void an_old_answer_refuses_no_new_request(void **state)
{
    (void)state;
    struct lab *lab = resting_lab();
    leader_says(lab, 0, true);
    const uint64_t request = lab_complete(lab, "abcd", SHORT);
    lab_pass(lab, SECOND);
    assert_false(lab_of(lab, request)->over);
    lab_free(lab);
}

static void a_request_outlasts_a_version_that_is_withdrawn_while_it_wakes(void **state)
{
    (void)state;
    struct lab *lab = resting_lab();
    lab->rest = PROTO_REST_WAKING;
    lab->version = lab->weights = 7;
    lab->on_trial = true;
    lab_view(lab, 0, PROTO_REPLICA_READY);
    const uint64_t request = lab_complete(lab, "abcd", SHORT);
    lab_pass(lab, 3 * SECOND);
    lab->version = lab->weights = 0;
    lab->on_trial = false;
    lab_view(lab, 0, PROTO_REPLICA_READY);
    lab->rest = PROTO_REST_AWAKE;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    lab_tokens(lab, 0, request, 0, "xyz");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_over(lab, request, 200);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_outlasts_a_version_that_is_withdrawn_while_it_wakes),
        cmocka_unit_test(a_request_waits_in_silence_until_the_model_is_awake),
        cmocka_unit_test(a_resting_models_last_replica_gets_nothing_new),
        cmocka_unit_test(what_is_refused_or_needs_no_replica_wakes_nothing),
        cmocka_unit_test(a_refusal_says_when_to_come_back),
        cmocka_unit_test(an_old_answer_refuses_no_new_request),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
