/* sched/routing/hot: prefixes that come again and again, by the prompts that one router sees; what a new replica should have.
 *
 * A few chains of block hashes (sched/prefix), each with how much of it was shared with the prompt before it: of a
 * conversation all but its last turn, of a system prompt what all of its users have in common. What is used
 * least makes room. Hashes are keyed, so chains of other tenants, models and numerics never meet. Pure. */
#ifndef SHOAL_SCHED_ROUTING_HOT_H
#define SHOAL_SCHED_ROUTING_HOT_H

#include <stddef.h>
#include <stdint.h>

#include "sched/prefix.h"
#include "sched/routing/residency.h"

enum { HOT_CHAINS = 32, HOT_BLOCKS_MAX = 128 };

struct hot_chain {
    uint8_t hashes[HOT_BLOCKS_MAX][PREFIX_HASH_BYTES]; /* the last prompt's */
    size_t count;
    size_t shared; /* leading ones that came at least twice; 0: it was seen once */
    uint64_t uses;
    struct residency residency;
};

struct hot {
    struct hot_chain chains[HOT_CHAINS]; /* the most used first, then the last used; the last one makes room */
    uint64_t prompts;
};

/* A prompt came, of so many full blocks; beyond HOT_BLOCKS_MAX they don't count. */
void hot_see(struct hot *hot, const struct residency *residency, const uint8_t (*hashes)[PREFIX_HASH_BYTES],
             size_t count);

#endif
