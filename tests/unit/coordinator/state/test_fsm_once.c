/* Promises of the log towards operators: a command is applied once however often it is in the log, a repetition gets the
 * outcome of the first, and where nobody remembers any more it is refused. And towards older programs: nothing above the
 * format level is applied, and a process that is too old for a new level ends. */
#include <string.h>

#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"

/* One operator's command, as the leader puts it into the log. */
static struct fsm_outcome once(struct fsm *fsm, uint64_t sequence, uint64_t seen_index, enum proto_opcode opcode,
                               const void *command)
{
    struct buf inner, outer;
    struct error error;
    struct fsm_outcome outcome;
    buf_init(&inner, 1 << 16);
    buf_init(&outer, 1 << 17);
    assert_int_equal(proto_encode(&inner, opcode, command, &error), STATUS_OK);
    const struct proto_cmd_once frame = {.client = 7,
                                         .sequence = sequence,
                                         .seen_index = seen_index,
                                         .who = BYTES_LITERAL("operator"),
                                         .wall_s = 1000,
                                         .command = buf_bytes(&inner)};
    assert_int_equal(proto_encode(&outer, PROTO_CMD_ONCE, &frame, &error), STATUS_OK);
    fsm_apply(fsm, fsm->index + 1, buf_bytes(&outer), &outcome);
    buf_free(&inner);
    buf_free(&outer);
    return outcome;
}

static struct fsm_outcome add_tenant(struct fsm *fsm, uint64_t sequence, uint64_t seen_index, const char *name)
{
    static const uint8_t secret[32];
    const struct proto_cmd_tenant_put command = {
        .tenant = {.name = bytes_of_text(name), .secret = bytes_of(secret, 32)}, .is_new = true};
    return once(fsm, sequence, seen_index, PROTO_CMD_TENANT_PUT, &command);
}

static struct fsm_outcome remove_tenant(struct fsm *fsm, uint64_t sequence, const char *name)
{
    const struct proto_cmd_tenant_remove command = {.name = bytes_of_text(name)};
    return once(fsm, sequence, fsm->index, PROTO_CMD_TENANT_REMOVE, &command);
}

static void test_a_repetition_gets_the_first_outcome(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    const uint64_t seen = fsm.index;
    struct fsm_outcome first = add_tenant(&fsm, 1, seen, "t");
    assert_int_equal(first.status, STATUS_OK);
    assert_int_equal(first.index, fsm.index);
    assert_int_equal(fsm_tenant(&fsm, "t")->spec->created_s, 1000);
    const uint64_t view_index = fsm.view_index;
    struct fsm_outcome again = add_tenant(&fsm, 1, seen, "t");
    assert_int_equal(again.status, STATUS_OK); /* and not "there is one already" */
    assert_int_equal(again.index, first.index);
    assert_int_equal(fsm.view_index, view_index);
    first = add_tenant(&fsm, 2, seen, "t");
    assert_int_equal(first.status, STATUS_EXISTS);
    assert_int_equal(remove_tenant(&fsm, 3, "t").status, STATUS_OK);
    again = add_tenant(&fsm, 1, seen, "t"); /* a late copy brings nothing back */
    assert_int_equal(again.status, STATUS_OK);
    assert_null(fsm_tenant(&fsm, "t"));
    again = add_tenant(&fsm, 2, seen, "t");
    assert_int_equal(again.status, STATUS_EXISTS);
    assert_string_equal(again.detail, first.detail);
    fsm_free(&fsm);
}

static void test_what_is_forgotten_is_refused(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct buf snapshot;
    struct error error;
    start(&fsm);
    fsm_init(&copy);
    const uint64_t seen = fsm.index;
    assert_int_equal(add_tenant(&fsm, 1, seen, "t").status, STATUS_OK);
    assert_int_equal(remove_tenant(&fsm, 2, "t").status, STATUS_OK);
    for (uint64_t i = 3; i <= FSM_OUTCOMES_MAX; i++) {
        assert_int_equal(remove_tenant(&fsm, i, "x").status, STATUS_NOT_FOUND);
    }
    assert_int_equal(add_tenant(&fsm, 1, seen, "t").status, STATUS_OK); /* just remembered */
    assert_int_equal(remove_tenant(&fsm, FSM_OUTCOMES_MAX + 1, "x").status, STATUS_NOT_FOUND);
    buf_init(&snapshot, 16 << 20);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    struct fsm *const both[] = {&fsm, &copy};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(add_tenant(both[i], 1, seen, "t").status, STATUS_CONFLICT);
        assert_null(fsm_tenant(both[i], "t"));
        assert_int_equal(add_tenant(both[i], 9999, both[i]->index, "t").status, STATUS_OK);
        assert_int_equal(add_tenant(both[i], 9998, both[i]->index + 1, "u").status, STATUS_INVALID);
    }
    buf_free(&snapshot);
    fsm_free(&fsm);
    fsm_free(&copy);
}

static void test_commands_in_commands_are_refused(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    const struct proto_cmd_level level = {.level = 2};
    const struct proto_cmd_once nested = {.client = 1};
    assert_int_equal(once(&fsm, 1, fsm.index, PROTO_CMD_LEVEL, &level).status, STATUS_INVALID);
    assert_int_equal(once(&fsm, 2, fsm.index, PROTO_CMD_ONCE, &nested).status, STATUS_INVALID);
    fsm_free(&fsm);
}

/* At level 0 the log is what release 44adf0e makes of it: it refused these. */
static void test_nothing_is_applied_above_the_level(void **state)
{
    (void)state;
    struct fsm fsm;
    static const uint8_t secret[32];
    fsm_init(&fsm);
    struct proto_cmd_tenant_put put = {.tenant = {.name = BYTES_LITERAL("t"), .secret = bytes_of(secret, 32)},
                                       .is_new = true};
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_PUT, &put), STATUS_UNSUPPORTED);
    assert_int_equal(add_tenant(&fsm, 1, 0, "t").status, STATUS_UNSUPPORTED);
    assert_null(fsm_tenant(&fsm, "t"));
    put.is_new = false;
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_PUT, &put), STATUS_OK);
    fsm_free(&fsm);
}

static void test_a_process_that_is_too_old_ends(void **state)
{
    (void)state;
    struct fsm fsm, copy;
    struct fsm_outcome outcome;
    struct buf frame;
    struct error error;
    start(&fsm);
    fsm_init(&copy);
    const struct proto_cmd_level next = {.level = PROTO_LEVEL + 1, .version = BYTES_LITERAL("7.8.9")};
    const struct proto_cmd_level same = {.level = PROTO_LEVEL};
    buf_init(&frame, 1 << 16);
    assert_int_equal(proto_encode(&frame, PROTO_CMD_LEVEL, &next, &error), STATUS_OK);
    fsm_apply(&fsm, fsm.index + 1, buf_bytes(&frame), &outcome);
    assert_true(outcome.must_end);
    assert_non_null(strstr(outcome.detail, "7.8.9"));
    assert_int_equal(fsm.level, PROTO_LEVEL);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEVEL, &same), STATUS_CONFLICT);

    fsm.level++; /* as the next release would write it */
    memcpy(fsm.level_version, "7.8.9", 6);
    buf_clear(&frame);
    assert_int_equal(fsm_snapshot(&fsm, &frame, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&frame), &error), STATUS_UNSUPPORTED);
    assert_non_null(strstr(error.text, "7.8.9"));
    buf_free(&frame);
    fsm_free(&fsm);
    fsm_free(&copy);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_repetition_gets_the_first_outcome),
        cmocka_unit_test(test_what_is_forgotten_is_refused),
        cmocka_unit_test(test_commands_in_commands_are_refused),
        cmocka_unit_test(test_nothing_is_applied_above_the_level),
        cmocka_unit_test(test_a_process_that_is_too_old_ends),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
