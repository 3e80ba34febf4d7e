/* router/request/traffic_state: the state of the counts that the leader scales models by (router_traffic.h). */
#ifndef SHOAL_ROUTER_REQUEST_TRAFFIC_STATE_H
#define SHOAL_ROUTER_REQUEST_TRAFFIC_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/metrics/metrics.h"
#include "proto/proto.h"

enum { TRAFFIC_HOLDINGS_MAX = 8 };

/* A model's. */
struct traffic {
    uint64_t came, late, refused;
    uint64_t lines;      /* of batches */
    uint64_t other_came; /* as in traffic_origins */
    bool has_own;        /* the router has sent it requests of its own */
    double prefill_s, decode_s;
    double recent_prompt_tokens, recent_cached_tokens;                   /* fading sums */
    double computed_tokens;                                              /* of a prompt: a fading mean */
    double answer_tokens;                                                /* a fading mean */
    uint32_t ttft_counts[METRICS_BUCKETS], wait_counts[METRICS_BUCKETS]; /* as of the last report */
    struct proto_holding holdings[TRAFFIC_HOLDINGS_MAX];                 /* likewise; their names are the requests' */
    struct proto_holding key_holdings[TRAFFIC_HOLDINGS_MAX];
    struct proto_model_traffic *report; /* only while one is written */
};

#endif
