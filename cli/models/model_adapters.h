/* cli/models/model_adapters: whether LoRA adapters and their bases go together, asked before the cluster is changed. Files are
 * compared where this machine has them; otherwise the nodes find it (worker/agent/shell/fits.c). */
#ifndef SHOAL_CLI_MODELS_MODEL_ADAPTERS_H
#define SHOAL_CLI_MODELS_MODEL_ADAPTERS_H

#include "base/status.h"
#include "proto/proto.h"

/* `model` is added or changed: an adapter must fit its base, and another model its adapters. `models` are the cluster's; one of
 * the same name among them is ignored. `before` NULL: it is new. */
MUST_CHECK enum status model_adapters_check(const struct proto_view_model *models, size_t count,
                                            const struct proto_view_model *before, const struct proto_view_model *model,
                                            struct error *error);
/* STATUS_INVALID: one of the models is an adapter of that one. */
MUST_CHECK enum status model_adapters_check_removal(const struct proto_view_model *models, size_t count,
                                                    struct bytes name, struct error *error);

#endif
