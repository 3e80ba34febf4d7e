/* sched/fair: whose turn it is, where tenants share a queue: start-time fair queueing (Goyal, Vin, Cheng 1996).
 *
 * Each stream gets a turn when it comes, a point of virtual time, and the lowest goes first. A tenant's streams stand
 * apart by what each of them costs, in seconds of a replica; whoever has nothing waiting starts at the turn that is being
 * served. So a tenant that sends a hundred times as much as others waits for itself, and one that is alone is served
 * in the order in which its streams come. What a tenant did not use is not saved up for it.
 *
 * Streams are of classes, each with turns of its own, and a higher class goes first. So that none waits for ever, whoever
 * has waited longest of the lower ones goes next when FAIR_HIGHER times what it costs was served before it.
 *
 * Bounded: of more than FAIR_TENANTS_MAX tenants those that are the least ahead of their turn are forgotten, which
 * costs the others at most that much. Pure. */
#ifndef SHOAL_SCHED_FAIR_H
#define SHOAL_SCHED_FAIR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { FAIR_TENANTS_MAX = 64, FAIR_HIGHER = 8 };

/* The lower the sooner. */
enum fair_class { FAIR_PRIORITY, FAIR_DEFAULT, FAIR_FLEX, FAIR_CLASSES };

/* What the lower classes had to let pass. */
struct fair_below {
    double passed; /* since one of them was served out of its class' order */
    double due;    /* from so much on it is worth looking who waits longest */
};

struct fair {
    double now; /* the highest turn that was served */
    struct fair_tenant {
        uint64_t name;
        double last;   /* the turn of its last stream, and */
        double next;   /* the next one's */
        double served; /* likewise, if nothing of it waited */
    } tenants[FAIR_TENANTS_MAX];
    size_t count;
};

/* The turn of a tenant's stream that comes; never below those of its earlier ones. */
double fair_enter(struct fair *fair, uint64_t tenant, double cost_s);
/* The turn that a stream of the tenant would have if it came at this moment. */
double fair_next(const struct fair *fair, uint64_t tenant);
/* The tenant took more than it was expected to, or less (negative): it counts for the streams that come. */
void fair_charge(struct fair *fair, uint64_t tenant, double cost_s);
/* It is this one's turn. */
void fair_serve(struct fair *fair, double turn);
/* One of the tenant's streams is served, then or before its turn. */
void fair_take(struct fair *fair, uint64_t tenant, double cost_s);
/* Begins to deal out turns again: all streams that wait enter again, in their order. Due when some of them went without
 * being served, or their tenant would wait for what it never had. A tenant that is alone needs none of that. */
void fair_deal(struct fair *fair);
bool fair_is_shared(const struct fair *fair);

/* Something of a higher class was served. False: it is too early for any of the lower ones. */
bool fair_pass(struct fair_below *below, double cost_s);
/* Then: whoever waits longest of them costs so much. True: it goes next. */
bool fair_lifts(struct fair_below *below, double cost_s);
/* Then, instead: none of them waits. */
void fair_has_none(struct fair_below *below);

/* Whether a stream may have one of so many free places in a queue that is served by turn, too. While more wait there
 * than are served, it leaves the last ones to others, and loses nothing. */
bool fair_takes_place(uint64_t places, uint64_t waiting, uint64_t served, uint64_t leaves);
/* So many: to other tenants, while its own is ahead of its turn; and to higher classes. */
uint64_t fair_leaves(const struct fair *fair, enum fair_class class, double turn);
/* The turn has not come yet. */
bool fair_is_ahead(const struct fair *fair, double turn);

#endif
