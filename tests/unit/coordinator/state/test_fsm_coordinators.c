/* Promises of the coordinators in the state: a raft id is one log's, for good; whoever has lost its log gets no second one;
 * names and keys are one's alone; snapshots have all of it. */
#include <string.h>

#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"

static struct bytes key_of(uint8_t number)
{
    static uint8_t keys[16][FSM_CURVE_KEY_BYTES];
    keys[number][0] = (uint8_t)(number + 1);
    return bytes_of(keys[number], FSM_CURVE_KEY_BYTES);
}

static void start_with_two(struct fsm *fsm)
{
    char first[CURVE_TEXT_BYTES], second[CURVE_TEXT_BYTES];
    crypto_z85_encode(first, key_of(1).data);
    crypto_z85_encode(second, key_of(2).data);
    struct proto_view_coordinator list[] = {{.name = BYTES_LITERAL("c1"), .key = bytes_of_text(first), .raft_id = 1},
                                            {.name = BYTES_LITERAL("c2"), .key = bytes_of_text(second), .raft_id = 2}};
    const struct proto_cmd_cluster command = {.incarnation = 1, .coordinators = list, .coordinators_count = 2};
    start(fsm);
    assert_int_equal(apply(fsm, PROTO_CMD_CLUSTER, &command), STATUS_OK);
}

static enum status put(struct fsm *fsm, const char *name, uint8_t key)
{
    const struct proto_cmd_coordinator_put command = {bytes_of_text(name), key_of(key), BYTES_LITERAL("tcp://h:1")};
    return apply(fsm, PROTO_CMD_COORDINATOR_PUT, &command);
}

static enum status take_out(struct fsm *fsm, const char *name)
{
    const struct proto_cmd_coordinator_remove command = {bytes_of_text(name)};
    return apply(fsm, PROTO_CMD_COORDINATOR_REMOVE, &command);
}

static enum status seat(struct fsm *fsm, uint8_t key, const char *claim)
{
    const struct proto_cmd_coordinator_seat command = {key_of(key), bytes_of_text(claim)};
    return apply(fsm, PROTO_CMD_COORDINATOR_SEAT, &command);
}

static void test_raft_ids_are_never_used_again(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_two(&fsm);
    assert_int_equal(put(&fsm, "c3", 3), STATUS_OK);
    assert_int_equal(fsm.coordinators[2].raft_id, 3);
    const uint64_t index = fsm.directory_index;
    assert_int_equal(put(&fsm, "c3", 3), STATUS_OK); /* the same again */
    assert_int_equal(fsm.directory_index, index);
    assert_int_equal(take_out(&fsm, "c3"), STATUS_OK);
    assert_int_equal(put(&fsm, "c3", 3), STATUS_CONFLICT); /* nor keys */
    assert_int_equal(put(&fsm, "c3", 4), STATUS_OK);
    assert_int_equal(fsm.coordinators[2].raft_id, 4);
    fsm_free(&fsm);
}

static void test_names_and_keys_are_ones_alone(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_two(&fsm);
    const struct proto_cmd_member_put node = {
        .member = {.role = PROTO_MEMBER_NODE, .name = BYTES_LITERAL("n1"), .key = key_of(5)}};
    assert_int_equal(apply(&fsm, PROTO_CMD_MEMBER_PUT, &node), STATUS_OK);
    assert_int_equal(put(&fsm, "c2", 3), STATUS_EXISTS);
    assert_int_equal(put(&fsm, "c3", 2), STATUS_EXISTS);
    assert_int_equal(put(&fsm, "c3", 5), STATUS_EXISTS);
    assert_int_equal(put(&fsm, "", 3), STATUS_INVALID);
    assert_int_equal(take_out(&fsm, "c9"), STATUS_NOT_FOUND);
    assert_int_equal(take_out(&fsm, "c1"), STATUS_OK);
    assert_int_equal(put(&fsm, "c3", 3), STATUS_OK);
    assert_int_equal(take_out(&fsm, "c2"), STATUS_DENIED); /* c3 is not there yet */
    assert_int_equal(seat(&fsm, 3, "sixteen bytes  1"), STATUS_OK);
    assert_int_equal(take_out(&fsm, "c2"), STATUS_OK);
    fsm_free(&fsm);
}

static void test_a_log_is_made_once(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_two(&fsm);
    assert_int_equal(put(&fsm, "c3", 3), STATUS_OK);
    assert_int_equal(seat(&fsm, 4, "sixteen bytes  1"), STATUS_NOT_FOUND);
    assert_int_equal(seat(&fsm, 3, "sixteen bytes  1"), STATUS_OK);
    assert_int_equal(seat(&fsm, 3, "sixteen bytes  1"), STATUS_OK); /* the answer was lost */
    assert_int_equal(seat(&fsm, 3, "sixteen bytes  2"), STATUS_DENIED);

    const struct proto_cmd_coordinator_seat question = {key_of(1), BYTES_LITERAL("sixteen bytes  9")};
    struct fsm_outcome outcome;
    const uint64_t view_index = fsm.view_index;
    assert_false(fsm_wants_seat(&fsm, &question, &outcome)); /* the first ones had theirs from the first */
    assert_int_equal(outcome.status, STATUS_DENIED);
    assert_int_equal(seat(&fsm, 1, "sixteen bytes  1"), STATUS_OK); /* as the leader tells it later */
    assert_int_equal(fsm.view_index, view_index);
    assert_int_equal(seat(&fsm, 1, "sixteen bytes  2"), STATUS_DENIED);
    assert_memory_equal(fsm_coordinator_of_key(&fsm, key_of(1).data)->claim, "sixteen bytes  1", 16);
    fsm_free(&fsm);
}

static void test_snapshots_have_them(void **state)
{
    (void)state;
    struct fsm fsm, other;
    struct buf snapshot;
    struct error error;
    uint8_t hashes[2][32];
    start_with_two(&fsm);
    assert_int_equal(put(&fsm, "c3", 3), STATUS_OK);
    assert_int_equal(seat(&fsm, 3, "sixteen bytes  1"), STATUS_OK);
    assert_int_equal(put(&fsm, "c4", 4), STATUS_OK);
    assert_int_equal(take_out(&fsm, "c4"), STATUS_OK);
    buf_init(&snapshot, 1 << 20);
    fsm_init(&other);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&other, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(&fsm, hashes[0]);
    fsm_hash(&other, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], sizeof(hashes[0]));
    assert_int_equal(seat(&other, 3, "sixteen bytes  2"), STATUS_DENIED);
    assert_int_equal(put(&other, "c5", 5), STATUS_OK);
    assert_int_equal(other.coordinators[3].raft_id, 5);
    buf_free(&snapshot);
    fsm_free(&fsm);
    fsm_free(&other);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_raft_ids_are_never_used_again),
        cmocka_unit_test(test_names_and_keys_are_ones_alone),
        cmocka_unit_test(test_a_log_is_made_once),
        cmocka_unit_test(test_snapshots_have_them),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
