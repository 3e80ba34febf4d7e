/* Promises of the roster: below format level 1 the file alone says who may speak; then the log does, and the file where the log
 * would take its word. Agents and operators are told what it has. */
#include <string.h>

#include "base/arena.h"
#include "coordinator/answers.h"
#include "coordinator/control/members/roster.h"
#include "tests/unit/coordinator/commands.h"

static const uint8_t router_key[32] = {1}, node_key[32] = {2}, new_key[32] = {3}, nobodys_key[32] = {4};

static void put(struct fsm *fsm, enum proto_member_role role, const char *name, const uint8_t key[32])
{
    const struct proto_cmd_member_put command = {
        .member = {.role = role, .name = bytes_of_text(name), .key = bytes_of(key, 32)}};
    assert_int_equal(apply(fsm, PROTO_CMD_MEMBER_PUT, &command), STATUS_OK);
}

static struct roster make(void)
{
    struct roster roster = {0};
    roster_add_seed(&roster, PROTO_MEMBER_ROUTER, "r1", router_key);
    roster_add_seed(&roster, PROTO_MEMBER_NODE, "n1", node_key);
    return roster;
}

static void test_an_old_cluster_has_its_files(void **state)
{
    (void)state;
    struct fsm fsm;
    struct roster roster = make();
    fsm_init(&fsm);
    roster_follow(&roster, &fsm);
    assert_int_equal(roster.count, 2);
    assert_string_equal(roster_find(&roster, router_key)->name, "r1");
    assert_int_equal(roster_find(&roster, node_key)->role, PROTO_MEMBER_NODE);
    assert_null(roster_find(&roster, nobodys_key));
    roster_free(&roster);
    fsm_free(&fsm);
}

static void test_the_log_joins_and_overrules_the_file(void **state)
{
    (void)state;
    struct fsm fsm;
    struct roster roster = make();
    start(&fsm);
    roster_follow(&roster, &fsm);
    assert_false(roster_find(&roster, router_key)->is_logged); /* the leader is to put it there */
    put(&fsm, PROTO_MEMBER_ROUTER, "r1", router_key);
    put(&fsm, PROTO_MEMBER_NODE, "n1", new_key); /* by an operator: the file's key for that name is out of date */
    roster_follow(&roster, &fsm);
    assert_int_equal(roster.count, 2);
    assert_true(roster_find(&roster, router_key)->is_logged);
    assert_string_equal(roster_find(&roster, new_key)->name, "n1");
    assert_null(roster_find(&roster, node_key));
    const struct proto_cmd_member_remove gone = {.role = PROTO_MEMBER_ROUTER, .name = BYTES_LITERAL("r1")};
    assert_int_equal(apply(&fsm, PROTO_CMD_MEMBER_REMOVE, &gone), STATUS_OK);
    roster_follow(&roster, &fsm);
    assert_null(roster_find(&roster, router_key)); /* although the file has it */
    roster_free(&roster);
    fsm_free(&fsm);
}

static struct proto_message ask(enum status status, struct buf *frame, struct arena *arena)
{
    struct proto_message message;
    struct error error;
    assert_int_equal(status, STATUS_OK);
    arena_init(arena, 1 << 20);
    assert_int_equal(proto_decode(buf_bytes(frame), arena, &message, &error), STATUS_OK);
    return message;
}

static void test_everybody_hears_of_it(void **state)
{
    (void)state;
    struct fsm fsm;
    struct roster roster = make();
    struct arena arena;
    struct buf frame;
    struct error error;
    buf_init(&frame, 1 << 20);
    start(&fsm);
    roster_follow(&roster, &fsm);
    struct proto_message message = ask(answer_assign(&fsm, &roster, "n1", &frame, &error), &frame, &arena);
    assert_true(message.any.assign.tells_guests);
    assert_int_equal(message.any.assign.guests_count, 1); /* no node */
    assert_true(bytes_equal(message.any.assign.guests[0].name, BYTES_LITERAL("r1")));
    arena_free(&arena);
    buf_clear(&frame);
    message = ask(answer_members(&fsm, &roster, &(struct voters){0}, 5, &frame, &error), &frame, &arena);
    assert_int_equal(message.any.members.request, 5);
    assert_int_equal(message.any.members.members_count, 2);
    arena_free(&arena);
    buf_free(&frame);
    roster_free(&roster);
    fsm_free(&fsm);
}

/* A former key goes when its program speaks with the new one and is silent with the other, and not before. */
static void test_a_former_key_goes_when_nobody_needs_it(void **state)
{
    (void)state;
    enum { SECOND = 1000000 };
    struct fsm fsm;
    struct roster roster = {0};
    const struct proto_cmd_member_rotate rotate = {.from = bytes_of(router_key, 32), .key = bytes_of(new_key, 32)};
    start(&fsm);
    put(&fsm, PROTO_MEMBER_ROUTER, "r1", router_key);
    roster_follow(&roster, &fsm);
    roster_hear(&roster, router_key, SECOND);
    assert_int_equal(apply(&fsm, PROTO_CMD_MEMBER_ROTATE, &rotate), STATUS_OK);
    roster_follow(&roster, &fsm); /* and it is remembered who was heard */
    assert_int_equal(roster.count, 2);
    assert_null(roster_settled(&roster, 0, 60 * SECOND)); /* its program may run on for long */
    roster_hear(&roster, new_key, 60 * SECOND);
    roster_hear(&roster, router_key, 61 * SECOND); /* the process before it has answers to end */
    assert_null(roster_settled(&roster, 0, 65 * SECOND));
    assert_null(roster_settled(&roster, 65 * SECOND, 67 * SECOND)); /* a new leader can't know */
    roster_slept(&roster, 10 * SECOND);
    assert_null(roster_settled(&roster, 0, 72 * SECOND));
    const struct roster_member *former = roster_settled(&roster, 0, 76 * SECOND);
    assert_non_null(former);
    assert_memory_equal(former->key, router_key, sizeof(router_key));
    roster_free(&roster);
    fsm_free(&fsm);
}

static void test_an_ephemeral_member_expires_by_silence_that_this_leader_has_seen(void **state)
{
    (void)state;
    const uint64_t second = 1000000;
    const struct proto_cmd_member_put command = {
        .member = {
            .role = PROTO_MEMBER_NODE, .name = BYTES_LITERAL("n1"), .key = bytes_of(node_key, 32), .ephemeral_s = 60}};
    struct fsm fsm;
    struct roster roster = {0};
    start(&fsm);
    put(&fsm, PROTO_MEMBER_ROUTER, "r1", router_key); /* never expires */
    assert_int_equal(apply(&fsm, PROTO_CMD_MEMBER_PUT, &command), STATUS_OK);
    roster_follow(&roster, &fsm);
    assert_null(roster_expired(&roster, &fsm, 0, 1000 * second)); /* it has only just joined */
    roster_follow(&roster, &fsm);
    assert_null(roster_expired(&roster, &fsm, 0, 1059 * second));
    assert_string_equal(roster_expired(&roster, &fsm, 0, 1060 * second)->name, "n1");
    assert_null(roster_expired(&roster, &fsm, 1030 * second, 1060 * second)); /* a new leader */
    roster_hear(&roster, node_key, 1060 * second);
    roster_slept(&roster, 100 * second);
    assert_null(roster_expired(&roster, &fsm, 0, 1219 * second));
    assert_non_null(roster_expired(&roster, &fsm, 0, 1220 * second));
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(drain_and_stay(&fsm, "n1"), STATUS_OK);
    assert_null(roster_expired(&roster, &fsm, 0, 5000 * second));
    roster_free(&roster);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_old_cluster_has_its_files),
        cmocka_unit_test(test_the_log_joins_and_overrules_the_file),
        cmocka_unit_test(test_everybody_hears_of_it),
        cmocka_unit_test(test_a_former_key_goes_when_nobody_needs_it),
        cmocka_unit_test(test_an_ephemeral_member_expires_by_silence_that_this_leader_has_seen),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
