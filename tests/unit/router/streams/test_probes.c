/* Promises about sick replicas, as clients and the leader see them. sched's test_checkup has the rules' cases. */
#include <string.h>

#include "base/mem.h"
#include "sched/sickness.h"
#include "tests/unit/router/lab.h"

static const char *answers[LAB_ENGINES]; /* to probes; NULL: it refuses them */
static size_t answered[LAB_ENGINES], probes;

static void pass(struct lab *lab, unsigned seconds)
{
    for (unsigned tick = 0; tick < 4 * seconds; tick++) {
        for (size_t i = 0; i < LAB_ENGINES; i++) {
            while (answered[i] < lab->engines[i].submits_count) {
                const struct lab_submit *submit = &lab->engines[i].submits[answered[i]++];
                probes += submit->is_probe;
                if (submit->is_probe && answers[i] != NULL) {
                    lab_tokens(lab, i, submit->stream, 0, answers[i]);
                    lab_finished(lab, i, submit->stream, PROTO_FINISH_LENGTH, 0);
                } else if (submit->is_probe) {
                    lab_refused(lab, i, submit->stream, false, "invalid");
                }
            }
        }
        lab_pass(lab, 250000);
    }
}

static struct lab *lab_with(const char *first_answer)
{
    struct lab *lab = lab_new(LAB_ENGINES);
    lab->takes_probes = true;
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        answers[i] = i == 0 ? first_answer : "lmnop";
        answered[i] = probes = 0;
        lab->engines[i].running = 1;
        lab_down(lab, i);
        lab_up(lab, i);
    }
    return lab;
}

/* Whether the first engine gets any of a few requests at once. */
static bool is_used(struct lab *lab)
{
    bool is = false;
    for (int i = 0; i < 9; i++) {
        is |= lab_where(lab, lab_complete(lab, "abc", "\"stream\":true")) == 0;
    }
    for (uint64_t i = 0; i < 9; i++) {
        lab_client(lab, lab->request_last - i, ROUTER_CLIENT_GONE);
    }
    return is;
}

static void assert_reported(struct lab *lab, enum sickness cause, bool is_proven)
{
    struct proto_router_report report = {0};
    router_report_unreached(lab->router, &report);
    assert_int_equal(report.findings_count, cause != SICKNESS_NONE);
    if (cause != SICKNESS_NONE) {
        assert_true(bytes_is(report.findings[0].replica, "m/0"));
        assert_int_equal(report.findings[0].sickness, cause);
        assert_int_equal(report.findings[0].is_proven, is_proven);
    }
    mem_free(report.findings);
    mem_free((void *)report.unreached);
}

static void a_wrong_replica_loses_its_streams_without_a_leader_and_returns_when_cured(void **state)
{
    (void)state;
    struct lab *lab = lab_with("lmnoq");
    const uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    assert_int_equal(lab_where(lab, request), 0);
    pass(lab, 2);
    assert_reported(lab, SICKNESS_WRONG, true);
    assert_int_not_equal(lab_where(lab, request), 0);
    assert_string_equal(lab_submit_of(lab, lab_where(lab, request), request)->holder, "");
    assert_false(is_used(lab));
    answers[0] = "lmnop";
    pass(lab, 5);
    assert_reported(lab, SICKNESS_NONE, false);
    assert_true(is_used(lab));
    lab_free(lab);
}

static void one_of_two_that_loops_loses_its_stream_before_that_ends(void **state)
{
    (void)state;
    struct lab *lab = lab_with("lmnop");
    lab_down(lab, 2);
    answered[2] = SIZE_MAX;
    pass(lab, 1);
    const uint64_t request = lab_complete(lab, "abc", "\"stream\":true,\"max_tokens\":110");
    assert_int_equal(lab_where(lab, request), 0);
    answers[0] = "zzzzz";
    for (size_t sent = 0; sent < 100; sent += 5) {
        lab_tokens(lab, 0, request, sent, answers[0]);
    }
    pass(lab, 2);
    assert_reported(lab, SICKNESS_WRONG, true);
    assert_int_equal(lab_where(lab, request), 1);
    lab_free(lab);
}

static void a_failing_replica_is_the_last_resort(void **state)
{
    (void)state;
    struct lab *lab = lab_with(NULL);
    pass(lab, 2);
    assert_reported(lab, SICKNESS_FAILING, true);
    assert_false(is_used(lab));
    lab_down(lab, 1);
    lab_down(lab, 2);
    assert_true(is_used(lab));
    lab_free(lab);
}

static void probes_that_break_the_connection_are_a_failure(void **state)
{
    (void)state;
    struct lab *lab = lab_with("lmnop");
    pass(lab, 1);
    answered[0] = SIZE_MAX;
    for (int i = 0; i < 3; i++) {
        lab_down(lab, 0);
        lab->engines[0].incarnation--;
        lab_up(lab, 0);
        pass(lab, 1);
    }
    assert_reported(lab, SICKNESS_FAILING, true);
    lab_free(lab);
}

static void the_leaders_verdict_holds_until_a_probe_or_an_operator_ends_it(void **state)
{
    (void)state;
    struct lab *lab = lab_with("lmnop");
    pass(lab, 1);
    answers[0] = "zzzzz";
    lab->engines[0].sickness = SICKNESS_WRONG;
    lab_view(lab, LAB_ENGINES, PROTO_REPLICA_READY);
    assert_false(is_used(lab));
    pass(lab, 10);
    assert_false(is_used(lab));
    lab->engines[0].sickness = SICKNESS_NONE;
    lab->engines[0].is_pardoned = true;
    lab_view(lab, LAB_ENGINES, PROTO_REPLICA_READY);
    pass(lab, 10);
    assert_true(is_used(lab));
    assert_reported(lab, SICKNESS_WRONG, false);
    lab_free(lab);
}

static void probes_are_no_demand_and_can_be_switched_off(void **state)
{
    (void)state;
    struct lab *lab = lab_with("lmnop");
    struct proto_model_traffic traffic[2];
    struct proto_router_report report = {0};
    pass(lab, 610);
    assert_int_equal(probes, 2 * LAB_ENGINES);
    router_report_traffic(lab->router, traffic, &report);
    assert_int_equal(report.traffic_count, 0);
    assert_int_equal(lab->questions, 0);
    lab->never_probes = true;
    lab_view(lab, LAB_ENGINES, PROTO_REPLICA_READY);
    pass(lab, 610);
    assert_int_equal(probes, 2 * LAB_ENGINES);
    lab_free(lab);
}

static const struct lab_submit *answer_greedily(struct lab *lab)
{
    const uint64_t request = lab_complete(lab, "abc", "\"temperature\":0");
    if (lab_where(lab, request) != 0) {
        return NULL;
    }
    lab_tokens(lab, 0, request, 0, "x$");
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    return lab_last(lab, 0);
}

static void a_new_generation_ends_blocks_and_responses_and_old_replicas_add_none(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->keep_s = 100;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    const struct lab_submit *before = answer_greedily(lab);
    assert_null(answer_greedily(lab));
    lab->cache_generation = 7;
    lab->version = 7;
    lab->engines[0].is_retired = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_memory_equal(answer_greedily(lab)->cache_key, before->cache_key, 32);
    lab->engines[0].is_retired = false;
    lab->engines[0].is_new = true;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    assert_memory_not_equal(answer_greedily(lab)->cache_key, before->cache_key, 32);
    assert_null(answer_greedily(lab));
    lab_free(lab);
}

static void a_stream_that_its_server_keeps_dropping_fails_in_the_end(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->lacks = PROTO_FEATURE_PROMPT_SCORES;
    lab->engines[0].running = 1;
    lab->engines[0].intake_tokens = 100;
    lab_down(lab, 0);
    lab_up(lab, 0);
    const uint64_t request = lab_complete(lab, "abc", "\"stream\":true");
    for (int i = 0; i < 100 && !lab_of(lab, request)->over; i++) {
        lab_pass(lab, 2000000);
        assert_non_null(answer_greedily(lab));
    }
    assert_true(lab_of(lab, request)->over);
    assert_int_equal(lab_submit_of(lab, 0, request)->attempt, 12);
    lab_free(lab);
}

static void a_probe_that_its_server_has_dropped_is_cancelled(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->lacks = PROTO_FEATURE_PROMPT_SCORES;
    lab->takes_probes = true;
    lab->engines[0].running = 1;
    lab->engines[0].submits_uncounted = 1000;
    lab_down(lab, 0);
    lab_up(lab, 0);
    lab_pass(lab, 1000000);
    const struct lab_submit probe = *lab_last(lab, 0);
    assert_true(probe.is_probe);
    lab_pass(lab, 15000000);
    assert_int_equal(lab->engines[0].cancels, 0); /* it may wait behind long streams */
    assert_non_null(answer_greedily(lab));
    lab_pass(lab, 500000);
    assert_int_equal(lab->engines[0].cancelled_stream, probe.stream);
    assert_reported(lab, SICKNESS_NONE, false);
    lab_free(lab);
}

static void servers_get_half_the_batch_that_they_have_twice_died_of(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(answer_greedily(lab)->beside_tokens, 0);
        lab->engines[0].failed = true;
        lab->engines[0].fatal_tokens = 1600;
        lab_pass(lab, 1000000);
        lab_down(lab, 0);
        lab->engines[0].failed = false;
        lab->engines[0].fatal_tokens = 0;
        lab_up(lab, 0);
    }
    assert_in_range(answer_greedily(lab)->beside_tokens, 800, 801);
    lab_pass(lab, 250000000);
    assert_int_equal(answer_greedily(lab)->beside_tokens, 0);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wrong_replica_loses_its_streams_without_a_leader_and_returns_when_cured),
        cmocka_unit_test(one_of_two_that_loops_loses_its_stream_before_that_ends),
        cmocka_unit_test(a_failing_replica_is_the_last_resort),
        cmocka_unit_test(probes_that_break_the_connection_are_a_failure),
        cmocka_unit_test(the_leaders_verdict_holds_until_a_probe_or_an_operator_ends_it),
        cmocka_unit_test(probes_are_no_demand_and_can_be_switched_off),
        cmocka_unit_test(a_new_generation_ends_blocks_and_responses_and_old_replicas_add_none),
        cmocka_unit_test(a_stream_that_its_server_keeps_dropping_fails_in_the_end),
        cmocka_unit_test(a_probe_that_its_server_has_dropped_is_cancelled),
        cmocka_unit_test(servers_get_half_the_batch_that_they_have_twice_died_of)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
