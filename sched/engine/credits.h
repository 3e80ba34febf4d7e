/* sched/engine/credits: how many more streams each of an engine's routers may send.
 *
 * An engine holds streams_max streams. It promises places ahead, so that a router knows where a stream will be taken
 * before it sends it. What goes over the wire is a total: submits are numbered from 1 since the router attached, and
 * the engine names the first number that must wait. So a submit under way is counted once, wherever it is, a lost
 * report is made up for by the next one, and whoever attaches again begins at 0 on both sides.
 *
 * A promise can't be taken back, so each router holds only a window of them, refilled as it sends: idle routers
 * keep at most a quarter of the places from the others. While places are short the router that has the fewest gets the
 * next one. A router that counts nothing gets what is not promised to others. Where routers
 * outnumber places promises may exceed them, and a submit may find its place taken: it is refused, and sent again.
 *
 * A new replica has nothing queued and nothing cached, so for a moment every router would send it everything. It opens
 * a tenth of its places at first, and all of them within CREDITS_OPEN_US (credits_open). Meanwhile each router has
 * a promise as long as an open place is free, whatever the others hold.
 * Pure; the routers' parts are embedded in their owner. */
#ifndef SHOAL_SCHED_ENGINE_CREDITS_H
#define SHOAL_SCHED_ENGINE_CREDITS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

enum { CREDITS_OPEN_US = 10000000 };
enum { WAITING_SHARE = 4 }; /* places for streams that wait for the batch, for each that may run in it */

struct credits {
    uint32_t streams_max;
    uint32_t open;    /* of these places, those that are promised at all */
    uint32_t streams; /* that have a place, of all routers and of those that went */
    struct list routers;
    size_t routers_count;
};

struct credits_router {
    struct list node;
    uint32_t streams; /* that have a place */
    uint64_t taken;   /* submits since it attached */
    uint64_t granted; /* how many it may have sent by now */
    uint64_t told;    /* … as it last heard */
};

void credits_init(struct credits *credits, uint32_t streams_max);
/* The replica has served beside others for so long; until this is first called, all places are open. */
void credits_open(struct credits *credits, uint64_t age_us);
/* Also when it attaches again: its streams keep their places. The first time the struct must be zero. */
void credits_attach(struct credits *credits, struct credits_router *router);
/* The router went; its streams keep their places until credits_end(credits, NULL). */
void credits_leave(struct credits *credits, struct credits_router *router);

/* A submit came. True: it has a place, until credits_end. */
bool credits_take(struct credits *credits, struct credits_router *router);
/* The router gave the stream up, which has its place until it is over. */
void credits_disown(struct credits_router *router);
/* A stream is over; NULL: it was disowned, or its router went. */
void credits_end(struct credits *credits, struct credits_router *router);

/* Promises the places that are free. After any of the above, before credits_due. */
void credits_spread(struct credits *credits);
/* The router has used up most of what it was told of, and there is more. */
bool credits_due(const struct credits_router *router);
/* For hello and load: the number of the first submit that must wait. */
uint64_t credits_tell(struct credits_router *router);

/* For a router: whether a stream may have one of so many free places. While more wait there than are served, it leaves the last ones to
 * others, and loses nothing. */
bool credits_may_take(uint64_t places, uint64_t waiting, uint64_t served, uint64_t leaves);

#endif
