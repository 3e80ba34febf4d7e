/* router/request/copies_state: where a stream's KV blocks are, and where they are being copied to (router_copies.h). */
#ifndef SHOAL_ROUTER_REQUEST_COPIES_STATE_H
#define SHOAL_ROUTER_REQUEST_COPIES_STATE_H

#include <stdbool.h>
#include <stdint.h>

/* Blocks that are copied before the stream moves. */
struct stream_ahead {
    uint64_t link;     /* of the replica where it will go on; 0: not chosen */
    uint64_t blocks;   /* that were there at the last look */
    uint64_t asked;    /* for so many, */
    uint64_t asked_us; /* then */
    uint64_t since_us; /* the first look; 0: none yet */
    uint64_t grown_us; /* when there were more of them the last time */
    uint64_t ready_us; /* since when all but one are there; 0: they are not */
};

struct stream_copies {
    bool prefills;          /* its replica only computes the prompt and the first token; another one goes on */
    bool prefilled;         /* that was done: what it pulls now was computed for it */
    char holder[129];       /* a replica that surely holds its leading blocks; "": none is known */
    uint64_t holder_blocks; /* so many */
    struct stream_ahead ahead;
};

#endif
