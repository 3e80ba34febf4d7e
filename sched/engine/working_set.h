/* sched/engine/working_set: how much of a replica's KV cache its active conversations need, and whether others should wait for them.
 *
 * The replica counts them, because only it sees every turn, whichever router sent it. A prompt continues a conversation if it begins
 * with that one's last prompt, but for the last tokens, which templates rewrite. A conversation is active while a turn runs, and for
 * about three times the usual pause afterwards, at most WORKING_SET_PAUSE_US.
 *
 * A conversation counts with its tokens beyond the prefix that it shares with others. Unless it is small beside them, it is going to
 * grow, so it counts at least as much as returning ones have on average. With that
 * it holds a seat in an account (sched/fair), which gives each tier, tenant and key its room. Whoever holds
 * less than its share has room even in a full cache. The youngest conversations of a key that then holds clearly more than its
 * share are *surplus*: they lose their seats, and their next turns need room like new conversations. So is one that came in
 * while it was small, and finds no room when it grows.
 *
 * Room is reported only after returning turns have really missed so much of their prefixes that this took a quarter of the replica's time,
 * and while holding can gain work: the conversations that fit into the cache come back faster than it could compute them again, and
 * would have a fifth more turns than all of them have now. Once the misses stop, the
 * room grows, until they return or nobody needs to wait. So a cache that is larger than the replica knows gets used.
 *
 * A conversation is forgotten WORKING_SET_MEMORY_US after its last turn. Beyond WORKING_SET_MAX, new ones are not counted. Pure. */
#ifndef SHOAL_SCHED_ENGINE_WORKING_SET_H
#define SHOAL_SCHED_ENGINE_WORKING_SET_H

#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "sched/cost.h"
#include "sched/fair.h"

enum {
    WORKING_SET_MAX = 4096,
    WORKING_SET_PAUSE_US = 30000000,
    WORKING_SET_MEMORY_US = 120000000,
    WORKING_SET_HOLDERS_MAX = 64
};

struct working_set {
    struct fair account;
    struct map conversations; /* by the hash of their last prompt */
    uint32_t *prefixes;       /* hashes of first turns' blocks; a newer one takes the slot of an older one */
    struct working_mean {
        double value, count;
    } tokens, turn_tokens, answer_tokens;           /* small conversations count in no mean */
    struct working_mean log_pause_us, log_client_s; /* the second is without the wait in a router */
    uint64_t proven_until_us; /* misses justify holding until then, and the room grows afterwards; 0: nobody is held */
    double missed_tokens;     /* that returning turns should have found cached: since the last report, */
    double recent_tokens;     /* and as a fading sum */
    double returned_tokens;   /* of all returning turns, likewise */
    bool has_hits;            /* a server that has never reported one may not count cached tokens, */
    bool overflows;           /* so its misses count only while the conversations exceed its cache */
    uint64_t saturated_until_us; /* holding removes its own evidence, and a rating takes a while to follow */
    uint32_t small_tokens;       /* as of the last report */
    uint64_t
        timely_us; /* likewise: a cache full of conversations that pause for longer saves too little to hold for it */
};

struct working_turn {
    struct fair_claim claim;
    const uint32_t *ids;
    size_t ids_count;
    uint64_t waited_us; /* in its router */
};

/* Without room_told, nobody needs to wait. */
struct working_set_report {
    uint64_t room_told;                 /* 1 + the number of further conversations that fit */
    uint32_t room_tokens[FAIR_CLASSES]; /* by tier, for a tenant that holds nothing */
    /* A name and a room: of each key that holds several conversations, and of such a tenant for its other keys. If there are more
     * of them, none is told, and a tier's room is what it and the higher tiers leave. */
    uint32_t holders[2 * WORKING_SET_HOLDERS_MAX];
    size_t holders_count;
    uint32_t
        surplus[2 *
                WORKING_SET_HOLDERS_MAX]; /* a position in each one's last prompt, and a hash of the tokens before it */
    size_t surplus_count;
    uint64_t small_tokens;                     /* a request that adds no more needs no room */
    uint32_t tenants[WORKING_SET_HOLDERS_MAX]; /* whose conversations have returned, and are not small */
    size_t tenants_count;
    uint64_t warm_tokens; /* of the active conversations that have returned, if their clients' pauses are that short */
    uint64_t turn_tokens; /* not 0: they evict each other already, and a turn adds so many on the mean */
};

void working_set_init(struct working_set *set);
void working_set_free(struct working_set *set); /* zeros are fine */
/* A turn begins. Returns its name for working_set_end. */
uint64_t working_set_begin(struct working_set *set, const struct working_turn *turn, uint64_t now_us);
/* Before the end of a turn that has been computed: so much of its prompt was cached. */
void working_set_found(struct working_set *set, uint64_t name, uint32_t cached_tokens);
void working_set_end(struct working_set *set, uint64_t name, uint32_t answer_tokens, uint64_t now_us);
/* Also forgets what is old. */
void working_set_report(struct working_set *set, uint64_t pool_tokens, const struct cost_model *cost, uint64_t now_us,
                        struct working_set_report *out);
/* Takes off a conversation for each of so many routers, whose turn comes first. Otherwise all would fill the same room at once. */
void working_set_leave_room(struct working_set_report *report, size_t routers);
uint32_t working_set_room(const struct working_set_report *report, const struct fair_claim *claim);
bool working_set_is_surplus(const struct working_set_report *report, const struct working_turn *turn);

#endif
