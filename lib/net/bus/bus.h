/* net/bus/bus: encrypted message channels between shoal's processes: ZeroMQ DEALER to ROUTER, CURVE and a ZAP allow-list.
 *
 * One bus per process (one ZeroMQ context), on one loop. A *server* binds and talks to many peers, told apart by their
 * CURVE public key and a channel number; a *client* dials one server. Frames are opaque here. Who is not on the
 * allow-list never gets a byte through. All sockets have finite high-water marks, MAXMSGSIZE, LINGER 0 and
 * ROUTER_MANDATORY; a send that would block is STATUS_FULL, one to a vanished peer STATUS_CLOSED. Both sides beat
 * through their loops, so that either notices when the other one is stopped or cut off; a loop may be held up for 4 s
 * without losing a connection.
 *
 * A side that says much in short frames may bundle them: they then leave when its loop is about to sleep, not at once
 * (bus_bundle.h). The receiver sees no difference.
 *
 * Loop's thread only. ZMQ_FD is edge-triggered: the implementation drains after every send and receive and looks again
 * in a prepare handle. */
#ifndef SHOAL_NET_BUS_BUS_H
#define SHOAL_NET_BUS_BUS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/crypto.h"
#include "base/status.h"
#include "net/loop.h"

struct bus;
struct bus_server;
struct bus_client;

struct bus_identity {
    uint8_t public_key[CURVE_KEY_BYTES];
    uint8_t secret_key[CURVE_KEY_BYTES];
};

MUST_CHECK enum status bus_open(struct loop *loop, const struct bus_identity *identity, struct bus **out,
                                struct error *error);
/* For a process that dials more than 4,096 peers. Each takes BUS_CLIENT_FILES file descriptors. */
enum { BUS_CLIENT_FILES = 4 };
MUST_CHECK enum status bus_open_sized(struct loop *loop, const struct bus_identity *identity, int clients_max,
                                      struct bus **out, struct error *error);
/* Closes its servers and clients too, without their callbacks. May block for milliseconds while ZeroMQ's thread ends;
 * what is still queued is dropped (LINGER 0). */
void bus_close(struct bus *bus);

/* The allow-list of the whole process: public keys that may connect to its servers. The channels of whoever is
 * taken off it are closed. */
void bus_allow(struct bus *bus, const uint8_t public_key[CURVE_KEY_BYTES]);
void bus_disallow(struct bus *bus, const uint8_t public_key[CURVE_KEY_BYTES]);
uint64_t bus_refused(const struct bus *bus); /* handshakes that the allow-list refused */
/* The Z85 text of one of the keys that it has refused in the last minute, and still would. NULL: none has that position. */
enum { BUS_REFUSALS_MAX = 8 };
const char *bus_refused_key(const struct bus *bus, size_t position);

/* Who sent: the authenticated key, and the channel (one per connection, unique in the process's life). */
struct bus_peer {
    uint8_t public_key[CURVE_KEY_BYTES];
    uint64_t channel;
};

struct bus_server_config {
    const char *endpoint;    /* tcp://host:port, a name of this host too; port 0 or * takes a free one */
    size_t frame_bytes_max;  /* a peer that sends a larger one loses its connection, and nobody else does */
    size_t answer_bytes_max; /* of frames that it sends, if they may be larger */
    int queue_max;           /* messages per peer and direction, beside what the kernel's buffers hold */
    bool bundles;            /* a bundle is one message */
    void *context;
    void (*received)(void *context, const struct bus_peer *peer, struct bytes frame);
    /* The connection is gone: at once when its process died or closed it, after 5 to 6 s of silence otherwise, and
     * within 2 s for a peer that left before the loop first looked. Called once for each channel that `received` has
     * seen, never before its last frame, never for others. May be NULL. */
    void (*closed)(void *context, uint64_t channel);
};
MUST_CHECK enum status bus_serve(struct bus *bus, const struct bus_server_config *config, struct bus_server **out,
                                 struct error *error);
const char *bus_server_endpoint(const struct bus_server *server); /* with the real port */
/* STATUS_FULL, STATUS_CLOSED (also for unknown channels), or STATUS_LIMIT above both maximums. OK means queued: what
 * the peer did not take before it went is lost. */
MUST_CHECK enum status bus_server_send(struct bus_server *server, uint64_t channel, struct bytes frame);
/* No callback comes after it; safe inside a callback of its own. The port is free again a moment later. */
void bus_server_close(struct bus_server *server);

struct bus_client_config {
    const char *endpoint;
    uint8_t server_key[CURVE_KEY_BYTES];
    const struct bus_identity *identity; /* who dials, as long as the client lives; NULL: the bus's own */
    size_t frame_bytes_max;
    int queue_max;
    bool bundles;
    void *context;
    void (*received)(void *context, struct bytes frame);
    /* The connection's handshake succeeded / it broke, or the server was silent for 5 to 6 s (it is dialled again by
     * itself until bus_client_close). Each may be NULL. Nothing that was sent before a break reaches the peer's
     * successor. */
    void (*connected)(void *context);
    void (*disconnected)(void *context);
};
MUST_CHECK enum status bus_dial(struct bus *bus, const struct bus_client_config *config, struct bus_client **out,
                                struct error *error);
/* STATUS_CLOSED while not connected; else as bus_server_send. */
MUST_CHECK enum status bus_client_send(struct bus_client *client, struct bytes frame);
bool bus_client_connected(const struct bus_client *client);
/* The server does not know our key, or did not when it was dialled last; it is dialled on. */
bool bus_client_refused(const struct bus_client *client);
void bus_client_close(struct bus_client *client); /* no callback comes after it; safe inside a callback of its own */

#endif
