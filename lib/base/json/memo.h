/* memo: what was made of the messages and tools of long requests, for later requests that have them again.
 *
 * A thread works for one owner between memo_begin and memo_end, and finds only that owner's entries. The session is the thread's,
 * not a parameter, because the JSON reader and the renderer lie many calls below. Without one, nothing is found or kept.
 * Entries never change, so threads share them; a session keeps those that it has got or put alive until it ends.
 *
 * The least recently used entries go first, but none within MEMO_KEPT_S of its last use. So where there are more conversations than
 * fit, some stay whole, and the others don't pay for entries that would be evicted before their next turn. */
#ifndef SHOAL_BASE_JSON_MEMO_H
#define SHOAL_BASE_JSON_MEMO_H

#include "base/json/json.h"

enum { MEMO_KEPT_S = 120, MEMO_TEXT_BYTES_MIN = 16 << 10 /* of a request that is worth a session */ };

enum memo_kind { MEMO_PARSED, MEMO_MESSAGE, MEMO_TOOLS_TEXT, MEMO_VALUE, MEMO_ITERATION, MEMO_KINDS };

struct memo_key {
    enum memo_kind kind;
    uint64_t scope, id;      /* of `scope`, the lower 60 bits count */
    const struct json *json; /* in place of `id`: equal trees, with their members in the same order, are one key */
};

struct memo_counts {
    uint64_t bytes, hits[MEMO_KINDS];
};

struct memo;

struct memo *memo_new(size_t bytes_max);
void memo_free(struct memo *memo);
struct memo_counts memo_counts(struct memo *memo);

void memo_begin(struct memo *memo, uint64_t owner, uint64_t now_s);
void memo_end(void); /* also without a session */
bool memo_is_on(void);
bool memo_has_room(void); /* the session's next entry is likely to be kept */

const void *memo_get(struct memo_key key); /* NULL: there is none */
/* Needs a session. Takes the value, which replaces the key's earlier one. The key's tree lives as long, and is counted, too. */
void memo_put(struct memo_key key, void *value, size_t bytes, void (*drop)(void *value));
size_t memo_tree_bytes(const struct json *json); /* an estimate of its memory */

#endif
