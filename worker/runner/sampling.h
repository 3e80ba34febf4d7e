/* worker/runner/sampling: how a request's tokens are drawn, scored and pooled. Plans carry these records to the kernels. */
#ifndef SHOAL_WORKER_RUNNER_SAMPLING_H
#define SHOAL_WORKER_RUNNER_SAMPLING_H

#include <stdbool.h>
#include <stdint.h>

enum { PLAN_TOP_MAX = 20, PLAN_ADAPTERS_MAX = 64 };

/* How the next token is drawn: docs in proto/messages.def (sampling); validated before it gets here. */
struct plan_sampling {
    float temperature; /* 0: greedy */
    uint32_t top_k;    /* 0: off */
    float top_p;       /* 1: off */
    float min_p;       /* 0: off */
    uint64_t seed;
    uint32_t choice;
};

/* Log-probabilities: the scored token's first, then the likeliest, equal ones by id. */
struct plan_scores {
    uint32_t count; /* 0: nobody asked */
    uint32_t ids[1 + PLAN_TOP_MAX];
    float logprobs[1 + PLAN_TOP_MAX];
};

/* How an embedding model makes a text's vector. */
struct plan_pooling {
    uint32_t unpooled; /* leading tokens that it leaves out; only for encoders, whose plans don't travel */
    bool keeps_norm;   /* it is not scaled to length 1 */
};

#endif
