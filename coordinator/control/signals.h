/* coordinator/control/signals: the leader's tests (sched/release/sequential_test) of live traffic, fed by the routers' signals_reports.
 *
 * A comparison is a candidate against the others that share its traffic: a canary against the old version, or a model against
 * the other models of an alias. Routers say how each request ended and what its chance of going to the candidate was. A
 * report counts once, by its number. A chat counts once for each signal, whichever routers its turns went through, and so does
 * repeated feedback.
 *
 * This is soft state: only verdicts go into the log. A new leader starts every test again, which delays a verdict but does
 * not bias it. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_SIGNALS_H
#define SHOAL_COORDINATOR_CONTROL_SIGNALS_H

#include <stdint.h>

#include "coordinator/state/fsm.h"
#include "sched/release/speed_test.h"

enum {
    SIGNALS_COMPARISONS_MAX = 8192, /* one more replaces the one that was heard of longest ago, */
    SIGNALS_SENDERS_MAX = 1024,     /* and likewise for routers' processes */
    SIGNALS_SEEN = 1 << 19          /* about so many chats and signals are remembered */
};

/* Zeroed at first. */
struct signals {
    struct fsm_table comparisons, senders;
    uint64_t *seen; /* [SIGNALS_SEEN]; NULL: none so far */
    uint64_t begun; /* comparisons */
    uint64_t rows;  /* that were of no chat */
};

void signals_free(struct signals *signals); /* and it is as at first */
void signals_take(struct signals *signals, const struct proto_signals_report *report, uint64_t now_us);

/* The test of a comparison, as signals_row names it; an empty one if nothing was reported. Valid until the next change. */
const struct sequential_test *signals_test(const struct signals *signals, struct bytes model, struct bytes alias,
                                           uint64_t trial);
/* The tokens of a canary's requests, for each side. */
const struct speed_tokens *signals_tokens(const struct signals *signals, struct bytes model, uint64_t trial);
/* Starts that test again, if it began before `before_us`. */
void signals_restart(struct signals *signals, struct bytes model, struct bytes alias, uint64_t trial,
                     uint64_t before_us);

#endif
