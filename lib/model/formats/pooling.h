/* model/formats/pooling: what an embedding model makes of its tokens, as a folder of sentence-transformers says it: modules.json
 * lists the steps behind the transformer, and the pooling step has a configuration of its own. Vectors are normalised in
 * any case; a step that changes them otherwise is refused by name. */
#ifndef SHOAL_MODEL_FORMATS_POOLING_H
#define SHOAL_MODEL_FORMATS_POOLING_H

#include "base/json/json.h"
#include "base/status.h"
#include "model/desc.h"

enum { POOLING_PATH_MAX = 64 };

/* The folder of the pooling step's configuration, "" where there is none: the folder's model is no embedding model. */
MUST_CHECK enum status pooling_find(const struct json *modules, char path[POOLING_PATH_MAX], struct error *error);
/* config NULL: the step has none, and its default, the mean, holds. */
MUST_CHECK enum status pooling_read(const struct json *config, enum model_pooling *out, struct error *error);

#endif
