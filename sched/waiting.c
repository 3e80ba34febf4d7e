/* waiting: see waiting.h. A rank has the priority in its highest bits, then a time in milliseconds, and then the stream's number. */
#include "sched/waiting.h"

#include <math.h>

enum { NUMBERS_PER_MS = 4096, PRIORITY_SHIFT = 54 };

#define SHORTER_SHARE 0.25 /* of what a prompt has had, that the shorter ones of another holder get before its end */
#define SPAN_MAX_S    1e6  /* of a wait or a prefill: more could reach the priority's bits */

static int64_t rank_span(double seconds)
{
    return (int64_t)(1e3 * seconds) * NUMBERS_PER_MS;
}

void waiting_enter(struct fair *account, struct fair_seat *seat, uint8_t priority, uint64_t number)
{
    const double came_s = account->now_s - fmin(seat->claim.waited_s, SPAN_MAX_S);
    seat->came_rank = ((int64_t)priority << PRIORITY_SHIFT) + rank_span(came_s) + (int64_t)(number % NUMBERS_PER_MS);
    seat->rank = seat->came_rank;
    fair_enter(account, seat);
}

static double stretch_s(const struct fair_seat *seat)
{
    return seat->has_begun ? 0 : WAITING_STRETCH * fmin(seat->left_s, SPAN_MAX_S);
}

void waiting_set_prefill(struct fair_seat *seat, double left_s)
{
    seat->left_s = left_s;
    fair_set_rank(seat, seat->came_rank + rank_span(stretch_s(seat)));
}

/* Each of the two has at least the one prompt. */
static bool has_far_fewer_prompts(const struct fair_seat *seat, const struct fair_seat *other)
{
    return 2 * fair_side(seat, other)->waiting <= fair_side(other, seat)->waiting;
}

/* Between holders of one tier, the account alone would let two equal prompts take turns, and both would have their first tokens late. */
bool waiting_makes_way(const struct fair_seat *begun, const struct fair_seat *next, double prepaid_s)
{
    if (next->key == begun->key || !fair_compete(next, begun)) {
        return fair_ranks_before(next, begun);
    }
    if (next->claim.tier != begun->claim.tier) {
        return fair_goes_before(next, begun, prepaid_s);
    }
    if (next->is_paused || has_far_fewer_prompts(next, begun)) {
        return true;
    }
    const double done_s = fmax(begun->cost_s - begun->left_s, 0);
    return next->left_s < begun->left_s && fair_goes_before(next, begun, prepaid_s + (1 - SHORTER_SHARE) * done_s);
}

double waiting_passable_share(const struct fair_seat *seat)
{
    const double waited_s = seat->account->now_s - seat->served_s;
    return waited_s < stretch_s(seat) ? 1 - waited_s / stretch_s(seat) : 0;
}
