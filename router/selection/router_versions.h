/* router/selection/router_versions: which version of a model answers a request while a change rolls, and what the leader has to know
 * of that.
 *
 * A request is given a version before it is tokenized, in proportion to the replicas that take new requests. From then on it
 * keeps that version's weights: its tokenizer and template are theirs, and its streams go only to replicas that have them. Only
 * a request that has no token yet, and whose version is gone or retired, is given a version again (router_gates.h).
 * During a rollout the new version gets only its canary's share, whatever replicas there are.
 * The leader lets the last old replicas go when no router has a request for their version, and no old one before every router
 * has the new tokenizer.
 *
 * A request for a LoRA adapter has two versions: the adapter's, and that of its base, the host. An adapter's new version gets no
 * requests before it is promoted, other than a canary's. While a rollout judges the host, adapters stay on its old version. */
#ifndef SHOAL_ROUTER_SELECTION_ROUTER_VERSIONS_H
#define SHOAL_ROUTER_SELECTION_ROUTER_VERSIONS_H

#include "router/core/router_internal.h"

/* The two versions of a model that a rollout compares. */
struct comparison {
    const struct proto_view_rollout *rollout; /* NULL: none does, and the others are NULL, too */
    const struct proto_view_model *old, *new;
};

struct comparison versions_compared(const struct router *router, struct bytes model);
const struct proto_view_model *versions_find(const struct router *router, struct bytes model, uint64_t version);
/* Whether a replica in its region serves with its weights. */
bool versions_have_weights(const struct router *router, const struct request *request);
/* That current version, unless only a former one takes requests now. */
const struct proto_view_model *versions_serving(const struct router *router, const struct proto_view_model *host);
/* The longest prompt and answer together that a replica of the model takes. While it has none, that is what its last replica took,
 * or else its --context. 0: not known. */
uint64_t versions_capacity(const struct router *router, const char *host);
/* The canary step in effect, as a request that was given that version counts in it. */
struct signals_canary versions_canary(const struct router *router, const char *model, uint64_t version);

/* Gives the request a version of its model, whose current one is `current`. Returns the record whose settings of chats and tools
 * go with those weights, which is the host's; NULL: an adapter's base is gone. */
const struct proto_view_model *versions_draw(const struct router *router, struct request *request,
                                             const struct proto_view_model *current);
/* It waits for its first token, no replica has its weights, and its client could not tell if it got others. */
bool versions_is_stranded(const struct router *router, const struct request *request);
/* It waits for its first token, its version has no replica that takes new requests, and versions_draw would now give it other weights
 * that have a replica. As long as a retired replica has its own weights, that other replica must also have room. */
bool versions_offer_other_weights(const struct router *router, const struct request *request);
/* The version whose replicas run the router's own requests for that one: itself, unless it is an adapter's. NULL: as above. */
const struct proto_view_model *versions_host(const struct router *router, const struct proto_view_model *version);
void versions_give(struct request *request, const struct proto_view_model *version,
                   const struct proto_view_model *host);
/* The replicas of the host that take new requests, if the router has its tokenizer. */
size_t versions_replicas(const struct router *router, const struct proto_view_model *version, const char *within);
struct router_model *versions_words(const struct router *router,
                                    const struct proto_view_model *version); /* the host's, or NULL */
/* A waiting stream whose version is gone takes the current one, and ends where that one's context does. False: that has other
 * weights, and no replica can ever go on with the stream. */
bool versions_follow(const struct router *router, struct stream *stream);
/* Its client went, and may come back for the rest: the replicas that keep its streams are still needed. */
void versions_left(const struct router *router, const struct request *request);
/* For a router_report; the texts last until the next step. Returns how many. */
size_t versions_report(const struct router *router, struct proto_version_report *out, size_t count_max);

#endif
