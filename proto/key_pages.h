/* key_pages: API keys in pages, so that neither a message nor a change to one key costs as much as all keys.
 *
 * A key's page follows from its hash alone, on every coordinator and router. A cluster with few keys sends them within the
 * view. Pure. */
#ifndef SHOAL_PROTO_KEY_PAGES_H
#define SHOAL_PROTO_KEY_PAGES_H

#include "base/bytes.h"
#include "base/hash.h"

enum {
    KEY_PAGES = 256,
    KEY_PAGES_INDEXES_BYTES = KEY_PAGES * 8, /* of page_indexes in view and view_ask */
    KEY_PAGES_INLINE_MAX = 1024              /* keys that travel without pages */
};

/* Hashed again, because a fleet file may hold hashes that are not random. */
static inline size_t key_pages_of(struct bytes hash)
{
    return (size_t)(hash_xx64(hash.data, hash.length, 0) % KEY_PAGES);
}

/* One entry of page_indexes; 0 if they are absent. */
static inline uint64_t key_pages_index(struct bytes indexes, size_t page)
{
    return indexes.length == KEY_PAGES_INDEXES_BYTES ? load_u64le(indexes.data + 8 * page) : 0;
}

#endif
