/* worker/kinds/allowed: which flags and environment variables a node lets models pass to its servers.
 *
 * They can run code (--trust-remote-code, LD_PRELOAD) and move a server's socket or files, so whoever may add a model must not
 * be able to pass any. A node allows the rules of the kind's row, and those of its --engine-allow KIND=RULE:
 *
 *   --dtype                       a flag with any value; no abbreviation passes
 *   --speculative-config.method   one key of a flag's JSON value, in an object or as a dotted flag
 *   --load-format=safetensors     a flag or variable with that value; only in rows
 *   NCCL_DEBUG, VLLM_ROCM_*       a variable, or all that begin so
 *   none                          not the row's rules
 *
 * Heartbeats carry a node's *policy*: a hash of the rows' rules, then its own, with spaces between them. So the leader and
 * `shoal plan` judge as the agent will. Where the hash is an unknown release's, they leave flags to the agent. Pure. */
#ifndef SHOAL_WORKER_KINDS_ALLOWED_H
#define SHOAL_WORKER_KINDS_ALLOWED_H

#include "base/arena.h"
#include "base/array.h"
#include "base/options/opts.h"
#include "proto/proto.h"

enum { ALLOWED_POLICY_BYTES = 2049, ALLOWED_HASH_BYTES = 17 };

/* STATUS_DENIED: the error goes on from "node NAME ", and names all that is refused and what to do. It quotes no value. */
MUST_CHECK enum status allowed_check(const struct opts_list *allows, const struct proto_view_model *model,
                                     struct error *error);

/* If the rules don't fit, it is a policy by which nothing is judged. */
void allowed_write_policy(const struct opts_list *allows, char out[ALLOWED_POLICY_BYTES]);
/* As allowed_check. A policy of other rules than ours refuses nothing. */
MUST_CHECK enum status allowed_check_policy(const char *policy, const struct proto_view_model *model,
                                            struct error *error);

/* The distinct policies of a fleet, for placement. Zero is empty. */
struct allowed_fleet {
    ARRAY(const char *) policies;
    struct arena arena;
    char own_hash[ALLOWED_HASH_BYTES];
};

/* Returns the policy's number, from 1. The text is borrowed. Add all before asking for refusals. */
uint32_t allowed_fleet_add(struct allowed_fleet *fleet, const char *policy);
/* For each number, and for 0, the text of the refusal or NULL. NULL: no policy refuses the model. The fleet owns them. */
const char *const *allowed_fleet_refusals(struct allowed_fleet *fleet, const struct proto_view_model *model);
void allowed_fleet_free(struct allowed_fleet *fleet);

#endif
