/* A whole coordinator whose control loop is stepped by hand, at the worst moment. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/file.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"
#include "tests/unit/coordinator/temp_folder.h"
#include "tests/unit/net/wait.h"

static void write_keys(const struct shell_options *options)
{
    struct identity identity;
    struct error error;
    struct member list[] = {{.role = MEMBER_COORDINATOR, .name = "c1", .endpoint = "tcp://127.0.0.1:0", .raft_id = 1},
                            {.role = MEMBER_OPERATOR, .name = "ann", .public_key = {1}}};
    assert_int_equal(crypto_init(), STATUS_OK);
    assert_int_equal(identity_create(options->identity, "c1", &identity, &error), STATUS_OK);
    memcpy(list[0].public_key, identity.keys.public_key, CURVE_KEY_BYTES);
    for (size_t i = 0; i < COUNT_OF(list); i++)
        crypto_z85_encode(list[i].key_text, list[i].public_key);
    assert_int_equal(members_write(options->members, &(struct members){.list = list, .count = 2}, &error), STATUS_OK);
}

static bool is_idle(const struct shell *shell)
{
    for (size_t i = 0; i < SHELL_PENDING_MAX; i++) {
        if (shell->pending[i].used)
            return false;
    }
    return true;
}

static void settle(struct shell *shell)
{
    WAIT_UNTIL(&shell->loop, shell->fsm.members.count > 0 && is_idle(shell));
}

static struct bytes encode(struct buf *frame, enum proto_opcode opcode, const void *command)
{
    struct error error;
    buf_clear(frame);
    assert_int_equal(proto_encode(frame, opcode, command, &error), STATUS_OK);
    return buf_bytes(frame);
}

/* The same silence lets `node remove --dead` pass and makes the leader mark the node as down. */
static void a_node_that_goes_down_during_its_removal_stays_removed(void **state)
{
    (void)state;
    struct temp_folder folder;
    struct error error;
    struct buf frame;
    temp_folder_make(&folder);
    buf_init(&frame, 1024);
    char *identity = file_join(folder.path, "c1.key"), *members = file_join(folder.path, "members.json");
    const struct shell_options options = {.identity = identity,
                                          .members = members,
                                          .state = folder.path,
                                          .first_start = true,
                                          .election_ms = 300,
                                          .heartbeat_ms = 50,
                                          .down_ms = 500,
                                          .snapshot_entries = 4096};
    struct shell *shell = mem_new(struct shell);
    write_keys(&options);
    if (shell_open(shell, &options, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    settle(shell);
    loop_timer_stop(&shell->control_timer);

    const struct proto_cmd_node joins = {.node = {.name = BYTES_LITERAL("n1"), .state = PROTO_NODE_UP}};
    assert_int_equal(shell_propose_own(shell, encode(&frame, PROTO_CMD_NODE, &joins)), STATUS_OK);
    settle(shell);
    shell->control.leading_since_us = 1; /* and it has never heard the node */
    shell->ticked_us = 0;
    const struct proto_cmd_node_remove dead = {.name = BYTES_LITERAL("n1"), .is_dead = true};
    const struct proto_propose asked = {
        .level = PROTO_LEVEL, .client = 1, .sequence = 1, .command = encode(&frame, PROTO_CMD_NODE_REMOVE, &dead)};
    assert_int_equal(shell_take_proposal(shell, "ann", 0, &asked), STATUS_OK);
    assert_non_null(fsm_node(&shell->fsm, "n1"));
    shell_control_step(shell);
    settle(shell);
    assert_null(fsm_node(&shell->fsm, "n1"));

    shell->control.stepped_us = 0; /* the loop goes on afterwards */
    shell_control_step(shell);
    assert_int_not_equal(shell->control.stepped_us, 0);
    settle(shell);
    shell_close(shell);
    mem_free(shell);
    mem_free(identity);
    mem_free(members);
    buf_free(&frame);
    temp_folder_remove(&folder);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_node_that_goes_down_during_its_removal_stays_removed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
