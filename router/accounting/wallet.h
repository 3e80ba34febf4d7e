/* router/accounting/wallet: a router's budget leases (purses): how much of each budget it may spend without asking, and
 * has spent.
 *
 * The rules of the log are in sched/quota/purse.h; these are the router's.
 *
 *   wallet_reserve ──▶ wallet_spend, as ids are taken ──▶ wallet_return: what was not needed
 *      │    ▲
 *      │    └─── has it now? ─── wallet_take ◀── purse_answer ──┐
 *      └─ no: the hold waits ──▶ wallet_ask ──▶ purse_ask ──▶ leader
 *
 * - Always spent + reserved ≤ ceiling. Spending is recorded before the client gets the tokens.
 * - An advance is spending whose amount is not final. It is in the page, so it stands if the process is killed. The log, in which
 *   spending only grows, hears of it once it is settled.
 * - A ceiling is taken only from an answer with a newer version, whatever the order of arrival. To return an amount,
 *   the wallet lowers its own ceiling first, then reports it.
 * - The wallet holds a standing share of each budget, so that it can serve without a leader: enough for a first
 *   request, and for ten minutes at the recent rate, if the leader offers that much. An unchanged lease sleeps: asks
 *   omit it, and the leader recalls it when another router needs it.
 * - All that is not reserved is returned when other routers run short, the router exits, or the window ends. An idle
 *   lease keeps only its standing share. Nothing is returned while no leader answers.
 * - While no leader answers, the wallet may raise its own ceiling by this router's part of the budget's grace amount.
 *   The overdraft counts against that part until the log has covered it within the limit.
 * - A reservation comes from all of a request's budgets, or from none. In a new window, a request's next reservation
 *   comes from the new lease, and moves its remainder there.
 * - An operator may declare the journal (ledger) lost and release its leases. If the router is in fact alive, it
 *   settles them and continues under a new journal id. Likewise if the log has taken the journal for finished, and
 *   folded its leases: then only what was overdrawn since moves to the new id.
 * - A lease leaves the page when its window is over. That of a total budget leaves when the log has dropped it.
 * - Once the wallet hears of a newer incarnation of the cluster, it ignores answers from the old one.
 *
 * Leases are stored in a page of the usage journal (router/accounting/book.h) and outlive the process; reservations
 * don't. The page is consistent wherever the process is killed: version and ceiling have two slots, and the word that
 * selects one is written last. Pure. */
#ifndef SHOAL_ROUTER_ACCOUNTING_WALLET_H
#define SHOAL_ROUTER_ACCOUNTING_WALLET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "proto/proto.h"
#include "router/accounting/book.h"
#include "router/accounting/owners.h"
#include "sched/quota/purse.h"

enum {
    WALLET_HEAD_BYTES = 64,
    WALLET_PURSE_BYTES = 160,
    WALLET_PURSES_FIRST = (BOOK_PURSES_BYTES - WALLET_HEAD_BYTES) / WALLET_PURSE_BYTES, /* until the page grows */
    WALLET_PURSES_MAX = 262144,
    WALLET_PAGE_BYTES_MAX = WALLET_HEAD_BYTES + WALLET_PURSES_MAX * WALLET_PURSE_BYTES,
    WALLET_ASK_US = 200000
};

/* Of each budget by its kind: money in 10⁻¹⁰ of the currency's unit, or tokens. UINT64_MAX: more than there is. */
struct wallet_sum {
    uint64_t money, tokens;
};

/* What a request has reserved. Zeroed at first, then its owners and their budgets are set; it must not move while it waits
 * or holds something. */
struct wallet_hold {
    struct list node; /* while it waits: in wallet->waiting, the oldest first */
    char owners[REQUEST_OWNERS][OWNER_NAME_BYTES];
    uint32_t budgets[REQUEST_OWNERS];        /* 1 << purse_kind; wallet_limit changes them */
    struct wallet_sum grace[REQUEST_OWNERS]; /* of each of the owner's budgets, for all routers together */
    struct wallet_part {
        struct wallet_purse *purse; /* NULL: nothing of this budget */
        uint64_t left;              /* reserved, and neither spent nor returned */
        uint64_t paid;              /* may be spent before that, and is in no purse any more, or never was in one */
        uint64_t advanced;
        uint64_t refundable; /* of that, what the next purse counts as an advance */
        struct wallet_purse *advancer;
    } parts[REQUEST_OWNERS][PURSE_KINDS];
    bool waits;
    struct wallet_sum wants; /* while it waits */
    uint64_t asked; /* sequence of the first question about that; 0: none yet, or what was said shall not count */
};

struct wallet_mind;

/* The budgets of which the wallet wants a standing share, the most important first. */
struct wallet_standing {
    struct purse_name *budgets; /* [count], without windows */
    size_t count;
    struct map by_name;      /* → in `budgets` */
    struct wallet_sum first; /* what a first request may need */
    size_t allowed;          /* by the leader; 0: it neither offers shares nor recalls them */
    size_t made;             /* so many have a purse in the current window */
};

struct wallet {
    struct wallet_page *page;  /* the caller's */
    const uint8_t *ledger;     /* likewise */
    struct wallet_mind *minds; /* of each purse: what need not outlive the process */
    size_t end, capacity;      /* no purse lies at or after `end`; of `minds` and `awake` */
    size_t free_from;          /* there is no free place before */
    uint32_t *awake;           /* [awake_count]: the purses that the next question looks at */
    size_t awake_count;
    size_t next_told;      /* of those, where they don't all fit into one question; else 0 */
    size_t sweep, unswept; /* the sleeping purse that is looked at next, and how many must wake from there on */
    bool is_stalled;       /* the page's disk does not respond */
    bool is_stated;        /* the log of this incarnation has confirmed every purse */
    struct wallet_standing standing;
    struct map purses;               /* by owner, kind and window */
    uint32_t windows[PURSE_KINDS];   /* the current ones */
    struct list waiting;             /* struct wallet_hold */
    bool ending;                     /* set by the caller: the router is exiting */
    bool gives_all;                  /* returns everything, at an exit or after a release */
    bool is_unheard;                 /* after a restore, the log may await our report, even an empty one */
    bool urgent;                     /* a new hold waits, or other routers need our leases */
    uint64_t asked;                  /* sequence and time of the last question, */
    uint64_t answered;               /* and of the newest one that was answered */
    uint64_t unanswered;             /* the first question since the last answer; 0: none */
    bool is_released;                /* an operator took the ledger for lost: wallet_renew */
    bool is_folded;                  /* with that: the log takes no more reports under this id */
    struct proto_purse_wish *wishes; /* of the last question */
};

/* `page` is all zero, or left by an earlier process. `ledger` is the journal's id, and must outlive the wallet. */
void wallet_open(struct wallet *wallet, uint8_t page[BOOK_PURSES_BYTES], const uint8_t ledger[BOOK_ID_BYTES]);
void wallet_close(struct wallet *wallet);
/* Validates a page that was read from a file. */
bool wallet_is_sound(const uint8_t page[BOOK_PURSES_BYTES]);
/* Moves the purses of 0.2.0 into `page`, unless that has been done, and marks `former` as moved.
 * False: they are damaged. */
MUST_CHECK bool wallet_adopt(uint8_t page[BOOK_PURSES_BYTES], uint8_t former[BOOK_PURSES_BYTES]);
/* The page's size, and the one that it should have soon. Whoever has the memory for that calls wallet_page_grow. */
size_t wallet_page_bytes(const uint8_t page[BOOK_PURSES_BYTES]);
size_t wallet_page_bytes_wanted(const uint8_t page[BOOK_PURSES_BYTES]);
void wallet_page_grow(uint8_t page[BOOK_PURSES_BYTES]);
/* Another ledger of the same router may have used its grace: none until a leader has answered. */
void wallet_forgo_grace(struct wallet *wallet);

/* The budgets that there are, after each VIEW: begin, then each owner with its set of budgets, the most important first,
 * until wallet_stand returns false. */
void wallet_stand_begin(struct wallet *wallet, struct wallet_sum first);
bool wallet_stand(struct wallet *wallet, const char *owner, uint32_t budgets);

/* Reserves `sum` from all the hold's budgets. False: nothing was reserved, and the hold waits until this succeeds or
 * wallet_leave is called. */
MUST_CHECK bool wallet_reserve(struct wallet *wallet, struct wallet_hold *hold, struct wallet_sum sum, uint64_t now_us);
/* Spend or return part of the reservation. Spending is in the page when the call returns. */
void wallet_spend(struct wallet *wallet, struct wallet_hold *hold, struct wallet_sum sum);
void wallet_return(struct wallet *wallet, struct wallet_hold *hold, struct wallet_sum sum);
/* Spends money as an advance. wallet_settle replaces all of the hold's advances by one amount, and takes what they lack from the
 * reservation. Without that call they stand. */
void wallet_advance(struct wallet *wallet, struct wallet_hold *hold, uint64_t money);
void wallet_settle(struct wallet *wallet, struct wallet_hold *hold, uint64_t money);
/* Spends what an earlier process had reserved, beyond the ceiling if that has been given back meanwhile. */
void wallet_spend_unreserved(struct wallet *wallet, const struct wallet_hold *hold, struct wallet_sum sum);
/* Returns the rest of the reservation, and stops waiting. Idempotent. */
void wallet_leave(struct wallet *wallet, struct wallet_hold *hold);
/* Drops the hold's budgets that are not in `budgets`. */
void wallet_limit(struct wallet *wallet, struct wallet_hold *hold, const uint32_t budgets[REQUEST_OWNERS]);
/* Adds budgets to the hold. They are not charged for `under_way`, which was reserved before. */
void wallet_widen(struct wallet *wallet, struct wallet_hold *hold, const uint32_t budgets[REQUEST_OWNERS],
                  struct wallet_sum under_way);

/* Why a hold waits, as far as it is known since it began to. */
enum wallet_lack {
    WALLET_LACKS_ANSWER,  /* no leader has said anything about it */
    WALLET_LACKS_ROOM,    /* the page has no room for another purse */
    WALLET_LACKS_REPORTS, /* the log was restored, and grants nothing until all ledgers have said what they hold */
    WALLET_LACKS_SOME,    /* what is left is reserved, held elsewhere, or less than it wants */
    WALLET_LACKS_ALL      /* the budget is used up */
};
struct wallet_fault { /* the budget that it is about; owner NULL: none in particular */
    const char *owner;
    enum purse_kind kind;
    uint64_t window;
    uint64_t left; /* with WALLET_LACKS_ALL */
};
enum wallet_lack wallet_why(const struct wallet *wallet, const struct wallet_hold *hold, struct wallet_fault *out);

/* The VIEW has this incarnation of the cluster. */
void wallet_hear(struct wallet *wallet, uint64_t incarnation);
/* Takes the answer to any ask. Retry waiting holds before the next wallet_ask, which may return the grant. */
void wallet_take(struct wallet *wallet, const struct proto_purse_answer *answer);
/* Follows the log's hour back, if the router's time confirms it: a deposed leader or a restored log may merely be late. */
void wallet_turn_back(struct wallet *wallet, uint64_t hour, uint64_t time_s);
/* The hour in which to bill what is spent in `hour`: the one before, while the log's day has not turned yet. */
uint64_t wallet_billed_hour(const struct wallet *wallet, uint64_t hour);
/* The id under which the leases are held: the journal's own, or a derived one after a release. */
struct bytes wallet_ledger(const struct wallet *wallet);
/* After a release: what the hold has reserved counts as spent, whether it will be or not. Nothing new is reserved, */
void wallet_pay_ahead(struct wallet *wallet, struct wallet_hold *hold);
/* … and when all holds have paid and the log knows it, the purses of a new ledger begin. False: not yet, or no need. */
bool wallet_renew(struct wallet *wallet);
/* Fills in the next ask, except `router`; its views are valid until the next call. False: none is due. Cheap enough to
 * call after each step. */
bool wallet_ask(struct wallet *wallet, uint64_t now_us, struct proto_purse_ask *out);
/* Nothing is held, and the log knows what was spent. */
bool wallet_is_settled(const struct wallet *wallet);

/* What the router may still spend of a budget without asking, with what is reserved; for tests and metrics. */
uint64_t wallet_held(const struct wallet *wallet, const char *owner, enum purse_kind kind, uint64_t window);

#endif
