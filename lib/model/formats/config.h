/* model/formats/config: config.json and generation_config.json of a Hugging Face folder, as hyper-parameters.
 *
 * A value that shoal can't compute is refused by name. Keys that aren't read here are left to model/formats/review. */
#ifndef SHOAL_MODEL_FORMATS_CONFIG_H
#define SHOAL_MODEL_FORMATS_CONFIG_H

#include "base/json/json.h"
#include "base/status.h"
#include "model/desc.h"

/* Sizes, rope, tied, bos and eos of config.json. For a vocabulary only, any architecture will do. */
MUST_CHECK enum status config_read(const struct json *config, const struct model_options *options,
                                   struct model_desc *desc, struct error *error);
/* generation_config.json, if there is one, decides on the ids that end generation: a number or a list. */
MUST_CHECK enum status config_read_generation(const struct json *generation, struct model_desc *desc,
                                              struct error *error);
/* A folder's JSON file; NULL: it is absent or broken. json_free. */
struct json *hf_peek(const char *folder, const char *name);
/* Only its chat templates. `config` is its tokenizer_config.json, or NULL. */
MUST_CHECK enum status hf_load_templates(const char *folder, const struct json *config, struct model_desc *desc,
                                         struct error *error);
/* A Hugging Face folder, all of it. */
MUST_CHECK enum status hf_load(const char *folder, const struct model_options *options, struct model_desc *desc,
                               struct error *error);
/* The same for the folder around an ONNX graph (model/onnx.h), which it does not read. */
MUST_CHECK enum status hf_load_onnx(const char *graph, bool is_legacy, struct model_desc *desc, struct error *error);

#endif
