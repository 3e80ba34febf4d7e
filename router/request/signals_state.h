/* router/request/signals_state: the state of router_signals.h: the router's, and each request's. */
#ifndef SHOAL_ROUTER_REQUEST_SIGNALS_STATE_H
#define SHOAL_ROUTER_REQUEST_SIGNALS_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/map.h"

/* The router's. */
struct router_signals {
    struct map versions; /* a hash of model and version → its counts */
    struct map rows;     /* of the open batch: a hash of all but its count → the row */
    struct buf sealed;   /* the report that the leader has not acknowledged; empty: none */
    uint64_t number;     /* of the last one */
    uint64_t sent_us;
};

/* How a request was drawn between a canary and the old version of its model. */
struct signals_canary {
    uint64_t trial;     /* names the comparison at the leader; 0: there is none */
    uint32_t share_ppm; /* its chance of going to the canary */
    bool is_candidate;  /* it did */
};

/* A request's: the comparisons that it counts in. The answer's id carries the last three, for feedback. */
struct request_signals {
    bool has_version; /* otherwise nothing is counted */
    bool has_chat;    /* it has a prompt_cache_key, and is compared */
    bool is_excluded; /* from all comparisons: signals_exclude */
    struct signals_canary canary;
    uint8_t alias;   /* 1 + the position, among its model's aliases, of the one by which it was drawn; 0: none */
    uint16_t shares; /* a hash of the comparisons and their shares, as they were when it was drawn */
    uint32_t unit;   /* a keyed hash of its chat, or else random */
};

#endif
