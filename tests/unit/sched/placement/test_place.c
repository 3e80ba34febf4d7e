/* Promises of sched/placement/place: replicas spread over nodes, at most one of a model per node; what holds is never moved; the
 * replicas of a lost node are placed again; what does not fit is pending with its reason, said once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/rng.h"
#include "sched/placement/place.h"
#include "tests/support/seeds.h"

enum { NODES_MAX = 8, MODELS_MAX = 4, REPLICAS_MAX = 64 };

/* A little cluster that applies the actions to itself. */
struct world {
    struct place_node nodes[NODES_MAX];
    struct place_model models[MODELS_MAX];
    size_t nodes_count, models_count, replicas_count;
    struct {
        char name[64], model[64], nodes[PLACE_STAGES_MAX][64], reason[PLACE_REASON_MAX + 1];
        uint32_t nodes_count;
        uint64_t epoch;
    } replicas[REPLICAS_MAX];
    uint64_t epoch;
};

static size_t step(struct world *world, struct place_action *actions)
{
    struct place_replica replicas[REPLICAS_MAX];
    for (size_t i = 0; i < world->replicas_count; i++) {
        replicas[i] = (struct place_replica){.name = world->replicas[i].name,
                                             .model = world->replicas[i].model,
                                             .nodes_count = world->replicas[i].nodes_count,
                                             .reason = world->replicas[i].reason,
                                             .epoch = world->replicas[i].epoch};
        for (uint32_t stage = 0; stage < replicas[i].nodes_count; stage++) {
            replicas[i].nodes[stage] = world->replicas[i].nodes[stage];
        }
    }
    const struct place_input input = {.nodes = world->nodes,
                                      .nodes_count = world->nodes_count,
                                      .models = world->models,
                                      .models_count = world->models_count,
                                      .replicas = replicas,
                                      .replicas_count = world->replicas_count};
    return place_step(&input, actions, REPLICAS_MAX);
}

static void apply(struct world *world, const struct place_action *action)
{
    size_t at = 0;
    while (at < world->replicas_count && strcmp(world->replicas[at].name, action->replica) != 0) {
        at++;
    }
    assert_int_equal(action->expected_epoch, at < world->replicas_count ? world->replicas[at].epoch : 0);
    if (action->kind == PLACE_REMOVE) {
        assert_true(at < world->replicas_count);
        world->replicas[at] = world->replicas[--world->replicas_count];
        return;
    }
    if (at == world->replicas_count) {
        world->replicas_count++;
    }
    assert_true(world->replicas_count <= REPLICAS_MAX);
    snprintf(world->replicas[at].name, sizeof(world->replicas[at].name), "%.63s", action->replica);
    snprintf(world->replicas[at].model, sizeof(world->replicas[at].model), "%.63s", action->model);
    world->replicas[at].nodes_count = action->nodes_count;
    assert_int_equal(action->nodes_count > 0, action->kind == PLACE_PUT);
    for (uint32_t i = 0; i < action->nodes_count; i++) {
        snprintf(world->replicas[at].nodes[i], sizeof(world->replicas[at].nodes[i]), "%.63s", action->nodes[i]);
    }
    snprintf(world->replicas[at].reason, sizeof(world->replicas[at].reason), "%s", action->reason);
    world->replicas[at].epoch = ++world->epoch;
}

/* Steps until nothing is left to do; returns how many actions that took. */
static size_t settle(struct world *world)
{
    static struct place_action actions[REPLICAS_MAX];
    size_t total = 0;
    for (int round = 0; round < 10; round++) {
        size_t count = step(world, actions);
        for (size_t i = 0; i < count; i++) {
            apply(world, &actions[i]);
        }
        total += count;
        if (count == 0) {
            return total;
        }
    }
    fail_msg("placement does not settle");
    return total;
}

/* The nodes of all stages with spaces between, "" while pending; NULL: no such replica. */
static const char *node_of(const struct world *world, const char *replica)
{
    static char text[PLACE_STAGES_MAX * 64];
    for (size_t i = 0; i < world->replicas_count; i++) {
        if (strcmp(world->replicas[i].name, replica) != 0) {
            continue;
        }
        size_t length = 0;
        text[0] = '\0';
        for (uint32_t stage = 0; stage < world->replicas[i].nodes_count; stage++) {
            length += (size_t)snprintf(text + length, sizeof(text) - length, "%s%s", stage > 0 ? " " : "",
                                       world->replicas[i].nodes[stage]);
        }
        return text;
    }
    return NULL;
}

static struct world two_nodes(uint32_t replicas)
{
    struct world world = {.nodes_count = 2, .models_count = 1};
    world.nodes[0] = (struct place_node){.name = "n1", .usable = true, .memory_bytes = 1000};
    world.nodes[1] = (struct place_node){.name = "n2", .usable = true, .memory_bytes = 1000};
    world.models[0] = (struct place_model){.name = "m", .replicas = replicas, .memory_bytes = 400};
    return world;
}

static void test_spreads_replicas_over_nodes(void **state)
{
    (void)state;
    struct world world = two_nodes(2);
    assert_int_equal(settle(&world), 2);
    assert_string_equal(node_of(&world, "m/1"), "n1");
    assert_string_equal(node_of(&world, "m/2"), "n2");
}

/* The files count less than spreading and memory, and more than the free share. */
static void test_replicas_go_where_the_files_are_or_fit(void **state)
{
    (void)state;
    static const uint8_t files[][3] = {{PLACE_FILES_COME, PLACE_FILES_LACK_ROOM, PLACE_FILES_THERE},
                                       {PLACE_FILES_LACK_ROOM, PLACE_FILES_COME, PLACE_FILES_LACK_ROOM},
                                       {PLACE_FILES_LACK_ROOM, PLACE_FILES_LACK_ROOM, PLACE_FILES_LACK_ROOM},
                                       {PLACE_FILES_MISSING, PLACE_FILES_LACK_ROOM, PLACE_FILES_MISSING}};
    static const char *const first[] = {"n3", "n2", "n1", "n2"};
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        struct world world = two_nodes(1);
        world.nodes[world.nodes_count++] = (struct place_node){.name = "n3", .usable = true, .memory_bytes = 900};
        world.models[0].files = files[i];
        settle(&world);
        assert_string_equal(node_of(&world, "m/1"), first[i]);
        world.models[0].replicas = 3; /* it runs where its files don't seem to fit, rather than nowhere */
        settle(&world);
        assert_true(node_of(&world, "m/2")[0] != '\0' && node_of(&world, "m/3")[0] != '\0');
    }
    struct world world = two_nodes(1);
    world.models[0].files = (const uint8_t[]){PLACE_FILES_THERE, PLACE_FILES_LACK_ROOM};
    world.nodes[0].memory_bytes = 300;
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "n2");
}

static void test_third_replica_is_pending_with_its_reason_once(void **state)
{
    (void)state;
    struct world world = two_nodes(3);
    assert_int_equal(settle(&world), 3);
    assert_string_equal(node_of(&world, "m/3"), "");
    assert_non_null(strstr(world.replicas[2].reason, "add a node"));
    assert_int_equal(settle(&world), 0);
    world.nodes[2] = (struct place_node){.name = "n3", .usable = true, .memory_bytes = 1000};
    world.nodes_count = 3;
    assert_int_equal(settle(&world), 1);
    assert_string_equal(node_of(&world, "m/3"), "n3");
}

static void test_lack_of_memory_is_named(void **state)
{
    (void)state;
    struct world world = two_nodes(1);
    world.models[0].memory_bytes = 3ull << 20;
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "");
    assert_non_null(strstr(world.replicas[0].reason, "needs 3 MiB"));
}

static void test_dead_node_loses_its_replicas_and_nobody_else_moves(void **state)
{
    (void)state;
    struct world world = two_nodes(2);
    world.nodes[2] = (struct place_node){.name = "n3", .usable = true, .memory_bytes = 1000};
    world.nodes_count = 3;
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "n1");
    world.nodes[0].down = true;
    assert_int_equal(settle(&world), 1);
    assert_string_equal(node_of(&world, "m/1"), "n3");
    assert_string_equal(node_of(&world, "m/2"), "n2");
    world.nodes[0].down = false;
    assert_int_equal(settle(&world), 0); /* the node is back, and gets nothing back */
}

static void test_draining_node_keeps_but_gets_nothing(void **state)
{
    (void)state;
    struct world world = two_nodes(1);
    settle(&world);
    world.nodes[0].usable = world.nodes[1].usable = false;
    world.models[0].replicas = 2;
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "n1");
    assert_string_equal(node_of(&world, "m/2"), "");
    assert_string_equal(world.replicas[1].reason, "no node is up and fit for work");
}

static void test_fewer_replicas_and_removed_models_free_their_room(void **state)
{
    (void)state;
    struct world world = two_nodes(2);
    settle(&world);
    world.models[0].replicas = 1;
    assert_int_equal(settle(&world), 1);
    assert_null(node_of(&world, "m/2"));
    world.models[0] = (struct place_model){.name = "other", .replicas = 2, .memory_bytes = 900};
    settle(&world);
    assert_null(node_of(&world, "m/1"));
    assert_string_equal(node_of(&world, "other/1"), "n1");
    assert_string_equal(node_of(&world, "other/2"), "n2");
}

/* `count` nodes of 1000 bytes and two cores, one model of one replica. */
static struct world a_chain(size_t count, uint32_t ranks, uint32_t stages, uint64_t memory_bytes)
{
    static const char *const names[] = {"n1", "n2", "n3", "n4"};
    struct world world = {.nodes_count = count, .models_count = 1};
    for (size_t i = 0; i < count; i++) {
        world.nodes[i] = (struct place_node){.name = names[i], .usable = true, .memory_bytes = 1000, .cores = 2};
    }
    world.models[0] = (struct place_model){
        .name = "m", .replicas = 1, .memory_bytes = memory_bytes, .ranks = ranks, .stages = stages};
    return world;
}

static void test_stages_go_to_different_nodes_where_there_are_any(void **state)
{
    (void)state;
    struct world world = a_chain(3, 2, 2, 1200);
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "n1 n2");
    world = a_chain(2, 1, 4, 2000); /* fewer nodes than stages: neighbours share one */
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "n1 n1 n2 n2");
    world = a_chain(1, 2, 2, 1000);
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "n1 n1");
}

static void test_chain_is_placed_whole_or_not_at_all(void **state)
{
    (void)state;
    struct world world = a_chain(2, 1, 3, 2400); /* 800 each: two fit */
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "");
    assert_non_null(strstr(world.replicas[0].reason, "stage 2 needs"));
    world.models[1] = (struct place_model){.name = "k", .replicas = 2, .memory_bytes = 1000};
    world.models_count = 2;
    settle(&world); /* what did not fit holds no room */
    assert_string_equal(node_of(&world, "k/1"), "n1");
    assert_string_equal(node_of(&world, "k/2"), "n2");
}

/* Nobody else can take it: so if the node comes back with the engine alive, that is the replica again. */
static void test_replica_waits_for_its_node_until_another_can_take_it(void **state)
{
    (void)state;
    struct world world = two_nodes(2);
    settle(&world);
    uint64_t epoch = world.replicas[1].epoch;
    world.nodes[1].down = true;
    assert_int_equal(settle(&world), 0);
    world.nodes[1].down = false;
    assert_int_equal(settle(&world), 0);
    assert_true(world.replicas[1].epoch == epoch);
    world.nodes[1].down = true;
    world.nodes[world.nodes_count++] = (struct place_node){.name = "n3", .usable = true, .memory_bytes = 1000};
    assert_int_equal(settle(&world), 1);
    assert_string_equal(node_of(&world, "m/2"), "n3");
    assert_true(world.replicas[1].epoch > epoch);
}

static void test_chain_is_lost_and_placed_anew_as_one(void **state)
{
    (void)state;
    struct world world = a_chain(4, 1, 2, 800);
    settle(&world);
    uint64_t epoch = world.replicas[0].epoch;
    world.nodes[1].down = true;
    assert_int_equal(settle(&world), 1);
    assert_string_equal(node_of(&world, "m/1"), "n1 n3");
    assert_true(world.replicas[0].epoch > epoch);
}

static void test_ranks_prefer_cores(void **state)
{
    (void)state;
    struct world world = a_chain(3, 4, 1, 100);
    world.nodes[2].cores = 8;
    world.nodes[2].memory_bytes = 150; /* the smallest free share, but a core for each rank */
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "n3");
    world = a_chain(1, 4, 1, 100); /* a wish, no condition */
    settle(&world);
    assert_string_equal(node_of(&world, "m/1"), "n1");
}

static const struct place_model *model_of(const struct world *world, size_t replica)
{
    for (size_t m = 0; m < world->models_count; m++) {
        if (strcmp(world->models[m].name, world->replicas[replica].model) == 0) {
            return &world->models[m];
        }
    }
    fail_msg("a replica without its model");
    return NULL;
}

static uint64_t bytes_of_stage(const struct place_model *model)
{
    uint64_t stages = model->stages > 0 ? model->stages : 1;
    return (model->memory_bytes + stages - 1) / stages;
}

static size_t stages_on(const struct world *world, size_t replica, const char *node)
{
    size_t count = 0;
    for (uint32_t stage = 0; stage < world->replicas[replica].nodes_count; stage++) {
        count += strcmp(world->replicas[replica].nodes[stage], node) == 0;
    }
    return count;
}

static bool runs_model(const struct world *world, const char *node, const char *model)
{
    for (size_t r = 0; r < world->replicas_count; r++) {
        if (stages_on(world, r, node) > 0 && strcmp(world->replicas[r].model, model) == 0) {
            return true;
        }
    }
    return false;
}

static uint64_t used_bytes(const struct world *world, const char *node)
{
    uint64_t used = 0;
    for (size_t r = 0; r < world->replicas_count; r++) {
        used += stages_on(world, r, node) * bytes_of_stage(model_of(world, r));
    }
    return used;
}

/* How many stages of the model the usable nodes that don't run it could take. */
static uint64_t stages_that_fit(const struct world *world, const struct place_model *model)
{
    uint64_t fit = 0;
    for (size_t n = 0; n < world->nodes_count; n++) {
        const struct place_node *node = &world->nodes[n];
        uint64_t used = used_bytes(world, node->name);
        if (node->usable && !node->down && !runs_model(world, node->name, model->name) && used < node->memory_bytes) {
            fit += (node->memory_bytes - used) / bytes_of_stage(model);
        }
    }
    return fit;
}

/* Whatever happens to nodes and models: no node is overfull, none runs two replicas of a model, none that is down has
 * what another could take, a replica has all its stages or none, and it is pending only when the nodes could not take
 * them. */
static void check_invariants(const struct world *world)
{
    for (size_t n = 0; n < world->nodes_count; n++) {
        const char *node = world->nodes[n].name;
        for (size_t r = 0; r < world->replicas_count; r++) {
            if (stages_on(world, r, node) == 0) {
                continue;
            }
            if (world->nodes[n].down) {
                assert_int_equal(world->replicas[r].nodes_count, 1);
                assert_int_equal(stages_that_fit(world, model_of(world, r)), 0);
            }
            for (size_t other = 0; other < r; other++) {
                assert_false(stages_on(world, other, node) > 0 &&
                             strcmp(world->replicas[other].model, world->replicas[r].model) == 0);
            }
        }
        assert_true(used_bytes(world, node) <= world->nodes[n].memory_bytes);
    }
    for (size_t r = 0; r < world->replicas_count; r++) {
        const struct place_model *model = model_of(world, r);
        uint64_t stages = model->stages > 0 ? model->stages : 1;
        if (world->replicas[r].nodes_count == 0) {
            assert_true(stages_that_fit(world, model) < stages);
        } else {
            assert_int_equal(world->replicas[r].nodes_count, stages);
        }
    }
}

static void test_invariants_hold_over_random_histories(void **state)
{
    (void)state;
    static const char *const node_names[] = {"n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"};
    static const char *const model_names[] = {"a", "b", "c", "d"};
    FOR_EACH_SEED (seed, 1, 300) {
        struct rng rng;
        struct world world = {.nodes_count = NODES_MAX, .models_count = MODELS_MAX};
        rng_init(&rng, seed);
        for (size_t i = 0; i < NODES_MAX; i++) {
            world.nodes[i] =
                (struct place_node){.name = node_names[i], .usable = true, .memory_bytes = 500 + rng_below(&rng, 1000)};
        }
        for (size_t i = 0; i < MODELS_MAX; i++) {
            world.models[i] = (struct place_model){.name = model_names[i],
                                                   .memory_bytes = 100 + rng_below(&rng, 500),
                                                   .ranks = 1 + (uint32_t)rng_below(&rng, 4),
                                                   .stages = 1 + (uint32_t)rng_below(&rng, 4)};
        }
        for (int event = 0; event < 30; event++) {
            uint8_t files[MODELS_MAX][NODES_MAX]; /* wherever they are */
            for (size_t i = 0; i < MODELS_MAX * NODES_MAX; i++) {
                files[i / NODES_MAX][i % NODES_MAX] = (uint8_t)rng_below(&rng, PLACE_FILES_MISSING + 1);
            }
            for (size_t i = 0; i < MODELS_MAX; i++) {
                world.models[i].files = i % 2 == 0 ? files[i] : NULL;
            }
            struct place_node *node = &world.nodes[rng_below(&rng, NODES_MAX)];
            node->down = rng_below(&rng, 3) == 0;
            node->usable = rng_below(&rng, 5) != 0;
            struct place_model *model = &world.models[rng_below(&rng, MODELS_MAX)];
            model->replicas = (uint32_t)rng_below(&rng, NODES_MAX + 1);
            if (rng_below(&rng, 6) == 0) {
                model->stages = 1 + (uint32_t)rng_below(&rng, 4); /* laid out anew: placed anew */
            }
            settle(&world);
            check_invariants(&world);
        }
    }
}

static void test_node_takes_no_more_replicas_than_an_agent_can(void **state)
{
    (void)state;
    enum { MANY = PLACE_NODE_REPLICAS_MAX + 2 };
    static struct place_model models[MANY];
    static struct place_action actions[MANY];
    static char names[MANY][16];
    const struct place_node node = {.name = "n1", .usable = true, .memory_bytes = 1 << 20};
    for (size_t i = 0; i < MANY; i++) {
        snprintf(names[i], sizeof(names[i]), "m%03zu", i);
        models[i] = (struct place_model){.name = names[i], .replicas = 1, .memory_bytes = 1};
    }
    const struct place_input input = {.nodes = &node, .nodes_count = 1, .models = models, .models_count = MANY};
    assert_int_equal(place_step(&input, actions, MANY), MANY);
    for (size_t i = 0; i < MANY; i++) {
        assert_int_equal(actions[i].kind, i < PLACE_NODE_REPLICAS_MAX ? PLACE_PUT : PLACE_PEND);
    }
    assert_non_null(strstr(actions[MANY - 1].reason, "64 replicas"));
}

/* What the state would refuse is not asked for; what it has room for is, also behind that. */
static void test_a_full_state_gets_nothing_new(void **state)
{
    (void)state;
    const struct place_node nodes[] = {{.name = "n1", .usable = true, .memory_bytes = 100},
                                       {.name = "n2", .usable = true, .memory_bytes = 100}};
    const struct place_model models[] = {{.name = "a", .replicas = 2}, {.name = "b", .replicas = 1}};
    const struct place_replica moved = {.name = "b/1", .model = "b", .nodes = {"gone"}, .nodes_count = 1};
    struct place_input input = {.nodes = nodes,
                                .nodes_count = 2,
                                .models = models,
                                .models_count = 2,
                                .replicas = &moved,
                                .replicas_count = 1,
                                .replicas_max = 2};
    struct place_action actions[4];
    assert_int_equal(place_step(&input, actions, 4), 2);
    assert_string_equal(actions[0].replica, "a/1");
    assert_string_equal(actions[1].replica, "b/1");
    input.replicas_max = 0;
    input.stages_max = 1;
    assert_int_equal(place_step(&input, actions, 4), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_spreads_replicas_over_nodes),
        cmocka_unit_test(test_replicas_go_where_the_files_are_or_fit),
        cmocka_unit_test(test_third_replica_is_pending_with_its_reason_once),
        cmocka_unit_test(test_lack_of_memory_is_named),
        cmocka_unit_test(test_dead_node_loses_its_replicas_and_nobody_else_moves),
        cmocka_unit_test(test_draining_node_keeps_but_gets_nothing),
        cmocka_unit_test(test_fewer_replicas_and_removed_models_free_their_room),
        cmocka_unit_test(test_node_takes_no_more_replicas_than_an_agent_can),
        cmocka_unit_test(test_a_full_state_gets_nothing_new),
        cmocka_unit_test(test_stages_go_to_different_nodes_where_there_are_any),
        cmocka_unit_test(test_chain_is_placed_whole_or_not_at_all),
        cmocka_unit_test(test_replica_waits_for_its_node_until_another_can_take_it),
        cmocka_unit_test(test_chain_is_lost_and_placed_anew_as_one),
        cmocka_unit_test(test_ranks_prefer_cores),
        cmocka_unit_test(test_invariants_hold_over_random_histories),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
