/* model/formats/advice: what a model's files advise for sampling: generation_config.json's fields, or a GGUF's general.sampling keys.
 * Values that make no sense are passed over: they are mere advice. */
#ifndef SHOAL_MODEL_FORMATS_ADVICE_H
#define SHOAL_MODEL_FORMATS_ADVICE_H

#include "base/json/json.h"
#include "model/desc.h"
#include "model/gguf_write.h"

void advice_of_folder(const struct json *generation, struct model_sampling *out);
void advice_of_gguf(const struct gguf *gguf, struct model_sampling *out);
/* As far as a GGUF's floats can tell. */
bool advice_is_same(const struct model_sampling *one, const struct model_sampling *other);
void advice_to_gguf(const struct model_sampling *sampling, struct gguf_list *values);

#define ADVICE_DEFAULTS_KEYS   "max_new_tokens presence_penalty frequency_penalty"
#define ADVICE_DEFAULTS_FIELDS "max_tokens|presence_penalty|frequency_penalty" /* their names in a request */
enum { ADVICE_DEFAULTS_BYTES = 256 };
/* Those keys of the folder's, which vLLM applies too, as a JSON object of request fields; "": it has none. Returns `out`. */
const char *advice_defaults(const char *folder, char out[ADVICE_DEFAULTS_BYTES]);

#endif
