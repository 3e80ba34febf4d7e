/* router/request/hedge_state: a second submit of a stream that waits for its first token (router_hedges.h). */
#ifndef SHOAL_ROUTER_REQUEST_HEDGE_STATE_H
#define SHOAL_ROUTER_REQUEST_HEDGE_STATE_H

#include <stdint.h>

struct stream_hedge {
    uint64_t link; /* of its replica; 0: there is none, or no longer */
    uint64_t epoch, incarnation;
    uint32_t attempt; /* 0: there never was one */
    uint64_t submit;  /* as in the stream, like the next */
    uint64_t load_tokens;
};

#endif
