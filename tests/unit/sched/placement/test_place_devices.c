/* Promises of sched/placement/place where several replicas of a model share a node: each rank has a device of its own; a node without
 * devices runs one unless it is told to run more; others go where the model runs less; nothing moves without need. */
#include "tests/unit/sched/place_world.h"

#include "base/rng.h"
#include "tests/support/seeds.h"

static const uint64_t large[8] = {400, 400, 400, 400, 400, 400, 400, 400}, mixed[4] = {100, 400, 100, 400};

static size_t count_on(const struct world *world, const char *model, const char *node)
{
    size_t count = 0;
    for (size_t i = 0; i < world->replicas_count; i++) {
        count += strcmp(world->replicas[i].model, model) == 0 && strcmp(world->replicas[i].node, node) == 0;
    }
    return count;
}

/* One machine with devices, and two replicas of two ranks. */
static struct world make_devices(uint32_t devices, uint32_t replicas)
{
    struct world world = {.nodes_count = 1, .models_count = 1};
    world.nodes[0] = (struct place_node){
        .name = "n1", .usable = true, .memory_bytes = 10000, .device_bytes = large, .devices_count = devices};
    world.models[0] = (struct place_model){.name = "a", .replicas = replicas, .memory_bytes = 600, .ranks = 2};
    settle(&world);
    return world;
}

static void test_host_memory_counts_for_the_node_and_not_for_its_devices(void **state)
{
    (void)state;
    struct world world = make_devices(4, 0);
    world.models[0].replicas = 2;
    world.models[0].host_bytes = 6000;
    world.models[0].memory_bytes += 6000;
    settle(&world);
    assert_int_equal(find(&world, "a/1")->devices, 3);
    assert_int_equal(find(&world, "a/2")->devices, 0);
}

static void test_a_node_runs_as_many_replicas_as_it_has_devices_for(void **state)
{
    (void)state;
    struct world world = make_devices(4, 3);
    assert_int_equal(find(&world, "a/1")->devices, 3);
    assert_int_equal(find(&world, "a/2")->devices, 12);
    assert_string_equal(find(&world, "a/3")->reason,
                        "needs 2 free devices of 1 MiB, but no node has more than 0; add a node");
    world.nodes[0].copies = 1; /* what runs, stays */
    settle(&world);
    assert_int_equal(count_on(&world, "a", "n1"), 2);
    world.models[0].replicas = 1;
    settle(&world);
    world.models[0].replicas = 2;
    settle(&world);
    assert_int_equal(count_on(&world, "a", "n1"), 1);
}

static void test_ranks_take_scattered_devices_that_hold_them(void **state)
{
    (void)state;
    struct world world = make_devices(4, 0);
    world.nodes[0].device_bytes = mixed;
    world.models[0].replicas = 1;
    settle(&world);
    assert_int_equal(find(&world, "a/1")->devices, 10);
    world.models[0].memory_bytes = 200;
    world.models[0].replicas = 2;
    settle(&world);
    assert_int_equal(find(&world, "a/2")->devices, 5);
}

static void test_devices_that_are_gone_are_replaced(void **state)
{
    (void)state;
    struct world world = make_devices(4, 1);
    find(&world, "a/1")->devices = 12;
    world.nodes[0].devices_count = 2;
    settle(&world);
    assert_int_equal(find(&world, "a/1")->devices, 3);
    world.nodes[0].devices_count = 0; /* the driver does not answer: that is no reason to end what runs */
    assert_int_equal(step(&world), 0);
}

/* Placed before the leader knew of devices: the agent dealt them, from the first on. */
static void test_devices_that_the_agent_dealt_are_not_given_again(void **state)
{
    (void)state;
    struct world world = make_devices(0, 1);
    assert_int_equal(find(&world, "a/1")->devices, 0);
    world.nodes[0].devices_count = 4;
    struct place_replica replicas[REPLICAS_MAX];
    struct place_action action;
    world.models[0].replicas = 2;
    const struct place_input input = ask(&world, replicas);
    assert_int_equal(place_step(&input, &action, 1), 1);
    assert_int_equal(action.devices[0], 12);
}

static void test_a_node_without_devices_runs_one_unless_told(void **state)
{
    (void)state;
    struct world world = make(2, 4);
    for (size_t i = 0; i < 2; i++) {
        world.nodes[i].memory_bytes = 3000;
        world.nodes[i].cores = 2;
    }
    settle(&world);
    assert_int_equal(count_serving(&world, "a"), 2);
    world.nodes[1].copies = 4; /* memory for five, cores for two */
    settle(&world);
    assert_int_equal(count_on(&world, "a", "n1"), 1);
    assert_int_equal(count_on(&world, "a", "n2"), 2);
    world.nodes[0].copies = 2;
    settle(&world);
    assert_int_equal(count_on(&world, "a", "n1"), 2);
}

static void test_replicas_go_where_the_model_runs_less(void **state)
{
    (void)state;
    struct world world = make(3, 0);
    for (size_t i = 0; i < 3; i++) {
        world.nodes[i].device_bytes = large;
        world.nodes[i].devices_count = 8;
        world.nodes[i].memory_bytes = i == 0 ? 9000 : 3000;
    }
    world.models[0].memory_bytes = 200;
    world.models[0].replicas = 3;
    settle(&world);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(count_on(&world, "a", node_names[i]), 1);
    }
}

static void make_random(struct rng *rng, struct world *world)
{
    for (size_t i = 0; i < NODES; i++) {
        world->nodes[i] = (struct place_node){.name = node_names[i],
                                              .usable = true,
                                              .memory_bytes = 500 + rng_below(rng, 3000),
                                              .cores = (uint32_t)rng_below(rng, 9),
                                              .copies = (uint32_t)rng_below(rng, 4),
                                              .device_bytes = rng_below(rng, 2) == 0 ? large : mixed,
                                              .devices_count = 2 * (uint32_t)rng_below(rng, 3)};
    }
    for (size_t i = 0; i < MODELS; i++) {
        world->models[i] = (struct place_model){.name = model_names[i],
                                                .replicas = (uint32_t)rng_below(rng, 8),
                                                .ranks = (uint32_t)rng_below(rng, 5),
                                                .memory_bytes = 100 + rng_below(rng, 500)};
    }
}

/* Nodes that fail, come back and are drained, models that want more and fewer: place_world checks memory and devices after
 * each step. Only what lost its place, waited for one or is new is placed. */
static void test_random_fleets(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 2000) {
        struct rng rng;
        struct world world = {.nodes_count = NODES, .models_count = MODELS};
        rng_init(&rng, seed);
        make_random(&rng, &world);
        settle(&world);
        for (int event = 0; event < 20; event++) {
            struct place_node *node = &world.nodes[rng_below(&rng, NODES)];
            struct place_model *model = &world.models[rng_below(&rng, MODELS)];
            size_t may_move = 0;
            if (rng_below(&rng, 2) == 0) {
                node->down = !node->down;
                node->usable = !node->down;
            } else {
                model->replicas = (uint32_t)rng_below(&rng, 8);
            }
            for (size_t i = 0; i < world.replicas_count; i++) {
                may_move += world.replicas[i].node[0] == '\0' || node_of(&world, &world.replicas[i])->down;
            }
            const size_t puts = world.puts, before = world.replicas_count;
            settle(&world);
            const size_t added = world.replicas_count > before ? world.replicas_count - before : 0;
            assert_true(world.puts - puts <= may_move + added);
            for (size_t i = 0; i < NODES; i++) {
                for (size_t j = 0; j < MODELS; j++) {
                    const size_t most = world.nodes[i].copies > 0          ? world.nodes[i].copies
                                        : world.nodes[i].devices_count > 0 ? 8
                                                                           : 1;
                    assert_true(count_on(&world, model_names[j], node_names[i]) <= most);
                }
            }
        }
    }
}

static void test_a_replica_gets_cards_of_one_kind_that_its_weights_fit(void **state)
{
    (void)state;
    static const uint64_t with_display[5] = {20, 400, 400, 400, 400};
    static const struct {
        uint32_t ranks;
        uint64_t weights_bytes, first, last; /* the devices of the first and the last of 5 / ranks replicas */
    } cases[] = {{4, 0, 30, 30}, {1, 100, 2, 0}, {1, 10, 2, 1}, {5, 0, 31, 31}, {5, 100, 0, 0}, {4, 500, 30, 30}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct world world = make_devices(5, 0);
        world.nodes[0].device_bytes = with_display;
        (void)place_mark_device(&world.nodes[0].marks, 0, BYTES_LITERAL("T400"), 20, 0, false, false);
        world.models[0] = (struct place_model){.name = "a",
                                               .replicas = 5 / cases[i].ranks,
                                               .ranks = cases[i].ranks,
                                               .rank_weights_bytes = cases[i].weights_bytes};
        settle(&world);
        assert_int_equal(find(&world, "a/1")->devices, cases[i].first);
        assert_int_equal(find(&world, cases[i].ranks == 1 ? "a/5" : "a/1")->devices, cases[i].last);
    }
}

static void test_all_stages_get_cards_of_one_kind_if_enough_are_free(void **state)
{
    (void)state;
    static const char *const names[] = {"n1", "n2", "n3"};
    static const struct {
        const char *kinds; /* of each node's one card */
        const char *first, *second;
    } cases[] = {{"aba", "n1", "n3"}, {"abb", "n2", "n3"}, {"abc", "n1", "n2"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct place_node nodes[3];
        for (size_t n = 0; n < COUNT_OF(nodes); n++) {
            nodes[n] = (struct place_node){
                .name = names[n], .usable = true, .memory_bytes = 10000, .device_bytes = large, .devices_count = 1};
            (void)place_mark_device(&nodes[n].marks, 0, bytes_of(cases[i].kinds + n, 1), 400, 0, false, false);
        }
        const struct place_model model = {.name = "a", .replicas = 1, .stages = 2, .memory_bytes = 600};
        const struct place_input input = {.nodes = nodes, .nodes_count = 3, .models = &model, .models_count = 1};
        struct place_action action;
        assert_int_equal(place_step(&input, &action, 1), 1);
        assert_string_equal(action.nodes[0], cases[i].first);
        assert_string_equal(action.nodes[1], cases[i].second);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_host_memory_counts_for_the_node_and_not_for_its_devices),
        cmocka_unit_test(test_a_node_runs_as_many_replicas_as_it_has_devices_for),
        cmocka_unit_test(test_ranks_take_scattered_devices_that_hold_them),
        cmocka_unit_test(test_devices_that_are_gone_are_replaced),
        cmocka_unit_test(test_devices_that_the_agent_dealt_are_not_given_again),
        cmocka_unit_test(test_a_node_without_devices_runs_one_unless_told),
        cmocka_unit_test(test_replicas_go_where_the_model_runs_less),
        cmocka_unit_test(test_random_fleets),
        cmocka_unit_test(test_a_replica_gets_cards_of_one_kind_that_its_weights_fit),
        cmocka_unit_test(test_all_stages_get_cards_of_one_kind_if_enough_are_free),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
