/* A part of the grid of rules.h, the settings that change its rules, and the limit of a wait. */
#include "tests/unit/router/support.h"
#include "tests/unit/waiting/rules.h"
#include "tests/unit/waiting/world.h"

static struct client_group *const first = &world.groups[0];
static struct client_group *const second = &world.groups[1];

/* The first group floods the slots of two servers. */
static void prepare(uint32_t answer_tokens)
{
    world = (struct world){.routers = 1, .is_proxied = true, .slots = 8, .pool_tokens = 65536};
    *first = (struct client_group){.clients = 32, .prompt_tokens = 100, .answer_tokens = answer_tokens};
    *second = (struct client_group){.tenant = 1, .prompt_tokens = 100, .answer_tokens = 30};
}

/* The second group comes later. */
static void play(unsigned clients, double seconds)
{
    world_open();
    world_play(30);
    world_forget();
    second->clients = clients;
    world_play(seconds);
    for (unsigned i = 0; i < 2; i++) {
        const struct got *got = &world.groups[i].got;
        print_message("%.0f tokens, longest TTFT %.1f s, gap %.1f s; %u finished, %u refused, %u of them late\n",
                      got->tokens, world_ttft_s(i, 1), got->longest_gap_s, got->finished, got->refused,
                      got->refused_late);
    }
}

static void end(void)
{
    world_close();
    world_forget();
}

static void some_cells_of_the_grid_keep_the_rules(void **state)
{
    (void)state;
    static const uint64_t cells[] = {1, 36, 45, 54, 69, 92};
    for (size_t i = 0; i < COUNT_OF(cells); i++) {
        assert_true(rules_hold(cells[i]));
    }
}

static void a_weight_of_three_gets_three_quarters_also_of_slots_that_nobody_has_told(void **state)
{
    (void)state;
    prepare(30);
    world.tenants[1].weight = 3;
    world.hides_slots = true;
    play(32, 100);
    assert_in_range(100 * second->got.tokens / (first->got.tokens + second->got.tokens), 70, 80);
    end();
}

static void without_pauses_no_stream_stands_still(void **state)
{
    (void)state;
    prepare(1000);
    first->tier = PROTO_TIER_FLEX;
    world.model.never_pauses = true;
    play(2, 60);
    assert_true(first->got.longest_gap_s < 1 && world_ttft_s(1, 1) > 10 && second->got.finished > 0);
    end();
}

static void flex_that_fills_the_memory_delays_most_chats_by_about_a_step(void **state)
{
    (void)state;
    double ttfts_s[2];
    for (int has_flex = 0; has_flex < 2; has_flex++) {
        world = (struct world){.routers = 1, .is_proxied = true, .slots = 256, .pool_tokens = 8192};
        *first = (struct client_group){
            .tier = PROTO_TIER_FLEX, .clients = has_flex ? 32 : 0, .prompt_tokens = 500, .answer_tokens = 1000};
        *second = (struct client_group){.tenant = 1, .prompt_tokens = 200, .answer_tokens = 30, .pause_s = 3};
        play(3, 600);
        ttfts_s[has_flex] = world_ttft_s(1, 0.75);
        end();
    }
    assert_true(ttfts_s[1] < ttfts_s[0] + 1.5 * WORLD_STEP_S);
}

static void a_paused_stream_goes_on_within_15_s_though_no_answer_ends(void **state)
{
    (void)state;
    for (int is_proxied = 0; is_proxied < 2; is_proxied++) {
        prepare(2400);
        world.is_proxied = is_proxied;
        second->answer_tokens = 1000;
        play(2, 150);
        assert_true(world_ttft_s(1, 1) < 3 && first->got.longest_gap_s <= 15 && second->got.tokens > 500);
        end();
    }
}

/* The answers fill two thirds of all KV memory on the mean, so one replica often runs out while the other has room. */
static void a_preempted_stream_goes_on_where_there_is_room(void **state)
{
    (void)state;
    for (int is_proxied = 0; is_proxied < 2; is_proxied++) {
        unsigned long_gaps[2];
        for (int stays = 0; stays < 2; stays++) {
            world = (struct world){.routers = 1, .is_proxied = is_proxied, .slots = 256, .pool_tokens = 4096};
            world.model.never_pauses = stays;
            *first = (struct client_group){.clients = 30, .prompt_tokens = 100, .answer_tokens = 600, .pause_s = 100};
            play(0, 2000);
            long_gaps[stays] = first->got.long_gaps;
            end();
        }
        assert_true(3 * long_gaps[0] < 2 * long_gaps[1]);
    }
}

static void with_a_wait_limit_a_request_begins_in_time_or_is_refused_at_once(void **state)
{
    (void)state;
    prepare(100);
    first->clients = 100;
    second->pause_s = first->pause_s = 3;
    world.slots = 256;
    world.pool_tokens = 1024;
    world.model.wait_limit_ms = 20000;
    play(1, 150);
    assert_true(world_ttft_s(0, 1) < 20.5 && second->got.refused == 0);
    assert_true(first->got.finished > 120 && first->got.refused > 50 * first->got.refused_late);
    end();
}

static void without_a_wait_limit_a_patient_burst_is_served_whole(void **state)
{
    (void)state;
    prepare(200);
    first->clients = 70;
    play(0, 120);
    assert_true(world_ttft_s(0, 1) > 60 && first->got.refused == 0);
    end();
}

static void a_key_whose_clients_give_up_strands_no_patient_one(void **state)
{
    (void)state;
    prepare(30);
    first->clients = 70;
    first->patience_s = 8;
    second->tenant = 0;
    play(4, 100);
    assert_true(first->got.gave_up > 0 && world_ttft_s(1, 1) < 4);
    end();
}

static void more_routers_buy_nothing_where_each_has_few_places(void **state)
{
    (void)state;
    prepare(30);
    world.routers = 4;
    first->routers = second->first_router = 3;
    play(32, 100);
    assert_in_range(100 * second->got.tokens / (first->got.tokens + second->got.tokens), 45, 55);
    end();
}

/* About 5 % of the turns are held. In order of arrival they all wait about as long. */
static void an_evicted_conversation_waits_no_longer_than_new_ones(void **state)
{
    (void)state;
    world = (struct world){.routers = 1, .slots = 256, .pool_tokens = 20480};
    *first = (struct client_group){.clients = 48, .prompt_tokens = 150, .answer_tokens = 2, .turns = 20, .pause_s = 2};
    play(0, 270);
    assert_true(world_ttft_s(0, 0.97) > 30 && world_ttft_s(0, 1) < 1.5 * world_ttft_s(0, 0.97));
    end();
}

/* As in chaos/degrade. The replicas make nearly 18 answers a second, and flex borrows before the load outgrows them. */
static void under_overload_flex_keeps_its_ninth_and_is_refused_at_once(void **state)
{
    (void)state;
    static const uint64_t tiers[WORLD_GROUPS] = {PROTO_TIER_PRIORITY, PROTO_TIER_DEFAULT, PROTO_TIER_FLEX};
    static const double rates[] = {5.8, 8.2, 13.6};
    const struct got *flex = &world.groups[2].got;
    world = (struct world){.routers = 2, .is_proxied = true, .slots = 16, .pool_tokens = 65536};
    for (unsigned i = 0; i < WORLD_GROUPS; i++) {
        world.groups[i] = (struct client_group){
            .tenant = i, .tier = tiers[i], .clients = 512, .routers = 2, .prompt_tokens = 8, .answer_tokens = 16};
    }
    world_open();
    for (size_t phase = 0; phase < COUNT_OF(rates); phase++) {
        first->per_s = second->per_s = world.groups[2].per_s = rates[phase];
        world_play(60);
        assert_true(world_ttft_s(2, 1) < 70);
        world_forget();
        world_play(40);
        const unsigned lower = flex->finished + second->got.finished, all = lower + first->got.finished;
        print_message("flex: %u of %u finished, %u refused, %u of them late\n", flex->finished, all, flex->refused,
                      flex->refused_late);
        assert_true(flex->finished >= 0.75 * MIN_OF(all / 9.0, lower / 2.0));
        assert_true(100 * flex->refused_late <= flex->refused);
    }
    end();
}

int main(int count, char **words)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(more_routers_buy_nothing_where_each_has_few_places),
        cmocka_unit_test(an_evicted_conversation_waits_no_longer_than_new_ones),
        cmocka_unit_test(under_overload_flex_keeps_its_ninth_and_is_refused_at_once),
        cmocka_unit_test(some_cells_of_the_grid_keep_the_rules),
        cmocka_unit_test(a_weight_of_three_gets_three_quarters_also_of_slots_that_nobody_has_told),
        cmocka_unit_test(without_pauses_no_stream_stands_still),
        cmocka_unit_test(flex_that_fills_the_memory_delays_most_chats_by_about_a_step),
        cmocka_unit_test(a_paused_stream_goes_on_within_15_s_though_no_answer_ends),
        cmocka_unit_test(a_preempted_stream_goes_on_where_there_is_room),
        cmocka_unit_test(with_a_wait_limit_a_request_begins_in_time_or_is_refused_at_once),
        cmocka_unit_test(without_a_wait_limit_a_patient_burst_is_served_whole),
        cmocka_unit_test(a_key_whose_clients_give_up_strands_no_patient_one),
    };
    cmocka_set_test_filter(count > 1 ? words[1] : NULL); /* such as "*adapter*" */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
