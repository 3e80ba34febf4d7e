/* Promises of access levels and the audit log: the state machine refuses what an operator may not do, keeps an admin, and
 * records each command once, in a bounded chain that survives snapshots and has no secret. */
#include <string.h>

#include "base/crypto.h"
#include "coordinator/notes.h"
#include "proto/audit.h"
#include "proto/table.h"
#include "tests/unit/coordinator/commands.h"

static enum status give_as(struct fsm *fsm, const char *who, uint64_t sequence, const struct proto_message *command)
{
    struct buf frame;
    struct note note;
    buf_init(&frame, 1 << 20);
    assert_int_equal(proto_encode(&frame, command->opcode, &command->any, NULL), STATUS_OK);
    note_open(&note, fsm, command);
    const struct proto_cmd_once once = {.client = 1,
                                        .sequence = sequence,
                                        .seen_index = fsm->index,
                                        .who = bytes_of_text(who),
                                        .wall_s = 1000 + sequence,
                                        .command = buf_bytes(&frame),
                                        .note = note_told(&note)};
    const enum status status = apply(fsm, PROTO_CMD_ONCE, &once);
    note_close(&note);
    buf_free(&frame);
    return status;
}

static enum status give(struct fsm *fsm, const char *who, struct proto_message command)
{
    return give_as(fsm, who, fsm->index, &command);
}

static struct proto_message add_operator(const char *name, enum proto_access access)
{
    static uint8_t key[32];
    memset(key, name[0], sizeof(key));
    return (struct proto_message){PROTO_CMD_MEMBER_PUT, .any.cmd_member_put.member = {.role = PROTO_MEMBER_OPERATOR,
                                                                                      .name = bytes_of_text(name),
                                                                                      .key = bytes_of(key, 32),
                                                                                      .access = access}};
}

static struct proto_message set_access(const char *name, enum proto_access access)
{
    return (struct proto_message){PROTO_CMD_MEMBER_ACCESS,
                                  .any.cmd_member_access = {.name = bytes_of_text(name), .access = access}};
}

static struct proto_message add_tenant(void)
{
    return (struct proto_message){
        PROTO_CMD_TENANT_PUT,
        .any.cmd_tenant_put.tenant = {.name = BYTES_LITERAL("search"),
                                      .secret = BYTES_LITERAL("hunter2 hunter2 hunter2 hunter2 ")}};
}

static void start_with_operators(struct fsm *fsm)
{
    start(fsm);
    assert_int_equal(give(fsm, "ann", add_operator("ann", PROTO_ACCESS_ADMIN)), STATUS_OK);
    assert_int_equal(give(fsm, "ann", add_operator("otto", PROTO_ACCESS_OPERATE)), STATUS_OK);
    assert_int_equal(give(fsm, "ann", add_operator("rita", PROTO_ACCESS_READ)), STATUS_OK);
}

static const struct proto_audit_entry *entry_at(const struct fsm *fsm, size_t position)
{
    return fsm->audit.entries[(fsm->audit.first + position) % FSM_AUDIT_SLOTS];
}

static void pass_through_snapshot(struct fsm *fsm)
{
    struct buf snapshot;
    buf_init(&snapshot, FSM_SNAPSHOT_BYTES_MAX);
    assert_int_equal(fsm_snapshot(fsm, &snapshot, NULL), STATUS_OK);
    assert_int_equal(fsm_restore(fsm, buf_bytes(&snapshot), NULL), STATUS_OK);
    buf_free(&snapshot);
}

static struct audit_chain verify(const struct fsm *fsm)
{
    struct audit_chain chain = {0};
    for (size_t i = 0; i < fsm->audit.count; i++) {
        assert_int_equal(audit_follow(&chain, entry_at(fsm, i), NULL), STATUS_OK);
    }
    return chain;
}

static void test_every_command_of_an_operator_needs_access_and_has_a_note(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_operators(&fsm);
    pass_through_snapshot(&fsm);
    for (size_t i = 0; i < proto_declarations_count; i++) {
        const struct proto_table *table = proto_declarations[i].table != NULL ? proto_declarations[i].table() : NULL;
        struct proto_message command;
        memset(&command, 0, sizeof(command));
        command.opcode = table != NULL ? (enum proto_opcode)table->opcode : PROTO_PROPOSE;
        const size_t before = fsm.audit.count;
        if (fsm_is_operators_command(command.opcode)) {
            assert_int_equal(give(&fsm, "rita", command), STATUS_DENIED);
            if (fsm.audit.count != before + 1) {
                fail_msg("%s needs a case in coordinator/notes.c", proto_opcode_name(command.opcode));
            }
        }
    }
    assert_int_equal(give(&fsm, "otto", add_tenant()), STATUS_OK);
    assert_int_equal(give(&fsm, "otto", set_access("otto", PROTO_ACCESS_ADMIN)), STATUS_DENIED);
    assert_int_equal(give(&fsm, "otto", add_operator("mallory", PROTO_ACCESS_ADMIN)), STATUS_DENIED);
    assert_int_equal(give(&fsm, "ann", add_operator("rita", PROTO_ACCESS_ADMIN)), STATUS_OK); /* a repetition */
    assert_int_equal(give(&fsm, "rita", add_tenant()), STATUS_DENIED);
    fsm_free(&fsm);
}

static void test_an_admin_always_remains(void **state)
{
    (void)state;
    struct fsm fsm;
    const struct proto_message remove = {
        PROTO_CMD_MEMBER_REMOVE,
        .any.cmd_member_remove = {.role = PROTO_MEMBER_OPERATOR, .name = BYTES_LITERAL("ann")}};
    start_with_operators(&fsm);
    assert_int_equal(give(&fsm, "gone", remove), STATUS_DENIED);
    assert_int_equal(give(&fsm, "gone", set_access("ann", PROTO_ACCESS_READ)), STATUS_DENIED);
    assert_int_equal(give(&fsm, "ann", set_access("otto", PROTO_ACCESS_ADMIN)), STATUS_OK);
    assert_int_equal(give(&fsm, "ann", set_access("ann", PROTO_ACCESS_READ)), STATUS_DENIED);
    assert_int_equal(give(&fsm, "otto", set_access("ann", PROTO_ACCESS_READ)), STATUS_OK);
    assert_int_equal(give(&fsm, "ann", set_access("otto", PROTO_ACCESS_READ)), STATUS_DENIED); /* both asked at once */
    fsm_free(&fsm);
}

static void test_a_repeated_command_is_recorded_once_and_without_secrets(void **state)
{
    (void)state;
    struct fsm fsm;
    struct buf page;
    struct proto_argument argument = {BYTES_LITERAL("--api-key=hunter2")};
    struct proto_name url = {BYTES_LITERAL("http://u:hunter2@example.com")};
    const struct proto_message tenant = add_tenant();
    start_with_operators(&fsm);
    (void)give_as(&fsm, "ann", 99, &tenant);
    (void)give_as(&fsm, "ann", 99, &tenant);
    (void)give(&fsm, "ann", (struct proto_message){PROTO_CMD_ALERT_PUT, .any.cmd_alert_put.alert.url = url.name});
    (void)give(&fsm, "ann",
               (struct proto_message){PROTO_CMD_MODEL_PUT, .any.cmd_model_put.model = {.name = BYTES_LITERAL("m"),
                                                                                       .path = BYTES_LITERAL("/srv/m"),
                                                                                       .source = url.name,
                                                                                       .urls = &url,
                                                                                       .urls_count = 1,
                                                                                       .engine_args = &argument,
                                                                                       .engine_args_count = 1}});
    assert_int_equal(verify(&fsm).last, 6);
    buf_init(&page, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(fsm_audit_page(&fsm, &(struct proto_audit_ask){0}, &page, NULL), STATUS_OK);
    assert_non_null(memmem(page.data, page.length, "path=/srv/m", 11));
    assert_null(memmem(page.data, page.length, "hunter2", 7));
    buf_free(&page);
    fsm_free(&fsm);
}

static void test_the_chain_shows_changed_and_missing_entries(void **state)
{
    (void)state;
    struct fsm fsm;
    struct audit_chain chain = {0};
    uint8_t hash[AUDIT_HASH_BYTES];
    start_with_operators(&fsm);
    struct proto_audit_entry forged = *entry_at(&fsm, 1);
    forged.who = BYTES_LITERAL("operator/rita");
    assert_int_equal(audit_follow(&chain, entry_at(&fsm, 0), NULL), STATUS_OK);
    assert_int_equal(audit_follow(&chain, entry_at(&fsm, 2), NULL), STATUS_CORRUPT);
    assert_int_equal(audit_follow(&chain, &forged, NULL), STATUS_CORRUPT);
    audit_hash(&forged, hash);
    forged.hash = bytes_of(hash, sizeof(hash));
    assert_int_equal(audit_follow(&chain, &forged, NULL), STATUS_OK);
    assert_int_equal(audit_follow(&chain, entry_at(&fsm, 2), NULL), STATUS_CORRUPT);
    assert_int_equal(audit_cut(BYTES_LITERAL("a€b"), 3).length, 1);
    assert_int_equal(audit_cut(BYTES_LITERAL("a€b"), 4).length, 4);
    fsm_free(&fsm);
}

static void test_the_log_is_bounded_and_the_same_after_a_snapshot(void **state)
{
    (void)state;
    static char detail[AUDIT_DETAIL_MAX];
    struct fsm fsms[2];
    uint8_t hashes[2][32];
    const size_t count = FSM_AUDIT_BYTES_MAX / AUDIT_DETAIL_MAX;
    memset(detail, 'x', sizeof(detail));
    for (size_t which = 0; which < 2; which++) {
        struct fsm *fsm = &fsms[which];
        start(fsm);
        fsm->level = 7; /* where refusals count like other entries */
        for (size_t i = 0; i < count; i++) {
            const struct proto_cmd_once refused = {.sequence = i,
                                                   .seen_index = fsm->index,
                                                   .note = {.action = BYTES_LITERAL("apply"),
                                                            .detail = bytes_of(detail, sizeof(detail)),
                                                            .status = BYTES_LITERAL("denied"),
                                                            .reason = BYTES_LITERAL("no")}};
            assert_int_equal(apply(fsm, PROTO_CMD_ONCE, &refused), STATUS_DENIED);
            if (which == 1 && i + 50 == count) {
                pass_through_snapshot(fsm);
            }
        }
        const struct audit_chain chain = verify(fsm);
        assert_true(chain.first > 1 && chain.last == count && fsm->audit.bytes <= FSM_AUDIT_BYTES_MAX);
        fsm_hash(fsm, hashes[which]);
        fsm_free(fsm);
    }
    assert_memory_equal(hashes[0], hashes[1], 32);
}

static void test_refusals_push_no_entry_out(void **state)
{
    (void)state;
    static char detail[AUDIT_DETAIL_MAX];
    struct fsm fsm;
    uint8_t hashes[2][32];
    memset(detail, 'x', sizeof(detail));
    start_with_operators(&fsm);
    const size_t count = FSM_AUDIT_BYTES_MAX / AUDIT_DETAIL_MAX, before = fsm.audit.count;
    for (size_t i = 0; i < count; i++) {
        const struct proto_cmd_once refused = {.client = 2,
                                               .sequence = i,
                                               .seen_index = fsm.index,
                                               .note = {.action = BYTES_LITERAL("apply"),
                                                        .detail = bytes_of(detail, sizeof(detail)),
                                                        .status = BYTES_LITERAL("denied"),
                                                        .reason = BYTES_LITERAL("no")}};
        assert_int_equal(apply(&fsm, PROTO_CMD_ONCE, &refused), STATUS_DENIED);
    }
    assert_int_equal(give(&fsm, "otto", add_tenant()), STATUS_OK);
    fsm_hash(&fsm, hashes[0]);
    pass_through_snapshot(&fsm);
    fsm_hash(&fsm, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], 32);
    assert_int_equal(verify(&fsm).first, 1);
    assert_int_equal(fsm.audit.count, before + fsm.audit.refusals + 1);
    const struct fsm_audit *overflow = &fsm.audit_overflow;
    assert_true(overflow->count > 0 && overflow->bytes <= FSM_REFUSALS_BYTES_MAX);
    assert_int_equal(overflow->entries[overflow->count - 1]->sequence, count - fsm.audit.refusals); /* the latest */
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_command_of_an_operator_needs_access_and_has_a_note),
        cmocka_unit_test(test_an_admin_always_remains),
        cmocka_unit_test(test_a_repeated_command_is_recorded_once_and_without_secrets),
        cmocka_unit_test(test_the_chain_shows_changed_and_missing_entries),
        cmocka_unit_test(test_the_log_is_bounded_and_the_same_after_a_snapshot),
        cmocka_unit_test(test_refusals_push_no_entry_out),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
