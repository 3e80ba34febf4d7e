/* mirror: see mirror.h. Three maps: salt → tenant, the server's hash → its block, our hash → how many have it. */
#include "worker/proxy/mirror/mirror.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/list.h"
#include "base/map.h"
#include "base/mem.h"
#include "proto/image.h"
#include "sched/routing/route_prefix.h"
#include "worker/proxy/mirror/kv_batch.h"

enum { CHAINS_BYTES_MAX = 64 << 20, SPARSE_GROUPS_MAX = 16 };

struct tenant {
    struct list recent;
    char salt[MIRROR_SALT_BYTES];
    uint8_t cache_key[32];
};

/* One of the server's blocks. */
struct theirs {
    uint64_t copies; /* on the device */
    bool is_in_host;
    uint8_t cache_key[32]; /* for its children, whose events may have no salt */
    size_t count;          /* 0: a checkpoint, or it has been in host memory only */
    uint8_t hashes[][PREFIX_HASH_BYTES];
};

/* 16 tokens, as routers know them. */
struct ours {
    struct list recent;    /* a guess only */
    struct ours *parent;   /* likewise; it outlasts its children */
    uint64_t guessed_at;   /* likewise: computed_tokens then */
    uint64_t ranks;        /* likewise: a bit for each that has computed it */
    uint32_t image_tokens; /* likewise: that images add up to here; 0: not known */
    uint32_t holders;      /* blocks of the server that have it, and 1 for a guess */
    uint64_t their_hash;   /* of the server's block that ends with it; 0: none does */
    uint8_t hash[PREFIX_HASH_BYTES];
};

struct name {
    uint64_t group, hash;
};

static struct bytes key_of(const struct name *name)
{
    return bytes_of(name, sizeof(*name));
}

struct mirror {
    uint8_t cache_salt[32];
    bool salts_weights;
    struct map tenants, theirs, ours;
    struct list recent_tenants, recent_guesses; /* the oldest first */
    size_t held, held_max;                      /* the sum of all holders */
    size_t block_tokens;                        /* of the server, as last seen */
    uint64_t computed_tokens;
    bool has_images;                           /* some guess has had image_tokens */
    uint64_t resume_tokens[SPARSE_GROUPS_MAX]; /* that each group's checkpoints must cover; 0: it has none */
    struct recall *chains;
    struct kv_event *changes;
    size_t changes_count, changes_capacity;
};

static const uint8_t no_parent[PREFIX_HASH_BYTES];

struct mirror *mirror_new(const uint8_t cache_salt[32], size_t blocks_max)
{
    struct mirror *mirror = mem_new(struct mirror);
    memcpy(mirror->cache_salt, cache_salt, sizeof(mirror->cache_salt));
    map_init(&mirror->tenants, MIRROR_TENANTS_MAX);
    map_init(&mirror->theirs, blocks_max);
    map_init(&mirror->ours, blocks_max);
    list_init(&mirror->recent_tenants);
    list_init(&mirror->recent_guesses);
    mirror->chains = recall_new(CHAINS_BYTES_MAX);
    mirror->held_max = blocks_max;
    mirror->block_tokens = PREFIX_BLOCK_TOKENS;
    return mirror;
}

/* The map stays usable. */
static void empty(struct map *map)
{
    void *value;
    for (size_t at = 0; map_next(map, &at, NULL, &value);)
        mem_free(value);
    map_free(map);
}

void mirror_free(struct mirror *mirror)
{
    if (mirror == NULL)
        return;
    empty(&mirror->tenants);
    empty(&mirror->theirs);
    empty(&mirror->ours);
    recall_free(mirror->chains);
    mem_free(mirror->changes);
    mem_free(mirror);
}

static void touch(struct list *recent, struct list *node)
{
    list_remove(node);
    list_push_back(recent, node);
}

void mirror_salt_weights(struct mirror *mirror)
{
    mirror->salts_weights = true;
}

void mirror_salt(struct mirror *mirror, const uint8_t cache_key[32], char out[MIRROR_SALT_BYTES])
{
    uint8_t digest[CRYPTO_HASH_BYTES];
    const struct bytes parts[] = {BYTES_LITERAL("shoal cache salt 1"), bytes_of(mirror->cache_salt, 32)};
    crypto_blake2b(digest, bytes_of(cache_key, 32), parts, 1U + mirror->salts_weights);
    crypto_hex(out, digest, MIRROR_SALT_BYTES / 2);
    struct tenant *tenant = map_get(&mirror->tenants, bytes_of_text(out));
    if (tenant == NULL) {
        if (mirror->tenants.count == MIRROR_TENANTS_MAX) {
            tenant = LIST_ENTRY(mirror->recent_tenants.next, struct tenant, recent);
            (void)map_remove(&mirror->tenants, bytes_of_text(tenant->salt));
        } else {
            tenant = mem_new(struct tenant);
            list_init(&tenant->recent);
        }
        memcpy(tenant->salt, out, sizeof(tenant->salt));
        memcpy(tenant->cache_key, cache_key, sizeof(tenant->cache_key));
        CHECK(map_put(&mirror->tenants, bytes_of_text(out), tenant) == STATUS_OK);
    }
    touch(&mirror->recent_tenants, &tenant->recent);
}

/* ---- our hashes */

static struct ours *find(const struct mirror *mirror, const uint8_t hash[PREFIX_HASH_BYTES])
{
    return map_get(&mirror->ours, bytes_of(hash, PREFIX_HASH_BYTES));
}

static void add_change(struct mirror *mirror, const uint8_t hash[PREFIX_HASH_BYTES], bool stored)
{
    ARRAY_RESERVE(mirror->changes, mirror->changes_capacity, mirror->changes_count + 1);
    struct kv_event *change = &mirror->changes[mirror->changes_count++];
    *change = (struct kv_event){.stored = stored, .block = KV_NONE, .parent_block = KV_NONE};
    memcpy(change->hash, hash, PREFIX_HASH_BYTES);
}

static struct ours *hold(struct mirror *mirror, const uint8_t hash[PREFIX_HASH_BYTES])
{
    struct ours *block = find(mirror, hash);
    if (block == NULL) {
        block = mem_new(struct ours);
        list_init(&block->recent);
        memcpy(block->hash, hash, PREFIX_HASH_BYTES);
        CHECK(map_put(&mirror->ours, bytes_of(hash, PREFIX_HASH_BYTES), block) == STATUS_OK);
        add_change(mirror, hash, true);
    }
    block->holders++;
    mirror->held++;
    return block;
}

static void release(struct mirror *mirror, struct ours *block)
{
    mirror->held--;
    if (--block->holders > 0)
        return;
    add_change(mirror, block->hash, false);
    (void)map_remove(&mirror->ours, bytes_of(block->hash, PREFIX_HASH_BYTES));
    list_remove(&block->recent);
    mem_free(block);
}

size_t mirror_whole_blocks(const struct mirror *mirror, size_t tokens)
{
    return tokens / mirror->block_tokens * mirror->block_tokens;
}

static struct ours *find_guess(const struct mirror *mirror, const uint8_t hash[PREFIX_HASH_BYTES])
{
    struct ours *block = find(mirror, hash);
    return block != NULL && !list_empty(&block->recent) ? block : NULL;
}

/* How many of the chain's first `count` blocks are guesses. Those have no gaps. */
static size_t count_guessed(const struct mirror *mirror, const struct route_chain *chain, size_t count)
{
    size_t low = 0;
    while (low < count) {
        const size_t middle = low + (count - low) / 2;
        if (find_guess(mirror, chain->hashes[middle]) != NULL)
            low = middle + 1;
        else
            count = middle;
    }
    return low;
}

/* Whether every group with checkpoints has those that a stream needs after so many of the chain's blocks, all of which are held. */
static bool resumes_after(const struct mirror *mirror, const struct route_chain *chain, size_t blocks)
{
    const size_t stride = mirror->block_tokens / PREFIX_BLOCK_TOKENS;
    for (uint64_t group = 0; group < SPARSE_GROUPS_MAX; group++) {
        for (size_t back = 0; back < blocks && back * PREFIX_BLOCK_TOKENS < mirror->resume_tokens[group];
             back += stride) {
            const struct ours *block = find(mirror, chain->hashes[blocks - 1 - back]);
            if (list_empty(&block->recent) &&
                map_get(&mirror->theirs, key_of(&(struct name){group, block->their_hash})) == NULL)
                return false;
        }
    }
    return true;
}

/* Every other block is looked up, since a server may drop one and keep its children. */
size_t mirror_cached_tokens(struct mirror *mirror, const uint8_t cache_key[32], const uint32_t *ids, size_t ids_count)
{
    struct route_chain chain = {0};
    size_t held = 0;
    route_chain_resume(&chain, mirror->chains, ids, ids_count, cache_key);
    if (!mirror->has_images && chain.count > 0)
        held = count_guessed(mirror, &chain, chain.count - 1);
    uint32_t image_tokens = 0;
    for (const struct ours *block; (held + 1) * PREFIX_BLOCK_TOKENS < ids_count; held++) {
        block = find(mirror, route_chain_of(&chain, ids, held + 1, cache_key, mirror->cache_salt)[held]);
        if (block == NULL)
            break;
        image_tokens = MAX_OF(image_tokens, block->image_tokens);
    }
    while (!resumes_after(mirror, &chain, held))
        held--;
    route_chain_keep(&chain, mirror->chains, ids, ids_count);
    route_chain_free(&chain);
    return mirror_whole_blocks(mirror, held * PREFIX_BLOCK_TOKENS + image_tokens);
}

void mirror_clear(struct mirror *mirror)
{
    void *block;
    for (size_t at = 0; map_next(&mirror->ours, &at, NULL, &block);)
        add_change(mirror, ((const struct ours *)block)->hash, false);
    empty(&mirror->theirs);
    empty(&mirror->ours);
    list_init(&mirror->recent_guesses);
    mirror->held = 0;
}

/* ---- the server's events */

/* Takes the ids of one block from the event. NULL: there is no room. */
static struct theirs *store_block(struct mirror *mirror, struct kv_batch_event *event, const uint8_t cache_key[32],
                                  const uint8_t *parent)
{
    const struct name name = {event->group, kv_batch_number(&event->hashes)};
    struct theirs *block = map_get(&mirror->theirs, key_of(&name));
    if (block != NULL && block->count > 0) {
        for (uint64_t i = 0; i < event->block_tokens; i++)
            (void)kv_batch_number(&event->ids);
        block->copies++;
        return block;
    }
    const size_t count = event->block_tokens / PREFIX_BLOCK_TOKENS;
    if (count > mirror->held_max - mirror->held || (block == NULL && mirror->theirs.count == mirror->held_max))
        return NULL;
    const bool is_in_host = block != NULL;
    mem_free(map_remove(&mirror->theirs, key_of(&name)));
    block = mem_alloc(sizeof(*block) + count * PREFIX_HASH_BYTES);
    block->copies = 1;
    block->is_in_host = is_in_host;
    block->count = count;
    memcpy(block->cache_key, cache_key, sizeof(block->cache_key));
    for (size_t i = 0; i < count; i++) {
        uint32_t ids[PREFIX_BLOCK_TOKENS];
        for (size_t j = 0; j < PREFIX_BLOCK_TOKENS; j++)
            ids[j] = (uint32_t)kv_batch_number(&event->ids);
        prefix_hash_next(block->hashes[i], parent, cache_key, mirror->cache_salt, ids);
        parent = hold(mirror, block->hashes[i])->hash;
    }
    find(mirror, parent)->their_hash = name.hash;
    CHECK(map_put(&mirror->theirs, key_of(&name), block) == STATUS_OK);
    return block;
}

static enum status store_blocks(struct mirror *mirror, struct kv_batch_event *event, struct error *error)
{
    if (event->block_tokens == 0 || event->block_tokens % PREFIX_BLOCK_TOKENS != 0)
        return error_set(error, STATUS_UNSUPPORTED,
                         "The server's KV blocks have %llu tokens. Prefix routing needs a multiple of %d.",
                         (unsigned long long)event->block_tokens, PREFIX_BLOCK_TOKENS);
    const struct theirs *block = NULL;
    if (event->has_parent) {
        block = map_get(&mirror->theirs, key_of(&(struct name){event->group, event->parent}));
        block = block != NULL && block->count > 0 ? block : NULL;
    } else if (event->hashes.left > 0) {
        const struct tenant *tenant = map_get(&mirror->tenants, event->salt);
        if (tenant != NULL)
            block = store_block(mirror, event, tenant->cache_key, no_parent);
    }
    if (block != NULL)
        mirror->block_tokens = event->block_tokens;
    while (block != NULL && event->hashes.left > 0)
        block = store_block(mirror, event, block->cache_key, block->hashes[block->count - 1]);
    return STATUS_OK;
}

/* Blocks in host memory, and checkpoints. Of a window whose blocks are larger than the others, only the last one is looked for. */
static void store_unnamed(struct mirror *mirror, struct kv_batch_event *event)
{
    if (event->type == KV_BATCH_CHECKPOINTS && event->group < SPARSE_GROUPS_MAX) {
        const bool has_window = event->window_tokens > 1 && event->block_tokens <= mirror->block_tokens;
        mirror->resume_tokens[event->group] = has_window ? event->window_tokens - 1 : 1;
    }
    while (event->hashes.left > 0) {
        const struct name name = {event->group, kv_batch_number(&event->hashes)};
        struct theirs *block = map_get(&mirror->theirs, key_of(&name));
        if (block == NULL && mirror->theirs.count < mirror->held_max) {
            block = mem_new(struct theirs);
            CHECK(map_put(&mirror->theirs, key_of(&name), block) == STATUS_OK);
        }
        if (block != NULL) {
            block->is_in_host |= event->is_host;
            block->copies += !event->is_host;
        }
    }
}

static void remove_blocks(struct mirror *mirror, struct kv_batch_event *event)
{
    while (event->hashes.left > 0) {
        const struct name name = {event->group, kv_batch_number(&event->hashes)};
        struct theirs *block = map_get(&mirror->theirs, key_of(&name));
        if (block == NULL)
            continue;
        block->is_in_host &= !event->is_host;
        block->copies -= !event->is_host && block->copies > 0;
        if (block->copies > 0 || block->is_in_host)
            continue;
        for (size_t i = block->count; i-- > 0;)
            release(mirror, find(mirror, block->hashes[i]));
        mem_free(map_remove(&mirror->theirs, key_of(&name)));
    }
}

static enum status apply_next(struct mirror *mirror, struct kv_batch_list *events, struct error *error)
{
    struct kv_batch_event event;
    const enum status status = kv_batch_next(events, &event, error);
    if (status != STATUS_OK)
        return status;
    if (event.type == KV_BATCH_STORED && !event.is_host)
        return store_blocks(mirror, &event, error);
    if (event.type == KV_BATCH_STORED || event.type == KV_BATCH_CHECKPOINTS)
        store_unnamed(mirror, &event);
    else if (event.type == KV_BATCH_REMOVED)
        remove_blocks(mirror, &event);
    else if (event.type == KV_BATCH_CLEARED)
        mirror_clear(mirror);
    return STATUS_OK;
}

enum status mirror_apply(struct mirror *mirror, struct bytes batch, struct error *error)
{
    struct kv_batch_list events;
    enum status status = kv_batch_open(batch, &events, error);
    while (status == STATUS_OK && events.left > 0)
        status = apply_next(mirror, &events, error);
    if (status != STATUS_OK)
        mirror_clear(mirror); /* what can't be read may have been a removal */
    return status;
}

/* ---- guesses */

static struct ours *oldest_guess(const struct mirror *mirror)
{
    return list_empty(&mirror->recent_guesses) ? NULL : LIST_ENTRY(mirror->recent_guesses.next, struct ours, recent);
}

static void end_guess(struct mirror *mirror, struct ours *block)
{
    list_remove(&block->recent);
    release(mirror, block);
}

void mirror_guess(struct mirror *mirror, const uint8_t cache_key[32], const uint32_t *ids, size_t ids_count,
                  uint32_t image_tokens, uint64_t ranks)
{
    const size_t count = MIN_OF(ids_count / PREFIX_BLOCK_TOKENS, mirror->held_max);
    struct route_chain chain = {0};
    route_chain_resume(&chain, mirror->chains, ids, ids_count, cache_key);
    const uint8_t(*hashes)[PREFIX_HASH_BYTES] = route_chain_of(&chain, ids, count, cache_key, mirror->cache_salt);
    size_t held = count_guessed(mirror, &chain, count);
    struct ours *last = held > 0 ? find_guess(mirror, hashes[held - 1]) : NULL;
    /* Each block goes in front of its parent, so that the oldest one never has children, as routers expect. */
    for (struct ours *block = last; block != NULL; block = block->parent) {
        touch(&mirror->recent_guesses, &block->recent);
        block->guessed_at = mirror->computed_tokens;
        block->ranks |= ranks;
    }
    for (; held < count && (mirror->held < mirror->held_max || oldest_guess(mirror) != last); held++) {
        if (mirror->held == mirror->held_max)
            end_guess(mirror, oldest_guess(mirror));
        struct ours *block = hold(mirror, hashes[held]);
        list_insert_before(last != NULL ? &last->recent : &mirror->recent_guesses, &block->recent);
        block->parent = last;
        block->guessed_at = mirror->computed_tokens;
        block->ranks |= ranks;
        last = block;
    }
    size_t images_end = image_tokens > 0 ? ids_count : 0;
    while (images_end > 0 && !image_is_id(ids[images_end - 1]))
        images_end--;
    if (images_end > 0 && images_end <= held * PREFIX_BLOCK_TOKENS) {
        find(mirror, hashes[(images_end - 1) / PREFIX_BLOCK_TOKENS])->image_tokens = image_tokens;
        mirror->has_images = true;
    }
    route_chain_keep(&chain, mirror->chains, ids, ids_count);
    route_chain_free(&chain);
}

void mirror_cached_by_rank(struct mirror *mirror, const uint8_t cache_key[32], const uint32_t *ids, size_t ids_count,
                           uint32_t tokens[64])
{
    const size_t count = (ids_count - 1) / PREFIX_BLOCK_TOKENS;
    struct route_chain chain = {0};
    route_chain_resume(&chain, mirror->chains, ids, ids_count, cache_key);
    const uint8_t(*hashes)[PREFIX_HASH_BYTES] = route_chain_of(&chain, ids, count, cache_key, mirror->cache_salt);
    size_t held = count_guessed(mirror, &chain, count);
    uint64_t seen = 0;
    for (const struct ours *block = held > 0 ? find(mirror, hashes[held - 1]) : NULL; block != NULL;
         block = block->parent) {
        for (uint64_t ranks = block->ranks & ~seen; ranks != 0; ranks &= ranks - 1)
            tokens[__builtin_ctzll(ranks)] = (uint32_t)(held * PREFIX_BLOCK_TOKENS);
        seen |= block->ranks;
        held--;
    }
    route_chain_keep(&chain, mirror->chains, ids, ids_count);
    route_chain_free(&chain);
}

void mirror_age_guesses(struct mirror *mirror, uint64_t tokens, uint64_t pool_tokens)
{
    mirror->computed_tokens += tokens;
    while (oldest_guess(mirror) != NULL && oldest_guess(mirror)->guessed_at + pool_tokens < mirror->computed_tokens)
        end_guess(mirror, oldest_guess(mirror));
}

void mirror_limit_guesses(struct mirror *mirror, size_t blocks)
{
    mirror->held_max = MIN_OF(MAX_OF(blocks, (size_t)1), mirror->ours.count_max);
}

/* ---- what routers are told */

struct kv_event *mirror_take_changes(struct mirror *mirror, size_t *count)
{
    struct kv_event *changes = mirror->changes;
    *count = mirror->changes_count;
    mirror->changes = NULL;
    mirror->changes_count = mirror->changes_capacity = 0;
    return changes;
}

uint8_t (*mirror_snapshot(const struct mirror *mirror, size_t *count))[PREFIX_HASH_BYTES]
{
    uint8_t(*hashes)[PREFIX_HASH_BYTES] = mem_alloc_array(mirror->ours.count, PREFIX_HASH_BYTES);
    void *block;
    *count = 0;
    for (size_t at = 0; map_next(&mirror->ours, &at, NULL, &block);)
        memcpy(hashes[(*count)++], ((const struct ours *)block)->hash, PREFIX_HASH_BYTES);
    return hashes;
}

size_t mirror_blocks(const struct mirror *mirror)
{
    return mirror->ours.count;
}
