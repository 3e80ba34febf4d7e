/* sched/quota/purse: budget leases (purses), which prevent overspending whichever process dies, hangs or is cut off.
 *
 * A budget is what a tenant or a key may use within a window: money or tokens, of a day, of a month or altogether. Each
 * router's ledger has a purse of it, and spends up to the purse's ceiling without asking.
 *
 *   router                              leader                          log
 *   seen 7, spent 40, ceiling 50
 *     ── purse_ask: wants 30 more ──▶  cmd_purses: raise to 80  ──▶  there is so much left: version 8, ceiling 80
 *     ◀───────────────────────── purse_answer: version 8, ceiling 80 ──────────────────┘
 *
 * A ceiling is raised in the log first, then at the router; it is lowered at the router first, then in the log. So the log
 * never has a lower one than the router, and while its ceilings add up to no more than the limit, spending does not either.
 * A version names the command that changed the purse last: the log follows a router that has seen the purse as it is
 * there, and a router follows a newer version only. So messages may be lost, repeated and overtaken. What is spent is told
 * as a total, which only grows.
 *
 * Where the log's state was restored from a backup (a new incarnation), it knows older ceilings than the routers have, higher
 * or lower. A router that hears of it first forgets which version it has seen, so that no late answer of the old log counts,
 * and then states its purse. The log takes that as it is, once.
 *
 * These are the rules of the log; those of a router are in router/accounting/wallet.h. Pure. */
#ifndef SHOAL_SCHED_QUOTA_PURSE_H
#define SHOAL_SCHED_QUOTA_PURSE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/check.h"

/* As budget_kind in proto/messages.def. */
enum purse_kind {
    PURSE_DAY,
    PURSE_MONTH,
    PURSE_TOTAL,
    PURSE_DAY_TOKENS,
    PURSE_MONTH_TOKENS,
    PURSE_TOTAL_TOKENS,
    PURSE_KINDS
};

const char *purse_kind_name(enum purse_kind kind); /* "month", "tokens-day": as operators have it */
bool purse_is_of_tokens(enum purse_kind kind);
/* The number of the window that an hour since 1970 falls into (UTC); 0 where there is only one. */
uint64_t purse_window(enum purse_kind kind, uint64_t hour);
/* When the next one begins, in seconds since 1970; UINT64_MAX: never. */
uint64_t purse_window_end_s(enum purse_kind kind, uint64_t window);

/* The alert thresholds (marks): 50, 80 and 100 % of a budget. */
enum { PURSE_MARKS = 3, PURSE_MARKS_ALL = (1 << PURSE_MARKS) - 1 };
unsigned purse_mark_percent(unsigned mark);
/* 1 << mark for each that is reached. A request that would exceed the limit is refused before all of it is spent, so the
 * last mark is also reached where nothing more can be had (`is_used_up`) and 95 % are spent: a long prompt that finds too
 * little in a budget that is half full says nothing about the others. */
unsigned purse_marks(uint64_t spent, uint64_t limit, bool is_used_up);

/* By how much each budget of a tenant or key may be overspent while no leader answers; all routers together. */
struct purse_grace {
    uint64_t money, tokens;
};

/* A router keeps a standing share of so many budgets at most. Each costs two rows of the log in every window. */
enum { PURSE_STANDING_MAX = 8192 };

struct purse_version {
    uint64_t incarnation, index; /* of the cluster, and of the command in its log */
};

bool purse_version_is_newer(struct purse_version version, struct purse_version than);

struct purse {
    struct purse_version version;
    uint64_t spent, ceiling; /* spent ≤ ceiling */
};

/* A lease as its router reported it, with the last version that it saw, and the ceiling that the leader proposes; 0:
 * none. */
struct purse_row {
    struct purse said;
    uint64_t raise_to;
};

/* The initial lease of a journal that has none in this window: what the router reports. It keeps the router's version,
 * unless that is of another incarnation; then it gets this incarnation's first. */
struct purse purse_first(const struct purse_row *row, uint64_t incarnation);

/* Applies a row as the command `now`. `held` is the sum of the ceilings of all purses of the window, this one's included,
 * and follows it. True: the purse has changed, and `now` is its version if more than `spent` did. */
bool purse_apply(struct purse *purse, const struct purse_row *row, struct purse_version now, uint64_t limit,
                 uint64_t *held);

#endif
