/* text/tokenizer/precompiled: SentencePiece's compiled map of characters, as tokenizer.json carries it.
 *
 * A double-array trie (Aoe 1989, in the layout of Darts-clone) from characters to offsets of zero-terminated
 * replacements. The bytes are untrusted: every index is checked before it is followed. Borrows the map; immutable. */
#ifndef SHOAL_TEXT_TOKENIZER_PRECOMPILED_H
#define SHOAL_TEXT_TOKENIZER_PRECOMPILED_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"

struct precompiled;

/* An empty map changes nothing. STATUS_INVALID: it is no such map. */
MUST_CHECK enum status precompiled_new(struct bytes map, struct precompiled **out, struct error *error);
void precompiled_free(struct precompiled *precompiled);
/* As `tokenizers` applies it: whole grapheme clusters of fewer than 6 bytes, else character by character; of what
 * matches in front, the shortest counts for all of it. */
void precompiled_apply(const struct precompiled *precompiled, struct bytes text, struct buf *out);
/* As SentencePiece applies it: at each place the longest prefix. Returns its length, 0: none; *to is what it becomes.
 */
size_t precompiled_longest(const struct precompiled *precompiled, struct bytes text, struct bytes *to);

#endif
