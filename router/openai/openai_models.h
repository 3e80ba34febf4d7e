/* router/openai/openai_models: which models a request names. Each reads one field that is there and not null, for the table of
 * openai_request.c. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_MODELS_H
#define SHOAL_ROUTER_OPENAI_OPENAI_MODELS_H

#include "router/openai/openai_request.h"

bool openai_read_model(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error);
/* Those that may answer instead. Where `model` is absent, the first of them takes its place. */
bool openai_read_models(struct openai_request *request, const char *name, const struct json *value,
                        struct openai_error *error);

#endif
