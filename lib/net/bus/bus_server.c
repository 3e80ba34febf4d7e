/* bus_server: the side that binds. One ROUTER socket, whose routing ids are turned into channels.
 *
 * ZeroMQ gives each connection a routing id (a zero byte and a counter) and tells the receiver neither when it came nor
 * when it went; its monitor tells of descriptors only. Every message carries the descriptor that it came over
 * ("__fd", the property behind ZMQ_SRCFD), which joins the two:
 *
 *   first message of a routing id   a channel is made and remembers key and descriptor
 *   monitor: descriptor closed      the channel with that descriptor is dying; `closed` follows within the same drain
 *
 * The monitor's event is queued before the descriptor is closed, so before its number can come again; emptying the
 * monitor's queue before a channel is made keeps old and new apart. A message that still arrives for a channel that is
 * gone (it was decoded before, and handed over after the event) is dropped.
 *
 * A connection may end before its first message is read: then its event has come too early to mean a channel. So each
 * beat goes to every channel that was told nothing else since the last one; ZeroMQ refuses it where the connection is
 * gone.
 *
 * ZeroMQ ends no single connection of a ROUTER for us. One that we give up (its peer is silent, or no longer allowed)
 * is over: nothing is heard from it nor said to it but BYE, on which its client dials again, until it is gone itself.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "net/address.h"
#include "net/bus/bus_internal.h"

enum { CHANNELS_MAX = 65536, ROUTING_ID_BYTES = 5, GONE_REMEMBERED = 256, ENDPOINT_MAX = 256 };

struct channel {
    struct bus_peer peer;
    uint32_t routing; /* the routing id's counter */
    int fd;
    bool known;         /* `received` has seen it, so `closed` will */
    bool beats;         /* its silence means something */
    bool said;          /* something was, since our last beat */
    bool over;          /* we have given it up */
    bool gone;          /* the connection is */
    unsigned unheard;   /* beats of ours since it was heard */
    struct list ending; /* in server->ending, or alone */
    struct bus_bundle bundle;
    char user_id[CURVE_TEXT_BYTES];
};

struct bus_server {
    struct bus *bus;
    struct bus_server_config config;
    struct bus_socket *router;
    struct bus_socket *monitor;
    struct map by_number;
    struct map by_routing;
    struct map by_fd;
    struct list ending; /* channels that `closed` is to be told of */
    struct list link;   /* in bus->servers */
    uint32_t gone[GONE_REMEMBERED];
    size_t gone_next;
    size_t gone_count;
    bool beat_due; /* one of ours is to be counted when all is read */
    bool closing;
    char endpoint[ENDPOINT_MAX];
};

/* Unique in the process's life, whichever server the connection belongs to. Loop's thread only, like everything. */
static uint64_t channels_made;

struct bus_server *bus_server_of_link(struct list *link)
{
    return LIST_ENTRY(link, struct bus_server, link);
}

/* ---- channels -----------------------------------------------------------------------------------------------------
 */

static void channel_end(struct bus_server *server, struct channel *channel)
{
    if (list_empty(&channel->ending)) {
        list_push_back(&server->ending, &channel->ending);
        bus_socket_mark(server->router);
    }
}

static void channel_gone(struct bus_server *server, struct channel *channel)
{
    channel->gone = true;
    if (map_get_u64(&server->by_fd, (uint64_t)channel->fd) == channel) {
        (void)map_remove_u64(&server->by_fd, (uint64_t)channel->fd);
    }
    channel_end(server, channel);
}

/* errno of ZeroMQ, 0: queued. The message goes on when it is. */
static int channel_address(struct bus_server *server, struct channel *channel)
{
    uint8_t identity[ROUTING_ID_BYTES] = {0};
    memcpy(identity + 1, &channel->routing, sizeof(channel->routing));
    int fault = bus_socket_send(server->router, identity, sizeof(identity), ZMQ_SNDMORE);
    if (fault == 0) {
        channel->said = true;
    } else if (fault != EAGAIN) {
        channel_gone(server, channel);
    }
    return fault;
}

static void channel_note(struct bus_server *server, struct channel *channel, enum bus_note note)
{
    if (!channel->gone && channel_address(server, channel) == 0) {
        (void)bus_socket_send_note(server->router, note, note == BUS_NOTE_BEAT ? BUS_BEAT_SAYS : BYTES_LITERAL(""));
    }
}

static int address_bundle(struct bus_bundle *bundle)
{
    return channel_address(bundle->socket->owner, CONTAINER_OF(bundle, struct channel, bundle));
}

static void channel_give_up(struct bus_server *server, struct channel *channel)
{
    bus_bundle_drop(&channel->bundle);
    channel->over = true;
    channel_note(server, channel, BUS_NOTE_BYE);
    channel_end(server, channel);
}

static void channel_forget(struct bus_server *server, struct channel *channel)
{
    (void)map_remove_u64(&server->by_number, channel->peer.channel);
    (void)map_remove_u64(&server->by_routing, channel->routing);
    server->gone[server->gone_next] = channel->routing;
    server->gone_next = (server->gone_next + 1) % GONE_REMEMBERED;
    server->gone_count = MIN_OF(server->gone_count + 1, (size_t)GONE_REMEMBERED);
    bus_bundle_drop(&channel->bundle);
    mem_free(channel);
}

static bool is_gone(const struct bus_server *server, uint32_t routing)
{
    for (size_t i = 0; i < server->gone_count; i++) {
        if (server->gone[i] == routing) {
            return true;
        }
    }
    return false;
}

/* Marks the channels whose descriptors the monitor reports closed. */
static void read_monitor(struct bus_server *server)
{
    unsigned event, fd;
    while (bus_monitor_next(server->monitor, &event, &fd)) {
        struct channel *channel = map_get_u64(&server->by_fd, fd);
        server->bus->accepted += event == ZMQ_EVENT_ACCEPTED;
        server->bus->passed += event == ZMQ_EVENT_HANDSHAKE_SUCCEEDED;
        if (event == ZMQ_EVENT_DISCONNECTED && channel != NULL) {
            channel_gone(server, channel);
        }
    }
}

static void tell_of_the_ended(struct bus_server *server)
{
    while (!list_empty(&server->ending) && !server->closing) {
        struct channel *channel = LIST_ENTRY(list_first(&server->ending), struct channel, ending);
        uint64_t number = channel->peer.channel;
        bool tell = channel->known && server->config.closed != NULL;
        channel->known = false;
        list_remove(&channel->ending);
        if (channel->gone) {
            channel_forget(server, channel);
        }
        if (tell) {
            server->config.closed(server->config.context, number);
        }
    }
}

/* NULL: the message is not one of a connection that may speak. One whose key was taken off the list since its handshake is
 * given up at once: its client would wait for ever. */
static struct channel *channel_make(struct bus_server *server, uint32_t routing, zmq_msg_t *payload)
{
    const char *user_id = zmq_msg_gets(payload, "User-Id"), *fd_text = zmq_msg_gets(payload, "__fd");
    read_monitor(server);
    if (user_id == NULL || fd_text == NULL || strlen(user_id) != CURVE_TEXT_BYTES - 1 || is_gone(server, routing) ||
        server->by_number.count >= CHANNELS_MAX) {
        return NULL;
    }
    struct channel *channel = mem_new(struct channel);
    memcpy(channel->user_id, user_id, CURVE_TEXT_BYTES);
    if (crypto_z85_decode(channel->peer.public_key, user_id) != STATUS_OK) {
        mem_free(channel);
        return NULL;
    }
    channel->peer.channel = ++channels_made;
    channel->routing = routing;
    channel->fd = (int)strtol(fd_text, NULL, 10);
    list_init(&channel->ending);
    bus_bundle_init(&channel->bundle, server->router, address_bundle, server->config.frame_bytes_max);
    struct channel *before = map_get_u64(&server->by_fd, (uint64_t)channel->fd);
    if (before != NULL) {
        channel_gone(server, before); /* two can't share a descriptor: the monitor lost an event */
    }
    CHECK(map_put_u64(&server->by_number, channel->peer.channel, channel) == STATUS_OK);
    CHECK(map_put_u64(&server->by_routing, routing, channel) == STATUS_OK);
    CHECK(map_put_u64(&server->by_fd, (uint64_t)channel->fd, channel) == STATUS_OK);
    if (!bus_allows(server->bus, channel->peer.public_key)) {
        channel_give_up(server, channel);
    }
    return channel;
}

void bus_server_refuse(struct bus_server *server, const uint8_t public_key[CURVE_KEY_BYTES])
{
    size_t at = 0;
    struct bytes key;
    void *value;
    while (map_next(&server->by_number, &at, &key, &value)) {
        struct channel *channel = value;
        if (!channel->over && memcmp(channel->peer.public_key, public_key, CURVE_KEY_BYTES) == 0) {
            channel_give_up(server, channel);
        }
    }
}

/* ---- beats --------------------------------------------------------------------------------------------------------
 */

void bus_server_beat(struct bus_server *server)
{
    size_t at = 0;
    struct bytes key;
    void *value;
    while (map_next(&server->by_number, &at, &key, &value)) {
        struct channel *channel = value;
        if (!channel->said) {
            channel_note(server, channel, channel->over ? BUS_NOTE_BYE : BUS_NOTE_BEAT);
        }
        channel->said = false;
    }
    server->beat_due = true;
    bus_socket_mark(server->router);
}

/* Everything that has arrived is read. */
static void count_beat(struct bus_server *server)
{
    size_t at = 0;
    struct bytes key;
    void *value;
    server->beat_due = false;
    while (map_next(&server->by_number, &at, &key, &value)) {
        struct channel *channel = value;
        if (channel->beats && !channel->over && !channel->gone && ++channel->unheard > BUS_SILENT_BEATS) {
            log_event(LOG_WARN, "net", "peer_silent", "key=%s channel=%llu", channel->user_id,
                      (unsigned long long)channel->peer.channel);
            channel_give_up(server, channel);
        }
    }
}

/* ---- receiving ----------------------------------------------------------------------------------------------------
 */

/* The counter in a routing id that ZeroMQ made. A peer may choose one of its own, which never starts with a zero byte;
 * ours do not, and such a peer is not heard. */
static bool routing_of(zmq_msg_t *identity, uint32_t *out)
{
    const uint8_t *data = zmq_msg_data(identity);
    if (zmq_msg_size(identity) != ROUTING_ID_BYTES || data[0] != 0) {
        return false;
    }
    memcpy(out, data + 1, sizeof(*out));
    return true;
}

/* NULL: nobody who may speak. */
static struct channel *sender_of(struct bus_server *server, uint32_t routing, zmq_msg_t *payload)
{
    struct channel *channel = map_get_u64(&server->by_routing, routing);
    if (channel == NULL) {
        channel = channel_make(server, routing, payload);
    }
    /* The key is the payload's own (the first part's properties may be another connection's): never another one than
     * the channel's, and checked all the same. */
    const char *user_id = zmq_msg_gets(payload, "User-Id");
    if (channel == NULL || channel->over || user_id == NULL || strcmp(user_id, channel->user_id) != 0) {
        return NULL;
    }
    channel->unheard = 0;
    return channel;
}

static void take_message(struct bus_server *server, struct channel *channel, const struct bus_message *message)
{
    const struct bus_peer peer = channel->peer;
    channel->bundle.is_on = channel->bundle.is_on || (server->config.bundles && message->reads_bundles);
    if (message->note == BUS_NOTE_BEAT && !channel->beats) {
        channel->beats = true;
        channel_note(server, channel, BUS_NOTE_BEAT); /* at once, so that it knows the same of us */
    }
    for (size_t i = 0; i < message->frames_count && !server->closing && !channel->over; i++) {
        channel->known = true;
        server->config.received(server->config.context, &peer, message->frames[i]);
    }
}

/* A message has a routing id in front; shapes that nobody knows are dropped. Returns for how many frames it counts; 0:
 * nothing waits. */
static size_t receive_one(struct bus_server *server)
{
    zmq_msg_t identity;
    struct bus_message message;
    zmq_msg_init(&identity);
    size_t count = bus_socket_receive(server->router, &identity) ? 1 : 0;
    if (count > 0 && zmq_msg_more(&identity) && bus_message_receive(server->router, &message)) {
        uint32_t routing;
        bool is_known = routing_of(&identity, &routing) && (message.note != BUS_NOTE_NONE || message.frames_count > 0);
        struct channel *channel = is_known ? sender_of(server, routing, &message.first) : NULL;
        if (channel != NULL) {
            take_message(server, channel, &message);
        } else if (!is_known) {
            GARBAGE_DROP(GARBAGE_FRAME, "net", "frame_refused", "bytes=%zu", zmq_msg_size(&message.first));
        }
        count = MAX_OF(count, message.frames_count);
        bus_message_close(&message);
    }
    zmq_msg_close(&identity);
    return count;
}

/* A peer's last words may be handed over a moment after the event of its end: `closed` waits until everything was read
 * once more. Marking a channel's end makes that next drain. */
static bool server_drain(void *owner)
{
    struct bus_server *server = owner;
    bool more = true;
    bus_bundle_flush_all(server->router);
    for (size_t taken = 0; more && taken < BUS_DRAIN_MAX;) {
        const size_t count = receive_one(server);
        more = count > 0;
        taken += count;
        if (server->closing) {
            return false;
        }
    }
    if (more) {
        return true;
    }
    tell_of_the_ended(server);
    if (server->closing) {
        return false;
    }
    if (server->monitor->has_news) { /* asking it costs system calls at every frame */
        read_monitor(server);
    }
    if (server->beat_due) {
        count_beat(server);
    }
    return false;
}

/* ---- life ---------------------------------------------------------------------------------------------------------
 */

static enum status server_open(struct bus_server *server, struct error *error)
{
    struct bus *bus = server->bus;
    enum status status = bus_socket_open(bus, ZMQ_ROUTER, server, server_drain, &server->router, error);
    if (status == STATUS_OK) {
        status = bus_socket_set_limits(server->router, server->config.frame_bytes_max, server->config.queue_max, error);
    }
    if (status == STATUS_OK) {
        status = bus_socket_set(server->router, ZMQ_ROUTER_MANDATORY, 1, error);
    }
    if (status == STATUS_OK) {
        status = bus_socket_set(server->router, ZMQ_CURVE_SERVER, 1, error); /* each handshake asks the ZAP handler */
    }
    if (status == STATUS_OK) {
        status = bus_socket_set_key(server->router, ZMQ_CURVE_SECRETKEY, bus->identity.secret_key, error);
    }
    if (status == STATUS_OK) {
        const int events = ZMQ_EVENT_ACCEPTED | ZMQ_EVENT_HANDSHAKE_SUCCEEDED | ZMQ_EVENT_DISCONNECTED;
        status = bus_monitor_open(server->router, events, server, server_drain, &server->monitor, error);
    }
    return status;
}

enum status bus_serve(struct bus *bus, const struct bus_server_config *config, struct bus_server **out,
                      struct error *error)
{
    CHECK(config->received != NULL);
    struct bus_server *server = mem_new(struct bus_server);
    server->bus = bus;
    server->config = *config;
    map_init(&server->by_number, CHANNELS_MAX);
    map_init(&server->by_routing, CHANNELS_MAX);
    map_init(&server->by_fd, CHANNELS_MAX);
    list_init(&server->ending);
    list_push_back(&bus->servers, &server->link);
    enum status status = server_open(server, error);
    char endpoint[ENDPOINT_MAX] = "";
    if (status == STATUS_OK) {
        status = address_resolve_endpoint(config->endpoint, endpoint, sizeof(endpoint), error);
    }
    if (status == STATUS_OK) {
        status = bus_socket_set(server->router, ZMQ_IPV6, strchr(endpoint, '[') != NULL, error);
    }
    int fault = status == STATUS_OK ? bus_socket_bind(server->router, endpoint) : 0;
    if (fault != 0) {
        status = error_set(error, fault == EADDRINUSE ? STATUS_BUSY : STATUS_IO, "%s can't be listened on: %s.",
                           config->endpoint, zmq_strerror(fault));
    }
    if (status != STATUS_OK) {
        bus_server_close(server);
        return status;
    }
    size_t size = sizeof(server->endpoint);
    CHECK(zmq_getsockopt(server->router->zmq, ZMQ_LAST_ENDPOINT, server->endpoint, &size) == 0);
    *out = server;
    return STATUS_OK;
}

const char *bus_server_endpoint(const struct bus_server *server)
{
    return server->endpoint;
}

enum status bus_server_send(struct bus_server *server, uint64_t number, struct bytes frame)
{
    struct channel *channel = map_get_u64(&server->by_number, number);
    if (channel == NULL || channel->over || channel->gone) {
        return STATUS_CLOSED;
    }
    if (frame.length > MAX_OF(server->config.frame_bytes_max, server->config.answer_bytes_max)) {
        return STATUS_LIMIT;
    }
    return bus_bundle_send(&channel->bundle, frame);
}

static void server_free(void *memory)
{
    struct bus_server *server = memory;
    size_t at = 0;
    struct bytes key;
    void *channel;
    while (map_next(&server->by_number, &at, &key, &channel)) {
        bus_bundle_drop(&((struct channel *)channel)->bundle);
        mem_free(channel);
    }
    map_free(&server->by_number);
    map_free(&server->by_routing);
    map_free(&server->by_fd);
    mem_free(server);
}

void bus_server_close(struct bus_server *server)
{
    server->closing = true;
    if (server->router != NULL) {
        bus_bundle_flush_all(server->router);
    }
    list_remove(&server->link);
    bus_monitor_close(server->router, server->monitor);
    bus_socket_close(server->router);
    loop_release(server->bus->loop, server, server_free);
}
