/* router/dialects/dialects: the table of API dialects (router/openai/answer/dialect.h). No other folder names one of them. Pure. */
#ifndef SHOAL_ROUTER_DIALECTS_DIALECTS_H
#define SHOAL_ROUTER_DIALECTS_DIALECTS_H

#include <stdint.h>

#include "base/bytes.h"
#include "router/openai/answer/dialect.h"

extern const struct dialect *const dialects[]; /* NULL ends it */

/* NULL: no dialect has it. */
const struct dialect_endpoint *dialects_find_endpoint(struct bytes path);
/* Likewise; *model is what stands for the '*' of its path, or empty. */
const struct dialect_endpoint *dialects_match(struct bytes path, struct bytes *model);
const struct dialect_endpoint *dialects_find_record(uint64_t record_kind);
/* For any other path: the dialect that claims the request, or else OpenAI's. */
const struct dialect *dialects_guess(const struct api_http *http, struct bytes path);

#endif
