/* worker/engine/proxy/pieces: finds the ids that a server left out because they end inside a UTF-8 character.
 *
 * llama.cpp tells their number and their text. Cutting the text into so many tokens, each of which ends inside a
 * character, gives them back. Where several cuts fit, all have the same text and the same count. Pure. */
#ifndef SHOAL_WORKER_ENGINE_PROXY_PIECES_H
#define SHOAL_WORKER_ENGINE_PROXY_PIECES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/map.h"
#include "model/vocab.h"

enum { PIECES_MAX = 64 }; /* ids in one gap */

struct pieces {
    const struct vocab *vocab;
    struct map tokens; /* those that aren't valid UTF-8, by their bytes */
    size_t length_max; /* of these */
};

void pieces_init(struct pieces *pieces, const struct vocab *vocab); /* the vocabulary must outlive it */
void pieces_free(struct pieces *pieces);
/* `text` is that of `count` missing ids and of last_id. False: no cut fits, as when the text wasn't valid UTF-8. */
bool pieces_find(const struct pieces *pieces, struct bytes text, uint32_t last_id, uint32_t count,
                 uint32_t out[PIECES_MAX]);

#endif
