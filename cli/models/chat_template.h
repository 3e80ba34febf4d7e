/* cli/models/chat_template: a model's chat_template setting. The cluster stores a file's text and not its path, so no router needs
 * the file, and an export is complete. */
#ifndef SHOAL_CLI_MODELS_CHAT_TEMPLATE_H
#define SHOAL_CLI_MODELS_CHAT_TEMPLATE_H

#include "model/desc.h"
#include "proto/settings.h"

enum { CHAT_TEMPLATE_BYTES_MAX = 65536 };

/* *value is empty, a built-in's name, Jinja source or a file's path. It is checked, and a path becomes the file's text in `room`. */
MUST_CHECK enum status chat_template_resolve(struct bytes *value, char room[CHAT_TEMPLATE_BYTES_MAX + 1],
                                             struct error *error);
/* If the setting is this one and holds source, appends its size and hash, and returns true. */
bool chat_template_abridge(const struct setting *setting, const void *record, struct buf *out);
/* Whether nobody can read the model's tool calls, and its settings don't ask for them as text. `desc` has the template that is served. */
bool chat_template_loses_calls(const struct model_desc *desc, const struct proto_view_model *model);
/* Warns if the model generates text and can't chat, or its tool calls can't be read, as far as this machine has its files.
 * before: NULL for a new model. */
void chat_template_warn(const struct proto_view_model *before, const struct proto_view_model *after);

#endif
