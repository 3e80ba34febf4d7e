/* pace: see pace.h. */
#include "sched/routing/pace.h"

#include <math.h>

#include "base/check.h"

enum { SHARE_PLACES = 20, QUICK_OWN_PLACES = 4, SLOW_OWN_PLACES = 32 };

void pace_pass(struct pace *pace, bool somebody_waits, uint64_t now_us)
{
    pace->open_s += pace->somebody_waits ? (double)(now_us - pace->at_us) / 1e6 : 0;
    pace->somebody_waits = somebody_waits;
    pace->at_us = now_us;
}

void pace_scale(struct pace *pace, uint64_t replicas)
{
    if (replicas > 0) {
        pace->gap_s *= pace->replicas > 0 ? (double)pace->replicas / (double)replicas : 1;
        pace->replicas = replicas;
    }
}

void pace_freed(struct pace *pace, uint64_t now_us)
{
    if (!pace->somebody_waits) {
        return;
    }
    pace_pass(pace, true, now_us);
    pace->count = MIN_OF(pace->count + 1, (uint32_t)PACE_MEMORY);
    pace->gap_s += (pace->open_s - pace->gap_s) / pace->count;
    pace->open_s = 0;
}

double pace_wait_s(const struct pace *pace, uint64_t before)
{
    const uint64_t most = MAX_OF(pace->count + pace->taken, (uint64_t)PACE_LEAST);
    const double gap_s =
        pace->count < PACE_LEAST ? (pace->gap_s * pace->count + pace->open_s) / (double)most : pace->gap_s;
    return gap_s * (double)(before + 1);
}

unsigned pace_again_s(struct pace *pace, double excess_s, uint64_t now_us)
{
    const double last_us = (double)now_us + 1e6 * PACE_AGAIN_S_MAX;
    const double next_us = (double)pace->taken_us + 1e6 * pace_wait_s(pace, 0);
    const double wanted_us = MIN_OF(MAX_OF((double)now_us + 1e6 * excess_s, next_us), last_us);
    pace->taken_us = (uint64_t)wanted_us;
    return (unsigned)MAX_OF(ceil((wanted_us - (double)now_us) / 1e6), 1.0);
}

/* The mean reaches back over SHARE_PLACES, or as far as it takes to include so many places of the tier itself. */
static double with_place(double passed, bool is_own, double own_places)
{
    return passed + (!is_own - passed) * fmin(1.0 / SHARE_PLACES, (1 - passed) / own_places);
}

void pace_share_note(struct pace_share *share, bool is_own)
{
    share->quick = with_place(share->quick, is_own, QUICK_OWN_PLACES);
    share->slow = with_place(share->slow, is_own, SLOW_OWN_PLACES);
}

double pace_share_passed(const struct pace_share *share)
{
    return fmax(share->quick, share->slow);
}
