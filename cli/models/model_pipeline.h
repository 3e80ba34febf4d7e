/* cli/models/model_pipeline: refuses an embedding model or a reranker whose pipeline (model/sentence.h) shoal can't follow, before
 * the cluster gets it. Where its files are not on this machine, routers refuse its requests and say why in `status`. */
#ifndef SHOAL_CLI_MODELS_MODEL_PIPELINE_H
#define SHOAL_CLI_MODELS_MODEL_PIPELINE_H

#include "proto/proto.h"

/* `before` is NULL for a new model. One that keeps its path, engine and pipeline passes, unless an earlier release added it
 * with a fault that the change leaves in place. It also warns of a missing chat template. */
MUST_CHECK enum status model_pipeline_check(const struct proto_view_model *before, const struct proto_view_model *after,
                                            struct error *error);

#endif
