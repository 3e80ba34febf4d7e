/* text/chat/infill: the prompt for text between a prefix and a suffix, for models that were trained to fill in the middle.
 *
 * Such a model is known by the marks in its vocabulary; a table has those of each family. Made once per model, then
 * immutable. */
#ifndef SHOAL_TEXT_CHAT_INFILL_H
#define SHOAL_TEXT_CHAT_INFILL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "text/tokenizer/tokenizer.h"

enum { INFILL_ENDS_MAX = 4 };

struct infill {
    bool is_known;                  /* false: the vocabulary has no such marks */
    bool suffix_first;              /* else the prefix is */
    int32_t prefix, suffix, middle; /* ids: before each text, and before the answer (-1: none) */
    uint32_t ends[INFILL_ENDS_MAX]; /* ids with which the model ends the middle, beside its usual ones */
    size_t ends_count;
};

void infill_init(struct infill *infill, const struct tokenizer *tokenizer);
/* Appends the prompt: BOS where the model asks for it, and the two texts between the marks. */
MUST_CHECK enum status infill_prompt(const struct infill *infill, const struct tokenizer *tokenizer,
                                     const struct ids *prefix, const struct ids *suffix, struct ids *out);

#endif
