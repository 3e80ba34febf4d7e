/* net: what net/loop, net/bus and the clocks are for simulated hosts. Defined here, none of the real ones is linked.
 *
 * A connection delivers frames in order, or loses them. Whoever does not ask to be told of new connections gets no such promise:
 * its frames may come late, out of order and twice, as the messages of the replicated log must bear it. */
#include "net/bus/bus.h"

#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "coordinator/consensus/rpc.h"
#include "net/background.h"
#include "net/child.h"
#include "net/http/scrape.h"
#include "net/loop.h"
#include "net/service.h"
#include "tests/sim/world.h"

enum {
    CLIENTS_MAX = 1 << 14, /* of all lives */
    CONNECT_US = 1000,
    REDIAL_US = 50000,
    HOP_US = 100,
    EPOCH_BITS = 32
};

static const uint64_t wall_start_us = UINT64_C(1800000000) * 1000000; /* in the middle of an hour */

/* ---- clocks and the loop ----------------------------------------------------------------------------------------- */

uint64_t clock_mono_us(void)
{
    return world.now_us;
}

uint64_t clock_mono_ns(void)
{
    return world.now_us * 1000;
}

uint64_t clock_wall_us(void)
{
    return wall_start_us + world.now_us + (uint64_t)(world.current != NULL ? world.current->wall_ahead_us : 0);
}

uint64_t loop_now_us(struct loop *loop)
{
    (void)loop;
    return world.now_us;
}

enum status loop_init(struct loop *loop, struct error *error)
{
    (void)loop;
    (void)error;
    return STATUS_OK;
}

void loop_run(struct loop *loop)
{
    (void)loop;
}

void loop_stop(struct loop *loop)
{
    (void)loop;
}

void loop_close(struct loop *loop)
{
    (void)loop;
}

void loop_timer_init(struct loop *loop, struct loop_timer *timer, void *context, void (*fire)(struct loop_timer *))
{
    (void)loop;
    timer->context = context;
    timer->fire = fire;
}

/* Payload: which start of the timer it belongs to. */
static void timer_due(void *subject, void *payload)
{
    struct loop_timer *timer = subject;
    const uint64_t start = *(const uint64_t *)payload;
    if (timer->uv.start_id != start) {
        return;
    }
    timer->fire(timer);
    if (timer->uv.repeat > 0 && timer->uv.start_id == start) {
        world_after(world.current, timer->uv.repeat * 1000, timer_due, timer, mem_dup(&start, sizeof(start)));
    }
}

void loop_timer_start(struct loop_timer *timer, uint64_t after_ms, uint64_t every_ms)
{
    static uint64_t starts;
    timer->uv.start_id = ++starts;
    timer->uv.repeat = every_ms;
    world_after(world.current, after_ms * 1000 + world_below(1000), timer_due, timer, mem_dup(&starts, sizeof(starts)));
}

void loop_timer_stop(struct loop_timer *timer)
{
    timer->uv.start_id = 0;
}

void loop_timer_close(struct loop_timer *timer)
{
    timer->uv.start_id = 0;
}

/* A coordinator polls its log's writer only. */
enum status loop_poll_init(struct loop *loop, struct loop_poll *poll, int fd, void *context,
                           void (*readable)(struct loop_poll *), struct error *error)
{
    (void)loop;
    (void)fd;
    (void)error;
    poll->context = context;
    poll->readable = readable;
    world.current->disk_poll = poll;
    return STATUS_OK;
}

void loop_poll_close(struct loop_poll *poll)
{
    (void)poll;
}

/* Only issuers need a thread, and these clusters have none. */
struct background *background_open(const struct background_config *config)
{
    (void)config;
    UNREACHABLE();
}

void background_add(struct background *background, struct list *job)
{
    (void)background;
    (void)job;
    UNREACHABLE();
}

void background_close(struct background *background)
{
    (void)background;
    UNREACHABLE();
}

void loop_signals_init(struct loop *loop, struct loop_signals *signals, void *context,
                       void (*stop)(struct loop_signals *, int number))
{
    (void)loop;
    (void)signals;
    (void)context;
    (void)stop;
}

void loop_signals_close(struct loop_signals *signals)
{
    (void)signals;
}

/* ---- who listens to the program besides -------------------------------------------------------------------------- */

void service_open(struct service *service, struct loop *loop, const struct service_origin *origin)
{
    (void)service;
    (void)loop;
    (void)origin;
}

void service_tell(struct service *service, bool ready, const char *format, ...)
{
    (void)service;
    (void)ready;
    (void)format;
}

void service_stopping(struct service *service)
{
    (void)service;
}

void service_close(struct service *service)
{
    (void)service;
}

struct scrape *scrape_open(struct loop *loop, const struct scrape_config *config)
{
    (void)loop;
    (void)config;
    return NULL;
}

void scrape_close(struct scrape *scrape)
{
    (void)scrape;
}

/* ---- children: simulated hosts run no program -------------------------------------------------------------------- */

enum status child_start(struct loop *loop, const struct child_config *config, struct child **out, struct error *error)
{
    (void)loop;
    (void)out;
    return error_set(error, STATUS_UNSUPPORTED, "%s: a simulated host runs no program", config->argv[0]);
}

void child_signal(const struct child *child, int number)
{
    (void)child;
    (void)number;
}

void child_close(struct child *child)
{
    (void)child;
}

/* ---- the bus ----------------------------------------------------------------------------------------------------- */

struct bus {
    struct world_host *host;
};

struct bus_server {
    struct bus_server_config config;
    struct world_host *host;
};

struct bus_client {
    struct bus_client_config config;
    struct world_host *host, *server;
    uint64_t id;
    uint64_t epoch;         /* of its connection; 0: not connected */
    uint64_t arrives_us[2]; /* the last frame there, and back */
};

struct frame {
    struct bus_peer from;
    size_t length;
    uint8_t data[];
};

static struct bus_client *clients[CLIENTS_MAX]; /* by id; NULL: gone */
static uint64_t clients_count, epochs;

static uint64_t channel_of(const struct bus_client *client)
{
    return client->id << EPOCH_BITS | client->epoch;
}

/* Whose connection that is; NULL: it is gone. */
static struct bus_client *client_of(uint64_t channel)
{
    struct bus_client *client = clients[channel >> EPOCH_BITS];
    return client != NULL && client->epoch != 0 && channel_of(client) == channel ? client : NULL;
}

static void arrive_at_server(void *subject, void *payload)
{
    const struct world_host *host = subject;
    const struct frame *frame = payload;
    if (host->server != NULL) {
        host->server->config.received(host->server->config.context, &frame->from, bytes_of(frame->data, frame->length));
    }
}

static void arrive_at_client(void *subject, void *payload)
{
    const struct frame *frame = payload;
    struct bus_client *client = client_of(frame->from.channel);
    (void)subject;
    if (client != NULL) {
        client->config.received(client->config.context, bytes_of(frame->data, frame->length));
    }
}

/* What the decoder allocates stays: schedules run in a process of their own. */
static uint64_t meddled_us(const struct world_host *from, const struct world_host *to, struct bytes data)
{
    struct rpc_incoming incoming;
    struct error error;
    const bool is_of_log = world.meddle != NULL && from->raft != NULL &&
                           rpc_decode(data, from->raft->id, &incoming, &error) == STATUS_OK && !incoming.is_chunk;
    return is_of_log ? world.meddle(from, to, &incoming.message) : 0;
}

/* back: 1 for answers. */
static void transmit(struct bus_client *client, int back, struct bytes data)
{
    struct world_host *from = back ? client->server : client->host, *to = back ? client->host : client->server;
    const bool is_ordered = client->config.connected != NULL;
    if (world.cut[from->number][to->number] || world_chance(world.loss_permille) || !to->is_up) {
        return;
    }
    const uint64_t late_us = meddled_us(from, to, data);
    if (late_us == WORLD_LOST) {
        return;
    }
    struct frame *frame = mem_alloc(sizeof(*frame) + data.length);
    frame->from.channel = channel_of(client);
    memcpy(frame->from.public_key, client->host->key, CURVE_KEY_BYTES);
    frame->length = data.length;
    memcpy(frame->data, data.data, data.length);
    uint64_t at_us = world.now_us + late_us + HOP_US + world_below(world.delay_us_max + 1);
    if (is_ordered) {
        at_us = client->arrives_us[back] = MAX_OF(at_us, client->arrives_us[back]);
    } else if (world_chance(world.doubled_permille)) {
        world_after(to, HOP_US + world_below(4 * (uint64_t)world.delay_us_max + 1),
                    back ? arrive_at_client : arrive_at_server, to, mem_dup(frame, sizeof(*frame) + data.length));
    }
    world_after(to, at_us - world.now_us, back ? arrive_at_client : arrive_at_server, to, frame);
}

/* Payload: the client's id. */
static void connect_client(void *subject, void *payload)
{
    struct bus_client *client = clients[*(const uint64_t *)payload];
    (void)subject;
    if (client == NULL || client->epoch != 0) {
        return;
    }
    const unsigned from = client->host->number, to = client->server->number;
    if (!client->server->is_up || client->server->server == NULL || client->server->paused_until_us > world.now_us ||
        world.cut[from][to] || world.cut[to][from]) {
        world_after(client->host, REDIAL_US, connect_client, NULL, mem_dup(&client->id, sizeof(client->id)));
        return;
    }
    client->epoch = ++epochs;
    if (client->config.connected != NULL) {
        client->config.connected(client->config.context);
    }
}

/* Payload: the channel. */
static void break_client(void *subject, void *payload)
{
    struct bus_client *client = client_of(*(const uint64_t *)payload);
    (void)subject;
    if (client != NULL) {
        client->epoch = 0;
        world_after(client->host, REDIAL_US, connect_client, NULL, mem_dup(&client->id, sizeof(client->id)));
        if (client->config.disconnected != NULL) {
            client->config.disconnected(client->config.context);
        }
    }
}

void net_begin(void)
{
    memset(clients, 0, sizeof(clients));
    clients_count = 0;
}

void net_forget(const struct world_host *host)
{
    for (uint64_t i = 0; i < clients_count; i++) {
        struct bus_client *client = clients[i];
        if (client != NULL && client->host == host) {
            clients[i] = NULL;
        } else if (client != NULL && client->server == host && client->epoch != 0) {
            const uint64_t channel = channel_of(client);
            world_after(client->host, CONNECT_US, break_client, NULL, mem_dup(&channel, sizeof(channel)));
        }
    }
}

enum status bus_open(struct loop *loop, const struct bus_identity *identity, struct bus **out, struct error *error)
{
    (void)loop;
    (void)identity;
    (void)error;
    *out = mem_new(struct bus);
    (*out)->host = world.current;
    return STATUS_OK;
}

void bus_close(struct bus *bus)
{
    (void)bus;
}

/* Only those who belong to the cluster are there. */
void bus_allow(struct bus *bus, const uint8_t public_key[CURVE_KEY_BYTES])
{
    (void)bus;
    (void)public_key;
}

void bus_disallow(struct bus *bus, const uint8_t public_key[CURVE_KEY_BYTES])
{
    memcpy(bus->host->disallowed, public_key, CURVE_KEY_BYTES);
}

const char *bus_refused_key(const struct bus *bus, size_t position)
{
    (void)bus;
    (void)position;
    return NULL;
}

enum status bus_serve(struct bus *bus, const struct bus_server_config *config, struct bus_server **out,
                      struct error *error)
{
    (void)error;
    *out = mem_new(struct bus_server);
    (*out)->config = *config;
    (*out)->host = bus->host;
    bus->host->server = *out;
    return STATUS_OK;
}

const char *bus_server_endpoint(const struct bus_server *server)
{
    return server->host->name;
}

enum status bus_server_send(struct bus_server *server, uint64_t channel, struct bytes frame)
{
    struct bus_client *client = client_of(channel);
    (void)server;
    if (client == NULL) {
        return STATUS_CLOSED;
    }
    transmit(client, 1, frame);
    return STATUS_OK;
}

enum status bus_dial(struct bus *bus, const struct bus_client_config *config, struct bus_client **out,
                     struct error *error)
{
    struct bus_client *client = mem_new(struct bus_client);
    (void)error;
    CHECK(clients_count < CLIENTS_MAX);
    client->config = *config;
    client->host = bus->host;
    client->server = world_host_named(config->endpoint + strlen("tcp://"));
    client->id = clients_count;
    clients[clients_count++] = client;
    world_after(client->host, CONNECT_US, connect_client, NULL, mem_dup(&client->id, sizeof(client->id)));
    *out = client;
    return STATUS_OK;
}

enum status bus_client_send(struct bus_client *client, struct bytes frame)
{
    if (client->epoch == 0) {
        return STATUS_CLOSED;
    }
    transmit(client, 0, frame);
    return STATUS_OK;
}

bool bus_client_connected(const struct bus_client *client)
{
    return client->epoch != 0;
}

void bus_client_close(struct bus_client *client)
{
    clients[client->id] = NULL;
    mem_free(client);
}

bool bus_client_refused(const struct bus_client *client)
{
    (void)client; /* nobody is removed here */
    return false;
}
