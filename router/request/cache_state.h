/* router/request/cache_state: the keys that keep a request's cached blocks and answers from other tenants and salts, and what it pins. */
#ifndef SHOAL_ROUTER_REQUEST_CACHE_STATE_H
#define SHOAL_ROUTER_REQUEST_CACHE_STATE_H

#include <stdint.h>

#include "proto/exchange/prepaid.h"
#include "router/openai/openai_pins.h"

/* request_set_keys derives the others from the first two. */
struct request_keys {
    uint8_t tenant_secret[32];
    uint64_t salt;       /* the client's cache_salt; 0: none */
    uint8_t cache[32];   /* of the tenant and the host: for shares and turns, which no salt may multiply */
    uint8_t salted[32];  /* that with the salt: for whatever is reused */
    uint8_t blocks[32];  /* what engines make of it, the generation and the adapter */
    uint64_t generation; /* of the host's caches */
};

struct request_pins {
    struct openai_pins prefixes; /* lost when another router resumes the request */
    uint32_t permille;           /* of a replica's pool, that its host lets pins take */
};

/* The router's: router_pins.h. */
struct paid_pins {
    struct prepaid shared;
    uint64_t received, acknowledged; /* the last of the leader's changes, and of this router's */
    uint64_t ask_us, wall_s;
};

#endif
