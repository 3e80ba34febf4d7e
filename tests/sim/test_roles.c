/* Only an operator's key does an operator's work: whole coordinators get each of the operators' messages under the key of a
 * router, of a node and of a join token. On virtual time, "no answer" needs no waiting. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "proto/levels.h"
#include "proto/table.h"
#include "tests/sim/operators.h"
#include "tests/sim/world.h"

enum { ANSWER_US = 50000, FRAME_BYTES_MAX = 1 << 16 };

static const uint8_t router_key[CURVE_KEY_BYTES] = {0xa1}, node_key[CURVE_KEY_BYTES] = {0xa2},
                     token_key[CURVE_KEY_BYTES] = {0xa3}, new_key[CURVE_KEY_BYTES] = {0xa4};
static uint8_t operator_key[CURVE_KEY_BYTES];
static struct world_host *asker, *leader;
static struct bus_client *client;
static unsigned answers;

static void count_answer(void *context, struct bytes frame)
{
    (void)context;
    (void)frame;
    answers++;
}

/* Whether the leader says anything to it. */
static bool is_answered(const uint8_t key[CURVE_KEY_BYTES], enum proto_opcode opcode, const void *message)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, opcode, message, &error), STATUS_OK);
    memcpy(asker->key, key, CURVE_KEY_BYTES);
    answers = 0;
    assert_int_equal(bus_client_send(client, buf_bytes(&frame)), STATUS_OK);
    buf_free(&frame);
    world_run(ANSWER_US);
    return answers > 0;
}

static bool is_proposal_answered(const uint8_t key[CURVE_KEY_BYTES], enum proto_opcode opcode, const void *command)
{
    static uint64_t sequence;
    struct buf frame;
    struct error error;
    buf_init(&frame, FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, opcode, command, &error), STATUS_OK);
    const struct proto_propose propose = {.level = PROTO_LEVEL,
                                          .client = 1000,
                                          .sequence = ++sequence,
                                          .command = buf_bytes(&frame),
                                          .seen_index = leader->shell->fsm.index};
    const bool answered = is_answered(key, PROTO_PROPOSE, &propose);
    buf_free(&frame);
    return answered;
}

static void let_in(enum proto_member_role role, const char *name, const uint8_t key[CURVE_KEY_BYTES])
{
    const struct proto_cmd_member_put put = {
        .member = {.role = role, .name = bytes_of_text(name), .key = bytes_of(key, CURVE_KEY_BYTES)}};
    assert_true(is_proposal_answered(operator_key, PROTO_CMD_MEMBER_PUT, &put));
    assert_non_null(shell_member(leader->shell, key));
}

static int set_up(void **state)
{
    const struct world_without nothing = {0};
    struct bus *bus = NULL;
    struct error error;
    char endpoint[32];
    (void)state;
    world_begin(3, WORLD_ELECTION_MS, &nothing);
    assert_true(operators_begin());
    leader = world_leader();
    asker = world.current = &world.hosts[world.hosts_count - 1];
    memcpy(operator_key, asker->key, sizeof(operator_key));
    snprintf(endpoint, sizeof(endpoint), "tcp://%s", leader->name);
    const struct bus_client_config config = {.endpoint = endpoint, .received = count_answer};
    assert_int_equal(bus_open(NULL, NULL, &bus, &error), STATUS_OK);
    assert_int_equal(bus_dial(bus, &config, &client, &error), STATUS_OK);
    world.current = NULL;
    world_run(ANSWER_US);
    let_in(PROTO_MEMBER_ROUTER, "r1", router_key);
    let_in(PROTO_MEMBER_NODE, "n1", node_key);
    const struct proto_cmd_token_put token = {
        .key = bytes_of(token_key, sizeof(token_key)), .role = PROTO_MEMBER_NODE, .length_s = 3600};
    assert_true(is_proposal_answered(operator_key, PROTO_CMD_TOKEN_PUT, &token));
    assert_non_null(fsm_token_of_key(&leader->shell->fsm, token_key));
    return 0;
}

/* Each message that messages.def has from operators to coordinators, so that a new one is tried as well. */
static void test_only_operators_are_answered(void **state)
{
    static const union proto_any empty;
    unsigned tried = 0;
    (void)state;
    for (unsigned number = 1; number <= UINT8_MAX; number++) {
        const struct proto_table *table = proto_table_of_opcode(number);
        const enum proto_opcode opcode = (enum proto_opcode)number;
        if (table == NULL || table->kind != PROTO_TABLE_MESSAGE || strstr(table->from, "operator") == NULL ||
            strcmp(table->to, "coordinator") != 0) {
            continue;
        }
        print_message("%s\n", table->name); /* which one fails */
        assert_true(is_answered(operator_key, opcode, &empty));
        assert_true(strstr(table->from, "router") != NULL || !is_answered(router_key, opcode, &empty));
        assert_true(strstr(table->from, "agent") != NULL || !is_answered(node_key, opcode, &empty));
        assert_false(is_answered(token_key, opcode, &empty));
        tried++;
    }
    assert_true(tried >= 10);
}

static void test_nobody_else_makes_an_operator(void **state)
{
    const uint8_t *const others[] = {router_key, node_key, token_key};
    const struct proto_cmd_member_put put = {.member = {.role = PROTO_MEMBER_OPERATOR,
                                                        .name = BYTES_LITERAL("alice"),
                                                        .key = bytes_of(new_key, sizeof(new_key))}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        assert_false(is_proposal_answered(others[i], PROTO_CMD_MEMBER_PUT, &put));
        assert_false(is_answered(others[i], PROTO_CMD_MEMBER_PUT, &put)); /* nor the bare command */
        assert_null(shell_member(leader->shell, new_key));
    }
    assert_true(is_proposal_answered(operator_key, PROTO_CMD_MEMBER_PUT, &put));
    assert_non_null(shell_member(leader->shell, new_key));
}

static void test_a_token_is_for_joining_only(void **state)
{
    const struct proto_join join = {
        .request = 1, .name = BYTES_LITERAL("n2"), .key = bytes_of(new_key, sizeof(new_key))};
    const struct proto_view_ask ask = {0};
    (void)state;
    assert_true(is_answered(token_key, PROTO_JOIN, &join));
    const struct member *joined = shell_member(leader->shell, new_key);
    assert_true(joined != NULL && joined->role == MEMBER_NODE);
    memset(leader->disallowed, 0, sizeof(leader->disallowed));
    assert_false(is_answered(token_key, PROTO_VIEW_ASK, &ask));
    assert_memory_equal(leader->disallowed, token_key, sizeof(token_key));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_only_operators_are_answered, set_up),
        cmocka_unit_test_setup(test_nobody_else_makes_an_operator, set_up),
        cmocka_unit_test_setup(test_a_token_is_for_joining_only, set_up),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
