/* Promises of join tokens in the log: one program joins with each, and hears the same when it asks again; another one, and
 * whoever is late, is refused with the reason; snapshots have them. A reusable one admits so many, under free names;
 * an ephemeral member's expiry revokes nothing. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"

enum { NOW_S = 1000000, HOUR_S = 3600 };

static uint8_t keys[FSM_TOKENS_MAX + 16][FSM_CURVE_KEY_BYTES];

static struct bytes key_of(unsigned number)
{
    store_u32le(keys[number], number + 1);
    return bytes_of(keys[number], sizeof(keys[number]));
}

/* As operators' commands come: with the time. */
static enum status put(struct fsm *fsm, struct proto_cmd_token_put command, uint64_t wall_s)
{
    static uint64_t sequence;
    struct buf frame;
    struct error error;
    buf_init(&frame, 4096);
    assert_int_equal(proto_encode(&frame, PROTO_CMD_TOKEN_PUT, &command, &error), STATUS_OK);
    const struct proto_cmd_once once = {.client = 1,
                                        .sequence = ++sequence,
                                        .seen_index = fsm->index,
                                        .who = BYTES_LITERAL("o"),
                                        .wall_s = wall_s,
                                        .command = buf_bytes(&frame)};
    const enum status status = apply(fsm, PROTO_CMD_ONCE, &once);
    buf_free(&frame);
    return status;
}

static enum status create(struct fsm *fsm, unsigned token, const char *name, uint64_t wall_s)
{
    const struct proto_cmd_token_put command = {
        .key = key_of(token), .role = PROTO_MEMBER_NODE, .name = bytes_of_text(name), .length_s = HOUR_S};
    return put(fsm, command, wall_s);
}

static enum status create_reusable(struct fsm *fsm, unsigned token, enum proto_member_role role, uint64_t uses_max)
{
    const struct proto_cmd_token_put command = {
        .key = key_of(token), .role = role, .length_s = HOUR_S, .uses_max = uses_max, .ephemeral_s = 60};
    return put(fsm, command, NOW_S);
}

static enum status join(struct fsm *fsm, unsigned token, const char *name, unsigned key, uint64_t wall_s)
{
    const struct proto_cmd_join command = {
        .token = key_of(token), .name = bytes_of_text(name), .key = key_of(key), .wall_s = wall_s};
    struct fsm_outcome foreseen;
    (void)fsm_wants_join(fsm, &command, &foreseen);
    const enum status status = apply(fsm, PROTO_CMD_JOIN, &command);
    assert_int_equal(status, foreseen.status); /* the leader refuses by the same rules */
    return status;
}

static void test_one_joins_with_each(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(create(&fsm, 0, "", NOW_S), STATUS_OK);
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S + 5), STATUS_OK);
    assert_string_equal(fsm_member_of_key(&fsm, key_of(100).data)->name, "node/n1");
    const uint64_t members_index = fsm.members_index;
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S + 2 * HOUR_S), STATUS_OK); /* its answer was lost */
    assert_int_equal(fsm.members_index, members_index);
    assert_int_equal(join(&fsm, 0, "n2", 101, NOW_S + 6), STATUS_DENIED);
    assert_int_equal(join(&fsm, 0, "n1", 101, NOW_S + 6), STATUS_DENIED);
    assert_null(fsm_member_of_key(&fsm, key_of(101).data));
    const struct proto_cmd_member_remove gone = {.role = PROTO_MEMBER_NODE, .name = BYTES_LITERAL("n1")};
    assert_int_equal(apply(&fsm, PROTO_CMD_MEMBER_REMOVE, &gone), STATUS_OK);
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S + 7), STATUS_DENIED); /* a spent token brings nobody back */
    fsm_free(&fsm);
}

static void test_who_may_not_is_told_why(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(create(&fsm, 0, "", 0), STATUS_BUSY); /* nobody knows what time it is */
    assert_int_equal(create(&fsm, 0, "n7", NOW_S), STATUS_OK);
    assert_int_equal(create(&fsm, 0, "n7", NOW_S), STATUS_EXISTS);
    assert_int_equal(join(&fsm, 0, "n8", 100, NOW_S), STATUS_DENIED); /* it has another's name on it */
    assert_int_equal(join(&fsm, 0, "n7", 100, NOW_S + HOUR_S), STATUS_DENIED);
    assert_int_equal(join(&fsm, 0, "n7", 100, 0), STATUS_BUSY);
    assert_int_equal(join(&fsm, 1, "n7", 100, NOW_S), STATUS_NOT_FOUND);
    assert_int_equal(join(&fsm, 0, "n7", 100, NOW_S), STATUS_OK); /* none of these has spent it */
    assert_int_equal(create(&fsm, 1, "", NOW_S), STATUS_OK);
    assert_int_equal(join(&fsm, 1, "n7", 101, NOW_S), STATUS_EXISTS); /* that name is taken */
    assert_int_equal(join(&fsm, 1, "n8", 101, NOW_S), STATUS_OK);
    char id[2 * FSM_TOKEN_ID_BYTES + 1];
    crypto_hex(id, key_of(1).data, FSM_TOKEN_ID_BYTES);
    const struct proto_cmd_token_remove gone = {.id = bytes_of_text(id)};
    assert_int_equal(apply(&fsm, PROTO_CMD_TOKEN_REMOVE, &gone), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_TOKEN_REMOVE, &gone), STATUS_NOT_FOUND);
    assert_non_null(fsm_member_of_key(&fsm, key_of(101).data));
    fsm_free(&fsm);
}

static void test_old_ones_make_room(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    for (unsigned i = 0; i < FSM_TOKENS_MAX; i++) {
        assert_int_equal(create(&fsm, i, "", NOW_S), STATUS_OK);
    }
    assert_int_equal(create(&fsm, FSM_TOKENS_MAX, "", NOW_S), STATUS_LIMIT);
    assert_int_equal(create(&fsm, FSM_TOKENS_MAX, "", NOW_S + HOUR_S + 1), STATUS_OK);
    assert_int_equal(fsm.tokens.count, 1);
    assert_int_equal(create(&fsm, 0, "", NOW_S + 2 * HOUR_S + 2), STATUS_OK);
    assert_int_equal(fsm.tokens.count, 2); /* there is room: one that has just expired still says so */
    fsm_free(&fsm);
}

static void test_snapshots_have_tokens(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct buf snapshot;
    struct error error;
    uint8_t before[32], after[32];
    start(&fsm);
    assert_int_equal(create(&fsm, 0, "", NOW_S), STATUS_OK);
    assert_int_equal(create(&fsm, 1, "n9", NOW_S), STATUS_OK);
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S), STATUS_OK);
    buf_init(&snapshot, 1 << 20);
    fsm_init(&copy);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(&fsm, before);
    fsm_hash(&copy, after);
    assert_memory_equal(before, after, sizeof(before));
    assert_int_equal(join(&copy, 0, "n1", 100, NOW_S), STATUS_OK);
    assert_int_equal(join(&copy, 1, "n8", 101, NOW_S), STATUS_DENIED);
    buf_free(&snapshot);
    fsm_free(&copy);
    fsm_free(&fsm);
}

static void restart(struct fsm *fsm)
{
    struct buf snapshot;
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(fsm, &snapshot, &(struct error){0}), STATUS_OK);
    assert_int_equal(fsm_restore(fsm, buf_bytes(&snapshot), &(struct error){0}), STATUS_OK);
    buf_free(&snapshot);
}

static void test_a_reusable_one_admits_so_many_under_free_names(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(create_reusable(&fsm, 0, PROTO_MEMBER_COORDINATOR, 2), STATUS_INVALID);
    assert_int_equal(create_reusable(&fsm, 0, PROTO_MEMBER_OPERATOR, 2), STATUS_INVALID); /* admins */
    assert_int_equal(create_reusable(&fsm, 0, PROTO_MEMBER_NODE, 2), STATUS_OK);
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S), STATUS_OK);
    assert_int_equal(join(&fsm, 0, "n1", 101, NOW_S), STATUS_EXISTS); /* a member's name */
    assert_int_equal(join(&fsm, 0, "n2", 100, NOW_S), STATUS_EXISTS); /* a member's key */
    assert_int_equal(join(&fsm, 0, "n2", 0, NOW_S), STATUS_EXISTS);   /* the token's own */
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S), STATUS_OK);     /* uses nothing up */
    assert_int_equal(join(&fsm, 0, "n2", 101, NOW_S + HOUR_S), STATUS_DENIED);
    restart(&fsm);
    assert_int_equal(join(&fsm, 0, "n2", 101, NOW_S), STATUS_OK);
    assert_int_equal(join(&fsm, 0, "n3", 102, NOW_S), STATUS_DENIED);
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S), STATUS_OK);
    assert_int_equal(fsm.members.count, 2);
    assert_int_equal(fsm_member_of_key(&fsm, key_of(101).data)->ephemeral_s, 60);
    fsm_free(&fsm);
}

static void test_an_expired_member_may_come_back_and_a_removed_one_may_not(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_int_equal(create_reusable(&fsm, 0, PROTO_MEMBER_NODE, FSM_USES_UNLIMITED), STATUS_OK);
    assert_int_equal(create(&fsm, 1, "", NOW_S), STATUS_OK);
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S), STATUS_OK);
    assert_int_equal(join(&fsm, 1, "n2", 101, NOW_S), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(&fsm, "m", "/m", 1), STATUS_OK);
    assert_int_equal(place(&fsm, "m/1", "m", "n1", 0), STATUS_OK);
    restart(&fsm);
    assert_int_equal(apply(&fsm, PROTO_CMD_MEMBER_EXPIRE, &(struct proto_cmd_member_expire){.key = key_of(101)}),
                     STATUS_NOT_FOUND);
    assert_int_equal(apply(&fsm, PROTO_CMD_MEMBER_EXPIRE, &(struct proto_cmd_member_expire){.key = key_of(100)}),
                     STATUS_OK);
    assert_null(fsm_member_of_key(&fsm, key_of(100).data));
    assert_null(fsm_node(&fsm, "n1"));
    assert_int_equal(fsm_replica(&fsm, "m/1")->state, PROTO_REPLICA_LOST);
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S), STATUS_OK);
    const struct proto_cmd_member_remove gone = {.role = PROTO_MEMBER_NODE, .name = BYTES_LITERAL("n1")};
    assert_int_equal(apply(&fsm, PROTO_CMD_MEMBER_REMOVE, &gone), STATUS_OK);
    assert_int_equal(join(&fsm, 0, "n1", 100, NOW_S), STATUS_DENIED);
    assert_int_equal(join(&fsm, 0, "n1", 102, NOW_S), STATUS_OK);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_joins_with_each),
        cmocka_unit_test(test_who_may_not_is_told_why),
        cmocka_unit_test(test_old_ones_make_room),
        cmocka_unit_test(test_snapshots_have_tokens),
        cmocka_unit_test(test_a_reusable_one_admits_so_many_under_free_names),
        cmocka_unit_test(test_an_expired_member_may_come_back_and_a_removed_one_may_not),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
