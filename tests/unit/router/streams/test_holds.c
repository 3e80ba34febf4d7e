/* Promises of holding: prompts go at once unless a batch is full, the rest goes to whichever is free first, nobody fails for having waited here
 * instead of there, and only the tenants of running conversations wait for the caches. */
#include <stdio.h>

#include "base/mem.h"
#include "sched/routing/hold.h"
#include "tests/unit/router/lab.h"

#define LONG "0123456789012345678901234567890123456789"

enum { SECOND_US = 1000000, BATCH = 2 };

/* One prompt keeps each engine busy. */
static struct lab *lab_that_holds(size_t engines)
{
    struct lab *lab = lab_new(engines);
    for (size_t i = 0; i < engines; i++) {
        lab_down(lab, i);
        lab->engines[i].intake_tokens = 30;
        lab->engines[i].batch_streams = BATCH;
        lab->engines[i].running = 1; /* of another router */
        lab_up(lab, i);
    }
    lab_pass(lab, 3 * (uint64_t)SECOND_US);
    return lab;
}

static uint64_t ask(struct lab *lab, const char *key, const char *prompt)
{
    char body[300];
    (void)snprintf(body, sizeof(body), "{\"model\":\"m\",\"prompt\":\"%s\",\"max_tokens\":1,\"stream\":true}", prompt);
    return lab_request(lab, "POST", "/v1/completions", key, body);
}

static void answer(struct lab *lab, uint64_t request)
{
    const size_t engine = lab_where(lab, request);
    assert_int_not_equal(engine, LAB_ENGINES);
    lab_tokens(lab, engine, request, 0, "x");
    lab_finished(lab, engine, request, PROTO_FINISH_LENGTH, 0);
    assert_true(said(lab, request, "\"length\""));
}

/* Answers are slow, so BATCH streams of a holder are enough for an engine. */
static struct lab *lab_with_slow_answers(size_t engines)
{
    struct lab *lab = lab_that_holds(engines);
    for (size_t i = 0; i < engines; i++) {
        lab->engines[i].step_base_s = 1;
        lab_load(lab, i, false);
    }
    answer(lab, ask(lab, "sk-1", LONG)); /* which tells the router how long answers are */
    lab_pass(lab, SECOND_US);
    return lab;
}

/* Returns the first of them. */
static uint64_t fill_batches(struct lab *lab, const char *key, size_t engines)
{
    const uint64_t first = ask(lab, key, LONG);
    for (size_t i = 1; i < engines * BATCH; i++) {
        assert_int_not_equal(lab_where(lab, ask(lab, key, LONG)), LAB_ENGINES);
    }
    return first;
}

static void prompts_are_not_held_while_the_batch_has_a_slot(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slow_answers(1);
    lab->engines[0].slots_now = 1 + 4 * BATCH;
    lab->engines[0].queued_tokens = 100000;
    lab_load(lab, 0, false);
    for (int i = 0; i < 4 * BATCH; i++) {
        assert_int_equal(lab_where(lab, ask(lab, "sk-1", LONG)), 0);
    }
    assert_int_equal(lab_where(lab, ask(lab, "sk-1", LONG)), LAB_ENGINES);
    lab_free(lab);
}

static void held_streams_go_in_order_to_the_replica_that_is_free(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slow_answers(2);
    uint64_t ending = fill_batches(lab, "sk-1", 2);
    const size_t engine = lab_where(lab, ending);
    const uint64_t first = ending + (2 * (uint64_t)BATCH);
    for (int i = 0; i < 6; i++) {
        assert_int_equal(lab_where(lab, ask(lab, "sk-1", LONG)), LAB_ENGINES);
    }
    for (uint64_t request = first; request < first + 6; request++) {
        answer(lab, ending);
        assert_int_equal(lab_where(lab, request), engine);
        assert_int_equal(lab_where(lab, request + 1), LAB_ENGINES);
        ending = request;
    }
    lab_free(lab);
}

static void another_tenant_is_not_held_behind_one_that_fills_the_batch(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slow_answers(1);
    (void)fill_batches(lab, "sk-1", 1);
    assert_int_equal(lab_where(lab, ask(lab, "sk-1", LONG)), LAB_ENGINES);
    assert_int_equal(lab_where(lab, ask(lab, "sk-2", LONG)), 0);
    lab_free(lab);
}

static void as_many_outlast_the_timeout_as_the_engine_has_places(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slow_answers(1);
    const uint64_t first = ask(lab, "sk-1", LONG), places = 5 * BATCH - 1; /* the last is left to other tenants */
    lab->engines[0].submits_uncounted = lab->engines[0].submits_count + 1; /* it is the one that runs */
    lab_load(lab, 0, false);
    for (int i = 0; i < 20; i++) {
        (void)ask(lab, "sk-1", LONG);
    }
    lab_pass(lab, 100 * (uint64_t)SECOND_US);
    assert_int_equal(lab->engines[0].submits_count, 1 + BATCH);
    assert_int_equal(lab_of(lab, first + places)->status, 503);
    for (uint64_t request = first; request < first + places; request++) {
        assert_true(said(lab, request, ": keep-alive"));
        answer(lab, request);
    }
    lab_free(lab);
}

static void a_held_stream_times_out_once_its_replicas_are_gone(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slow_answers(1);
    (void)fill_batches(lab, "sk-1", 1);
    const uint64_t held = ask(lab, "sk-1", LONG);
    assert_int_equal(lab_where(lab, held), LAB_ENGINES);
    lab_view(lab, 0, PROTO_REPLICA_READY);
    lab_pass(lab, 31 * (uint64_t)SECOND_US);
    assert_int_equal(lab_of(lab, held)->status, 503);
    lab_free(lab);
}

static void a_stream_that_is_not_begun_is_taken_back_soon_and_only_so_often(void **state)
{
    (void)state;
    struct lab *lab = lab_that_holds(2);
    lab->engines[0].submits_unbegun = lab->engines[1].submits_unbegun = 1;
    const uint64_t request = ask(lab, "sk-1", LONG);
    const size_t first = lab_where(lab, request);
    lab->engines[first].queued_tokens = 1000;
    lab_pass(lab, 800000);
    lab->engines[first].queued_tokens = 0;
    assert_int_equal(lab_where(lab, request), 1 - first);
    assert_int_equal(lab->engines[first].cancelled_stream, request);
    lab_pass(lab, 20 * (uint64_t)SECOND_US);
    assert_int_equal(lab_metric(lab, "shoal_streams_taken_back_total"), 3);
    assert_int_equal(lab_metric(lab, "shoal_streams_restarted_total"), 0);
    answer(lab, request);
    lab_free(lab);
}

static void a_stream_that_may_hang_its_replica_is_not_taken_to_the_next(void **state)
{
    (void)state;
    struct lab *lab = lab_that_holds(2);
    const uint64_t request = ask(lab, "sk-1", LONG);
    const size_t first = lab_where(lab, request);
    lab->engines[first].stands_still = true;
    lab_pass(lab, 5 * (uint64_t)SECOND_US);
    assert_int_equal(lab_where(lab, request), first);
    lab->engines[first].stands_still = false;
    lab_pass(lab, SECOND_US);
    assert_int_equal(lab_where(lab, request), 1 - first);
    lab_free(lab);
}

static void unrated_work_is_taken_back_only_before_it_has_begun(void **state)
{
    (void)state;
    const uint64_t late_us = 50 * (uint64_t)SECOND_US;
    struct route_load busy = {.report = {.queued_tokens = 1000}}, idle = {0};
    struct hold_replica here = {.load = &busy}, there = {.load = &idle};
    struct hold_stream stream = {.tokens = 100, .predicted_s = 1, .submit = 1};
    list_init(&there.sent);
    assert_true(hold_takes_back(&stream, &here, &there, 1, late_us));
    stream.has_unrated_work = true;
    assert_false(hold_takes_back(&stream, &here, &there, 1, late_us));
    busy.report.submits_unbegun = stream.submit;
    assert_true(hold_takes_back(&stream, &here, &there, 1, late_us));
}

/* The first tenant's conversations fill both replicas. One of them, on the first, began with LONG. The second has so many blocks. */
static struct lab *lab_with_full_caches(size_t blocks)
{
    struct lab *lab = lab_that_holds(2);
    answer(lab, ask(lab, "sk-1", LONG));
    for (size_t i = 0; i < 2; i++) {
        lab_stored(lab, i, lab_last(lab, 0), 0, i == 0 ? 2 : blocks);
        lab->engines[i].conversations_room = 1;
        lab->engines[i].small_tokens = 20;
        lab->engines[i].conversations_tenant = load_u32le(lab_last(lab, 0)->cache_key);
        lab_load(lab, i, false);
    }
    return lab;
}

static void new_conversations_wait_for_room_and_take_it_one_by_one(void **state)
{
    (void)state;
    struct lab *lab = lab_with_full_caches(1);
    const uint64_t first = ask(lab, "sk-1", "a" LONG), second = ask(lab, "sk-1", "b" LONG);
    answer(lab, ask(lab, "sk-1", LONG LONG));
    answer(lab, ask(lab, "sk-2", "a" LONG));
    lab_pass(lab, 40 * (uint64_t)SECOND_US);
    assert_int_equal(lab_where(lab, first), LAB_ENGINES);
    lab->engines[1].room_tokens[FAIR_DEFAULT] = 60;
    lab_pass(lab, 200000);
    assert_int_equal(lab_where(lab, first), 1);
    assert_int_equal(lab_where(lab, second), LAB_ENGINES);
    lab->engines[1].room_tokens[FAIR_DEFAULT] = 0;
    lab_load(lab, 1, false);
    answer(lab, first);
    lab_pass(lab, 19 * (uint64_t)SECOND_US);
    assert_int_equal(lab_where(lab, second), LAB_ENGINES);
    lab_pass(lab, SECOND_US);
    answer(lab, second);
    lab_free(lab);
}

static void a_request_that_is_not_small_needs_some_room_in_its_own_tier(void **state)
{
    (void)state;
    static const struct {
        uint32_t small_tokens, priority_room, default_room;
        bool is_priority, goes;
    } cases[] = {{20, 20, 20, false, false}, {20, 21, 21, false, true}, {60, 0, 0, false, true},
                 {20, 60, 0, false, false},  {20, 60, 0, true, true},   {20, 0, 0, true, false}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct lab *lab = lab_with_full_caches(1);
        lab->tiers[0] = cases[i].is_priority ? PROTO_TIER_PRIORITY : lab->tiers[0];
        lab_view(lab, 2, PROTO_REPLICA_READY);
        lab->engines[1].small_tokens = cases[i].small_tokens;
        lab->engines[1].room_tokens[FAIR_PRIORITY] = cases[i].priority_room;
        lab->engines[1].room_tokens[FAIR_DEFAULT] = cases[i].default_room;
        lab_load(lab, 1, false);
        assert_int_equal(lab_where(lab, ask(lab, "sk-1", "a" LONG)), cases[i].goes ? 1 : LAB_ENGINES);
        lab_free(lab);
    }
}

static void nobody_waits_for_a_server_that_caches_nothing(void **state)
{
    (void)state;
    struct lab *lab = lab_with_full_caches(0);
    assert_int_equal(lab_where(lab, ask(lab, "sk-1", "a" LONG)), 1);
    lab_free(lab);
}

static void a_client_with_a_timeout_is_held_for_half_of_it(void **state)
{
    (void)state;
    struct lab *lab = lab_with_full_caches(1);
    lab->timeout_ms = "4000";
    const uint64_t request = ask(lab, "sk-1", "a" LONG);
    lab_pass(lab, 1900000);
    assert_int_equal(lab_where(lab, request), LAB_ENGINES);
    lab_pass(lab, 200000);
    answer(lab, request);
    lab_free(lab);
}

/* Of three that come while the batch is full; each is answered. */
static bool serves_newest_first(struct lab *lab, const char *key)
{
    const uint64_t first = fill_batches(lab, key, 1);
    const uint64_t last = first + BATCH + 2;
    for (int i = 0; i < 3; i++) {
        (void)ask(lab, key, LONG);
    }
    answer(lab, first);
    const bool does = lab_where(lab, last) == 0;
    answer(lab, first + 1);
    for (uint64_t i = 0; i < 3; i++) {
        answer(lab, does ? last - i : last - 2 + i);
    }
    return does;
}

static void only_a_tenant_whose_waiting_clients_leave_gets_its_newest_first(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slow_answers(1);
    for (int waits = 0; waits < 2; waits++) {
        for (int i = 0; i < 6; i++) {
            const uint64_t request = ask(lab, "sk-1", LONG);
            if (!waits) {
                lab_tokens(lab, 0, request, 0, "x");
            }
            lab_pass(lab, 3 * (uint64_t)SECOND_US);
            lab_client(lab, request, ROUTER_CLIENT_GONE);
        }
        assert_int_equal(serves_newest_first(lab, "sk-1"), waits);
        assert_false(serves_newest_first(lab, "sk-2"));
    }
    lab_pass(lab, 11 * (uint64_t)SECOND_US);
    assert_false(serves_newest_first(lab, "sk-1"));

    struct proto_router_report report = {0};
    uint64_t late = 0;
    router_report_counts(lab->router, &report);
    for (size_t i = 0; i < report.counts_count; i++) {
        late += bytes_is(report.counts[i].code, "slow") ? report.counts[i].count : 0;
    }
    assert_int_equal(late, 6);
    mem_free(report.counts);
    lab_free(lab);
}

static void each_tier_has_its_own_prompts_at_a_replica(void **state)
{
    (void)state;
    struct lab *lab = lab_with_slow_answers(1);
    lab->tiers[1] = PROTO_TIER_PRIORITY;
    lab_view(lab, 1, PROTO_REPLICA_READY);
    (void)fill_batches(lab, "sk-1", 1);
    assert_int_equal(lab_where(lab, ask(lab, "sk-1", LONG)), LAB_ENGINES);
    assert_int_equal(lab_where(lab, fill_batches(lab, "sk-2", 2)), 0); /* twice as many beside others */
    assert_int_equal(lab_where(lab, ask(lab, "sk-2", LONG)), LAB_ENGINES);
    lab_free(lab);
}

static void a_stream_that_later_ones_have_passed_is_taken_to_an_idle_replica(void **state)
{
    (void)state;
    const uint64_t late_us = 50 * (uint64_t)SECOND_US;
    const struct route_load idle = {.report.cost.token_s = 1e-3};
    const struct route_load busy = {
        .report = {.queued_tokens = 1000, .submits_unbegun = 5, .has_all_streams = true, .cost.token_s = 1e-3}};
    struct hold_replica here = {.load = &busy, .unbegun = {2, 3}, .unbegun_count = 2};
    struct hold_replica there = {.load = &idle};
    list_init(&there.sent);
    for (uint64_t submit = 1; submit <= 5; submit++) {
        const struct hold_stream stream = {.tokens = 100, .predicted_s = 1, .submit = submit};
        assert_int_equal(hold_takes_back(&stream, &here, &there, 1, late_us), submit != 1 && submit != 4);
    }
}

static void a_sound_server_keeps_the_prompt_that_it_works_on(void **state)
{
    (void)state;
    const uint64_t late_us = 50 * (uint64_t)SECOND_US;
    struct route_load busy = {.report = {.queued_tokens = 1000, .has_all_streams = true, .cost.token_s = 1e-3}},
                      idle = {.report.cost.token_s = 1e-3};
    struct hold_replica here = {.load = &busy}, there = {.load = &idle};
    const struct hold_stream stream = {.tokens = 100, .predicted_s = 1, .submit = 1};
    list_init(&there.sent);
    assert_false(hold_takes_back(&stream, &here, &there, 1, late_us));
    busy.report.cost.token_s *= 3;
    assert_true(hold_takes_back(&stream, &here, &there, 1, late_us));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_sound_server_keeps_the_prompt_that_it_works_on),
        cmocka_unit_test(each_tier_has_its_own_prompts_at_a_replica),
        cmocka_unit_test(only_a_tenant_whose_waiting_clients_leave_gets_its_newest_first),
        cmocka_unit_test(held_streams_go_in_order_to_the_replica_that_is_free),
        cmocka_unit_test(another_tenant_is_not_held_behind_one_that_fills_the_batch),
        cmocka_unit_test(prompts_are_not_held_while_the_batch_has_a_slot),
        cmocka_unit_test(a_stream_that_later_ones_have_passed_is_taken_to_an_idle_replica),
        cmocka_unit_test(as_many_outlast_the_timeout_as_the_engine_has_places),
        cmocka_unit_test(a_held_stream_times_out_once_its_replicas_are_gone),
        cmocka_unit_test(a_stream_that_is_not_begun_is_taken_back_soon_and_only_so_often),
        cmocka_unit_test(a_stream_that_may_hang_its_replica_is_not_taken_to_the_next),
        cmocka_unit_test(new_conversations_wait_for_room_and_take_it_one_by_one),
        cmocka_unit_test(unrated_work_is_taken_back_only_before_it_has_begun),
        cmocka_unit_test(a_request_that_is_not_small_needs_some_room_in_its_own_tier),
        cmocka_unit_test(nobody_waits_for_a_server_that_caches_nothing),
        cmocka_unit_test(a_client_with_a_timeout_is_held_for_half_of_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
