/* The record of traffic and the advice, on made-up shapes. tests/bench/cheaper compares the predictions with real servers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <math.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"
#include "sim/advice.h"
#include "sim/buying.h"

enum { SECOND_US = 1000000, SPAN_S = 120, DOCUMENTS = 12, DOCUMENT_BLOCKS = 10 };

static const struct replay_fleet h100 = {.replicas = 1,
                                         .slots = 256,
                                         .step_tokens = 8192,
                                         .pool_tokens = 150000,
                                         .prices_s = {{0.02, 1e-4, 4e-9, 1e-4, 1e-7}},
                                         .is_proxied = true};

struct traffic {
    double rate;
    bool has_documents; /* a prompt is one of a few long texts, which no cache had */
    uint64_t wake_ms;   /* of every tenth request */
};

/* The requests take as long as the simulation says. */
static struct advice advise(struct traffic traffic, struct replay_fleet fleet)
{
    static uint32_t hashes[DOCUMENTS][DOCUMENT_BLOCKS];
    const size_t count = (size_t)(traffic.rate * SPAN_S);
    struct proto_shape *shapes = mem_new_array(struct proto_shape, count);
    struct recorded recorded;
    struct advice advice;
    struct rng rng;
    rng_init(&rng, 1);
    for (uint32_t i = 0; i < DOCUMENTS * DOCUMENT_BLOCKS; i++) {
        hashes[i / DOCUMENT_BLOCKS][i % DOCUMENT_BLOCKS] = i + 1;
    }
    for (size_t i = 0; i < count; i++) {
        shapes[i] = (struct proto_shape){.came_us = (uint64_t)(((double)i + rng_unit(&rng)) / traffic.rate * SECOND_US),
                                         .prompt_tokens = traffic.has_documents ? 5150 : 100 + rng_below(&rng, 300),
                                         .output_tokens = traffic.has_documents ? 10 : 30 + rng_below(&rng, 60),
                                         .hashes = hashes[rng_below(&rng, DOCUMENTS)],
                                         .hashes_count = traffic.has_documents ? DOCUMENT_BLOCKS : 0};
    }
    assert_int_equal(recorded_make(shapes, count, &recorded, NULL), STATUS_OK);
    const struct replay replay = replay_choose(&recorded, fleet.replicas, false, 2);
    const double mean_s = replay_play(&replay, &fleet, 1).mean_s;
    for (size_t i = 0; i < count; i++) {
        struct recorded_request *request = &recorded.requests[i];
        request->wake_s = i % 10 == 0 ? (double)traffic.wake_ms / 1e3 : 0;
        request->ttft_s = request->wake_s + 0.1;
        request->total_s = request->wake_s + mean_s;
    }
    advice_find(&(struct advice_question){.recorded = &recorded,
                                          .fleet = fleet,
                                          .has_lever = {true, true, true, true, true},
                                          .may_shrink = true,
                                          .may_grow = true,
                                          .ttft_s = 2},
                &advice);
    recorded_free(&recorded);
    mem_free(shapes);
    return advice;
}

static void a_sound_fleet_and_one_with_little_traffic_get_no_advice(void **state)
{
    (void)state;
    const struct advice advice = advise((struct traffic){.rate = 3}, h100);
    assert_int_equal(advice.verdict, ADVICE_GIVEN);
    assert_int_equal(advice.changes_count, 0);
    assert_int_equal(advise((struct traffic){.rate = 0.4}, h100).verdict, ADVICE_TOO_LITTLE);
}

static void assert_first(struct advice advice, enum advice_lever lever, enum advice_limit limit)
{
    assert_true(advice.changes_count > 0);
    assert_int_equal(advice.changes[0].lever, lever);
    assert_int_equal(advice.limit, limit);
}

static void the_first_advice_names_the_waste(void **state)
{
    (void)state;
    struct replay_fleet few_slots = h100;
    struct replay_fleet small_cache = h100;
    few_slots.slots = 4;
    small_cache.pool_tokens = 20000;
    assert_first(advise((struct traffic){.rate = 3}, few_slots), ADVICE_SLOTS, LIMIT_SLOTS);
    assert_first(advise((struct traffic){.rate = 1.4, .has_documents = true}, small_cache), ADVICE_CACHE, LIMIT_CACHE);
    assert_first(advise((struct traffic){.rate = 1, .wake_ms = 60000}, h100), ADVICE_WARM, LIMIT_WAKES);
}

static void most_of_twenty_idle_replicas_can_go(void **state)
{
    (void)state;
    struct replay_fleet fleet = h100;
    fleet.replicas = 20;
    const struct advice advice = advise((struct traffic){.rate = 20}, fleet);
    assert_first(advice, ADVICE_REPLICAS, LIMIT_NONE);
    assert_in_range(advice.changes[0].replicas, 2, 8);
}

static void turns_are_linked_but_not_by_a_common_system_prompt(void **state)
{
    (void)state;
    static uint32_t first[] = {1, 2, 3};
    static uint32_t second[] = {1, 7};
    struct proto_shape shapes[] = {
        {.came_us = 0, .prompt_tokens = 700, .hashes = first, .hashes_count = 1},
        {.came_us = 1, .prompt_tokens = 600, .hashes = first, .hashes_count = 1},
        {.came_us = 2, .prompt_tokens = 1100, .hashes = first, .hashes_count = 2},
        {.came_us = 3, .prompt_tokens = 1100, .hashes = second, .hashes_count = 2},
        {.came_us = (uint64_t)5 * SECOND_US, .prompt_tokens = 1600, .hashes = first, .hashes_count = 3}};
    const uint32_t followers[] = {0, 0, 4, 0, 0};
    const uint32_t repeated[] = {0, 512, 512, 512, 1100};
    struct recorded recorded;
    for (size_t i = 0; i < COUNT_OF(shapes); i++) {
        shapes[i].output_tokens = 10;
    }
    assert_int_equal(recorded_make(shapes, COUNT_OF(shapes), &recorded, NULL), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(shapes); i++) {
        assert_int_equal(recorded.requests[i].follower, followers[i]);
        assert_int_equal(recorded.requests[i].repeated_tokens, repeated[i]);
    }
    recorded_free(&recorded);
}

/* Five agents have a turn every 2 s. Five more have two turns, the second of which takes `second_s`. */
static double play_agents(double second_s)
{
    enum { AGENTS = 10, TURNS = 30, BLOCKS = 4 + TURNS };
    static uint32_t hashes[AGENTS][BLOCKS];
    static struct proto_shape shapes[AGENTS * TURNS];
    struct replay_fleet fleet = h100;
    struct recorded recorded;
    size_t count = 0;
    for (uint32_t i = 0; i < AGENTS * BLOCKS; i++) {
        hashes[i / BLOCKS][i % BLOCKS] = i + 1;
    }
    for (uint32_t turn = 0; turn < TURNS; turn++) {
        for (uint32_t agent = 0; agent < (turn < 2 ? AGENTS : AGENTS / 2); agent++) {
            shapes[count++] = (struct proto_shape){.came_us = (uint64_t)(20 * turn + agent) * SECOND_US / 10,
                                                   .prompt_tokens = 512 * (4 + turn) + 10,
                                                   .output_tokens = 40,
                                                   .hashes = hashes[agent],
                                                   .hashes_count = 4 + turn};
        }
    }
    assert_int_equal(recorded_make(shapes, count, &recorded, NULL), STATUS_OK);
    for (size_t i = 0; i < count; i++) {
        recorded.requests[i].total_s = i >= AGENTS + AGENTS / 2 && i < (size_t)2 * AGENTS ? second_s : 1;
    }
    fleet.slots = 3;
    const struct replay replay = replay_choose(&recorded, 1, false, 2);
    const double mean_s = replay_play(&replay, &fleet, 1).mean_s;
    recorded_free(&recorded);
    return mean_s;
}

static void conversations_that_were_starved_go_on_in_a_play(void **state)
{
    (void)state;
    assert_true(play_agents(58) > 1.3 * play_agents(1));
}

/* The prompts take 1.7 s in each second, and a replica is given 0.85. */
static void what_the_replicas_cannot_do_is_bought(void **state)
{
    (void)state;
    static struct proto_shape shapes[10000];
    for (size_t i = 0; i < COUNT_OF(shapes); i++) {
        shapes[i] = (struct proto_shape){.came_us = i * SECOND_US / 10, .prompt_tokens = 1700};
    }
    const struct buying_question question = {
        shapes,
        COUNT_OF(shapes),
        {.slots = 8, .pool_tokens = 150000, .prices_s.of[RATING_PREFILL_TOKENS] = 1e-4},
        provider_price_of(&(struct proto_view_model){.price_input = 3}),
        2};
    for (uint32_t replicas = 0; replicas <= 2; replicas++) {
        const struct buying bought = buying_with(&question, replicas);
        assert_true(fabs(bought.share - (1 - replicas / 2.0)) < 0.01);
        assert_true(fabs(bought.amount / (3 * 1700 * 10000) - bought.share) < 1e-6);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_the_replicas_cannot_do_is_bought),
        cmocka_unit_test(a_sound_fleet_and_one_with_little_traffic_get_no_advice),
        cmocka_unit_test(the_first_advice_names_the_waste),
        cmocka_unit_test(most_of_twenty_idle_replicas_can_go),
        cmocka_unit_test(turns_are_linked_but_not_by_a_common_system_prompt),
        cmocka_unit_test(conversations_that_were_starved_go_on_in_a_play),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
