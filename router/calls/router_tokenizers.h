/* router/calls/router_tokenizers: a struct router_model for each model of the view, and for each former version with other weights. The
 * shell loads their tokenizers and templates; one that fails is tried again every 10 s. */
#ifndef SHOAL_ROUTER_CALLS_ROUTER_TOKENIZERS_H
#define SHOAL_ROUTER_CALLS_ROUTER_TOKENIZERS_H

#include "router/core/router_internal.h"

void tokenizers_follow_view(struct router *router);
void tokenizers_loaded(struct router *router, const struct router_event *event);
void tokenizers_tick(struct router *router);
void tokenizers_close(struct router *router);

#endif
