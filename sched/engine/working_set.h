/* sched/engine/working_set: how much of a replica's KV cache its active conversations need, and how many more would fit.
 *
 * The replica counts them, because only it sees every turn, whichever router sent it. A prompt continues a conversation if it begins
 * with that one's last prompt, but for the last tokens, which templates rewrite. A conversation is active while a turn runs, and for
 * about three times the usual pause afterwards, at most WORKING_SET_PAUSE_US.
 *
 * A conversation counts with its tokens beyond the prefix that it shares with others. It is going to grow, so it counts at least as
 * much as returning ones have on average. One that has not returned yet counts with the share of first turns that lately did.
 *
 * A conversation is forgotten WORKING_SET_MEMORY_US after its last turn. Beyond WORKING_SET_MAX, new ones are not counted. Pure. */
#ifndef SHOAL_SCHED_ENGINE_WORKING_SET_H
#define SHOAL_SCHED_ENGINE_WORKING_SET_H

#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"

enum {
    WORKING_SET_MAX = 4096,
    WORKING_SET_PAUSE_US = 30000000,
    WORKING_SET_MEMORY_US = 120000000,
    WORKING_SET_TENANTS_MAX = 64
};

struct working_set {
    struct list all;
    struct map conversations; /* by the hash of their last prompt */
    uint32_t *prefixes;       /* hashes of first turns' blocks; a newer one takes the slot of an older one */
    struct working_mean {
        double value, count;
    } tokens, turn_tokens, log_pause_us, returns;
};

struct working_set_report {
    uint64_t room_told; /* 1 + the number of further conversations that fit; 0: there is plenty of room */
    uint32_t tenants[WORKING_SET_TENANTS_MAX]; /* then those whose conversations have returned */
    size_t tenants_count;
    uint64_t turn_tokens; /* not 0: they evict each other already, and a turn adds so many on the mean */
};

void working_set_init(struct working_set *set);
void working_set_free(struct working_set *set); /* zeros are fine */
/* A turn begins. Returns its name for working_set_end. */
uint64_t working_set_begin(struct working_set *set, uint32_t tenant, const uint32_t *ids, size_t ids_count,
                           uint64_t now_us);
void working_set_end(struct working_set *set, uint64_t name, uint32_t answer_tokens, uint64_t now_us);
/* Also forgets what is old. */
void working_set_report(struct working_set *set, uint64_t pool_tokens, uint64_t now_us, struct working_set_report *out);

#endif
