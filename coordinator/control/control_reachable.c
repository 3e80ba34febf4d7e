/* coordinator/control/control_reachable.c: see control_reachable.h. Only replicas that are not REACHED have a record. */
#include "coordinator/control/control_reachable.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "coordinator/state/fsm_table.h"

enum {
    VIEW_US = 2000000, /* how long a new replica waits for routers to fetch the view that has it */
    NAMED_MAX = 3
};

struct sighting {
    char name[FSM_NAME_MAX + 1];
    enum control_sight sight;
    uint64_t epoch;
    uint64_t view_index; /* reports on older views don't count; 0: the replica is still loading */
    uint64_t since_us, asked_us;
};

enum testimony { NO_VIEW, NONE_REACHES, ONE_REACHES };

bool control_hears(const struct control *control, const struct control_router *router)
{
    return control->stepped_us < router->heard_us + CONTROL_UNREACHABLE_US;
}

bool control_misses(const struct control_router *router, const struct fsm_replica *replica)
{
    const uint32_t id = health_replica_id(replica->name, replica->epoch);
    return router->unreached_count > 0 &&
           bsearch(&id, router->unreached, router->unreached_count, sizeof(id), array_compare_u32) != NULL;
}

static enum testimony ask_routers(const struct control *control, const struct fsm_replica *replica, uint64_t view_index)
{
    enum testimony best = NO_VIEW;
    for (size_t i = 0; i < control->routers.count && best != ONE_REACHES; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (control_hears(control, router) && router->view_index >= view_index) {
            best = control_misses(router, replica) ? NONE_REACHES : ONE_REACHES;
        }
    }
    return best;
}

static struct sighting *begin(struct control *control, const struct fsm_replica *replica, enum control_sight sight)
{
    struct sighting *seen = fsm_table_put(&control->sightings, replica->name, sizeof(*seen));
    seen->sight = sight;
    seen->epoch = replica->epoch;
    seen->view_index = 0;
    return seen;
}

static void judge_ready(struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                        uint64_t now_us)
{
    struct sighting *seen = fsm_table_find(&control->sightings, replica->name);
    if (seen == NULL && ask_routers(control, replica, replica->epoch) == NONE_REACHES) {
        seen = begin(control, replica, SIGHT_MISSED);
    }
    if (seen == NULL || (seen->sight != SIGHT_AWAITED && now_us < seen->asked_us + CONTROL_LOOK_US)) {
        return;
    }
    if (seen->view_index == 0) {
        seen->view_index = fsm->view_index;
        seen->since_us = now_us;
    }
    seen->asked_us = now_us;
    const enum testimony testimony = ask_routers(control, replica, seen->view_index);
    if (testimony == NONE_REACHES && now_us >= seen->since_us + CONTROL_UNREACHABLE_US) {
        control->placed_index = seen->sight == SIGHT_UNREACHABLE ? control->placed_index : 0;
        seen->sight = SIGHT_UNREACHABLE;
        control_blame_host(control, fsm_replica_node(replica), PLACE_UNREACHABLE);
    } else if (testimony == ONE_REACHES ||
               (testimony == NO_VIEW && seen->sight != SIGHT_UNREACHABLE && now_us >= seen->since_us + VIEW_US)) {
        control->placed_index = 0;
        control_clear_host(control, fsm_replica_node(replica), PLACE_UNREACHABLE);
        control_clear_host(control, fsm_replica_node(replica), PLACE_WAS_UNREACHABLE);
        fsm_table_remove(&control->sightings, replica->name);
    }
}

static bool is_watched(const struct fsm *fsm, const struct fsm_replica *replica)
{
    return (replica->state == PROTO_REPLICA_READY || replica->state == PROTO_REPLICA_PLACED) &&
           !fsm_replica_rests(fsm, replica);
}

void control_step_reachable(struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    const bool has_witnesses = control_has_witnesses(control);
    for (size_t i = control->sightings.count; i-- > 0;) {
        const struct sighting *seen = FSM_AT(control->sightings, sighting, i);
        const struct fsm_replica *replica = fsm_replica(fsm, seen->name);
        if (!has_witnesses || replica == NULL || replica->epoch != seen->epoch || !is_watched(fsm, replica)) {
            fsm_table_remove(&control->sightings, seen->name);
            control->placed_index = 0;
        }
    }
    for (size_t i = 0; has_witnesses && i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (!is_watched(fsm, replica)) {
            continue;
        }
        if (replica->state == PROTO_REPLICA_PLACED) {
            (void)begin(control, replica, SIGHT_AWAITED);
        } else {
            judge_ready(control, fsm, replica, now_us);
        }
    }
}

enum control_sight control_sight_of(const struct control *control, const struct fsm_replica *replica)
{
    const struct sighting *seen =
        replica->state == PROTO_REPLICA_READY ? fsm_table_find(&control->sightings, replica->name) : NULL;
    return seen != NULL ? seen->sight : SIGHT_REACHED;
}

bool control_is_ejected(const struct fsm_replica *replica)
{
    const struct sickness_rule *rule = &sickness_rules[replica->verdict.sickness];
    return rule->use >= SICKNESS_USE_IF_ALONE || rule->grade == SICKNESS_UNREACHED;
}

bool control_is_ready(const struct control *control, const struct fsm_replica *replica)
{
    return replica->state == PROTO_REPLICA_READY && control_sight_of(control, replica) <= SIGHT_MISSED &&
           !control_is_ejected(replica);
}

void control_explain_unreachable(const struct control *control, const struct fsm_replica *replica,
                                 char out[PLACE_REASON_MAX + 1])
{
    struct buf names;
    size_t count = 0;
    buf_init(&names, PLACE_REASON_MAX);
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (control_hears(control, router) && count++ < NAMED_MAX) {
            buf_printf(&names, "%s %s", count > 1 ? "," : "", router->name);
        }
    }
    snprintf(out, PLACE_REASON_MAX + 1, "router%s%.200s%s can't reach %s; check the firewall and --host of %.64s",
             count == 1 ? "" : "s", buf_text(&names), count > NAMED_MAX ? " and others" : "", replica->endpoint,
             fsm_replica_node(replica));
    buf_free(&names);
}

bool control_has_witnesses(const struct control *control)
{
    for (size_t i = 0; i < control->routers.count; i++) {
        if (control_hears(control, FSM_AT(control->routers, control_router, i))) {
            return true;
        }
    }
    return false;
}

bool control_node_serves(const struct control *control, const struct fsm *fsm, const char *node)
{
    const struct fsm_table replicas = fsm_replicas_on(fsm, node);
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(replicas, fsm_replica, i);
        if (replica->state == PROTO_REPLICA_READY && control_sight_of(control, replica) != SIGHT_UNREACHABLE) {
            return true;
        }
    }
    return false;
}
