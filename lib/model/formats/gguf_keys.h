/* model/formats/gguf_keys: refuses the settings that shoal doesn't know.
 *
 * A key below the architecture's name may change what a model computes, and a file whose key is passed over answers
 * nonsense without a word. So what is not in the table has to have a value that means "not used". */
#ifndef SHOAL_MODEL_FORMATS_GGUF_KEYS_H
#define SHOAL_MODEL_FORMATS_GGUF_KEYS_H

#include "model/gguf.h"

/* UNSUPPORTED, with the key's name. */
MUST_CHECK enum status gguf_keys_check(const struct gguf *gguf, const struct model_desc *desc, struct error *error);

#endif
