/* sim/policies: ways to choose a replica, side by side: this project's own, and those of others by their public
 * descriptions.
 *
 *   round-robin      one after the other
 *   fewest-streams   the replica with the fewest streams, by its last report and what this router has sent since
 *   sglang           SGLang's gateway, "cache aware": where this router sent most of the prompt's beginning before, if
 *                    that is more than 30 % of it; else where it has sent the least. While one replica has 64 streams
 *                    and half as many again more than another: the fewest streams
 *   dynamo           NVIDIA Dynamo's cost function: blocks of prompts that are to be computed there, this one's
 *                    included, plus blocks of all that is active there; the lowest. Its routers tell each other of every
 *                    stream, which costs nothing here
 *   soonest          what is queued and what the prompt lacks, in seconds; the lowest, then by name
 *   shoal            sched/routing/route and hold, as shoal-router uses them
 *
 * A policy sees what a router would see, and nothing else. */
#ifndef SHOAL_SIM_POLICIES_H
#define SHOAL_SIM_POLICIES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "sched/routing/hold.h"
#include "sched/routing/route_prefix.h"

enum { SIM_REPLICAS_MAX = 256, SIM_ROUTERS_MAX = 64 };

enum policy {
    POLICY_ROUND_ROBIN,
    POLICY_FEWEST_STREAMS,
    POLICY_SGLANG,
    POLICY_DYNAMO,
    POLICY_SOONEST,
    POLICY_SHOAL,
    POLICY_COUNT
};
const char *policy_name(enum policy policy);

/* What one router knows of one replica. */
struct sim_view {
    char name[24];
    const struct route_prefix *held; /* by its events */
    struct route_load load;
    struct hold_replica hold;
    double price;
    uint64_t submits, streams; /* of this router: all that it sent, and those that run */
    uint64_t begun;            /* the last of its submits that the replica has begun */
    uint64_t own_tokens;       /* soonest: what these have to compute, and */
    uint64_t others_tokens;    /* everybody else's, by the last report */
    struct route_prefix sent;  /* sglang: blocks of all that this router ever sent there */
    const struct sim_all *all; /* dynamo */
};

/* What all routers together have on a replica. */
struct sim_all {
    uint64_t prompt_tokens, tokens;
};

struct sim_router {
    struct sim_view *views; /* [replicas] */
    size_t replicas;
    uint64_t number, next;
    double answer_tokens; /* on the mean */
    struct hold_prefixes prefixes;
    struct list held, sent; /* its requests without a token */
};

struct sim_question {
    uint64_t stream; /* its number */
    const uint32_t *ids;
    uint32_t ids_count;
    struct route_chain *chain;
    uint64_t capacity_tokens;
    struct hold_stream *hold; /* only shoal gives it a reason */
    uint64_t now_us;
    bool is_second; /* its stream is on a replica already: for shoal alone */
    size_t first;   /* that one */
};
struct sim_answer {
    size_t replica;
    uint64_t cached_tokens; /* there, as far as the router knows */
    double first_s;         /* until the first token, as sched/routing/route predicts */
};
void policy_choose(enum policy policy, struct sim_router *router, const struct sim_question *question,
                   struct sim_answer *answer);
/* Prompts of the trace have one key and one salt, and both are zeros. */
extern const uint8_t sim_no_key[32];

#endif
