/* hub/survey: makes the list of a model's files (hub/listing): those that are needed for `use`, with their digests. */
#ifndef SHOAL_HUB_SURVEY_H
#define SHOAL_HUB_SURVEY_H

#include "base/buf.h"
#include "base/status.h"
#include "hub/fetch.h"
#include "hub/name.h"
#include "hub/settings.h"
#include "hub/sums.h"

/* Of a .gguf with its parts, of a .onnx with the files around it, or of a Hugging Face folder. Appends to `out`, whose maximum should be that of a listing;
 * LIMIT: the model has more files. */
MUST_CHECK enum status hub_survey(const char *path, enum hub_use use, struct hub_sums *sums,
                                  const struct hub_watch *watch, struct buf *out, struct error *error);
/* Whether the weights for another inference server are all there, and whole. It reads only their headers. hub_survey does this, too. */
MUST_CHECK enum status hub_survey_check(const char *path, enum hub_use use, struct error *error);
/* Of what lies below an http address: the model `file`, or, with NULL, a folder's files. */
MUST_CHECK enum status hub_survey_address(const char *url, const char *file, enum hub_use use,
                                          const struct hub_settings *settings, const struct hub_watch *watch,
                                          struct buf *out, struct error *error);

#endif
