/* sim/routes_state: what routes.c (the clock and the replicas), routes_router.c and routes_proxy.c share. */
#ifndef SHOAL_SIM_ROUTES_STATE_H
#define SHOAL_SIM_ROUTES_STATE_H

#include "base/array.h"
#include "sched/engine/intake.h"
#include "sched/engine/quiet.h"
#include "sched/fair.h"
#include "sched/routing/hedge.h"
#include "sim/routes.h"

#define TICK_S 0.05 /* shoal-router's */

/* Of a request to one replica, until it has ended there. Its address is its handle in the batch. */
struct sending {
    struct list node; /* in replica.sendings */
    size_t index, replica;
    uint64_t submit, conversation;
    uint64_t uncached_tokens; /* as the router thought */
    bool is_computed;         /* its prompt, or nobody needs it */
    bool is_begun, is_cancelled;
    struct fair_seat seat; /* in the proxy */
    struct intake_stream intake;
};

/* A request until its first token. */
struct pending {
    struct list node; /* in its router's `held` or `sent` */
    size_t index, best;
    uint32_t *ids;
    struct route_chain chain;
    struct hold_stream hold;
    struct sending *sendings[2]; /* the second is a hedge */
};

struct request {
    struct pending *pending;
    double at_s, expected_s, first_s;
    bool follows; /* another request, so at_s is a pause until that has ended */
};

struct replica {
    struct batch *batch;
    struct cost cost;     /* the truth */
    struct intake intake; /* without a proxy, only its rating is used */
    struct list sendings;
    struct fair account; /* in the proxy */
    double asked_s;      /* for the length of its queue */
    struct working_set working_set;
    struct route_prefix held;
    struct sim_all all;
    double slowness, price, rating_error;
    double until_s;  /* the step under way ends; INFINITY: there is none */
    double report_s; /* the next report is due */
    size_t streams;  /* running or waiting */
    uint64_t steps;
    struct quiet *quiets; /* [routers]; they hold no KV events */
    struct quiet late;    /* those, for all routers alike: they share `held` */
};

struct sim {
    const struct sim_config *config;
    const struct trace *trace;
    enum policy policy;
    struct replica *replicas;
    struct sim_router *routers;
    struct request *requests; /* [trace->count] */
    ARRAY(size_t) due;        /* requests that have their times, the next one last */
    size_t pendings, held;
    double tick_s; /* the routers' next look at them */
    struct hedge hedges[SIM_ROUTERS_MAX];
    double now_s;
    bool is_stopped;
    struct sim_result *result;
};

static inline uint64_t sim_now_us(const struct sim *sim)
{
    return 1 + (uint64_t)(sim->now_s * 1e6);
}

/* routes.c */
bool routes_submit(struct sim *sim, struct sending *sending); /* to the batch. False: it is full */
void routes_cancel(struct sim *sim, struct sending *sending);
void routes_end(struct sim *sim, size_t index, double first_s, double last_s);

/* routes_router.c */
void routes_begun(struct sim *sim, struct sending *sending);
void routes_arrive(struct sim *sim, size_t index);
void routes_offer(struct sim *sim, struct sim_router *router, size_t replica);
void routes_tick(struct sim *sim);
void routes_first_token(struct sim *sim, struct sending *sending);
void routes_finished(struct sim *sim, struct sending *sending);
void routes_forget(struct sim *sim, struct pending *pending);

/* routes_proxy.c */
void routes_proxy_take(struct sim *sim, struct sending *sending);
void routes_proxy_send(struct sim *sim, struct replica *replica);
void routes_proxy_report(struct sim *sim, struct replica *replica, struct route_report *report);

#endif
