/* text/tokenizer/find: where a part stands in a text: memmem, which makes a table for each call, for long parts only.
 * Words are cut at marks of one to three bytes, and the next one is near. Pure. */
#ifndef SHOAL_TEXT_TOKENIZER_FIND_H
#define SHOAL_TEXT_TOKENIZER_FIND_H

#include "base/bytes.h"

/* The first place, or NULL. */
const uint8_t *find_text(struct bytes text, struct bytes part);

#endif
