/* routing: which experts a token goes to, and how much each counts (struct model_experts).
 *
 * A token's choice follows from its own logits alone; of equals the lower id wins. Whatever the logits are, NaN too, the
 * experts are distinct and exist. Pure; owns nothing. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ROUTING_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ROUTING_H

#include "worker/engine/compute/backend.h"

struct routing {
    const struct backend *backend;
    const struct model_experts *experts;
    const float *choice_bias, *expert_scale; /* [count] or NULL */
    float *scores;                           /* scratch, [2 · count] */
    struct routing_choice *groups;           /* scratch, [groups_used] */
};

struct routing_choice {
    uint32_t id;
    float weight;
};

/* logits: [count]; out: [used], the best first. */
void routing_choose(const struct routing *routing, const float *logits, struct routing_choice *out);

#endif
