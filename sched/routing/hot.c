/* hot: see hot.h. */
#include "sched/routing/hot.h"

#include <string.h>

#include "base/check.h"

enum { FADE_PROMPTS = 1024 }; /* after so many, uses count for half */

/* A hash covers all before it: the chains part once. */
static size_t common(const struct hot_chain *chain, const uint8_t (*hashes)[PREFIX_HASH_BYTES], size_t count)
{
    size_t low = 0, high = MIN_OF(chain->count, count);
    while (low < high) {
        const size_t at = (low + high) / 2;
        if (memcmp(chain->hashes[at], hashes[at], PREFIX_HASH_BYTES) == 0)
            low = at + 1;
        else
            high = at;
    }
    return low;
}

/* The chain that this one goes on with, or shares the most with; but a few common words make no prefix of two. */
static struct hot_chain *find(struct hot *hot, const uint8_t (*hashes)[PREFIX_HASH_BYTES], size_t count, size_t *shared)
{
    struct hot_chain *best = NULL;
    *shared = 0;
    for (size_t i = 0; i < HOT_CHAINS; i++) {
        const size_t with = common(&hot->chains[i], hashes, count);
        if (with > *shared && 2 * with >= hot->chains[i].shared) {
            *shared = with;
            best = &hot->chains[i];
        }
    }
    return best;
}

static void fade(struct hot *hot)
{
    for (size_t i = 0; i < HOT_CHAINS; i++)
        hot->chains[i].uses /= 2;
}

void hot_see(struct hot *hot, const struct residency *residency, const uint8_t (*hashes)[PREFIX_HASH_BYTES],
             size_t count)
{
    size_t shared;
    count = MIN_OF(count, (size_t)HOT_BLOCKS_MAX);
    if (count == 0)
        return;
    if (++hot->prompts % FADE_PROMPTS == 0)
        fade(hot);
    struct hot_chain *chain = find(hot, hashes, count, &shared);
    const uint64_t uses = chain != NULL ? chain->uses : 0;
    if (chain == NULL)
        chain = &hot->chains[HOT_CHAINS - 1];
    memcpy(chain->hashes, hashes, count * PREFIX_HASH_BYTES);
    chain->count = count;
    chain->shared = shared;
    chain->uses = uses + 1;
    chain->residency = *residency;
    while (chain > hot->chains && chain->uses >= chain[-1].uses) {
        const struct hot_chain other = chain[-1];
        chain[-1] = *chain;
        *chain-- = other;
    }
}
