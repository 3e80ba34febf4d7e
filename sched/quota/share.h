/* sched/quota/share: a router's quota (share) of a limit per minute, or of concurrent responses.
 *
 * A share is a number of permits. Whoever uses one has it for a minute (or until its answer is over), then it is free
 * again. Only free ones go from a router to another, by way of the leader (sched/quota/deal.h). So no permit is used twice within
 * a minute, wherever it is, and all routers together never let through more than the limit in any minute.
 *
 *   free ──share_use──▶ used ──a minute later, or share_return──▶ free
 *
 * What is counted without having been asked for, such as the tokens of an answer, may exceed the share: then nothing is
 * free until enough is forgotten. A minute is counted in slots of a second, so it lasts up to a second longer. Pure. */
#ifndef SHOAL_SCHED_QUOTA_SHARE_H
#define SHOAL_SCHED_QUOTA_SHARE_H

#include <stdbool.h>
#include <stdint.h>

/* As limit_kind in proto/messages.def. */
enum limit_kind { LIMIT_REQUESTS, LIMIT_TOKENS, LIMIT_STREAMS, LIMIT_KINDS };

enum {
    SHARE_SLOT_US = 1000000,
    SHARE_SLOTS = 61,
    SHARE_MINUTE_US = SHARE_SLOTS * SHARE_SLOT_US, /* after this, a use is forgotten in any case */
    SHARE_HOLDS_US = 5000000 /* a quota's lifetime by the router's clock, from the ask that got it */
};

struct share {
    uint64_t held;               /* all permits */
    uint64_t used;               /* permits in use; may exceed `held` */
    uint64_t slot;               /* of the newest use, in seconds */
    uint64_t slots[SHARE_SLOTS]; /* what was used in each; nothing for answers under way */
};

/* Expires uses that are a minute old. Call it before the other functions. */
void share_pass(struct share *share, uint64_t now_us);
uint64_t share_free(const struct share *share);
/* Uses permits for a minute from `now_us`, with which share_pass has been called. */
void share_use(struct share *share, uint64_t amount, uint64_t now_us);
/* Undoes part of a use of that time, unless it is forgotten. */
void share_refund(struct share *share, uint64_t amount, uint64_t used_us);
/* Uses permits until share_return. */
void share_take(struct share *share, uint64_t amount);
void share_return(struct share *share, uint64_t amount);
/* The time until that many used permits have expired. UINT64_MAX: fewer are in use. */
uint64_t share_until_us(const struct share *share, uint64_t amount, uint64_t now_us);

#endif
