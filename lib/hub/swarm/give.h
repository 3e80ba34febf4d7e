/* hub/swarm/give: the seeder, which serves a node's verified model files to other members of the cluster.
 *
 * It serves few downloaders (takers) at a time, so that each finishes sooner and becomes a seeder itself: with two, a
 * model reaches a thousand nodes in seven rounds. Its bandwidth is limited and its threads have a low priority, to
 * protect inference. A download needs the token, which the leader gives to members that lack files. It changes every
 * hour. A busy seeder still gives a little to further takers, so that a router need not wait for a tokenizer. */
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
    /* The file, open for reading, when its digest is known to be the list's; else -1. *bytes: its size. On several threads at once. */
    int (*open)(void *context, const uint8_t list[SWARM_ID_BYTES], const char *name, uint64_t *bytes);
};

/* What the leader has to know. */
struct swarm_giver_told {
    uint16_t port;
    uint8_t token[LINK_TOKEN_BYTES];
    unsigned places; /* free download slots */
};

/* Starts its thread. BUSY: the port is taken. */
MUST_CHECK enum status swarm_giver_open(const struct swarm_giver_config *config, struct swarm_giver **out,
                                        struct error *error);
void swarm_giver_tell(struct swarm_giver *giver, struct swarm_giver_told *out);
void swarm_giver_close(struct swarm_giver *giver); /* NULL is fine */

#endif
