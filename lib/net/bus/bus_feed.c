/* bus_feed: see bus_feed.h.
 *
 *   following ──a message beyond the next──▶ replaying ──the gap is closed, or given up──▶ following
 *
 * While it replays, the message that showed the gap is held, and later ones wait in the subscriber's queue. Each replay
 * has a socket of its own, so that late answers to one are never taken for another's. A replay may have holes, too:
 * as long as it brings something new, it is asked for again. */
#include "net/bus/bus_feed.h"

#include <string.h>

#include "base/mem.h"
#include "net/bus/bus_internal.h"

enum { FRAME_BYTES_MAX = 8 << 20, QUEUE_MAX = 256, REPLAY_TIMEOUT_MS = 5000, REDIAL_MS = 100 };
#define REPLAY_END UINT64_MAX

struct message {
    uint64_t sequence;
    zmq_msg_t payload;
};

struct bus_feed {
    struct bus *bus;
    struct bus_feed_config config;
    char *endpoint, *replay_endpoint;
    struct bus_socket *subscriber, *monitor;
    struct loop_timer redial;
    uint64_t next;      /* to be delivered */
    uint64_t next_live; /* after the last one that the subscriber got */
    /* While it replays: */
    struct bus_socket *replay;
    struct loop_timer timeout;
    uint64_t asked; /* the first one wanted */
    struct message held;
};

static bool subscriber_drain(void *owner);
static bool replay_drain(void *owner);

/* STATUS_AGAIN: nothing waits. STATUS_INVALID: a message without a number was dropped. */
static enum status receive(struct bus_socket *socket, struct message *out)
{
    if (!bus_socket_receive(socket, &out->payload))
        return STATUS_AGAIN;
    bool is_numbered = false;
    while (zmq_msg_more(&out->payload)) {
        is_numbered = zmq_msg_size(&out->payload) == sizeof(out->sequence);
        if (is_numbered)
            out->sequence = __builtin_bswap64(load_u64le(zmq_msg_data(&out->payload)));
        if (!bus_socket_receive(socket, &out->payload))
            return STATUS_INVALID;
    }
    return is_numbered ? STATUS_OK : STATUS_INVALID;
}

static void deliver(struct bus_feed *feed, struct message *message)
{
    if (message->sequence < feed->next)
        return;
    if (message->sequence > feed->next)
        feed->config.lost(feed->config.context);
    feed->next = message->sequence + 1;
    feed->config.received(feed->config.context,
                          bytes_of(zmq_msg_data(&message->payload), zmq_msg_size(&message->payload)));
}

static enum status open_socket(struct bus_feed *feed, int type, bool (*drain)(void *owner), struct bus_socket **out,
                               struct error *error)
{
    const enum status status = bus_socket_open(feed->bus, type, feed, drain, out, error);
    return status == STATUS_OK ? bus_socket_set_limits(*out, FRAME_BYTES_MAX, QUEUE_MAX, error) : status;
}

/* ---- replay */

static void close_replay(struct bus_feed *feed)
{
    bus_socket_close(feed->replay);
    feed->replay = NULL;
    loop_timer_stop(&feed->timeout);
}

/* False: it can't be asked for. */
static bool ask_replay(struct bus_feed *feed)
{
    uint8_t first[sizeof(feed->next)];
    store_u64le(first, __builtin_bswap64(feed->next));
    feed->asked = feed->next;
    if (open_socket(feed, ZMQ_DEALER, replay_drain, &feed->replay, NULL) != STATUS_OK ||
        bus_socket_connect(feed->replay, feed->replay_endpoint) != 0 ||
        bus_socket_send(feed->replay, "", 0, ZMQ_SNDMORE) != 0 ||
        bus_socket_send(feed->replay, first, sizeof(first), 0) != 0) {
        close_replay(feed);
        return false;
    }
    loop_timer_start(&feed->timeout, feed->config.replay_timeout_ms, 0);
    return true;
}

static void end_replay(struct bus_feed *feed)
{
    close_replay(feed);
    if (feed->next < feed->held.sequence && feed->next > feed->asked && ask_replay(feed))
        return;
    deliver(feed, &feed->held);
    bus_socket_mark(feed->subscriber);
}

static bool replay_drain(void *owner)
{
    struct bus_feed *feed = owner;
    struct message answer = {0};
    zmq_msg_init(&answer.payload);
    enum status status = STATUS_OK;
    bool is_over = false;
    for (int i = 0; i < BUS_DRAIN_MAX && status != STATUS_AGAIN && !is_over; i++) {
        status = receive(feed->replay, &answer);
        if (status != STATUS_OK || answer.sequence < feed->next)
            continue;
        /* A first answer beyond the next is the oldest that was kept. A later one follows a hole. */
        is_over = answer.sequence >= feed->held.sequence || (answer.sequence > feed->next && feed->next > feed->asked);
        if (!is_over) {
            deliver(feed, &answer);
            loop_timer_start(&feed->timeout, feed->config.replay_timeout_ms, 0);
        }
    }
    zmq_msg_close(&answer.payload);
    if (is_over)
        end_replay(feed);
    return !is_over && status != STATUS_AGAIN;
}

static void on_timeout(struct loop_timer *timer)
{
    end_replay(timer->context);
}

/* ---- the subscriber */

static void follow(struct bus_feed *feed, struct message *message)
{
    if (message->sequence < feed->next_live) { /* the publisher has started over */
        feed->config.lost(feed->config.context);
        feed->next = 0;
    }
    feed->next_live = message->sequence + 1;
    if (message->sequence <= feed->next || !ask_replay(feed))
        deliver(feed, message);
}

static bool subscriber_drain(void *owner)
{
    struct bus_feed *feed = owner;
    for (int i = 0; i < BUS_DRAIN_MAX; i++) {
        const enum status status = feed->replay == NULL ? receive(feed->subscriber, &feed->held) : STATUS_AGAIN;
        if (status == STATUS_AGAIN)
            return false;
        if (status == STATUS_OK && feed->held.sequence != REPLAY_END)
            follow(feed, &feed->held);
    }
    return true;
}

/* ZeroMQ dials again by itself, except after a message that was too large. */
static void on_redial(struct loop_timer *timer)
{
    struct bus_feed *feed = timer->context;
    (void)zmq_disconnect(feed->subscriber->zmq, feed->endpoint);
    (void)bus_socket_connect(feed->subscriber, feed->endpoint);
    bus_socket_mark(feed->subscriber);
}

static bool monitor_drain(void *owner)
{
    struct bus_feed *feed = owner;
    unsigned event, value;
    while (bus_monitor_next(feed->monitor, &event, &value))
        loop_timer_start(&feed->redial, REDIAL_MS, 0);
    return false;
}

static enum status subscribe(struct bus_feed *feed, struct error *error)
{
    enum status status = open_socket(feed, ZMQ_SUB, subscriber_drain, &feed->subscriber, error);
    if (status == STATUS_OK)
        status = bus_monitor_open(feed->subscriber, ZMQ_EVENT_DISCONNECTED, feed, monitor_drain, &feed->monitor, error);
    if (status == STATUS_OK && (zmq_setsockopt(feed->subscriber->zmq, ZMQ_SUBSCRIBE, "", 0) != 0 ||
                                bus_socket_connect(feed->subscriber, feed->endpoint) != 0))
        status = error_set(error, STATUS_IO, "Can't subscribe to %s: %s.", feed->endpoint, zmq_strerror(zmq_errno()));
    return status;
}

enum status bus_feed_open(struct bus *bus, const struct bus_feed_config *config, struct bus_feed **out,
                          struct error *error)
{
    const char *const endpoints[] = {config->endpoint, config->replay_endpoint};
    for (size_t i = 0; i < COUNT_OF(endpoints); i++) {
        if (!bytes_starts_with(bytes_of_text(endpoints[i]), BYTES_LITERAL("ipc://")))
            return error_set(error, STATUS_INVALID, "%s is not an ipc:// endpoint.", endpoints[i]);
    }
    struct bus_feed *feed = mem_new(struct bus_feed);
    feed->bus = bus;
    feed->config = *config;
    if (config->replay_timeout_ms == 0)
        feed->config.replay_timeout_ms = REPLAY_TIMEOUT_MS;
    feed->endpoint = mem_strdup(config->endpoint);
    feed->replay_endpoint = mem_strdup(config->replay_endpoint);
    zmq_msg_init(&feed->held.payload);
    loop_timer_init(bus->loop, &feed->redial, feed, on_redial);
    loop_timer_init(bus->loop, &feed->timeout, feed, on_timeout);
    const enum status status = subscribe(feed, error);
    if (status != STATUS_OK) {
        bus_feed_close(feed);
        return status;
    }
    *out = feed;
    return STATUS_OK;
}

void bus_feed_close(struct bus_feed *feed)
{
    if (feed == NULL)
        return;
    close_replay(feed);
    bus_monitor_close(feed->subscriber, feed->monitor);
    bus_socket_close(feed->subscriber);
    loop_timer_close(&feed->redial);
    loop_timer_close(&feed->timeout);
    zmq_msg_close(&feed->held.payload);
    mem_free(feed->endpoint);
    mem_free(feed->replay_endpoint);
    loop_release(feed->bus->loop, feed, mem_free);
}
