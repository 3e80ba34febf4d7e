/* router/admission/router_wake: holds requests for a model that is scaled to zero, and has the leader wake it (sched/placement/rest).
 *
 * It is one of the last gates, so only a request that would be served wakes a model. The request waits without a word, since no status
 * can follow the head of a response. The leader says how long the wake will take; if that is longer than the request may wait,
 * it gets 503 at once, with the time left as Retry-After. The model wakes all the same. The leader is told if only lines of
 * batches wait, since those take no room from clients. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_WAKE_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_WAKE_H

#include "router/core/router_internal.h"

gate_check wake_gate;
/* The same wait before the request gets its version, if the model is waking to try a new one. */
gate_check wake_gate_trial;
/* The gate, which is retried at every tick and with every view, goes by it. */
void wake_answered(struct router *router, const struct proto_wake_answer *answer);
/* At the end of each step. */
void wake_without_waiting(struct router *router, struct router_model *model); /* for a request that goes elsewhere */
void wake_ask(struct router *router);

#endif
