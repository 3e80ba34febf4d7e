/* sched/quota/deal: how the leading coordinator shares a limit out among the routers.
 *
 * Each router says five times a second what it holds of the limit and what it has used (sched/quota/share.h), and hears what it
 * holds from then on. What all hold together is never more than the limit:
 *
 * - what a router holds grows by an answer only, and it takes the answer to its last question only. So what it says of
 *   itself is all that it can have, whatever was said to it before;
 * - it gives back by saying a smaller number, after which it has no more;
 * - who is silent has run out after SHARE_HOLDS_US by its own clock; what it may have used is free a minute later;
 * - a new leader gives nothing until every router has told it what it holds, or has run out (the caller's may_raise);
 * - where all have more than the limit nevertheless, since it was lowered, or since a router that was given up is back with
 *   its answers under way, each hears how much the others leave it, and uses nothing anew beyond that.
 *
 * What a request waits for comes first, whole or not at all, to the router that has waited longest. The rest stands by: each
 * router that uses the limit has as much of it as any other, and the leader keeps as much itself. So a router or a leader
 * that is lost takes only a part along. Who has more than that, or something while another waits, is told to give it back.
 *
 * Pure; the times are the leader's. Owns its parts. */
#ifndef SHOAL_SCHED_QUOTA_DEAL_H
#define SHOAL_SCHED_QUOTA_DEAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "sched/quota/share.h"

enum { DEAL_SILENT_US = SHARE_HOLDS_US + 500000 }; /* clocks differ, but by less */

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

/* What the router says, and hears. */
struct deal_given deal_ask(struct deal *deal, uint64_t limit, bool may_raise, struct deal_who who,
                           struct deal_said said, uint64_t now_us);
/* Forgets who has run out. True: nobody is left. */
bool deal_pass(struct deal *deal, uint64_t now_us);
void deal_free(struct deal *deal);

#endif
