/* router/anthropic/anthropic_models: the models as Anthropic's clients list them. Pure. */
#ifndef SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_MODELS_H
#define SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_MODELS_H

#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"

/* context: of prompt and answer together, in tokens; 0: not known. */
void anthropic_write_model(struct buf *out, struct bytes name, uint64_t created_s, uint64_t context);

#endif
