/* bus_client: the side that dials. Each attempt has sockets of its own, so that nothing meant for a peer that is gone
 * reaches the one that takes its place, and so that no failure of an attempt (ZeroMQ gives up for good after some of
 * them, a refused key for one) outlives it.
 *
 *               handshake succeeded
 *   DIALLING --------------------------> CONNECTED
 *     |  ^                                  |
 *     |  | the wait is over                 | disconnected
 *     |  |                                  |
 *     +->WAITING <--------------------------+
 *   refused, failed, or not done in ATTEMPT_MS
 *
 * bus_client_close leads from everywhere to CLOSED. The wait doubles from WAIT_FIRST_MS to WAIT_MAX_MS and starts anew
 * with every success. While many clients fail, they wait longer and at random, so that together they make about one attempt
 * every ATTEMPT_GAP_MS.
 *
 * ZeroMQ resolves a name in one address family, and is silent if that fails. So until a name has been reached, an attempt
 * that times out is followed by one in the other family. */
#include <netinet/in.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/bus/bus_internal.h"
#include "net/interface.h"

enum {
    ATTEMPT_MS = 4000,
    WAIT_FIRST_MS = 10,
    WAIT_MAX_MS = 250,
    ATTEMPT_GAP_MS = 16,
    WAIT_OF_MANY_MAX_MS = 8000,
    USUAL_FRAME_BYTES = 512, /* a longer frame counts as several against BUS_DRAIN_MAX */
    ENDPOINT_MAX = 256
};

enum client_state { CLIENT_DIALLING, CLIENT_CONNECTED, CLIENT_WAITING, CLIENT_CLOSED };

struct bus_client {
    struct bus *bus;
    struct bus_client_config config;
    enum client_state state;
    struct bus_socket *dealer; /* DIALLING, CONNECTED */
    struct bus_socket *monitor;
    struct loop_timer timer; /* DIALLING: the attempt's end; WAITING: the next one's begin */
    uint64_t wait_ms;
    struct bus_bundle bundle;
    /* Of this connection (bus_internal.h tells of beats): */
    bool said;        /* something, since our last beat */
    bool beats;       /* the server does: its silence means something */
    bool beat_due;    /* one of ours is to be counted when all is read */
    unsigned unheard; /* beats of ours since we heard it */
    bool refused;     /* the last attempt was, for our key */
    bool refused_logged;
    bool by_ipv6, prefers_ipv6, knows_family;
    struct list link; /* in bus->clients */
    char endpoint[ENDPOINT_MAX];
};

struct bus_client *bus_client_of_link(struct list *link)
{
    return LIST_ENTRY(link, struct bus_client, link);
}

/* ---- states -------------------------------------------------------------------------------------------------------
 */

static bool client_drain(void *owner);

static void drop_sockets(struct bus_client *client)
{
    bus_monitor_close(client->dealer, client->monitor);
    bus_socket_close(client->dealer);
    client->monitor = NULL;
    client->dealer = NULL;
    bus_bundle_drop(&client->bundle);
}

static bool is_failing(const struct bus_client *client)
{
    return client->wait_ms > WAIT_FIRST_MS;
}

static uint64_t next_wait_ms(const struct bus_client *client)
{
    const uint64_t shared_ms = MIN_OF(client->bus->failing * ATTEMPT_GAP_MS, (uint64_t)WAIT_OF_MANY_MAX_MS);
    uint16_t chance;
    if (!is_failing(client) || shared_ms <= WAIT_MAX_MS) {
        return client->wait_ms;
    }
    crypto_random(&chance, sizeof(chance));
    return shared_ms / 2 + chance % shared_ms;
}

static void enter_waiting(struct bus_client *client)
{
    drop_sockets(client);
    client->state = CLIENT_WAITING;
    loop_timer_start(&client->timer, next_wait_ms(client), 0);
    client->bus->failing += !is_failing(client);
    client->wait_ms = MIN_OF(2 * client->wait_ms, (uint64_t)WAIT_MAX_MS);
}

static void enter_connected(struct bus_client *client)
{
    loop_timer_stop(&client->timer);
    client->state = CLIENT_CONNECTED;
    client->prefers_ipv6 = client->by_ipv6;
    client->knows_family = true;
    client->bus->failing -= is_failing(client);
    client->wait_ms = WAIT_FIRST_MS;
    client->refused = client->refused_logged = false;
    client->beats = client->bundle.is_on = client->beat_due = false;
    client->unheard = 0;
    client->said = bus_socket_send_note(client->dealer, BUS_NOTE_BEAT, BUS_BEAT_SAYS) == 0; /* so it knows of us */
    if (client->config.connected != NULL) {
        client->config.connected(client->config.context);
    }
}

static enum status open_dealer(struct bus_client *client, struct error *error)
{
    struct bus *bus = client->bus;
    const struct bus_client_config *config = &client->config;
    const struct bus_identity *identity = config->identity != NULL ? config->identity : &bus->identity;
    enum status status = bus_socket_open(bus, ZMQ_DEALER, client, client_drain, &client->dealer, error);
    if (status == STATUS_OK) {
        status = bus_socket_set_limits(client->dealer, config->frame_bytes_max, config->queue_max, error);
    }
    if (status == STATUS_OK) {
        status = bus_socket_set(client->dealer, ZMQ_RECONNECT_IVL, -1, error); /* we do that */
    }
    if (status == STATUS_OK) {
        status = bus_socket_set(client->dealer, ZMQ_IPV6, client->by_ipv6, error);
    }
    if (status == STATUS_OK) {
        /* Queues belong to the connection: what was received before it broke can still be read, what was not sent goes
         * with it. */
        status = bus_socket_set(client->dealer, ZMQ_IMMEDIATE, 1, error);
    }
    if (status == STATUS_OK) {
        status = bus_socket_set_key(client->dealer, ZMQ_CURVE_SERVERKEY, config->server_key, error);
    }
    if (status == STATUS_OK) {
        status = bus_socket_set_key(client->dealer, ZMQ_CURVE_PUBLICKEY, identity->public_key, error);
    }
    if (status == STATUS_OK) {
        status = bus_socket_set_key(client->dealer, ZMQ_CURVE_SECRETKEY, identity->secret_key, error);
    }
    return status;
}

/* On failure the client is where it was, without sockets. */
static enum status enter_dialling(struct bus_client *client, struct error *error)
{
    const int events = ZMQ_EVENT_HANDSHAKE_SUCCEEDED | ZMQ_EVENT_HANDSHAKE_FAILED_NO_DETAIL |
                       ZMQ_EVENT_HANDSHAKE_FAILED_PROTOCOL | ZMQ_EVENT_HANDSHAKE_FAILED_AUTH | ZMQ_EVENT_DISCONNECTED |
                       ZMQ_EVENT_CLOSED;
    enum status status = open_dealer(client, error);
    if (status == STATUS_OK) {
        status = bus_monitor_open(client->dealer, events, client, client_drain, &client->monitor, error);
    }
    int fault = status == STATUS_OK ? bus_socket_connect(client->dealer, client->endpoint) : 0;
    if (fault != 0) {
        status = error_set(error, STATUS_INVALID, "%s can't be dialled: %s.", client->endpoint, zmq_strerror(fault));
    }
    if (status != STATUS_OK) {
        drop_sockets(client);
        return status;
    }
    client->state = CLIENT_DIALLING;
    client->bundle.socket = client->dealer;
    loop_timer_start(&client->timer, ATTEMPT_MS, 0);
    return STATUS_OK;
}

static void client_timer_fired(struct loop_timer *timer)
{
    struct bus_client *client = timer->context;
    struct error error = {0};
    if (client->state == CLIENT_DIALLING) {
        client->refused = false;
        client->by_ipv6 = client->knows_family ? client->by_ipv6 : !client->by_ipv6;
        enter_waiting(client);
    } else if (client->state == CLIENT_WAITING && enter_dialling(client, &error) != STATUS_OK) {
        log_event(LOG_WARN, "net", "dial_failed", "endpoint=%s error=%s", client->endpoint, log_quoted(error.text));
        enter_waiting(client);
    }
}

/* ---- events -------------------------------------------------------------------------------------------------------
 */

static void client_broke(struct bus_client *client, unsigned event)
{
    client->refused = event == ZMQ_EVENT_HANDSHAKE_FAILED_AUTH;
    client->by_ipv6 = client->refused ? client->by_ipv6 : client->prefers_ipv6;
    if (event == ZMQ_EVENT_HANDSHAKE_FAILED_AUTH && !client->refused_logged) {
        client->refused_logged = true;
        log_event(LOG_WARN, "net", "refused_by_peer", "endpoint=%s", client->endpoint);
    }
    bool was_connected = client->state == CLIENT_CONNECTED;
    enter_waiting(client);
    if (was_connected && client->config.disconnected != NULL) {
        client->config.disconnected(client->config.context);
    }
}

static void take_note(struct bus_client *client, const struct bus_message *message)
{
    client->beats = client->beats || message->note == BUS_NOTE_BEAT;
    client->bundle.is_on = client->bundle.is_on || (client->config.bundles && message->reads_bundles);
    if (message->note == BUS_NOTE_BYE && client->state == CLIENT_CONNECTED) {
        log_event(LOG_INFO, "net", "given_up_by_server", "endpoint=%s", client->endpoint);
        client_broke(client, 0);
    }
}

/* Everything that has arrived is read. */
static void count_beat(struct bus_client *client)
{
    client->beat_due = false;
    if (client->state == CLIENT_CONNECTED && client->beats && ++client->unheard > BUS_SILENT_BEATS) {
        log_event(LOG_WARN, "net", "server_silent", "endpoint=%s", client->endpoint);
        client_broke(client, 0);
    }
}

/* Takes about BUS_DRAIN_MAX frames; false: nothing waits. `dealer` tells whether a callback ended this attempt. */
static bool receive_some(struct bus_client *client, struct bus_socket *dealer)
{
    struct bus_message message;
    for (size_t taken = 0; taken < BUS_DRAIN_MAX; taken += MAX_OF(message.frames_count, 1U)) {
        if (!bus_message_receive(dealer, &message)) {
            return false;
        }
        client->unheard = 0;
        take_note(client, &message);
        for (size_t i = 0; i < message.frames_count && client->dealer == dealer; i++) {
            client->config.received(client->config.context, message.frames[i]);
            taken += message.frames[i].length / USUAL_FRAME_BYTES;
        }
        bus_message_close(&message);
        if (client->dealer != dealer) {
            return false;
        }
    }
    return true;
}

static void read_events(struct bus_client *client, const struct bus_socket *monitor)
{
    unsigned event, value;
    while (client->monitor == monitor && bus_monitor_next(client->monitor, &event, &value)) {
        if (event == ZMQ_EVENT_HANDSHAKE_SUCCEEDED) {
            enter_connected(client);
            continue;
        }
        /* Events are seen a moment before the frames that came last can be: take those first. */
        struct bus_socket *dealer = client->dealer;
        while (receive_some(client, dealer)) {
        }
        if (client->monitor == monitor) {
            client_broke(client, event);
        }
    }
}

static bool client_drain(void *owner)
{
    struct bus_client *client = owner;
    struct bus_socket *dealer = client->dealer, *monitor = client->monitor;
    if (dealer == NULL) {
        return false;
    }
    /* Frames can't come before the handshake, but may be seen before its event: connected comes first. */
    if (client->state == CLIENT_DIALLING) {
        read_events(client, monitor);
    }
    if (client->dealer != dealer) {
        return false;
    }
    bus_bundle_flush_all(dealer);
    bool more = receive_some(client, dealer);
    /* A monitor only receives, so its descriptor tells of all that comes: asking it costs system calls at every frame. */
    if (client->dealer == dealer && !more && (monitor->has_news || client->state == CLIENT_DIALLING)) {
        read_events(client, monitor);
    }
    if (client->dealer == dealer && !more && client->beat_due) {
        count_beat(client);
    }
    return more && client->dealer == dealer;
}

void bus_client_beat(struct bus_client *client)
{
    if (client->state != CLIENT_CONNECTED) {
        return;
    }
    if (!client->said) {
        /* Full: what fills it is a sign of life, too. */
        (void)bus_socket_send_note(client->dealer, BUS_NOTE_BEAT, BUS_BEAT_SAYS);
    }
    client->said = false;
    client->beat_due = true;
    bus_socket_mark(client->dealer);
}

/* ---- life ---------------------------------------------------------------------------------------------------------
 */

static void choose_family(struct bus_client *client)
{
    char own[INET6_ADDRSTRLEN];
    const char *host = strncmp(client->endpoint, "tcp://", 6) == 0 ? client->endpoint + 6 : "";
    client->knows_family =
        host[0] == '[' || host[strspn(host, "0123456789.:")] == '\0' || strncmp(host, "localhost:", 10) == 0;
    client->by_ipv6 = client->prefers_ipv6 = client->knows_family
                                                 ? host[0] == '['
                                                 : !interface_address(NULL, AF_INET, own, sizeof(own)) &&
                                                       interface_address(NULL, AF_INET6, own, sizeof(own));
}

enum status bus_dial(struct bus *bus, const struct bus_client_config *config, struct bus_client **out,
                     struct error *error)
{
    CHECK(config->received != NULL);
    if (strlen(config->endpoint) >= ENDPOINT_MAX) {
        return error_set(error, STATUS_INVALID, "An endpoint has at most %d characters.", ENDPOINT_MAX - 1);
    }
    struct bus_client *client = mem_new(struct bus_client);
    client->bus = bus;
    client->config = *config;
    client->wait_ms = WAIT_FIRST_MS;
    bus_bundle_init(&client->bundle, NULL, NULL, config->frame_bytes_max);
    memcpy(client->endpoint, config->endpoint, strlen(config->endpoint) + 1);
    client->config.endpoint = client->endpoint;
    choose_family(client);
    loop_timer_init(bus->loop, &client->timer, client, client_timer_fired);
    list_push_back(&bus->clients, &client->link);
    enum status status = enter_dialling(client, error);
    if (status != STATUS_OK) {
        bus_client_close(client);
        return status;
    }
    *out = client;
    return STATUS_OK;
}

enum status bus_client_send(struct bus_client *client, struct bytes frame)
{
    if (client->state != CLIENT_CONNECTED) {
        return STATUS_CLOSED;
    }
    if (frame.length > client->config.frame_bytes_max) {
        return STATUS_LIMIT;
    }
    const enum status status = bus_bundle_send(&client->bundle, frame);
    client->said = client->said || status == STATUS_OK;
    return status;
}

bool bus_client_connected(const struct bus_client *client)
{
    return client->state == CLIENT_CONNECTED;
}

bool bus_client_refused(const struct bus_client *client)
{
    return client->refused;
}

void bus_client_close(struct bus_client *client)
{
    CHECK(client->state != CLIENT_CLOSED);
    client->state = CLIENT_CLOSED;
    client->bus->failing -= is_failing(client);
    if (client->dealer != NULL) {
        bus_bundle_flush_all(client->dealer);
    }
    list_remove(&client->link);
    drop_sockets(client);
    loop_timer_close(&client->timer);
    loop_release(client->bus->loop, client, mem_free);
}
