/* router/request/signals_state: the state of router_signals.h: the router's, and each request's. */
#ifndef SHOAL_ROUTER_REQUEST_SIGNALS_STATE_H
#define SHOAL_ROUTER_REQUEST_SIGNALS_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/map.h"

/* The router's. */
struct router_signals {
    uint32_t beginnings[16384]; /* of the latest first turns */
    struct map versions;        /* a hash of model and version → its counts */
    struct map rows;            /* of the open batch: a hash of all but its count → the row */
    struct buf sealed;          /* the report that the leader has not acknowledged; empty: none */
    uint64_t number;            /* of the last one */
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
    bool has_version;   /* otherwise nothing is counted */
    bool has_chat;      /* it belongs to a chat, and is compared */
    bool is_continued;  /* its messages have an earlier answer */
    uint64_t beginning; /* a keyed hash of those before the first answer */
    uint64_t chat;      /* requests that share it draw alike; 0: it is drawn by itself */
    bool is_excluded;   /* from all comparisons: signals_exclude */
    struct signals_canary canary;
    uint8_t alias;   /* 1 + the position, among its model's aliases, of the one by which it was drawn; 0: none */
    uint16_t shares; /* a hash of the comparisons and their shares, as they were when it was drawn */
    uint32_t unit;   /* a keyed hash of its chat, or else random */
};

#endif
