/* A large cluster: what it costs the leader, in steps, that a router serves by its view, and where each format level ends. */
#include "base/format.h"
#include "proto/levels.h"
#include "tests/support/steps.h"
#include "tests/unit/coordinator/large_cluster.h"
#include "tests/unit/router/large_fleet.h"

static struct large_costs costs_of(size_t models)
{
    struct large_cluster *cluster = large_cluster_new(models, PROTO_LEVEL, steps_take);
    cluster->costs.step = 0;
    large_cluster_hear_agents(cluster);
    large_cluster_settle(cluster);
    large_cluster_check(cluster);
    const struct large_costs costs = cluster->costs;
    struct large_fleet *fleet = large_fleet_new((struct large_shape){
        .models = models, .replicas = LARGE_REPLICAS, .view = large_cluster_view(cluster), .is_quiet = true});
    for (size_t i = 0; i < cluster->fsm.models.count; i++) {
        large_fleet_ask(fleet, i);
    }
    assert_int_equal(fleet->served, cluster->fsm.models.count);
    assert_true(large_fleet_metric(fleet, "shoal_model_requests_total{model=\"m40\",code=\"200\"}") ==
                1); /* an adapter */
    large_fleet_free(fleet);
    large_cluster_free(cluster);
    return costs;
}

/* Tables are searched by bisection, which takes up to twice as many steps in the larger one. */
static void the_leaders_work_grows_with_the_cluster_and_a_commands_does_not(void **state)
{
    (void)state;
    const struct large_costs small = costs_of(4), large = costs_of(40);
    assert_in_range(large.step, 1, small.step * 20);
    assert_in_range(large.assignments, 1, small.assignments * 20);
    assert_in_range(large.status, 1, small.status * 20);
    assert_in_range(large.apply, 1, small.apply * 2);
}

static void usage_in_the_log_places_a_large_cluster_only_every_few_seconds(void **state)
{
    (void)state;
    struct large_cluster *cluster = large_cluster_new(7, PROTO_LEVEL, steps_take);
    unsigned placements = 0;
    for (unsigned i = 0; i < 12; i++) {
        cluster->now_us += 400000;
        cluster->fsm.index++;
        large_cluster_hear_agents(cluster);
        large_cluster_settle(cluster);
        placements += cluster->control.placed_us == cluster->now_us;
    }
    assert_int_equal(placements, 1);
    const struct proto_cmd_unplace unplace = {.replica = BYTES_LITERAL("m0/1"),
                                              .expected_epoch = fsm_replica(&cluster->fsm, "m0/1")->epoch};
    assert_int_equal(large_cluster_apply(cluster, PROTO_CMD_UNPLACE, &unplace), STATUS_OK);
    large_cluster_settle(cluster);
    assert_non_null(fsm_replica(&cluster->fsm, "m0/1"));
    large_cluster_free(cluster);
}

/* Until one is refused. */
static void add_models(struct large_cluster *cluster, size_t aliases_count)
{
    char name[32];
    struct proto_name alias = {BYTES_LITERAL("shared")};
    struct proto_cmd_model_put put = {
        .model = {.path = BYTES_LITERAL("/m"), .weight = 1, .aliases = &alias, .aliases_count = aliases_count}};
    do {
        (void)format_into(name, sizeof(name), "m%zu", cluster->fsm.models.count);
        put.model.name = bytes_of_text(name);
    } while (large_cluster_apply(cluster, PROTO_CMD_MODEL_PUT, &put) == STATUS_OK);
}

static void level_2_keeps_its_maximums_and_texts(void **state)
{
    (void)state;
    struct large_cluster *cluster = large_cluster_new(0, 2, steps_take);
    char name[32];
    struct proto_cmd_place place = {.model = BYTES_LITERAL("m0")};
    add_models(cluster, 1);
    assert_string_equal(cluster->outcome.detail, "no room for m256: there are 256 already");
    do {
        (void)format_into(name, sizeof(name), "m0/%zu", cluster->fsm.replicas.count);
        place.replica = bytes_of_text(name);
    } while (large_cluster_apply(cluster, PROTO_CMD_PLACE, &place) == STATUS_OK);
    assert_string_equal(cluster->outcome.detail, "no room for m0/3072: there are 3072 already");

    assert_int_equal(large_cluster_apply(cluster, PROTO_CMD_LEVEL,
                                         &(struct proto_cmd_level){.level = 3, .version = BYTES_LITERAL("0.4.0")}),
                     STATUS_OK);
    assert_int_equal(large_cluster_apply(cluster, PROTO_CMD_PLACE, &place), STATUS_OK);
    add_models(cluster, 1);
    assert_string_equal(cluster->outcome.detail, "at most 256 models can share the alias shared");
    large_cluster_free(cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_leaders_work_grows_with_the_cluster_and_a_commands_does_not),
        cmocka_unit_test(usage_in_the_log_places_a_large_cluster_only_every_few_seconds),
        cmocka_unit_test(level_2_keeps_its_maximums_and_texts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
