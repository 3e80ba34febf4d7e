/* Promises of sched/placement/place where nodes have labels: a model runs only where it may; one that has to go gets a substitute first;
 * replicas are spread as far as there are nodes; a label's change moves what must move, and nothing else. */
#include "tests/unit/sched/place_world.h"

#include "base/rng.h"
#include "tests/support/seeds.h"
#include "tests/support/steps.h"

static const struct labels racks[3] = {{.list = {"rack=r1"}, .count = 1},
                                       {.list = {"rack=r2"}, .count = 1},
                                       {.list = {"rack=r3", "gpu=h100"}, .count = 2}};
static const struct labels h100 = {.list = {"gpu=h100"}, .count = 1};

/* Two nodes in each rack. */
static struct world make_racks(uint32_t replicas)
{
    struct world world = {.nodes_count = NODES, .models_count = 1};
    for (size_t i = 0; i < NODES; i++) {
        world.nodes[i] =
            (struct place_node){.name = node_names[i], .usable = true, .memory_bytes = 1000, .labels = &racks[i / 2]};
    }
    world.models[0] = (struct place_model){.name = "a", .replicas = replicas, .memory_bytes = 600, .spread = "rack"};
    settle(&world);
    return world;
}

static size_t count_in(const struct world *world, size_t rack)
{
    size_t count = 0;
    for (size_t i = 0; i < world->replicas_count; i++) {
        const struct place_node *node = node_of(world, &world->replicas[i]);
        count += node != NULL && node->labels == &racks[rack];
    }
    return count;
}

static void test_replicas_are_spread_as_far_as_there_are_racks(void **state)
{
    (void)state;
    struct world world = make_racks(3);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(count_in(&world, i), 1);
    }
    world.models[0].replicas = 5; /* then as evenly as it can be */
    settle(&world);
    for (size_t i = 0; i < 3; i++) {
        assert_true(count_in(&world, i) >= 1);
    }
    world.models[0].replicas = 3;
    settle(&world);
    const size_t puts = world.puts;
    world.models[0].spread = "gpu"; /* another wish moves nothing */
    settle(&world);
    assert_int_equal(world.puts, puts);
}

/* The one that drains does not count: its rack is free for the substitute. */
static void test_a_substitute_keeps_the_spread(void **state)
{
    (void)state;
    struct world world = make_racks(3);
    struct place_node *node = &world.nodes[0];
    while (strcmp(node->name, find(&world, "a/1")->node) != 0) {
        node++;
    }
    node->usable = false;
    node->drains = true;
    settle(&world);
    assert_int_equal(world.replicas_count, 3);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(count_in(&world, i), 1);
    }
}

static void test_a_model_runs_only_where_it_may(void **state)
{
    (void)state;
    struct world world = make_racks(1);
    world.models[0].on = &h100;
    const bool has_to_go = count_in(&world, 2) == 0;
    assert_int_equal(step(&world), has_to_go);
    assert_int_equal(count_serving(&world, "a"), 1); /* until its substitute serves */
    settle(&world);
    assert_int_equal(count_in(&world, 2), 1);
    world.models[0].replicas = 3;
    settle(&world);
    assert_int_equal(count_in(&world, 2), 2);
    world.nodes[4].labels = world.nodes[5].labels = NULL; /* nobody has it any more: what serves goes on */
    settle(&world);
    assert_int_equal(count_serving(&world, "a"), 2);
    const struct replica *pending = NULL;
    for (size_t i = 0; i < world.replicas_count; i++) {
        pending = world.replicas[i].node[0] == '\0' ? &world.replicas[i] : pending;
    }
    assert_string_equal(pending->reason, "none of the 6 usable nodes is labelled gpu=h100");
}

/* What has to go now, and had not to before, gets a substitute of its own: the state machine does so, too. */
static void relabel(struct world *world, size_t node, const struct labels *labels)
{
    for (size_t i = 0; i < world->replicas_count; i++) {
        struct replica *replica = &world->replicas[i];
        const struct replica *before = find(world, replica->instead_of);
        const struct labels *on = before != NULL ? model_of(world, before->model)->on : NULL;
        if (on != NULL && strcmp(before->node, world->nodes[node].name) == 0 &&
            labels_have(world->nodes[node].labels, on) && !labels_have(labels, on)) {
            replica->instead_of[0] = '\0';
        }
    }
    world->nodes[node].labels = labels;
}

/* Labels that come and go, while engines start and end when they like: nothing new comes to a node that it may not run on, no
 * model serves with fewer replicas than before, and whatever may stay does. */
static void test_labels_move_what_must_move(void **state)
{
    (void)state;
    static const struct labels asked[MODELS] = {{.list = {"gpu=h100"}, .count = 1}, {.list = {"rack=r1"}, .count = 1}};
    FOR_EACH_SEED (seed, 1, 2000) {
        struct rng rng;
        struct world world = {.nodes_count = NODES, .models_count = MODELS};
        rng_init(&rng, seed);
        for (size_t i = 0; i < NODES; i++) {
            world.nodes[i] = (struct place_node){.name = node_names[i],
                                                 .usable = true,
                                                 .memory_bytes = 500 + rng_below(&rng, 1000),
                                                 .labels = &racks[rng_below(&rng, 3)]};
        }
        for (size_t i = 0; i < MODELS; i++) {
            world.models[i] = (struct place_model){.name = model_names[i],
                                                   .replicas = 1 + (uint32_t)rng_below(&rng, MODEL_REPLICAS_MAX),
                                                   .memory_bytes = 100 + rng_below(&rng, 400),
                                                   .on = &asked[i],
                                                   .spread = rng_below(&rng, 2) == 0 ? "rack" : ""};
        }
        settle(&world);
        for (int event = 0; event < 30; event++) {
            const size_t node = rng_below(&rng, NODES);
            const struct labels *labels = &racks[rng_below(&rng, 3)];
            size_t serving[MODELS], must_move = 0;
            for (size_t i = 0; i < MODELS; i++) {
                serving[i] = count_serving(&world, model_names[i]);
            }
            for (size_t i = 0; i < world.replicas_count; i++) {
                const struct replica *replica = &world.replicas[i];
                const struct labels *on = model_of(&world, replica->model)->on;
                must_move += replica->node[0] == '\0' || !labels_have(node_of(&world, replica)->labels, on) ||
                             (strcmp(replica->node, world.nodes[node].name) == 0 && !labels_have(labels, on));
            }
            relabel(&world, node, labels);
            const size_t puts = world.puts;
            settle(&world);
            assert_true(world.puts - puts <= must_move);
            for (size_t i = 0; i < MODELS; i++) {
                assert_true(count_serving(&world, model_names[i]) >= MIN_OF(serving[i], world.models[i].replicas));
            }
        }
    }
}

/* Only the two replicas that would go first are inside the rule. */
static uint64_t steps_to_halve(uint32_t count)
{
    enum { MOST = 800 };
    static struct place_node nodes[MOST];
    static struct place_replica replicas[MOST];
    static struct place_action actions[MOST];
    static char names[MOST][2][16];
    const struct place_rules rules = {.labels = {"rack=r2"}, .count = 1, .active = 1, .recent = 1};
    const struct place_model model = {.name = "a", .replicas = count / 2, .memory_bytes = 600, .rules = &rules};
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(names[i][0], sizeof(names[i][0]), "n%04u", i);
        (void)snprintf(names[i][1], sizeof(names[i][1]), "a/%u", 1000 + i);
        nodes[i] = (struct place_node){
            .name = names[i][0], .usable = true, .memory_bytes = 1000, .labels = &racks[i + 2 >= count]};
        replicas[i] = (struct place_replica){
            .name = names[i][1], .model = "a", .nodes = {names[i][0]}, .nodes_count = 1, .reason = "", .serves = true};
    }
    const struct place_input input = {.nodes = nodes,
                                      .nodes_count = count,
                                      .models = &model,
                                      .models_count = 1,
                                      .replicas = replicas,
                                      .replicas_count = count};
    (void)steps_take();
    assert_int_equal(place_step(&input, actions, MOST), count / 2);
    for (uint32_t i = 0; i < count / 2; i++) {
        assert_string_not_equal(actions[i].replica, names[count - 2][1]);
    }
    return steps_take();
}

static void test_halving_a_model_keeps_its_rule_and_is_not_quadratic(void **state)
{
    (void)state;
    assert_true(steps_to_halve(800) < 6 * steps_to_halve(200));
}

/* A sick replica stays while its successor's node is blamed too, but not if that would keep a change from ending. */
static void test_a_rule_keeps_no_sick_replica_of_an_old_version(void **state)
{
    (void)state;
    const struct place_rules rules = {.labels = {"rack=r1"}, .count = 1, .active = 1, .recent = 1};
    const struct place_node nodes[] = {
        {.name = "n1", .usable = true, .memory_bytes = 1000, .labels = racks, .fault = PLACE_CRASHES},
        {.name = "n2", .usable = true, .memory_bytes = 1000, .labels = racks, .fault = PLACE_CRASHES}};
    const struct place_model models[] = {
        {.name = "a", .replicas = 1, .memory_bytes = 600, .rules = &rules, .version = 2},
        {.name = "a", .memory_bytes = 600, .rules = &rules, .version = 1, .is_former = true}};
    struct place_replica replicas[] = {
        {.name = "a/1", .model = "a", .nodes = {"n1"}, .nodes_count = 1, .serves = true, .version = 1},
        {.name = "a/2", .model = "a", .nodes = {"n2"}, .nodes_count = 1, .serves = true, .version = 2}};
    replicas[0].health = SICKNESS_DOUBTED;
    const struct place_input input = {.nodes = nodes,
                                      .nodes_count = 2,
                                      .models = models,
                                      .models_count = 2,
                                      .replicas = replicas,
                                      .replicas_count = 2,
                                      .knows_nodes = true};
    struct place_action actions[4];
    assert_int_equal(place_step(&input, actions, COUNT_OF(actions)), 1);
    assert_int_equal(actions[0].kind, PLACE_RETIRE);
    assert_string_equal(actions[0].replica, "a/1");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_halving_a_model_keeps_its_rule_and_is_not_quadratic),
        cmocka_unit_test(test_a_rule_keeps_no_sick_replica_of_an_old_version),
        cmocka_unit_test(test_replicas_are_spread_as_far_as_there_are_racks),
        cmocka_unit_test(test_a_substitute_keeps_the_spread),
        cmocka_unit_test(test_a_model_runs_only_where_it_may),
        cmocka_unit_test(test_labels_move_what_must_move),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
