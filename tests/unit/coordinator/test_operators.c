/* An operator's commands under a kill or a pause of the leader each: whatever happens, the state is what a plain model of it
 * says, every outcome is the one that the model expects, and copies that arrive late change nothing. The operator asks
 * again after silence, as `shoal` does, so that the log has many commands twice. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/log.h"
#include "coordinator/state/fsm.h"
#include "proto/levels.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/consensus/cluster.h"

enum { ROUNDS = 50, NODES = 3, NAMES = 4, OUTCOMES = 1024, COPIES = 16, ASKS_MAX = 1 << 14, ANSWER_MS_MAX = 60000 };

/* ---- the voters' state machines ---------------------------------------------------------------------------------- */

struct machine {
    struct fsm fsm;
    struct fsm_outcome outcomes[OUTCOMES]; /* by index */
};

static struct machine machines[NODES];

static struct machine *machine_of(const struct cluster_node *node)
{
    return &machines[node->id - 1];
}

static void begin(struct cluster_node *node)
{
    fsm_free(&machine_of(node)->fsm);
    fsm_init(&machine_of(node)->fsm);
}

static void apply(struct cluster_node *node, uint64_t index, struct bytes command)
{
    struct machine *machine = machine_of(node);
    fsm_apply(&machine->fsm, index, command, &machine->outcomes[index % OUTCOMES]);
}

static enum status snapshot(struct cluster_node *node, struct buf *out)
{
    struct error error;
    return fsm_snapshot(&machine_of(node)->fsm, out, &error);
}

static enum status restore(struct cluster_node *node, struct bytes bytes)
{
    struct error error;
    return fsm_restore(&machine_of(node)->fsm, bytes, &error);
}

static const struct cluster_machine machine = {begin, apply, snapshot, restore};

/* ---- the plain model --------------------------------------------------------------------------------------------- */

/* Names are numbers; 0 says that nothing of that name is there. */
struct plain {
    bool tenants[NAMES];
    int keys[NAMES];     /* 1 + the tenant */
    int replicas[NAMES]; /* that the model of that name wants */
};

enum wish { ADD_TENANT, REMOVE_TENANT, ADD_KEY, REVOKE_KEY, ADD_MODEL, REMOVE_MODEL, GROW_MODEL, WISHES };

struct command {
    enum wish wish;
    int name, tenant;
};

static enum status expect(struct plain *plain, const struct command *command)
{
    const int name = command->name;
    switch (command->wish) {
    case ADD_TENANT:
        if (plain->tenants[name]) {
            return STATUS_EXISTS;
        }
        plain->tenants[name] = true;
        return STATUS_OK;
    case REMOVE_TENANT:
        if (!plain->tenants[name]) {
            return STATUS_NOT_FOUND;
        }
        plain->tenants[name] = false;
        for (int i = 0; i < NAMES; i++) {
            plain->keys[i] = plain->keys[i] == 1 + name ? 0 : plain->keys[i];
        }
        return STATUS_OK;
    case ADD_KEY:
        if (!plain->tenants[command->tenant]) {
            return STATUS_NOT_FOUND;
        }
        if (plain->keys[name] != 0) {
            return STATUS_EXISTS;
        }
        plain->keys[name] = 1 + command->tenant;
        return STATUS_OK;
    case REVOKE_KEY:
        if (plain->keys[name] == 0) {
            return STATUS_NOT_FOUND;
        }
        plain->keys[name] = 0;
        return STATUS_OK;
    case ADD_MODEL:
        if (plain->replicas[name] != 0) {
            return STATUS_EXISTS;
        }
        plain->replicas[name] = 1;
        return STATUS_OK;
    case REMOVE_MODEL:
        if (plain->replicas[name] == 0) {
            return STATUS_NOT_FOUND;
        }
        plain->replicas[name] = 0;
        return STATUS_OK;
    case GROW_MODEL:
        if (plain->replicas[name] == 0) {
            return STATUS_CONFLICT;
        }
        plain->replicas[name]++;
        return STATUS_OK;
    case WISHES:
        break;
    }
    UNREACHABLE();
}

static const char *const names[NAMES] = {"a", "b", "c", "d"};

/* A new hash each time, since a revoked one is refused. Its first bytes, and thus the id, follow from the name. */
static struct bytes hash_of(int name)
{
    static uint64_t drawn;
    static uint8_t hashes[NAMES][32];
    memset(hashes[name], 0x11 * (name + 1), 32);
    store_u64le(hashes[name] + 24, ++drawn);
    return bytes_of(hashes[name], 32);
}

static const char *const ids[NAMES] = {"111111111111", "222222222222", "333333333333", "444444444444"};

static void assert_state(const struct fsm *fsm, const struct plain *plain, uint64_t seed, unsigned round)
{
    for (int i = 0; i < NAMES; i++) {
        const struct fsm_model *model = fsm_model(fsm, names[i]);
        const int replicas = model != NULL ? (int)model->spec->replicas : 0;
        const struct fsm_key *found = fsm_keys_of_id(&fsm->keys, ids[i], 0);
        const int key = found != NULL ? 1 + (found->tenant[0] - 'a') : 0;
        if (plain->tenants[i] != (fsm_tenant(fsm, names[i]) != NULL) || plain->keys[i] != key ||
            plain->replicas[i] != replicas) {
            fail_msg("seed %llu, round %u: the state is not what the commands make of it at %s",
                     (unsigned long long)seed, round, names[i]);
        }
    }
}

/* ---- the operator ------------------------------------------------------------------------------------------------ */

struct client;

struct ask {
    struct replog_propose propose;
    struct client *client;
    const struct machine *machine; /* of whoever was asked */
    uint64_t sequence;
};

struct client {
    struct cluster cluster;
    struct plain plain;
    uint64_t sequence;
    struct buf frames[COPIES]; /* the last commands, by sequence */
    struct ask asks[ASKS_MAX];
    size_t asks_count;
    bool is_answered, is_lost;
    struct fsm_outcome outcome;
};

static void answered(struct replog_propose *propose, enum status status, uint64_t index)
{
    struct ask *ask = CONTAINER_OF(propose, struct ask, propose);
    struct client *client = ask->client;
    if (ask->sequence != client->sequence || client->is_answered) {
        return;
    }
    client->is_lost = status != STATUS_OK;
    client->is_answered = status == STATUS_OK;
    if (status == STATUS_OK) {
        client->outcome = ask->machine->outcomes[index % OUTCOMES];
    }
}

/* Nothing happens where nobody leads. */
static void ask_leader(struct client *client, uint64_t sequence)
{
    struct cluster_node *leader = cluster_leader(&client->cluster);
    const struct bytes frame = buf_bytes(&client->frames[sequence % COPIES]);
    if (leader == NULL || frame.length == 0) {
        return;
    }
    CHECK(client->asks_count < ASKS_MAX);
    struct ask *ask = &client->asks[client->asks_count++];
    *ask = (struct ask){{.done = answered}, client, machine_of(leader), sequence};
    (void)!replog_propose(leader->replog, &ask->propose, frame); /* refused: asked again in a moment */
}

static void encode_wish(const struct command *command, const struct fsm *fsm, struct buf *out)
{
    static const uint8_t secret[32];
    struct error error;
    const struct bytes name = bytes_of_text(names[command->name]);
    const struct proto_cmd_tenant_put tenant = {.tenant = {.name = name, .secret = bytes_of(secret, 32)},
                                                .is_new = true};
    const struct proto_cmd_tenant_remove no_tenant = {.name = name};
    const struct proto_cmd_key_put key = {
        .key = {.hash = hash_of(command->name), .tenant = bytes_of_text(names[command->tenant])}, .is_new = true};
    const struct proto_cmd_key_revoke no_key = {.id = bytes_of_text(ids[command->name])};
    struct proto_cmd_model_put model = {.model = {.name = name, .path = name, .replicas = 1}, .is_new = true};
    const struct proto_cmd_model_remove no_model = {.name = name};
    const struct fsm_model *known = fsm_model(fsm, names[command->name]);
    if (command->wish == GROW_MODEL) {
        model.is_new = false;
        model.expected_index = known != NULL ? known->spec->changed_index : 1;
        model.model.replicas = known != NULL ? known->spec->replicas + 1 : 1;
    }
    const struct {
        enum proto_opcode opcode;
        const void *message;
    } wishes[WISHES] = {{PROTO_CMD_TENANT_PUT, &tenant}, {PROTO_CMD_TENANT_REMOVE, &no_tenant},
                        {PROTO_CMD_KEY_PUT, &key},       {PROTO_CMD_KEY_REVOKE, &no_key},
                        {PROTO_CMD_MODEL_PUT, &model},   {PROTO_CMD_MODEL_REMOVE, &no_model},
                        {PROTO_CMD_MODEL_PUT, &model}};
    assert_int_equal(proto_encode(out, wishes[command->wish].opcode, wishes[command->wish].message, &error), STATUS_OK);
}

/* NULL: nobody leads, or only one that others have left behind and that has not heard of it: its state is an old one. */
static struct cluster_node *present_leader(struct client *client)
{
    struct cluster_node *leader = cluster_leader(&client->cluster);
    for (size_t i = 0; leader != NULL && i < NODES; i++) {
        const struct cluster_node *node = &client->cluster.nodes[i];
        if (node->replog != NULL && replog_term(node->replog) > replog_term(leader->replog)) {
            leader = NULL;
        }
    }
    return leader;
}

static struct cluster_node *wait_for_leader(struct client *client)
{
    for (unsigned ms = 0; ms < ANSWER_MS_MAX && present_leader(client) == NULL; ms++) {
        cluster_step(&client->cluster);
    }
    assert_non_null(present_leader(client));
    return present_leader(client);
}

/* Makes the next command's frame, as a leader wraps it. */
static void prepare(struct client *client, const struct command *command)
{
    struct buf inner;
    struct error error;
    const struct fsm *fsm = &machine_of(wait_for_leader(client))->fsm;
    struct buf *frame = &client->frames[++client->sequence % COPIES];
    buf_init(&inner, 1 << 16);
    encode_wish(command, fsm, &inner);
    const struct proto_cmd_once once = {
        .client = 1, .sequence = client->sequence, .seen_index = fsm->index, .command = buf_bytes(&inner)};
    buf_clear(frame);
    assert_int_equal(proto_encode(frame, PROTO_CMD_ONCE, &once, &error), STATUS_OK);
    buf_free(&inner);
    client->is_answered = client->is_lost = false;
}

/* The leader dies or hears nobody for a while. */
struct fault {
    struct cluster_node *node;
    unsigned from_ms, to_ms;
    bool kills;
};

static void disturb(struct client *client, const struct fault *fault, unsigned ms)
{
    const unsigned position = (unsigned)fault->node->id - 1;
    if (ms == fault->from_ms && fault->kills) {
        cluster_crash(&client->cluster, position);
    } else if (ms == fault->from_ms) {
        fault->node->cut_off = true;
    }
    if (ms == fault->to_ms) {
        fault->node->cut_off = false;
        cluster_restart(&client->cluster, position);
    }
}

static void play_round(struct client *client, unsigned round)
{
    struct rng *rng = &client->cluster.rng;
    const struct command command = {.wish = (enum wish)rng_below(rng, WISHES),
                                    .name = (int)rng_below(rng, NAMES),
                                    .tenant = (int)rng_below(rng, NAMES)};
    prepare(client, &command);
    struct fault fault = {.node = wait_for_leader(client), .from_ms = (unsigned)rng_below(rng, 20)};
    fault.to_ms = fault.from_ms + 1 + (unsigned)rng_below(rng, 900);
    fault.kills = rng_below(rng, 2) == 0;
    for (unsigned ms = 0; !client->is_answered || ms <= fault.to_ms; ms++) {
        if (ms > ANSWER_MS_MAX) {
            fail_msg("seed %llu, round %u: no answer", (unsigned long long)client->cluster.seed, round);
        }
        if (!client->is_answered && (ms % 100 == 0 || client->is_lost)) {
            client->is_lost = false;
            ask_leader(client, client->sequence);
        }
        if (rng_below(rng, 200) == 0) { /* a copy that was long on its way */
            ask_leader(client, client->sequence - rng_below(rng, COPIES));
        }
        disturb(client, &fault, ms);
        cluster_step(&client->cluster);
    }
    const enum status expected = expect(&client->plain, &command);
    if (client->outcome.status != expected) {
        fail_msg("seed %llu, round %u: %s instead of %s for wish %d: %s", (unsigned long long)client->cluster.seed,
                 round, status_name(client->outcome.status), status_name(expected), (int)command.wish,
                 client->outcome.detail);
    }
    assert_state(&machine_of(wait_for_leader(client))->fsm, &client->plain, client->cluster.seed, round);
}

/* The memory of the voter that is behind breaks; it takes another one's state, which may be ahead of its own log. */
static void break_and_heal(void)
{
    struct fsm *broken = &machines[0].fsm, *sound = &machines[1].fsm;
    for (size_t i = 0; i < NODES; i++) {
        broken = machines[i].fsm.index < broken->index ? &machines[i].fsm : broken;
        sound = machines[i].fsm.index > sound->index ? &machines[i].fsm : sound;
    }
    struct buf bytes;
    struct error error;
    fsm_free(broken);
    fsm_init(broken);
    buf_init(&bytes, 16 << 20);
    assert_int_equal(fsm_snapshot(sound, &bytes, &error), STATUS_OK);
    assert_int_equal(fsm_restore(broken, buf_bytes(&bytes), &error), STATUS_OK);
    buf_free(&bytes);
}

static void raise_level(struct client *client)
{
    struct error error;
    const struct proto_cmd_level command = {.level = PROTO_LEVEL};
    (void)wait_for_leader(client);
    assert_int_equal(proto_encode(&client->frames[0], PROTO_CMD_LEVEL, &command, &error), STATUS_OK);
    for (unsigned ms = 0; ms < ANSWER_MS_MAX && !client->is_answered; ms++) {
        if (ms % 1000 == 0) {
            ask_leader(client, 0);
        }
        cluster_step(&client->cluster);
    }
    assert_true(client->is_answered);
}

static bool states_agree(void)
{
    uint8_t hashes[NODES][32];
    for (size_t i = 0; i < NODES; i++) {
        fsm_hash(&machines[i].fsm, hashes[i]);
    }
    return memcmp(hashes[0], hashes[1], 32) == 0 && memcmp(hashes[0], hashes[2], 32) == 0;
}

static void test_commands_are_applied_once(void **state)
{
    (void)state;
    static struct client client;
    FOR_EACH_SEED (seed, 1, 4) {
        memset(&client, 0, sizeof(client));
        for (size_t i = 0; i < COPIES; i++) {
            buf_init(&client.frames[i], 1 << 17);
        }
        cluster_start_with(&client.cluster, seed, NODES, &machine);
        raise_level(&client);
        for (unsigned round = 0; round < ROUNDS; round++) {
            play_round(&client, round);
            if (round % 10 == 9) {
                break_and_heal();
            }
        }
        for (unsigned ms = 0; ms < ANSWER_MS_MAX && !states_agree(); ms += 10) {
            cluster_run(&client.cluster, 10);
        }
        assert_true(states_agree());
        assert_state(&machines[0].fsm, &client.plain, seed, ROUNDS);
        cluster_stop(&client.cluster);
        for (size_t i = 0; i < COPIES; i++) {
            buf_free(&client.frames[i]);
        }
    }
    for (size_t i = 0; i < NODES; i++) {
        fsm_free(&machines[i].fsm);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_commands_are_applied_once),
    };
    log_init(LOG_ERROR, "test");
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
