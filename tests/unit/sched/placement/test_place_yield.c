/* Promises of giving way: no more goes than is needed, room that is waited for is kept, chains and devices are no exception, and
 * whatever the ranks, placement overbooks nothing and comes to an end. */
#include "base/rng.h"
#include "tests/support/seeds.h"
#include "tests/unit/sched/place_world.h"

enum { TURN_US = 5000000, ACTIONS_MAX = 16 };

static struct place_model first_of(const char *name, uint64_t memory_bytes, uint32_t priority)
{
    return (struct place_model){.name = name,
                                .replicas = 1,
                                .memory_bytes = memory_bytes,
                                .standing = {.has_range = true, .priority = priority}};
}

static struct world one_node(struct place_model a, struct place_model b)
{
    struct world world = make(1, 0);
    world.models[0] = a;
    world.models[1] = b;
    world.models_count = 2;
    settle(&world);
    return world;
}

static void a_lower_one_stays_if_its_room_is_not_needed(void **state)
{
    (void)state;
    struct world world = one_node(first_of("a", 100, 0), first_of("b", 800, 1));
    world.models[world.models_count++] = first_of("c", 700, 2);
    settle(&world);
    assert_true(count_serving(&world, "a") == 1 && count_serving(&world, "b") == 0 && count_serving(&world, "c") == 1);
}

static void unneeded_replicas_give_way_to_needed_ones_of_no_lower_priority(void **state)
{
    static const struct {
        uint32_t a_priority, a_needs, b_needs, b_gets;
    } cases[] = {{0, 1, 3, 3}, {0, 2, 3, 2}, {0, 1, 2, 2}, {0, 0, 3, 1}, {1, 1, 3, 1}};
    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        struct world world = make(4, 0);
        world.models[0] = first_of("a", 900, cases[i].a_priority);
        world.models[1] = first_of("b", 900, 0);
        world.models_count = 2;
        world.models[0].replicas = 3;
        settle(&world);
        world.models[1].replicas = 3;
        world.models[0].standing.needed = cases[i].a_needs;
        world.models[1].standing.needed = cases[i].b_needs;
        settle(&world);
        assert_int_equal(count_serving(&world, "b"), cases[i].b_gets);
        assert_int_equal(count_serving(&world, "a"), 4 - cases[i].b_gets);
    }
}

/* A fleet that is too small for its models' minimums gets one node back. */
static void free_room_goes_first_to_a_model_without_a_replica(void **state)
{
    (void)state;
    for (uint32_t a_priority = 0; a_priority < 2; a_priority++) {
        struct world world = make(2, 0);
        world.nodes[1].usable = false;
        world.models[0] = (struct place_model){.name = "a", .replicas = 2, .memory_bytes = 900};
        world.models[0].standing.priority = a_priority;
        world.models_count = 1;
        settle(&world);
        world.models[world.models_count++] = (struct place_model){.name = "b", .replicas = 1, .memory_bytes = 900};
        settle(&world);
        world.nodes[1].usable = true;
        settle(&world);
        assert_int_equal(count_serving(&world, "b"), 1 - a_priority);
    }
}

static void a_model_goes_where_it_is_warm_also_by_preemption(void **state)
{
    (void)state;
    for (size_t i = 0; i < 4; i++) {
        const uint64_t warm[2] = {i % 2 == 0, i % 2 == 1};
        struct world world = make(2, 0);
        world.models[0] = first_of("a", i < 2 ? 10 : 900, 0);
        world.models[1] = first_of("b", i < 2 ? 10 : 900, 0);
        world.models_count = 2;
        settle(&world);
        world.models[2] = first_of("c", 900, 1);
        world.models[2].warm = warm;
        world.models[2].standing.start_us = TURN_US;
        world.models[2].standing.switch_us = 1;
        world.models_count = 3;
        settle(&world);
        assert_string_equal(find(&world, "c/1")->node, world.nodes[i % 2].name);
    }
}

static void nobody_gives_way_in_vain(void **state)
{
    (void)state;
    struct world world = one_node(first_of("a", 400, 0), first_of("b", 400, 9));
    world.models[world.models_count++] = first_of("c", 700, 2);
    settle(&world);
    assert_true(count_serving(&world, "a") == 1 && count_serving(&world, "b") == 1);
}

static void free_room_that_a_waiting_model_needs_is_kept(void **state)
{
    (void)state;
    for (uint64_t small = 100; small <= 101; small++) {
        struct place_model holder = first_of("a", 600, 1);
        holder.standing.stays_us = TURN_US;
        struct world world = make(1, 0);
        world.models[0] = holder;
        settle(&world);
        world.models[1] = first_of("b", 900, 1);
        world.models[2] = first_of("c", small, 0);
        world.models_count = 3;
        settle(&world);
        assert_string_equal(find(&world, "b/1")->reason, "waits for a to give way");
        assert_int_equal(count_serving(&world, "c"), small == 100);
        world.models[0].standing.stays_us = 0;
        settle(&world);
        assert_int_equal(count_serving(&world, "b"), 1);
    }
}

static void a_chain_takes_room_on_all_its_nodes_or_on_none(void **state)
{
    (void)state;
    for (uint32_t minimum = 1; minimum <= 2; minimum++) {
        struct world world = make(3, 3);
        world.models[0].standing = (struct place_standing){.has_range = true, .replicas_min = minimum};
        world.models[1] = first_of("b", 1800, 0);
        world.models[1].stages = 2;
        world.models_count = 2;
        struct place_replica replicas[REPLICAS_MAX];
        struct place_action actions[ACTIONS_MAX];
        const struct place_input input = ask(&world, replicas);
        const size_t count = place_step(&input, actions, ACTIONS_MAX);
        assert_int_equal(count, minimum == 1 ? 5 : 1); /* two yield and leave */
        assert_int_equal(actions[count - 1].kind, minimum == 1 ? PLACE_PUT : PLACE_PEND);
    }
}

static void draw_model(struct rng *rng, struct place_model *model, bool has_devices)
{
    const uint32_t least = (uint32_t)rng_below(rng, 3);
    model->replicas = MAX_OF(least, 1U) + (uint32_t)rng_below(rng, 3);
    model->standing = (struct place_standing){.has_range = rng_below(rng, 4) > 0,
                                              .replicas_min = least,
                                              .priority = (uint32_t)rng_below(rng, 2),
                                              .unused_us = rng_below(rng, 3),
                                              .stays_us = rng_below(rng, 3) == 0 ? TURN_US : 0};
    if (model->memory_bytes == 0) {
        model->memory_bytes = 200 + 100 * rng_below(rng, 7);
        model->ranks = has_devices ? 1 + (uint32_t)rng_below(rng, 2) : 1;
    }
}

/* step() checks memory and devices, and settle() that it ends. */
static void any_ranks_settle_within_the_room_there_is(void **state)
{
    (void)state;
    static const uint64_t device_bytes[] = {900, 900, 900};
    FOR_EACH_SEED (seed, 1, 1000) {
        struct rng rng;
        rng_init(&rng, seed);
        struct world world = make(1 + rng_below(&rng, 4), 0);
        const bool has_devices = rng_below(&rng, 2) == 0;
        for (size_t i = 0; i < world.nodes_count; i++) {
            struct place_node *node = &world.nodes[i];
            node->device_bytes = device_bytes;
            node->devices_count = has_devices ? 2 + (uint32_t)rng_below(&rng, 2) : 0;
            node->memory_bytes = has_devices ? 2000 : 1000;
            node->has_auto_power = rng_below(&rng, 2) == 0;
            node->sleep = node->has_auto_power && rng_below(&rng, 2) == 0 ? PLACE_ASLEEP : PLACE_AWAKE;
        }
        for (size_t i = 0; i < MODELS; i++) {
            world.models[i] = (struct place_model){.name = model_names[i]};
        }
        world.models_count = MODELS;
        for (int change = 0; change < 8; change++) {
            draw_model(&rng, &world.models[rng_below(&rng, MODELS)], has_devices);
            settle(&world);
        }
    }
}

static void a_rollout_is_named_if_its_room_would_do(void **state)
{
    (void)state;
    for (uint64_t bytes = 600; bytes <= 601; bytes++) {
        struct world world = one_node(first_of("a", 400, 0), first_of("b", 400, 9));
        world.models[0].on_trial = world.models[0].is_compared = true;
        world.models[world.models_count++] = first_of("c", bytes, 0);
        settle(&world);
        assert_non_null(strstr(world.replicas[world.replicas_count - 1].reason,
                               bytes == 600 ? "`shoal deploy abort a`" : "more memory"));
        struct place_replica replicas[REPLICAS_MAX];
        struct place_action actions[ACTIONS_MAX];
        world.models[2].standing.priority = 5;
        const struct place_input input = ask(&world, replicas);
        assert_int_equal(place_step(&input, actions, ACTIONS_MAX) > 0 && actions[0].kind == PLACE_WITHDRAW,
                         bytes == 600);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_rollout_is_named_if_its_room_would_do),
        cmocka_unit_test(a_lower_one_stays_if_its_room_is_not_needed),
        cmocka_unit_test(free_room_goes_first_to_a_model_without_a_replica),
        cmocka_unit_test(unneeded_replicas_give_way_to_needed_ones_of_no_lower_priority),
        cmocka_unit_test(a_model_goes_where_it_is_warm_also_by_preemption),
        cmocka_unit_test(nobody_gives_way_in_vain),
        cmocka_unit_test(free_room_that_a_waiting_model_needs_is_kept),
        cmocka_unit_test(a_chain_takes_room_on_all_its_nodes_or_on_none),
        cmocka_unit_test(any_ranks_settle_within_the_room_there_is),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
