/* coordinator/control/control_pace.c: what placement puts off: replicas that wait for a node that is held out or for room that
 * is kept for them, and lost ones that wait for their turn.
 * sched/placement/place decides; this file keeps the count of those that are loading, and says when to ask again. */
#include <string.h>

#include "base/check.h"
#include "coordinator/control/control_verdicts.h"
#include "coordinator/state/fsm_table.h"

enum {
    CHAIN_RETURNS_US = 30000000,
    RECOVERIES_MIN = 4,
    NODES_PER_RECOVERY = 10,
    RECOVERY_US_MAX = 300000000 /* one that takes longer, or hangs, keeps nobody waiting */
};

uint64_t control_held_us(const struct control *control, const char *node, uint64_t now_us)
{
    const struct control_node *heard = control_node(control, node);
    return heard != NULL && heard->flaps.held_until_us > now_us ? heard->flaps.held_until_us - now_us : 0;
}

enum place_wait control_wait_of(const struct control *control, const char *replica)
{
    const struct control_wait *found = fsm_table_find(&control->waits, replica);
    return found != NULL ? found->wait : PLACE_WAITS_NOT;
}

const char *control_lack_of(const struct control *control, const char *replica)
{
    const struct control_wait *found = fsm_table_find(&control->waits, replica);
    return found != NULL ? found->lack : "";
}

/* A chain's other stages keep their room meanwhile, and may never notice the loss, so it is not awaited for long. */
bool control_may_return(struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                        uint64_t now_us)
{
    bool may = replica->state == PROTO_REPLICA_LOST && replica->endpoint[0] != '\0' && replica->url[0] == '\0' &&
               replica->retired_index == 0;
    for (size_t i = 0; i < replica->stages_count && may; i++) {
        const char *node = replica->stages[i].node;
        const struct control_engine *engine = control_engine(control, replica, i);
        may = fsm_node(fsm, node) != NULL &&
              (replica->stages_count == 1 || (engine != NULL && engine->state == PROTO_ENGINE_READY &&
                                              now_us < control_node(control, node)->heard_us + CHAIN_RETURNS_US));
    }
    if (may && replica->stages_count > 1) {
        control->place_again_us = MIN_OF(control->place_again_us, now_us + CONTROL_LOOK_US);
    }
    return may;
}

void control_pace_ask(struct control *control, const struct fsm *fsm, uint64_t now_us, struct place_input *input)
{
    for (size_t i = control->recoveries.count; i-- > 0;) {
        const struct control_recovery *recovery = FSM_AT(control->recoveries, control_recovery, i);
        const struct fsm_replica *replica = fsm_replica(fsm, recovery->name);
        if (replica == NULL || replica->state != PROTO_REPLICA_PLACED ||
            now_us >= recovery->since_us + RECOVERY_US_MAX) {
            fsm_table_remove(&control->recoveries, recovery->name);
        }
    }
    input->recoveries = control->recoveries.count;
    input->recoveries_max = MAX_OF(fsm->nodes.count / NODES_PER_RECOVERY, (size_t)RECOVERIES_MIN);
}

/* The first time at which a wait may be over although the state is the same. */
static uint64_t next_chance_us(const struct control *control, uint64_t now_us)
{
    uint64_t first_us = UINT64_MAX;
    for (size_t i = 0; i < control->nodes.count; i++) {
        const uint64_t until_us = FSM_AT(control->nodes, control_node, i)->flaps.held_until_us;
        first_us = until_us > now_us ? MIN_OF(first_us, until_us) : first_us;
    }
    for (size_t i = 0; i < control->recoveries.count; i++) {
        first_us = MIN_OF(first_us, FSM_AT(control->recoveries, control_recovery, i)->since_us + RECOVERY_US_MAX);
    }
    return first_us;
}

void control_pace_note(struct control *control, const struct fsm *fsm, uint64_t now_us, const struct place_input *input,
                       const struct place_action *actions, size_t actions_count)
{
    for (size_t i = 0; i < actions_count; i++) {
        const struct fsm_replica *replica = fsm_replica(fsm, actions[i].replica);
        replica = replica != NULL ? replica : fsm_replica(fsm, actions[i].instead_of);
        if (actions[i].kind == PLACE_PUT && replica != NULL &&
            (replica->state == PROTO_REPLICA_LOST || control_grade_of(replica) != SICKNESS_SOUND)) {
            struct control_recovery *recovery =
                fsm_table_put(&control->recoveries, actions[i].replica, sizeof(*recovery));
            recovery->since_us = now_us;
        }
    }
    fsm_table_free(&control->waits);
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        if (input->waits[i] != PLACE_WAITS_NOT) {
            struct control_wait *wait =
                fsm_table_put(&control->waits, FSM_AT(fsm->replicas, fsm_replica, i)->name, sizeof(*wait));
            wait->wait = input->waits[i];
            memcpy(wait->lack, input->lacks[i], sizeof(wait->lack));
        }
        if (input->waits[i] == PLACE_WAITS_FOR_ROOM) {
            control->place_again_us = MIN_OF(control->place_again_us, now_us + CONTROL_LOOK_US);
        }
    }
    if (control->waits.count > 0) {
        control->place_again_us = MIN_OF(control->place_again_us, next_chance_us(control, now_us));
    }
}
