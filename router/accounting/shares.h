/* router/accounting/shares: this router's quotas (shares) of the rate limits of tenants and keys, and their use.
 *
 * The rules of one share are in sched/quota/share.h, those of the leader in sched/quota/deal.h; these are the router's.
 *
 *   shares_take ── fits ──▶ TAKEN ──▶ shares_count, as ids come ──▶ shares_leave
 *      │  ▲
 *      │  └── try again ◀── shares_answered ◀── limit_answer
 *      ├─ others may have it ──▶ WAITS ──▶ shares_ask ──▶ limit_ask ──▶ leader
 *      └─ the limit is reached ──▶ REFUSED
 *
 * - All quotas expire SHARE_HOLDS_US after the last ask that was answered. Each ask returns what the previous answer
 *   recalled.
 * - Only the answer to the latest ask counts: it lists all the router's quotas.
 * - A running router that hears no leader for SHARE_HOLDS_US takes an equal part of each limit, so the limit holds and it keeps
 *   serving without coordinators. A router that was merely stalled for that long asks first.
 * - An ask has room for SHARES_OWNERS_MAX owners. Further owners' limits are divided likewise until there is room.
 *
 * An owner is known while a request of it is open, or something of the last minute counts. Pure. */
#ifndef SHOAL_ROUTER_ACCOUNTING_SHARES_H
#define SHOAL_ROUTER_ACCOUNTING_SHARES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "proto/proto.h"
#include "router/accounting/owners.h"
#include "sched/quota/share.h"

enum {
    SHARES_OWNERS_MAX = 5000,
    SHARES_ASK_US = 200000,
    SHARES_AGAIN_US = 1000000, /* where no answer came */
    SHARES_WAIT_US = 2000000   /* for what others have and don't use */
};

struct shares_owner {
    struct list node;
    char name[OWNER_NAME_BYTES];
    size_t users; /* holds */
    struct shares_part {
        uint64_t limit; /* 0: none */
        bool is_local;  /* the leader is not told of it */
        struct share share;
        uint64_t keep, elsewhere; /* as the leader says */
        uint64_t wants;           /* as it was told */
    } parts[LIMIT_KINDS];
};

/* A request's. Zeroed at first, then shares_enter for each owner; it must not move. */
struct shares_hold {
    struct list node;                            /* while it waits: in shares->waiting, the oldest first */
    struct shares_owner *owners[REQUEST_OWNERS]; /* NULL: without limits */
    uint64_t needs[LIMIT_KINDS];
    bool taken, waits;
    uint64_t taken_us;
    uint64_t waited_us; /* while a leader answered */
};

struct shares {
    struct list owners, waiting;
    struct map owners_by_name;
    bool has_limits;  /* the caller's: the view has one at least */
    uint64_t routers; /* likewise: how many the view counts; 0: it does not */
    uint64_t session, sequence, term;
    uint64_t asked_us;
    bool awaits, urgent; /* an answer is outstanding; the next ask is due early */
    bool leader_is_new;  /* a new leader, which raises no quota yet */
    uint64_t until_us;   /* when the quotas expire */
    uint64_t silent_us;  /* that the router ran without an answer */
    uint64_t passed_us;
    struct proto_limit_share *said; /* in the last question */
    size_t said_capacity;
};

void shares_open(struct shares *shares);
void shares_close(struct shares *shares);

/* The owner of that name; NULL: nobody knows it now. */
struct shares_owner *shares_owner(const struct shares *shares, const char *name);
/* One of the hold's owners, with its limits. */
void shares_enter(struct shares *shares, struct shares_hold *hold, const char *name,
                  const uint64_t limits[LIMIT_KINDS]);
size_t shares_local_owners(const struct shares *shares);

enum shares_verdict { SHARES_TAKEN, SHARES_WAITS, SHARES_REFUSED };
struct shares_fault {
    const struct shares_owner *owner;
    enum limit_kind kind;
    uint64_t needs;
    uint64_t divided_by; /* so many routers, of which each has a part of the limit; 0: they share it */
    uint64_t until_us;   /* how long it will take, as far as is known; 0: unknown; UINT64_MAX: it never fits */
};
/* Takes what the request needs from all its owners' limits, or from none. WAITS: call again after each answer and tick.
 * REFUSED: `fault` has the reason. */
enum shares_verdict shares_take(struct shares *shares, struct shares_hold *hold, uint64_t now_us,
                                struct shares_fault *fault);
/* Whether that would be refused now, for as much as `needs` says so far. */
bool shares_refuses(const struct shares *shares, struct shares_hold *hold, uint64_t now_us, struct shares_fault *fault);
/* Counts tokens that the request has generated. */
void shares_count(struct shares_hold *hold, uint64_t tokens, uint64_t now_us);
/* Corrects the number of tokens that shares_take took. */
void shares_correct(struct shares_hold *hold, uint64_t tokens, uint64_t now_us);
/* Undoes what shares_take counted per minute, if anything, for a request that will take it again. */
void shares_refund(struct shares_hold *hold);
/* Call when the request ends or stops waiting. Idempotent. */
void shares_leave(struct shares_hold *hold);

/* Advances the time. Call it before retrying shares_take for waiting requests. */
void shares_pass(struct shares *shares, uint64_t now_us);
/* Fills in the next ask, except `router`; its views are valid until the next call. False: none is due. Cheap enough to
 * call after each step. */
bool shares_ask(struct shares *shares, uint64_t now_us, struct proto_limit_ask *out);
/* False: that was not the answer to the last question. */
bool shares_answered(struct shares *shares, const struct proto_limit_answer *answer, uint64_t now_us);

/* What is left of the limit, as far as is known, and in how long all of it will be there again. */
uint64_t shares_left(const struct shares *shares, const struct shares_owner *owner, enum limit_kind kind);
uint64_t shares_reset_us(const struct shares_owner *owner, enum limit_kind kind, uint64_t now_us);

#endif
