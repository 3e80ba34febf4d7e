/* sched/quota/deal: how the leader divides a rate limit into quotas for the routers.
 *
 * Five times a second, each router reports its quota and its use (sched/quota/share.h), and gets its new quota. The
 * quotas never add up to more than the limit:
 *
 * - A quota grows only by the answer to the router's latest ask. So its report is an upper bound, whatever earlier
 *   answers said.
 * - A router returns quota by reporting a smaller number.
 * - A silent router's quota expires after SHARE_HOLDS_US by its own clock, and is free again a minute later.
 * - A new leader grants nothing until every router has reported or its quota has expired (the caller's may_raise).
 * - If the sum exceeds the limit anyway, because that was lowered or a lost router is back with open responses, each
 *   router is told how much the others leave it, and admits nothing beyond that.
 *
 * Amounts that requests wait for come first, in full or not at all, longest wait first. The rest is split evenly among
 * the leader and the routers that use the limit, so losing one of them loses only a part. A router is told to return
 * spare quota beyond its part, and all of it while another router waits.
 *
 * Pure; the times are the leader's. Owns its parts. */
#ifndef SHOAL_SCHED_QUOTA_DEAL_H
#define SHOAL_SCHED_QUOTA_DEAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "sched/quota/share.h"

enum { DEAL_SILENT_US = SHARE_HOLDS_US + 500000 }; /* the margin covers clock drift */

/* Of one process of a router. */
struct deal_who {
    uint64_t router, session;
    bool is_successor; /* of a process that may still end its answers, and speaks for itself */
};

struct deal_said {
    uint64_t held, used, wants;
};

struct deal_part {
    struct deal_who who;
    struct deal_said said;
    uint64_t heard_us;
    uint64_t since_us; /* it began to want something that it did not get; 0: it does not */
    bool is_over;      /* another process has its place */
};

struct deal {
    enum limit_kind kind;
    struct deal_part *parts;
    size_t count, capacity;
};

struct deal_given {
    uint64_t held;
    uint64_t keep;      /* unused beyond that shall go back */
    uint64_t elsewhere; /* used by others */
};

/* Takes a router's report, and returns its new quota. */
struct deal_given deal_ask(struct deal *deal, uint64_t limit, bool may_raise, struct deal_who who,
                           struct deal_said said, uint64_t now_us);
/* Drops expired quotas. True: none is left. */
bool deal_pass(struct deal *deal, uint64_t now_us);
void deal_free(struct deal *deal);

#endif
