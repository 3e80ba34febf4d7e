/* pause: see pause.h. */
#include "sched/engine/pause.h"

#include <math.h>

#define SEAT_OF(at) LIST_ENTRY(at, struct fair_seat, node)

/* For which the stream may still stand. */
static double left_s(const struct fair_seat *seat)
{
    if (seat->claim.tier >= FAIR_FLEX) {
        return INFINITY;
    }
    return PAUSE_MAX_S - seat->claim.paused_s - (seat->is_paused ? seat->account->now_s - seat->served_s : 0);
}

static bool is_urgent(const struct fair_seat *seat)
{
    return seat->is_paused && left_s(seat) < PAUSE_MAX_S / 2;
}

static bool is_lent(const struct fair_seat *holder, const struct fair_seat *waiter)
{
    return holder->claim.tier >= FAIR_FLEX && holder->claim.tier > waiter->claim.tier;
}

/* Priority sees the two lower tiers as one side. If that side holds too much because of the default tier, flex is not paused for it. */
static bool is_owed_to_flex(const struct fair_seat *seat, const struct fair_seat *waiter)
{
    const struct fair_holder *flex = seat->key->parent->parent;
    const uint32_t of_default = flex->parent->streams - flex->streams;
    return waiter->claim.tier == FAIR_PRIORITY && seat->account->default_weight * (flex->streams - 1) < of_default;
}

void pause_find_urgent(struct fair *account)
{
    for (struct list *node = account->seats.next; account->keys > 1 && node != &account->seats; node = node->next) {
        struct fair_seat *seat = SEAT_OF(node);
        if (seat->state == FAIR_WAITS && is_urgent(seat) && left_s(seat) > 0 &&
            (account->urgent == NULL || left_s(seat) < left_s(account->urgent))) {
            account->urgent = seat;
        }
    }
}

bool pause_outweighs(const struct fair_seat *holder, const struct fair_seat *waiter, double times)
{
    if (times <= 1 && is_urgent(waiter)) {
        return !is_urgent(holder);
    }
    if (holder->key == waiter->key || holder->claim.tier < waiter->claim.tier || is_urgent(holder)) {
        return false;
    }
    if (is_lent(holder, waiter)) {
        return holder->claim.tier == FAIR_BATCH ||
               (!is_owed_to_flex(holder, waiter) &&
                fair_share(holder, waiter, false) >= fair_share(waiter, holder, false));
    }
    return fair_compete(holder, waiter) &&
           fair_share(holder, waiter, false) >= times * fair_share(waiter, holder, true);
}

static bool stands_in_the_way(const struct fair_seat *holder, const struct fair_seat *waiter)
{
    const bool is_behind = waiter->state == FAIR_STARTS && holder->state == FAIR_STARTS &&
                           holder->held_s >= waiter->held_s; /* in a server's queue */
    return (holder->state & FAIR_HOLDS) != 0 && holder->claim.pauses && holder->key != waiter->key && !is_behind;
}

static bool may_pause(const struct fair_seat *holder, const struct fair_seat *waiter, const struct cost_model *cost)
{
    const struct fair *account = waiter->account;
    if (left_s(holder) < PAUSE_MAX_S / 2) {
        return false;
    }
    const double again_s = cost_prefill_s(cost, 0, holder->tokens);
    const bool was_paused = holder->is_paused || holder->claim.paused_s > 0;
    if (was_paused && holder->claim.tier != FAIR_BATCH &&
        account->now_s < holder->held_s + 2 * (again_s + cost->base_s)) {
        return false;
    }
    const double since_s = fmax(waiter->served_s, account->freed_s);
    const bool is_due = account->now_s >= since_s + PAUSE_OTHER_S && again_s <= PAUSE_OTHER_S;
    return (is_lent(holder, waiter) || is_due) && pause_outweighs(holder, waiter, 2);
}

static bool is_paused_first(const struct fair_seat *younger, const struct fair_seat *older)
{
    if (younger->claim.tier != older->claim.tier) {
        return younger->claim.tier > older->claim.tier;
    }
    return fair_share(younger, older, true) >= fair_share(older, younger, true);
}

struct fair_seat *pause_for(struct fair_seat *waiter, const struct cost_model *cost)
{
    struct fair *account = waiter->account;
    struct fair_seat *chosen = NULL;
    if (account->keys < 2 || !waiter->claim.pauses || account->now_s < waiter->served_s + PAUSE_LENT_S) {
        return NULL;
    }
    const bool is_overdue =
        waiter->is_paused && left_s(waiter) < 2 * PAUSE_OTHER_S; /* it must also be computed again in time */
    bool is_younger = false;
    LIST_FOR_EACH (node, &account->seats) {
        struct fair_seat *seat = SEAT_OF(node);
        const bool must_give_back = is_overdue && is_younger;
        is_younger |= seat == waiter;
        if (stands_in_the_way(seat, waiter) && (must_give_back || may_pause(seat, waiter, cost))) {
            chosen = chosen == NULL || is_paused_first(seat, chosen) ? seat : chosen;
        }
    }
    if (chosen != NULL) {
        chosen->is_paused = chosen->has_begun;
        account->urgent = waiter->state == FAIR_WAITS ? waiter : account->urgent;
    }
    return chosen;
}

bool pause_holds_flex(const struct fair *account, double *active_until_s)
{
    uint32_t flex = 0;
    LIST_FOR_EACH (node, &account->seats) {
        const struct fair_seat *seat = SEAT_OF(node);
        flex += seat->claim.tier == FAIR_FLEX && (seat->state & FAIR_HOLDS) != 0;
        if (seat->claim.tier < FAIR_FLEX && seat->claim.tenant != 0) { /* probes have no tenant */
            *active_until_s = account->now_s + PAUSE_ACTIVE_S;
        }
    }
    const double used =
        fmax((account->all.streams + 1) * account->slot_share, (double)account->all.tokens * account->token_share);
    return account->now_s < *active_until_s && flex * (FAIR_HIGHER + 1) > account->all.streams && used > 0.9 + 1e-9;
}
