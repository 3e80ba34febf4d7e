/* problems/status_models: a status by model: what each one's replicas and requests add up to, and the part about one. Pure.
 *
 * Results point into the status. */
#ifndef SHOAL_PROBLEMS_STATUS_MODELS_H
#define SHOAL_PROBLEMS_STATUS_MODELS_H

#include "base/arena.h"
#include "proto/proto.h"

enum request_class { REQUESTS_OK, REQUESTS_LATE, REQUESTS_4XX, REQUESTS_5XX, REQUESTS_CANCELLED, REQUEST_CLASSES };

struct status_model {
    struct bytes name, base;                                   /* an adapter has the state of its base */
    const char *state;                                         /* not ready, degraded, ready, waking or resting */
    bool is_down;                                              /* the first of these */
    uint64_t replicas, ready, outdated, requests, kv_permille; /* without retired replicas; of the fullest cache */
    double tokens_per_s;
    uint64_t ended[REQUEST_CLASSES]; /* in the last 5 minutes */
    uint64_t suspects;               /* replicas that serve despite a finding */
    const struct proto_status_row *first_suspect;
};

struct status_models {
    struct status_model *items; /* by name; mem_free */
    size_t count;
};

struct status_models status_models_of(const struct proto_status *status);
struct status_model *status_models_find(const struct status_models *models, struct bytes name); /* or NULL */
/* NULL: the model is awake, and has not been preempted. */
const struct proto_resting *status_models_resting(const struct proto_status *status, struct bytes model);
enum request_class status_models_class(const struct proto_request_count *count);
/* A sorted copy of its request counts: mem_free. */
struct proto_request_count *status_models_sort_counts(const struct proto_status *status,
                                                      int (*order)(const void *, const void *));
int status_models_by_count(const void *left, const void *right); /* the largest first */
/* Leaves out other models, except its base and its adapters, and the nodes that don't run it. The arena has no limit. */
void status_models_narrow(struct proto_status *status, const struct status_model *model, struct arena *arena);

#endif
