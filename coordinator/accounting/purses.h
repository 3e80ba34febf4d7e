/* coordinator/accounting/purses: the leader's side of budgets: turns routers' requests for leases (purses) into
 * commands for the log.
 *
 *   purse_ask ──▶ purses_take ──▶ purses_step ──▶ cmd_purses, through the log ──▶ purses_done
 *                                     └── where nothing changes ──▶ purses_answer ◀──┘
 *
 * At most one command is in flight, and at most one starts per PURSES_EVERY_US; otherwise an ask is proposed at once.
 * Amounts that requests wait for are granted in full or not at all, longest wait first. Then routers get amounts in
 * advance: at most half of what is free, split evenly. If a request waits and nothing is free, the other routers are
 * told to return what they don't need. Routers omit unchanged leases from their asks, so the leader recalls those by
 * naming them in an answer.
 *
 * Each answer offers a standing share, a lease that the router may keep while idle. How many a router may have follows
 * from the log's room for leases and the number of routers.
 *
 * This is soft state, and safety doesn't depend on it: the log checks every sum (sched/quota/purse.h). A new leader
 * starts empty, and calls no budget exhausted until all routers have had time to return leases. Pure: no clock, no
 * socket. */
#ifndef SHOAL_COORDINATOR_ACCOUNTING_PURSES_H
#define SHOAL_COORDINATOR_ACCOUNTING_PURSES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "coordinator/state/fsm.h"

enum {
    PURSES_EVERY_US = 100000,
    PURSES_SPENT_EVERY_US = 1000000, /* where nothing but what was spent has changed */
    PURSES_SILENT_AFTER_US = 2000000,
    PURSES_LEDGERS_MAX = 1024 /* heard of at a time; one more replaces the one that was silent longest */
};

struct purses {
    bool leading;
    bool under_way; /* a command is in flight */
    uint64_t leading_since_us;
    uint64_t next_us;                     /* earliest time for the next command */
    uint64_t next_spent_us;               /* the same, for one that only records spending */
    uint64_t due_us;                      /* when to look at the asks again; UINT64_MAX: when there is a new one */
    struct fsm_table ledgers;             /* struct purses_ledger, in purses.c */
    size_t first;                         /* budget of the next command, where not all went into the last one */
    size_t routers;                       /* among which shares and grace amounts are divided, at the last look */
    uint64_t wanted_index;                /* the state's, at the last step */
    bool may_exceed;                      /* purses that nobody names may hold more than a limit allows */
    char without_room[FSM_OWNER_MAX + 1]; /* whose purse the log had no room for, at the last look; "": nobody's */
};

/* Call when leadership is gained or lost: forgets all asks. A zeroed struct is not leading. */
void purses_lead(struct purses *purses, bool leading, uint64_t now_us);
void purses_free(struct purses *purses);
/* The leader was stalled for this long. Routers' messages are still unread, so the time doesn't count as their
 * silence. */
void purses_slept(struct purses *purses, uint64_t slept_us, uint64_t now_us);

/* `channel` is the caller's name for where the answer goes. A newer ask of the same ledger replaces an older one. */
void purses_take(struct purses *purses, const struct proto_purse_ask *ask, uint64_t channel, uint64_t now_us);

/* Call it after purses_take, after purses_done and every few milliseconds. True: `out` got a CMD_PURSES to propose;
 * purses_done must follow, whatever became of it. */
bool purses_step(struct purses *purses, const struct fsm *fsm, uint64_t now_us, struct buf *out);
void purses_done(struct purses *purses);

/* The next PURSE_ANSWER that is due, appended to `out`; false: none. */
bool purses_answer(struct purses *purses, const struct fsm *fsm, uint64_t *channel, struct buf *out);

/* How long the ledger (16 bytes) has been silent; UINT64_MAX: this leader has not heard of it. */
uint64_t purses_silent_us(const struct purses *purses, struct bytes ledger, uint64_t now_us);

/* The ledger's router is in contact, and no request has used this purse for a while: it would come back at once. */
bool purses_is_standing(const struct purses *purses, struct bytes id, const struct fsm_window *window, uint64_t now_us);

/* Some budget gets no leases until the ledgers that are awaited since a restore have reported, or are released. */
bool purses_are_awaited(const struct fsm *fsm);

/* Up to PURSES_HOLDERS_MAX journals that have long been silent while they hold a part of a current budget; returns how many. */
enum { PURSES_HOLDERS_MAX = 16, PURSES_LOST_AFTER_US = 10000000 };
size_t purses_silent_holders(const struct purses *purses, const struct fsm *fsm, uint64_t now_us,
                             struct proto_awaited_ledger *out);

/* BUDGETS, for the web console: one owner's, or the most used ones and then others, without leases or webhooks. */
enum { PURSES_BRIEF_MAX = 50 };
MUST_CHECK enum status purses_report_briefly(const struct fsm *fsm, const struct proto_budgets_ask *ask,
                                             struct buf *out, struct error *error);
/* BUDGETS, for operators: what there is, and who holds what of it; a page of it, if that is much. */
MUST_CHECK enum status purses_report(const struct purses *purses, const struct fsm *fsm,
                                     const struct proto_budgets_ask *ask, uint64_t now_us, struct buf *out,
                                     struct error *error);

#endif
