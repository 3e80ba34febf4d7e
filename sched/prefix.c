/* prefix: see prefix.h. Layout of the hashed bytes: parent (16) ‖ cache_salt (32) ‖ 16 ids as u32le (64). */
#include "sched/prefix.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crypto.h"

void prefix_hash_next(uint8_t out[PREFIX_HASH_BYTES], const uint8_t parent[PREFIX_HASH_BYTES],
                      const uint8_t cache_key[32], const uint8_t cache_salt[32],
                      const uint32_t ids[PREFIX_BLOCK_TOKENS])
{
    enum { SALT_BYTES = 32, IDS_AT = PREFIX_HASH_BYTES + SALT_BYTES };
    uint8_t text[IDS_AT + 4 * PREFIX_BLOCK_TOKENS], digest[CRYPTO_HASH_BYTES];
    memcpy(text, parent, PREFIX_HASH_BYTES);
    memcpy(text + PREFIX_HASH_BYTES, cache_salt, SALT_BYTES);
    for (size_t i = 0; i < PREFIX_BLOCK_TOKENS; i++)
        store_u32le(text + IDS_AT + 4 * i, ids[i]);
    crypto_blake2b(digest, bytes_of(cache_key, 32), &(struct bytes){text, sizeof(text)}, 1);
    memcpy(out, digest, PREFIX_HASH_BYTES);
}

void prefix_cache_key(uint8_t out[32], const uint8_t tenant_secret[32], const char *model)
{
    const struct bytes parts[] = {BYTES_LITERAL("shoal prefix cache key 1"), bytes_of_text(model)};
    crypto_blake2b(out, bytes_of(tenant_secret, 32), parts, COUNT_OF(parts));
}

void prefix_renew_key(uint8_t cache_key[32], uint64_t generation)
{
    store_u64le(cache_key + 24, load_u64le(cache_key + 24) ^ generation);
}

void prefix_adapt_key(uint8_t cache_key[32], const uint8_t adapter_digest[32])
{
    uint8_t mixed[32];
    crypto_blake2b(mixed, bytes_of(cache_key, 32), &(struct bytes){adapter_digest, 32}, 1);
    memcpy(cache_key + 8, mixed, 24);
}

/* Hashes are uniform and keyed, so any one-to-one change of them is as good a name. Tables index by the first bytes. */
void prefix_name(uint8_t out[PREFIX_HASH_BYTES], const uint8_t hash[PREFIX_HASH_BYTES], uint32_t number)
{
    memcpy(out, hash, PREFIX_HASH_BYTES);
    store_u64le(out, load_u64le(hash) + (number + UINT64_C(1)) * UINT64_C(0x9e3779b97f4a7c15));
}

uint32_t prefix_window_span(const struct prefix_kinds *kinds)
{
    return kinds->window_blocks > 0 ? (kinds->window_tokens + PREFIX_BLOCK_TOKENS - 2) / PREFIX_BLOCK_TOKENS : 0;
}

uint32_t prefix_resume_count(const struct prefix_kinds *kinds, uint32_t blocks)
{
    return blocks > 0 ? kinds->state_blocks + MIN_OF(blocks, prefix_window_span(kinds)) * kinds->window_blocks : 0;
}

void prefix_resume_name(const struct prefix_kinds *kinds, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t blocks,
                        uint32_t index, uint8_t out[PREFIX_HASH_BYTES])
{
    if (index < kinds->state_blocks) {
        prefix_name(out, hashes[blocks - 1], index);
        return;
    }
    const uint32_t first = blocks - MIN_OF(blocks, prefix_window_span(kinds)), at = index - kinds->state_blocks;
    prefix_name(out, hashes[first + at / kinds->window_blocks], kinds->state_blocks + at % kinds->window_blocks);
}

uint32_t prefix_resumable(const struct prefix_kinds *kinds, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count,
                          bool (*has)(void *context, const uint8_t name[PREFIX_HASH_BYTES]), void *context)
{
    for (uint32_t index = 0; index < prefix_resume_count(kinds, count);) {
        uint8_t name[PREFIX_HASH_BYTES];
        prefix_resume_name(kinds, hashes, count, index, name);
        if (has(context, name)) {
            index++;
            continue;
        }
        if (index < kinds->state_blocks)
            count--;
        else /* every border after the missing entry needs it, too */
            count =
                count - MIN_OF(count, prefix_window_span(kinds)) + (index - kinds->state_blocks) / kinds->window_blocks;
        index = 0;
    }
    return count;
}
