/* bus_internal: what bus.c, bus_server.c and bus_client.c share: the bus itself, its ZeroMQ sockets on the loop, and
 * the notes by which two buses know of each other.
 *
 * A bus_socket is one ZeroMQ socket whose descriptor is watched. ZeroMQ's descriptor announces only news since its
 * inner mailbox was last emptied, and every send and receive may empty it. So: whoever sends or receives marks the
 * socket dirty; a prepare handle, which runs before the loop sleeps, drains the dirty ones until ZeroMQ says that
 * nothing is left; the descriptor's own event marks dirty, too. A drain that stops early says so and keeps the loop
 * awake (an idle handle), so that a flood on one socket can't starve the others.
 *
 * A note is a message of two parts, the first of one byte; frames have one part, and a release that knows no notes
 * drops whatever has more. Each side says BEAT when it had nothing else to say for BUS_BEAT_MS. Whoever has said so
 * once and is then unheard for more than BUS_SILENT_BEATS of *our own* beats is gone. Our beats are the clock, and what
 * has arrived is read before one counts: a loop that was held up counts one beat, not the time. */
#ifndef SHOAL_NET_BUS_BUS_INTERNAL_H
#define SHOAL_NET_BUS_BUS_INTERNAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <zmq.h>

#include "base/list.h"
#include "base/map.h"
#include "net/bus/bus.h"
#include "net/bus/bus_bundle.h"

enum {
    BUS_DRAIN_MAX = 256, /* messages taken from a socket at a time */
    BUS_AGAIN_MS = 5,
    BUS_BEAT_MS = 1000,
    BUS_SILENT_BEATS = 5,
    BUS_HANDSHAKE_MS = 3000,
    BUS_TCP_IDLE_S = 10,        /* the kernel then asks whether the other host is there */
    BUS_TCP_GIVE_UP_MS = 10000, /* it ends a connection whose other end takes nothing for so long */
    BUS_CURVE_BYTES = 33, /* what CURVE adds to a frame: command name, nonce, tag, flags (rfc.zeromq.org/spec/26) */
    BUS_EVENT_BYTES = 6
};

enum bus_note {
    BUS_NOTE_NONE = 0,
    BUS_NOTE_BEAT = 'b',
    BUS_NOTE_BUNDLE = 'm',
    BUS_NOTE_BYE = 'x' /* the server has given this connection up: dial again */
};

/* A beat's second part: the letters of further notes that its sender reads. */
#define BUS_BEAT_SAYS BYTES_LITERAL("m")

/* What came over a connection: a frame, or a note. */
struct bus_message {
    zmq_msg_t first, second;
    enum bus_note note;
    bool reads_bundles; /* a beat that says so */
    struct bytes frames[BUS_BUNDLE_FRAMES_MAX];
    size_t frames_count;
};

struct bus_socket {
    struct bus *bus;
    void *zmq;
    void *owner;
    bool (*drain)(void *owner); /* true: it stopped early, there may be more */
    struct list dirty;          /* in bus->dirty, or alone */
    bool has_news;              /* it was announced since the last time that nothing waited */
    struct loop_poll poll;
    struct list holding;     /* bundles that have frames */
    struct loop_timer again; /* while they find no room */
};

struct bus {
    struct loop *loop;
    void *context;
    struct bus_identity identity;
    struct map allowed; /* by public key; the values mean nothing */
    struct bus_socket *zap;
    struct list servers;
    struct list clients;
    uint64_t failing; /* of them, those whose last attempt or connection has ended */
    struct list dirty;
    uv_prepare_t prepare;
    uv_idle_t idle;
    struct loop_timer beat;
    uint64_t accepted, passed, refused, failed; /* connections to its servers, and what came of their handshakes */
    uint64_t accepted_before;                   /* some beats ago */
    struct bus_refusal {
        char key[CURVE_TEXT_BYTES];
        uint64_t until_us;
    } refusals[BUS_REFUSALS_MAX];
    uint64_t beats;
    uint64_t monitors; /* so far; makes their names */
};

MUST_CHECK enum status bus_socket_open(struct bus *bus, int type, void *owner, bool (*drain)(void *owner),
                                       struct bus_socket **out, struct error *error);
void bus_socket_close(struct bus_socket *socket); /* NULL is fine; drain does not run again; held frames are lost */
void bus_socket_mark(struct bus_socket *socket);
MUST_CHECK enum status bus_socket_set(struct bus_socket *socket, int option, int value, struct error *error);
MUST_CHECK enum status bus_socket_set_key(struct bus_socket *socket, int option, const uint8_t key[CURVE_KEY_BYTES],
                                          struct error *error);
/* Limits that every message socket has: HWM, MAXMSGSIZE, handshake time, TCP's patience. ZMTP's heartbeats stay off:
 * they abort the process when a peer dies while its queue is full (libzmq#4364), and end a healthy one that we don't
 * read. */
MUST_CHECK enum status bus_socket_set_limits(struct bus_socket *socket, size_t frame_bytes_max, int queue_max,
                                             struct error *error);
/* These four go on when a signal comes; an error is ZeroMQ's errno, and 0 is success.
 * One frame, copied. Once more after EAGAIN, because only reading ZMQ_EVENTS makes ZeroMQ take notice at once that
 * there is room again. Marks dirty. */
int bus_socket_send(struct bus_socket *socket, const void *data, size_t length, int flags);
bool bus_socket_receive(struct bus_socket *socket, zmq_msg_t *part); /* false: nothing waits */
int bus_socket_bind(struct bus_socket *socket, const char *endpoint);
int bus_socket_connect(struct bus_socket *socket, const char *endpoint);
/* As bus_socket_send; a ROUTER's routing id goes before it. */
int bus_socket_send_note(struct bus_socket *socket, enum bus_note note, struct bytes second);
/* False: nothing waits. Else the message is to be closed; a shape that nobody knows has neither a note nor frames. */
bool bus_message_receive(struct bus_socket *socket, struct bus_message *message);
void bus_message_close(struct bus_message *message);
/* The monitor of `watched`, open in *out. */
MUST_CHECK enum status bus_monitor_open(struct bus_socket *watched, int events, void *owner, bool (*drain)(void *owner),
                                        struct bus_socket **out, struct error *error);
/* Both may be NULL. Always this way, and before `watched` is closed. */
void bus_monitor_close(struct bus_socket *watched, struct bus_socket *monitor);
/* False: no event waits. */
bool bus_monitor_next(struct bus_socket *monitor, unsigned *event, unsigned *value);
/* Receives what is left of a message of many parts. */
void bus_socket_drop_parts(struct bus_socket *socket, bool more);
bool bus_allows(const struct bus *bus, const uint8_t public_key[CURVE_KEY_BYTES]);
/* bus_disallow's half in bus_server.c: channels of that key end. */
void bus_server_refuse(struct bus_server *server, const uint8_t public_key[CURVE_KEY_BYTES]);
/* One beat: what the timer does every BUS_BEAT_MS, and tests as often as they like. */
void bus_beat(struct bus *bus);
void bus_server_beat(struct bus_server *server);
void bus_client_beat(struct bus_client *client);
struct bus_server *bus_server_of_link(struct list *link);
struct bus_client *bus_client_of_link(struct list *link);

#endif
