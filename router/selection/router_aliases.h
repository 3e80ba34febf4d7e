/* router/selection/router_aliases: which of the models that share an alias answers a request.
 *
 * Each gets a part by its weight, while it is served; one that the leader has demoted within the alias has a hundredth of its
 * weight. Requests with the same prompt_cache_key stay together. Only those count that serve where the tenant must stay, and those
 * in this router's region go first. */
#ifndef SHOAL_ROUTER_SELECTION_ROUTER_ALIASES_H
#define SHOAL_ROUTER_SELECTION_ROUTER_ALIASES_H

#include "proto/capacity.h"
#include "router/core/router_internal.h"

/* The models that a key reaches by an alias now. */
struct alias_parts {
    struct alias_part {
        const struct proto_view_model *model;
        uint64_t weight;
    } list[CAPACITY_ALIAS_MODELS];
    size_t count;
    uint64_t weights;  /* their sum */
    bool are_compared; /* the alias is routed by quality */
};

void aliases_parts(const struct router *router, const struct proto_view_key *key, const char *within,
                   struct bytes alias, struct alias_parts *out);
/* One that the name would reach within the region, as view_model_for finds one anywhere. */
const struct proto_view_model *aliases_first(const struct router *router, const struct proto_view_key *key,
                                             const char *within, struct bytes name);
/* NULL: the key may use none of them. */
const struct proto_view_model *aliases_draw(const struct router *router, const struct proto_view_key *key,
                                            const struct request *request, struct bytes alias);

/* Keeps the name that was asked for, if it is an alias, and announces the model's end in a Sunset header (RFC 8594). */
void aliases_note_name(struct router *router, struct request *request, const struct proto_view_model *model,
                       struct bytes called);
/* Since 1970; 0: none is announced. */
uint64_t aliases_retires_s(const struct proto_view_model *model);

#endif
