/* sched/routing/patience: whether a key's clients give up while they wait for a model.
 *
 * If they do, a queue in order of arrival starts each request just before its client leaves, and the retries keep it that long for good.
 * Such a key's newest request goes first instead (adaptive LIFO; Maurer, "Fail at Scale", 2015). The only evidence is that a good share of
 * its own requests end with a client that left after mostly waiting. A client that stops reading an answer is none. Pure; zeroed at first. */
#ifndef SHOAL_SCHED_ROUTING_PATIENCE_H
#define SHOAL_SCHED_ROUTING_PATIENCE_H

#include <stdbool.h>
#include <stdint.h>

struct patience {
    double share;       /* of its last requests, that were given up */
    double usual_us;    /* after which they were, on the mean */
    uint64_t until_us;  /* its newest goes first */
    uint64_t forget_us; /* from then on it may be dropped */
};

/* Of a request whose client left after life_us, waited_us of them for its first token. */
bool patience_gave_up(uint64_t waited_us, uint64_t life_us);
void patience_note(struct patience *patience, bool gave_up, uint64_t life_us, uint64_t now_us);
/* A request that has waited clearly longer than its key's clients usually do has a patient client. It goes before the newest. */
bool patience_is_outlived(const struct patience *patience, uint64_t waited_us, uint64_t now_us);

#endif
