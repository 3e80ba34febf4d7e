/* Promises of `shoal plan`: replicas go where it said, and what it calls possible is applied whole. Random changes of random fleets,
 * made in the real state machine under the real control loop, with agents on a virtual clock. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "base/os/zone.h"
#include "coordinator/dry_run/dry_run.h"
#include "coordinator/state/fsm_table.h"
#include "operate/manifest/manifest_changes.h"
#include "proto/files.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { FLEETS = 140, SECOND = 1000000, ARENA_BYTES = 1 << 30, PARTS_MAX = 64 };
enum { MONDAY_20_00_S = 1799092800 }; /* 2027-01-04, UTC */

static struct little_cluster cluster;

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

static void check(const struct proto_dry_run *forecast, const struct fsm *before, const struct fsm *after)
{
    size_t told = 0;
    char text[512];
    for (size_t i = 0; i < forecast->replicas_count; i++) {
        const struct proto_forecast_replica *row = &forecast->replicas[i];
        const struct fsm_replica *replica = fsm_replica(after, bytes_to_text(text, sizeof(text), row->name));
        assert_true(bytes_is(row->after, where(replica, text)));
        assert_int_equal(row->fate == PROTO_FATE_STOPS, replica == NULL);
        assert_true(bytes_is(row->reason, replica != NULL ? replica->reason : ""));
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
static void check_places(const struct proto_dry_run *forecast, const struct fsm *before, const struct fsm *after)
{
    bool is_told[64] = {false};
    char text[512];
    assert_true(after->replicas.count <= COUNT_OF(is_told));
    for (size_t i = 0; i < after->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(after->replicas, fsm_replica, i);
        const struct fsm_replica *was = fsm_replica(before, replica->name);
        is_told[i] = was != NULL && was->epoch == replica->epoch && replica->stages_count > 0;
    }
    for (const struct proto_forecast_replica *row = forecast->replicas;
         row < forecast->replicas + forecast->replicas_count; row++) {
        bool is_found = row->fate == PROTO_FATE_STOPS;
        for (size_t i = 0; !is_found && i < after->replicas.count; i++) {
            const struct fsm_replica *replica = FSM_AT(after->replicas, fsm_replica, i);
            is_found = !is_told[i] && replica->name[0] == (char)row->name.data[0] &&
                       bytes_is(row->after, where(replica, text));
            is_told[i] = is_told[i] || is_found;
        }
        assert_true(is_found);
    }
    for (size_t i = 0; i < after->replicas.count; i++) {
        assert_true(is_told[i]);
    }
}

/* A file's transactions, and what the leader says of them. */
struct plan {
    struct arena arena;
    struct bytes parts[PARTS_MAX];
    size_t count;
    struct proto_dry_run told;
};

static struct bytes keep(struct plan *plan, struct buf *frame)
{
    const struct bytes kept = bytes_of(arena_dup(&plan->arena, frame->data, frame->length), frame->length);
    buf_clear(frame);
    return kept;
}

static bool has_no_time;

static bool is_late(const void *context)
{
    (void)context;
    return has_no_time;
}

static void try_parts(struct plan *plan)
{
    struct buf frame;
    struct proto_message message;
    uint8_t before[32];
    uint8_t after[32];
    buf_init(&frame, PROTO_STATE_BYTES_MAX);
    fsm_hash(&cluster.fsm, before);
    cluster.control.zone_offset = zone_offset;
    const struct dry_run_question question = {
        .commands = plan->parts, .count = plan->count, .time_s = MONDAY_20_00_S, .is_late = is_late};
    assert_int_equal(dry_run(&cluster.fsm, &cluster.control, &question, &frame), STATUS_OK);
    assert_int_equal(proto_decode(keep(plan, &frame), &plan->arena, &message, NULL), STATUS_OK);
    fsm_hash(&cluster.fsm, after);
    assert_memory_equal(before, after, sizeof(before));
    plan->told = message.any.dry_run;
    buf_free(&frame);
}

static void plan_file(struct bytes file, bool prune, struct plan *plan)
{
    struct buf frame;
    struct proto_message message;
    struct manifest present;
    struct manifest wanted;
    struct manifest_changes changes;
    struct manifest_command command;
    struct error error = {0};
    *plan = (struct plan){0};
    arena_init(&plan->arena, ARENA_BYTES);
    buf_init(&frame, PROTO_STATE_BYTES_MAX);
    assert_int_equal(fsm_fleet(&cluster.fsm, &(struct proto_fleet_ask){.request = 1}, &frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(keep(plan, &frame), &plan->arena, &message, &error), STATUS_OK);
    manifest_init(&present);
    manifest_init(&wanted);
    manifest_take(&present, &message.any.fleet);
    if (manifest_read(&wanted, file, &error) != STATUS_OK ||
        manifest_compare(&present, &wanted, prune, &changes, &error) != STATUS_OK) {
        fail_msg("%s", error.text);
        return;
    }
    give_sizes(&changes);
    assert_int_equal(manifest_changes_command(&changes, &message.any.fleet, 7, &command, &error), STATUS_OK);
    for (size_t first = 0; first < command.apply.changes_count;) {
        const struct proto_cmd_apply part = manifest_command_part(&command, first);
        assert_int_equal(proto_encode(&frame, PROTO_CMD_APPLY, &part, &error), STATUS_OK);
        assert_true(plan->count < PARTS_MAX);
        plan->parts[plan->count++] = keep(plan, &frame);
        first += part.changes_count;
    }
    try_parts(plan);
    manifest_command_free(&command);
    manifest_changes_free(&changes);
    manifest_free(&wanted);
    manifest_free(&present);
    buf_free(&frame);
}

/* False: a transaction was refused. The control loop acts between them. */
static bool apply_plan(const struct plan *plan)
{
    struct fsm_outcome outcome = {.status = STATUS_OK};
    for (size_t i = 0; i < plan->count && outcome.status == STATUS_OK; i++) {
        little_cluster_run(&cluster, i > 0 ? LITTLE_STEP_US : 0);
        fsm_apply(&cluster.fsm, cluster.fsm.index + 1, plan->parts[i], &outcome);
    }
    return outcome.status == STATUS_OK;
}

static void change_fleet(struct rng *rng)
{
    struct buf file;
    struct buf snapshot;
    struct plan plan;
    struct fsm before;
    buf_init(&snapshot, 64 << 20);
    fsm_init(&before);
    assert_int_equal(fsm_snapshot(&cluster.fsm, &snapshot, NULL), STATUS_OK);
    assert_int_equal(fsm_restore(&before, buf_bytes(&snapshot), NULL), STATUS_OK);
    write_file(rng, cluster.fsm.nodes.count, &file);
    plan_file(buf_bytes(&file), true, &plan);
    assert_true(apply_plan(&plan));
    const bool rolls = cluster.fsm.formers.count > 0;
    little_cluster_run(&cluster, (rolls ? 30 : 10) * SECOND);
    (rolls ? check_places : check)(&plan.told, &before, &cluster.fsm);
    arena_free(&plan.arena);
    buf_free(&file);
    fsm_free(&before);
    buf_free(&snapshot);
}

static void open_cluster(size_t nodes)
{
    little_cluster_open(&cluster, nodes);
    cluster.is_idle = true;
    little_cluster_run(&cluster, 5 * SECOND);
}

static void test_replicas_go_where_the_plan_said(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, FLEETS) {
        struct rng rng;
        rng_init(&rng, seed);
        open_cluster(1 + rng_below(&rng, LITTLE_NODES));
        /* A roll that is stuck for lack of room races with the next change's for what that frees. */
        for (size_t i = 0; i < 3 && cluster.fsm.formers.count == 0; i++) {
            change_fleet(&rng);
        }
        little_cluster_close(&cluster);
    }
}

/* ---- limits */

enum limit { TENANTS, MODELS, TEXTS, ALERTS, ALLOWANCES, SHARERS, KEY_MODELS, KEYS, BUDGETS, LIMITS };
enum { TEMPLATE_BYTES = 60000, KEY_NAMES = 64 };

/* About how many items of write_item reach each. */
static const size_t maximums[LIMITS] = {[TENANTS] = CAPACITY_TENANTS,
                                        [MODELS] = CAPACITY_MODELS,
                                        [TEXTS] = CAPACITY_MODEL_TEXTS / TEMPLATE_BYTES,
                                        [ALERTS] = CAPACITY_ALERTS,
                                        [ALLOWANCES] = CAPACITY_ALLOWANCES,
                                        [SHARERS] = CAPACITY_ALIAS_MODELS,
                                        [KEY_MODELS] = CAPACITY_KEY_MODELS / KEY_NAMES,
                                        [KEYS] = CAPACITY_KEYS,
                                        [BUDGETS] = CAPACITY_BUDGETS / 4};

static void write_item(struct buf *file, enum limit limit, size_t number)
{
    if (limit == TENANTS) {
        buf_printf(file, "  t%zu:\n", number);
    } else if (limit == ALERTS) {
        buf_printf(file, "  t%zu: {budget: {alert_url: 'https://hooks.example/%zu'}}\n", number, number);
    } else if (limit == ALLOWANCES) {
        buf_printf(file, "  t%zu: {per_model: {m0: {limits: {requests: 5}}}}\n", number);
    } else if (limit == TEXTS) {
        buf_printf(file, "  m%zu: {path: /m, replicas: 1, chat_template: 'a%0*d'}\n", number, TEMPLATE_BYTES, 0);
    } else if (limit == MODELS || limit == SHARERS) {
        buf_printf(file, "  m%zu: {path: /m, replicas: 1%s}\n", number,
                   limit == SHARERS ? ", aliases: [all], weight: 1" : "");
    } else {
        buf_printf(file, "      - {hash: '%012zx%052d'", number, 0);
        buf_append_text(file, limit == BUDGETS ? ", budget: {day: 1, month: 9, tokens_day: 1, tokens_month: 9}" : "");
        for (size_t i = 0; limit == KEY_MODELS && i < KEY_NAMES; i++) {
            buf_printf(file, "%sm%zu%s", i == 0 ? ", models: [" : ", ", i, i + 1 == KEY_NAMES ? "]" : "");
        }
        buf_append_text(file, "}\n");
    }
}

static void write_items(struct buf *file, enum limit limit, size_t first, size_t count)
{
    buf_init(file, YAML_BYTES_MAX);
    for (size_t i = 0; i < KEY_NAMES; i++) {
        buf_printf(file, "%sm%zu%s", i == 0 ? "absent_models: [" : ", ", i, i + 1 == KEY_NAMES ? "]\n" : "");
    }
    const bool are_models = limit == MODELS || limit == TEXTS || limit == SHARERS;
    if (are_models) {
        buf_clear(file);
    }
    buf_append_text(file, are_models            ? "models:\n"
                          : limit >= KEY_MODELS ? "tenants:\n  t:\n    keys:\n"
                                                : "tenants:\n");
    for (size_t i = first; i < first + count; i++) {
        write_item(file, limit, i);
    }
}

/* A cluster has some items already. A file adds as many as end just below, at or just above a limit. */
static void test_what_is_planned_as_possible_is_applied_whole(void **state)
{
    (void)state;
    size_t refusals = 0;
    size_t in_parts = 0;
    FOR_EACH_SEED (seed, 0, 3 * LIMITS) {
        struct rng rng;
        rng_init(&rng, seed);
        const enum limit limit = (enum limit)(seed / 3 % LIMITS);
        const size_t there = 1 + rng_below(&rng, MIN_OF(maximums[limit] / 2, (size_t)1000));
        const size_t all = maximums[limit] + (seed % 3 == 0   ? 0
                                              : seed % 3 == 1 ? 1 + rng_below(&rng, 9)
                                                              : -rng_below(&rng, 9));
        open_cluster(1);
        for (size_t step = 0; step < 2; step++) {
            struct buf file;
            struct plan plan;
            write_items(&file, limit, step * there, step == 0 ? there : all - there);
            plan_file(buf_bytes(&file), false, &plan);
            const bool is_possible = bytes_is(plan.told.status, "ok");
            assert_int_equal(is_possible, step == 0 || all <= maximums[limit]);
            assert_int_equal(apply_plan(&plan), is_possible);
            refusals += !is_possible;
            in_parts += plan.count > 1;
            arena_free(&plan.arena);
            buf_free(&file);
        }
        little_cluster_close(&cluster);
    }
    assert_true(refusals > 0 && in_parts > 0);
}

/* ---- warnings */

/* The leader's refusal of the file, or else its warnings. */
static const char *said_of(const char *file, bool applies)
{
    static char text[4096];
    struct plan plan;
    plan_file(bytes_of_text(file), false, &plan);
    (void)bytes_to_text(text, sizeof(text), plan.told.detail.length > 0 ? plan.told.detail : plan.told.warnings);
    assert_true(!applies || apply_plan(&plan));
    arena_free(&plan.arena);
    return text;
}

#define ASSERT_HAS(text, words)                                                                                        \
    do {                                                                                                               \
        const char *said_ = (text);                                                                                    \
        if (strstr(said_, words) == NULL) {                                                                            \
            fail_msg("it said: %s", said_);                                                                            \
        }                                                                                                              \
    } while (0)

/* Models a and h take 4,900 of a node's 10,000 bytes each, so no two of them share a node. */
static void test_room_is_checked_for_each_window(void **state)
{
    (void)state;
    open_cluster(4);
    ASSERT_HAS(
        said_of("models: {a: {path: /a, replicas_min: 0, replicas_max: 8, schedule: UTC daily 08:00-18:00 6..8}}",
                false),
        "from 2027-01-05T08:00");
    ASSERT_HAS(
        said_of("models: {a: {path: /a, replicas_min: 0, replicas_max: 8, schedule: UTC sun 08:00-09:00 6..8}}", false),
        "2 replicas of a would not fit");
    assert_string_equal(
        said_of("models: {a: {path: /a, replicas_min: 0, replicas_max: 4, schedule: UTC daily 08:00-18:00 4},\n"
                "  h: {path: /h, replicas_min: 0, replicas_max: 4, schedule: UTC daily 21:00-06:00 4}}",
                false),
        "");
    ASSERT_HAS(said_of("models: {a: {path: /a, replicas_min: 0, replicas_max: 4, schedule: UTC daily 08:00-18:00 3},\n"
                       "  h: {path: /h, replicas_min: 0, replicas_max: 4, schedule: UTC wed 17:00-19:00 3}}",
                       false),
               "from 2027-01-06T17:00");
    ASSERT_HAS(said_of("models: {a: {path: /a, replicas_min: 0, replicas_max: 4, schedule: UTC mon-fri 08:00-18:00 2; "
                       "mon-fri 12:00-14:00 3}}",
                       false),
               "window 2 of the schedule of a never applies");
    little_cluster_close(&cluster);
}

static void test_more_replicas_than_a_cluster_holds_are_refused(void **state)
{
    (void)state;
    open_cluster(1);
    ASSERT_HAS(said_of("models: {a: {path: /a, replicas: 4096}, b: {path: /a, replicas: 4096},\n"
                       "  c: {path: /a, replicas: 4096}, d: {path: /a, replicas: 1}}",
                       false),
               "at most 12,288 replicas");
    little_cluster_close(&cluster);
}

static void test_a_forecast_that_takes_too_long_asks_and_still_checks_limits(void **state)
{
    (void)state;
    open_cluster(1);
    has_no_time = true;
    ASSERT_HAS(said_of("models: {a: {path: /a}}", false), "too many to foresee");
    ASSERT_HAS(said_of("models: {a: {path: /a, aliases: [b]}, b: {path: /a}}", false), "b is an alias");
    struct plan plan;
    plan_file(bytes_of_text("models: {a: {path: /a}}"), false, &plan);
    assert_true(plan.told.cuts_off.length > 0); /* so the command asks */
    arena_free(&plan.arena);
    has_no_time = false;
    little_cluster_close(&cluster);
}

static void test_a_tenant_that_would_be_cut_off_is_named(void **state)
{
    (void)state;
    open_cluster(1);
    assert_string_equal(said_of("nodes: {n1: {labels: [region=us]}}\ntenants: {bank: {within: region=us}}", true), "");
    assert_string_equal(said_of("nodes: {n1: {labels: []}}", false),
                        "tenant bank would have no node within region=us\n");
    assert_string_equal(said_of("nodes: {n1: {labels: []}}\ntenants: {bank: {within: null}}", false), "");
    little_cluster_close(&cluster);
}

#define LIST "file 9f2c51d0c6a84e0b7d3f9a1e5b8c2f4d6071e3a9b5c7d8f0123456789abcdef0 1000 m.gguf\n"

static void test_what_nodes_lack_of_the_files_is_told(void **state)
{
    (void)state;
    const struct proto_cmd_model_put put = {.model = {.name = BYTES_LITERAL("m"),
                                                      .path = BYTES_LITERAL("/m"),
                                                      .replicas = 2,
                                                      .memory_bytes = 100,
                                                      .files = BYTES_LITERAL(LIST)}};
    char id[PROTO_FILES_ID_BYTES];
    struct buf frame;
    struct plan plan = {.count = 1};
    open_cluster(3);
    proto_files_id(put.model.files, id);
    for (size_t i = 0; i < 3; i++) {
        FSM_AT(cluster.control.nodes, control_node, i)->models_free_bytes = i == 0 ? 999 : 1000; /* n1 has no room */
    }
    struct control_lists *of_n3 = &FSM_AT(cluster.control.nodes, control_node, 2)->models;
    of_n3->bytes = PROTO_FILES_ID_BYTES / 2;
    assert_int_equal(crypto_unhex(of_n3->ids, of_n3->bytes, id), STATUS_OK);
    arena_init(&plan.arena, ARENA_BYTES);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, PROTO_CMD_MODEL_PUT, &put, NULL), STATUS_OK);
    plan.parts[0] = buf_bytes(&frame);
    try_parts(&plan);
    assert_int_equal(plan.told.replicas_count, 2);
    assert_true(bytes_is(plan.told.replicas[0].after, "n3") && plan.told.replicas[0].fetch_bytes == 0);
    assert_true(bytes_is(plan.told.replicas[1].after, "n2") && plan.told.replicas[1].fetch_bytes == 1000);
    assert_int_equal(plan.told.held_count, 1);
    buf_free(&frame);
    arena_free(&plan.arena);
    little_cluster_close(&cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_replicas_go_where_the_plan_said),
        cmocka_unit_test(test_what_is_planned_as_possible_is_applied_whole),
        cmocka_unit_test(test_room_is_checked_for_each_window),
        cmocka_unit_test(test_more_replicas_than_a_cluster_holds_are_refused),
        cmocka_unit_test(test_a_forecast_that_takes_too_long_asks_and_still_checks_limits),
        cmocka_unit_test(test_a_tenant_that_would_be_cut_off_is_named),
        cmocka_unit_test(test_what_nodes_lack_of_the_files_is_told)};
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
