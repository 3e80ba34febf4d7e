/* Which replica a stream goes to: each term of the score and of the prediction where it alone decides, what breaks
 * ties, what comes before any score; and how long a choice takes. */
#include "base/clock.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "sched/routing/route.h"
#include "sched/routing/route_prefix.h"
#include "tests/unit/sched/support.h"

static const struct route_need need_2000 = {.tokens = 2000, .capacity_tokens = 2500};

/* Idle, 1 ms a token. */
static struct route_candidate idle(const char *name)
{
    return (struct route_candidate){
        .name = name, .class_id = 7, .capacity_tokens = 100000, .last.cost.token_s = 1e-3, .price = 1};
}

static size_t pick(const struct route_candidate *a, const struct route_candidate *b, const struct route_need *need)
{
    const struct route_candidate both[] = {*a, *b}, swapped[] = {*b, *a};
    const size_t best = route_pick(both, 2, need);
    assert_int_equal(route_pick(swapped, 2, need), 1 - best); /* their order means nothing */
    return best;
}

static void whoever_has_less_queued_wins(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    a.queued_tokens = 150;
    assert_int_equal(pick(&a, &b, &need_2000), 1);
    b.queued_tokens = 400;
    assert_int_equal(pick(&a, &b, &need_2000), 0);
}

static void a_prefix_is_pulled_rather_than_wait_for_a_full_batch(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < 3; i++) { /* it has room; it is full; likewise, but nobody can pull */
        struct route_candidate both[] = {idle("m/0"), idle("m/1")};
        both[0].others_tokens = both[1].others_tokens = both[1].cached_tokens = 1984;
        both[0].last.pull_token_s = i < 2 ? 0.5 * both[0].last.cost.token_s : 0;
        both[1].batch_streams = 8;
        both[1].streams = 7 + i;
        route_prefer_holders(both, 2, 0);
        assert_int_equal(route_pick(both, 2, &need_2000), i != 1);
    }
}

/* After a few requests, the learned costs of equal servers can be that far apart. */
static void a_full_holder_that_seems_faster_still_lends(void **state)
{
    (void)state;
    struct route_candidate both[] = {idle("m/0"), idle("m/1")};
    both[0].others_tokens = both[1].others_tokens = both[1].cached_tokens = 1984;
    both[0].last.pull_token_s = 0.5 * both[0].last.cost.token_s;
    both[1].last.cost.token_s = 0.3 * both[0].last.cost.token_s;
    both[1].streams = both[1].batch_streams = 1;
    route_prefer_holders(both, 2, 0);
    assert_int_equal(route_pick(both, 2, &need_2000), 0);
}

static size_t pick_for_pin(bool pins, uint32_t holders_streams)
{
    struct route_candidate both[] = {idle("m/0"), idle("m/1")};
    both[0].others_tokens = both[1].others_tokens = both[1].cached_tokens = 1984;
    both[0].last.pull_token_s = 1e-5;
    both[1].queued_tokens = 1000;
    both[1].streams = holders_streams;
    if (pins)
        route_prefer_pins(both, 2);
    return route_pick(both, 2, &need_2000);
}

static void a_pinned_prompt_waits_for_its_holder_unless_that_is_far_busier(void **state)
{
    (void)state;
    assert_int_equal(pick_for_pin(false, 1), 0);
    assert_int_equal(pick_for_pin(true, 1), 1);
    assert_int_equal(pick_for_pin(true, 5), 0);
}

static size_t pick_for_adapter(uint32_t holders_streams, uint32_t batch_streams)
{
    struct route_candidate both[] = {idle("m/0"), idle("m/1")};
    both[0].lacks_adapter = true;
    both[1].streams = holders_streams;
    both[1].batch_streams = batch_streams;
    route_prefer_holders(both, 2, 1000);
    return pick(&both[0], &both[1], &need_2000);
}

static void an_adapter_stays_where_it_is_until_that_replica_is_crowded(void **state)
{
    (void)state;
    assert_int_equal(pick_for_adapter(0, 0), 1);
    assert_int_equal(pick_for_adapter(4, 0), 1);
    assert_int_equal(pick_for_adapter(5, 0), 0);
    assert_int_equal(pick_for_adapter(2, 2), 0);
}

static void whoever_is_faster_wins(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    b.last.cost.token_s = 0.9e-3;
    assert_int_equal(pick(&a, &b, &need_2000), 1);
}

/* The holder's queue is longer than all that it saves this stream; what it saves the others decides. */
static void what_a_stream_costs_the_fleet_counts_twice(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    b.cached_tokens = 1000;
    b.queued_tokens = 2500;
    assert_int_equal(pick(&a, &b, &need_2000), 1);
    b.queued_tokens = 3200;
    assert_int_equal(pick(&a, &b, &need_2000), 0);
}

static void dear_time_is_avoided(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    a.price = 1.5;
    b.price = 0.5;
    b.queued_tokens = 50;
    assert_int_equal(pick(&a, &b, &need_2000), 1);
    b.queued_tokens = 400; /* but nobody waits long for that */
    assert_int_equal(pick(&a, &b, &need_2000), 0);
}

static void what_is_quickly_fetched_need_not_be_computed(void **state)
{
    (void)state;
    struct route_candidate holder = idle("m/0"), other = idle("m/1");
    holder.cached_tokens = holder.others_tokens = other.others_tokens = 1600;
    holder.queued_tokens = 1000;
    assert_int_equal(pick(&holder, &other, &need_2000), 0);
    other.last.pull_token_s = 0.1e-3;
    assert_int_equal(pick(&holder, &other, &need_2000), 1);
    other.last.pull_token_s = 2e-3; /* computing is quicker */
    assert_int_equal(pick(&holder, &other, &need_2000), 0);
}

/* Between two reports all routers see the same idle replicas, and none sees what the others send. */
static void routers_spread_over_replicas_as_good_as_each_other(void **state)
{
    (void)state;
    enum { REPLICAS = 8, SEEDS = 8000 };
    char names[REPLICAS][8];
    struct route_candidate candidates[REPLICAS];
    size_t got[REPLICAS] = {0};
    for (size_t i = 0; i < REPLICAS; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "m/%zu", i);
        candidates[i] = idle(names[i]);
        candidates[i].queued_tokens = 12 * i; /* within 100 ms */
    }
    struct route_need need = need_2000;
    for (need.seed = 1; need.seed <= SEEDS; need.seed++) {
        got[route_pick(candidates, REPLICAS, &need)]++;
    }
    for (size_t i = 0; i + 1 < REPLICAS; i++) { /* the one with the most to do is chosen by no pair */
        assert_true(got[i] > 0 && got[i] < SEEDS / 3);
    }
    candidates[3].queued_tokens = 300; /* out of the tie */
    for (need.seed = 1; need.seed <= SEEDS; need.seed++) {
        assert_true(route_pick(candidates, REPLICAS, &need) != 3);
    }
}

static void of_two_equal_ones_the_less_busy_is_taken(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    a.streams = 3;
    struct route_need need = need_2000;
    for (need.seed = 0; need.seed < 100; need.seed++) {
        assert_int_equal(pick(&a, &b, &need), 1);
    }
}

/* On a GPU, several hundred tokens take less time than a tie is wide. */
static void a_short_chat_stays_with_its_prefix_unless_that_replica_is_crowded(void **state)
{
    (void)state;
    struct route_candidate candidates[] = {idle("m/0"), idle("m/1"), idle("m/2"), idle("m/3")};
    struct route_need need = {.tokens = 40, .capacity_tokens = 100};
    for (need.seed = 1; need.seed < 100; need.seed++) {
        candidates[2].cached_tokens = 16;
        candidates[2].streams = 4;
        assert_int_equal(route_pick(candidates, COUNT_OF(candidates), &need), 2);
        candidates[2].batch_streams = 4; /* it would wait for a whole answer */
        assert_int_not_equal(route_pick(candidates, COUNT_OF(candidates), &need), 2);
        candidates[2].batch_streams = 0;
        candidates[2].streams = 20;
        assert_int_not_equal(route_pick(candidates, COUNT_OF(candidates), &need), 2);
    }
}

static void without_a_seed_names_decide(void **state)
{
    (void)state;
    const struct route_candidate a = idle("m/1"), b = idle("m/0");
    assert_int_equal(pick(&a, &b, &need_2000), 1);
}

static void who_has_not_reported_is_the_last_choice(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    a.stale = true;
    b.queued_tokens = 100000;
    b.own_streams = 5;
    assert_int_equal(pick(&a, &b, &need_2000), 1);
    /* Where nobody has, old numbers mean nothing: the router's own streams do. */
    b.stale = true;
    b.queued_tokens = 0;
    a.queued_tokens = 100000;
    struct route_need need = need_2000;
    for (need.seed = 0; need.seed < 100; need.seed++) {
        assert_int_equal(pick(&a, &b, &need), 0);
    }
}

static void the_streams_own_class_comes_first(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    b.class_id = 9;
    b.queued_tokens = 100000;
    struct route_need need = need_2000;
    assert_int_equal(pick(&a, &b, &need), 0);
    need.class_id = 9;
    assert_int_equal(pick(&a, &b, &need), 1);
    b.stale = true;
    assert_int_equal(pick(&a, &b, &need), 1);
    need.class_id = 5; /* nobody's: the stream goes on anyway */
    assert_int_equal(pick(&a, &b, &need), 0);
}

static void capacity_is_a_condition(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    a.capacity_tokens = 2499;
    b.capacity_tokens = 2500;
    b.queued_tokens = 100000;
    assert_int_equal(pick(&a, &b, &need_2000), 1);
    assert_true(route_pick(&a, 1, &need_2000) == ROUTE_NONE);
    assert_true(route_pick(&a, 0, &need_2000) == ROUTE_NONE);
}

static void an_unknown_speed_counts_as_one_for_all(void **state)
{
    (void)state;
    struct route_candidate a = idle("m/0"), b = idle("m/1");
    a.last.cost.token_s = b.last.cost.token_s = 0;
    a.queued_tokens = 200;
    assert_int_equal(pick(&a, &b, &need_2000), 1);
}

static void who_names_a_time_gets_the_cheapest_that_meets_it(void **state)
{
    (void)state;
    struct route_candidate dear = idle("m/0"), cheap = idle("m/1");
    dear.price = 4;
    cheap.queued_tokens = 7000;
    struct route_need need = need_2000;
    assert_int_equal(pick(&dear, &cheap, &need), 0);
    need.first_s = 5;
    assert_int_equal(pick(&dear, &cheap, &need), 0); /* the cheap one is late */
    need.first_s = 10;
    assert_int_equal(pick(&dear, &cheap, &need), 1);
    need.first_s = 1; /* nobody can */
    assert_int_equal(pick(&dear, &cheap, &need), 0);
}

static void assert_seconds(const struct route_candidate *candidate, double seconds)
{
    const double predicted_s = route_predict(candidate, &need_2000);
    if (predicted_s < seconds - 1e-6 || predicted_s > seconds + 1e-6) {
        fail_msg("%f s instead of %f s", predicted_s, seconds);
    }
}

static void every_term_of_the_prediction_counts(void **state)
{
    (void)state;
    struct route_candidate it = idle("m/0");
    assert_seconds(&it, 2); /* b·u */
    it.queued_tokens = 1000;
    assert_seconds(&it, 3); /* b·Q */
    it.last.step_tokens = 500;
    it.last.cost.base_s = 0.01;
    assert_seconds(&it, 3.06); /* 6 steps of a */
    it.last.decode_streams = 10;
    assert_seconds(&it, 3.12); /* … and b·D */
    it.last.cost.kv_token_s = 1e-6;
    assert_seconds(&it, 3.12 + 2.001); /* c·kv(u) */
    it.last.queued_kv_tokens = 1000000;
    assert_seconds(&it, 4.12 + 2.001); /* c·Qkv */
    it.last.decode_kv_tokens = 100000;
    assert_seconds(&it, 4.72 + 2.001); /* 6 steps of c·K */
}

/* A long prompt leaves it half of each step: 8 steps, and half of the one under way. */
static void a_short_prompt_need_not_wait_for_long_ones(void **state)
{
    (void)state;
    struct route_candidate it = idle("m/0");
    it.last.step_tokens = 500;
    it.queued_tokens = 100000;
    assert_seconds(&it, 102);
    it.longer_tokens = 100000;
    assert_seconds(&it, 2.25); /* half of the step under way */
    it.longer_tokens = 99000;  /* and one as long as it is */
    assert_seconds(&it, 3.25);
    it.queued_tokens = it.longer_tokens = 100; /* the long one is nearly done */
    assert_seconds(&it, 2.1);
}

static void shorter_prompts_that_will_come_are_waited_for(void **state)
{
    (void)state;
    struct route_candidate it = idle("m/0");
    it.last.step_tokens = 500;
    it.overtaking = 0.1;
    assert_seconds(&it, 2); /* it begins at once */
    it.queued_tokens = 100000;
    assert_seconds(&it, 112);
    it.overtaking = 1; /* a prompt is not passed for ever */
    assert_seconds(&it, 132);
    it.longer_tokens = 96000; /* they come only while it waits for the rest */
    it.overtaking = 0.25;
    assert_seconds(&it, 2.25 + (4 * 1.25));
}

/* The first had 400 tokens less by the reports, and has got 200 of this router since. */
static void what_was_sent_since_the_report_counts_for_each_router(void **state)
{
    (void)state;
    struct route_candidate both[] = {idle("m/0"), idle("m/1")};
    both[0].queued_tokens = 200;
    both[1].queued_tokens = both[1].last.queued_tokens = 400;
    both[0].streams = both[0].own_streams = both[1].streams = both[1].own_streams = 2;
    route_allow_for_others(both, 2);
    assert_int_equal(pick(&both[0], &both[1], &need_2000), 0);
    both[0].streams = both[1].streams = 10;
    route_allow_for_others(both, 2);
    assert_int_equal(pick(&both[0], &both[1], &need_2000), 1);
    both[0].streams = 10000;
    route_allow_for_others(both, 2);
    assert_int_equal(both[0].presumed_tokens, ROUTE_OTHERS_MAX * 200);
    both[0].cached_tokens = 16;
    route_allow_for_others(both, 2);
    assert_int_equal(pick(&both[0], &both[1], &need_2000), 0);
}

/* 64 replicas hold all, half or nothing of a prompt of 8,000 tokens, whose chain the stream has kept. The time is that
 * of a quiet core; the test only ends what takes twenty times as much. */
static void a_choice_among_many_replicas_is_quick(void **state)
{
    (void)state;
    enum { REPLICAS = 64, TOKENS = 8000, ROUNDS = 50 };
    static const uint8_t key[32] = {1}, salt[32] = {2};
    assert_int_equal(crypto_init(), STATUS_OK);
    uint32_t *ids = mem_new_array(uint32_t, TOKENS);
    struct route_chain chain = {0};
    struct route_prefix *held = mem_new_array(struct route_prefix, REPLICAS);
    const struct route_prefix *all[REPLICAS];
    const uint8_t(*hashes)[PREFIX_HASH_BYTES] = route_chain_of(&chain, ids, TOKENS / 16, key, salt);
    for (size_t i = 0; i < REPLICAS; i++) {
        all[i] = &held[i];
        route_prefix_init(&held[i], 1000);
        assert_false(route_prefix_snapshot(&held[i], 1, 1, 0, 1, bytes_of(hashes, i % 3 * (TOKENS / 32) * 16)));
    }
    uint64_t best_us = UINT64_MAX, cached[REPLICAS];
    for (int round = 0; round < ROUNDS; round++) {
        struct route_candidate candidates[REPLICAS];
        const uint64_t begin_us = clock_thread_us();
        route_prefix_match(all, REPLICAS, &chain, ids, TOKENS, key, salt, cached);
        for (size_t i = 0; i < REPLICAS; i++) {
            candidates[i] = idle("m");
            candidates[i].cached_tokens = cached[i];
        }
        assert_int_equal(route_pick(candidates, REPLICAS, &(struct route_need){.tokens = TOKENS, .seed = 9}) % 3, 2);
        best_us = MIN_OF(best_us, clock_thread_us() - begin_us);
    }
    print_message("a choice among %d replicas: %llu us\n", REPLICAS, (unsigned long long)best_us);
    assert_true(best_us < 2000);
    for (size_t i = 0; i < REPLICAS; i++) {
        route_prefix_free(&held[i]);
    }
    route_chain_free(&chain);
    mem_free(held);
    mem_free(ids);
}

static void the_noise_of_a_servers_rating_does_not_outweigh_its_queue(void **state)
{
    (void)state;
    for (int is_slower = 0; is_slower < 2; is_slower++) {
        struct route_candidate both[] = {idle("m/0"), idle("m/1")};
        both[0].last.intake_tokens = both[1].last.intake_tokens = 400;
        both[0].queued_tokens = 400;
        both[1].last.cost.token_s *= is_slower ? 1.5 : 1.15;
        route_weigh_answers(both, 2, &need_2000);
        assert_int_equal(route_pick(both, 2, &need_2000), !is_slower);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_noise_of_a_servers_rating_does_not_outweigh_its_queue),
        cmocka_unit_test(whoever_has_less_queued_wins),
        cmocka_unit_test(a_prefix_is_pulled_rather_than_wait_for_a_full_batch),
        cmocka_unit_test(a_full_holder_that_seems_faster_still_lends),
        cmocka_unit_test(a_pinned_prompt_waits_for_its_holder_unless_that_is_far_busier),
        cmocka_unit_test(an_adapter_stays_where_it_is_until_that_replica_is_crowded),
        cmocka_unit_test(whoever_is_faster_wins),
        cmocka_unit_test(what_a_stream_costs_the_fleet_counts_twice),
        cmocka_unit_test(dear_time_is_avoided),
        cmocka_unit_test(what_is_quickly_fetched_need_not_be_computed),
        cmocka_unit_test(routers_spread_over_replicas_as_good_as_each_other),
        cmocka_unit_test(of_two_equal_ones_the_less_busy_is_taken),
        cmocka_unit_test(a_short_chat_stays_with_its_prefix_unless_that_replica_is_crowded),
        cmocka_unit_test(without_a_seed_names_decide),
        cmocka_unit_test(who_has_not_reported_is_the_last_choice),
        cmocka_unit_test(the_streams_own_class_comes_first),
        cmocka_unit_test(capacity_is_a_condition),
        cmocka_unit_test(an_unknown_speed_counts_as_one_for_all),
        cmocka_unit_test(who_names_a_time_gets_the_cheapest_that_meets_it),
        cmocka_unit_test(every_term_of_the_prediction_counts),
        cmocka_unit_test(a_short_prompt_need_not_wait_for_long_ones),
        cmocka_unit_test(shorter_prompts_that_will_come_are_waited_for),
        cmocka_unit_test(what_was_sent_since_the_report_counts_for_each_router),
        cmocka_unit_test(a_choice_among_many_replicas_is_quick),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
