/* lookup: see lookup.h. A position in a chain is that of the successor, so it is never 0. */
#include "sched/engine/lookup.h"

#include <stddef.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum { ORDERS = 3, BUCKETS_MAX = 1 << 14 };

static const uint32_t orders[ORDERS] = {8, 3, 1};

void lookup_init(struct lookup *lookup, uint32_t capacity)
{
    *lookup = (struct lookup){.ids = mem_alloc_array(capacity, sizeof(uint32_t)), .capacity = capacity, .buckets = 1};
    while (lookup->buckets < MIN_OF(capacity, (uint32_t)BUCKETS_MAX))
        lookup->buckets *= 2;
}

static void drop_index(struct lookup *lookup)
{
    mem_free(lookup->newest);
    mem_free(lookup->earlier);
    lookup->newest = lookup->earlier = NULL;
    lookup->indexed = 0;
}

void lookup_free(struct lookup *lookup)
{
    drop_index(lookup);
    mem_free(lookup->ids);
    *lookup = (struct lookup){0};
}

void lookup_append(struct lookup *lookup, const uint32_t *ids, uint32_t count)
{
    CHECK(count <= lookup->capacity);
    if (count > lookup->capacity - lookup->count) {
        const uint32_t kept = MIN_OF(lookup->count / 2, lookup->capacity - count);
        memmove(lookup->ids, lookup->ids + lookup->count - kept, kept * sizeof(*ids));
        lookup->count = kept;
        drop_index(lookup);
    }
    memcpy(lookup->ids + lookup->count, ids, count * sizeof(*ids));
    lookup->count += count;
}

/* The head of the chain for the ids that end before `end`. */
static uint32_t *chain_of(const struct lookup *lookup, size_t order, const uint32_t *end)
{
    uint64_t hash = 0;
    for (const uint32_t *id = end - orders[order]; id < end; id++)
        hash = (hash + *id + 1) * UINT64_C(0x9e3779b97f4a7c15);
    return &lookup->newest[order * lookup->buckets + (hash >> 40 & (lookup->buckets - 1))];
}

static void index_new(struct lookup *lookup)
{
    if (lookup->newest == NULL) {
        lookup->newest = mem_new_array(uint32_t, (size_t)ORDERS * lookup->buckets);
        lookup->earlier = mem_alloc_array((size_t)ORDERS * lookup->capacity, sizeof(uint32_t));
    }
    for (; lookup->indexed < lookup->count; lookup->indexed++) {
        const uint32_t at = lookup->indexed;
        for (size_t order = 0; order < ORDERS; order++) {
            if (at < orders[order] || lookup->ids[at] == LOOKUP_BREAK)
                continue;
            uint32_t *newest = chain_of(lookup, order, lookup->ids + at);
            lookup->earlier[(size_t)at * ORDERS + order] = *newest;
            *newest = at;
        }
    }
}

static uint32_t common_end(const uint32_t *a, uint32_t a_count, const uint32_t *b, uint32_t b_count)
{
    const uint32_t most = MIN_OF(MIN_OF(a_count, b_count), (uint32_t)LOOKUP_LENGTH_MAX);
    uint32_t length = 0;
    while (length < most && a[a_count - 1 - length] == b[b_count - 1 - length])
        length++;
    return length;
}

static struct lookup_match elect(const uint32_t *successors, uint32_t count, uint32_t length)
{
    struct lookup_match match = {.length = length};
    uint32_t most = 0;
    for (uint32_t i = 0; i + most < count; i++) {
        uint32_t votes = 0;
        for (uint32_t j = i; j < count; j++)
            votes += successors[j] == successors[i];
        if (votes > most) {
            most = votes;
            match.id = successors[i];
        }
    }
    match.vote = count == 1 ? LOOKUP_ALONE : 3 * most > 2 * count ? LOOKUP_AGREED : LOOKUP_DISPUTED;
    return match;
}

struct lookup_match lookup_find(struct lookup *lookup, const uint32_t *context, uint32_t count)
{
    if (lookup->count == 0)
        return (struct lookup_match){0};
    index_new(lookup);
    for (size_t order = 0; order < ORDERS; order++) {
        uint32_t successors[LOOKUP_CANDIDATES], found = 0, longest = orders[order];
        uint32_t at = count >= longest ? *chain_of(lookup, order, context + count) : 0;
        for (int visited = 0; at != 0 && visited < LOOKUP_CANDIDATES; visited++) {
            const uint32_t length = common_end(lookup->ids, at, context, count);
            if (length > longest) {
                longest = length;
                found = 0;
            }
            if (length == longest)
                successors[found++] = lookup->ids[at];
            at = lookup->earlier[(size_t)at * ORDERS + order];
        }
        if (found > 0)
            return elect(successors, found, longest);
    }
    return (struct lookup_match){0};
}
