/* proto/policy: a model's rollout policy, which its record has as the settings of the group "rollout". Pure. */
#ifndef SHOAL_PROTO_POLICY_H
#define SHOAL_PROTO_POLICY_H

#include "proto/proto.h"

/* Its texts are the model's. */
static inline struct proto_rollout_policy policy_of(const struct proto_view_model *model)
{
    return (struct proto_rollout_policy){.golden = model->golden,
                                         .shadow = model->shadow,
                                         .canary = model->canary,
                                         .shadow_requests = model->shadow_requests,
                                         .min_top1 = model->min_top1,
                                         .max_gap = model->max_gap,
                                         .max_cost = model->max_cost,
                                         .step_s = model->step_s};
}

/* Without gates, a change only has to load. */
static inline bool policy_has_gates(const struct proto_rollout_policy *policy)
{
    return policy->golden.length + policy->shadow.length + policy->canary.length > 0;
}

#endif
