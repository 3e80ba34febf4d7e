/* sched/routing/batch_limit: how many tokens a model's servers get at once, after they have died of large batches.
 *
 * A death counts if the server held more tokens than it had ever survived. The second such death halves what it held. The longest stream
 * is never counted, so that each prompt can still run. The limit then rises in steps, which come more rarely after each further death, and
 * ends when it is well above that batch. Pure; zeroed, there is no limit. */
#ifndef SHOAL_SCHED_ROUTING_BATCH_LIMIT_H
#define SHOAL_SCHED_ROUTING_BATCH_LIMIT_H

#include <stdint.h>

struct batch_limit {
    uint64_t fatal_tokens; /* 0: one death may be chance */
    uint64_t died_us, step_us;
};

void batch_limit_died(struct batch_limit *limit, uint64_t fatal_tokens, uint64_t now_us);
uint64_t batch_limit_tokens(const struct batch_limit *limit, uint64_t now_us); /* 0: there is none */

#endif
