/* worker/proxy/mirror: which prefixes another project's server has cached, under the names that routers know.
 *
 * The server names blocks by hashes of its own, which are never reproduced here. Each request carries a salt that is
 * derived from its tenant's cache key. When the server's KV events report a block, its salt (or its parent's) leads
 * back to the key, and its ids give one of our hashes (sched/prefix) for every 16 tokens. Both names are counted: a
 * server may hold the same content twice, and two of its blocks may begin alike.
 *
 * A block stays findable while the server has it on the device or in host memory. Only the device's events have the salt;
 * a pulled block comes to host memory first, and has no name of ours until then.
 *
 * A hybrid model resumes only where the server has also kept the state of its other layers. mirror_cached_tokens knows those places.
 * Routers are told of all blocks, because the server keeps a further state where it sees two prompts part.
 *
 * For a server without events, mirror_guess remembers the most recent texts instead. It does the same for prompts with
 * images, whose blocks hold other ids in the server than in routers (proto/image.h). Either way it keeps the hashes of
 * recent prompts, so that a conversation's next turn hashes only what it adds.
 *
 * What can't be named is left out: blocks of an unknown salt or parent, of another's adapter, and all beyond
 * blocks_max. A wrong belief costs a recomputation. Pure; one thread. */
#ifndef SHOAL_WORKER_PROXY_MIRROR_MIRROR_H
#define SHOAL_WORKER_PROXY_MIRROR_MIRROR_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"
#include "sched/engine/kv.h"

enum {
    MIRROR_SALT_BYTES = 33,     /* hexadecimal digits and a zero */
    MIRROR_TENANTS_MAX = 16384, /* beyond it, the salt that was asked for least recently is forgotten */
    MIRROR_BLOCKS_MAX = 1 << 20 /* for a server with events: more than any holds. About 250 bytes for each in use. */
};

struct mirror;

/* cache_salt is the one that the engine announces to routers. blocks_max counts blocks of 16 tokens; for guesses it is
 * what the server is thought to hold. */
struct mirror *mirror_new(const uint8_t cache_salt[32], size_t blocks_max);
void mirror_free(struct mirror *mirror); /* NULL is fine */

/* Makes the salts depend on cache_salt too, so that a store which outlives the server has no page for other weights or settings. */
void mirror_salt_weights(struct mirror *mirror);
/* The salt to send with a request of this key. Call it for every request: the mirror learns the salt's meaning here. */
void mirror_salt(struct mirror *mirror, const uint8_t cache_key[32], char out[MIRROR_SALT_BYTES]);
/* How many leading tokens of a prompt the server will find cached: whole blocks of its size, never the last token. Ask
 * before the request is sent, since its own blocks are reported next. */
size_t mirror_cached_tokens(struct mirror *mirror, const uint8_t cache_key[32], const uint32_t *ids, size_t ids_count);
size_t mirror_whole_blocks(const struct mirror *mirror, size_t tokens); /* rounded down to the server's blocks */

/* Takes one batch of the server's events. STATUS_INVALID or STATUS_UNSUPPORTED: it can't be read, so the mirror was
 * cleared; later batches are taken as usual. */
MUST_CHECK enum status mirror_apply(struct mirror *mirror, struct bytes batch, struct error *error);
/* Events were lost: forgets every block. */
void mirror_clear(struct mirror *mirror);
/* The server has just computed these ids. The least recently used blocks make room, the ends of a text first. 
 * Images have added image_tokens, which mirror_cached_tokens then counts. `ranks` has a bit for the data-parallel rank. */
void mirror_guess(struct mirror *mirror, const uint8_t cache_key[32], const uint32_t *ids, size_t ids_count,
                  uint32_t image_tokens, uint64_t ranks);
/* The leading tokens that each of 64 ranks is guessed to have. It leaves the counts of those that have none. */
void mirror_cached_by_rank(struct mirror *mirror, const uint8_t cache_key[32], const uint32_t *ids, size_t ids_count,
                           uint32_t tokens[64]);
/* The server has computed so many tokens. A guess ends when a pool's worth were computed since it was last made. */
void mirror_age_guesses(struct mirror *mirror, uint64_t tokens, uint64_t pool_tokens);
/* The server is thought to hold so many blocks now. The next guess makes room. */
void mirror_limit_guesses(struct mirror *mirror, size_t blocks);

/* What became findable or went away since the last call, in order; call it after each of those above. The caller
 * frees the array, which is NULL when *count is 0. */
struct kv_event *mirror_take_changes(struct mirror *mirror, size_t *count);
/* Every findable block, in no order. The caller frees the array. */
uint8_t (*mirror_snapshot(const struct mirror *mirror, size_t *count))[PREFIX_HASH_BYTES];
size_t mirror_blocks(const struct mirror *mirror); /* how many those are */

#endif
