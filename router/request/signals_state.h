/* router/request/signals_state: a request's part of router_signals: the comparisons that its outcome counts in. */
#ifndef SHOAL_ROUTER_REQUEST_SIGNALS_STATE_H
#define SHOAL_ROUTER_REQUEST_SIGNALS_STATE_H

#include <stdbool.h>
#include <stdint.h>

/* How the request was drawn between a canary and the old version of its model. */
struct signals_canary {
    uint64_t trial;     /* names the comparison at the leader; 0: there is none */
    uint32_t share_ppm; /* its chance of going to the canary */
    bool is_candidate;  /* it did */
};

struct request_signals {
    struct signals_canary canary;
};

#endif
