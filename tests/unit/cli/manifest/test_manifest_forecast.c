/* Promise of `shoal plan`: replicas go where it said. Random changes of random fleets, made in the real state machine under
 * the real control loop, with agents on a virtual clock. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "cli/manifest/manifest_models.h"
#include "proto/files.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { FLEETS = 140, SECOND = 1000000, ARENA_BYTES = 64 << 20 };

/* A file with some of the models a to e, each as large as its record says. Where each may run stays the same: when those that
 * have to go have gone depends on how fast engines start. */
static void write_file(struct rng *rng, size_t nodes, struct buf *file)
{
    buf_init(file, 65536);
    buf_append_text(file, "models:\n");
    for (int name = 'a'; name < 'f'; name++) {
        if (rng_below(rng, 3) > 0) {
            const unsigned stages = 1 + (unsigned)rng_below(rng, 2); /* compilers differ in the order of arguments */
            const unsigned replicas = 1 + (unsigned)rng_below(rng, 4);
            buf_printf(file, "  %c: {path: /%c%u, replicas: %u, layout: {pp: %u}%s%s}\n", name, name,
                       (unsigned)rng_below(rng, 2), replicas, stages, name == 'b' ? ", on: [gpu=h100]" : "",
                       name == 'c' ? ", spread: rack" : "");
        }
    }
    buf_append_text(file, "nodes:\n");
    for (size_t node = 1; node <= nodes; node++) {
        buf_printf(file, "  n%zu: {labels: [rack=r%u%s]}\n", node, (unsigned)node / 2,
                   node % 2 == 0 ? ", gpu=h100" : "");
    }
}

/* The models' sizes follow from their names: there are no files to reckon them from. */
static void give_sizes(struct manifest_changes *changes)
{
    for (size_t i = 0; i < changes->count; i++) {
        struct manifest_change *change = &changes->list[i];
        const struct manifest_item *item = change->wanted != NULL ? change->wanted : change->present;
        if (item->kind == MANIFEST_MODEL && change->record.model.memory_bytes == 0) {
            change->record.model.memory_bytes = 700 * (uint64_t)(1 + item->name.data[0] % 7); /* of 10,000 */
        }
    }
}

static const char *where(const struct fsm_replica *replica, char out[512])
{
    out[0] = '\0';
    for (size_t i = 0; replica != NULL && i < replica->stages_count; i++) {
        const size_t used = strlen(out);
        snprintf(out + used, 512 - used, "%s%s", i > 0 ? ", " : "", replica->stages[i].node);
    }
    return out;
}

static void check(const struct forecast *forecast, const struct fsm *before, const struct fsm *after)
{
    size_t told = 0;
    char text[512];
    for (size_t i = 0; i < forecast->replicas_count; i++) {
        const struct forecast_replica *row = &forecast->replicas[i];
        const struct fsm_replica *replica = fsm_replica(after, row->name);
        assert_string_equal(where(replica, text), row->after);
        assert_int_equal(row->fate == FORECAST_STOPS, replica == NULL);
        assert_string_equal(row->reason, replica != NULL ? replica->reason : "");
        told += replica != NULL;
    }
    for (size_t i = 0; i < after->replicas.count; i++) { /* nothing happens to the others */
        const struct fsm_replica *replica = FSM_AT(after->replicas, fsm_replica, i);
        const struct fsm_replica *was = fsm_replica(before, replica->name);
        told += was != NULL && was->epoch == replica->epoch && replica->stages_count > 0;
    }
    assert_int_equal(told, after->replicas.count);
}

/* A replica that a roll replaces has another name afterwards: each place that was foreseen for a model is taken by one of the
 * model's replicas, and it has no others. */
static void check_places(const struct forecast *forecast, const struct fsm *before, const struct fsm *after)
{
    bool is_told[64] = {false};
    char text[512];
    assert_true(after->replicas.count <= COUNT_OF(is_told));
    for (size_t i = 0; i < after->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(after->replicas, fsm_replica, i);
        const struct fsm_replica *was = fsm_replica(before, replica->name);
        is_told[i] = was != NULL && was->epoch == replica->epoch && replica->stages_count > 0;
    }
    for (const struct forecast_replica *row = forecast->replicas; row < forecast->replicas + forecast->replicas_count;
         row++) {
        bool is_found = row->fate == FORECAST_STOPS;
        for (size_t i = 0; !is_found && i < after->replicas.count; i++) {
            const struct fsm_replica *replica = FSM_AT(after->replicas, fsm_replica, i);
            is_found = !is_told[i] && replica->name[0] == row->name[0] && strcmp(where(replica, text), row->after) == 0;
            is_told[i] = is_told[i] || is_found;
        }
        assert_true(is_found);
    }
    for (size_t i = 0; i < after->replicas.count; i++) {
        assert_true(is_told[i]);
    }
}

static void change_fleet(struct little_cluster *cluster, struct rng *rng)
{
    struct buf frame, file, snapshot;
    struct arena arena;
    struct proto_message message;
    struct manifest present, wanted;
    struct manifest_changes changes;
    struct forecast forecast;
    struct manifest_command command;
    struct fsm before;
    struct error error = {0};
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    buf_init(&snapshot, 64 << 20);
    arena_init(&arena, ARENA_BYTES);
    fsm_init(&before);
    assert_int_equal(fsm_snapshot(&cluster->fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&before, buf_bytes(&snapshot), &error), STATUS_OK);
    assert_int_equal(fsm_fleet(&cluster->fsm, &(struct proto_fleet_ask){.request = 1}, &frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    manifest_init(&present);
    manifest_init(&wanted);
    manifest_take(&present, &message.any.fleet);
    write_file(rng, cluster->fsm.nodes.count, &file);
    assert_int_equal(manifest_read(&wanted, buf_bytes(&file), &error), STATUS_OK);
    assert_int_equal(manifest_compare(&present, &wanted, true, &changes, &error), STATUS_OK);
    give_sizes(&changes);
    manifest_foresee(&message.any.fleet, &(struct forecast_disks){0}, &changes, &forecast);
    assert_int_equal(manifest_changes_command(&changes, &message.any.fleet, 7, &command, &error), STATUS_OK);
    assert_int_equal(apply(&cluster->fsm, PROTO_CMD_APPLY, &command.apply), STATUS_OK);
    const bool rolls = cluster->fsm.formers.count > 0;
    little_cluster_run(cluster, (rolls ? 30 : 10) * SECOND);
    (rolls ? check_places : check)(&forecast, &before, &cluster->fsm);
    manifest_command_free(&command);
    forecast_free(&forecast);
    manifest_changes_free(&changes);
    manifest_free(&wanted);
    manifest_free(&present);
    buf_free(&file);
    fsm_free(&before);
    arena_free(&arena);
    buf_free(&snapshot);
    buf_free(&frame);
}

static void test_replicas_go_where_the_plan_said(void **state)
{
    (void)state;
    static struct little_cluster cluster;
    FOR_EACH_SEED (seed, 1, FLEETS) {
        struct rng rng;
        rng_init(&rng, seed);
        little_cluster_open(&cluster, 1 + rng_below(&rng, LITTLE_NODES));
        cluster.is_idle = true;
        cluster.fsm.level = seed % 2 == 0 ? 1 : cluster.fsm.level; /* at level 1, engines restart in place */
        little_cluster_run(&cluster, 5 * SECOND);
        /* A roll that is stuck for lack of room races with the next change's for what that frees. */
        for (size_t i = 0; i < 3 && cluster.fsm.formers.count == 0; i++) {
            change_fleet(&cluster, &rng);
        }
        little_cluster_close(&cluster);
    }
}

#define LIST "file 9f2c51d0c6a84e0b7d3f9a1e5b8c2f4d6071e3a9b5c7d8f0123456789abcdef0 1000 m.gguf\n"

static void test_what_nodes_lack_of_the_files_is_told(void **state)
{
    (void)state;
    struct proto_view_node nodes[] = {
        {.name = BYTES_LITERAL("n1")}, {.name = BYTES_LITERAL("n2")}, {.name = BYTES_LITERAL("n3")}};
    struct proto_node_report reports[] = {
        {.name = BYTES_LITERAL("n1")}, {.name = BYTES_LITERAL("n2")}, {.name = BYTES_LITERAL("n3")}};
    struct proto_view_model model = {
        .name = BYTES_LITERAL("m"), .replicas = 2, .memory_bytes = 100, .files = BYTES_LITERAL(LIST)};
    char text[PROTO_FILES_ID_BYTES];
    uint8_t id[PROTO_FILES_ID_BYTES / 2];
    proto_files_id(model.files, text);
    assert_int_equal(crypto_unhex(id, sizeof(id), text), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(nodes); i++) {
        nodes[i].state = PROTO_NODE_UP;
        nodes[i].memory_bytes = nodes[i].cores = 1000;
        reports[i].inventory.models_free_bytes = i == 0 ? 999 : 1000; /* n1 has no room for them */
    }
    reports[2].inventory.models = bytes_of(id, sizeof(id));
    const struct proto_fleet fleet = {
        .nodes = nodes, .nodes_count = COUNT_OF(nodes), .models = &model, .models_count = 1};
    const struct manifest_changes none = {0};
    struct forecast_disks disks = {0};
    struct forecast forecast;
    forecast_disks_take(&disks, &(struct proto_nodes){.nodes = reports, .nodes_count = COUNT_OF(reports)});
    manifest_foresee(&fleet, &disks, &none, &forecast);
    assert_int_equal(forecast.replicas_count, 2);
    assert_string_equal(forecast.replicas[0].after, "n3");
    assert_int_equal(forecast.replicas[0].fetch_bytes, 0);
    assert_string_equal(forecast.replicas[1].after, "n2");
    assert_int_equal(forecast.replicas[1].fetch_bytes, 1000);
    forecast_free(&forecast);
    forecast_disks_free(&disks);
}

static void test_a_tenant_that_would_be_cut_off_is_named(void **state)
{
    (void)state;
    struct proto_name us = {BYTES_LITERAL("region=us")};
    struct proto_view_node node = {
        .name = BYTES_LITERAL("n1"), .state = PROTO_NODE_UP, .labels = &us, .labels_count = 1};
    struct proto_view_tenant tenant = {.name = BYTES_LITERAL("bank"), .within = us.name};
    const struct proto_fleet fleet = {.nodes = &node, .nodes_count = 1, .tenants = &tenant, .tenants_count = 1};
    const struct proto_view_node bare = {.name = node.name, .state = PROTO_NODE_UP};
    for (size_t released = 0; released < 2; released++) {
        const struct forecast_wish wish = {.nodes = &bare, .released = &tenant.name, .released_count = released};
        struct forecast forecast;
        forecast_make(&fleet, &(struct forecast_disks){0}, &wish, &forecast);
        assert_string_equal(buf_text(&forecast.cuts_off),
                            released > 0 ? "" : "Tenant bank would have no node within region=us.");
        forecast_free(&forecast);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_replicas_go_where_the_plan_said),
                                       cmocka_unit_test(test_a_tenant_that_would_be_cut_off_is_named),
                                       cmocka_unit_test(test_what_nodes_lack_of_the_files_is_told)};
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
