/* A request that kills engines costs three at most, nobody else is blamed, and streams wait for replicas that load. */
#include "proto/exchange/quarantine.h"
#include "tests/unit/router/lab.h"

#define SECOND UINT64_C(1000000)

static uint64_t ask(struct lab *lab, const char *prompt)
{
    return lab_complete(lab, prompt, "\"stream\":true,\"max_tokens\":60");
}

static void break_down(struct lab *lab, size_t engine)
{
    lab->engines[engine].failed = true;
    lab_pass(lab, 50000);
    lab_down(lab, engine);
    lab->engines[engine].failed = false;
}

static void crash(struct lab *lab, size_t engine)
{
    break_down(lab, engine);
    lab_up(lab, engine);
    lab_pass(lab, 50000);
}

static bool is_alone(struct lab *lab, uint64_t request)
{
    return lab_submit_of(lab, lab_where(lab, request), request)->alone;
}

static size_t submits(const struct lab *lab)
{
    return lab->engines[0].submits_count + lab->engines[1].submits_count + lab->engines[2].submits_count;
}

static void tell(struct lab *from, struct lab *to)
{
    struct proto_suspect suspects[QUARANTINE_MAX];
    const struct proto_view_same same = {.suspects = suspects,
                                         .suspects_count = router_report_suspects(from->router, suspects)};
    lab_leader_says(to, &(struct proto_message){.opcode = PROTO_VIEW_SAME, .any.view_same = same});
}

static void a_killer_is_refused_everywhere_for_a_while(void **state)
{
    (void)state;
    struct lab *lab = lab_new(3), *other = lab_new(1);
    const uint64_t killer = lab_complete(lab, "abc", "");
    for (int i = 0; i < 3; i++) {
        crash(lab, lab_where(lab, killer));
    }
    assert_over(lab, killer, 500);
    assert_over(lab, lab_complete(lab, "abc", "\"stream\":true"), 400);
    assert_int_equal(submits(lab), 3);
    assert_true(lab_metric(lab, "shoal_requests_quarantined_total") == 1);
    tell(lab, other);
    assert_over(other, lab_complete(other, "abc", ""), 400);
    assert_over(other, lab_complete(other, "abc", "\"cache_salt\":\"new\""), 400);
    lab_complete(other, "abd", "");
    lab_complete(other, "abc", "\"top_p\":0.5");
    lab_request(other, "POST", "/v1/completions", "sk-2", "{\"model\":\"m\",\"prompt\":\"abc\"}");
    assert_int_equal(submits(other), 3);
    lab_pass(lab, QUARANTINE_MS * UINT64_C(1000));
    assert_false(is_alone(lab, lab_complete(lab, "abc", "")));
    lab_free(other);
    lab_free(lab);
}

static void a_suspect_and_its_retry_spare_the_last_replica(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    const uint64_t killer = ask(lab, "abc");
    break_down(lab, lab_where(lab, killer));
    break_down(lab, lab_where(lab, killer));
    lab_view(lab, 2, PROTO_REPLICA_PLACED);
    lab_up(lab, 1);
    lab_pass(lab, 100 * SECOND);
    lab_client(lab, killer, ROUTER_CLIENT_GONE);
    const uint64_t retry = ask(lab, "abc");
    lab_pass(lab, 200 * SECOND);
    assert_int_equal(submits(lab), 2);
    assert_int_equal(lab_where(lab, ask(lab, "other")), 1);
    lab_view(lab, 2, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    assert_true(is_alone(lab, retry));
    lab_free(lab);
}

static uint64_t make_suspect(struct lab *lab, const char *prompt)
{
    const uint64_t request = ask(lab, prompt);
    crash(lab, lab_where(lab, request));
    crash(lab, lab_where(lab, request));
    return request;
}

static void a_suspect_that_no_replica_suits_times_out_and_lets_others_pass(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t stranded = lab_complete(lab, "abc", "\"stop_token_ids\":[7]"); /* so it keeps its weights */
    crash(lab, 0);
    break_down(lab, 0);
    lab->version = lab->weights = 9;
    lab->engines[1].is_new = lab->engines[2].is_new = true;
    lab_view(lab, 3, PROTO_REPLICA_PENDING);
    lab_up(lab, 1);
    lab_up(lab, 2);
    assert_true(is_alone(lab, make_suspect(lab, "other")));
    lab_pass(lab, 31 * SECOND);
    assert_int_equal(lab_of(lab, stranded)->status, 503);
    lab_free(lab);
}

static void streams_that_were_under_way_do_not_follow_the_killer(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    for (int i = 0; i < 8; i++) {
        lab_tokens(lab, 0, ask(lab, "old"), 0, "0123456789abcdef");
    }
    const uint64_t killer = ask(lab, "abc");
    lab_view(lab, 3, PROTO_REPLICA_READY);
    lab_up(lab, 1);
    lab_up(lab, 2);
    break_down(lab, 0);
    for (uint64_t i = 1; i < killer; i++) {
        assert_int_equal(lab_where(lab, i), 3 - lab_where(lab, killer));
    }
    lab_free(lab);
}

static void a_suspect_that_waited_behind_another_is_not_blamed(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab->engines[0].isolated = 1;
    const uint64_t request = ask(lab, "abc");
    for (int i = 0; i < 3; i++) {
        crash(lab, 0);
    }
    assert_false(lab_of(lab, request)->over);
    lab->engines[0].isolated = 2 + request;
    crash(lab, 0);
    assert_over(lab, request, 500);
    lab_free(lab);
}

/* The engine lets other requests start when it has the receipt, so one of them may kill it from then on. */
static void a_suspect_is_not_blamed_for_a_death_after_its_receipt(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = ask(lab, "abc");
    lab->engines[0].isolated = 2 + request;
    crash(lab, 0);
    crash(lab, 0);
    lab_tokens(lab, 0, request, 0, "1");
    assert_int_equal(lab->engines[0].receipt, 0);
    lab->engines[0].isolated = 1;
    lab->engines[0].asks_receipt = 77;
    lab_load(lab, 0, false);
    assert_int_equal(lab->engines[0].receipt, 77);
    lab_down(lab, 0);
    lab_up(lab, 0);
    lab_pass(lab, 3500000);
    assert_false(lab_of(lab, request)->over);
    lab_free(lab);
}

static void a_broken_connection_convicts_only_if_the_engine_has_died(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = ask(lab, "abc");
    lab->engines[0].isolated = 2 + request;
    for (int i = 0; i < 8; i++) {
        lab_down(lab, 0);
        lab->engines[0].incarnation--; /* the same process answers */
        lab_up(lab, 0);
        lab_pass(lab, 50000);
    }
    assert_int_equal(submits(lab), 9);
    for (int deaths = 0; deaths < 2; deaths++) {
        assert_false(is_alone(lab, request)); /* mere breaks make no suspect */
        lab_down(lab, 0);
        lab_up(lab, 0);
        lab_pass(lab, 50000);
    }
    assert_int_equal(submits(lab), 11);
    lab_down(lab, 0);
    lab_view(lab, 1, PROTO_REPLICA_PLACED);
    lab_pass(lab, 50000);
    assert_over(lab, request, 500);
    lab_free(lab);
}

static void an_engine_that_outlives_the_connection_convicts_nobody(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = make_suspect(lab, "abc");
    lab->engines[0].isolated = 2 + request;
    lab_pass(lab, 50000);
    lab_down(lab, 0);
    lab_step(lab, &(struct router_event){.kind = ROUTER_LINK_UP, .target = lab->engines[0].link});
    lab_down(lab, 0);
    lab_view(lab, 1, PROTO_REPLICA_PLACED);
    lab_pass(lab, 50000);
    assert_false(lab_of(lab, request)->over);
    lab_free(lab);
}

static void a_connection_that_breaks_before_the_first_report_convicts_nobody(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = ask(lab, "abc");
    crash(lab, 0);
    break_down(lab, 0);
    lab->engines[0].only_greets = true;
    lab_up(lab, 0);
    assert_true(is_alone(lab, request));
    lab_down(lab, 0);
    lab_pass(lab, 50000);
    assert_false(lab_of(lab, request)->over);
    lab_free(lab);
}

static void a_cleared_suspicion_ends_at_other_routers(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1), *other = lab_new(1);
    const uint64_t request = ask(lab, "abc");
    crash(lab, 0);
    crash(lab, 0);
    tell(lab, other);
    assert_true(is_alone(other, ask(other, "abc")));
    lab_client(other, 1, ROUTER_CLIENT_GONE);
    lab_finished(lab, 0, request, PROTO_FINISH_STOP, 0);
    assert_false(is_alone(lab, ask(lab, "abc")));
    lab_pass(other, 4 * SECOND);
    tell(lab, other);
    assert_false(is_alone(other, ask(other, "abc")));
    lab_free(other);
    lab_free(lab);
}

static void all_choices_together_kill_three(void **state)
{
    (void)state;
    struct lab *lab = lab_new(3);
    const uint64_t killer = lab_complete(lab, "abc", "\"n\":6");
    size_t seen[LAB_ENGINES] = {0}, deaths = 0;
    assert_int_equal(submits(lab), 6);
    for (size_t turn = 0; turn < 30; turn++) {
        const size_t engine = turn % LAB_ENGINES;
        if (lab->engines[engine].submits_count > seen[engine]) {
            seen[engine] = lab->engines[engine].submits_count;
            crash(lab, engine);
            deaths++;
        }
    }
    assert_int_equal(deaths, 3);
    assert_over(lab, killer, 500);
    lab_free(lab);
}

static void a_client_that_leaves_before_each_hang_is_detected_is_stopped(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    for (int i = 0; i < 3; i++) {
        const uint64_t request = ask(lab, "abc");
        lab->engines[0].running = lab->engines[0].stands_still = true;
        lab_pass(lab, 5 * SECOND);
        lab_client(lab, request, ROUTER_CLIENT_GONE);
        crash(lab, 0);
    }
    assert_over(lab, ask(lab, "abc"), 400);
    lab_free(lab);
}

static void drains_and_lost_nodes_make_no_suspects(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t request = ask(lab, "abc");
    for (int i = 0; i < 6; i++) {
        if (i < 3) {
            lab_pass_silent(lab, 5 * SECOND, 0);
        } else {
            lab_view(lab, 1, PROTO_REPLICA_DRAINING);
        }
        lab_down(lab, 0);
        lab_view(lab, 1, PROTO_REPLICA_READY);
        lab_up(lab, 0);
        assert_false(is_alone(lab, request));
    }
    lab_free(lab);
}

static void streams_wait_while_their_replica_loads(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    const uint64_t begun = ask(lab, "abc");
    lab_tokens(lab, 0, begun, 0, "x");
    break_down(lab, 0);
    lab_view(lab, 1, PROTO_REPLICA_FAILED);
    const uint64_t fresh = ask(lab, "new");
    lab_pass(lab, 31 * SECOND);
    lab_view(lab, 1, PROTO_REPLICA_PLACED);
    lab_pass(lab, 480 * SECOND);
    assert_true(said(lab, begun, "\n: waiting"));
    lab_view(lab, 1, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    assert_int_equal(lab_submit_of(lab, 0, begun)->attempt, 2);
    assert_int_equal(lab_where(lab, fresh), 0);
    lab_free(lab);
}

static void the_wait_ends_in_a_crowded_router_and_after_failed_starts(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1);
    lab_view(lab, 1, PROTO_REPLICA_PLACED);
    for (int i = 0; i < LAB_OPEN_MAX; i++) {
        ask(lab, "abc");
    }
    lab_pass(lab, 31 * SECOND);
    assert_true(router_open_requests(lab->router) <= LAB_OPEN_MAX / 2);
    const uint64_t request = ask(lab, "abc");
    for (int i = 0; i < 2; i++) {
        lab_view(lab, 1, PROTO_REPLICA_FAILED);
        lab_view(lab, 1, PROTO_REPLICA_PLACED);
    }
    lab_pass(lab, 31 * SECOND);
    assert_over(lab, request, 503);
    lab_free(lab);
}

static void suspicions_do_not_push_a_quarantine_out_of_the_table(void **state)
{
    (void)state;
    struct quarantine table = {0};
    for (uint64_t i = 1; i < 1000; i++) {
        quarantine_note(&table, &(struct proto_suspect){.fingerprint = i, .deaths = i == 1 ? 3 : 2, .left_ms = 1000},
                        true, i);
    }
    assert_int_equal(table.count, QUARANTINE_MAX);
    assert_non_null(quarantine_find(&table, 1, 1000));
    assert_non_null(quarantine_find(&table, 999, 1000));
    ARRAY_FREE(&table);
}

static struct lab *on_nodes(size_t engines)
{
    struct lab *lab = lab_new(engines);
    lab->has_nodes = true;
    lab_view(lab, engines, PROTO_REPLICA_READY);
    return lab;
}

static void kill_thrice(struct lab *lab, const char *prompt)
{
    const uint64_t request = make_suspect(lab, prompt);
    crash(lab, lab_where(lab, request));
    assert_over(lab, request, 500);
}

static void a_verdict_from_one_node_does_not_hold_on_another(void **state)
{
    (void)state;
    struct lab *lab = on_nodes(1), *other = on_nodes(2);
    kill_thrice(lab, "abc");
    kill_thrice(lab, "abd");
    assert_over(lab, ask(lab, "abc"), 400);
    tell(lab, other);
    assert_int_equal(lab_where(other, ask(other, "abc")), 1);
    assert_false(lab_of(other, ask(other, "new"))->over); /* nor is its key blocked */
    lab_free(other);
    lab_free(lab);
}

static void a_verdict_from_one_node_waits_for_a_lost_replica(void **state)
{
    (void)state;
    struct lab *lab = on_nodes(2);
    lab_down(lab, 0);
    lab_view(lab, 2, PROTO_REPLICA_LOST);
    lab_pass(lab, 60 * SECOND);
    const uint64_t request = make_suspect(lab, "abc");
    crash(lab, 1);
    lab_pass(lab, 15 * SECOND);
    assert_int_equal(submits(lab), 3);
    assert_false(lab_of(lab, request)->over);
    lab_view(lab, 2, PROTO_REPLICA_READY);
    lab_up(lab, 0);
    lab_pass(lab, SECOND);
    assert_int_equal(lab_where(lab, request), 0);
    lab_free(lab);
}

static void a_key_without_a_success_is_refused_after_two_quarantines(void **state)
{
    (void)state;
    struct lab *lab = on_nodes(3), *other = on_nodes(3);
    kill_thrice(lab, "abc");
    kill_thrice(lab, "abd");
    const uint64_t admitted = ask(other, "old");
    tell(lab, other);
    crash(other, lab_where(other, admitted));
    crash(other, lab_where(other, admitted));
    assert_over(other, ask(other, "new"), 403);
    assert_true(said(other, 1, "30 more minutes"));
    lab_request(other, "POST", "/v1/completions", "sk-2", "{\"model\":\"m\",\"prompt\":\"abc\"}");
    assert_int_equal(submits(other), 3);
    lab_pass(lab, QUARANTINE_MS * UINT64_C(1000));
    assert_false(is_alone(lab, ask(lab, "new")));
    lab_free(other);
    lab_free(lab);
}

static void a_key_that_succeeds_at_any_router_is_only_confined(void **state)
{
    (void)state;
    struct lab *lab = on_nodes(3), *other = on_nodes(3);
    kill_thrice(lab, "abc");
    tell(lab, other);
    const uint64_t good = ask(other, "good");
    lab_finished(other, lab_where(other, good), good, PROTO_FINISH_STOP, 0);
    tell(other, lab);
    kill_thrice(lab, "abd");
    assert_int_equal(lab_where(lab, ask(lab, "new")), 2);
    tell(lab, other);
    for (int i = 0; i < 6; i++) {
        assert_int_equal(lab_where(other, ask(other, "new")), 2);
    }
    break_down(other, 2);
    assert_int_equal(submits(other), 7); /* they wait for their third */
    lab_free(other);
    lab_free(lab);
}

static void a_flood_of_deadly_requests_runs_one_at_a_time(void **state)
{
    (void)state;
    struct lab *lab = on_nodes(3);
    for (char prompt[] = "a"; prompt[0] < 'e'; prompt[0]++) {
        const uint64_t request = ask(lab, prompt);
        crash(lab, lab_where(lab, request));
        lab_client(lab, request, ROUTER_CLIENT_GONE);
    }
    const uint64_t first = ask(lab, "x"), second = ask(lab, "y");
    assert_int_equal(lab_where(lab, second), LAB_ENGINES);
    lab_finished(lab, lab_where(lab, first), first, PROTO_FINISH_STOP, 0);
    lab_pass(lab, 50000);
    assert_false(is_alone(lab, second));
    lab_free(lab);
}

static void deaths_behind_a_convicted_request_are_not_held_against_a_bystander(void **state)
{
    (void)state;
    struct lab *lab = lab_new(1), *other = lab_new(1);
    lab->engines[0].isolated = 1;
    const uint64_t request = ask(lab, "abc");
    for (int i = 0; i < 5; i++) {
        crash(lab, 0);
    }
    kill_thrice(other, "bad");
    tell(other, lab);
    lab_pass(lab, 50000);
    assert_int_equal(submits(lab), 6);
    for (int i = 0; i < 3; i++) { /* nothing explains these */
        crash(lab, 0);
    }
    lab_pass(lab, 11 * SECOND);
    assert_over(lab, request, 500);
    lab_free(other);
    lab_free(lab);
}

static void a_refused_suspect_goes_elsewhere_or_times_out(void **state)
{
    (void)state;
    struct lab *lab = lab_new(2);
    const uint64_t request = make_suspect(lab, "abc");
    const size_t first = lab_where(lab, request);
    lab_refused(lab, first, request, true, "not_found");
    assert_int_equal(lab_where(lab, request), 1 - first);
    for (int i = 0; i < 700 && !lab_of(lab, request)->over; i++) {
        lab_refused(lab, lab_where(lab, request), request, true, "not_found");
        lab_pass(lab, 50000);
    }
    assert_true(said(lab, request, "No replica of the model could take"));
    lab_free(lab);
}

static void a_killer_that_outlasts_its_version_is_refused_by_the_next(void **state)
{
    (void)state;
    struct lab *lab = lab_new(3);
    const uint64_t killer = lab_complete(lab, "abc", "");
    assert_int_equal(lab_where(lab, killer), 0);
    lab->version = 9;
    lab->engines[0].is_retired = lab->engines[1].is_new = lab->engines[2].is_new = true;
    lab_view(lab, 3, PROTO_REPLICA_READY);
    lab_pass(lab, SECOND);
    for (int i = 0; i < 3; i++) {
        crash(lab, lab_where(lab, killer));
    }
    assert_over(lab, killer, 500);
    assert_over(lab, lab_complete(lab, "abc", ""), 400);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_killer_that_outlasts_its_version_is_refused_by_the_next),
        cmocka_unit_test(a_killer_is_refused_everywhere_for_a_while),
        cmocka_unit_test(a_suspect_and_its_retry_spare_the_last_replica),
        cmocka_unit_test(a_suspect_that_no_replica_suits_times_out_and_lets_others_pass),
        cmocka_unit_test(streams_that_were_under_way_do_not_follow_the_killer),
        cmocka_unit_test(a_suspect_that_waited_behind_another_is_not_blamed),
        cmocka_unit_test(a_broken_connection_convicts_only_if_the_engine_has_died),
        cmocka_unit_test(an_engine_that_outlives_the_connection_convicts_nobody),
        cmocka_unit_test(a_connection_that_breaks_before_the_first_report_convicts_nobody),
        cmocka_unit_test(a_cleared_suspicion_ends_at_other_routers),
        cmocka_unit_test(all_choices_together_kill_three),
        cmocka_unit_test(a_client_that_leaves_before_each_hang_is_detected_is_stopped),
        cmocka_unit_test(drains_and_lost_nodes_make_no_suspects),
        cmocka_unit_test(a_suspect_is_not_blamed_for_a_death_after_its_receipt),
        cmocka_unit_test(streams_wait_while_their_replica_loads),
        cmocka_unit_test(the_wait_ends_in_a_crowded_router_and_after_failed_starts),
        cmocka_unit_test(suspicions_do_not_push_a_quarantine_out_of_the_table),
        cmocka_unit_test(a_verdict_from_one_node_does_not_hold_on_another),
        cmocka_unit_test(a_verdict_from_one_node_waits_for_a_lost_replica),
        cmocka_unit_test(a_key_without_a_success_is_refused_after_two_quarantines),
        cmocka_unit_test(a_key_that_succeeds_at_any_router_is_only_confined),
        cmocka_unit_test(a_flood_of_deadly_requests_runs_one_at_a_time),
        cmocka_unit_test(deaths_behind_a_convicted_request_are_not_held_against_a_bystander),
        cmocka_unit_test(a_refused_suspect_goes_elsewhere_or_times_out),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
