/* sim/routes: a trace played to a fleet that does not exist: how long requests would wait for their first token.
 *
 * Everything that decides is the product's: sched/engine/batch, sched/rating and sched/engine/intake in every replica, and sched/routing
 * in every router. The rest is a virtual clock and a cost model: a step takes what that says, and messages take no time. Routers
 * hear of blocks after each step, and of load when a replica becomes busy or idle, or once in report_s. One thread; the
 * same input gives the same result, always. */
#ifndef SHOAL_SIM_ROUTES_H
#define SHOAL_SIM_ROUTES_H

#include <stdbool.h>

#include "sched/cost.h"
#include "sim/policies.h"
#include "sim/trace.h"

/* What a measured replica's time consists of. This is finer than sched/cost, since decoding a token has another price
 * than computing one of a prompt. */
enum sim_term {
    SIM_LATENCY,       /* of a request outside the engine, which is free meanwhile */
    SIM_REQUEST,       /* of a request in the engine */
    SIM_PREFILL_STEP,  /* of a step with a prompt in it, */
    SIM_PREFILL_TOKEN, /* of each such token, */
    SIM_PREFILL_KV,    /* and of each KV token that these read */
    SIM_DECODE_STEP,   /* of a step without one; the next two count in every step */
    SIM_DECODE_TOKEN,
    SIM_DECODE_KV,
    SIM_TERMS
};

struct sim_speed {
    double terms_s[SIM_TERMS];
    uint32_t template_tokens; /* the first so many of every prompt are always cached */
};

struct sim_config {
    size_t replicas, routers;
    size_t slow;           /* of the replicas take twice the time for a step */
    size_t dear;           /* of the others cost three times as much */
    bool hides_prices;     /* from the routers */
    bool is_quiet;         /* replicas report as in a large fleet (sched/engine/quiet) */
    bool is_proxied;       /* they are servers that take prompts in order, and are rated from outside */
    bool learns_speed;     /* otherwise they time their own steps; without either, they know their true speed */
    double misrated;       /* the first one tells routers so many times its rating; 0 is 1 */
    double hold_s;         /* that a new conversation may wait for room in the caches */
    uint32_t short_tokens; /* prompts up to so long are a second tenant's; they must share no prefix */
    size_t clients; /* not 0: they take the requests in turn, and each waits for its last answer, and then for at_s */
    const uint32_t
        *followers; /* or, for each request, the one that comes at_s after its answer; 0: none. May be NULL */
    double speed;   /* the trace is played so much faster */
    struct cost_model step;
    uint32_t step_tokens; /* at most, in one step */
    uint32_t slots;       /* streams in a batch */
    uint32_t pool_tokens; /* KV cache of a replica */
    double report_s;
    size_t pausing; /* of the replicas stand still for 2 s in each minute, one after the other; their reports go on */
    bool hedges;    /* policy shoal: with sched/routing/hedge */
    const struct sim_speed *measured; /* what steps take; NULL: what the scheduler expects by `step` */
    /* Told of each request when it has ended: the times from its arrival to its first and last token, or INFINITY if it
     * was left out. False ends the simulation. May be NULL. */
    bool (*on_end)(void *context, size_t index, double first_s, double last_s);
    void *context;
};

/* Why a stream is not in a step. */
enum sim_wait { SIM_WAIT_STEP, SIM_WAIT_SLOT, SIM_WAIT_MEMORY, SIM_WAITS };

struct sim_result {
    size_t requests; /* that were served */
    size_t left_out; /* that no replica has the memory for */
    double first_p50_s, first_p90_s, first_p99_s;
    double span_s;            /* from the first request's arrival to the last one's end */
    uint64_t prompt_tokens;   /* of these requests, and */
    uint64_t computed_tokens; /* those that were not cached */
    double busy;              /* share of the time in which replicas computed */
    double price;             /* of that time, in replica-seconds of the cheaper kind */
    double prediction_error;  /* median, as a share of the time to the first token */
    size_t hedged;            /* requests that were sent to a second replica */
    size_t taken_back;        /* times that one was moved before its first token */
    double
        rating_spread; /* the highest ratio of two replicas' rated over true time for a prompt, once they have settled */
    /* Shares of the time in which replicas computed, with `measured`: */
    double prefill_share, decode_step_share; /* the latter is SIM_DECODE_STEP, which larger batches would save */
    double waits_s[SIM_WAITS];               /* of all streams together */
};

void sim_routes(const struct sim_config *config, const struct trace *trace, enum policy policy,
                struct sim_result *result);

#endif
