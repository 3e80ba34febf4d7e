/* Promises of the members in the log: a name and a key are one's alone; what a file says is taken where the log knows no
 * better, and never brings a removed key back; whoever is needed can't be removed; a member changes its own key, and both hold until
 * that is settled; snapshots have all of it. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"

/* One for each number. */
static struct bytes key_of(unsigned number)
{
    static uint8_t keys[FSM_REMOVED_KEYS_MAX + 16][FSM_CURVE_KEY_BYTES];
    store_u32le(keys[number], number + 1);
    return bytes_of(keys[number], sizeof(keys[number]));
}

static enum status put(struct fsm *fsm, enum proto_member_role role, const char *name, unsigned key, bool from_file)
{
    const struct proto_cmd_member_put command = {
        .member = {.role = role, .name = bytes_of_text(name), .key = key_of(key), .from_file = from_file}};
    return apply(fsm, PROTO_CMD_MEMBER_PUT, &command);
}

static enum status take_out(struct fsm *fsm, enum proto_member_role role, const char *name)
{
    const struct proto_cmd_member_remove command = {.role = role, .name = bytes_of_text(name)};
    return apply(fsm, PROTO_CMD_MEMBER_REMOVE, &command);
}

static const char *holder(const struct fsm *fsm, unsigned key)
{
    const struct fsm_member *member = fsm_member_of_key(fsm, key_of(key).data);
    return member != NULL ? member->name : "";
}

static void test_names_and_keys_are_ones_alone(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 1, false), STATUS_OK);
    const uint64_t index = fsm.members_index;
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 1, false), STATUS_OK); /* the same again is nothing new */
    assert_int_equal(fsm.members_index, index);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 2, false), STATUS_EXISTS);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n2", 1, false), STATUS_EXISTS);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "n1", 2, false), STATUS_OK); /* of another role */
    assert_string_equal(holder(&fsm, 1), "node/n1");
    assert_string_equal(holder(&fsm, 2), "router/n1");
    assert_int_equal(put(&fsm, PROTO_MEMBER_COORDINATOR, "c9", 3, false), STATUS_INVALID);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "", 3, false), STATUS_INVALID);
    fsm_free(&fsm);
}

static void test_a_coordinators_key_is_no_members(void **state)
{
    (void)state;
    struct fsm fsm;
    char key[CURVE_TEXT_BYTES];
    crypto_z85_encode(key, key_of(7).data);
    struct proto_view_coordinator c1 = {.name = BYTES_LITERAL("c1"), .key = bytes_of_text(key), .raft_id = 1};
    const struct proto_cmd_cluster cluster = {.incarnation = 1, .coordinators = &c1, .coordinators_count = 1};
    start(&fsm);
    assert_int_equal(apply(&fsm, PROTO_CMD_CLUSTER, &cluster), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_OPERATOR, "o", 7, false), STATUS_EXISTS);
    fsm_free(&fsm);
}

static void test_a_file_brings_no_removed_key_back(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 1, true), STATUS_OK);
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_ROUTER, "r1"), STATUS_OK);
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_ROUTER, "r1"), STATUS_NOT_FOUND);
    const struct proto_member of_file = {
        .role = PROTO_MEMBER_ROUTER, .name = BYTES_LITERAL("r1"), .key = key_of(1), .from_file = true};
    assert_false(fsm_wants_member(&fsm, &of_file));
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 1, true), STATUS_CONFLICT);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 1, false), STATUS_OK); /* an operator may */
    fsm_free(&fsm);
}

/* A host whose key file was lost has another one, and the file that names it says so. */
static void test_a_file_changes_only_what_files_have_said(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 1, true), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 2, true), STATUS_OK);
    assert_string_equal(holder(&fsm, 2), "node/n1");
    assert_string_equal(holder(&fsm, 1), "");
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 1, true), STATUS_CONFLICT); /* an older file */
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 2, false), STATUS_OK);      /* now it is an operator's word */
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 3, true), STATUS_EXISTS);
    fsm_free(&fsm);
}

static void test_who_is_needed_stays(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_OPERATOR, "o1", 1, false), STATUS_OK);
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_OPERATOR, "o1"), STATUS_DENIED);
    assert_int_equal(put(&fsm, PROTO_MEMBER_OPERATOR, "o2", 2, false), STATUS_OK);
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_OPERATOR, "o1"), STATUS_OK);

    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 3, false), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(&fsm, "m", "/m", 1), STATUS_OK);
    assert_int_equal(place(&fsm, "m/1", "m", "n1", 0), STATUS_OK);
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_NODE, "n1"), STATUS_BUSY);
    const struct proto_cmd_unplace gone = {.replica = BYTES_LITERAL("m/1"),
                                           .expected_epoch = fsm_replica(&fsm, "m/1")->epoch};
    assert_int_equal(apply(&fsm, PROTO_CMD_UNPLACE, &gone), STATUS_OK);
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_NODE, "n1"), STATUS_OK);
    assert_null(fsm_node(&fsm, "n1"));
    char key[CURVE_TEXT_BYTES];
    crypto_z85_encode(key, key_of(3).data);
    const struct proto_cmd_node late = {.node = {.name = BYTES_LITERAL("n1"), .key = bytes_of_text(key)}};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE, &late), STATUS_DENIED); /* what the leader had seen before */
    fsm_free(&fsm);
}

static void test_a_dead_node_goes_before_its_replicas_have_moved(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 3, false), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(&fsm, "m", "/m", 1), STATUS_OK);
    assert_int_equal(place(&fsm, "m/1", "m", "n1", 0), STATUS_OK);
    const struct proto_cmd_node_remove dead = {.name = BYTES_LITERAL("n1"), .is_dead = true};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_REMOVE, &dead), STATUS_OK);
    fsm.level = 1; /* whose logs must replay as they did */
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_NODE, "n1"), STATUS_BUSY);
    fsm.level = 2;
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_NODE, "n1"), STATUS_OK);
    fsm_free(&fsm);
}

/* Operators can't lock themselves out, however the command is repeated. */
static void test_nobody_removes_himself(void **state)
{
    (void)state;
    struct fsm fsm;
    struct buf inner;
    struct error error;
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_OPERATOR, "o1", 1, false), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_OPERATOR, "o2", 2, false), STATUS_OK);
    const struct proto_cmd_member_remove command = {.role = PROTO_MEMBER_OPERATOR, .name = BYTES_LITERAL("o1")};
    buf_init(&inner, 4096);
    assert_int_equal(proto_encode(&inner, PROTO_CMD_MEMBER_REMOVE, &command, &error), STATUS_OK);
    struct proto_cmd_once once = {
        .client = 1, .sequence = 1, .seen_index = 1, .who = BYTES_LITERAL("o1"), .command = buf_bytes(&inner)};
    assert_int_equal(apply(&fsm, PROTO_CMD_ONCE, &once), STATUS_DENIED);
    once.sequence = 2;
    once.who = BYTES_LITERAL("o2");
    assert_int_equal(apply(&fsm, PROTO_CMD_ONCE, &once), STATUS_OK);
    buf_free(&inner);
    fsm_free(&fsm);
}

/* Agents are told of whom their engines let in, and of nobody else. */
static void test_agents_hear_of_routers_and_operators(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    const uint64_t index = fsm.placement_index;
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 1, false), STATUS_OK);
    assert_int_equal(fsm.placement_index, index);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 2, false), STATUS_OK);
    assert_false(fsm_assign_is_current(&fsm, "n1", fsm.incarnation, index));
    const uint64_t told = fsm.placement_index;
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_ROUTER, "r1"), STATUS_OK);
    assert_false(fsm_assign_is_current(&fsm, "n1", fsm.incarnation, told));
    fsm_free(&fsm);
}

static enum status rotate(struct fsm *fsm, unsigned from, unsigned key)
{
    const struct proto_cmd_member_rotate command = {.from = key_of(from), .key = key_of(key)};
    return apply(fsm, PROTO_CMD_MEMBER_ROTATE, &command);
}

static enum status settle(struct fsm *fsm, unsigned key)
{
    const struct proto_cmd_member_settle command = {.key = key_of(key)};
    return apply(fsm, PROTO_CMD_MEMBER_SETTLE, &command);
}

static void test_a_member_changes_its_key(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 1, true), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 9, false), STATUS_OK);
    assert_int_equal(rotate(&fsm, 5, 6), STATUS_NOT_FOUND);
    assert_int_equal(rotate(&fsm, 1, 9), STATUS_EXISTS);
    assert_int_equal(rotate(&fsm, 1, 1), STATUS_OK); /* a question: it has one key */
    assert_int_equal(rotate(&fsm, 1, 2), STATUS_OK);
    assert_string_equal(holder(&fsm, 1), "router/r1");
    assert_string_equal(holder(&fsm, 2), "router/r1");
    const uint64_t index = fsm.members_index;
    assert_int_equal(rotate(&fsm, 1, 2), STATUS_OK);                            /* the same again is nothing new, */
    assert_int_equal(rotate(&fsm, 2, 2), STATUS_BUSY);                          /* it is not over, */
    assert_int_equal(rotate(&fsm, 2, 3), STATUS_BUSY);                          /* and there are never three; */
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 1, true), STATUS_OK); /* nor does an old file undo it */
    assert_int_equal(settle(&fsm, 2), STATUS_NOT_FOUND);
    assert_int_equal(fsm.members_index, index);
    assert_int_equal(settle(&fsm, 1), STATUS_OK);
    assert_string_equal(holder(&fsm, 1), "");
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 1, true), STATUS_CONFLICT);
    assert_int_equal(rotate(&fsm, 2, 1), STATUS_EXISTS); /* never back to it */
    assert_int_equal(rotate(&fsm, 2, 3), STATUS_OK);
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_ROUTER, "r1"), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 2, true), STATUS_CONFLICT);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 3, true), STATUS_CONFLICT);
    fsm_free(&fsm);
}

/* A host that lost the new key, or was set back, goes on with the former one. */
static void test_a_new_key_that_was_lost_is_replaced(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 1, false), STATUS_OK);
    assert_int_equal(rotate(&fsm, 1, 2), STATUS_OK);
    assert_int_equal(rotate(&fsm, 1, 3), STATUS_OK);
    assert_string_equal(holder(&fsm, 1), "node/n1");
    assert_string_equal(holder(&fsm, 2), "");
    assert_string_equal(holder(&fsm, 3), "node/n1");
    fsm_free(&fsm);
}

static void test_only_so_many_removed_keys_are_remembered(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    for (unsigned i = 0; i <= FSM_REMOVED_KEYS_MAX; i++) {
        assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n", i, false), STATUS_OK);
        assert_int_equal(take_out(&fsm, PROTO_MEMBER_NODE, "n"), STATUS_OK);
    }
    assert_int_equal(fsm.removed_keys.hashes.count, FSM_REMOVED_KEYS_MAX);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n", 1, true), STATUS_CONFLICT);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n", 0, true), STATUS_OK); /* the oldest is forgotten */
    fsm_free(&fsm);
}

static void test_full_tables_refuse(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    for (unsigned i = 0; i <= FSM_OPERATORS_MAX; i++) {
        char name[16];
        snprintf(name, sizeof(name), "o%u", i);
        assert_int_equal(put(&fsm, PROTO_MEMBER_OPERATOR, name, i, false),
                         i < FSM_OPERATORS_MAX ? STATUS_OK : STATUS_LIMIT);
    }
    fsm_free(&fsm);
}

static void test_snapshots_have_members(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct buf snapshot;
    struct error error;
    uint8_t before[32], after[32];
    start(&fsm);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r1", 1, true), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_ROUTER, "r2", 2, false), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "n1", 3, true), STATUS_OK);
    assert_int_equal(take_out(&fsm, PROTO_MEMBER_ROUTER, "r2"), STATUS_OK);
    assert_int_equal(rotate(&fsm, 1, 7), STATUS_OK);
    buf_init(&snapshot, 1 << 20);
    fsm_init(&copy);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(&fsm, before);
    fsm_hash(&copy, after);
    assert_memory_equal(before, after, sizeof(before));
    assert_string_equal(holder(&copy, 1), "router/r1");
    assert_string_equal(holder(&copy, 7), "router/r1");
    assert_int_equal(put(&copy, PROTO_MEMBER_ROUTER, "r2", 2, true), STATUS_CONFLICT);
    assert_int_equal(put(&copy, PROTO_MEMBER_NODE, "n1", 4, true), STATUS_OK); /* it is still a file's */
    buf_free(&snapshot);
    fsm_free(&copy);
    fsm_free(&fsm);
}

static void test_new_nodes_need_host_names(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    fsm.level = 2;
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "old;", 1, false), STATUS_OK);
    fsm.level = 3;
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "old;", 1, false), STATUS_OK);
    static const char *const names[] = {"--all", "n$(id);x", "..", "a/b", "*"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, names[i], 2, false), STATUS_INVALID);
    }
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "GPU_1.rack-2", 2, false), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_NODE, "a/b", 3, true), STATUS_OK);
    assert_int_equal(put(&fsm, PROTO_MEMBER_OPERATOR, "bob@example", 4, false), STATUS_OK);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_new_nodes_need_host_names),
        cmocka_unit_test(test_names_and_keys_are_ones_alone),
        cmocka_unit_test(test_a_coordinators_key_is_no_members),
        cmocka_unit_test(test_a_file_brings_no_removed_key_back),
        cmocka_unit_test(test_a_file_changes_only_what_files_have_said),
        cmocka_unit_test(test_who_is_needed_stays),
        cmocka_unit_test(test_a_dead_node_goes_before_its_replicas_have_moved),
        cmocka_unit_test(test_nobody_removes_himself),
        cmocka_unit_test(test_agents_hear_of_routers_and_operators),
        cmocka_unit_test(test_a_member_changes_its_key),
        cmocka_unit_test(test_a_new_key_that_was_lost_is_replaced),
        cmocka_unit_test(test_only_so_many_removed_keys_are_remembered),
        cmocka_unit_test(test_full_tables_refuse),
        cmocka_unit_test(test_snapshots_have_members),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
