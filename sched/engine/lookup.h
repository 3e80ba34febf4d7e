/* sched/engine/lookup: a text of token ids with an index, which answers: what followed the last time the text read like this?
 *
 * Positions are chained by the hash of the 8, 3 and 1 ids before them, as in LZ77 compressors. A search visits at most
 * LOOKUP_CANDIDATES of each chain, the newest first, so its time does not depend on the text's length. The index is built by
 * the first search that needs it. Pure. */
#ifndef SHOAL_SCHED_ENGINE_LOOKUP_H
#define SHOAL_SCHED_ENGINE_LOOKUP_H

#include <stdint.h>

enum { LOOKUP_LENGTH_MAX = 32, LOOKUP_CANDIDATES = 16 };
#define LOOKUP_BREAK UINT32_MAX /* in a text: nothing matches across it, and it is never proposed */

struct lookup {
    uint32_t *ids; /* [capacity]; the owner may write beyond `count` */
    uint32_t count, capacity;
    uint32_t indexed;  /* positions that are in the chains */
    uint32_t buckets;  /* a power of two */
    uint32_t *newest;  /* [orders][buckets]: a position; 0: none. NULL before the first search */
    uint32_t *earlier; /* [capacity][orders]: the next position of the same chain */
};

/* What followed the longest matches. */
enum lookup_vote { LOOKUP_ALONE, LOOKUP_AGREED, LOOKUP_DISPUTED, LOOKUP_VOTES };

struct lookup_match {
    uint32_t length; /* of the context's end that was found, at most LOOKUP_LENGTH_MAX; 0: no match */
    uint32_t id;     /* the most frequent successor; among equals the newest */
    enum lookup_vote vote;
};

void lookup_init(struct lookup *lookup, uint32_t capacity);
void lookup_free(struct lookup *lookup); /* all zeros is fine */
/* At most `capacity` ids. If they do not fit, the older half of the text or more is dropped first. */
void lookup_append(struct lookup *lookup, const uint32_t *ids, uint32_t count);
/* `context` may be the text itself. */
struct lookup_match lookup_find(struct lookup *lookup, const uint32_t *context, uint32_t count);

#endif
