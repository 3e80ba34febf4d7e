/* bench_agents [NODES [MODELS [SECONDS [KEYS]]]]: what so many agents cost the coordinator that leads them.
 *
 * Three coordinators are started as processes, in a folder of their own. This process is all agents: a connection with a key of
 * its own for each, a heartbeat every 100 ms, and engines that are ready as soon as they are assigned; and the operator, who
 * adds the models, of five replicas each. When all are ready, the leader's processor time is taken over some seconds. A new
 * term within them would mean that it came late to its own heartbeats.
 *
 * The folder KEYS gets the keys of a router and of another operator, and members.json, as console.py needs them. Removing
 * that file ends the run. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "net/proc.h"
#include "proto/levels.h"
#include "proto/proto.h"
#include "tests/bench/trio.h"

enum {
    ENGINES_MAX = 64,
    REPLICAS = 5,
    BEAT_MS = 100,
    SLICES = 20, /* agents beat one after the other, not all at once */
    QUEUE_MAX = 256,
    PATIENCE_S = 80
};

struct client {
    struct fleet *fleet;
    struct bus_identity keys;
    struct bus_client *channel;
    size_t coordinator; /* that it speaks to */
};

struct engine {
    char replica[129];
    uint64_t epoch, stage;
};

struct agent {
    struct client client;
    char name[32];
    uint64_t sequence, incarnation, index;
    struct engine engines[ENGINES_MAX];
    size_t engines_count;
};

struct fleet {
    struct loop loop;
    struct bus *bus;
    struct trio trio;
    struct agent *agents;
    struct client operator;
    unsigned nodes, models, seconds, proposed, slice;
    struct loop_timer beat, look;
    uint64_t begun_us, measured_us, cpu_us, term, up, ready, answers;
    size_t leader;
    struct buf frame;
    char *lent_members; /* in KEYS; NULL: none */
};

static void send_message(struct client *client, enum proto_opcode opcode, const void *message)
{
    struct buf *frame = &client->fleet->frame;
    struct error error;
    frame->length = 0;
    CHECK(proto_encode(frame, opcode, message, &error) == STATUS_OK);
    (void)(bus_client_send(client->channel, buf_bytes(frame)) == STATUS_OK); /* the next one comes soon */
}

static void dial(struct client *client, void *context, void (*received)(void *context, struct bytes frame))
{
    const struct member *to = trio_member(&client->fleet->trio, client->coordinator);
    struct bus_client_config config = {.endpoint = to->endpoint,
                                       .identity = &client->keys,
                                       .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                       .queue_max = QUEUE_MAX,
                                       .context = context,
                                       .received = received};
    struct error error;
    memcpy(config.server_key, to->public_key, CURVE_KEY_BYTES);
    if (client->channel != NULL) {
        bus_client_close(client->channel);
    }
    CHECK(bus_dial(client->fleet->bus, &config, &client->channel, &error) == STATUS_OK);
}

/* Goes to the leader. True: it has to ask again there. */
static bool is_sent_on(struct client *client, const struct proto_message *message)
{
    if (message->opcode != PROTO_NOT_LEADER) {
        return false;
    }
    for (size_t i = 0; i < TRIO; i++) {
        if (bytes_equal(message->any.not_leader.leader, bytes_of_text(trio_names[i])) && i != client->coordinator) {
            client->coordinator = i;
            return true;
        }
    }
    return false;
}

/* ---- agents ------------------------------------------------------------------------------------------------------ */

static void take_assign(struct agent *agent, const struct proto_assign *assign)
{
    agent->incarnation = assign->incarnation;
    agent->index = assign->index;
    agent->engines_count = 0;
    for (size_t i = 0; i < assign->assignments_count && i < ENGINES_MAX; i++) {
        const struct proto_assignment *from = &assign->assignments[i];
        struct engine *engine = &agent->engines[agent->engines_count++];
        snprintf(engine->replica, sizeof(engine->replica), "%.*s", (int)from->replica.length,
                 (const char *)from->replica.data);
        engine->epoch = from->epoch;
        engine->stage = from->stage;
    }
}

static void agent_received(void *context, struct bytes frame)
{
    struct agent *agent = context;
    struct arena arena;
    struct proto_message message;
    struct error error;
    arena_init(&arena, 64 << 20);
    agent->client.fleet->answers++;
    if (proto_decode(frame, &arena, &message, &error) == STATUS_OK) {
        if (message.opcode == PROTO_ASSIGN) {
            take_assign(agent, &message.any.assign);
        } else if (is_sent_on(&agent->client, &message)) {
            dial(&agent->client, agent, agent_received);
        }
    }
    arena_free(&arena);
}

static void beat(struct agent *agent)
{
    struct proto_engine_report engines[ENGINES_MAX];
    /* Nothing listens there, so a real router would dial all the time. */
    const char *endpoint = agent->client.fleet->lent_members == NULL ? "tcp://127.0.0.1:7500" : "";
    const struct proto_heartbeat heartbeat = {.node = bytes_of_text(agent->name),
                                              .incarnation = 1,
                                              .sequence = ++agent->sequence,
                                              .host = BYTES_LITERAL("127.0.0.1"),
                                              .inventory = {.cores = 64,
                                                            .memory_bytes = 512ull << 30,
                                                            .memory_free_bytes = 300ull << 30,
                                                            .cpu = BYTES_LITERAL("AMD EPYC 9654 96-Core Processor"),
                                                            .cpu_path = BYTES_LITERAL("avx512"),
                                                            .version = BYTES_LITERAL("0.1.0"),
                                                            .models_free_bytes = 1ull << 40},
                                              .assign_index = agent->index,
                                              .assign_incarnation = agent->incarnation,
                                              .level = PROTO_LEVEL,
                                              .engines = engines,
                                              .engines_count = agent->engines_count};
    for (size_t i = 0; i < agent->engines_count; i++) {
        engines[i] = (struct proto_engine_report){.replica = bytes_of_text(agent->engines[i].replica),
                                                  .epoch = agent->engines[i].epoch,
                                                  .stage = agent->engines[i].stage,
                                                  .incarnation = 7,
                                                  .state = PROTO_ENGINE_READY,
                                                  .pid = 1000,
                                                  .endpoint = bytes_of_text(endpoint),
                                                  .context_tokens = 8192,
                                                  .pool_tokens = 100000,
                                                  .running = agent->sequence % 32,
                                                  .blocks_total = 6250,
                                                  .blocks_used = agent->sequence % 6000,
                                                  .tokens_per_s = 1000,
                                                  .needs_bytes = 40ull << 30,
                                                  .kernels = BYTES_LITERAL("avx512")};
    }
    send_message(&agent->client, PROTO_HEARTBEAT, &heartbeat);
}

static void beat_due(struct loop_timer *timer)
{
    struct fleet *fleet = timer->context;
    for (unsigned i = fleet->slice; i < fleet->nodes; i += SLICES) {
        beat(&fleet->agents[i]);
    }
    fleet->slice = (fleet->slice + 1) % SLICES;
}

/* ---- the operator ------------------------------------------------------------------------------------------------ */

static void add_model(struct fleet *fleet)
{
    char name[32];
    struct buf command;
    struct error error;
    buf_init(&command, 1 << 20);
    snprintf(name, sizeof(name), "model-%03u", fleet->proposed);
    const struct proto_cmd_model_put put = {.model = {.name = bytes_of_text(name),
                                                      .path = BYTES_LITERAL("/srv/model"),
                                                      .replicas = REPLICAS,
                                                      .memory_bytes = 40ull << 30}};
    CHECK(proto_encode(&command, PROTO_CMD_MODEL_PUT, &put, &error) == STATUS_OK);
    const struct proto_propose propose = {
        .level = PROTO_LEVEL, .client = 1, .sequence = fleet->proposed + 1, .command = buf_bytes(&command)};
    send_message(&fleet->operator, PROTO_PROPOSE, &propose);
    buf_free(&command);
}

static void take_status(struct fleet *fleet, const struct proto_status *status)
{
    fleet->up = fleet->ready = 0;
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        fleet->up += bytes_equal(row->role, BYTES_LITERAL("node")) && bytes_equal(row->state, BYTES_LITERAL("up"));
        fleet->ready +=
            bytes_equal(row->role, BYTES_LITERAL("replica")) && bytes_equal(row->state, BYTES_LITERAL("ready"));
    }
    const uint64_t now_us = clock_mono_us(), cpu_us = proc_cpu_us(fleet->trio.procs[fleet->operator.coordinator].pid);
    if (fleet->measured_us == 0 && fleet->up == fleet->nodes && fleet->proposed < fleet->models) {
        add_model(fleet);
    } else if (fleet->measured_us == 0 && fleet->up == fleet->nodes &&
               fleet->ready == (uint64_t)fleet->models * REPLICAS) {
        printf("%u agents, %llu replicas ready after %.1f s\n", fleet->nodes, (unsigned long long)fleet->ready,
               (double)(now_us - fleet->begun_us) / 1e6);
        (void)fflush(stdout);
        fleet->measured_us = now_us;
        fleet->cpu_us = cpu_us;
        fleet->answers = 0;
        fleet->term = status->term;
        fleet->leader = fleet->operator.coordinator;
    } else if (fleet->measured_us != 0 && now_us - fleet->measured_us >= fleet->seconds * 1000000ull) {
        const double cores = (double)(cpu_us - fleet->cpu_us) / (double)(now_us - fleet->measured_us);
        const bool same = fleet->leader == fleet->operator.coordinator && fleet->term == status->term;
        printf(
            "leader: %.2f cores over %u s, %s; %llu nodes up, %llu replicas ready, %.0f heartbeats a second answered\n",
            cores, fleet->seconds, same ? "no election" : "ANOTHER TERM", (unsigned long long)fleet->up,
            (unsigned long long)fleet->ready, (double)fleet->answers * 1e6 / (double)(now_us - fleet->measured_us));
        loop_stop(&fleet->loop);
    }
}

static void operator_received(void *context, struct bytes frame)
{
    struct fleet *fleet = context;
    struct arena arena;
    struct proto_message message;
    struct error error;
    arena_init(&arena, 64 << 20);
    if (proto_decode(frame, &arena, &message, &error) == STATUS_OK) {
        if (message.opcode == PROTO_STATUS) {
            take_status(fleet, &message.any.status);
        } else if (message.opcode == PROTO_OUTCOME && bytes_equal(message.any.outcome.status, BYTES_LITERAL("ok")) &&
                   ++fleet->proposed < fleet->models) {
            add_model(fleet);
        } else if (is_sent_on(&fleet->operator, & message)) {
            dial(&fleet->operator, fleet, operator_received);
        }
    }
    arena_free(&arena);
}

static void look_due(struct loop_timer *timer)
{
    struct fleet *fleet = timer->context;
    const struct proto_status_ask ask = {.request = 1};
    if (clock_mono_us() - fleet->begun_us > (PATIENCE_S + fleet->seconds) * 1000000ull) {
        printf("given up: %llu nodes up, %u models told, %llu replicas ready\n", (unsigned long long)fleet->up,
               fleet->proposed, (unsigned long long)fleet->ready);
        loop_stop(&fleet->loop);
    }
    if (fleet->lent_members != NULL && !file_exists(fleet->lent_members)) {
        loop_stop(&fleet->loop);
    }
    send_message(&fleet->operator, PROTO_STATUS_ASK, &ask);
}

/* ---- the cluster ------------------------------------------------------------------------------------------------- */

static void make_client(struct fleet *fleet, struct client *client, enum member_role role, const char *name)
{
    *client = (struct client){.fleet = fleet};
    crypto_curve_keypair(client->keys.public_key, client->keys.secret_key);
    members_add(&fleet->trio.members, role, bytes_of_text(name), bytes_of(client->keys.public_key, CURVE_KEY_BYTES));
}

static void lend_key(struct fleet *fleet, const char *folder, enum member_role role, const char *name)
{
    struct identity identity;
    struct error error;
    char path[TRIO_PATH_BYTES];
    snprintf(path, sizeof(path), "%s/%s.key", folder, name);
    CHECK(identity_create(path, name, &identity, &error) == STATUS_OK);
    members_add(&fleet->trio.members, role, bytes_of_text(name), bytes_of(identity.keys.public_key, CURVE_KEY_BYTES));
}

static void coordinator_exited(struct proc *proc, int exit_status, int signal_number)
{
    struct fleet *fleet = proc->context;
    printf("a coordinator ended: status %d, signal %d\n", exit_status, signal_number);
    loop_stop(&fleet->loop);
}

int main(int argc, char **argv)
{
    static struct fleet fleet;
    struct error error;
    struct bus_identity unused = {0};
    fleet.nodes = argc > 1 ? (unsigned)strtoul(argv[1], NULL, 10) : 1000;
    fleet.models = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : 200;
    fleet.seconds = argc > 3 ? (unsigned)strtoul(argv[3], NULL, 10) : 10;
    log_init(LOG_ERROR, "bench");
    (void)file_raise_open_max();
    CHECK(crypto_init() == STATUS_OK);
    CHECK(loop_init(&fleet.loop, &error) == STATUS_OK);
    crypto_curve_keypair(unused.public_key, unused.secret_key);
    CHECK(bus_open(&fleet.loop, &unused, &fleet.bus, &error) == STATUS_OK);
    buf_init(&fleet.frame, PROTO_FRAME_BYTES_MAX);
    trio_make(&fleet.trio, &fleet.loop, &fleet, coordinator_exited);
    fleet.agents = mem_new_array(struct agent, fleet.nodes);
    for (unsigned i = 0; i < fleet.nodes; i++) {
        snprintf(fleet.agents[i].name, sizeof(fleet.agents[i].name), "node-%04u", i);
        make_client(&fleet, &fleet.agents[i].client, MEMBER_NODE, fleet.agents[i].name);
    }
    make_client(&fleet, &fleet.operator, MEMBER_OPERATOR, "op");
    if (argc > 4) {
        lend_key(&fleet, argv[4], MEMBER_ROUTER, "r1");
        lend_key(&fleet, argv[4], MEMBER_OPERATOR, "operator");
        fleet.lent_members = file_join(argv[4], "members.json");
        CHECK(members_write(fleet.lent_members, &fleet.trio.members, &error) == STATUS_OK);
    }
    trio_start_all(&fleet.trio);
    fleet.begun_us = clock_mono_us();
    for (unsigned i = 0; i < fleet.nodes; i++) {
        dial(&fleet.agents[i].client, &fleet.agents[i], agent_received);
    }
    dial(&fleet.operator, & fleet, operator_received);
    loop_timer_init(&fleet.loop, &fleet.beat, &fleet, beat_due);
    loop_timer_init(&fleet.loop, &fleet.look, &fleet, look_due);
    loop_timer_start(&fleet.beat, BEAT_MS / SLICES, BEAT_MS / SLICES);
    loop_timer_start(&fleet.look, 500, 1000);
    loop_run(&fleet.loop);
    trio_end(&fleet.trio);
    return 0;
}
