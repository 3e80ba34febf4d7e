/* router/request/shared_state: the state of the response cache and of request coalescing (router_shared.h). */
#ifndef SHOAL_ROUTER_REQUEST_SHARED_STATE_H
#define SHOAL_ROUTER_REQUEST_SHARED_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "router/request/kept.h"

enum { STREAM_SHARED_KEY_BYTES = 33 };

/* The router's. */
struct shared {
    struct kept kept;         /* answers, and */
    uint64_t kept_us;         /* when the old ones were last looked for */
    struct map flights;       /* struct flight, by key; */
    struct list flights_left; /* those that nobody leads */
};

/* Equal streams that are under way. */
struct flight {
    struct list node; /* nobody leads: in shared.flights_left */
    uint8_t key[STREAM_SHARED_KEY_BYTES];
    struct stream *leader; /* NULL: it left */
    struct list followers; /* struct stream, by shared.in_flight */
    /* What the last leader went through: a follower would only repeat it. */
    unsigned deaths, retries_used;
    uint64_t waited_us;
};

/* A request's. */
struct request_shared {
    uint64_t keep_s;       /* how long its model's answers are kept; 0: they are not */
    bool wants_no_copy;    /* its client said no-store: it neither gets a kept answer nor leaves one, */
    bool wants_new;        /* or no-cache: it leaves one */
    uint64_t words_number; /* of its words: the model's files are others when this is */
};

/* A stream's. */
struct stream_shared {
    bool is_on;
    uint8_t key[STREAM_SHARED_KEY_BYTES];
    struct flight *flight; /* of equal streams; NULL: it is in none */
    struct list in_flight; /* FOLLOWING: there */
    uint8_t salt[32];      /* cache salt of the replicas that made its ids, */
    bool is_mixed;         /* unless they had different ones */
};

#endif
