/* A large state is hashed beside the thread that commits, as it was at the agreed index. */
#include <sys/wait.h>

#include "coordinator/shell/hasher.h"
#include "proto/levels.h"
#include "tests/unit/coordinator/commands.h"

static struct fsm fsm;
static struct peers peers;
static struct hasher hasher;

static void apply_next(enum proto_opcode opcode, const void *command)
{
    struct buf frame;
    struct error error;
    struct fsm_outcome outcome;
    buf_init(&frame, 4096);
    assert_int_equal(proto_encode(&frame, opcode, command, &error), STATUS_OK);
    fsm_apply(&fsm, fsm.index + 1, buf_bytes(&frame), &outcome);
    assert_int_equal(outcome.status, STATUS_OK);
    buf_free(&frame);
}

static void add_key(void)
{
    uint8_t hash[32] = {0};
    store_u64le(hash, fsm.index);
    const struct proto_cmd_key_put put = {.key = {.hash = bytes_of(hash, sizeof(hash)), .tenant = BYTES_LITERAL("a")}};
    apply_next(PROTO_CMD_KEY_PUT, &put);
}

/* A state with so many keys, at an index whose hash is due. */
static void begin_with(size_t keys, uint8_t hash[32])
{
    static const uint8_t secret[32];
    const struct proto_cmd_level level = {.level = PROTO_LEVEL, .version = BYTES_LITERAL(PROTO_LEVEL_VERSION)};
    const struct proto_cmd_tenant_put tenant = {
        .tenant = {.name = BYTES_LITERAL("a"), .secret = bytes_of(secret, sizeof(secret))}};
    peers = (struct peers){0};
    fsm_init(&fsm);
    apply_next(PROTO_CMD_LEVEL, &level);
    apply_next(PROTO_CMD_TENANT_PUT, &tenant);
    while (fsm.keys.count < keys) {
        add_key();
    }
    fsm.index = PEERS_HASH_EVERY_MAX;
    fsm_hash(&fsm, hash);
    hasher_applied(&hasher, &peers, &fsm, fsm.index - 1);
}

static struct proto_peer_report told(void)
{
    struct proto_peer_report report = {0};
    peers_fill(&peers, &report);
    return report;
}

static void test_a_small_state_is_hashed_at_once(void **state)
{
    uint8_t hash[32];
    (void)state;
    begin_with(100, hash);
    assert_int_equal(told().hash_index, PEERS_HASH_EVERY_MAX);
    assert_memory_equal(told().hash.data, hash, sizeof(hash));
    fsm_free(&fsm);
}

static void test_a_large_state_goes_on_meanwhile(void **state)
{
    uint8_t hash[32];
    siginfo_t ended;
    (void)state;
    begin_with(5000, hash);
    assert_int_equal(told().hash_index, 0);
    add_key();
    assert_int_equal(waitid(P_PID, (id_t)hasher.freeze.pid, &ended, WEXITED | WNOWAIT), 0);
    hasher_look(&hasher, &peers);
    assert_int_equal(told().hash_index, PEERS_HASH_EVERY_MAX);
    assert_memory_equal(told().hash.data, hash, sizeof(hash));
    fsm_free(&fsm);
}

static void test_a_replaced_state_is_not_told(void **state)
{
    uint8_t hash[32];
    (void)state;
    begin_with(5000, hash);
    hasher_stop(&hasher);
    assert_int_equal(waitpid(-1, NULL, WNOHANG), -1); /* no copy is left */
    hasher_look(&hasher, &peers);
    assert_int_equal(told().hash_index, 0);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_small_state_is_hashed_at_once),
        cmocka_unit_test(test_a_large_state_goes_on_meanwhile),
        cmocka_unit_test(test_a_replaced_state_is_not_told),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
