/* budget_world: routers, coordinators and the messages between them on a virtual clock, to see that budgets hold: the real
 * state machine, leader's side and purses of routers, around a log that commits what a leader proposes, or loses it.
 *
 * After every commit and every spending the world adds up, for each budget and window, what clients were sent and what
 * routers could still send without asking. That may be no more than the limit; or, where an operator has lowered it, than
 * what was held then; and what was released with a lost ledger comes on top, as do the grace amount and the part of
 * it that lost ledgers had used. */
#ifndef SHOAL_TESTS_UNIT_COORDINATOR_ACCOUNTING_BUDGET_WORLD_H
#define SHOAL_TESTS_UNIT_COORDINATOR_ACCOUNTING_BUDGET_WORLD_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/rng.h"
#include "coordinator/accounting/purses.h"
#include "router/accounting/wallet.h"

enum {
    WORLD_ROUTERS = 4,
    WORLD_COORDINATORS = 3,
    WORLD_BUDGETS = 6,
    WORLD_CUSTOMERS = 3, /* each has another set of budgets */
    WORLD_WINDOWS = 64,  /* days, from the first on */
    WORLD_REQUESTS = 6,  /* of a router, at a time */
    WORLD_MESSAGES = 64, /* on their way; one more replaces another */
    WORLD_TICK_US = 10000
};

extern const struct world_budget {
    const char *owner;
    enum purse_kind kind;
} world_budgets[WORLD_BUDGETS];
enum { WORLD_OWNERS = 2 };
extern const char *const world_customers[WORLD_CUSTOMERS][WORLD_OWNERS]; /* "": no key */

/* One budget in one window. */
struct world_sum {
    bool touched;
    uint64_t sent;     /* to clients, by whichever router's ledger */
    uint64_t allowed;  /* at most */
    uint64_t released; /* by operators: may be spent on top */
    uint64_t
        kept; /* what was sent and held when the state was restored, and no more since: a limit that the backup does
                          not know, or knows as a lower one, takes nothing from anybody */
};

struct world_request {
    struct wallet_hold hold;
    bool is_open;
    size_t customer;
    uint64_t price;              /* of a token */
    uint64_t left, reserved;     /* tokens: to come, and paid for */
    struct wallet_sum asked_for; /* while it waits */
    uint64_t waits_since_us;
};

struct world_router {
    uint64_t *page;
    uint8_t ledger[BOOK_ID_BYTES]; /* its first; after a release the wallet has another */
    struct wallet wallet;
    bool down, paused;
    uint32_t budgets[WORLD_BUDGETS]; /* of each budget's owner, by the newest VIEW that it has */
    struct world_request requests[WORLD_REQUESTS];
};

struct world_entry {
    struct buf frame;
    size_t proposer; /* a coordinator that waits for it; WORLD_COORDINATORS: an operator */
};

struct world_coordinator {
    struct fsm fsm;
    struct purses purses;
    size_t applied;
    bool has_lost; /* its proposal never came into the log */
};

struct world_message {
    size_t router, coordinator;
    bool is_answer;
    struct buf frame;
};

struct world {
    struct rng rng;
    uint64_t now_us, hour, first_hour;
    uint64_t windows[WORLD_BUDGETS], first_windows[WORLD_BUDGETS]; /* of those hours */
    struct fsm truth;                                              /* has applied all that is in the log */
    struct world_entry *log, *proposed;
    size_t log_count, log_capacity, proposed_count;
    size_t leader;
    struct world_coordinator coordinators[WORLD_COORDINATORS];
    struct world_router routers[WORLD_ROUTERS];
    struct world_message messages[WORLD_MESSAGES];
    size_t messages_count;
    struct world_sum sums[WORLD_BUDGETS][WORLD_WINDOWS];
    uint64_t first;           /* tokens of a first request; 0: routers keep no standing shares */
    uint64_t grace;           /* of every budget */
    struct buf backup;        /* empty: there is none */
    uint64_t served, refused; /* tokens; requests that got none */
};

/* Called where the sum is too large, before the test fails. NULL: nothing is. */
extern void (*world_overspent)(void);

/* With a limit for each budget; 0: there is no such budget. */
struct world *world_new(uint64_t seed, const uint64_t limits[WORLD_BUDGETS]);
void world_free(struct world *world);

/* What operators and clocks do goes into the log after what was proposed before, unless the leader dies before that. */
void world_set_limit(struct world *world, size_t budget, uint64_t limit);
void world_remove_budget(struct world *world, size_t budget);
void world_turn(struct world *world, uint64_t hour);
void world_release(struct world *world, size_t router); /* its ledger, whether it is lost or not */

/* One coordinator looks at what it has; the oldest proposal is committed; one message arrives. */
void world_step_coordinator(struct world *world, size_t number);
void world_commit(struct world *world);
void world_deliver(struct world *world, size_t number, bool stays);
void world_drop(struct world *world, size_t message);
/* A new leader: `kept` of the proposals are in its log, the others are lost. The former one does not know yet. */
void world_elect(struct world *world, size_t leader, size_t kept);
void world_depose(struct world *world, size_t coordinator); /* it knows */
void world_restart_coordinator(struct world *world, size_t coordinator);

/* All coordinators are lost, and others begin with the backup. */
void world_back_up(struct world *world);
void world_restore(struct world *world);
/* What an operator does in the end: releases those ledgers that are still awaited and that no router has any more. */
void world_release_awaited(struct world *world);

/* A router's requests go on, and it asks; then it is told of the budgets that there are. */
void world_step_router(struct world *world, size_t number);
void world_show(struct world *world, size_t number);
bool world_begin(struct world *world, size_t number, size_t customer, uint64_t tokens, uint64_t price);
void world_kill(struct world *world, size_t number);        /* its ledger stays */
void world_lose_ledger(struct world *world, size_t number); /* its machine loses power */

/* All messages arrive, nobody is away, for so long. */
void world_rest(struct world *world, uint64_t length_us);
/* What a customer's request at a router can count on, in tokens of price 1: no more is spent, or held by those who are
 * lost. */
uint64_t world_left(const struct world *world, size_t customer);
/* What everybody has, for people who look for a fault. */
void world_print(const struct world *world);

#endif
