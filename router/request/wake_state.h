/* router/request/wake_state: the state of requests that wait for a resting model (router_wake.h). */
#ifndef SHOAL_ROUTER_REQUEST_WAKE_STATE_H
#define SHOAL_ROUTER_REQUEST_WAKE_STATE_H

#include <stdbool.h>
#include <stdint.h>

/* Of the router. */
struct wakes {
    bool any_waits;            /* perhaps */
    uint64_t asked_us, ask_us; /* the leader was last asked; it is next */
};

/* Of a model: what the leader last said. */
struct model_wake {
    uint64_t told_us;
    uint64_t ready_us; /* 0: not known */
    bool lacks_room;
    bool waits_for_others;     /* to finish their requests, so it may be ready much later */
    bool is_background;        /* that was about lines of batches, and does not hold for clients */
    uint64_t wanted_until_us;  /* requests that did not wait for it have come */
    struct proto_wake *listed; /* while a question is written */
};

#endif
