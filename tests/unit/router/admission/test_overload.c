/* Too many for the model's replicas: whoever would wait in vain learns so at once, and when to come again. */
#include "tests/unit/router/lab.h"

enum { PLACES = 2, GAP_US = 1000000, FIT = 22 /* that wait for less than 3/4 of 30 s */ };

/* An engine has done with it, and has a place for the next one. */
static void finish(struct lab *lab, uint64_t request)
{
    lab_tokens(lab, 0, request, 0, "1");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 0);
    assert_int_equal(lab_of(lab, request)->status, 200);
    lab->engines[0].submits_end++;
    lab_load(lab, 0, false);
}

/* One engine whose places are taken, where one became free every second while others waited; nobody does now. */
static struct lab *lab_busy(void)
{
    struct lab *lab = lab_new(1);
    lab->engines[0].running = 100; /* or its streams would be taken for lost, and the last places be kept */
    lab->engines[0].submits_end = PLACES + 1;
    lab_load(lab, 0, false);
    uint64_t first = 0;
    for (int i = 0; i < 16 + PLACES; i++) {
        const uint64_t request = lab_complete(lab, "abc", "\"max_tokens\":1");
        first = i == 0 ? request : first;
    }
    for (uint64_t i = 0; i < 16; i++) {
        lab_pass(lab, GAP_US);
        finish(lab, first + i);
    }
    return lab;
}

static uint64_t other_tenants(struct lab *lab)
{
    return lab_request(lab, "POST", "/v1/completions", "sk-2", "{\"model\":\"m\",\"prompt\":\"abc\"}");
}

static void who_would_wait_too_long_is_refused_at_once(void **state)
{
    (void)state;
    struct lab *lab = lab_busy();
    for (int i = 0; i < FIT; i++) {
        assert_false(lab_of(lab, lab_complete(lab, "abc", ""))->over);
    }
    const uint64_t encoded = lab->held_encode;
    lab->hold_encode = true;
    const uint64_t refused = lab_complete(lab, "abc", ""), next = lab_complete(lab, "abc", "");
    assert_int_equal(lab->held_encode, encoded); /* and none since */
    assert_int_equal(lab_of(lab, refused)->status, 503);
    assert_true(said(lab, refused, "\"code\":\"overloaded\""));
    assert_true(said(lab, refused, "--wait-limit") && said(lab, refused, "/v1/batches"));
    assert_int_equal(lab_of(lab, refused)->retry_after_s, 1);
    assert_int_equal(lab_of(lab, next)->retry_after_s, 2); /* one place later */
    lab->hold_encode = false;
    lab->engines[0].submits_end += 2;
    lab_load(lab, 0, false);
    assert_false(lab_of(lab, lab_complete(lab, "abc", ""))->over);
    lab_free(lab);
}

/* It does not wait for the other one's queue. */
static void another_tenant_is_let_in(void **state)
{
    (void)state;
    struct lab *lab = lab_busy();
    for (int i = 0; i <= FIT; i++) {
        lab_complete(lab, "abc", "");
    }
    assert_true(lab_of(lab, lab_complete(lab, "abc", ""))->over);
    assert_false(lab_of(lab, other_tenants(lab))->over);
    lab_free(lab);
}

static void questions_that_need_no_replica_are_answered(void **state)
{
    (void)state;
    struct lab *lab = lab_busy();
    for (int i = 0; i <= FIT; i++) {
        lab_complete(lab, "abc", "");
    }
    const uint64_t counted = lab_request(lab, "POST", "/tokenize", "sk-1", "{\"model\":\"m\",\"prompt\":\"abc\"}");
    assert_int_equal(lab_of(lab, counted)->status, 200);
    lab_free(lab);
}

/* Before anybody has left, a burst is not an overload: it waits, as long as that may take. */
static void a_burst_waits(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->engines[0].submits_end = 2;
    lab_load(lab, 0, false);
    for (int i = 0; i < 30; i++) {
        assert_false(lab_of(lab, lab_complete(lab, "abc", ""))->over);
        lab_pass(lab, 100000);
    }
    lab_free(lab);
}

static void whoever_waited_in_vain_hears_that_it_is_an_overload(void **state)
{
    (void)state;
    struct lab *lab = lab_busy();
    const uint64_t request = lab_complete(lab, "abc", "");
    lab_pass(lab, 31000000);
    assert_int_equal(lab_of(lab, request)->status, 503);
    assert_true(said(lab, request, "\"code\":\"overloaded\""));
    assert_in_range(lab_of(lab, request)->retry_after_s, 2, 60);
    lab_free(lab);
}

/* The queue is the lower tier's own. */
static void a_higher_tier_is_let_in(void **state)
{
    (void)state;
    struct lab *lab = lab_busy();
    for (int i = 0; i <= FIT; i++) {
        lab_complete(lab, "abc", "\"service_tier\":\"flex\"");
    }
    assert_true(lab_of(lab, lab_complete(lab, "abc", "\"service_tier\":\"flex\""))->over);
    assert_false(lab_of(lab, lab_complete(lab, "abc", ""))->over);
    lab_free(lab);
}

/* A higher tier takes every place that it can. The lower one's queue is short, but moves at a ninth of the pace. */
static void a_tier_that_is_overtaken_is_refused_at_once(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->engines[0].running = 100;
    lab->engines[0].submits_end = 2;
    lab_load(lab, 0, false);
    uint64_t admitted[40];
    size_t count = 0;
    lab_complete(lab, "abc", "\"max_tokens\":1");
    for (int second = 0; second < 150; second++) {
        lab_complete(lab, "abc", "\"max_tokens\":1");
        const uint64_t flex =
            second % 3 == 0 ? lab_complete(lab, "abc", "\"max_tokens\":1,\"service_tier\":\"flex\"") : 0;
        if (flex != 0 && second >= 80 && second < 120 && !lab_of(lab, flex)->over) {
            admitted[count++] = flex;
        }
        lab_pass(lab, GAP_US);
        finish(lab, lab_last(lab, 0)->stream);
    }
    assert_true(count >= 3);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(lab_of(lab, admitted[i])->status, 200);
    }
    lab_free(lab);
}

/* The youngest of the lowest tier, of whom no engine has heard. */
static void a_full_router_gives_way_to_a_higher_tier(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->engines[0].submits_end = 2;
    lab_load(lab, 0, false);
    for (int i = 0; i < LAB_OPEN_MAX; i++) {
        lab_complete(lab, "abc", i < LAB_OPEN_MAX / 2 ? "\"service_tier\":\"flex\"" : "");
    }
    const uint64_t same = other_tenants(lab);
    assert_false(lab_of(lab, same)->over);
    assert_int_equal(lab_of(lab, LAB_OPEN_MAX / 2)->status, 503);
    assert_true(said(lab, LAB_OPEN_MAX / 2, "\"code\":\"overloaded\""));
    assert_false(lab_of(lab, LAB_OPEN_MAX / 2 - 1)->over);
    lab->tiers[0] = lab->tiers[1] = PROTO_TIER_FLEX;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_int_equal(lab_of(lab, lab_complete(lab, "abc", ""))->status, 503); /* nobody is below it */
    assert_false(
        lab_of(lab, other_tenants(lab))->over); /* a smaller tenant displaces its own tier, but no higher one */
    assert_int_equal(lab_of(lab, LAB_OPEN_MAX / 2 - 1)->status, 503);
    assert_false(lab_of(lab, LAB_OPEN_MAX)->over);
    lab_free(lab);
}

/* 4 s are too long for somebody who waits for 3 s. */
static void whoever_waits_less_is_refused_earlier(void **state)
{
    (void)state;
    struct lab *lab = lab_busy();
    for (int i = 0; i < 3; i++) {
        lab_complete(lab, "abc", "");
    }
    lab->timeout_ms = "3000";
    const uint64_t refused = lab_complete(lab, "abc", "");
    assert_int_equal(lab_of(lab, refused)->status, 503);
    assert_int_equal(lab_of(lab, refused)->retry_after_s, 1);
    lab->timeout_ms = "5000";
    assert_false(lab_of(lab, lab_complete(lab, "abc", ""))->over);
    lab_free(lab);
}

static void nobody_waits_longer_than_they_say(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->engines[0].running = 100;
    lab->timeout_ms = "4000";
    const uint64_t served = lab_complete(lab, "abc", ""), dropped = lab_complete(lab, "abc", "");
    assert_int_equal(lab_submit_of(lab, 0, served)->deadline_ms, 4000);
    lab->engines[0].submits_end = 3;
    lab_load(lab, 0, false);
    const uint64_t waits = lab_complete(lab, "abc", "");
    lab_tokens(lab, 0, served, 0, "1");
    lab_pass(lab, 3900000);
    assert_false(lab_of(lab, waits)->over);
    lab_pass(lab, 200000);
    assert_int_equal(lab_of(lab, waits)->status, 504);
    assert_true(said(lab, waits, "\"code\":\"deadline_exceeded\""));
    assert_false(lab_of(lab, dropped)->over); /* that is its engine's to say */
    lab_refused(lab, 0, dropped, false, "timeout");
    assert_int_equal(lab_of(lab, dropped)->status, 504);
    assert_false(lab_of(lab, served)->over); /* it has begun */
    lab_free(lab);
}

/* A prompt of 100 tokens takes 0.1 s here, once that is known. */
static void what_no_replica_can_do_in_time_is_refused_at_once(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    char prompt[101] = "";
    memset(prompt, 'a', sizeof(prompt) - 1);
    lab->timeout_ms = "50";
    const uint64_t before = lab_complete(lab, prompt, "");
    assert_false(lab_of(lab, before)->over);
    lab_client(lab, before, ROUTER_CLIENT_GONE);
    lab_pass(lab, 5000000);
    const uint64_t refused = lab_complete(lab, prompt, "");
    assert_int_equal(lab_of(lab, refused)->status, 503);
    assert_true(said(lab, refused, "\"code\":\"overloaded\""));
    lab->timeout_ms = "500";
    assert_false(lab_of(lab, lab_complete(lab, prompt, ""))->over);
    lab_free(lab);
}

static void a_timeout_is_a_number(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    static const char *const wrong[] = {"0", "-1", "1.5", "5s", " 5", "86400001", "99999999999999999999"};
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        lab->timeout_ms = wrong[i];
        const uint64_t request = lab_complete(lab, "abc", "");
        assert_int_equal(lab_of(lab, request)->status, 400);
        assert_true(said(lab, request, "x-request-timeout-ms"));
    }
    lab->timeout_ms = "86400000";
    assert_false(lab_of(lab, lab_complete(lab, "abc", ""))->over);
    lab_free(lab);
}

static void assert_headers(unsigned status, unsigned retry_after_s, const char *expected)
{
    char headers[OPENAI_RETRY_HEADERS_MAX];
    openai_retry_headers(status, retry_after_s, headers, sizeof(headers));
    assert_string_equal(headers, expected);
}

/* The official clients come again after any 429 and 5xx, unless they are told otherwise. */
static void clients_do_not_come_again_in_vain(void **state)
{
    (void)state;
    assert_headers(503, 7, "Retry-After: 7\r\n");
    assert_headers(429, 60, "Retry-After: 60\r\n");
    assert_headers(429, 86400, "Retry-After: 86400\r\nx-should-retry: false\r\n"); /* a budget's next day */
    assert_headers(429, 0, "x-should-retry: false\r\n");
    assert_headers(500, 0, "x-should-retry: false\r\n");
    assert_headers(400, 0, "");
    assert_headers(408, 0, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_would_wait_too_long_is_refused_at_once),
        cmocka_unit_test(another_tenant_is_let_in),
        cmocka_unit_test(questions_that_need_no_replica_are_answered),
        cmocka_unit_test(a_burst_waits),
        cmocka_unit_test(whoever_waited_in_vain_hears_that_it_is_an_overload),
        cmocka_unit_test(a_higher_tier_is_let_in),
        cmocka_unit_test(a_tier_that_is_overtaken_is_refused_at_once),
        cmocka_unit_test(a_full_router_gives_way_to_a_higher_tier),
        cmocka_unit_test(whoever_waits_less_is_refused_earlier),
        cmocka_unit_test(nobody_waits_longer_than_they_say),
        cmocka_unit_test(what_no_replica_can_do_in_time_is_refused_at_once),
        cmocka_unit_test(a_timeout_is_a_number),
        cmocka_unit_test(clients_do_not_come_again_in_vain),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
