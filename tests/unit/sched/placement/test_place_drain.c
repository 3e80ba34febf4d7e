/* Promises of sched/placement/place where nodes rest: what a draining node has gets a substitute first and leaves when that serves;
 * nothing new comes to a node that is cordoned or drains; no node ever gets more than it has memory for; a
 * drain moves what the node has, and nothing else. */
#include "tests/unit/sched/place_world.h"

#include "base/rng.h"
#include "tests/support/seeds.h"

static void drain(struct world *world, size_t node, bool accepts_loss)
{
    world->nodes[node].usable = false;
    world->nodes[node].drains = true;
    world->nodes[node].accepts_loss = accepts_loss;
}

static void test_a_substitute_comes_first(void **state)
{
    (void)state;
    struct world world = make(3, 2);
    drain(&world, 0, false);
    assert_int_equal(step(&world), 1);
    assert_string_equal(find(&world, "a/3")->node, "n3");
    assert_string_equal(find(&world, "a/3")->instead_of, "a/1");
    assert_int_equal(step(&world), 0); /* however often it is asked */
    find(&world, "a/3")->serves = true;
    assert_int_equal(step(&world), 1);
    assert_true(find(&world, "a/1")->leaving);
    assert_int_equal(step(&world), 0); /* its engine may take its time, and its memory */
    find(&world, "a/1")->ended = true;
    assert_int_equal(step(&world), 1);
    assert_null(find(&world, "a/1"));
    assert_string_equal(find(&world, "a/3")->instead_of, "");
    assert_int_equal(step(&world), 0);
}

static void test_a_loss_has_to_be_accepted(void **state)
{
    (void)state;
    struct world world = make(2, 2);
    drain(&world, 0, false);
    settle(&world);
    assert_int_equal(count_serving(&world, "a"), 2);
    assert_non_null(strstr(find(&world, "a/3")->reason, "add a node"));
    world.nodes[0].accepts_loss = true;
    settle(&world);
    assert_null(find(&world, "a/1"));
    assert_int_equal(world.replicas_count, 2);
    world.nodes[0] = (struct place_node){.name = "n1", .usable = true, .memory_bytes = 1000};
    settle(&world);
    assert_string_equal(find(&world, "a/3")->node, "n1");
}

static void test_nothing_is_left_at_the_deadline(void **state)
{
    (void)state;
    struct world world = make(2, 2);
    drain(&world, 0, false);
    settle(&world);
    world.nodes[0].is_over = true;
    assert_int_equal(step(&world), 1);
    assert_null(find(&world, "a/1"));
    assert_int_equal(step(&world), 0);
}

/* The substitute's own node drains, too, before it serves: another one takes the place of the first. */
static void test_a_substitute_that_has_to_go_is_replaced(void **state)
{
    (void)state;
    struct world world = make(4, 1);
    drain(&world, 0, false);
    assert_int_equal(step(&world), 1);
    assert_string_equal(find(&world, "a/2")->node, "n2");
    drain(&world, 1, false);
    assert_int_equal(step(&world), 2);
    assert_null(find(&world, "a/2"));
    assert_string_equal(find(&world, "a/3")->node, "n3");
    assert_string_equal(find(&world, "a/3")->instead_of, "a/1");
    find(&world, "a/3")->serves = true;
    drain(&world, 2, false); /* it serves already: both wait for the next one, and go by turns */
    settle(&world);
    assert_int_equal(world.replicas_count, 1);
    assert_string_equal(world.replicas[0].node, "n4");
}

/* The replica that matters least goes first: what does not serve, whatever its number. */
static void test_fewer_replicas_keep_those_that_serve(void **state)
{
    (void)state;
    struct world world = make(3, 3);
    find(&world, "a/1")->serves = false;
    world.models[0].replicas = 2;
    assert_int_equal(step(&world), 1);
    assert_null(find(&world, "a/1"));
    world.models[0].replicas = 1;
    assert_int_equal(step(&world), 1);
    assert_true(find(&world, "a/3")->leaving);
}

/* Nodes that rest and come back in any order, engines that start and end when they like: as long as no node dies, no
 * deadline passes and no loss is accepted, a model never serves with fewer replicas than before, up to what it wants; and
 * in the end each replica has moved once for each time that its node was drained, at most. */
static void test_drains_take_nothing_away(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 2000) {
        struct rng rng;
        struct world world = {.nodes_count = NODES, .models_count = MODELS};
        rng_init(&rng, seed);
        for (size_t i = 0; i < NODES; i++) {
            world.nodes[i] =
                (struct place_node){.name = node_names[i], .usable = true, .memory_bytes = 500 + rng_below(&rng, 1000)};
        }
        for (size_t i = 0; i < MODELS; i++) {
            world.models[i] = (struct place_model){.name = model_names[i],
                                                   .replicas = 1 + (uint32_t)rng_below(&rng, MODEL_REPLICAS_MAX),
                                                   .memory_bytes = 100 + rng_below(&rng, 400)};
        }
        settle(&world);
        size_t moves_max = world.puts;
        for (int event = 0; event < 60; event++) {
            struct place_node *node = &world.nodes[rng_below(&rng, NODES)];
            if (rng_below(&rng, 4) == 0) {
                const bool drains = !node->drains && rng_below(&rng, 3) != 0;
                if (drains) {
                    forget_substitutes(&world, node->name);
                }
                node->drains = drains;
                node->usable = !drains && rng_below(&rng, 4) != 0;
                moves_max += MODELS * MODEL_REPLICAS_MAX;
            }
            for (size_t i = 0; i < world.replicas_count; i++) {
                struct replica *replica = &world.replicas[i];
                replica->serves = replica->serves || (replica->node[0] != '\0' && rng_below(&rng, 3) == 0);
                replica->ended = replica->ended || (replica->leaving && rng_below(&rng, 3) == 0);
            }
            size_t serving[MODELS];
            for (size_t i = 0; i < MODELS; i++) {
                serving[i] = count_serving(&world, model_names[i]);
            }
            (void)step(&world);
            for (size_t i = 0; i < MODELS; i++) {
                assert_true(count_serving(&world, model_names[i]) >= MIN_OF(serving[i], world.models[i].replicas));
            }
        }
        settle(&world);
        assert_true(world.puts <= moves_max);
        for (size_t i = 0; i < world.replicas_count; i++) { /* what can go has gone */
            const struct place_node *node = node_of(&world, &world.replicas[i]);
            const struct replica *substitute = NULL;
            for (size_t j = 0; j < world.replicas_count; j++) {
                const bool is_its = strcmp(world.replicas[j].instead_of, world.replicas[i].name) == 0;
                substitute = is_its ? &world.replicas[j] : substitute;
            }
            assert_true(node == NULL || !node->drains || (substitute != NULL && substitute->node[0] == '\0'));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_substitute_comes_first),
        cmocka_unit_test(test_a_loss_has_to_be_accepted),
        cmocka_unit_test(test_nothing_is_left_at_the_deadline),
        cmocka_unit_test(test_a_substitute_that_has_to_go_is_replaced),
        cmocka_unit_test(test_fewer_replicas_keep_those_that_serve),
        cmocka_unit_test(test_drains_take_nothing_away),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
