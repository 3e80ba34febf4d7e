/* kv: see kv.h. Lists and buckets are indices into one array, so the whole state is three allocations and prints well.
 * Hashes come from a keyed BLAKE2b, which nobody outside can aim, so their first bytes are the bucket. */
#include "sched/engine/kv.h"

#include <string.h>

#include "base/array.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/mem.h"

void kv_init(struct kv *kv, uint32_t blocks)
{
    CHECK(blocks > 0 && blocks < KV_NONE / 2);
    *kv = (struct kv){.count = blocks, .free_count = blocks, .idle = {{KV_NONE, KV_NONE, 0}, {KV_NONE, KV_NONE, 0}}};
    kv->blocks = mem_new_array(struct kv_block, blocks);
    uint32_t buckets = 16;
    while (buckets < 2 * blocks)
        buckets *= 2;
    kv->buckets = mem_new_array(uint32_t, buckets);
    kv->bucket_mask = buckets - 1;
    map_init(&kv->wanted, SIZE_MAX); /* as many as the waiting streams have blocks */
    memset(kv->buckets, 0xff, sizeof(*kv->buckets) * buckets);
    for (uint32_t i = 0; i < blocks; i++)
        kv->blocks[i].next = i + 1 < blocks ? i + 1 : KV_NONE;
}

void kv_free(struct kv *kv)
{
    mem_free(kv->blocks);
    mem_free(kv->buckets);
    map_free(&kv->wanted);
    mem_free(kv->events);
    *kv = (struct kv){0};
}

uint32_t kv_available(const struct kv *kv)
{
    return kv->free_count + kv->idle_count;
}

uint32_t kv_spare(const struct kv *kv)
{
    return kv->free_count + kv->idle[false].count;
}

/* The index: COMPUTING and FINDABLE blocks by hash. */

static uint32_t *bucket_of(const struct kv *kv, const uint8_t hash[PREFIX_HASH_BYTES])
{
    return &kv->buckets[load_u32le(hash) & kv->bucket_mask];
}

static uint32_t index_find(const struct kv *kv, const uint8_t hash[PREFIX_HASH_BYTES])
{
    uint32_t at = *bucket_of(kv, hash);
    while (at != KV_NONE && memcmp(kv->blocks[at].hash, hash, PREFIX_HASH_BYTES) != 0)
        at = kv->blocks[at].bucket_next;
    return at;
}

size_t kv_wanted_by(const struct kv *kv, const uint8_t hash[PREFIX_HASH_BYTES])
{
    return kv->wanted.count > 0 ? (uintptr_t)map_get(&kv->wanted, bytes_of(hash, PREFIX_HASH_BYTES)) : 0;
}

static void index_add(struct kv *kv, uint32_t block, const uint8_t hash[PREFIX_HASH_BYTES])
{
    uint32_t *bucket = bucket_of(kv, hash);
    memcpy(kv->blocks[block].hash, hash, PREFIX_HASH_BYTES);
    kv->blocks[block].bucket_next = *bucket;
    *bucket = block;
    kv->missing -= kv_wanted_by(kv, hash) > 0;
}

static void index_remove(struct kv *kv, uint32_t block)
{
    uint32_t *link = bucket_of(kv, kv->blocks[block].hash);
    while (*link != block) {
        CHECK(*link != KV_NONE);
        link = &kv->blocks[*link].bucket_next;
    }
    *link = kv->blocks[block].bucket_next;
    kv->missing += kv_wanted_by(kv, kv->blocks[block].hash) > 0;
}

void kv_want(struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const uintptr_t others = kv_wanted_by(kv, hashes[i]);
        CHECK(map_put(&kv->wanted, bytes_of(hashes[i], PREFIX_HASH_BYTES), (void *)(others + 1)) == STATUS_OK);
        kv->missing += others == 0 && index_find(kv, hashes[i]) == KV_NONE;
    }
}

void kv_unwant(struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct bytes hash = bytes_of(hashes[i], PREFIX_HASH_BYTES);
        const uintptr_t others = kv_wanted_by(kv, hashes[i]) - 1;
        CHECK(others != UINTPTR_MAX);
        if (others > 0)
            CHECK(map_put(&kv->wanted, hash, (void *)others) == STATUS_OK);
        else
            CHECK(map_remove(&kv->wanted, hash) != NULL);
        kv->missing -= others == 0 && index_find(kv, hashes[i]) == KV_NONE;
    }
}

/* The idle lists: findable blocks without a holder, by the time of their last drop. */

static void idle_push(struct kv *kv, uint32_t block)
{
    struct kv_block *b = &kv->blocks[block];
    struct kv_idle *list = &kv->idle[b->pinned];
    b->prev = list->newest;
    b->next = KV_NONE;
    if (list->newest == KV_NONE)
        list->oldest = block;
    else
        kv->blocks[list->newest].next = block;
    list->newest = block;
    list->count++;
    kv->idle_count++;
}

static void idle_remove(struct kv *kv, uint32_t block)
{
    const struct kv_block *b = &kv->blocks[block];
    struct kv_idle *list = &kv->idle[b->pinned];
    if (b->prev == KV_NONE)
        list->oldest = b->next;
    else
        kv->blocks[b->prev].next = b->next;
    if (b->next == KV_NONE)
        list->newest = b->prev;
    else
        kv->blocks[b->next].prev = b->prev;
    CHECK(list->count > 0);
    list->count--;
    kv->idle_count--;
}

void kv_pin(struct kv *kv, uint32_t block)
{
    CHECK(block < kv->count && kv->blocks[block].state == KV_FINDABLE && kv->blocks[block].holders > 0);
    kv->blocks[block].pinned = true;
}

void kv_unpin(struct kv *kv, uint32_t block)
{
    CHECK(block < kv->count && kv->blocks[block].pinned);
    const bool is_idle = kv->blocks[block].holders == 0;
    if (is_idle)
        idle_remove(kv, block);
    kv->blocks[block].pinned = false;
    if (is_idle)
        idle_push(kv, block);
}

static void event_add(struct kv *kv, uint32_t block, bool stored)
{
    ARRAY_RESERVE(kv->events, kv->events_capacity, kv->events_count + 1);
    struct kv_event *event = &kv->events[kv->events_count++];
    *event = (struct kv_event){.stored = stored, .block = block, .parent_block = kv->blocks[block].parent};
    event->revoked = kv->blocks[block].revoked;
    memcpy(event->hash, kv->blocks[block].hash, PREFIX_HASH_BYTES);
}

struct kv_match kv_match(const struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count)
{
    struct kv_match match = {0};
    while (match.hits < count) {
        uint32_t block = index_find(kv, hashes[match.hits]);
        if (block == KV_NONE)
            break;
        if (kv->blocks[block].state == KV_COMPUTING) {
            match.computing = true;
            break;
        }
        match.hits++;
        match.idle += kv->blocks[block].holders == 0;
        match.spare += kv->blocks[block].holders == 0 && !kv->blocks[block].pinned;
        match.pinned += kv->blocks[block].pinned;
    }
    return match;
}

bool kv_is_computing(const struct kv *kv, const uint8_t hash[PREFIX_HASH_BYTES])
{
    const uint32_t block = index_find(kv, hash);
    return block != KV_NONE && kv->blocks[block].state == KV_COMPUTING;
}

uint32_t kv_covered(const struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count)
{
    uint32_t covered = 0;
    while (covered < count && index_find(kv, hashes[covered]) != KV_NONE)
        covered++;
    return covered;
}

static void hold(struct kv *kv, uint32_t block)
{
    struct kv_block *b = &kv->blocks[block];
    CHECK(b->state == KV_FINDABLE && !b->unverified);
    if (b->holders++ == 0)
        idle_remove(kv, block);
}

uint32_t kv_share(struct kv *kv, const uint8_t hash[PREFIX_HASH_BYTES])
{
    uint32_t block = index_find(kv, hash);
    CHECK(block != KV_NONE);
    hold(kv, block);
    return block;
}

static void put_free(struct kv *kv, uint32_t block)
{
    struct kv_block *b = &kv->blocks[block];
    *b = (struct kv_block){.state = KV_FREE, .parent = KV_NONE, .next = kv->free_first};
    kv->free_first = block;
    kv->free_count++;
}

/* An idle leaf leaves the index and is free. */
static void evict(struct kv *kv, uint32_t block)
{
    const struct kv_block *b = &kv->blocks[block];
    CHECK(b->holders == 0 && b->children == 0);
    idle_remove(kv, block);
    if (!b->revoked) {
        index_remove(kv, block);
        event_add(kv, block, false);
    }
    if (b->parent != KV_NONE)
        kv->blocks[b->parent].children--;
    put_free(kv, block);
}

uint32_t kv_take(struct kv *kv)
{
    if (kv_spare(kv) == 0 && kv->idle_count > 0)
        kv->needs_pinned(kv->context, kv->idle[true].oldest);
    if (kv->free_count == 0 && kv->idle_count > 0)
        evict(kv, kv->idle[false].oldest);
    if (kv->free_count == 0)
        return KV_NONE;
    uint32_t block = kv->free_first;
    struct kv_block *b = &kv->blocks[block];
    CHECK(b->state == KV_FREE);
    kv->free_first = b->next;
    kv->free_count--;
    *b = (struct kv_block){.state = KV_PRIVATE, .holders = 1, .parent = KV_NONE};
    return block;
}

void kv_claim(struct kv *kv, uint32_t block, const uint8_t hash[PREFIX_HASH_BYTES])
{
    CHECK(block < kv->count && kv->blocks[block].state == KV_PRIVATE);
    if (index_find(kv, hash) != KV_NONE)
        return;
    kv->blocks[block].state = KV_COMPUTING;
    index_add(kv, block, hash);
}

/* Kept blocks. They hang on their parents, so they are taken up from the roots down, level by level; the idle list gets
 * the deepest first, so that its oldest is a leaf. */

static void rebuild_free_list(struct kv *kv, const bool *adopted)
{
    kv->free_first = KV_NONE;
    kv->free_count = 0;
    for (uint32_t block = kv->count; block-- > 0;) {
        if (!adopted[block])
            put_free(kv, block);
    }
}

static bool adopt_one(struct kv *kv, const struct kv_kept *kept, bool *adopted)
{
    static const uint8_t no_parent[PREFIX_HASH_BYTES];
    uint32_t parent = KV_NONE;
    if (kept->block >= kv->count || adopted[kept->block] || index_find(kv, kept->hash) != KV_NONE)
        return false;
    if (memcmp(kept->parent, no_parent, PREFIX_HASH_BYTES) != 0) {
        parent = index_find(kv, kept->parent);
        if (parent == KV_NONE)
            return false;
        kv->blocks[parent].children++;
    }
    kv->blocks[kept->block] = (struct kv_block){.state = KV_FINDABLE, .unverified = true, .parent = parent};
    index_add(kv, kept->block, kept->hash);
    adopted[kept->block] = true;
    return true;
}

uint32_t kv_adopt(struct kv *kv, const struct kv_kept *kept, uint32_t count)
{
    CHECK(kv->free_count == kv->count);
    bool *adopted = mem_new_array(bool, kv->count);
    uint32_t *order = mem_new_array(uint32_t, kv->count);
    uint32_t total = 0;
    for (bool more = true; more;) { /* a pass per level of the deepest chain */
        more = false;
        for (uint32_t i = 0; i < count; i++) {
            if (adopt_one(kv, &kept[i], adopted)) {
                order[total++] = kept[i].block;
                more = true;
            }
        }
    }
    rebuild_free_list(kv, adopted);
    for (uint32_t i = total; i-- > 0;)
        idle_push(kv, order[i]);
    for (uint32_t i = 0; i < total; i++)
        event_add(kv, order[i], true);
    mem_free(adopted);
    mem_free(order);
    return total;
}

uint32_t kv_unverified(const struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        uint32_t block = index_find(kv, hashes[i]);
        if (block == KV_NONE || kv->blocks[block].state != KV_FINDABLE)
            return KV_NONE;
        if (kv->blocks[block].unverified)
            return block;
    }
    return KV_NONE;
}

void kv_trust(struct kv *kv, uint32_t block)
{
    CHECK(block < kv->count && kv->blocks[block].state == KV_FINDABLE);
    kv->blocks[block].unverified = false;
}

void kv_forget(struct kv *kv, uint32_t block)
{
    CHECK(block < kv->count && kv->blocks[block].state == KV_FINDABLE && kv->blocks[block].unverified);
    while (kv->blocks[block].children > 0) { /* damage is rare: a walk down to a leaf for each that goes */
        uint32_t leaf = block;
        for (uint32_t child = 0; child < kv->count; child++) {
            if (kv->blocks[child].state == KV_FINDABLE && kv->blocks[child].parent == leaf) {
                leaf = child;
                child = UINT32_MAX; /* begin again below it */
            }
        }
        CHECK(kv->blocks[leaf].unverified && kv->blocks[leaf].holders == 0);
        evict(kv, leaf);
    }
    evict(kv, block);
}

static bool is_findable(const struct kv *kv, uint32_t block)
{
    return block != KV_NONE && kv->blocks[block].state == KV_FINDABLE && !kv->blocks[block].revoked;
}

static void revoke_one(struct kv *kv, uint32_t block)
{
    if (kv->blocks[block].pinned)
        kv->needs_pinned(kv->context, block);
    kv->blocks[block].revoked = true;
    index_remove(kv, block);
    event_add(kv, block, false);
}

void kv_revoke(struct kv *kv, const uint8_t first[PREFIX_HASH_BYTES])
{
    const uint32_t root = first != NULL ? index_find(kv, first) : KV_NONE;
    if (first != NULL && !is_findable(kv, root))
        return;
    if (first != NULL && kv->blocks[root].children == 0) {
        revoke_one(kv, root);
        return;
    }
    /* Lists all blocks with children before their parents, the order in which pins must end. */
    uint32_t *order = mem_new_array(uint32_t, kv->count), *listed = mem_new_array(uint32_t, kv->count), count = 0;
    bool *is_below = mem_new_array(bool, kv->count);
    for (uint32_t block = 0; block < kv->count; block++) {
        if (is_findable(kv, block) && kv->blocks[block].children == 0)
            order[count++] = block;
    }
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t parent = kv->blocks[order[i]].parent;
        if (parent != KV_NONE && ++listed[parent] == kv->blocks[parent].children)
            order[count++] = parent;
    }
    for (uint32_t i = count; i-- > 0;) {
        const uint32_t parent = kv->blocks[order[i]].parent;
        is_below[order[i]] = first == NULL || order[i] == root || (parent != KV_NONE && is_below[parent]);
    }
    for (uint32_t i = 0; i < count; i++) {
        if (is_below[order[i]])
            revoke_one(kv, order[i]);
    }
    mem_free(order);
    mem_free(listed);
    mem_free(is_below);
}

uint32_t kv_publish(struct kv *kv, uint32_t block, uint32_t parent, const uint8_t hash[PREFIX_HASH_BYTES])
{
    struct kv_block *b = &kv->blocks[block];
    CHECK(block < kv->count && b->holders == 1 && (b->state == KV_PRIVATE || b->state == KV_COMPUTING));
    CHECK(parent == KV_NONE || (is_findable(kv, parent) && kv->blocks[parent].holders > 0));
    uint32_t there = index_find(kv, hash);
    if (there != KV_NONE && kv->blocks[there].unverified) { /* ours was computed: no need to look at that one */
        kv_forget(kv, there);
        there = KV_NONE;
    }
    if (there != KV_NONE && kv->blocks[there].state == KV_FINDABLE) {
        CHECK(kv->blocks[there].parent == parent);
        if (b->state == KV_COMPUTING)
            index_remove(kv, block);
        hold(kv, there);
        put_free(kv, block);
        return there;
    }
    if (there != KV_NONE && there != block) { /* another claimed it, we were faster */
        index_remove(kv, there);
        kv->blocks[there].state = KV_PRIVATE;
    }
    if (b->state == KV_PRIVATE)
        index_add(kv, block, hash);
    CHECK(memcmp(b->hash, hash, PREFIX_HASH_BYTES) == 0);
    b->state = KV_FINDABLE;
    b->parent = parent;
    if (parent != KV_NONE)
        kv->blocks[parent].children++;
    event_add(kv, block, true);
    return block;
}

static void drop_one(struct kv *kv, uint32_t block)
{
    CHECK(block < kv->count);
    struct kv_block *b = &kv->blocks[block];
    CHECK(b->holders > 0);
    if (--b->holders > 0)
        return;
    if (b->state == KV_FINDABLE) {
        idle_push(kv, block);
        return;
    }
    if (b->state == KV_COMPUTING)
        index_remove(kv, block);
    put_free(kv, block);
}

void kv_drop(struct kv *kv, const uint32_t *blocks, uint32_t count)
{
    while (count > 0)
        drop_one(kv, blocks[--count]);
}

void kv_discard(struct kv *kv, const uint32_t *blocks, uint32_t count)
{
    while (count > 0) {
        const uint32_t block = blocks[--count];
        struct kv_block *b = &kv->blocks[block];
        CHECK(b->parent == KV_NONE && b->children == 0);
        drop_one(kv, block);
        if (b->state != KV_FINDABLE || b->holders > 0 || b->pinned || kv->idle[false].oldest == block)
            continue;
        idle_remove(kv, block);
        b->prev = KV_NONE;
        b->next = kv->idle[false].oldest;
        kv->blocks[b->next].prev = block;
        kv->idle[false].oldest = block;
        kv->idle[false].count++;
        kv->idle_count++;
    }
}

void kv_events_clear(struct kv *kv)
{
    kv->events_count = 0;
}

void kv_each_findable(const struct kv *kv, void *context, void (*each)(void *context, const uint8_t hash[16]))
{
    for (uint32_t i = 0; i < kv->count; i++)
        if (is_findable(kv, i))
            each(context, kv->blocks[i].hash);
}

static void check_block(const struct kv *kv, uint32_t block, uint32_t *children)
{
    const struct kv_block *b = &kv->blocks[block];
    bool indexed = b->state == KV_COMPUTING || is_findable(kv, block);
    if (indexed)
        CHECK(index_find(kv, b->hash) == block);
    if (b->state == KV_FREE)
        CHECK(b->holders == 0);
    if (b->state == KV_PRIVATE || b->state == KV_COMPUTING)
        CHECK(b->holders == 1 && b->children == 0);
    CHECK(!b->unverified || (b->state == KV_FINDABLE && b->holders == 0));
    CHECK(!b->pinned || (b->state == KV_FINDABLE && (b->parent == KV_NONE || kv->blocks[b->parent].pinned)));
    if (b->state != KV_FINDABLE || b->parent == KV_NONE)
        return;
    CHECK(kv->blocks[b->parent].state == KV_FINDABLE);
    CHECK(b->holders == 0 || kv->blocks[b->parent].holders > 0);
    children[b->parent]++;
}

static void check_wanted(const struct kv *kv)
{
    struct bytes hash;
    void *value;
    uint32_t missing = 0;
    for (size_t at = 0; map_next(&kv->wanted, &at, &hash, &value);)
        missing += index_find(kv, hash.data) == KV_NONE;
    CHECK(missing == kv->missing);
}

void kv_check(const struct kv *kv)
{
    check_wanted(kv);
    uint32_t *children = mem_new_array(uint32_t, kv->count);
    uint32_t *seen = mem_new_array(uint32_t, kv->count); /* place in the order of eviction, from 1 */
    uint32_t free_count = 0, idle_count = 0;
    for (uint32_t at = kv->free_first; at != KV_NONE && kv->free_count > 0; at = kv->blocks[at].next) {
        CHECK(kv->blocks[at].state == KV_FREE && ++free_count <= kv->count);
    }
    for (int pinned = 0; pinned < 2; pinned++) {
        const uint32_t before = idle_count;
        for (uint32_t at = kv->idle[pinned].oldest; at != KV_NONE; at = kv->blocks[at].next) {
            CHECK(kv->blocks[at].pinned == pinned && idle_count < kv->count);
            seen[at] = ++idle_count;
        }
        CHECK(idle_count - before == kv->idle[pinned].count);
    }
    CHECK(free_count == kv->free_count && idle_count == kv->idle_count);
    uint32_t states[4] = {0};
    for (uint32_t i = 0; i < kv->count; i++) {
        check_block(kv, i, children);
        const struct kv_block *b = &kv->blocks[i];
        states[b->state]++;
        CHECK((seen[i] != 0) == (b->state == KV_FINDABLE && b->holders == 0));
        if (seen[i] != 0 && b->parent != KV_NONE && kv->blocks[b->parent].holders == 0)
            CHECK(seen[i] < seen[b->parent]); /* children are older, so the oldest is a leaf */
    }
    CHECK(states[KV_FREE] == free_count);
    for (uint32_t i = 0; i < kv->count; i++)
        CHECK(children[i] == kv->blocks[i].children);
    mem_free(children);
    mem_free(seen);
}
