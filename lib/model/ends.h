/* model/ends: the tokens that end a turn.
 *
 * A file's own end id is often the text's end, not the turn's: the model closes its turn with <|im_end|>, nobody stops
 * there, and it goes on with turns of its own. So tokens with the names that model families close turns with end an
 * answer, too, and are control tokens, whatever type the file gives them. */
#ifndef SHOAL_MODEL_ENDS_H
#define SHOAL_MODEL_ENDS_H

#include "base/bytes.h"
#include "base/status.h"
#include "model/desc.h"

bool ends_is_named(struct bytes piece);
/* Adds the vocabulary's tokens of those names to desc->eos_ids. */
MUST_CHECK enum status ends_add_named(struct model_desc *desc, struct error *error);
/* The token of that piece, if there is one, ends answers and comes first: templates see it as eos_token. */
MUST_CHECK enum status ends_lead(struct model_desc *desc, struct bytes piece, struct error *error);

#endif
