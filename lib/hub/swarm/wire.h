/* hub/swarm/wire: what a node that lacks a model's files (the taker) and one that has them (the giver) say to each other,
 * over a connection of net/link with the giver's token:
 *
 *   ASK     taker → giver   bytes [at, at + tag) of a file. Data: the list's id, then the file's name. Several may be under way
 *   PART    giver → taker   those bytes; in the order in which they were asked for
 *   ABSENT  giver → taker   the file is not here, or not as the list has it. A giver that is still fetching is asked again
 *   FULL    giver → taker   others are being served: ask the leader again
 *
 * The taker ends the connection when it has what it wants. Its connections have the same random member number, and take one slot
 * together. */
#ifndef SHOAL_HUB_SWARM_WIRE_H
#define SHOAL_HUB_SWARM_WIRE_H

#include "hub/name.h"
#include "net/link/link.h"

enum { SWARM_ASK = LINK_KIND_USER, SWARM_PART, SWARM_ABSENT, SWARM_FULL };

enum {
    SWARM_ID_BYTES = 16,          /* the start of a list's BLAKE2b: proto/files */
    SWARM_PART_BYTES = 512 << 10, /* at most, of one ASK */
    SWARM_ASKS_MAX = 8,           /* under way on one connection */
    SWARM_ASK_DATA_BYTES = SWARM_ID_BYTES + HUB_PATH_MAX,
    SWARM_EPOCH = 1,
    SWARM_BEAT_US = 1000000,
    SWARM_SILENCE_US = 10000000
};

#endif
