/* model/builtin_templates: chat templates for models whose makers publish a program instead. Their source is in templates/. */
#ifndef SHOAL_MODEL_BUILTIN_TEMPLATES_H
#define SHOAL_MODEL_BUILTIN_TEMPLATES_H

#include "base/buf.h"
#include "model/desc.h"

#define BUILTIN_TEMPLATES_NAMES "deepseek-v3.2, deepseek-v4"

/* Appends the source, unless `out` is NULL. False: no built-in template has that name. */
bool builtin_templates_write(struct bytes name, struct buf *out);
/* `chosen` is a built-in's name or Jinja source, and replaces the model's templates. If it is empty, a model that has none gets
 * its family's, if there is one. */
MUST_CHECK enum status builtin_templates_apply(struct model_desc *desc, struct bytes chosen, struct error *error);
bool builtin_templates_is_used(const struct model_desc *desc);

#endif
