/* coordinator/control/control_retries.c: finds GPUs and hosts on which starts fail although nothing reports a fault.
 *
 * A replica whose start has failed twice in a row tries other GPUs, if any are free. If it starts there at the first attempt, the
 * GPUs that it has just left are held out. If it fails there too, the model is the likelier cause, and no GPU is blamed. A GPU on
 * which a replica is ready is not held out. The suspects are soft state; only the verdict goes into the log.
 *
 * After failures on two sets of a node's GPUs, on all of them, or on its CPU, the replica tries another node. If it starts
 * there, the host is blamed (control_hosts.c), and none of its GPUs. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/control/control.h"
#include "coordinator/state/fsm_table.h"

enum { STARTS_MAX = 2, MOVES_MAX = 3, TRIAL_MOVES_MAX = 1, SUSPECTS_MAX = 2 * PLACE_STAGES_MAX };

struct control_retry {
    char name[FSM_NAME_MAX + 1]; /* of the replica */
    uint64_t version;
    unsigned places; /* at which it has failed */
    struct place_suspect suspects[SUSPECTS_MAX];
    size_t count, blamed; /* those from `blamed` on are held out if it starts now */
};

static bool is_starting(const struct fsm_replica *replica)
{
    return replica->state == PROTO_REPLICA_PLACED || replica->state == PROTO_REPLICA_FAILED;
}

static uint64_t failed_starts(const struct control *control, const struct fsm_replica *replica, size_t stage)
{
    const bool may_move =
        replica->stages[stage].devices != 0 || (replica->stages_count == 1 && replica->url[0] == '\0');
    const struct control_engine *engine = may_move ? control_engine(control, replica, stage) : NULL;
    return engine != NULL ? engine->failed_starts : 0;
}

/* A bit for each stage that is on suspect GPUs. */
static uint64_t suspect_stages(const struct control_retry *retry, const struct fsm_replica *replica)
{
    uint64_t stages = 0;
    for (size_t i = 0; retry != NULL && i < retry->count; i++) {
        for (size_t stage = 0; stage < replica->stages_count; stage++) {
            stages |= (uint64_t)(retry->suspects[i].devices == replica->stages[stage].devices &&
                                 strcmp(retry->suspects[i].node, replica->stages[stage].node) == 0)
                      << stage;
        }
    }
    return stages;
}

static void note_failure(struct control *control, const struct fsm_replica *replica, size_t stage)
{
    struct control_retry *retry = fsm_table_put(&control->retries, replica->name, sizeof(*retry));
    const uint64_t known = suspect_stages(retry, replica);
    retry->version = replica->version;
    retry->blamed = known == 0 ? retry->count : retry->blamed;
    if (failed_starts(control, replica, stage) >= STARTS_MAX && (known >> stage & 1) == 0 &&
        retry->count < SUSPECTS_MAX) {
        struct place_suspect *suspect = &retry->suspects[retry->count++];
        snprintf(suspect->node, sizeof(suspect->node), "%s", replica->stages[stage].node);
        suspect->devices = replica->stages[stage].devices;
        retry->places += known == 0;
        control->placed_index = 0;
    }
}

/* Those of the node's `devices` on which a replica is ready. */
static uint64_t proven(const struct fsm *fsm, const struct fsm_node *node, uint64_t devices)
{
    uint64_t used = 0;
    for (size_t i = 0; devices != 0 && i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        for (size_t stage = 0; replica->state == PROTO_REPLICA_READY && stage < replica->stages_count; stage++) {
            used |= strcmp(replica->stages[stage].node, node->name) == 0 ? replica->stages[stage].devices : 0;
        }
    }
    return devices & used;
}

static void propose(const struct fsm_node *node, uint64_t devices, enum proto_cordon cordon,
                    struct control_commands *commands)
{
    struct control_command *command = devices != 0 ? control_add_command(commands, PROTO_CMD_GPU_CORDON) : NULL;
    if (command != NULL) {
        command->any.cmd_gpu_cordon = (struct proto_cmd_gpu_cordon){
            .name = bytes_of_text(node->name), .devices = devices, .cordon = cordon, .is_automatic = true};
    }
}

/* Not if the cause is known by now: the driver, one of the GPUs, or other processes on them. */
static void hold_out(const struct fsm *fsm, const struct place_suspect *suspect, struct control_commands *commands)
{
    const struct fsm_node *node = fsm_node(fsm, suspect->node);
    if (node == NULL || node->unfit) {
        return;
    }
    for (size_t i = 0; i < node->devices_count; i++) {
        const struct fsm_device *device = &node->devices[i];
        if ((suspect->devices >> i & 1) != 0 &&
            (device->fault[0] != '\0' || device->foreign_bytes > 0 || device->cordon == PROTO_CORDON_OPERATOR)) {
            return;
        }
    }
    propose(node, suspect->devices & ~proven(fsm, node, suspect->devices), PROTO_CORDON_HELD, commands);
}

static bool points_to_host(const struct fsm *fsm, const struct control_retry *retry,
                           const struct place_suspect *suspect)
{
    const struct fsm_node *node = fsm_node(fsm, suspect->node);
    const size_t devices = (size_t)__builtin_popcountll(suspect->devices);
    size_t failures = 0;
    for (size_t i = 0; i < retry->count; i++) {
        failures += strcmp(retry->suspects[i].node, suspect->node) == 0;
    }
    return failures > 1 || (node != NULL && devices == node->devices_count);
}

void control_step_retries(struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    for (size_t i = control->retries.count; i-- > 0;) {
        const struct control_retry *retry = FSM_AT(control->retries, control_retry, i);
        const struct fsm_replica *replica = fsm_replica(fsm, retry->name);
        const bool is_gone = replica == NULL || replica->version != retry->version || replica->stages_count == 0;
        if (is_gone || replica->state == PROTO_REPLICA_READY) {
            for (size_t j = retry->blamed; !is_gone && j < retry->count; j++) {
                const struct place_suspect *suspect = &retry->suspects[j];
                if (!fsm_replica_is_on(replica, suspect->node) && points_to_host(fsm, retry, suspect)) {
                    control_blame_host(control, suspect->node, PLACE_FAILS_STARTS);
                } else {
                    hold_out(fsm, suspect, commands);
                }
            }
            fsm_table_remove(&control->retries, retry->name);
        }
    }
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        for (size_t stage = 0; is_starting(replica) && stage < replica->stages_count; stage++) {
            if (failed_starts(control, replica, stage) > 0) {
                note_failure(control, replica, stage);
            }
        }
    }
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        uint64_t held = 0;
        for (size_t j = 0; j < node->devices_count; j++) {
            held |= (uint64_t)(node->devices[j].cordon == PROTO_CORDON_HELD) << j;
        }
        propose(node, proven(fsm, node, held), PROTO_CORDON_NONE, commands);
    }
}

struct place_retry control_retry_of(const struct control *control, const struct fsm *fsm,
                                    const struct fsm_replica *replica)
{
    struct place_retry out = {.is_starting = is_starting(replica) && !fsm_replica_rests(fsm, replica)};
    const struct control_retry *retry = out.is_starting ? fsm_table_find(&control->retries, replica->name) : NULL;
    const struct fsm_model *model = retry != NULL ? fsm_replica_model(fsm, replica) : NULL;
    const bool is_suspect = suspect_stages(retry, replica) != 0;
    if (model == NULL || retry->places - is_suspect >= (model->spec->on_trial ? TRIAL_MOVES_MAX : MOVES_MAX)) {
        return out;
    }
    for (size_t stage = 0; stage < replica->stages_count; stage++) {
        out.has_failed = out.has_failed || failed_starts(control, replica, stage) > 0;
    }
    out.is_due = out.has_failed && is_suspect;
    out.suspects = retry->suspects;
    out.suspects_count = retry->count;
    return out;
}
