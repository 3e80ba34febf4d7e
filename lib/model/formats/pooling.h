/* model/formats/pooling: reads the files of sentence-transformers into a description's pooling and its model/sentence.h:
 * modules.json, each step's folder, sentence_bert_config.json and config_sentence_transformers.json.
 *
 * A step that shoal can't compute is an error, unless only the vocabulary is wanted. What else it can't follow becomes the
 * pipeline's fault, and the folder still opens: 0.3.0 ran such folders, and an upgrade must not stop them. */
#ifndef SHOAL_MODEL_FORMATS_POOLING_H
#define SHOAL_MODEL_FORMATS_POOLING_H

#include "base/json/json.h"
#include "base/status.h"
#include "model/desc.h"

/* After config.json was read, and before the weights. Leaves a generative model as it is. */
MUST_CHECK enum status pooling_load(const char *folder, const struct model_options *options, struct model_desc *desc,
                                    struct error *error);
/* The same without a disk, and so without the steps' weights. `files` maps paths in the folder to their contents. */
MUST_CHECK enum status pooling_read(const struct json *files, const struct model_options *options,
                                    struct model_desc *desc, struct error *error);

#endif
