/* Promises of sched/placement/place where models keep room: the loss of any one node that is not named as too much finds a place for all
 * that they ran there; nothing new takes that room; what lost its place does. */
#include "tests/unit/sched/place_world.h"

#include "base/rng.h"
#include "tests/support/seeds.h"

static bool bears_loss(const struct world *world, char why[PLACE_REASON_MAX + 1])
{
    struct place_replica replicas[REPLICAS_MAX];
    const struct place_input input = ask(world, replicas);
    return place_bears_loss(&input, why);
}

static void test_room_for_one_node_stays_free(void **state)
{
    (void)state;
    char why[PLACE_REASON_MAX + 1];
    struct world world = make(3, 0);
    world.models[0].keeps_room = true;
    world.models[0].replicas = 3; /* one node each, and none would be left */
    settle(&world);
    assert_int_equal(count_serving(&world, "a"), 2);
    assert_string_equal(find(&world, "a/3")->reason,
                        "the room that is left is kept for the loss of a node; add a node");
    assert_true(bears_loss(&world, why));
    world.models_count = 2;
    world.models[1] = (struct place_model){.name = "b", .replicas = 3, .memory_bytes = 400};
    settle(&world); /* beside those of a; the third node's room is theirs */
    assert_int_equal(count_serving(&world, "b"), 3);
    world.models[1].memory_bytes = 401;
    world.models[1].replicas = 0;
    settle(&world);
    world.models[1].replicas = 3;
    settle(&world);
    assert_int_equal(count_serving(&world, "b"), 0);
    world.models[0].keeps_room = false;
    settle(&world); /* the third node is free for anybody now, and b has no replica */
    assert_int_equal(count_serving(&world, "b"), 1);
    world.models[1].replicas = 0;
    settle(&world);
    assert_int_equal(count_serving(&world, "a"), 3);
}

static void test_the_first_replica_runs_and_its_risk_is_told(void **state)
{
    (void)state;
    char why[PLACE_REASON_MAX + 1];
    struct world world = make(1, 0);
    world.models[0].keeps_room = true;
    world.models[0].replicas = 2;
    world.nodes[0].copies = 2;
    world.nodes[0].cores = 8;
    world.nodes[0].memory_bytes = 2000;
    settle(&world);
    assert_int_equal(count_serving(&world, "a"), 1);
    assert_false(bears_loss(&world, why));
    assert_string_equal(why, "n1: a/1");
}

static void make_random(struct rng *rng, struct world *world)
{
    static const uint64_t devices[4] = {400, 400, 400, 400};
    const bool has_devices = rng_below(rng, 3) == 0;
    for (size_t i = 0; i < NODES; i++) {
        world->nodes[i] = (struct place_node){.name = node_names[i],
                                              .usable = true,
                                              .memory_bytes = 500 + rng_below(rng, 2000),
                                              .cores = 1 + (uint32_t)rng_below(rng, 9),
                                              .copies = (uint32_t)rng_below(rng, 3),
                                              .device_bytes = devices,
                                              .devices_count = has_devices ? 2 + (uint32_t)rng_below(rng, 3) : 0};
    }
    for (size_t i = 0; i < MODELS; i++) {
        world->models[i] = (struct place_model){.name = model_names[i],
                                                .replicas = 1 + (uint32_t)rng_below(rng, 4),
                                                .ranks = 1 + (uint32_t)rng_below(rng, 2),
                                                .memory_bytes = 100 + rng_below(rng, 400),
                                                .keeps_room = rng_below(rng, 3) > 0};
    }
}

/* Each node of the fleet in turn. */
static void lose_each(const struct world *before, const char *why)
{
    for (size_t n = 0; n < NODES; n++) {
        struct world world = *before;
        if (strstr(why, node_names[n]) != NULL) {
            continue;
        }
        world.nodes[n].usable = false;
        world.nodes[n].down = true;
        settle(&world);
        for (size_t i = 0; i < world.replicas_count; i++) {
            const struct replica *replica = &world.replicas[i];
            const struct replica *was = find((struct world *)before, replica->name);
            assert_true(!model_of(&world, replica->model)->keeps_room || was == NULL || was->node[0] == '\0' ||
                        (replica->node[0] != '\0' && !node_of(&world, replica)->down));
        }
    }
}

static void test_the_loss_of_any_node_is_borne(void **state)
{
    (void)state;
    size_t borne = 0, worlds = 0;
    FOR_EACH_SEED (seed, 1, 2000) {
        char why[PLACE_REASON_MAX + 1];
        struct rng rng;
        struct world world = {.nodes_count = NODES, .models_count = MODELS};
        rng_init(&rng, seed);
        make_random(&rng, &world);
        settle(&world);
        const bool bore = bears_loss(&world, why);
        lose_each(&world, why);
        borne += bore;
        worlds++;
        for (size_t i = 0; i < MODELS; i++) { /* whatever else is wanted */
            world.models[i].replicas += (uint32_t)rng_below(&rng, 3);
        }
        settle(&world);
        assert_true(!bore || bears_loss(&world, why));
        lose_each(&world, why);
    }
    assert_true(borne * 2 > worlds); /* or it would say nothing */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_room_for_one_node_stays_free),
        cmocka_unit_test(test_the_first_replica_runs_and_its_risk_is_told),
        cmocka_unit_test(test_the_loss_of_any_node_is_borne),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
