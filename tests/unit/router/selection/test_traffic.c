/* What a router tells the leader of a model's requests. A token takes the lab's engines 1 ms. */
#include "proto/capacity.h"
#include "tests/unit/router/lab.h"

/* One engine, which has made enough steps to know what they take. */
static struct lab *lab_fitted(void)
{
    struct lab *lab = lab_new(1);
    lab->engines[0].step = 1000;
    lab_load(lab, 0, false);
    return lab;
}

static struct proto_model_traffic report(struct lab *lab)
{
    static struct proto_model_traffic room[CAPACITY_MODELS];
    struct proto_router_report all = {0};
    router_report_traffic(lab->router, room, &all);
    return all.traffic_count > 0 ? room[0] : (struct proto_model_traffic){0};
}

#define assert_ms(us, ms) assert_in_range(us, (ms)*1000 - 1, (ms)*1000)

static void work_is_queued_and_then_done_once(void **state)
{
    (void)state;
    struct lab *lab = lab_fitted();
    (void)lab_request(lab, "POST", "/tokenize", "sk-1", "{\"model\":\"m\",\"prompt\":\"abc\"}");
    assert_int_equal(report(lab).came, 0);
    const uint64_t request = lab_complete(lab, "0123456789", "\"max_tokens\":6");
    assert_int_equal(report(lab).waiting, 1);
    assert_int_equal(report(lab).open, 1);
    assert_ms(report(lab).queued_us, 10);
    lab->cached_told = 1 + 4;
    lab_tokens(lab, 0, request, 0, "abc");
    assert_int_equal(report(lab).waiting + report(lab).queued_us, 0);
    assert_ms(report(lab).prefill_us, 6);
    assert_ms(report(lab).decode_us, 2);
    lab_tokens(lab, 0, request, 3, "def");
    lab_finished(lab, 0, request, PROTO_FINISH_LENGTH, 4);
    const struct proto_model_traffic end = report(lab);
    assert_int_equal(end.came, 1);
    assert_int_equal(end.open + end.late + end.refused, 0);
    assert_ms(end.prefill_us, 6);
    assert_ms(end.decode_us, 5);
    lab_free(lab);
}

static void late_abandoned_and_refused_requests_are_counted(void **state)
{
    (void)state;
    struct lab *lab = lab_fitted();
    lab->engines[0].running = 100;
    lab->engines[0].submits_end = 2;
    lab_load(lab, 0, false);
    const uint64_t late = lab_complete(lab, "abc", "\"max_tokens\":1"), abandoned = lab_complete(lab, "abc", "");
    const uint64_t refused = lab_complete(lab, "abc", "");
    lab_pass(lab, 2100000);
    assert_int_equal(report(lab).waiting, 3);
    lab_tokens(lab, 0, late, 0, "1");
    lab_finished(lab, 0, late, PROTO_FINISH_LENGTH, 0);
    lab_client(lab, abandoned, ROUTER_CLIENT_GONE);
    assert_int_equal(report(lab).late, 2);
    lab_pass(lab, 30000000);
    assert_int_equal(lab_of(lab, refused)->status, 503);
    assert_int_equal(report(lab).refused, 1);
    assert_int_equal(report(lab).late, 2);
    lab_free(lab);
}

static void an_answer_from_the_response_cache_is_no_work(void **state)
{
    (void)state;
    struct lab *lab = lab_fitted();
    lab->keep_s = 60;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const uint64_t first = lab_complete(lab, "abc", "\"max_tokens\":1,\"temperature\":0");
    lab_tokens(lab, 0, first, 0, "1");
    lab_finished(lab, 0, first, PROTO_FINISH_LENGTH, 0);
    assert_int_equal(lab_of(lab, lab_complete(lab, "abc", "\"max_tokens\":1,\"temperature\":0"))->status, 200);
    assert_int_equal(report(lab).came, 2);
    assert_int_equal(report(lab).origins.other_came, 1);
    assert_ms(report(lab).prefill_us, 3);
    lab_free(lab);
}

/* Otherwise the leader would take all that the old weights ever did for the work of one second. */
static void counts_go_on_over_a_change_of_weights_and_its_withdrawal(void **state)
{
    (void)state;
    struct lab *lab = lab_fitted();
    (void)lab_complete(lab, "abc", "");
    lab->version = lab->weights = 7;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    (void)lab_complete(lab, "abc", "");
    assert_int_equal(report(lab).came, 2);
    lab->version = lab->weights = 0;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_int_equal(report(lab).came, 2);
    lab_free(lab);
}

static void flex_is_work_unless_the_model_does_not_scale_for_it(void **state)
{
    (void)state;
    for (int ignores = 0; ignores < 2; ignores++) {
        struct lab *lab = lab_fitted();
        lab->ignores_flex = ignores;
        lab->tiers[0] = PROTO_TIER_FLEX;
        lab_view(lab, 1, PROTO_REPLICA_READY);
        const uint64_t request = lab_complete(lab, "0123456789", "\"max_tokens\":6");
        assert_int_equal(report(lab).waiting, !ignores);
        lab_tokens(lab, 0, request, 0, "abc");
        assert_int_equal(report(lab).prefill_us + report(lab).decode_us == 0, ignores);
        assert_int_equal(report(lab).open, 1);
        lab_free(lab);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(flex_is_work_unless_the_model_does_not_scale_for_it),
        cmocka_unit_test(work_is_queued_and_then_done_once),
        cmocka_unit_test(late_abandoned_and_refused_requests_are_counted),
        cmocka_unit_test(an_answer_from_the_response_cache_is_no_work),
        cmocka_unit_test(counts_go_on_over_a_change_of_weights_and_its_withdrawal),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
