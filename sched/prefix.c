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

void prefix_adapt_key(uint8_t cache_key[32], const uint8_t adapter_digest[32])
{
    uint8_t mixed[32];
    crypto_blake2b(mixed, bytes_of(cache_key, 32), &(struct bytes){adapter_digest, 32}, 1);
    memcpy(cache_key + 8, mixed, 24);
}
