/* Promises of the answers: ASSIGN holds exactly what the node shall run; STATUS has a row for everybody, in order, with
 * what is known of each. */
#include <string.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/crypto.h"
#include "coordinator/answers.h"
#include "tests/unit/coordinator/commands.h"

enum { SECOND = 1000000 };

static struct arena arena;
static struct buf frame;

static struct proto_message decoded(void)
{
    struct proto_message message;
    struct error error;
    arena_free(&arena);
    arena_init(&arena, 1 << 20);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    return message;
}

static struct proto_assign assign_for(const struct fsm *fsm, const char *node)
{
    struct error error;
    buf_clear(&frame);
    assert_int_equal(answer_assign(fsm, NULL, node, &frame, &error), STATUS_OK);
    return decoded().any.assign;
}

static void assert_text(struct bytes text, const char *expected)
{
    assert_int_equal(text.length, strlen(expected));
    assert_memory_equal(text.data, expected, text.length);
}

static void make(struct fsm *fsm)
{
    struct proto_view_coordinator list[3] = {{.name = BYTES_LITERAL("c1"), .raft_id = 1},
                                             {.name = BYTES_LITERAL("c2"), .raft_id = 2},
                                             {.name = BYTES_LITERAL("c3"), .raft_id = 3}};
    const struct proto_cmd_cluster cluster = {.incarnation = 2, .coordinators = list, .coordinators_count = 3};
    start(fsm);
    assert_int_equal(apply(fsm, PROTO_CMD_CLUSTER, &cluster), STATUS_OK);
    assert_int_equal(put_node(fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_node(fsm, "n2", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(fsm, "m", "/m.gguf", 3), STATUS_OK);
    assert_int_equal(place(fsm, "m/1", "m", "n1", 0), STATUS_OK);
    assert_int_equal(place(fsm, "m/2", "m", "n2", 0), STATUS_OK);
    assert_int_equal(place(fsm, "m/3", "m", "", 0), STATUS_OK);
    assert_int_equal(set_state(fsm, "m/1", fsm_replica(fsm, "m/1")->epoch, PROTO_REPLICA_READY), STATUS_OK);
}

static void test_assign_is_what_the_node_shall_run(void **state)
{
    (void)state;
    struct fsm fsm;
    make(&fsm);
    struct proto_assign assign = assign_for(&fsm, "n1");
    assert_int_equal(assign.incarnation, 2);
    assert_int_equal(assign.index, fsm.placement_index);
    assert_text(assign.node, "n1");
    assert_int_equal(assign.assignments_count, 1);
    assert_text(assign.assignments[0].replica, "m/1");
    assert_text(assign.assignments[0].model, "m");
    assert_text(assign.assignments[0].path, "/m.gguf");
    assert_text(assign.assignments[0].kv_type, "f16");
    assert_int_equal(assign.assignments[0].epoch, fsm_replica(&fsm, "m/1")->epoch);
    assert_int_equal(assign_for(&fsm, "n3").assignments_count, 0);
    fsm_free(&fsm);
}

/* The index that a heartbeat is compared with tells every change of what a node is to run. */
static void test_assign_changes_only_with_its_index(void **state)
{
    (void)state;
    struct fsm fsm;
    make(&fsm);
    uint64_t index = fsm.placement_index;
    struct buf before;
    buf_init(&before, 1 << 20);
    (void)assign_for(&fsm, "n1");
    buf_append_bytes(&before, buf_bytes(&frame));
    assert_int_equal(put_node(&fsm, "n3", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_DOWN), STATUS_OK);
    assert_int_equal(put_model(&fsm, "m", "/m.gguf", 1), STATUS_OK);
    assert_int_equal(put_model(&fsm, "k", "/k.gguf", 1), STATUS_OK);
    assert_int_equal(fsm.placement_index, index);
    (void)assign_for(&fsm, "n1");
    assert_true(bytes_equal(buf_bytes(&before), buf_bytes(&frame)));
    assert_int_equal(put_model(&fsm, "m", "/m2.gguf", 1), STATUS_OK);
    assert_true(fsm.placement_index > index);
    index = fsm.placement_index;
    const struct proto_cmd_model_remove gone = {.name = BYTES_LITERAL("m")};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_REMOVE, &gone), STATUS_OK);
    assert_true(fsm.placement_index > index);
    assert_int_equal(assign_for(&fsm, "n1").assignments_count, 0);
    buf_free(&before);
    fsm_free(&fsm);
}

/* Who is told anew: the nodes of the model that changed, old ones and new ones, and nobody else. */
static void test_only_the_nodes_concerned_are_told(void **state)
{
    (void)state;
    struct fsm fsm;
    make(&fsm);
    assert_int_equal(put_node(&fsm, "n3", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n4", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(&fsm, "k", "/k.gguf", 1), STATUS_OK);
    uint64_t index = fsm.placement_index;
    assert_int_equal(place(&fsm, "k/1", "k", "n3", 0), STATUS_OK);
    assert_true(fsm_assign_is_current(&fsm, "n1", 2, index));
    assert_false(fsm_assign_is_current(&fsm, "n1", 1, index)); /* of another cluster */
    assert_false(fsm_assign_is_current(&fsm, "n1", 1, fsm.placement_index));
    assert_true(fsm_assign_is_current(&fsm, "n1", 0, fsm.placement_index)); /* an agent of the first release */
    assert_false(fsm_assign_is_current(&fsm, "n1", 2, 0));
    assert_false(fsm_assign_is_current(&fsm, "n1", 2, fsm.placement_index + 1));
    assert_false(fsm_assign_is_current(&fsm, "n3", 2, index));
    index = fsm.placement_index;
    assert_int_equal(place(&fsm, "k/1", "k", "n4", fsm_replica(&fsm, "k/1")->epoch), STATUS_OK);
    assert_false(fsm_assign_is_current(&fsm, "n3", 2, index));
    assert_false(fsm_assign_is_current(&fsm, "n4", 2, index));
    assert_true(fsm_assign_is_current(&fsm, "n2", 2, index));
    index = fsm.placement_index;
    const struct proto_cmd_model_remove gone = {.name = BYTES_LITERAL("k")};
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_REMOVE, &gone), STATUS_OK);
    assert_false(fsm_assign_is_current(&fsm, "n4", 2, index));
    assert_true(fsm_assign_is_current(&fsm, "n3", 2, index));
    fsm_free(&fsm);
}

static void hear_node(struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    struct proto_engine_report engine = {.replica = BYTES_LITERAL("m/1"),
                                         .epoch = fsm_replica(fsm, "m/1")->epoch,
                                         .state = PROTO_ENGINE_READY,
                                         .running = 3,
                                         .waiting = 2,
                                         .blocks_total = 1000,
                                         .blocks_used = 123,
                                         .tokens_per_s = 42.5,
                                         .kernels = BYTES_LITERAL("avx2")};
    const struct proto_heartbeat heartbeat = {
        .node = BYTES_LITERAL("n1"), .incarnation = 1, .sequence = 1, .engines = &engine, .engines_count = 1};
    control_heartbeat(control, &heartbeat, "key", now_us);
}

static void assert_row(const struct proto_status_row *row, const char *role, const char *name, const char *address,
                       const char *state_name)
{
    assert_text(row->role, role);
    assert_text(row->name, name);
    assert_text(row->address, address);
    assert_text(row->state, state_name);
}

static void test_status_has_a_row_for_everybody(void **state)
{
    (void)state;
    struct fsm fsm;
    struct control control;
    struct error error;
    static struct control_commands commands;
    const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};
    make(&fsm);
    control_init(&control, &health);
    control_lead(&control, true, SECOND);
    hear_node(&control, &fsm, SECOND);
    const struct proto_router_report reports[] = {
        {.name = BYTES_LITERAL("r2"), .address = BYTES_LITERAL("http://h:2"), .requests = 9},
        {.name = BYTES_LITERAL("r1"), .address = BYTES_LITERAL("http://h:1"), .requests = 7},
        {.name = BYTES_LITERAL("")}};
    assert_int_equal(control_router_report(&control, &reports[0], 3, SECOND - 1), STATUS_OK);
    assert_int_equal(control_router_report(&control, &reports[1], 8, 2 * SECOND), STATUS_OK);
    assert_int_equal(control_router_report(&control, &reports[2], 8, 2 * SECOND), STATUS_INVALID);
    control_step(&control, &fsm, 3 * SECOND - 1, &commands); /* judges the nodes: nobody was heard for two seconds */
    control_commands_free(&commands);
    const bool up[] = {false, true, false};
    const struct answer_leader leader = {.name = "c1", .term = 6, .coordinator_up = up};
    buf_clear(&frame);
    assert_int_equal(answer_status(&fsm, &control, &leader, 77, 3 * SECOND, &frame, &error), STATUS_OK);
    struct proto_status status = decoded().any.status;
    assert_int_equal(status.request, 77);
    assert_int_equal(status.term, 6);
    assert_int_equal(status.index, fsm.index);
    assert_text(status.leader, "c1");
    assert_int_equal(status.rows_count, 10);
    const struct proto_status_row *rows = status.rows;
    assert_row(&rows[0], "coordinator", "c1", "", "leader");
    assert_row(&rows[1], "coordinator", "c2", "", "follower");
    assert_row(&rows[2], "coordinator", "c3", "", "silent");
    assert_row(&rows[3], "router", "r1", "http://h:1", "up");
    assert_int_equal(rows[3].requests, 7);
    assert_int_equal(rows[3].view_index, 8);
    assert_true(rows[3].has_load);
    assert_row(&rows[4], "router", "r2", "http://h:2", "silent");
    assert_false(rows[4].has_load);
    assert_int_equal(rows[4].view_index, 3);
    assert_row(&rows[5], "node", "n1", "127.0.0.1", "suspect");
    assert_row(&rows[6], "node", "n2", "127.0.0.1", "suspect"); /* never heard by this leader */
    assert_row(&rows[7], "replica", "m/1", "tcp://127.0.0.1:9", "ready");
    assert_true(rows[7].has_load);
    assert_int_equal(rows[7].requests, 5);
    assert_int_equal(rows[7].kv_permille, 123);
    assert_true(rows[7].tokens_per_s == 42.5);
    assert_text(rows[7].kernels, "avx2");
    assert_text(rows[7].node, "n1");
    assert_row(&rows[8], "replica", "m/2", "n2", "starting");
    assert_false(rows[8].has_load);
    assert_row(&rows[9], "replica", "m/3", "", "pending");
    assert_text(rows[9].reason, "no room");
    assert_text(rows[9].model, "m");
    control_free(&control);
    fsm_free(&fsm);
}

static void test_nodes_tells_what_runs_there_and_what_it_costs(void **state)
{
    (void)state;
    struct fsm fsm;
    struct control control;
    struct error error;
    const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};
    struct proto_view_stage stages[] = {
        {.node = BYTES_LITERAL("n2")}, {.node = BYTES_LITERAL("n1")}, {.node = BYTES_LITERAL("n2")}};
    const struct proto_cmd_model_put model = {
        .model = {.name = BYTES_LITERAL("k"), .path = BYTES_LITERAL("/k.gguf"), .replicas = 1, .stages = 3}};
    const struct proto_cmd_place chain = {.replica = BYTES_LITERAL("k/1"),
                                          .model = BYTES_LITERAL("k"),
                                          .node = BYTES_LITERAL("n2"),
                                          .stages = stages,
                                          .stages_count = COUNT_OF(stages)};
    const struct proto_cmd_node_price price = {.name = BYTES_LITERAL("n2"), .price_hour = 21000000000};
    make(&fsm);
    assert_int_equal(put_node(&fsm, "n0", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_MODEL_PUT, &model), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_PLACE, &chain), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_PRICE, &price), STATUS_OK);
    control_init(&control, &health);
    buf_clear(&frame);
    assert_int_equal(answer_nodes(&fsm, &control, 5, SECOND, &frame, &error), STATUS_OK);
    const struct proto_nodes nodes = decoded().any.nodes;
    const uint64_t replicas[] = {0, 2, 2}; /* a chain that has two stages on a node is one replica there */
    assert_int_equal(nodes.nodes_count, COUNT_OF(replicas));
    for (size_t i = 0; i < COUNT_OF(replicas); i++) {
        assert_int_equal(nodes.nodes[i].replicas, replicas[i]);
        assert_int_equal(nodes.nodes[i].price_hour, i == 2 ? price.price_hour : 0);
    }
    control_free(&control);
    fsm_free(&fsm);
}

/* A second agent with the same key, until the sixth second. */
static void beat_with_twin(struct control *control, struct proto_heartbeat heartbeat)
{
    struct proto_heartbeat twin = heartbeat;
    twin.incarnation++;
    twin.host = BYTES_LITERAL("10.0.0.7");
    for (uint64_t now_us = SECOND; now_us < 6 * SECOND; now_us += SECOND / 10) {
        twin.sequence = ++heartbeat.sequence;
        control_heartbeat(control, &heartbeat, "key", now_us);
        control_heartbeat(control, &twin, "key", now_us);
    }
}

static void test_nodes_tells_what_their_preflights_found(void **state)
{
    (void)state;
    struct fsm fsm;
    struct control control;
    struct error error;
    const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};
    make(&fsm);
    struct proto_cmd_node unfit = {
        .node = {.name = BYTES_LITERAL("n1"), .host = BYTES_LITERAL("h"), .incarnation = 1, .unfit = true}};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE, &unfit), STATUS_OK);
    control_init(&control, &health);
    control_lead(&control, true, SECOND);
    struct proto_check checks[] = {{.name = BYTES_LITERAL("cpu"), .found = BYTES_LITERAL("a CPU")},
                                   {.level = 2,
                                    .name = BYTES_LITERAL("disk"),
                                    .found = BYTES_LITERAL("full"),
                                    .advice = BYTES_LITERAL("empty it")}};
    struct proto_heartbeat heartbeat = {.node = BYTES_LITERAL("n1"),
                                        .incarnation = 1,
                                        .sequence = 1,
                                        .inventory = {.cores = 4,
                                                      .cpu = BYTES_LITERAL("a CPU"),
                                                      .fitness = PROTO_FITNESS_UNFIT,
                                                      .clock_known = true,
                                                      .clock_offset_s = -0.25,
                                                      .checks = checks,
                                                      .checks_count = 2}};
    heartbeat.inventory.checks_count = 0;
    control_heartbeat(&control, &heartbeat, "key", SECOND);
    assert_true(control_wants_checks(&control, "n1"));
    heartbeat.sequence++;
    heartbeat.inventory.checks_count = 2;
    control_heartbeat(&control, &heartbeat, "key", SECOND);
    assert_false(control_wants_checks(&control, "n1"));
    heartbeat.sequence++;
    heartbeat.inventory.checks_count = 0; /* what was told stays */
    control_heartbeat(&control, &heartbeat, "key", SECOND);
    buf_clear(&frame);
    assert_int_equal(answer_nodes(&fsm, &control, 5, SECOND, &frame, &error), STATUS_OK);
    const struct proto_nodes nodes = decoded().any.nodes;
    assert_int_equal(nodes.request, 5);
    assert_int_equal(nodes.nodes_count, 2);
    assert_text(nodes.nodes[0].name, "n1");
    assert_text(nodes.nodes[0].state, "unfit");
    assert_int_equal(nodes.nodes[0].inventory.fitness, PROTO_FITNESS_UNFIT);
    assert_true(nodes.nodes[0].inventory.clock_known);
    assert_float_equal(nodes.nodes[0].inventory.clock_offset_s, -0.25, 0);
    assert_int_equal(nodes.nodes[0].inventory.checks_count, 2);
    assert_int_equal(nodes.nodes[0].inventory.checks[1].level, 2);
    assert_text(nodes.nodes[0].inventory.checks[1].advice, "empty it");
    assert_int_equal(nodes.nodes[1].inventory.checks_count, 0); /* not heard by this leader */
    const bool up[] = {true, true, true};
    const struct answer_leader leader = {.name = "c1", .term = 6, .coordinator_up = up};
    buf_clear(&frame);
    assert_int_equal(answer_status(&fsm, &control, &leader, 1, SECOND, &frame, &error), STATUS_OK);
    const struct proto_status status = decoded().any.status;
    assert_row(&status.rows[3], "node", "n1", "h", "unfit");
    assert_text(status.rows[3].reason, "disk: full; empty it");
    heartbeat.inventory.checks_count = 2;
    beat_with_twin(&control, heartbeat);
    buf_clear(&frame);
    assert_int_equal(answer_status(&fsm, &control, &leader, 1, 6 * SECOND, &frame, &error), STATUS_OK);
    const struct bytes both = decoded().any.status.rows[3].reason;
    assert_true(bytes_contains(both, "same key") && bytes_contains(both, "; also, disk: full"));
    control_free(&control);
    fsm_free(&fsm);
}

static struct proto_nodes nodes_at(const struct fsm *fsm, const struct control *control, uint64_t now_us)
{
    struct error error;
    buf_clear(&frame);
    assert_int_equal(answer_nodes(fsm, control, 1, now_us, &frame, &error), STATUS_OK);
    return decoded().any.nodes;
}

/* Both have the node's key. The one that began last counts, and the other one is named for as long as it is there. */
static void test_a_copied_machine_is_named(void **state)
{
    (void)state;
    struct fsm fsm;
    struct control control;
    struct error error;
    const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};
    struct proto_heartbeat first = {.node = BYTES_LITERAL("n1"), .host = BYTES_LITERAL("10.0.0.7"), .incarnation = 1};
    struct proto_heartbeat second = {.node = BYTES_LITERAL("n1"), .host = BYTES_LITERAL("10.0.0.8"), .incarnation = 2};
    uint64_t now_us = SECOND;
    make(&fsm);
    control_init(&control, &health);
    control_lead(&control, true, now_us);
    control_heartbeat(&control, &first, "key", now_us);
    for (; now_us < 3 * SECOND; now_us += SECOND / 10) { /* so far it may be what an agent said before it ended */
        first.sequence++;
        second.sequence++;
        control_heartbeat(&control, &second, "key", now_us);
        control_heartbeat(&control, &first, "key", now_us);
        assert_null(control_twin(&control, "n1", now_us));
    }
    for (; now_us < 6 * SECOND; now_us += SECOND / 10) {
        first.sequence++;
        second.sequence++;
        control_heartbeat(&control, &first, "key", now_us);
        control_heartbeat(&control, &second, "key", now_us);
    }
    assert_string_equal(control_twin(&control, "n1", now_us), "10.0.0.7");
    assert_text(nodes_at(&fsm, &control, now_us).nodes[0].state, "twice");
    const bool up[] = {true, true, true};
    const struct answer_leader leader = {.name = "c1", .term = 6, .coordinator_up = up};
    buf_clear(&frame);
    assert_int_equal(answer_status(&fsm, &control, &leader, 1, now_us, &frame, &error), STATUS_OK);
    const struct bytes reason = decoded().any.status.rows[3].reason;
    assert_true(bytes_starts_with(reason, BYTES_LITERAL("a machine at 10.0.0.7 reports with the same key")));
    for (uint64_t end_us = now_us + 11 * SECOND; now_us < end_us; now_us += SECOND / 10) {
        second.sequence++;
        control_heartbeat(&control, &second, "key", now_us);
    }
    assert_text(nodes_at(&fsm, &control, now_us).nodes[0].state, "up");
    control_free(&control);
    fsm_free(&fsm);
}

int main(void)
{
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, 1 << 20);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_assign_is_what_the_node_shall_run),
        cmocka_unit_test(test_assign_changes_only_with_its_index),
        cmocka_unit_test(test_only_the_nodes_concerned_are_told),
        cmocka_unit_test(test_status_has_a_row_for_everybody),
        cmocka_unit_test(test_nodes_tells_what_runs_there_and_what_it_costs),
        cmocka_unit_test(test_nodes_tells_what_their_preflights_found),
        cmocka_unit_test(test_a_copied_machine_is_named),
    };
    int failed = crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
    buf_free(&frame);
    arena_free(&arena);
    return failed;
}
