/* router/calls/router_gates: admission: what stands between a request's parsed body and the queue, as one ordered list.
 *
 * A request goes through the gates in the order below. Each lets it pass, has it wait, or refuses it (request/gate.h).
 * A request that waits stays at its gate until gates_retry; the gates that it has passed are not asked again. After the
 * last one its streams enter the queue. Cheap refusals come first, and nothing is reserved for a request that an earlier
 * gate still holds. A request goes through gates a second time only to fall back in place of a 503, or for other weights.
 *
 * A new gate is a name here and a row in router_gates.c; if it waits, also a call of gates_retry when its wait may be over. */
#ifndef SHOAL_ROUTER_CALLS_ROUTER_GATES_H
#define SHOAL_ROUTER_CALLS_ROUTER_GATES_H

#include "router/core/router_internal.h"

enum gate {
    GATE_FIELDS,       /* unknown members are named, or refused */
    GATE_MODEL,        /* which model answers: aliases, weights, fallbacks */
    GATE_FALLBACK,     /* the model's own fallback, if the request would be late */
    GATE_TRIAL,        /* waits while it is open which version will serve it */
    GATE_SETTINGS,     /* that model's and the key's: prices, tier, which budgets and limits apply */
    GATE_REGION_EARLY, /* it has no replica where the tenant must stay */
    GATE_LIMITS_EARLY, /* a rate limit that is reached already */
    GATE_CHOICES,      /* room for all of its answers */
    GATE_PROVIDER,     /* a provider needs the tenant's consent, and a price */
    GATE_TARGET,       /* load shedding by its tenant's TTFT target */
    GATE_OVERLOAD,     /* load shedding: it would wait too long for a replica */
    GATE_TOKENIZER,    /* waits while the model's is loaded */
    GATE_ENCODE,       /* waits for a text thread; from here on it has streams */
    GATE_FEATURES,     /* it needs something that the model's engine can't do */
    GATE_QUARANTINE,   /* an equal request has killed engines */
    GATE_LIMITS,       /* takes its part of rate and concurrency limits; may wait for the leading coordinator */
    GATE_BUDGETS,      /* reserves for its prompts and first tokens; likewise */
    GATE_WAKE,         /* wakes a model that is scaled to zero, and waits for it */
    GATE_REGION,       /* it woke outside; and for requests that skip the early gates */
    GATE_LIMITS_LATE,  /* in place of GATE_LIMITS if it might have fallen back after that, so that it counts once */
    GATE_COUNT
};

/* The request goes through `first` and the gates after it, as far as they let it. It may be over afterwards. */
void gates_enter(struct router *router, struct request *request, enum gate first);
/* The same, if it waits at that gate; otherwise nothing happens. */
void gates_retry(struct router *router, struct request *request, enum gate gate);

/* gates_retry for all that wait for this model's tokenizer, for limits, or for a model to wake. For budgets, see router_parking.h. */
void gates_retry_tokenizer(struct router *router, const char *model);
void gates_retry_limits(struct router *router);
void gates_retry_wakes(struct router *router);
/* After queues_tick: a request without a token whose weights are going is admitted again, for weights that can serve it: another
 * version's, or those of the model that it fell back from. Limits count it once, and it keeps the deaths of engines that it was at. */
void gates_readmit(struct router *router);

#endif
