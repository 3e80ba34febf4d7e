/* The fleet beyond what the lab plays: as many replicas as there are, dials that fail, reports that make no sense, and
 * silence everywhere. */
#include <math.h>

#include "base/crypto.h"
#include "base/log.h"
#include "router/fleet/fleet.h"
#include "router/fleet/fleet_prospect.h"
#include "tests/unit/router/support.h"

enum { REPLICAS = 200 };

static const struct fleet_config config = {
    .router = "r1", .incarnation = 1, .silence_us = 500000, .stall_us = 10000000, .index_bytes_max = 1 << 20};

static void nothing_is_lost(void *context, struct replica *replica, const char *why)
{
    (void)context;
    fail_msg("%s: %s", replica->name, why);
}

static const struct fleet_lost lost = {.lost = nothing_is_lost};

/* Replica i runs on the node of its name, if that is among them. */
static void take_view(struct fleet *fleet, struct proto_view_node *nodes, size_t count, struct router_actions *actions)
{
    static char names[REPLICAS][16];
    struct proto_view_replica replicas[REPLICAS];
    static const uint8_t public_key[32] = {3};
    char key[CURVE_TEXT_BYTES];
    crypto_z85_encode(key, public_key);
    for (size_t i = 0; i < REPLICAS; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "m/%zu", i);
        replicas[i] = (struct proto_view_replica){.name = bytes_of_text(names[i]),
                                                  .model = BYTES_LITERAL("m"),
                                                  .node = bytes_of_text(names[i]),
                                                  .epoch = 1,
                                                  .state = PROTO_REPLICA_READY,
                                                  .endpoint = BYTES_LITERAL("tcp://e:1"),
                                                  .key = bytes_of_text(key)};
    }
    const struct proto_view view = {
        .replicas = replicas, .replicas_count = REPLICAS, .nodes = nodes, .nodes_count = count};
    fleet_take_view(fleet, &view, 1000000, &lost, actions);
    while (fleet->by_link.count < REPLICAS) { /* each tick dials some */
        fleet_tick(fleet, 1000000, &lost, actions);
    }
}

static const uint8_t cache_key[32] = {2};
static const uint32_t ids[] = {1, 2, 3};
static const struct fleet_need any = {
    .within = "", .model = "m", .ids = ids, .ids_count = COUNT_OF(ids), .capacity_tokens = 10, .cache_key = cache_key};

/* All replicas serve, since 1 s. */
static void open_fleet(struct fleet *fleet, struct router_actions *actions)
{
    static const uint8_t salt[32] = {1};
    router_actions_init(actions);
    fleet_init(fleet, &config);
    take_view(fleet, NULL, 0, actions);
    LIST_FOR_EACH (node, &fleet->replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        const struct proto_hello hello = {.replica = bytes_of_text(replica->name),
                                          .epoch = 1,
                                          .incarnation = 1,
                                          .context_tokens = 1000,
                                          .pool_tokens = 1000,
                                          .block_tokens = 16,
                                          .cache_salt = bytes_of(salt, sizeof(salt))};
        fleet_link_up(fleet, replica, 1000000, actions);
        fleet_hello(fleet, replica, &hello, 1000000, &lost, actions);
    }
}

static void every_replica_of_a_model_gets_work(void **state)
{
    (void)state;
    struct fleet fleet;
    struct router_actions actions;
    open_fleet(&fleet, &actions);
    for (size_t i = 0; i < REPLICAS; i++) { /* each once, before any gets a second */
        struct fleet_choice choice;
        struct replica *replica = fleet_pick(&fleet, &any, &choice);
        assert_non_null(replica);
        assert_int_equal(replica->load.sent_count, 0);
        route_load_sent(&replica->load, ++replica->submits, 100);
    }
    fleet_free(&fleet);
    router_actions_free(&actions);
}

static struct replica *at(const struct fleet *fleet, size_t index)
{
    struct list *node = fleet->replicas.next;
    for (; index > 0; index--) {
        node = node->next;
    }
    return LIST_ENTRY(node, struct replica, node);
}

/* By way of a frame. */
static void hear_load(struct fleet *fleet, struct replica *replica, const struct proto_load *load,
                      struct router_actions *actions)
{
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    struct error error;
    buf_init(&frame, 1024);
    arena_init(&arena, 1 << 16);
    assert_int_equal(proto_encode(&frame, PROTO_LOAD, load, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    fleet_load(fleet, replica, &message.any.load, 1000000, actions);
    arena_free(&arena);
    buf_free(&frame);
}

/* It lives, and has as much to do as it says; but how long that takes only its siblings can tell. */
static void a_report_that_makes_no_sense_is_refused_and_counted(void **state)
{
    (void)state;
    static const double nonsense[] = {-1e-3, 1e9, NAN, INFINITY};
    for (size_t i = 0; i < COUNT_OF(nonsense); i++) {
        struct fleet fleet;
        struct router_actions actions;
        open_fleet(&fleet, &actions);
        struct proto_load load = {.epoch = 1, .incarnation = 1, .step = 1000, .step_token_s = 0.02};
        fleet_load(&fleet, at(&fleet, 0), &load, 1000000, &actions);
        load.step_token_s = 0.04;
        fleet_load(&fleet, at(&fleet, 1), &load, 1000000, &actions);
        load.step_token_s = nonsense[i];
        struct replica *replica = at(&fleet, 2);
        hear_load(&fleet, replica, &load, &actions);
        assert_int_equal(replica->load_refused, 1);
        struct fleet_need need = any;
        struct fleet_choice choice;
        need.link = replica->link;
        assert_ptr_equal(fleet_pick(&fleet, &need, &choice), replica);
        assert_true(choice.first_s > 0.0899 && choice.first_s < 0.0901); /* 3 tokens of 0.03 s */
        load.step_token_s = 0.01;                                        /* it has recovered */
        fleet_load(&fleet, replica, &load, 1000000, &actions);
        assert_int_equal(replica->load_refused, 1);
        assert_ptr_equal(fleet_pick(&fleet, &need, &choice), replica);
        assert_true(choice.first_s > 0.0299 && choice.first_s < 0.0301);
        fleet_free(&fleet);
        router_actions_free(&actions);
    }
}

/* Others being equal, and the prompt long enough to matter. */
static void the_cheapest_node_gets_the_stream(void **state)
{
    (void)state;
    static const uint32_t prompt[500];
    struct fleet fleet;
    struct router_actions actions;
    struct fleet_choice choice;
    struct fleet_need need = any;
    struct proto_view_node nodes[] = {{.name = BYTES_LITERAL("m/0"), .price_hour = 30},
                                      {.name = BYTES_LITERAL("m/7"), .price_hour = 10}};
    need.ids = prompt;
    need.ids_count = COUNT_OF(prompt);
    open_fleet(&fleet, &actions);
    assert_ptr_equal(fleet_pick(&fleet, &need, &choice), at(&fleet, 0));
    take_view(&fleet, nodes, COUNT_OF(nodes), &actions);
    for (size_t i = 1; i < REPLICAS; i++) { /* all but the dear one have a little to do; those without a price, much */
        at(&fleet, i)->load.report.queued_tokens = i == 7 ? 50 : 1000;
    }
    assert_ptr_equal(fleet_pick(&fleet, &need, &choice), at(&fleet, 7));
    fleet_free(&fleet);
    router_actions_free(&actions);
}

static void a_replica_costs_what_it_has_of_its_nodes(void **state)
{
    (void)state;
    struct fleet fleet;
    struct router_actions actions;
    struct proto_view_node nodes[] = {{.name = BYTES_LITERAL("gpus"), .price_hour = 80, .devices_count = 8},
                                      {.name = BYTES_LITERAL("cpu"), .price_hour = 10}};
    struct proto_view_stage stages[] = {{.node = BYTES_LITERAL("gpus"), .devices = 0x30},
                                        {.node = BYTES_LITERAL("cpu")}};
    struct proto_view_replica replicas[] = {
        {.name = BYTES_LITERAL("m/0"), .model = BYTES_LITERAL("m"), .stages = stages, .stages_count = 2},
        {.name = BYTES_LITERAL("m/1"), .model = BYTES_LITERAL("m"), .node = BYTES_LITERAL("cpu")},
        {.name = BYTES_LITERAL("o/0"), .model = BYTES_LITERAL("o"), .node = BYTES_LITERAL("gpus")}};
    const struct proto_view view = {.nodes = nodes, .nodes_count = 2, .replicas = replicas, .replicas_count = 3};
    router_actions_init(&actions);
    fleet_init(&fleet, &config);
    fleet_take_view(&fleet, &view, 1000000, &lost, &actions);
    assert_true(at(&fleet, 0)->price == 1.5 && at(&fleet, 1)->price == 0.5); /* 20 + 10, and 10 */
    assert_true(at(&fleet, 2)->price == 1);
    fleet_free(&fleet);
    router_actions_free(&actions);
}

static void take_off(void *context, struct replica *replica, const char *why)
{
    assert_string_equal(why, "silent");
    replica->streams_count = 0;
    ++*(size_t *)context;
}

/* All engines at once are not dead: it is the network, or this router. */
static void a_third_is_given_up_at_a_time(void **state)
{
    (void)state;
    struct fleet fleet;
    struct router_actions actions;
    open_fleet(&fleet, &actions);
    size_t given_up = 0;
    const struct fleet_lost counted = {.context = &given_up, .lost = take_off};
    for (size_t i = 0; i < REPLICAS; i++) {
        at(&fleet, i)->streams_count = 1;
    }
    size_t after_11_s = 0, after_21_s = 0;
    for (uint64_t now_us = 1000000; now_us <= 35000000; now_us += 50000) {
        fleet_tick(&fleet, now_us, &counted, &actions);
        after_11_s = now_us <= 12000000 ? given_up : after_11_s;
        after_21_s = now_us <= 22000000 ? given_up : after_21_s;
    }
    assert_int_equal(after_11_s, REPLICAS / 3);
    assert_int_equal(after_21_s, 2 * (REPLICAS / 3));
    assert_int_equal(given_up, 3 * (REPLICAS / 3)); /* nobody waits for ever */
    for (size_t i = 0; i < REPLICAS; i++) {
        at(&fleet, i)->streams_count = 0;
    }
    fleet_free(&fleet);
    router_actions_free(&actions);
}

static size_t dials(const struct router_actions *actions)
{
    size_t count = 0;
    for (size_t i = 0; i < actions->count; i++) {
        count += actions->items[i].kind == ROUTER_DIAL;
    }
    return count;
}

static void a_failed_dial_is_repeated_after_a_second(void **state)
{
    (void)state;
    struct fleet fleet;
    struct router_actions actions;
    router_actions_init(&actions);
    fleet_init(&fleet, &config);
    take_view(&fleet, NULL, 0, &actions);
    assert_int_equal(dials(&actions), REPLICAS);
    struct replica *replica = fleet_of_link(&fleet, actions.items[5].target);
    router_actions_clear(&actions);
    fleet_dial_failed(&fleet, replica, 1000000);
    fleet_tick(&fleet, 1950000, &lost, &actions);
    assert_int_equal(dials(&actions), 0);
    fleet_tick(&fleet, 2000000, &lost, &actions);
    assert_int_equal(dials(&actions), 1);
    assert_ptr_equal(fleet_of_link(&fleet, actions.items[0].target), replica);
    fleet_tick(&fleet, 9000000, &lost, &actions);
    assert_int_equal(dials(&actions), 1);
    fleet_free(&fleet);
    router_actions_free(&actions);
}

static void a_confined_key_keeps_replicas_that_restart_but_not_those_that_are_lost(void **state)
{
    (void)state;
    struct fleet fleet;
    struct router_actions actions;
    struct fleet_need confined = any;
    confined.is_confined = true;
    open_fleet(&fleet, &actions);
    fleet_tick(&fleet, 1000001, &lost, &actions);
    for (size_t i = 1; i < REPLICAS; i++) {
        at(&fleet, i)->failed = at(&fleet, i)->draining = true;
    }
    assert_true(fleet_prospect(&fleet, &confined).when < PROSPECT_FULL);
    for (size_t i = 1; i < REPLICAS; i++) {
        at(&fleet, i)->view_state = PROTO_REPLICA_LOST;
    }
    assert_true(fleet_prospect(&fleet, &confined).when >= PROSPECT_FULL);
    fleet_free(&fleet);
    router_actions_free(&actions);
}

static void among_many_replicas_the_holder_and_the_last_idle_one_are_found(void **state)
{
    (void)state;
    static const uint32_t prompt[1000];
    struct fleet fleet;
    struct router_actions actions;
    struct route_chain chain = {0};
    struct fleet_need need = any;
    struct fleet_choice choice;
    open_fleet(&fleet, &actions);
    need.ids = prompt;
    need.ids_count = COUNT_OF(prompt);
    need.chain = &chain;
    for (size_t i = 0; i < REPLICAS; i++) { /* all have the system prompt */
        const size_t blocks = i == 123 ? 60 : 10;
        const void *hashes = route_chain_of(&chain, prompt, blocks, cache_key, at(&fleet, i)->cache_salt);
        route_prefix_limit(&at(&fleet, i)->held, 1 << 20);
        (void)route_prefix_snapshot(&at(&fleet, i)->held, 1, 0, 0, 1, bytes_of(hashes, blocks * PREFIX_HASH_BYTES));
    }
    for (size_t i = 0; i < REPLICAS; i++) {
        struct replica *replica = fleet_pick(&fleet, &need, &choice);
        assert_int_equal(replica == at(&fleet, 123), i == 0);
        assert_int_equal(replica->load.sent_count, 0);
        route_load_sent(&replica->load, ++replica->submits, 100000);
    }
    route_chain_free(&chain);
    fleet_free(&fleet);
    router_actions_free(&actions);
}

int main(void)
{
    log_set_level(LOG_ERROR);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(among_many_replicas_the_holder_and_the_last_idle_one_are_found),
        cmocka_unit_test(every_replica_of_a_model_gets_work),
        cmocka_unit_test(a_report_that_makes_no_sense_is_refused_and_counted),
        cmocka_unit_test(the_cheapest_node_gets_the_stream),
        cmocka_unit_test(a_replica_costs_what_it_has_of_its_nodes),
        cmocka_unit_test(a_third_is_given_up_at_a_time),
        cmocka_unit_test(a_failed_dial_is_repeated_after_a_second),
        cmocka_unit_test(a_confined_key_keeps_replicas_that_restart_but_not_those_that_are_lost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
