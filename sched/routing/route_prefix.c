/* route_prefix: see route_prefix.h. Removal shifts back what was probed past the hole, so there are no tombstones. */
#include "sched/routing/route_prefix.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum { SLOTS_MIN = 256, SHIFT_MAX = 32 };

static const uint8_t empty_hash[PREFIX_HASH_BYTES];

static bool is_sampled(const struct route_prefix *prefix, uint64_t key)
{
    return key <= UINT64_MAX >> prefix->shift;
}

/* The key's slot, or the empty one where it would go. */
static size_t slot_of(const struct route_prefix *prefix, uint64_t key)
{
    size_t slot = key & (prefix->capacity - 1);
    while (prefix->slots[slot] != 0 && prefix->slots[slot] != key) {
        slot = (slot + 1) & (prefix->capacity - 1);
    }
    return slot;
}

void route_prefix_init(struct route_prefix *prefix, size_t blocks_max)
{
    *prefix = (struct route_prefix){.blocks_max = blocks_max};
}

void route_prefix_free(struct route_prefix *prefix)
{
    mem_free(prefix->slots);
    *prefix = (struct route_prefix){0};
}

void route_prefix_forget(struct route_prefix *prefix)
{
    mem_free(prefix->slots);
    *prefix = (struct route_prefix){.blocks_max = prefix->blocks_max, .kinds = prefix->kinds};
}

/* There is a free slot. */
static void put(struct route_prefix *prefix, uint64_t key)
{
    if (key != 0 && is_sampled(prefix, key) && prefix->count < prefix->blocks_max) {
        uint64_t *slot = &prefix->slots[slot_of(prefix, key)];
        prefix->count += *slot == 0;
        *slot = key;
    }
}

static void rebuild(struct route_prefix *prefix, size_t capacity)
{
    const struct route_prefix old = *prefix;
    prefix->slots = mem_new_array(uint64_t, capacity);
    prefix->capacity = capacity;
    prefix->count = 0;
    for (size_t i = 0; i < old.capacity; i++) {
        put(prefix, old.slots[i]);
    }
    mem_free(old.slots);
}

/* Only an engine whose hashes are not uniform reaches SHIFT_MAX; then `put` leaves out what does not fit. */
static void sample_down_to(struct route_prefix *prefix, size_t count)
{
    while (prefix->count > count && prefix->shift < SHIFT_MAX) {
        prefix->shift++;
        rebuild(prefix, prefix->capacity);
    }
}

size_t route_prefix_bytes(const struct route_prefix *prefix)
{
    return prefix->capacity * sizeof(*prefix->slots);
}

void route_prefix_limit(struct route_prefix *prefix, size_t bytes_max)
{
    const size_t slots = MAX_OF(bytes_max / sizeof(*prefix->slots), (size_t)SLOTS_MIN);
    const size_t capacity = (size_t)1 << (63 - __builtin_clzll(slots));
    sample_down_to(prefix, capacity / 2);
    prefix->blocks_max = capacity / 2;
    if (prefix->capacity > capacity) {
        rebuild(prefix, capacity);
    }
}

static void add(struct route_prefix *prefix, const uint8_t *hash)
{
    const uint64_t key = load_u64le(hash);
    if (!is_sampled(prefix, key) || (prefix->capacity > 0 && prefix->slots[slot_of(prefix, key)] != 0)) {
        return;
    }
    if (prefix->count >= prefix->blocks_max) {
        sample_down_to(prefix, prefix->blocks_max - 1);
    } else if ((prefix->count + 1) * 2 > prefix->capacity) {
        rebuild(prefix, MAX_OF(prefix->capacity * 2, (size_t)SLOTS_MIN));
    }
    put(prefix, key);
}

/* Knuth, TAOCP 6.4, algorithm R: closes the hole with later members of the run that may stand there. */
static void drop(struct route_prefix *prefix, const uint8_t *hash)
{
    if (prefix->capacity == 0 || !is_sampled(prefix, load_u64le(hash))) {
        return;
    }
    size_t mask = prefix->capacity - 1;
    size_t hole = slot_of(prefix, load_u64le(hash));
    if (prefix->slots[hole] == 0) {
        return;
    }
    for (size_t next = (hole + 1) & mask; prefix->slots[next] != 0; next = (next + 1) & mask) {
        if (((next - prefix->slots[next]) & mask) >= ((next - hole) & mask)) {
            prefix->slots[hole] = prefix->slots[next];
            hole = next;
        }
    }
    prefix->slots[hole] = 0;
    prefix->count--;
}

static void add_all(struct route_prefix *prefix, struct bytes hashes)
{
    for (size_t at = 0; at < hashes.length; at += PREFIX_HASH_BYTES) {
        add(prefix, hashes.data + at);
    }
}

/* An empty set gets at once the sample and the size that it would reach with so many blocks. */
static void expect(struct route_prefix *prefix, uint64_t blocks)
{
    size_t capacity = SLOTS_MIN;
    while (blocks >> prefix->shift > prefix->blocks_max && prefix->shift < SHIFT_MAX) {
        prefix->shift++;
    }
    while (capacity < 2 * MIN_OF(blocks >> prefix->shift, (uint64_t)prefix->blocks_max)) {
        capacity *= 2;
    }
    rebuild(prefix, capacity);
}

static bool whole_hashes(struct bytes hashes)
{
    return hashes.length % PREFIX_HASH_BYTES == 0;
}

bool route_prefix_events(struct route_prefix *prefix, uint64_t generation, uint64_t sequence, struct bytes stored,
                         struct bytes removed)
{
    if (!prefix->fresh) {
        return false; /* the snapshot that was asked for covers these, or its own check finds the gap */
    }
    if (generation == prefix->generation && sequence <= prefix->sequence) {
        return false; /* the snapshot had it already */
    }
    bool in_order = generation == prefix->generation && sequence == prefix->sequence + 1;
    if (!in_order || !whole_hashes(stored) || !whole_hashes(removed)) {
        route_prefix_forget(prefix);
        return true;
    }
    prefix->sequence = sequence;
    /* What went away first: a block that is evicted and computed again within one message is then held. */
    for (size_t at = 0; at < removed.length; at += PREFIX_HASH_BYTES) {
        drop(prefix, removed.data + at);
    }
    add_all(prefix, stored);
    return false;
}

bool route_prefix_snapshot(struct route_prefix *prefix, uint64_t generation, uint64_t sequence, uint64_t part,
                           uint64_t parts, struct bytes hashes)
{
    if (part == 0) {
        route_prefix_forget(prefix);
        prefix->generation = generation;
        prefix->sequence = sequence;
        if (hashes.length > 0) { /* all parts but the last are as long */
            expect(prefix, hashes.length / PREFIX_HASH_BYTES * (parts > 1 ? parts - 1 : 1) + (parts > 1));
        }
    }
    if (part != prefix->parts_taken || generation != prefix->generation || sequence != prefix->sequence ||
        prefix->fresh || !whole_hashes(hashes)) {
        route_prefix_forget(prefix);
        return true;
    }
    add_all(prefix, hashes);
    prefix->parts_taken++;
    prefix->fresh = prefix->parts_taken >= parts;
    return false;
}

bool route_prefix_check(const struct route_prefix *prefix, uint64_t sequence)
{
    return prefix->fresh && sequence > prefix->sequence;
}

bool route_prefix_holds(const struct route_prefix *prefix, const uint8_t hash[PREFIX_HASH_BYTES])
{
    const uint64_t key = load_u64le(hash);
    return prefix->fresh && prefix->capacity > 0 &&
           (!is_sampled(prefix, key) || prefix->slots[slot_of(prefix, key)] != 0);
}

/* How many of the blocks it takes to include the last one in the sample. */
static size_t sampled_end(const struct route_prefix *prefix, const uint8_t (*hashes)[PREFIX_HASH_BYTES], size_t count)
{
    while (count > 0 && !is_sampled(prefix, load_u64le(hashes[count - 1]))) {
        count--;
    }
    return count;
}

bool route_prefix_may_hold(const struct route_prefix *prefix, const uint8_t (*hashes)[PREFIX_HASH_BYTES], size_t count)
{
    const size_t end = sampled_end(prefix, hashes, count);
    return end == 0 || route_prefix_holds(prefix, hashes[end - 1]);
}

/* The answer is at most `above`, and route_prefix_may_hold of `held`. */
static size_t bisect(const struct route_prefix *prefix, const uint8_t (*hashes)[PREFIX_HASH_BYTES], size_t held,
                     size_t above)
{
    while (held < above) {
        const size_t look = held + (above - held + 1) / 2;
        if (route_prefix_may_hold(prefix, hashes, look)) {
            held = look;
        } else {
            above = look - 1;
        }
    }
    return sampled_end(prefix, hashes, held);
}

size_t route_prefix_leading(const struct route_prefix *prefix, const uint8_t (*hashes)[PREFIX_HASH_BYTES], size_t count)
{
    return count > 0 && route_prefix_may_hold(prefix, hashes, 1) ? bisect(prefix, hashes, 1, count) : 0;
}

void route_chain_free(struct route_chain *chain)
{
    mem_free(chain->hashes);
    *chain = (struct route_chain){0};
}

const uint8_t (*route_chain_of(struct route_chain *chain, const uint32_t *ids, size_t blocks,
                               const uint8_t cache_key[32], const uint8_t cache_salt[32]))[PREFIX_HASH_BYTES]
{
    if (memcmp(chain->cache_salt, cache_salt, sizeof(chain->cache_salt)) != 0 ||
        memcmp(chain->cache_key, cache_key, sizeof(chain->cache_key)) != 0) {
        memcpy(chain->cache_key, cache_key, sizeof(chain->cache_key));
        memcpy(chain->cache_salt, cache_salt, sizeof(chain->cache_salt));
        chain->count = chain->resumed = 0;
    }
    ARRAY_RESERVE(chain->hashes, chain->capacity, blocks);
    for (; chain->count < blocks; chain->count++) {
        const size_t at = chain->count;
        prefix_hash_next(chain->hashes[at], at == 0 ? empty_hash : chain->hashes[at - 1], cache_key, cache_salt,
                         ids + at * PREFIX_BLOCK_TOKENS);
    }
    return (const uint8_t(*)[PREFIX_HASH_BYTES])chain->hashes;
}

enum { KEPT_BLOCKS_MIN = 64, BLOCK_BYTES = PREFIX_BLOCK_TOKENS * sizeof(uint32_t) };

void route_chain_keep(const struct route_chain *chain, struct recall *kept, const uint32_t *ids, size_t ids_count)
{
    const size_t blocks = MIN_OF(chain->count, ids_count / PREFIX_BLOCK_TOKENS);
    if (blocks >= KEPT_BLOCKS_MIN && blocks > chain->resumed + chain->resumed / 64) {
        const struct bytes parts[] = {bytes_of(ids, blocks * BLOCK_BYTES),
                                      bytes_of(chain->hashes, blocks * PREFIX_HASH_BYTES),
                                      bytes_of(chain->cache_salt, sizeof(chain->cache_salt))};
        recall_put(kept, bytes_of(chain->cache_key, sizeof(chain->cache_key)), parts, COUNT_OF(parts));
    }
}

void route_chain_resume(struct route_chain *chain, struct recall *kept, const uint32_t *ids, size_t ids_count,
                        const uint8_t cache_key[32])
{
    const size_t blocks = ids_count / PREFIX_BLOCK_TOKENS;
    const struct bytes owner = bytes_of(cache_key, sizeof(chain->cache_key));
    size_t common = 0;
    const struct bytes *parts =
        blocks >= KEPT_BLOCKS_MIN ? recall_find(kept, owner, bytes_of(ids, blocks * BLOCK_BYTES), &common) : NULL;
    if (parts != NULL) {
        ARRAY_RESERVE(chain->hashes, chain->capacity, blocks);
        chain->count = chain->resumed = common / BLOCK_BYTES;
        memcpy(chain->hashes, parts[1].data, chain->count * PREFIX_HASH_BYTES);
        memcpy(chain->cache_salt, parts[2].data, sizeof(chain->cache_salt));
        memcpy(chain->cache_key, cache_key, sizeof(chain->cache_key));
    }
}

static bool holds(void *prefix, const uint8_t name[PREFIX_HASH_BYTES])
{
    return route_prefix_holds(prefix, name);
}

void route_prefix_match(const struct route_prefix *const *prefixes, size_t prefixes_count, struct route_chain *chain,
                        const uint32_t *ids, size_t ids_count, const uint8_t cache_key[32],
                        const uint8_t cache_salt[32], uint64_t *cached_tokens)
{
    const size_t blocks = ids_count > 0 ? (ids_count - 1) / PREFIX_BLOCK_TOKENS : 0;
    for (size_t i = 0; i < prefixes_count; i++) {
        size_t held = 0, above = blocks; /* the answer is in [held, above] */
        const uint8_t(*hashes)[PREFIX_HASH_BYTES] = NULL;
        for (size_t reach = 1; held < blocks; reach *= 2) { /* until a block is missing */
            const size_t look = MIN_OF(held + reach, blocks);
            hashes = route_chain_of(chain, ids, look, cache_key, cache_salt);
            if (!route_prefix_may_hold(prefixes[i], hashes, look)) {
                above = look - 1;
                break;
            }
            held = look;
        }
        held = prefix_resumable(&prefixes[i]->kinds, hashes, (uint32_t)bisect(prefixes[i], hashes, held, above), holds,
                                (void *)prefixes[i]);
        cached_tokens[i] = held * PREFIX_BLOCK_TOKENS;
    }
}
