/* router/openai/answer/codex_catalog: the list of models as Codex reads it, which it asks for with GET /v1/models?client_version=….
 *
 * From it Codex learns when to compact, and that it may offer apply_patch. Each entry must bring the system prompt that Codex is to
 * use, so shoal has a short one of its own. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_CODEX_CATALOG_H
#define SHOAL_ROUTER_OPENAI_ANSWER_CODEX_CATALOG_H

#include "router/openai/answer/dialect.h"

void codex_catalog_write(struct buf *out, const struct dialect_model *models, size_t count);

#endif
