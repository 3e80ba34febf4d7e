/* model/text_part: the text model within a folder of one that also sees or hears.
 *
 * Its configuration is an object of its own, and its tensors lie below a prefix, in one of two forms; the other parts'
 * tensors are passed over by name, so that any that nobody knows is still refused. */
#ifndef SHOAL_MODEL_TEXT_PART_H
#define SHOAL_MODEL_TEXT_PART_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/json/json.h"

enum { TEXT_PART_NAME_MAX = 256 };

/* text_config, or the whole configuration where there is none. */
const struct json *text_part_config(const struct json *config);
/* The name that the tensor has in a model that writes text, perhaps written to `buffer`; empty: another part's. A decoder
 * that was saved without its output, as embedding models are, lacks the `model.` before its names. */
struct bytes text_part_name(struct bytes name, char buffer[TEXT_PART_NAME_MAX]);
/* The same for a GGUF, whose other names stay: whether the tensor is of a part that sees or hears. */
bool text_part_is_tower(struct bytes gguf_name);

#endif
