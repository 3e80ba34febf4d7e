/* router/anthropic/anthropic_models: the models as Anthropic's clients list them. Pure. */
#ifndef SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_MODELS_H
#define SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_MODELS_H

#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "router/openai/answer/dialect.h"

void anthropic_write_model(struct buf *out, const struct dialect_model *model);
/* The page that the query asks for. False: *error says what is wrong with the query. */
bool anthropic_write_models(struct buf *out, const struct dialect_model *models, size_t count, struct bytes query,
                            struct openai_error *error);

#endif
