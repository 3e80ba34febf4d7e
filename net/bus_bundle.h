/* net/bus_bundle: the short frames that one turn of the loop has for one peer, as one message of ZeroMQ.
 *
 * A message costs about a dozen system calls on its way to ZeroMQ's thread and from the peer's, and a seal of its own,
 * whatever it holds. So a side that bundles (bus.h) holds short frames back until its loop is about to sleep, or the
 * bundle is full. A bundle of one frame leaves as that frame; others leave as a note whose second part has each frame
 * after its length, 32 bits, little-endian. Only a peer whose beats say that it reads bundles gets any.
 *
 * A bundle that finds ZeroMQ's queue full stays where it is, and goes before all later frames. */
#ifndef SHOAL_NET_BUS_BUNDLE_H
#define SHOAL_NET_BUS_BUNDLE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/bytes.h"

enum {
    BUS_BUNDLE_FRAMES_MAX = 32, /* the peer shall have work while a long turn goes on */
    BUS_BUNDLE_BYTES_MAX = 32 << 10
};

struct bus_socket;

struct bus_bundle {
    struct buf bytes;
    size_t count;
};

/* Neither the bundle nor what the peer takes for one message may be longer than frame_bytes_max. */
void bus_bundle_init(struct bus_bundle *bundle, size_t frame_bytes_max);
void bus_bundle_drop(struct bus_bundle *bundle); /* it is empty and has no memory afterwards */
/* False: it has no room for the frame. */
bool bus_bundle_add(struct bus_bundle *bundle, struct bytes frame);
/* Not an empty one. As bus_socket_send; it is empty after a success. */
int bus_bundle_send(struct bus_bundle *bundle, struct bus_socket *socket);

/* The frames of a note's second part, as views into it; 0: it is not a bundle. */
size_t bus_bundle_read(struct bytes part, struct bytes frames[BUS_BUNDLE_FRAMES_MAX]);

#endif
