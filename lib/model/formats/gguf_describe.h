/* model/formats/gguf_describe: a text model's description as GGUF metadata: the reverse of gguf_load.c and gguf_vocab.c.
 *
 * GGUF cannot say all that a folder can, so the caller should read the result back and compare. Keys about the types of the
 * weights are left to the caller. */
#ifndef SHOAL_MODEL_FORMATS_GGUF_DESCRIBE_H
#define SHOAL_MODEL_FORMATS_GGUF_DESCRIBE_H

#include "model/family.h"
#include "model/gguf_write.h"

/* The family under whose name the model is written: Mistral's is Llama. */
const struct family *gguf_family(const struct model_desc *desc);
/* Of a folder. `pretokenizer` names the rules of a byte-level vocabulary (model/vocabulary/pretokenizers.h). */
void gguf_describe(const struct model_desc *desc, const char *pretokenizer, struct gguf_list *values);
/* Of a GGUF: its own metadata, in order. */
MUST_CHECK enum status gguf_copy_values(const char *path, struct gguf_list *values, struct error *error);

#endif
