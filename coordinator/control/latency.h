/* coordinator/control/latency: the last five minutes of all routers' requests, by model, for the web console.
 *
 * Routers report running counts. The leader adds what is new in each report to the current step of a ring. "Late" and
 * "refused" are those that scaling goes by. It is soft state, so a new leader's series begin empty. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_LATENCY_H
#define SHOAL_COORDINATOR_CONTROL_LATENCY_H

#include "base/buf.h"
#include "coordinator/state/fsm.h"

enum { LATENCY_STEP_US = 5000000, LATENCY_STEPS = 60 };

/* Zeroed at first. */
struct latency {
    struct fsm_table models, senders;
    uint64_t step;      /* the current one: the time divided by LATENCY_STEP_US; 0: nothing has happened yet */
    uint64_t completed; /* steps before it, at most LATENCY_STEPS */
};

void latency_free(struct latency *latency); /* and it is as at first */
void latency_take(struct latency *latency, const struct fsm *fsm, const struct proto_router_report *report,
                  uint64_t now_us);
/* Appends one LATENCY frame. */
MUST_CHECK enum status latency_answer(const struct latency *latency, uint64_t request, struct buf *out,
                                      struct error *error);

#endif
