/* router/openai/openai_tier: how soon a request is served beside others, when replicas are busy.
 *
 * Its key has a tier. The request may want a lower one, by `service_tier` as OpenAI's API has it, or by `priority` as
 * vLLM's; a higher one it does not get, and the answer says which it had. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_TIER_H
#define SHOAL_ROUTER_OPENAI_OPENAI_TIER_H

#include "router/openai/openai_request.h"

/* For the table of fields. */
bool openai_read_tier(struct openai_request *request, const char *name, const struct json *value,
                      struct openai_error *error);
bool openai_read_priority(struct openai_request *request, const char *name, const struct json *value,
                          struct openai_error *error);

/* Of a request whose key has that tier (enum proto_tier). */
enum fair_class openai_class(const struct openai_request *request, uint64_t key_tier);
const char *openai_tier_name(enum fair_class class);

#endif
