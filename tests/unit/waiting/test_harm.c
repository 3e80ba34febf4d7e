/* Ordinary loads in which waiting can harm somebody, each compared with the bare servers by harm.h. */
#include "tests/unit/router/support.h"
#include "tests/unit/waiting/harm.h"

static const struct load_kind chats = {"chats", 40, 20, .per_s = 0.5};

static struct load_kind agents(unsigned clients)
{
    return (struct load_kind){"agents", 1900, 6, .turns = 80, .turn_tokens = 8, .pause_s = 2.5, .clients = clients};
}

static struct load one_server(struct load_kind first, struct load_kind second)
{
    return (struct load){
        .fleet =
            {.routers = 1, .replicas = 1, .is_proxied = true, .is_attached = true, .slots = 64, .pool_tokens = 30000},
        .seconds = 150,
        .kinds = {first, second},
        .kinds_count = 2};
}

static struct harm judge(const struct load *load)
{
    const struct harm harm = harm_judge(load);
    harm_print(load, &harm);
    return harm;
}

static void nobody_waits_for_a_cache_in_which_all_turns_hit(void **state)
{
    (void)state;
    for (unsigned owner = 0; owner < 2; owner++) {
        const struct load load =
            one_server(agents(11), (struct load_kind){"questions", 600, 10, .per_s = 0.2, .owner = owner});
        const struct harm harm = judge(&load);
        assert_true(harm.work >= 0.97 && !harm.has_held);
        for (size_t i = 0; i < 2; i++) { /* a long prompt may wait for shorter ones, for three times its prefill */
            const double prefill_s = load.kinds[i].prompt_tokens * WORLD_TOKEN_S;
            assert_true(harm.shoal[i].longest_s[HARM_TTFT] < harm.direct[i].longest_s[HARM_TTFT] + 2 + 3 * prefill_s);
        }
    }
}

static void a_long_prompt_makes_way_for_short_ones_of_its_own_key(void **state)
{
    (void)state;
    for (int is_attached = 0; is_attached < 2; is_attached++) {
        struct load load = one_server((struct load_kind){"documents", 2600, 4, .per_s = 0.2}, chats);
        load.fleet.is_attached = is_attached;
        const struct harm harm = judge(&load);
        assert_true(harm.shoal[1].p90_s[HARM_TTFT] < 0.75 * harm.direct[1].p90_s[HARM_TTFT]);
        assert_true(harm.shoal[0].mean_s < 1.3 * harm.direct[0].mean_s); /* it has kept what it had computed */
    }
}

/* The documents are drawn up to two chunks long. */
static void a_prompt_that_sglang_has_planned_whole_is_not_closed(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"documents", 4 * WORLD_STEP_TOKENS / 3, 4, .per_s = 1.5},
                                  (struct load_kind){"chats", 40, 20, .per_s = 2});
    load.fleet.server_kind = SIMSERVER_SGLANG;
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[0].mean_s < 1.1 * harm.direct[0].mean_s);
}

static void agents_that_fit_a_host_tier_which_nobody_has_told_are_not_held(void **state)
{
    (void)state;
    struct load load = one_server(agents(24), chats);
    load.fleet.host_tokens = 100000;
    assert_true(judge(&load).work >= 0.97);
}

static void agents_whose_contexts_are_twice_the_cache_get_far_more_turns(void **state)
{
    (void)state;
    struct load load = one_server(agents(28), chats);
    load.seconds = 800;
    load.kinds[0].turns = 25;
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[0].finished > 3 * harm.direct[0].finished);
}

static void a_batch_runs_beside_agents_that_use_half_of_the_cache(void **state)
{
    (void)state;
    const struct load load =
        one_server(agents(7), (struct load_kind){"batches", 100, 30, .clients = 12, .is_batch = true, .owner = 1,
                                                 .tier = PROTO_TIER_FLEX});
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[1].finished > 0.9 * harm.direct[1].finished);
    assert_true(harm.shoal[0].finished >= 0.97 * harm.direct[0].finished);
}

static void a_paused_turn_keeps_its_discount_on_an_attached_server(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"agents", 1500, 100, .turns = 10, .turn_tokens = 8, .clients = 6,
                                                     .owner = 1, .tier = PROTO_TIER_FLEX},
                                  chats);
    load.fleet.slots = 6;
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[0].interrupted > 10 && harm.shoal[0].overbilled == 0);
}

static void a_turn_that_was_taken_back_and_then_paused_keeps_its_discount(void **state)
{
    (void)state;
    const struct load load = load_draw_steady(6266);
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[2].interrupted > 10 && harm.shoal[2].overbilled == 0);
    assert_int_equal(harm.shoal[2].underbilled, 0);
}

static void a_request_that_waits_for_its_adapter_does_not_block_the_base_model(void **state)
{
    (void)state;
    struct load load = one_server(chats, (struct load_kind){"adapter 1", 100, 100, .clients = 3, .first_adapter = 1});
    load.kinds[load.kinds_count++] = (struct load_kind){"adapter 2", 400, 20, .per_s = 0.1, .first_adapter = 2};
    load.fleet.step_adapters = 1;
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[0].p90_s[HARM_TTFT] < harm.direct[0].p90_s[HARM_TTFT] + 0.2);
}

static void newest_first_does_not_strand_the_patient_requests_of_the_same_key(void **state)
{
    (void)state;
    const struct load load =
        one_server(chats, (struct load_kind){"completions", 400, 6, .patience_s = 2.5, .per_s = 5});
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[0].longest_s[HARM_TTFT] < 2 * harm.direct[0].longest_s[HARM_TTFT]);
    assert_true(harm.shoal[1].finished > 2 * harm.direct[1].finished);
}

static void equals_whose_answers_outgrow_the_memory_stand_still_no_longer_than_directly(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"reasoning", 60, 650, .clients = 60, .keys = 40}, chats);
    load.kinds[1].keys = 40;
    load.fleet.slots = 256;
    load.fleet.pool_tokens = 20000;
    load.seconds = 300;
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[0].longest_s[HARM_GAP] < 1.15 * harm.direct[0].longest_s[HARM_GAP]);
}

static void a_batch_runs_beside_clients_that_use_a_third_of_the_slots(void **state)
{
    (void)state;
    struct load load = one_server(
        (struct load_kind){"scripts", 60, 60, .clients = 6},
        (struct load_kind){"batches", 100, 30, .clients = 6, .is_batch = true, .owner = 1, .tier = PROTO_TIER_FLEX});
    load.fleet.slots = 18;
    const struct harm harm = judge(&load);
    assert_true(harm.work >= 0.97 && harm.factors[HARM_WORSE] <= 1);
}

static void prompts_that_queue_for_a_step_are_not_taken_for_a_lack_of_slots(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"labels", 150, 1, .per_s = 5.5, .keys = 8},
                                  (struct load_kind){"questions", 400, 6, .per_s = 0.4, .keys = 8});
    load.fleet.server_kind = SIMSERVER_SGLANG;
    assert_true(judge(&load).factors[HARM_WORSE] <= 1);
}

static void short_prompts_do_not_take_the_slots_that_long_ones_wait_for(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"questions", 800, 30, .clients = 40},
                                  (struct load_kind){"scripts", 30, 50, .clients = 20});
    load.fleet.slots = 16;
    assert_true(judge(&load).factors[HARM_WORSE] <= 1);
}

static void a_wrong_rating_does_not_split_a_burst_over_equal_servers(void **state)
{
    (void)state;
    static const double wrongs[] = {0.4, 1.6, 2.5};
    for (size_t i = 0; i < 2 * COUNT_OF(wrongs); i++) {
        struct load load = one_server((struct load_kind){"burst", i % 2 == 0 ? 60 : 6, 60, .clients = 600}, chats);
        load.kinds_count = 1;
        load.seconds = 1;
        load.fleet.replicas = 2;
        load.fleet.slots = 512;
        load.fleet.pool_tokens = 100000;
        load.fleet.misrated = wrongs[i / 2];
        const struct harm harm = judge(&load);
        assert_true(harm.shoal[0].p90_s[HARM_FINISH] < 1.1 * harm.direct[0].p90_s[HARM_FINISH]);
    }
}

static void keys_that_want_about_the_same_go_in_order_of_arrival(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"scripts", 50, 60, .clients = 60, .keys = 60}, chats);
    load.kinds_count = 1;
    load.fleet.slots = 24;
    load.fleet.routers = 3;
    assert_true(judge(&load).factors[HARM_WORSE] <= 1);
}

static void a_busier_key_that_causes_little_of_the_queue_keeps_its_place_in_it(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"scripts", 50, 60, .clients = 70, .keys = 70},
                                  (struct load_kind){"service", 100, 50, .per_s = 0.7, .owner = 1});
    load.fleet.slots = 48;
    assert_true(judge(&load).factors[HARM_WORSE] <= 1);
}

static void sixty_people_do_not_wait_for_service_keys(void **state)
{
    (void)state;
    for (unsigned keys = 1; keys <= 4; keys += 3) {
        struct load load = one_server((struct load_kind){"scripts", 60, 60, .clients = 120, .keys = keys},
                                      (struct load_kind){"people", 100, 30, .per_s = 2, .keys = 60, .owner = 1});
        load.fleet.slots = 32;
        load.fleet.routers = keys;
        const struct harm harm = judge(&load);
        assert_true(8 * harm.shoal[1].p90_s[HARM_TTFT] < harm.direct[1].p90_s[HARM_TTFT]);
    }
}

static void a_batch_alone_is_as_fast_as_a_script(void **state)
{
    (void)state;
    struct load load = one_server(
        (struct load_kind){"batches", 100, 30, .clients = 30, .is_batch = true, .tier = PROTO_TIER_FLEX}, chats);
    load.kinds_count = 1;
    load.fleet.slots = 16;
    assert_true(judge(&load).work >= 0.97);
}

static void an_sglang_that_gets_short_prompts_is_not_rated_slow_and_left_idle(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"scripts", 80, 30, .clients = 26},
                                  (struct load_kind){"questions", 450, 6, .per_s = 2});
    load.fleet.replicas = 3;
    load.fleet.routers = 3;
    load.fleet.server_kind = SIMSERVER_SGLANG;
    assert_true(judge(&load).work >= 0.97);
}

static struct load adapters(unsigned step_adapters, double per_s)
{
    struct load load =
        one_server((struct load_kind){"adapters", 70, 50, .per_s = per_s, .first_adapter = 1, .adapters = 3}, chats);
    load.kinds_count = 1;
    load.fleet.slots = 13;
    load.fleet.step_adapters = step_adapters;
    return load;
}

static void adapters_that_fit_into_one_step_go_in_order_of_arrival(void **state)
{
    (void)state;
    const struct load load = adapters(3, 3.3);
    assert_true(judge(&load).shoal[0].overtaken_s < 5);
}

static void a_busy_adapter_does_not_starve_another(void **state)
{
    (void)state;
    struct load load = adapters(1, 0.1);
    load.kinds[load.kinds_count++] = (struct load_kind){"busy", 70, 50, .clients = 6, .first_adapter = 1};
    const struct harm harm = judge(&load);
    assert_true(harm.direct[0].longest_s[HARM_TTFT] > 100 && harm.shoal[0].longest_s[HARM_TTFT] < 60);
}

static void adapters_that_wait_leave_places_for_the_base_model(void **state)
{
    (void)state;
    struct load load = adapters(1, 1.5);
    load.fleet.slots = 9;
    load.kinds[load.kinds_count++] = (struct load_kind){"labels", 110, 1, .per_s = 3};
    const struct harm harm = judge(&load);
    assert_true(20 * harm.shoal[1].shed < harm.shoal[1].requests);
}

static struct load labels_on_sglang(double per_s, struct load_kind others)
{
    struct load load = one_server((struct load_kind){"labels", 160, 1, .per_s = per_s, .owner = 1}, others);
    load.fleet.server_kind = SIMSERVER_SGLANG;
    return load;
}

static void labels_that_pass_the_queue_of_a_full_sglang_do_not_stop_its_answers(void **state)
{
    (void)state;
    struct load load = labels_on_sglang(4, (struct load_kind){"scripts", 60, 60, .clients = 30});
    load.fleet.slots = 16;
    const struct harm harm = judge(&load);
    assert_true(harm.work >= 0.9 && harm.shoal[1].p90_s[HARM_GAP] < 1.15 * harm.direct[1].p90_s[HARM_GAP]);
}

static void an_sglang_that_has_room_gets_its_prompts_as_it_would_directly(void **state)
{
    (void)state;
    const struct load load = labels_on_sglang(8.6, (struct load_kind){"chats", 80, 50, .per_s = 0.1});
    const struct harm harm = judge(&load);
    assert_true(harm.work >= 0.97 && harm.factors[HARM_WORSE] <= 1);
}

static void routers_do_not_queue_prompts_beside_a_server_that_has_none(void **state)
{
    (void)state;
    struct load load = one_server((struct load_kind){"completions", 310, 6, .per_s = 18}, chats);
    load.kinds_count = 1;
    load.seconds = 40;
    load.fleet.replicas = 8;
    load.fleet.routers = 3;
    load.fleet.server_kind = SIMSERVER_SGLANG;
    const struct harm harm = judge(&load);
    assert_true(harm.shoal[0].p90_s[HARM_TTFT] < 1.15 * harm.direct[0].p90_s[HARM_TTFT]);
}

static void misses_after_long_pauses_hold_nobody(void **state)
{
    (void)state;
    struct load load =
        one_server((struct load_kind){"chats", 90, 50, .turns = 4, .turn_tokens = 20, .pause_s = 15, .per_s = 1.25},
                   (struct load_kind){"agents", 850, 12, .turns = 20, .turn_tokens = 40, .pause_s = 2.5, .clients = 3,
                                      .owner = 1, .tenant = 1});
    load.fleet.pool_tokens = 16384;
    assert_false(judge(&load).has_held);
}

static void agents_that_only_just_overflow_the_cache_are_not_held_at_a_loss(void **state)
{
    (void)state;
    const struct load load = load_draw_steady(7494);
    const struct harm harm = judge(&load);
    assert_true(harm.work >= 0.97 && harm.factors[HARM_WORSE] <= 1);
}

int main(int count, char **words)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(adapters_that_fit_into_one_step_go_in_order_of_arrival),
        cmocka_unit_test(a_busy_adapter_does_not_starve_another),
        cmocka_unit_test(adapters_that_wait_leave_places_for_the_base_model),
        cmocka_unit_test(labels_that_pass_the_queue_of_a_full_sglang_do_not_stop_its_answers),
        cmocka_unit_test(an_sglang_that_has_room_gets_its_prompts_as_it_would_directly),
        cmocka_unit_test(routers_do_not_queue_prompts_beside_a_server_that_has_none),
        cmocka_unit_test(agents_that_only_just_overflow_the_cache_are_not_held_at_a_loss),
        cmocka_unit_test(misses_after_long_pauses_hold_nobody),
        cmocka_unit_test(a_wrong_rating_does_not_split_a_burst_over_equal_servers),
        cmocka_unit_test(keys_that_want_about_the_same_go_in_order_of_arrival),
        cmocka_unit_test(a_busier_key_that_causes_little_of_the_queue_keeps_its_place_in_it),
        cmocka_unit_test(sixty_people_do_not_wait_for_service_keys),
        cmocka_unit_test(a_batch_alone_is_as_fast_as_a_script),
        cmocka_unit_test(an_sglang_that_gets_short_prompts_is_not_rated_slow_and_left_idle),
        cmocka_unit_test(nobody_waits_for_a_cache_in_which_all_turns_hit),
        cmocka_unit_test(a_long_prompt_makes_way_for_short_ones_of_its_own_key),
        cmocka_unit_test(a_prompt_that_sglang_has_planned_whole_is_not_closed),
        cmocka_unit_test(agents_that_fit_a_host_tier_which_nobody_has_told_are_not_held),
        cmocka_unit_test(agents_whose_contexts_are_twice_the_cache_get_far_more_turns),
        cmocka_unit_test(a_batch_runs_beside_agents_that_use_half_of_the_cache),
        cmocka_unit_test(a_paused_turn_keeps_its_discount_on_an_attached_server),
        cmocka_unit_test(a_turn_that_was_taken_back_and_then_paused_keeps_its_discount),
        cmocka_unit_test(a_request_that_waits_for_its_adapter_does_not_block_the_base_model),
        cmocka_unit_test(newest_first_does_not_strand_the_patient_requests_of_the_same_key),
        cmocka_unit_test(equals_whose_answers_outgrow_the_memory_stand_still_no_longer_than_directly),
        cmocka_unit_test(a_batch_runs_beside_clients_that_use_a_third_of_the_slots),
        cmocka_unit_test(prompts_that_queue_for_a_step_are_not_taken_for_a_lack_of_slots),
        cmocka_unit_test(short_prompts_do_not_take_the_slots_that_long_ones_wait_for),
    };
    cmocka_set_test_filter(count > 1 ? words[1] : NULL); /* such as "*adapter*" */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
