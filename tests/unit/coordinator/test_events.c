/* Promises of events: each says what a command did and why, only if it took effect; they are bounded, survive snapshots, and a
 * crash counts once. */
#include <stdio.h>

#include "base/crypto.h"
#include "coordinator/events.h"
#include "tests/unit/coordinator/commands.h"

#define T(text) BYTES_LITERAL(text)

static struct fsm fsm;
static struct control control;

/* As the leader proposes it. Returns the events that it added. */
static const char *lead(enum proto_opcode opcode, const void *command)
{
    static char text[1024];
    struct buf frame;
    struct events events = {.fsm = &fsm, .control = &control, .wall_s = 1000 + fsm.index, .room_bytes = 1 << 20};
    const struct proto_events_ask ask = {
        .from = fsm.events_count > 0 ? fsm.events[fsm.events_count - 1].sequence + 1 : 0, .count = 9};
    buf_init(&frame, 1 << 16);
    assert_int_equal(proto_encode(&frame, opcode, command, NULL), STATUS_OK);
    events_open(&events, buf_bytes(&frame));
    (void)apply(
        &fsm, PROTO_CMD_LEADER,
        &(struct proto_cmd_leader){.command = buf_bytes(&frame), .events = events.items, .events_count = events.count});
    events_close(&events);
    buf_clear(&frame);
    const struct proto_events found = fsm_events(&fsm, &ask);
    for (size_t i = 0; i < found.events_count; i++) {
        buf_append_bytes(&frame, found.events[i].kind);
        buf_append_text(&frame, ": ");
        buf_append_bytes(&frame, found.events[i].reason);
        buf_append_text(&frame, "|");
    }
    (void)bytes_to_text(text, sizeof(text), buf_bytes(&frame));
    mem_free(found.events);
    buf_free(&frame);
    return text;
}

static uint64_t epoch(void)
{
    return fsm_replica(&fsm, "m/1") != NULL ? fsm_replica(&fsm, "m/1")->epoch : 0;
}

static const char *place_first(void)
{
    return lead(PROTO_CMD_PLACE, &(struct proto_cmd_place){
                                     .replica = T("m/1"), .model = T("m"), .node = T("n1"), .expected_epoch = epoch()});
}

static const char *crash(uint64_t in_epoch, uint64_t exits)
{
    return lead(PROTO_CMD_REPLICA_EXIT, &(struct proto_cmd_replica_exit){T("m/1"), in_epoch, exits, T("signal 9"), 5});
}

static int begin(void **state)
{
    (void)state;
    start(&fsm);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(&fsm, "m", "/m", 1), STATUS_OK);
    assert_string_equal(place_first(), "placed: the model wants 1 replica|");
    return 0;
}

static int end(void **state)
{
    (void)state;
    fsm_free(&fsm);
    return 0;
}

static void test_restarts_add_up_over_epochs_and_agents(void **state)
{
    (void)state;
    const struct fsm_life *life = &fsm_replica(&fsm, "m/1")->life;
    const uint64_t first = epoch(), created_s = life->created_s;
    assert_string_equal(crash(first, 1), "crashed: signal 9|");
    assert_string_equal(crash(first, 4), "crashed: 3 times, last: signal 9|");
    assert_string_equal(crash(first, 0), "");
    assert_string_equal(crash(first, 1), "crashed: signal 9|");
    assert_string_equal(place_first(), "placed: again|");
    assert_string_equal(crash(first, 2), "");
    assert_string_equal(crash(epoch(), 1), "crashed: signal 9|");
    assert_true(life->restarts == 6 && life->created_s == created_s && created_s != 0);
}

static void test_a_node_is_drained_by_its_last_replica(void **state)
{
    (void)state;
    assert_int_equal(put_model(&fsm, "o", "/o", 1), STATUS_OK);
    assert_int_equal(place(&fsm, "o/1", "o", "n1", 0), STATUS_OK);
    const struct proto_cmd_unplace other = {T("o/1"), fsm.index}, last = {T("m/1"), epoch()};
    (void)lead(PROTO_CMD_NODE_WISH, &(struct proto_cmd_node_wish){.name = T("n1"), .wish = PROTO_WISH_DRAINING});
    assert_string_equal(lead(PROTO_CMD_UNPLACE, &other), "stopped: its node is draining|");
    assert_string_equal(lead(PROTO_CMD_UNPLACE, &last),
                        "stopped: its node is draining|drained: its last replica has left|");
}

static void test_trouble_has_its_reason_and_changes_have_no_values(void **state)
{
    (void)state;
    struct proto_cmd_model_put put = {.model = *fsm_model(&fsm, "m")->spec};
    put.model.source = T("https://user:secret@host/m");
    put.model.replicas = 2;
    assert_string_equal(lead(PROTO_CMD_MODEL_PUT, &put), "scaled: from 1 to 2|changed: from|");
    const struct proto_cmd_model_rest rest = {.name = T("m"), .rest = PROTO_REST_RESTING, .gave_way_to = T("big")};
    assert_string_equal(lead(PROTO_CMD_MODEL_REST, &rest), "preempted: big needs its memory|");
    assert_string_equal(lead(PROTO_CMD_NODE, &(struct proto_cmd_node){{.name = T("n1"), .state = PROTO_NODE_DOWN}}),
                        "down: its heartbeats have stopped|lost: node n1 is down|");
}

static void test_they_are_bounded_and_survive_a_snapshot(void **state)
{
    (void)state;
    for (unsigned i = 0; i < FSM_EVENTS_MAX + 50; i++) {
        char name[16];
        snprintf(name, sizeof(name), "x%u", i % 64);
        (void)lead(PROTO_CMD_NODE, &(struct proto_cmd_node){{.name = bytes_of_text(name), .incarnation = i}});
    }
    const uint64_t oldest = fsm.events[0].sequence;
    for (uint64_t i = 1; i <= 300; i++) {
        (void)crash(epoch(), i);
    }
    assert_int_equal(fsm.events_count, FSM_EVENTS_MAX);
    assert_int_equal(fsm.events[0].sequence, oldest + FSM_SUBJECT_EVENTS_MAX);
    struct buf snapshot;
    uint8_t hashes[2][32];
    buf_init(&snapshot, FSM_SNAPSHOT_BYTES_MAX);
    fsm_hash(&fsm, hashes[0]);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, NULL), STATUS_OK);
    assert_int_equal(fsm_restore(&fsm, buf_bytes(&snapshot), NULL), STATUS_OK);
    buf_free(&snapshot);
    fsm_hash(&fsm, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], 32);
    assert_string_equal(crash(epoch(), 301), "crashed: signal 9|");
    assert_true(fsm.events_count == FSM_EVENTS_MAX && fsm_replica(&fsm, "m/1")->life.restarts == 301);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_restarts_add_up_over_epochs_and_agents, begin, end),
        cmocka_unit_test_setup_teardown(test_a_node_is_drained_by_its_last_replica, begin, end),
        cmocka_unit_test_setup_teardown(test_trouble_has_its_reason_and_changes_have_no_values, begin, end),
        cmocka_unit_test_setup_teardown(test_they_are_bounded_and_survive_a_snapshot, begin, end),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
