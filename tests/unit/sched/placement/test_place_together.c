/* Promises of sched/placement/place for replicas of several nodes: with --together they stay within one value of the label, whenever one has
 * room; without, they prefer one NVLink domain; they never mix makers. And host memory must fit into /dev/shm. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/rng.h"
#include "sched/placement/place.h"

enum { NODES = 9, RACKS = 3, REPLICAS_MAX = 32, STAGE_BYTES = 600, SEEDS = 2000 };

static const char *const names[NODES] = {"n0", "n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"};
static const struct labels racks[RACKS + 1] = {
    {.list = {"rack=a"}, .count = 1}, {.list = {"rack=b"}, .count = 1}, {.list = {"rack=c"}, .count = 1}, {.count = 0}};

/* Each node holds one stage. Replicas serve as soon as they are placed. */
struct world {
    struct place_node nodes[NODES];
    struct place_model models[2];
    struct place_action kept[REPLICAS_MAX]; /* the last one of each replica */
    uint64_t epochs[REPLICAS_MAX], epoch;
    size_t count;
};

static void begin(struct world *world, const char *rack_of_each, uint32_t replicas, uint32_t stages)
{
    *world = (struct world){0};
    for (size_t i = 0; i < NODES; i++) {
        world->nodes[i] = (struct place_node){.name = names[i],
                                              .usable = true,
                                              .memory_bytes = 1000,
                                              .labels = &racks[rack_of_each[i] == '-' ? RACKS : rack_of_each[i] - 'a']};
    }
    world->models[0] = (struct place_model){.name = "m",
                                            .replicas = replicas,
                                            .stages = stages,
                                            .memory_bytes = (uint64_t)stages * STAGE_BYTES,
                                            .together = "rack"};
    world->models[1] = (struct place_model){.name = "other", .memory_bytes = STAGE_BYTES};
}

static void apply(struct world *world, const struct place_action *action)
{
    size_t at = 0;
    while (at < world->count && strcmp(world->kept[at].replica, action->replica) != 0) {
        at++;
    }
    if (action->kind == PLACE_PUT || action->kind == PLACE_PEND) {
        assert_true(at < REPLICAS_MAX);
        world->count += at == world->count;
        world->kept[at] = *action;
        world->epochs[at] = ++world->epoch;
    } else if (action->kind == PLACE_REST) {
        world->models[1].replicas = 0;
    } else if (at < world->count) {
        world->kept[at] = world->kept[--world->count];
        world->epochs[at] = world->epochs[world->count];
    }
}

static void settle(struct world *world)
{
    static struct place_action actions[REPLICAS_MAX];
    size_t count = 1;
    for (int round = 0; count > 0; round++) {
        struct place_replica replicas[REPLICAS_MAX];
        assert_true(round < 100);
        for (size_t i = 0; i < world->count; i++) {
            const struct place_action *kept = &world->kept[i];
            replicas[i] = (struct place_replica){.name = kept->replica,
                                                 .model = kept->model,
                                                 .nodes_count = kept->nodes_count,
                                                 .reason = kept->reason,
                                                 .instead_of = kept->instead_of,
                                                 .serves = kept->nodes_count > 0,
                                                 .epoch = world->epochs[i]};
            for (size_t stage = 0; stage < kept->nodes_count; stage++) {
                replicas[i].nodes[stage] = kept->nodes[stage];
            }
        }
        const struct place_input input = {.nodes = world->nodes,
                                          .nodes_count = NODES,
                                          .models = world->models,
                                          .models_count = COUNT_OF(world->models),
                                          .replicas = replicas,
                                          .replicas_count = world->count};
        count = place_step(&input, actions, REPLICAS_MAX);
        for (size_t i = 0; i < count; i++) {
            apply(world, &actions[i]);
        }
    }
}

/* A digit for each node: how many stages of the model it has. */
static const char *layout_of(const struct world *world, const char *model)
{
    static char layout[NODES + 1];
    memset(layout, '0', NODES);
    for (const struct place_action *kept = world->kept; kept < world->kept + world->count; kept++) {
        for (size_t stage = 0; strcmp(kept->model, model) == 0 && stage < kept->nodes_count; stage++) {
            layout[kept->nodes[stage][1] - '0']++;
        }
    }
    return layout;
}

static const char *pending_reason(const struct world *world)
{
    for (const struct place_action *kept = world->kept; kept < world->kept + world->count; kept++) {
        if (kept->nodes_count == 0) {
            return kept->reason;
        }
    }
    return "";
}

static void the_fullest_rack_that_fits_is_taken(void **state)
{
    (void)state;
    static struct world world;
    begin(&world, "aab-abca-", 1, 2);
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "001001000");
    world.models[0].replicas = 4;
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "111011010");
    assert_non_null(
        strstr(pending_reason(&world), "none of the 3 values of the label rack has room for all its 2 nodes"));
    begin(&world, "---------", 1, 2);
    settle(&world);
    assert_non_null(strstr(pending_reason(&world), "no node has the label rack"));
}

static void a_replica_that_spans_racks_moves_when_the_rule_comes(void **state)
{
    (void)state;
    static struct world world;
    begin(&world, "abcc-----", 1, 2);
    world.models[0].together = NULL;
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "110000000");
    world.models[0].together = "rack";
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "001100000");
}

static void another_model_gives_way_within_one_rack(void **state)
{
    (void)state;
    static struct world world;
    begin(&world, "aab------", 0, 2);
    world.models[1].replicas = 1;
    world.models[1].standing.has_range = true;
    world.models[1].on = &racks[0];
    settle(&world);
    world.models[0].replicas = 1;
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "110000000");
}

static void an_nvlink_domain_is_preferred_unless_it_is_faulty(void **state)
{
    (void)state;
    static struct world world;
    begin(&world, "---------", 1, 2);
    world.models[0].together = NULL;
    world.nodes[0].nvlink = "x";
    world.nodes[3].nvlink = world.nodes[7].nvlink = "y";
    const struct world before = world;
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "000100010");
    world.models[0].replicas = 2;
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "110100010");
    world = before;
    world.nodes[7].fault = PLACE_SICK;
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "110000000");
}

static void makers_are_never_mixed(void **state)
{
    (void)state;
    static struct world world;
    begin(&world, "aaa------", 1, 2);
    world.models[0].kind = "vllm";
    for (size_t i = 0; i < NODES; i++) {
        world.nodes[i].kinds[0] = "vllm";
    }
    world.nodes[1].marks.are_foreign = true;
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "101000000");
}

static void host_memory_must_fit_into_dev_shm(void **state)
{
    (void)state;
    static struct world world;
    begin(&world, "---------", 2, 1);
    world.models[0].shm_bytes = UINT64_C(20) << 30;
    for (size_t i = 0; i < NODES; i++) {
        world.nodes[i].shm_bytes = (uint64_t)(i == 4 ? 24 : 20) << 30;
    }
    settle(&world);
    assert_string_equal(layout_of(&world, "m"), "000010000");
    assert_non_null(strstr(pending_reason(&world), "mount -o remount,size=25G /dev/shm"));
}

static void assert_together(const struct world *world)
{
    for (const struct place_action *kept = world->kept; kept < world->kept + world->count; kept++) {
        for (size_t stage = 0; stage < kept->nodes_count; stage++) {
            const struct labels *labels = world->nodes[kept->nodes[stage][1] - '0'].labels;
            assert_true(labels->count > 0 && labels == world->nodes[kept->nodes[0][1] - '0'].labels);
        }
    }
}

static void assert_no_rack_has_room(const struct world *world)
{
    uint32_t free[RACKS + 1] = {0};
    const char *layout = layout_of(world, "m");
    for (size_t i = 0; i < NODES; i++) {
        free[world->nodes[i].labels - racks] += world->nodes[i].usable && layout[i] == '0';
    }
    for (size_t rack = 0; rack < RACKS; rack++) {
        assert_true(free[rack] < world->models[0].stages);
    }
}

/* Nodes fail, drain and return. */
static void replicas_stay_together_and_use_all_room_in_any_history(void **state)
{
    (void)state;
    static struct world world;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct rng rng;
        char rack_of_each[NODES];
        rng_init(&rng, seed);
        for (size_t i = 0; i < NODES; i++) {
            rack_of_each[i] = "aabbc-"[rng_below(&rng, 6)];
        }
        begin(&world, rack_of_each, 1 + (uint32_t)rng_below(&rng, 3), 2 + (uint32_t)rng_below(&rng, 2));
        world.models[0].spread = rng_below(&rng, 2) == 0 ? "rack" : NULL;
        for (int event = 0; event < 6; event++) {
            settle(&world);
            assert_together(&world);
            if (pending_reason(&world)[0] != '\0') {
                assert_no_rack_has_room(&world);
            }
            struct place_node *node = &world.nodes[rng_below(&rng, NODES)];
            const uint64_t fate = rng_below(&rng, 3);
            node->usable = fate == 0;
            node->down = fate == 1;
            node->drains = fate == 2;
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_fullest_rack_that_fits_is_taken),
        cmocka_unit_test(a_replica_that_spans_racks_moves_when_the_rule_comes),
        cmocka_unit_test(another_model_gives_way_within_one_rack),
        cmocka_unit_test(an_nvlink_domain_is_preferred_unless_it_is_faulty),
        cmocka_unit_test(makers_are_never_mixed),
        cmocka_unit_test(host_memory_must_fit_into_dev_shm),
        cmocka_unit_test(replicas_stay_together_and_use_all_room_in_any_history),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
