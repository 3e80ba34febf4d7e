/* play: one history of a simulated cluster, in a process of its own: faults, then peace, then the verdict.
 *
 * It is well when what operators were told can be explained by a single copy of the state (history.h), everybody is answered
 * once the faults are over, all coordinators have the same state then, and none broke a promise of Raft (promises.h). What
 * is wrong is printed. */
#ifndef SHOAL_TESTS_SIM_PLAY_H
#define SHOAL_TESTS_SIM_PLAY_H

#include <stdbool.h>
#include <stdint.h>

#include "tests/sim/schedules.h"
#include "tests/sim/world.h"

enum play_verdict {
    PLAY_WELL,
    PLAY_WRONG,     /* or a program crashed */
    PLAY_ASTRAY = 3 /* the schedule did not come to what it is about */
};

/* In the world that the caller has begun, with its operators. */
bool play_here(uint64_t seed);
/* From the begin, with so many coordinators that lack something; silent. */
bool play_without(uint64_t seed, unsigned coordinators, const struct world_without *without);
/* Likewise with three coordinators, and with a schedule's faults instead of random ones; silent if asked to. */
enum play_verdict play_schedule(schedule faults, const struct world_without *without, bool is_silent);
/* For schedules: `awaited` did not happen. */
_Noreturn void play_astray(const char *awaited);

#endif
