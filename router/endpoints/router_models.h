/* router/endpoints/router_models: which models there are for a key, in the caller's dialect, and what their tokenizers are like. */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_MODELS_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_MODELS_H

#include "router/core/router_internal.h"

api_handler models_list, models_tell, models_tokenizer;
/* The model that the call's path names, if its key may use it, and `name` as the client has it. NULL: *error is a 404. */
const struct proto_view_model *models_named(const struct router *router, const struct api_call *call, char name[97],
                                            struct openai_error *error);

/* "chat", "embeddings" or "rerank"; NULL: its files are not read yet. */
const char *models_task(const struct router *router, const struct proto_view_model *model);

#endif
