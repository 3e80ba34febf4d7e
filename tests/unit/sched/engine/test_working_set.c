/* Promises of the working set: only conversations that return fill a cache, a shared prefix counts once, and all is forgotten. */
#include "sched/engine/working_set.h"
#include "tests/unit/sched/support.h"

enum { POOL = 10000, SHARED = 2000, TENANT = 7, SECOND_US = 1000000 };

static struct working_set set;
static uint64_t now_us, waited_us, key = 1;
static uint32_t answer_tokens = 10;
static uint32_t cached_tokens = 16; /* that each turn finds */

static struct fair_claim claim_of(uint32_t tenant)
{
    return (struct fair_claim){.tier = FAIR_DEFAULT, .tenant = tenant, .key = key};
}

static uint32_t room_of(struct working_set_report report, uint32_t tenant)
{
    const struct fair_claim claim = claim_of(tenant);
    return working_set_room(&report, &claim);
}

/* One turn of each, a second after the last. */
static void take_turns(uint32_t tenant, uint32_t first, uint32_t count, uint32_t own_tokens)
{
    static uint32_t ids[POOL];
    now_us += SECOND_US;
    for (uint32_t conversation = first; conversation < first + count; conversation++) {
        ids[SHARED] = conversation;
        ids[SHARED + own_tokens - 1] = 1; /* which the next turn rewrites */
        const struct working_turn turn = {claim_of(tenant), ids, SHARED + own_tokens, waited_us};
        const uint64_t name = working_set_begin(&set, &turn, now_us);
        working_set_found(&set, name, cached_tokens);
        working_set_end(&set, name, answer_tokens, now_us);
        ids[SHARED + own_tokens - 1] = 0;
    }
}

static struct working_set_report report_after(uint64_t seconds)
{
    struct working_set_report report;
    working_set_report(&set, POOL, &(struct cost_model){.token_s = 1e-3}, now_us += seconds * SECOND_US, &report);
    return report;
}

static void returning_conversations_fill_the_cache_until_they_pause(void **state)
{
    (void)state;
    working_set_init(&set);
    take_turns(TENANT, 0, 10, 200);
    take_turns(TENANT, 0, 10, 400);
    assert_in_range(report_after(0).room_told, 3, 8);
    assert_int_equal(report_after(0).turn_tokens, 0);
    take_turns(TENANT + 1, 0, 1, 200);
    take_turns(TENANT + 1, 1, 1, 40);
    take_turns(TENANT + 1, 1, 1, 60); /* it has returned, but is small */
    take_turns(TENANT, 0, 10, 700);
    const struct working_set_report full = report_after(0);
    assert_int_equal(full.room_told, 1);
    assert_int_equal(full.room_tokens[FAIR_PRIORITY], 8000 * 8 / 9);
    assert_in_range(full.room_tokens[FAIR_FLEX], 8000 / 9, 8000 / 9 + 1);
    assert_int_equal(room_of(full, TENANT), 0);
    assert_in_range(full.turn_tokens, 200, 300);
    assert_int_equal(full.tenants_count, 1);
    assert_int_equal(full.tenants[0], TENANT);
    assert_int_equal(report_after(15).room_told, 0);
    (void)report_after(120);
    assert_int_equal(set.conversations.count, 0);
    working_set_free(&set);
}

/* Computing all of them again takes 8 s. */
static void nobody_waits_for_conversations_whose_clients_pause_for_longer_than_their_misses_take(void **state)
{
    (void)state;
    for (uint64_t is_in_router = 0; is_in_router < 2; is_in_router++) {
        working_set_init(&set);
        take_turns(TENANT, 0, 10, 700);
        (void)report_after(10);
        waited_us = is_in_router * 10 * SECOND_US;
        take_turns(TENANT, 0, 10, 900);
        waited_us = 0;
        assert_int_equal(report_after(0).room_told, is_in_router);
        working_set_free(&set);
    }
}

static void nobody_waits_for_misses_that_take_little_of_the_time(void **state)
{
    (void)state;
    working_set_init(&set);
    take_turns(TENANT, 0, 10, 700);
    cached_tokens = SHARED + 550;
    take_turns(TENANT, 0, 10, 900);
    cached_tokens = 16;
    assert_int_equal(report_after(0).room_told, 0);
    working_set_free(&set);
}

static void holding_goes_on_when_a_rating_books_the_misses_as_the_time_of_steps(void **state)
{
    (void)state;
    working_set_init(&set);
    take_turns(TENANT, 0, 10, 700);
    take_turns(TENANT, 0, 10, 900);
    struct working_set_report report = report_after(0);
    for (unsigned seconds = 0; seconds < 60; seconds++) {
        assert_int_equal(report.room_told, 1);
        take_turns(TENANT, 0, 10, 900);
        working_set_report(&set, POOL, &(struct cost_model){.base_s = 1, .token_s = 5e-4}, now_us, &report);
    }
    working_set_free(&set);
}

static void requests_that_never_return_or_only_repeat_fill_nothing(void **state)
{
    (void)state;
    working_set_init(&set);
    take_turns(TENANT, 0, 2, 200);
    take_turns(TENANT, 1, 1, 400);
    take_turns(TENANT, 2, 2 * WORKING_SET_MAX, 1000);
    take_turns(TENANT, 2, 100, 1000);
    assert_int_equal(report_after(0).room_told, 0);
    assert_int_equal(set.conversations.count, WORKING_SET_MAX);
    working_set_free(&set);
}

static bool is_surplus(struct working_set_report report, uint32_t conversation)
{
    static uint32_t ids[POOL];
    ids[SHARED] = conversation;
    return working_set_is_surplus(&report, &(struct working_turn){claim_of(TENANT), ids, POOL, 0});
}

static void a_second_key_gets_half_of_a_full_cache_from_the_youngest_conversations_of_the_first(void **state)
{
    (void)state;
    working_set_init(&set);
    take_turns(TENANT, 0, 28, 150);
    take_turns(TENANT, 0, 28, 250);
    assert_int_equal(report_after(0).surplus_count, 0);
    key++;
    assert_int_equal(room_of(report_after(0), TENANT), 4000);
    take_turns(TENANT, 100, 16, 250);
    const struct working_set_report report = report_after(0);
    assert_int_equal(room_of(report, TENANT), 0);
    assert_false(is_surplus(report, 115));
    key--;
    assert_true(is_surplus(report, 27) && !is_surplus(report, 15));
    assert_int_equal(room_of(report_after(0), TENANT), 0);
    working_set_free(&set);
}

static void keys_with_one_conversation_each_take_nothing_from_each_other(void **state)
{
    (void)state;
    working_set_init(&set);
    for (uint32_t turn = 0; turn < 20; turn++) {
        key = 1 + turn % 10;
        now_us -= key > 1 ? SECOND_US : 0;
        take_turns(TENANT, turn % 10, 1, 500 + turn / 10 * 100);
    }
    key++;
    const struct working_set_report report = report_after(0);
    assert_true(report.room_told == 1 && report.surplus_count == 0 && room_of(report, TENANT) == 0);
    working_set_free(&set);
}

static void a_conversation_that_began_small_behind_a_shared_prefix_needs_room_to_grow(void **state)
{
    (void)state;
    static const uint32_t answers[] = {10, 90}; /* the second makes it large while its prompt is still small */
    for (size_t i = 0; i < COUNT_OF(answers); i++) {
        working_set_init(&set);
        take_turns(TENANT, 0, 10, 700);
        take_turns(TENANT, 0, 10, 900);
        assert_in_range(report_after(0).small_tokens, 160, 190);
        answer_tokens = answers[i];
        take_turns(TENANT, 10, 1, 130);
        answer_tokens = 10;
        assert_false(is_surplus(report_after(0), 10));
        take_turns(TENANT, 10, 1, 230);
        assert_true(is_surplus(report_after(0), 10));
        take_turns(TENANT, 10, 1, 330);
        assert_false(is_surplus(report_after(0), 10));
        working_set_free(&set);
    }
}

static void with_more_holders_than_a_report_has_each_tier_gets_what_is_left(void **state)
{
    (void)state;
    enum { KEYS = WORKING_SET_HOLDERS_MAX + 1 };
    working_set_init(&set);
    for (uint32_t turn = 0; turn < 2 * KEYS; turn++) {
        key = 1 + turn % KEYS;
        now_us -= key > 1 ? SECOND_US : 0;
        take_turns(TENANT, 2 * (turn % KEYS), 2, 40 + turn / KEYS * 24);
    }
    const struct working_set_report report = report_after(0);
    assert_int_equal(report.holders_count, 0);
    assert_int_equal(report.room_tokens[FAIR_PRIORITY], 8000);
    assert_true(report.room_told == 1 && room_of(report, TENANT) == 0 && report.room_tokens[FAIR_FLEX] == 0);
    working_set_free(&set);
}

static void holding_begins_with_misses_and_ends_some_minutes_after_them(void **state)
{
    (void)state;
    working_set_init(&set);
    cached_tokens = POOL;
    take_turns(TENANT, 0, 10, 700);
    take_turns(TENANT, 0, 10, 800);
    assert_true(report_after(0).room_told == 0 && report_after(0).warm_tokens > 8000);
    cached_tokens = 16;
    take_turns(TENANT, 0, 10, 900);
    assert_int_equal(report_after(0).room_told, 1);
    unsigned seconds = 0;
    for (; seconds < 1000 && report_after(0).room_told > 0; seconds++) {
        take_turns(TENANT, 0, 10, 900);
    }
    assert_in_range(seconds, 120, 600);
    working_set_free(&set);
}

static void a_server_that_counts_no_cached_tokens_misses_only_once_its_cache_is_exceeded(void **state)
{
    (void)state;
    working_set_init(&set);
    cached_tokens = 0;
    for (uint32_t tokens = 500; tokens <= 900; tokens += 100) {
        take_turns(TENANT, 0, 10, tokens);
        assert_int_equal(report_after(0).room_told, tokens == 900);
    }
    cached_tokens = 16;
    working_set_free(&set);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(holding_begins_with_misses_and_ends_some_minutes_after_them),
        cmocka_unit_test(a_server_that_counts_no_cached_tokens_misses_only_once_its_cache_is_exceeded),
        cmocka_unit_test(a_conversation_that_began_small_behind_a_shared_prefix_needs_room_to_grow),
        cmocka_unit_test(a_second_key_gets_half_of_a_full_cache_from_the_youngest_conversations_of_the_first),
        cmocka_unit_test(with_more_holders_than_a_report_has_each_tier_gets_what_is_left),
        cmocka_unit_test(keys_with_one_conversation_each_take_nothing_from_each_other),
        cmocka_unit_test(returning_conversations_fill_the_cache_until_they_pause),
        cmocka_unit_test(nobody_waits_for_conversations_whose_clients_pause_for_longer_than_their_misses_take),
        cmocka_unit_test(nobody_waits_for_misses_that_take_little_of_the_time),
        cmocka_unit_test(holding_goes_on_when_a_rating_books_the_misses_as_the_time_of_steps),
        cmocka_unit_test(requests_that_never_return_or_only_repeat_fill_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
