/* worker/proxy/pieces: between ids and text, for servers that don't send or take every id.
 *
 * llama.cpp leaves out ids that end inside a UTF-8 character, and tells their number and their text. Cutting the text into
 * so many tokens, each of which ends inside a character, gives them back. Where several cuts fit, all have the same text
 * and the same count.
 *
 * Other servers send only text, mostly one token in each event. Taking the longest token each time finds that one, and
 * always spells the same bytes, which a tokenizer that normalises or adds a space would not. Pure. */
#ifndef SHOAL_WORKER_PROXY_PIECES_H
#define SHOAL_WORKER_PROXY_PIECES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/map.h"
#include "model/vocab.h"

enum { PIECES_MAX = 64 }; /* ids in one gap */

struct pieces {
    const struct vocab *vocab;
    struct map tokens; /* by their text; a control token's is its name */
    size_t length_max; /* of these */
};

void pieces_init(struct pieces *pieces, const struct vocab *vocab); /* the vocabulary must outlive it */
void pieces_free(struct pieces *pieces);
/* `text` is that of `count` missing ids and of last_id. False: no cut fits, as when the text wasn't valid UTF-8. */
bool pieces_find(const struct pieces *pieces, struct bytes text, uint32_t last_id, uint32_t count,
                 uint32_t out[PIECES_MAX]);
/* Takes the longest token from the front of the text. False: the vocabulary lacks its first byte. */
bool pieces_take(const struct pieces *pieces, struct bytes *text, uint32_t *id);
/* Appends the text of the ids. */
void pieces_spell(const struct pieces *pieces, const uint32_t *ids, size_t count, struct buf *out);
/* Whether plain tokens spell the name of a control token, which a server that is sent their text would take for that. */
bool pieces_spell_control(const struct pieces *pieces, const uint32_t *ids, size_t count);

#endif
