/* router/admission/router_prepare: the gates that take a request from its parsed body to its prompts' token ids. router_gates.h has their
 * order, and says what each is for. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_PREPARE_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_PREPARE_H

#include "router/core/router_internal.h"

gate_check prepare_gate_fields, prepare_gate_model, prepare_gate_settings, prepare_gate_tokenizer, prepare_gate_encode,
    prepare_gate_features;

/* A PARSE or ENCODE: a text thread works on the request from here on. */
struct router_action *prepare_open_work(struct router *router, struct request *request, enum router_action_kind kind);
/* The first field of the request that needs one of these features; NULL: none does. */
const char *prepare_field_that_needs(const struct request *request, uint64_t features);
/* Tells its client, in a header, which members have no effect. */
void prepare_name_ignored(struct router *router, const struct request *request, const struct openai_ignored *ignored);
/* Fills in what the request leaves to its model's settings. `version` is its host's. */
void prepare_settle(const struct router *router, struct request *request, const struct proto_view_model *version);
/* Undoes what the gates from the settings on have done for the weights of a portable request. It keeps its part of the limits. */
void prepare_rewind(struct router *router, struct request *request);

#endif
