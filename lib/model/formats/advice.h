/* model/formats/advice: what a model's files advise for sampling: generation_config.json's fields, or a GGUF's general.sampling keys.
 * Values that make no sense are passed over: they are mere advice. */
#ifndef SHOAL_MODEL_FORMATS_ADVICE_H
#define SHOAL_MODEL_FORMATS_ADVICE_H

#include "base/json/json.h"
#include "model/desc.h"
#include "model/gguf_write.h"

void advice_of_folder(const struct json *generation, struct model_sampling *out);
void advice_of_gguf(const struct gguf *gguf, struct model_sampling *out);
void advice_to_gguf(const struct model_sampling *sampling, struct gguf_list *values);

#endif
