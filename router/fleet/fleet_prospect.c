/* fleet_prospect: see fleet_prospect.h. */
#include "router/fleet/fleet_prospect.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum {
    FAILED_STARTS_MAX = 2,   /* after so many, nobody waits for the next */
    LOADING_US = 1800000000, /* the view may be stale, and a start may hang */
    RESTART_US = 35000000,   /* an agent backs off for up to 30 s */
    REATTACH_US = 600000000, /* nobody tells us whether an attached server is loading */
    CRASH_LOOP_DEATHS = 7    /* more than a deadly batch may cause */
};

static const struct {
    enum prospect_when when;
    const char *text;
} phases[PHASE_COUNT] = {
    [PHASE_NONE] = {PROSPECT_NEVER, "it has none that can run this request"},
    [PHASE_UNPLACED] = {PROSPECT_NEVER, "no node has room for one"},
    [PHASE_DOWN] = {PROSPECT_NEVER, "its replicas are down"},
    [PHASE_UNREACHED] = {PROSPECT_SOON, "the router can't reach its replicas"},
    [PHASE_PENDING] = {PROSPECT_SOON, "a replica waits for a node"},
    [PHASE_LOST] = {PROSPECT_SOON, "a replica has lost its node"},
    [PHASE_RETURNING] = {PROSPECT_SOON, "a replica is restarting"},
    [PHASE_LOADING] = {PROSPECT_SOON, "a replica is still loading"},
    [PHASE_CONNECTING] = {PROSPECT_SOON, "a replica does not answer"},
    [PHASE_FULL] = {PROSPECT_FULL, "all are full"},
    [PHASE_BUSY] = {PROSPECT_NOW, "all are busy"},
    [PHASE_FREE] = {PROSPECT_NOW, "all are busy"},
};

const char *prospect_text(enum replica_phase reason)
{
    return phases[reason].text;
}

/* ---- phases */

/* A replica that is not open is in this phase until then. */
struct hope {
    enum replica_phase phase;
    uint64_t until_us;
};

static struct hope hope_of(const struct replica *replica)
{
    const uint64_t return_us = replica->is_attached ? REATTACH_US : RESTART_US;
    const uint64_t back_us = replica->open_us != 0 ? replica->open_us + return_us : 0;
    const bool is_started = !replica->is_attached && replica->failed_starts < FAILED_STARTS_MAX;
    switch ((enum proto_replica_state)replica->view_state) {
    case PROTO_REPLICA_PENDING:
        return (struct hope){PHASE_PENDING, replica->view_state_us + RESTART_US};
    case PROTO_REPLICA_PLACED:
        return is_started ? (struct hope){PHASE_LOADING, replica->view_state_us + LOADING_US}
                          : (struct hope){PHASE_RETURNING, back_us};
    case PROTO_REPLICA_FAILED:
        return (struct hope){is_started ? PHASE_LOADING : PHASE_RETURNING, back_us};
    case PROTO_REPLICA_READY:
        return (struct hope){PHASE_CONNECTING, MAX_OF(back_us, replica->view_state_us + RESTART_US)};
    case PROTO_REPLICA_LOST:
        return replica->fleet->tick_us < back_us ? (struct hope){PHASE_RETURNING, back_us}
                                                 : (struct hope){PHASE_LOST, replica->view_state_us + LOADING_US};
    case PROTO_REPLICA_DRAINING:
        break;
    }
    return (struct hope){PHASE_DOWN, 0};
}

static enum replica_phase closed_phase(const struct replica *replica)
{
    const struct hope hope = hope_of(replica);
    if (replica_is_up(replica) && !replica_open(replica)) {
        return PHASE_DOWN;
    }
    if (replica->fleet->tick_us < hope.until_us) {
        return hope.phase;
    }
    if (hope.phase == PHASE_CONNECTING) {
        return PHASE_UNREACHED;
    }
    return hope.phase == PHASE_PENDING ? PHASE_UNPLACED : PHASE_DOWN;
}

static enum replica_phase phase_of(const struct replica *replica, const struct fleet_need *need)
{
    if (!replica_open(replica)) {
        return closed_phase(replica);
    }
    if (!replica_has_place(replica, need->leaves) || (replica->alone != NULL && replica->alone != need->alone)) {
        return PHASE_FULL;
    }
    return replica_starts_now(replica) ? PHASE_FREE : PHASE_BUSY;
}

bool replica_may_return(const struct replica *replica)
{
    return closed_phase(replica) >= PHASE_RETURNING;
}

/* ---- fitness */

static bool has_weights(const struct replica *replica, const struct fleet_need *need)
{
    if (need->takes_any_version) {
        return true;
    }
    if (replica->weights != need->weights ||
        (need->weights_id != 0 && replica->weights_id != 0 && replica->weights_id != need->weights_id)) {
        return false;
    }
    if (need->retired != NULL) {
        return !replica->is_retired &&
               memcmp(replica->cache_salt, need->retired->cache_salt, sizeof(replica->cache_salt)) == 0;
    }
    return !replica->is_retired || need->has_begun ||
           fleet_active(replica->fleet, need->model, need->version, need->within) == 0;
}

static bool is_in_bounds(const struct replica *replica, const struct fleet_need *need)
{
    if (need->first_name != NULL && strcmp(replica->name, need->first_name) < 0) {
        return false;
    }
    return replica->place != need->not_place && (replica->is_near || !need->is_near) &&
           replica_is_within(replica, need->within);
}

bool replica_fits(const struct replica *replica, const struct fleet_need *need)
{
    const bool is_able = replica->state < REPLICA_SERVING || ((need->features & ~replica->features) == 0 &&
                                                              replica->capacity_tokens >= need->capacity_tokens);
    const bool is_too_sick = need->is_sound && (replica_use(replica) != SICKNESS_USE_ALWAYS || replica->checkup.lags);
    return is_able && !is_too_sick && is_in_bounds(replica, need) && has_weights(replica, need);
}

static int by_name(const void *left, const void *right)
{
    return strcmp(*(const char *const *)left, *(const char *const *)right);
}

/* Replicas that restart stay in the third, or a confined key would kill the others one by one. Those of a lost node don't. */
struct fleet_need fleet_confine(const struct fleet *fleet, const struct fleet_need *need)
{
    struct fleet_need confined = *need;
    ARRAY(const char *) names = {0};
    if (!need->is_confined) {
        return confined;
    }
    FLEET_FOR_EACH (replica, fleet, need->model) {
        const bool stays =
            replica_open(replica) || (replica->view_state != PROTO_REPLICA_LOST && replica_may_return(replica));
        if (replica->open_us != 0 && stays && replica_is_within(replica, need->within) && has_weights(replica, need)) {
            *ARRAY_PUSH(&names) = replica->name;
        }
    }
    if (names.count > 1) {
        qsort(names.items, names.count, sizeof(*names.items), by_name);
        confined.first_name = names.items[names.count - MAX_OF(names.count / 3, (size_t)1)];
    }
    ARRAY_FREE(&names);
    return confined;
}

/* ---- the answer */

struct prospect fleet_prospect(const struct fleet *fleet, const struct fleet_need *need)
{
    const struct fleet_need confined = fleet_confine(fleet, need);
    struct prospect prospect = {0};
    enum replica_phase last_resort = PHASE_NONE;
    bool any_loops = false, any_lasts = false;
    FLEET_FOR_EACH (replica, fleet, need->model) {
        if (!replica_fits(replica, &confined)) {
            continue;
        }
        const enum replica_phase phase = phase_of(replica, need);
        enum replica_phase *best = replica_use(replica) == SICKNESS_USE_IF_ALONE ? &last_resort : &prospect.reason;
        *best = MAX_OF(*best, phase);
        prospect.is_placed |= replica->view_state != PROTO_REPLICA_PENDING;
        prospect.has_loading |= phase == PHASE_LOADING;
        if (phases[phase].when == PROSPECT_SOON && phase != PHASE_UNREACHED) {
            prospect.until_us = MAX_OF(prospect.until_us, hope_of(replica).until_us);
        }
        const bool loops = replica->deaths >= CRASH_LOOP_DEATHS || replica->crashes >= CRASH_LOOP_DEATHS;
        any_loops |= loops;
        any_lasts |= !loops && (phase >= PHASE_FULL || phase == PHASE_LOADING);
        if (prospect.reason == PHASE_FREE && any_lasts && !need->wants_loading) {
            break;
        }
    }
    prospect.reason = prospect.reason < PHASE_FULL ? MAX_OF(prospect.reason, last_resort) : prospect.reason;
    prospect.when = phases[prospect.reason].when;
    prospect.is_crash_looping = any_loops && !any_lasts;
    return prospect;
}

struct prospect fleet_prospect_of(const struct fleet *fleet, const char *model, const char *within)
{
    return fleet_prospect(fleet, &(struct fleet_need){.model = model, .within = within, .takes_any_version = true});
}
