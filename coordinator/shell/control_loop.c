/* coordinator/shell/control_loop.c: drives the leader's control loop: gives it the applied state and the time, and
 * proposes the commands that it answers. */
#include <stdlib.h>

#include "base/log.h"
#include "coordinator/control/members/cluster_time.h"
#include "coordinator/control/upkeep.h"
#include "coordinator/shell/shell.h"
#include "proto/levels.h"

enum { COMMAND_BYTES_MAX = 64 << 10, EXPIRED_KEYS_MAX = 64, SEEDS_MAX = 64 /* of one step */ };

static uint64_t next_incarnation(uint64_t before)
{
    uint32_t drawn;
    crypto_random(&drawn, sizeof(drawn));
    return upkeep_next_incarnation(before, drawn);
}

static bool propose_because(struct shell *shell, enum proto_opcode opcode, const void *command, const char *why)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, COMMAND_BYTES_MAX);
    enum status status = proto_encode(&frame, opcode, command, &error);
    if (status == STATUS_OK) {
        status = shell_propose_because(shell, buf_bytes(&frame), why);
    }
    if (status != STATUS_OK) {
        LOG_W("control", "command_not_proposed", "opcode=%s status=%s", proto_opcode_name(opcode), status_name(status));
    }
    buf_free(&frame);
    return status == STATUS_OK;
}

static bool propose_command(struct shell *shell, enum proto_opcode opcode, const void *command)
{
    return propose_because(shell, opcode, command, NULL);
}

static int compare_coordinators(const void *a, const void *b)
{
    const uint64_t one = ((const struct proto_view_coordinator *)a)->raft_id,
                   other = ((const struct proto_view_coordinator *)b)->raft_id;
    return (one > other) - (one < other);
}

/* The first command of a cluster names its coordinators, in the order that users see whoever leads; so does the first one
 * after its state was restored. */
static void propose_cluster(struct shell *shell)
{
    struct proto_view_coordinator coordinators[REPLOG_MEMBERS_MAX];
    struct proto_cmd_cluster command = {.incarnation = 1, .coordinators = coordinators};
    if (shell_is_nameless(shell)) {
        command.incarnation = next_incarnation(shell->fsm.incarnation);
        command.hour = shell_time_s(shell) / 3600;
        if (command.hour == 0) {
            return; /* until a majority has told the time */
        }
    }
    for (size_t i = 0; i < shell->peers_count; i++) {
        const struct member *member = shell->peers[i]->member;
        coordinators[command.coordinators_count++] =
            (struct proto_view_coordinator){.name = bytes_of_text(member->name),
                                            .endpoint = bytes_of_text(member->endpoint),
                                            .key = bytes_of_text(member->key_text),
                                            .raft_id = member->raft_id};
    }
    qsort(coordinators, command.coordinators_count, sizeof(coordinators[0]), compare_coordinators);
    if (propose_command(shell, PROTO_CMD_CLUSTER, &command)) {
        LOG_I("control", "cluster_named", "coordinators=%zu", command.coordinators_count);
    }
}

/* True: it is about a model that rests or a node that sleeps. */
static bool log_idle(const struct control_command *command)
{
    static const char *const rests[] = {"awake", "resting", "waking"}, *const sleeps[] = {"", "asleep", "waking",
                                                                                          "stuck"};
    const struct proto_cmd_model_rest *rest = &command->any.cmd_model_rest;
    const struct proto_cmd_node_sleep *sleep = &command->any.cmd_node_sleep;
    if (command->opcode == PROTO_CMD_MODEL_REST) {
        LOG_I("control", "proposed", "command=cmd_model_rest model=%s state=%s gave_way_to=%s",
              (const char *)rest->name.data, rests[rest->rest],
              log_quoted(rest->gave_way_to.length > 0 ? (const char *)rest->gave_way_to.data : ""));
    } else if (command->opcode == PROTO_CMD_NODE_SLEEP) {
        log_event(sleep->sleep == PROTO_SLEEP_STUCK ? LOG_ERROR : LOG_INFO, "control", "proposed",
                  "command=cmd_node_sleep node=%s state=%s", (const char *)sleep->name.data, sleeps[sleep->sleep]);
    }
    return command->opcode == PROTO_CMD_MODEL_REST || command->opcode == PROTO_CMD_NODE_SLEEP;
}

static void log_command(const struct control_command *command)
{
    const char *name = proto_opcode_name(command->opcode);
    switch ((int)command->opcode) {
    case PROTO_CMD_NODE: {
        const struct proto_view_node *node = &command->any.cmd_node.node;
        LOG_I("control", "proposed", "command=%s node=%s state=%llu", name, (const char *)node->name.data,
              (unsigned long long)node->state);
        break;
    }
    case PROTO_CMD_PLACE:
        LOG_I("control", "proposed", "command=%s replica=%s node=%s reason=%s", name,
              (const char *)command->any.cmd_place.replica.data, (const char *)command->any.cmd_place.node.data,
              log_quoted((const char *)command->any.cmd_place.reason.data));
        break;
    case PROTO_CMD_REPLICA_LEAVE:
        LOG_I("control", "proposed", "command=%s replica=%s", name,
              (const char *)command->any.cmd_replica_leave.replica.data);
        break;
    case PROTO_CMD_REPLICA_RETIRE:
        LOG_I("control", "proposed", "command=%s replica=%s", name,
              (const char *)command->any.cmd_replica_retire.replica.data);
        break;
    case PROTO_CMD_MODEL_PROMOTE:
        LOG_I("control", "proposed", "command=%s model=%s version=%llu", name,
              (const char *)command->any.cmd_model_promote.name.data,
              (unsigned long long)command->any.cmd_model_promote.version);
        break;
    case PROTO_CMD_MODEL_WITHDRAW:
        LOG_W("control", "proposed", "command=%s model=%s version=%llu reason=%s", name,
              (const char *)command->any.cmd_model_withdraw.name.data,
              (unsigned long long)command->any.cmd_model_withdraw.version,
              log_quoted((const char *)command->any.cmd_model_withdraw.reason.data));
        break;
    case PROTO_CMD_ROLLOUT_STEP:
        LOG_I("control", "proposed", "command=%s model=%s event=%llu detail=%s", name,
              (const char *)command->any.cmd_rollout_step.model.data,
              (unsigned long long)command->any.cmd_rollout_step.event, log_quoted(command->result.detail));
        break;
    case PROTO_CMD_MODEL_SCALE: {
        const struct proto_cmd_model_scale *step = &command->any.cmd_model_scale;
        log_event(step->reason.length > 0 ? LOG_INFO : LOG_DEBUG, "control", "scaled",
                  "model=%s replicas=%llu headroom=%.2f start_ms=%llu reason=%s", (const char *)step->name.data,
                  (unsigned long long)step->replicas, (double)step->headroom_permille / 1000,
                  (unsigned long long)step->start_ms, log_quoted((const char *)step->reason.data));
        break;
    }
    case PROTO_CMD_MODEL_DEMOTE:
        LOG_W("control", "proposed", "command=%s model=%s reason=%s", name,
              (const char *)command->any.cmd_model_demote.name.data,
              log_quoted((const char *)command->any.cmd_model_demote.reason.data));
        break;
    case PROTO_CMD_UNPLACE:
        LOG_I("control", "proposed", "command=%s replica=%s", name,
              (const char *)command->any.cmd_unplace.replica.data);
        break;
    case PROTO_CMD_MODEL_MEMORY:
        LOG_I("control", "proposed", "command=%s model=%s bytes=%llu", name,
              (const char *)command->any.cmd_model_memory.name.data,
              (unsigned long long)command->any.cmd_model_memory.memory_bytes);
        break;
    case PROTO_CMD_REPLICA_STATE:
        LOG_I("control", "proposed", "command=%s replica=%s state=%llu reason=%s", name,
              (const char *)command->any.cmd_replica_state.replica.data,
              (unsigned long long)command->any.cmd_replica_state.state,
              log_quoted((const char *)command->any.cmd_replica_state.reason.data));
        break;
    default:
        break;
    }
}

/* Members that only our file has: the log takes them over, and every coordinator hears them. */
static void propose_members(struct shell *shell)
{
    size_t proposed = 0;
    for (size_t i = 0; i < shell->roster.count && proposed < SEEDS_MAX; i++) {
        const struct roster_member *member = &shell->roster.list[i];
        if (!member->is_logged) {
            struct proto_cmd_member_put command = {.member = roster_told(member)};
            command.member.from_file = true;
            LOG_I("control", "member_of_file", "role=%s name=%s", fsm_role_name(member->role),
                  log_quoted(member->name));
            propose_command(shell, PROTO_CMD_MEMBER_PUT, &command);
            proposed++;
        }
    }
}

static void settle_rotation(struct shell *shell)
{
    const struct roster_member *former =
        roster_settled(&shell->roster, shell->control.leading_since_us, loop_now_us(&shell->loop));
    if (former != NULL) {
        const struct proto_cmd_member_settle command = {.key = bytes_of(former->key, sizeof(former->key))};
        LOG_I("control", "member_rotated", "role=%s name=%s", fsm_role_name(former->role), log_quoted(former->name));
        propose_command(shell, PROTO_CMD_MEMBER_SETTLE, &command);
    }
}

static void expire_member(struct shell *shell)
{
    const struct fsm *fsm = &shell->fsm;
    const struct roster_member *member =
        roster_expired(&shell->roster, fsm, shell->control.leading_since_us, loop_now_us(&shell->loop));
    if (member == NULL) {
        return;
    }
    LOG_I("control", "member_expired", "role=%s name=%s", fsm_role_name(member->role), log_quoted(member->name));
    for (size_t i = 0; member->role == PROTO_MEMBER_ROUTER && i < fsm->ledgers.count; i++) {
        const struct fsm_ledger *ledger = FSM_AT(fsm->ledgers, fsm_ledger, i);
        if (strcmp(ledger->router, member->name) == 0 && fsm_ledger_holds(fsm, ledger)) {
            LOG_W("control", "leases_held", "router=%s detail=\"it is gone: `shoal budget release %s` frees them\"",
                  log_quoted(member->name), ledger->name);
        }
    }
    const struct proto_cmd_member_expire command = {.key = bytes_of(member->key, sizeof(member->key)),
                                                    .has_left = member->is_leaving};
    propose_command(shell, PROTO_CMD_MEMBER_EXPIRE, &command);
}

void shell_hear_incarnation(struct shell *shell, uint64_t incarnation)
{
    if (shell->leading && upkeep_is_outranked(&shell->fsm, incarnation)) {
        shell->outranked_by = MAX_OF(shell->outranked_by, incarnation);
    }
}

static void rise_above(struct shell *shell)
{
    if (upkeep_is_outranked(&shell->fsm, shell->outranked_by)) {
        const struct proto_cmd_incarnation command = {.incarnation = next_incarnation(shell->outranked_by)};
        LOG_W("control", "incarnation_rises", "from=%llu to=%llu detail=\"a member still follows an earlier restore\"",
              (unsigned long long)shell->fsm.incarnation, (unsigned long long)command.incarnation);
        propose_command(shell, PROTO_CMD_INCARNATION, &command);
    }
}

/* Keys expire at whole seconds, so one look that finds none is enough for a second. */
static void remove_expired_keys(struct shell *shell)
{
    const struct fsm_key *keys[EXPIRED_KEYS_MAX];
    const uint64_t time_s = shell->control.time_s;
    if (time_s == shell->unexpired_s) {
        return;
    }
    const uint64_t from_s = upkeep_expiry_from_s(&shell->clock, time_s, loop_now_us(&shell->loop));
    const size_t count = upkeep_expired_keys(&shell->fsm, from_s, time_s, keys, COUNT_OF(keys));
    shell->unexpired_s = count == 0 ? time_s : 0;
    for (size_t i = 0; i < count; i++) {
        const struct proto_cmd_key_remove command = {.hash = bytes_of(keys[i]->hash, sizeof(keys[i]->hash)),
                                                     .expires_s = keys[i]->expires_s};
        LOG_I("control", "key_expired", "key=%s tenant=%s", keys[i]->id, log_quoted(keys[i]->tenant));
        propose_command(shell, PROTO_CMD_KEY_REMOVE, &command);
    }
}

static void tell_lost_quorum(struct shell *shell)
{
    const uint64_t election_s = 4 + 4 * (uint64_t)shell->options.election_ms / 1000; /* at the most */
    if (shell->quorum_lost_s > election_s) {
        propose_command(shell, PROTO_CMD_QUORUM_BACK, &(struct proto_cmd_quorum_back){shell->quorum_lost_s});
    }
    shell->quorum_lost_s = 0;
}

static void raise_level(struct shell *shell)
{
    struct upkeep_obstacle obstacle;
    const struct fsm *fsm = &shell->fsm;
    const unsigned level =
        upkeep_level(fsm, &shell->control, &shell->reports, &shell->roster, loop_now_us(&shell->loop), &obstacle);
    if (level > fsm->level) {
        const struct proto_cmd_level command = {.level = level, .version = bytes_of_text(proto_level_version(level))};
        LOG_I("control", "level_rises", "from=%u to=%u", fsm->level, level);
        propose_command(shell, PROTO_CMD_LEVEL, &command);
    }
}

/* What the log itself needs: a higher format level, keys that expire, the hour, members. */
static void step_upkeep(struct shell *shell)
{
    const struct fsm *fsm = &shell->fsm;
    raise_level(shell);
    remove_expired_keys(shell);
    const struct proto_cmd_hour hour = {.hour = upkeep_hour(fsm, shell->control.time_s)};
    if (hour.hour != 0) {
        propose_command(shell, PROTO_CMD_HOUR, &hour);
    }
    if (shell->control.time_s != 0) {
        tell_lost_quorum(shell);
    }
    rise_above(shell);
    propose_members(shell);
    shell_log_claims(shell);
    settle_rotation(shell);
    expire_member(shell);
}

/* Steps the control loop from applied state: never while proposals are under way that it must see first. */
void shell_control_step(struct shell *shell)
{
    if (!shell->leading || shell->control_awaits > 0) {
        return;
    }
    if (shell->fsm.coordinators_count == 0) {
        propose_cluster(shell);
        return;
    }
    if (shell->fsm.level < PROTO_LEVEL_FLOOR) {
        raise_level(shell);
        return;
    }
    shell_follow_members(shell); /* nobody that was removed is proposed again */
    bool was_frozen = shell->control.frozen;
    struct control_commands commands;
    shell->control.time_s = cluster_time_confirmed_s(&shell->reports, &shell->roster, shell->fsm.hour,
                                                     shell->control.leading_since_us, loop_now_us(&shell->loop));
    control_step(&shell->control, &shell->fsm, loop_now_us(&shell->loop), &commands);
    if (shell->control.frozen != was_frozen) {
        log_event(was_frozen ? LOG_INFO : LOG_ERROR, "control", was_frozen ? "placement_goes_on" : "placement_frozen",
                  "silent=%zu", shell->control.silent);
    }
    for (size_t i = 0; i < commands.count; i++) {
        uint8_t secret[32];
        if (commands.list[i].opcode == PROTO_CMD_PLACE) { /* the core draws nothing */
            crypto_random(secret, sizeof(secret));
            commands.list[i].any.cmd_place.secret = bytes_of(secret, sizeof(secret));
        }
        if (propose_because(shell, commands.list[i].opcode, &commands.list[i].any, commands.list[i].why) &&
            !log_idle(&commands.list[i])) {
            log_command(&commands.list[i]);
        }
    }
    control_commands_free(&commands);
    step_upkeep(shell);
}
