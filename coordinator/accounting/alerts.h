/* coordinator/accounting/alerts: which budget alert (sched/quota/purse.h) the leader sends next, and its text.
 *
 *   untold in the log ──▶ alerts_next ──▶ the journal, then a POST ──▶ alerts_posted ──▶ cmd_budget_told
 *                              ▲  one at a time; the least tried first      │ failed: again after 1 s, 2 s, … 10 min
 *                              └────────────────────────────────────────────┘ for about an hour
 *
 * Without a webhook, an alert is only logged. A new leader counts the attempts from zero. Pure. */
#ifndef SHOAL_COORDINATOR_ACCOUNTING_ALERTS_H
#define SHOAL_COORDINATOR_ACCOUNTING_ALERTS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "coordinator/state/fsm.h"

enum { ALERTS_TRIES = 16, ALERTS_LOOK_US = 200000 };

struct alerts {
    struct fsm_table tries; /* struct alerts_try, in alerts.c */
    uint64_t look_us;       /* time of the next scan */
};

/* The budget and its mark, as they are when this is filled. */
struct alerts_event {
    char owner[FSM_OWNER_MAX + 1];
    char holder[FSM_OWNER_MAX + 1], model[97]; /* if the owner is an allowance; else "" */
    enum purse_kind kind;
    uint64_t window, spent, limit;
    unsigned mark;
    bool is_first;  /* this leader's first attempt */
    char url[1025]; /* the webhook; "": none, or given up */
};

/* Forgets all attempts, when leadership changes. */
void alerts_free(struct alerts *alerts);

bool alerts_next(struct alerts *alerts, const struct fsm *fsm, uint64_t now_us, struct alerts_event *out);
/* Records a POST's result. True: the alert is finished, and alerts_told must be proposed. False: it will be retried. */
bool alerts_posted(struct alerts *alerts, const struct alerts_event *event, bool taken, uint64_t now_us);
/* The command that marks the alert as sent, also for one without a URL. */
void alerts_told(const struct alerts_event *event, struct buf *out);
/* The POST's body, a JSON object. */
void alerts_write(const struct alerts_event *event, struct buf *out);

#endif
