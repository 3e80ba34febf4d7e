/* net/bus/bus_feed: follows the numbered messages of another project's ZeroMQ publisher, each once and in order.
 *
 * A message's last two frames are its sequence number (from 0; 8 bytes, big endian) and its payload. A publisher drops
 * what a subscriber is too late or too slow for, so after a gap the feed asks its replay socket: a DEALER sends an
 * empty frame and the first number wanted, and gets messages of the same form until one is numbered 2^64 - 1. vLLM and
 * SGLang publish their KV events in this way.
 *
 * Nothing is encrypted or authenticated, so only ipc:// endpoints are taken. The publisher need not exist yet, and is
 * dialled again when it goes away. Loop's thread only. */
#ifndef SHOAL_NET_BUS_BUS_FEED_H
#define SHOAL_NET_BUS_BUS_FEED_H

#include "base/bytes.h"
#include "base/status.h"
#include "net/bus/bus.h"

struct bus_feed;

struct bus_feed_config {
    const char *endpoint, *replay_endpoint; /* ipc://PATH; copied */
    unsigned replay_timeout_ms;             /* of silence, after which a gap is given up; 0: 5 s */
    void *context;
    /* Neither may close the feed. */
    void (*received)(void *context, struct bytes payload);
    /* Messages are missing for good before the next one, or the publisher has started over. */
    void (*lost)(void *context);
};

MUST_CHECK enum status bus_feed_open(struct bus *bus, const struct bus_feed_config *config, struct bus_feed **out,
                                     struct error *error);
/* Before bus_close. No callback comes after it; NULL is fine. */
void bus_feed_close(struct bus_feed *feed);

#endif
