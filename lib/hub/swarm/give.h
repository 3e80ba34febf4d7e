/* hub/swarm/give: gives a node's checked files to other members of the cluster.
 *
 * Few takers at a time, since each then has its file sooner and becomes a giver itself: with two, a model is on a thousand
 * nodes after seven rounds. Its bytes per second are bounded, and its thread is nice, so that streams don't feel it. Who has
 * the token may take: the leader tells it to members that lack files. It is another one every hour. */
#ifndef SHOAL_HUB_SWARM_GIVE_H
#define SHOAL_HUB_SWARM_GIVE_H

#include <stdint.h>

#include "base/status.h"
#include "hub/swarm/wire.h"

enum { SWARM_TAKERS_MAX = 2 };

struct swarm_giver;

struct swarm_giver_config {
    const char *host; /* a numeric address, at which takers reach us, too */
    uint16_t port;    /* 0: a free one */
    uint64_t bytes_per_s;
    bool plain; /* as in struct link_config */
    void *context;
    /* The file, open for reading, when its digest is known to be the list's; else -1. *bytes: its size. The giver's thread. */
    int (*open)(void *context, const uint8_t list[SWARM_ID_BYTES], const char *name, uint64_t *bytes);
};

/* What the leader has to know. */
struct swarm_giver_told {
    uint16_t port;
    uint8_t token[LINK_TOKEN_BYTES];
    unsigned places; /* for takers, that are free */
};

/* Starts its thread. BUSY: the port is taken. */
MUST_CHECK enum status swarm_giver_open(const struct swarm_giver_config *config, struct swarm_giver **out,
                                        struct error *error);
void swarm_giver_tell(struct swarm_giver *giver, struct swarm_giver_told *out);
void swarm_giver_close(struct swarm_giver *giver); /* NULL is fine */

#endif
