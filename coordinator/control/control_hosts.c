/* coordinator/control/control_hosts.c: evidence of faults of whole hosts. Placement chooses such a node last, and replaces the
 * replicas that show the fault. The evidence is soft state, and expires. A new leader reads recent crashes from the events. */
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/state/fsm_table.h"

enum { BLAME_US = 1800000000, WITNESSED_US = 5000000, CRASHES = 3, CRASHES_WITHIN_US = 600000000 };

/* Of an engine that had become ready, in one epoch of its replica. */
struct crashes {
    char name[FSM_NAME_MAX + 1];
    uint64_t epoch, exits;
    uint64_t times_us[CRASHES]; /* the latest first */
};

void control_blame_host(struct control *control, const char *name, enum place_fault fault)
{
    struct control_node *node = fsm_table_find(&control->nodes, name);
    if (node != NULL && fault >= node->fault) {
        control->placed_index = fault == node->fault ? control->placed_index : 0;
        node->fault = fault;
        node->fault_us = control->stepped_us;
    }
}

void control_clear_host(struct control *control, const char *name, enum place_fault fault)
{
    struct control_node *node = fsm_table_find(&control->nodes, name);
    if (node != NULL && node->fault == fault) {
        node->fault = PLACE_SOUND;
        control->placed_index = 0;
    }
}

static bool are_many(const struct crashes *crashes)
{
    return crashes != NULL && crashes->times_us[CRASHES - 1] != 0 &&
           crashes->times_us[0] < crashes->times_us[CRASHES - 1] + CRASHES_WITHIN_US;
}

/* A version on trial that keeps crashing on a second host is at fault itself, which clears the first host. */
static void blame_host_or_trial(struct control *control, const struct fsm_replica *replica)
{
    const uint64_t trial = hash_xx64(replica->model, strlen(replica->model), replica->version);
    struct control_node *own = fsm_table_find(&control->nodes, fsm_replica_node(replica));
    for (size_t i = 0; i < control->nodes.count; i++) {
        const struct control_node *other = FSM_AT(control->nodes, control_node, i);
        if (other != own && other->crashed_trial == trial) {
            control_clear_host(control, other->name, PLACE_CRASHES);
            return;
        }
    }
    own->crashed_trial = trial;
    control_blame_host(control, own->name, PLACE_CRASHES);
}

/* How often the replica has lately crashed in its present place, after a start that succeeded. */
static unsigned logged_crashes(const struct fsm *fsm, const struct fsm_replica *replica, uint64_t time_s)
{
    const uint64_t since_s = time_s - MIN_OF(time_s, (uint64_t)CRASHES_WITHIN_US / 1000000);
    unsigned count = 0;
    bool was_ready = true; /* its start may be older than the oldest event */
    for (size_t i = 0; replica->life.last_exit_s >= since_s && i < fsm->events_count; i++) {
        const struct proto_event *event = &fsm->events[i];
        if (bytes_is(event->replica, replica->name)) {
            const bool is_placed = bytes_is(event->kind, "placed"), is_crash = bytes_is(event->kind, "crashed");
            count = is_placed ? 0 : count + (is_crash && was_ready && event->wall_s >= since_s);
            was_ready = bytes_is(event->kind, "started") || (was_ready && !is_placed && !is_crash);
        }
    }
    return count;
}

/* The crashes of a pipeline or an attached server say too little about one host. */
static void count_crashes(struct control *control, const struct fsm *fsm, const struct fsm_replica *replica)
{
    const struct control_engine *engine =
        replica->stages_count == 1 && replica->url[0] == '\0' ? control_engine(control, replica, 0) : NULL;
    const struct fsm_model *model = engine != NULL ? fsm_replica_model(fsm, replica) : NULL;
    if (model == NULL || control->time_s == 0) {
        return;
    }
    struct crashes *crashes = fsm_table_put(&control->crashes, replica->name, sizeof(*crashes));
    if (engine->exits > crashes->exits && engine->failed_starts == 0) {
        const unsigned logged = crashes->epoch == 0 ? logged_crashes(fsm, replica, control->time_s) : 0;
        const unsigned news = MAX_OF(logged + (engine->exits > replica->life.exits), 1U);
        for (size_t i = CRASHES; i-- > 0;) {
            crashes->times_us[i] = i >= news ? crashes->times_us[i - news] : control->stepped_us;
        }
        if (are_many(crashes) && model->spec->on_trial) {
            blame_host_or_trial(control, replica);
        } else if (are_many(crashes)) {
            control_blame_host(control, fsm_replica_node(replica), PLACE_CRASHES);
        }
        control->placed_index = 0;
    }
    crashes->epoch = replica->epoch;
    crashes->exits = engine->exits;
}

/* Whether a substitute is starting for a replica that kept crashing there. Requests that were blamed on the node wait for it. */
static bool is_being_left(const struct control *control, const struct fsm *fsm, const char *node)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *substitute = FSM_AT(fsm->replicas, fsm_replica, i);
        const struct fsm_replica *old =
            substitute->instead_of[0] != '\0' ? fsm_replica(fsm, substitute->instead_of) : NULL;
        if (old != NULL && fsm_replica_is_on(old, node) && control_keeps_crashing(control, old)) {
            return true;
        }
    }
    return false;
}

void control_step_hosts(struct control *control, const struct fsm *fsm)
{
    for (size_t i = 0; i < control->nodes.count; i++) {
        struct control_node *node = FSM_AT(control->nodes, control_node, i);
        if (node->fault == PLACE_UNREACHABLE && control->stepped_us >= node->fault_us + WITNESSED_US) {
            node->fault = PLACE_WAS_UNREACHABLE; /* no replica is left there that would show a repair */
            control->placed_index = 0;
        }
        if (node->fault != PLACE_SOUND &&
            (control->stepped_us >= node->fault_us + BLAME_US ||
             (node->begun_us > node->fault_us && !is_being_left(control, fsm, node->name)))) {
            control_clear_host(control, node->name, node->fault);
        }
    }
    for (size_t i = control->crashes.count; i-- > 0;) {
        const struct crashes *crashes = FSM_AT(control->crashes, crashes, i);
        const struct fsm_replica *replica = fsm_replica(fsm, crashes->name);
        if (replica == NULL || replica->epoch != crashes->epoch) {
            fsm_table_remove(&control->crashes, crashes->name);
        }
    }
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (replica->life.exits > 0) {
            count_crashes(control, fsm, replica);
        }
    }
}

bool control_keeps_crashing(const struct control *control, const struct fsm_replica *replica)
{
    const struct crashes *crashes = fsm_table_find(&control->crashes, replica->name);
    const struct control_node *node = are_many(crashes) ? control_node(control, fsm_replica_node(replica)) : NULL;
    return node != NULL && node->fault >= PLACE_CRASHES && control->stepped_us < crashes->times_us[0] + BLAME_US;
}
