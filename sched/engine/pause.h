/* sched/engine/pause: which running stream gives its seat back to one that waits at a full replica.
 *
 *   a stream                          is paused                               if without it, its side still holds, by weight
 *   of flex or a batch, for a         after PAUSE_LENT_S                      as much as the waiter's side
 *     higher tier
 *   of any other key, in the          if no room has freed for PAUSE_OTHER_S, twice what the waiter's side will
 *     waiter's tier or a lower one    and it can be computed again in that
 *
 * Flex keeps its ninth beside the default tier, whoever waits. A tenant's light keys (sched/fair) are not paused for each other.
 * The lowest tier is paused first, then the largest holder, then its youngest stream. Within a tier, streams whose answers a pause would
 * change come last. A stream that was paused runs for a multiple of what
 * that may have cost before it is paused again, so it finishes. One above flex stands still for PAUSE_MAX_S in all: after half of that it
 * takes the next free seat, and before the end it takes that of a younger stream. If no answer ends for minutes, the stream that had borrowed
 * that seat may then stand for longer, but no longer than it would have waited for its first token.
 *
 * A paused stream stays at its replica, and waits there like a new one with a longer prompt. Pure. */
#ifndef SHOAL_SCHED_ENGINE_PAUSE_H
#define SHOAL_SCHED_ENGINE_PAUSE_H

#include "sched/cost.h"
#include "sched/fair.h"

#define PAUSE_LENT_S   0.05
#define PAUSE_OTHER_S  2.0
#define PAUSE_MAX_S    15.0
#define PAUSE_ACTIVE_S 60.0

/* Makes a stream urgent whose pause should end. Call it after fair_pass. */
void pause_find_urgent(struct fair *account);
/* The table's last column, with `times` in place of twice. */
bool pause_outweighs(const struct fair_seat *holder, const struct fair_seat *waiter, double times);
/* For the seat that is next and finds no room. The caller makes the returned one wait. NULL: nobody is paused for it now. */
struct fair_seat *pause_for(struct fair_seat *waiter, const struct cost_model *cost);
/* For streams that can't be paused: whether one more of flex must wait. Beyond its ninth, flex leaves a tenth of the replica free
 * while a client of a higher tier is active: until *active_until_s, which this renews. */
bool pause_holds_flex(const struct fair *account, double *active_until_s);

#endif
