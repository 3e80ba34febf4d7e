/* sched/routing/route_prefix: which KV blocks a replica holds, as its own events tell.
 *
 * A set of block hashes (sched/prefix) per replica, kept by kv_events in sequence; a gap or another generation makes it
 * *stale*: it then holds nothing until a whole snapshot has come. A stale or wrong entry only costs a
 * recomputation. Events that come while it is stale are dropped: the channel is ordered, so the snapshot has them.
 * Hashes are keyed with the tenant's secret, so they are uniform and need no further hashing. Half of each is kept.
 *
 * A set that would exceed blocks_max is *sampled*: it keeps only the hashes that begin with `shift` zero bits, one in 2^shift. A match
 * then ends at the last such block, about 2^shift blocks early, so long prefixes are still found and short ones may not be. Pure. */
#ifndef SHOAL_SCHED_ROUTING_ROUTE_PREFIX_H
#define SHOAL_SCHED_ROUTING_ROUTE_PREFIX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/recall.h"
#include "sched/prefix.h"

struct route_prefix {
    uint64_t *slots; /* open addressing, linear probing; zero: empty */
    size_t capacity; /* a power of two, or 0 */
    size_t count;
    size_t blocks_max;
    unsigned shift;
    struct prefix_kinds kinds; /* the replica's, set by whoever hears its hello */
    uint64_t generation;
    uint64_t sequence;    /* of the last events applied */
    uint64_t parts_taken; /* of the snapshot that is coming in */
    bool fresh;           /* false: stale, a snapshot is needed */
};

void route_prefix_init(struct route_prefix *prefix, size_t blocks_max);
void route_prefix_free(struct route_prefix *prefix);
/* Sets blocks_max to what fits into so much memory, and samples at once if it has to. */
void route_prefix_limit(struct route_prefix *prefix, size_t bytes_max);
size_t route_prefix_bytes(const struct route_prefix *prefix);
/* The channel is new: nothing is known, a snapshot must be asked for. */
void route_prefix_forget(struct route_prefix *prefix);

/* Each returns true when a snapshot should be asked for. Lengths that are no multiple of 16 count as a gap. */
bool route_prefix_events(struct route_prefix *prefix, uint64_t generation, uint64_t sequence, struct bytes stored,
                         struct bytes removed);
bool route_prefix_snapshot(struct route_prefix *prefix, uint64_t generation, uint64_t sequence, uint64_t part,
                           uint64_t parts, struct bytes hashes);
/* What load says of the last events sent: a lost tail shows here. */
bool route_prefix_check(const struct route_prefix *prefix, uint64_t sequence);

/* Also true of a hash outside the sample. */
bool route_prefix_holds(const struct route_prefix *prefix, const uint8_t hash[PREFIX_HASH_BYTES]);
/* How many of a chain's blocks it is known to hold. */
size_t route_prefix_leading(const struct route_prefix *prefix, const uint8_t (*hashes)[PREFIX_HASH_BYTES],
                            size_t count);

/* The names of a text's full blocks, one after the other: computed when somebody first looks so far, and kept. The ids
 * may grow, but those that are hashed must stay as they are; another key or salt begins anew. Zeros: empty. */
struct route_chain {
    uint8_t (*hashes)[PREFIX_HASH_BYTES];
    size_t count, capacity;
    size_t resumed; /* of them, from a kept chain */
    uint8_t cache_key[32], cache_salt[32];
};
void route_chain_free(struct route_chain *chain);
/* The first `blocks` of them, until the next call; ids has as many full blocks. */
const uint8_t (*route_chain_of(struct route_chain *chain, const uint32_t *ids, size_t blocks,
                               const uint8_t cache_key[32], const uint8_t cache_salt[32]))[PREFIX_HASH_BYTES];
/* Keeps what a long chain has of these ids, for the conversation's next turn, unless so little is new that hashing it
 * again costs less than the copy. */
void route_chain_keep(const struct route_chain *chain, struct recall *kept, const uint32_t *ids, size_t ids_count);
/* Begins an empty chain with the blocks that these ids share with one that was kept under the same key. */
void route_chain_resume(struct route_chain *chain, struct recall *kept, const uint32_t *ids, size_t ids_count,
                        const uint8_t cache_key[32]);

/* False: it lacks one of the first `count` blocks. */
bool route_prefix_may_hold(const struct route_prefix *prefix, const uint8_t (*hashes)[PREFIX_HASH_BYTES], size_t count);
/* How many leading tokens of ids each replica holds: cached_tokens[i] of prefixes[i]. All replicas share cache_salt. At
 * most ⌊(count − 1) / 16⌋ blocks count, since the last token is always computed. Whoever holds a block holds those
 * before it (sched/engine/kv), so that a few looks find the last one; the chain grows to at most twice of what is held. With kinds,
 * the count ends at the last block whose window and state are held, too. */
void route_prefix_match(const struct route_prefix *const *prefixes, size_t prefixes_count, struct route_chain *chain,
                        const uint32_t *ids, size_t ids_count, const uint8_t cache_key[32],
                        const uint8_t cache_salt[32], uint64_t *cached_tokens);

#endif
