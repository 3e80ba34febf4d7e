/* sched/routing/pace: how quickly places become free where streams wait for them, and so how long one more would wait.
 *
 * Only time in which somebody waits counts: then as many streams come as places become free, and their rate is what the
 * replicas can do. It is the mean of the last PACE_MEMORY places. Until PACE_LEAST have become free, the estimate is
 * optimistic: as if every occupied place, and at least PACE_LEAST in all, were freed this moment. So a burst whose end
 * nobody has seen is not taken for an overload; the price is that some streams of a first overload wait in vain. (How
 * long streams keep their places would say the same by Little's law, but only when an overload has lasted for as long
 * as they stay.)
 *
 * Whoever is sent away is told when to come again: each of them one place later than the one before, or all would come
 * at once for the same one. Pure. */
#ifndef SHOAL_SCHED_ROUTING_PACE_H
#define SHOAL_SCHED_ROUTING_PACE_H

#include <stdbool.h>
#include <stdint.h>

enum {
    PACE_MEMORY = 64,
    PACE_LEAST = 16,
    PACE_AGAIN_S_MAX = 60 /* clients sleep for whatever they are told, but the official ones believe no more */
};

struct pace {
    double gap_s; /* between two places, on the mean */
    uint32_t count;
    uint64_t replicas;   /* for which gap_s holds */
    uint64_t taken;      /* occupied places; the caller keeps this up to date */
    bool somebody_waits; /* since at_us */
    uint64_t at_us;
    double open_s;     /* that somebody waited since the last place, until at_us */
    uint64_t taken_us; /* the places until then are for those who were told to come again */
};

/* From now on somebody waits, or nobody. */
void pace_pass(struct pace *pace, bool somebody_waits, uint64_t now_us);
/* So many replicas serve now. The estimate follows at once, as if they were equally fast. 0 changes nothing. */
void pace_scale(struct pace *pace, uint64_t replicas);
/* A place became free. */
void pace_freed(struct pace *pace, uint64_t now_us);
/* Until there is one for a stream that waits behind `before` others; 0: nobody has waited yet. */
double pace_wait_s(const struct pace *pace, uint64_t before);
/* When somebody should come again who would wait `excess_s` too long: 1 to PACE_AGAIN_S_MAX. */
unsigned pace_again_s(struct pace *pace, double excess_s, uint64_t now_us);

/* The part of the places that went to other tiers while one tier waited. A tier with a small share gets its places in bunches, so
 * there are two means, and the larger counts. The quick one follows a loss of capacity, and the slow one evens out the bunches. */
struct pace_share {
    double quick, slow;
};

void pace_share_note(struct pace_share *share, bool is_own); /* a place was given while the tier waited */
double pace_share_passed(const struct pace_share *share);

#endif
