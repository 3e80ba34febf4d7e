/* coordinator/control/control_exits.c: engines that ended without being told to.
 *
 * Agents count them for each epoch, and the log follows that count. So a crash counts once, even if the engine is back before the
 * next heartbeat, or nobody leads meanwhile. The stages of a chain end together: that is one exit, for the replica's reason. */
#include "coordinator/control/control.h"
#include "proto/audit.h"

/* Sets exits and reason. False: the log has them. */
static bool find_news(const struct control *control, const struct fsm_replica *replica,
                      struct proto_cmd_replica_exit *out)
{
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct control_engine *engine = control_engine(control, replica, i);
        if (engine != NULL && replica->stages_count == 1) {
            out->exits = engine->exits;
            out->reason = bytes_of_text(engine->last_exit);
            return engine->exits != replica->life.exits;
        }
        if (engine != NULL && engine->exits > 0 && replica->state == PROTO_REPLICA_FAILED) {
            out->exits = 1;
            out->reason = bytes_of_text(replica->reason); /* the stage that was first may report last */
            return replica->life.exits == 0 ||
                   !bytes_is(audit_cut(out->reason, FSM_LAST_EXIT_MAX), replica->life.last_exit);
        }
    }
    return false;
}

void control_step_exits(const struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    for (size_t i = 0; control->time_s != 0 && i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        struct proto_cmd_replica_exit news = {
            .replica = bytes_of_text(replica->name), .epoch = replica->epoch, .wall_s = control->time_s};
        struct control_command *command = NULL;
        if (!replica->leaving && find_news(control, replica, &news) &&
            (command = control_add_command(commands, PROTO_CMD_REPLICA_EXIT)) != NULL) {
            command->any.cmd_replica_exit = news;
        }
    }
}
