/* sched/prefix: content hashes of KV blocks, equal in router and engine.
 *
 * hash(block i) = keyed BLAKE2b (cache_key; parent ‖ cache_salt ‖ 16 ids as u32le), cut to 16 bytes; the parent of the
 * first block is 16 zero bytes. cache_salt covers everything else that decides a block's content
 * (docs/internals/numerics.md). Without the tenant's key nobody can name, probe or forge a block. Pure. */
#ifndef SHOAL_SCHED_PREFIX_H
#define SHOAL_SCHED_PREFIX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { PREFIX_HASH_BYTES = 16, PREFIX_BLOCK_TOKENS = 16 };

void prefix_hash_next(uint8_t out[PREFIX_HASH_BYTES], const uint8_t parent[PREFIX_HASH_BYTES],
                      const uint8_t cache_key[32], const uint8_t cache_salt[32],
                      const uint32_t ids[PREFIX_BLOCK_TOKENS]);
/* The key of a tenant's blocks of one model, from the tenant's secret: what SUBMIT carries. */
void prefix_cache_key(uint8_t out[32], const uint8_t tenant_secret[32], const char *model);
/* Makes it the key of streams with that LoRA adapter. Its first 8 bytes stay, since they name the tenant in queues. */
void prefix_adapt_key(uint8_t cache_key[32], const uint8_t adapter_digest[32]);
/* Makes it the key of a cache generation, before an adapter is applied. Its first bytes, which name the tenant, stay. */
void prefix_renew_key(uint8_t cache_key[32], uint64_t generation);

/* What a model keeps besides one block for every 16 tokens (docs/internals/kv-cache.md). All 0: nothing. */
struct prefix_kinds {
    uint32_t window_tokens; /* that its windowed layers see */
    uint32_t window_blocks; /* that 16 tokens of those layers take */
    uint32_t state_blocks;  /* that a saved state of its recurrent layers takes */
};

/* The name of a further block that belongs to the block with this hash. Those of the state after its last token are numbered
 * from 0, and those of its window entry follow. */
void prefix_name(uint8_t out[PREFIX_HASH_BYTES], const uint8_t hash[PREFIX_HASH_BYTES], uint32_t number);
/* How many window entries before a block its first token reads. */
uint32_t prefix_window_span(const struct prefix_kinds *kinds);
/* The further blocks that a stream needs to resume after `blocks` of its chain: the state's, then the window's by position. */
uint32_t prefix_resume_count(const struct prefix_kinds *kinds, uint32_t blocks);
void prefix_resume_name(const struct prefix_kinds *kinds, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t blocks,
                        uint32_t index, uint8_t out[PREFIX_HASH_BYTES]);
/* The most blocks, up to `count`, after which a stream can resume: `has` knows all their further blocks. */
uint32_t prefix_resumable(const struct prefix_kinds *kinds, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count,
                          bool (*has)(void *context, const uint8_t name[PREFIX_HASH_BYTES]), void *context);

#endif
