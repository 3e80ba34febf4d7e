/* coordinator/control/control_chains.c: restarts failed pipelines (chains), and moves replicas whose nodes have no room
 * for them. Both use exponential backoff. */
#include "base/check.h"
#include "coordinator/control/control.h"
#include "coordinator/state/fsm_table.h"

enum { CHAIN_BACKOFF_FIRST_US = 250000, CHAIN_BACKOFF_MAX_US = 30000000, CHAIN_SETTLED_US = 3000000 };

bool control_nodes_are_there(const struct fsm *fsm, const struct fsm_replica *replica)
{
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        if (node == NULL || node->state == PROTO_NODE_DOWN) {
            return false;
        }
    }
    return replica->stages_count > 0;
}

/* Records when the pipeline became ready or failed. True: it has failed, and its backoff is over. */
static bool chain_is_due(struct control_chain *chain, const struct fsm_replica *replica, uint64_t now_us)
{
    if (chain->epoch != replica->epoch) { /* a new epoch; earlier failures still count */
        chain->epoch = replica->epoch;
        chain->ready_us = chain->retry_us = 0;
    }
    if (replica->state == PROTO_REPLICA_READY && chain->ready_us == 0) {
        chain->ready_us = now_us;
    }
    if (replica->state != PROTO_REPLICA_FAILED) {
        return false;
    }
    if (chain->retry_us == 0) {
        bool lived = chain->ready_us != 0 && now_us - chain->ready_us >= CHAIN_SETTLED_US;
        chain->failures = lived ? 1 : chain->failures + 1;
        uint64_t wait_us = CHAIN_BACKOFF_FIRST_US;
        for (unsigned i = 1; i < chain->failures && wait_us < CHAIN_BACKOFF_MAX_US; i++) {
            wait_us *= 2;
        }
        chain->retry_us = now_us + MIN_OF(wait_us, (uint64_t)CHAIN_BACKOFF_MAX_US);
    }
    return now_us >= chain->retry_us;
}

/* Whether the replica must move: an agent lacks the memory for a stage, or lacks files that another node may have. */
static bool has_to_go(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica)
{
    bool lacks_files = false;
    for (size_t i = 0; replica->state == PROTO_REPLICA_FAILED && i < replica->stages_count; i++) {
        const struct control_engine *engine = control_engine(control, replica, i);
        if (engine != NULL && engine->lacks_room) {
            return true;
        }
        lacks_files = lacks_files || (engine != NULL && engine->lacks_files);
    }
    return lacks_files && control_files_are_elsewhere(control, fsm, replica);
}

static void restart_chain(const struct fsm_replica *replica, struct control_commands *commands)
{
    struct control_command *command = control_add_command(commands, PROTO_CMD_PLACE);
    if (command == NULL) {
        return;
    }
    for (size_t stage = 0; stage < replica->stages_count; stage++) {
        command->stages[stage].node = bytes_of_text(replica->stages[stage].node);
        command->stages[stage].devices = replica->stages[stage].devices;
    }
    command->any.cmd_place = (struct proto_cmd_place){
        .replica = bytes_of_text(replica->name),
        .model = bytes_of_text(replica->model),
        .node = command->stages[0].node,
        .reason = bytes_of_text(replica->reason),
        .expected_epoch = replica->epoch,
        .version = replica->version,
        .stages = command->stages,
        .stages_count = replica->stages_count,
    };
}

/* Chains that failed start again where they are, all stages together, in a new epoch. Replicas without room move. */
void control_step_chains(struct control *control, const struct fsm *fsm, uint64_t now_us,
                         struct control_commands *commands, struct control_restless *restless)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (replica->leaving || fsm_replica_rests(fsm, replica)) {
            continue;
        }
        const bool goes = has_to_go(control, fsm, replica);
        restless->any_waits = restless->any_waits || goes;
        if (replica->stages_count < 2 && !goes) {
            continue; /* its agent starts it again, in the same epoch */
        }
        struct control_chain *chain = fsm_table_put(&control->chains, replica->name, sizeof(*chain));
        if (!chain_is_due(chain, replica, now_us) || !control_nodes_are_there(fsm, replica)) {
            continue;
        }
        if (goes) {
            restless->moves[i] = restless->any_moves = true;
        } else {
            restart_chain(replica, commands);
        }
    }
    for (size_t i = control->chains.count; i-- > 0;) {
        const struct control_chain *chain = FSM_AT(control->chains, control_chain, i);
        const struct fsm_replica *replica = fsm_replica(fsm, chain->name);
        if (replica == NULL || (replica->stages_count == 1 && replica->state == PROTO_REPLICA_READY)) {
            fsm_table_remove(&control->chains, chain->name);
        }
    }
}
