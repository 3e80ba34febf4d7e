/* net/bus/bus_bundle: the short frames that one turn of the loop has for one peer, as one message of ZeroMQ.
 *
 * A message costs about a dozen system calls on its way to ZeroMQ's thread and from the peer's, and a seal of its own,
 * whatever it holds. So a side that bundles (bus.h) holds short frames back until its loop is about to sleep, or the
 * bundle is full. A bundle of one frame leaves as that frame; others leave as a note whose second part has each frame
 * after its length, 32 bits, little-endian. Only a peer whose beats say that it reads bundles gets any.
 *
 * A bundle that finds ZeroMQ's queue full stays where it is, and goes before all later frames. Both sides of
 * a connection send every frame through here, whether they bundle or not. */
#ifndef SHOAL_NET_BUS_BUS_BUNDLE_H
#define SHOAL_NET_BUS_BUS_BUNDLE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/list.h"
#include "base/status.h"

enum {
    BUS_BUNDLE_FRAMES_MAX = 32, /* the peer shall have work while a long turn goes on */
    BUS_BUNDLE_BYTES_MAX = 32 << 10
};

struct bus_socket;

/* What is on its way to one peer. */
struct bus_bundle {
    struct bus_socket *socket;
    /* Of a ROUTER: sends the peer's routing id, as bus_socket_send. NULL: the socket has one peer. */
    int (*address)(struct bus_bundle *bundle);
    bool is_on; /* we bundle, and the peer reads bundles */
    struct buf bytes;
    size_t count;
    struct list holding; /* in socket->holding while it has frames */
};

/* Neither the bundle nor what the peer takes for one message may be longer than frame_bytes_max. */
void bus_bundle_init(struct bus_bundle *bundle, struct bus_socket *socket, int (*address)(struct bus_bundle *bundle),
                     size_t frame_bytes_max);
void bus_bundle_drop(struct bus_bundle *bundle); /* it is empty and has no memory afterwards */
/* Into the bundle, into the next one, or by itself. FULL: ZeroMQ's queue is; CLOSED: the peer is gone. */
MUST_CHECK enum status bus_bundle_send(struct bus_bundle *bundle, struct bytes frame);
/* Sends what the socket's bundles hold: before it is closed, and in a drain that is about to receive, so those sends need
 * no further drain. Where one found no room there is another after BUS_AGAIN_MS: receiving may swallow the news that
 * there is some. */
void bus_bundle_flush_all(struct bus_socket *socket);

/* The frames of a note's second part, as views into it; 0: it is not a bundle. */
size_t bus_bundle_read(struct bytes part, struct bytes frames[BUS_BUNDLE_FRAMES_MAX]);

#endif
