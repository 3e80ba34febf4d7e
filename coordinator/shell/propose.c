/* coordinator/shell/propose.c: commands on their way through the log, and who hears what came of them.
 *
 * Every command is decoded before it is proposed, and none is proposed that the log's format level does not have. An
 * operator's command goes into a cmd_once, so that the log takes it once, whoever leads when it is asked
 * for again. Each command that the audit log records carries its note (coordinator/notes.h), and
 * so a command that the leader refuses goes through the log, too. Commands carry their events (coordinator/events.h). */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "coordinator/control/upkeep.h"
#include "coordinator/events.h"
#include "coordinator/notes.h"
#include "coordinator/shell/shell.h"
#include "coordinator/state/fsm_table.h"
#include "proto/audit.h"
#include "proto/levels.h"

enum { ONCE_BYTES_MAX = 1 << 20, COMMAND_ARENA_BYTES = 1 << 20 };
enum { WRAPPER_BYTES_MAX = 4096 /* with its note */, CLOCK_LAG_S = 2 };

static void send_outcome(struct shell *shell, const struct shell_pending *asked, enum status status, const char *detail,
                         uint64_t index)
{
    struct proto_outcome outcome = {.client = asked->client,
                                    .sequence = asked->sequence,
                                    .status = bytes_of_text(status_name(status)),
                                    .detail = bytes_of_text(detail),
                                    .index = index};
    shell_send(shell, asked->channel, PROTO_OUTCOME, &outcome);
}

static void proposed(struct replog_propose *propose, enum status status, uint64_t index)
{
    struct shell_pending *pending = CONTAINER_OF(propose, struct shell_pending, propose);
    struct shell *shell = pending->shell;
    const char *detail = status == STATUS_OK ? ""
                         : status == STATUS_UNREACHABLE
                             ? "leadership was lost: the change may or may not have been applied; try again"
                             : "not applied, ask the leader";
    if (status == STATUS_OK) {
        const struct shell_outcome *applied = &shell->outcomes[index % SHELL_OUTCOMES];
        CHECK(applied->index == index);
        status = applied->outcome.status;
        detail = applied->outcome.detail;
        index = applied->outcome.index;
        shell_follow_coordinators(shell);
        shell_follow_members(shell); /* whoever is removed is refused before anybody hears that it is done */
    }
    shell->control_awaits -= pending->own || pending->removes_node;
    if (pending->own) {
        if (status != STATUS_OK) {
            LOG_D("control", "command_without_effect", "status=%s index=%llu detail=%s", status_name(status),
                  (unsigned long long)index, log_quoted(detail));
        }
    } else if (pending->is_usage) {
        if (status != STATUS_OK && status != STATUS_EXISTS) {
            LOG_W("shell", "usage_not_counted", "batch=%llu status=%s detail=%s", (unsigned long long)pending->sequence,
                  status_name(status), log_quoted(detail));
        }
        shell_tell_taken(shell, pending->channel, bytes_of(pending->ledger, sizeof(pending->ledger)));
    } else if (pending->is_purses) {
        shell_purses_done(shell, status, detail);
    } else if (pending->is_join) {
        shell_tell_joined(shell, pending->channel, pending->client, status, detail);
    } else if (pending->is_seat) {
        shell_tell_seat(shell, pending->channel, pending->client, status, detail);
    } else if (!pending->is_silent) {
        send_outcome(shell, pending, status, detail, index);
    }
    pending->used = false;
}

static enum status propose(struct shell *shell, struct bytes command, const struct shell_pending *asked)
{
    struct shell_pending *pending = NULL;
    for (size_t i = 0; i < SHELL_PENDING_MAX && pending == NULL; i++) {
        if (!shell->pending[i].used) {
            pending = &shell->pending[i];
        }
    }
    if (pending == NULL) {
        return STATUS_FULL;
    }
    *pending = *asked;
    pending->propose.done = proposed;
    pending->shell = shell;
    pending->used = true;
    enum status status = replog_propose(shell->replog, &pending->propose, command);
    if (status != STATUS_OK) {
        pending->used = false;
    } else if (pending->own || pending->removes_node) {
        shell->control_awaits++;
    }
    return status;
}

/* What the command is, and the format level that it needs; 0 if the log has the highest anyway. */
static enum status look_at(const struct shell *shell, struct bytes command, enum proto_opcode *opcode, unsigned *level,
                           struct error *error)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, COMMAND_ARENA_BYTES);
    const enum status status = proto_decode(command, &arena, &message, error);
    if (status == STATUS_OK) {
        *opcode = message.opcode;
        *level = shell->fsm.level < PROTO_LEVEL ? proto_level_of(&message) : 0;
    }
    arena_free(&arena);
    return status;
}

/* What can't be decoded gets a note without an action. */
static void open_note(const struct shell *shell, struct bytes command, struct note *note)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, COMMAND_ARENA_BYTES);
    if (proto_decode(command, &arena, &message, NULL) != STATUS_OK) {
        message.opcode = PROTO_PROPOSE;
    }
    note_open(note, &shell->fsm, &message);
    arena_free(&arena);
}

/* The majority's time lags by up to a second, so ours matches the logs better, unless it is wrong. */
static void open_events(struct shell *shell, const char *who, const char *why, struct bytes command,
                        struct events *events)
{
    const uint64_t agreed_s = shell_time_s(shell), own_s = clock_wall_us() / 1000000;
    *events = (struct events){.fsm = &shell->fsm,
                              .control = &shell->control,
                              .who = who,
                              .why = why,
                              .wall_s = agreed_s == 0 || own_s - agreed_s <= CLOCK_LAG_S ? own_s : agreed_s,
                              .room_bytes =
                                  ONCE_BYTES_MAX - MIN_OF(command.length + WRAPPER_BYTES_MAX, (size_t)ONCE_BYTES_MAX)};
    events_open(events, command);
}

static enum status propose_wrapped(struct shell *shell, enum proto_opcode opcode, const void *wrapper,
                                   const struct shell_pending *pending)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, ONCE_BYTES_MAX);
    enum status status = proto_encode(&frame, opcode, wrapper, &error);
    if (status == STATUS_OK) {
        status = propose(shell, buf_bytes(&frame), pending);
    }
    buf_free(&frame);
    return status;
}

/* Under the leader's name, if the audit log records such commands or it has events. */
static enum status propose_as_leader(struct shell *shell, struct bytes command, const char *why,
                                     const struct shell_pending *pending)
{
    struct note note;
    struct events events;
    open_note(shell, command, &note);
    open_events(shell, NULL, why, command, &events);
    const struct proto_cmd_leader wrapper = {.who = bytes_of_text(shell->self->name),
                                             .wall_s = shell_time_s(shell),
                                             .command = command,
                                             .note = note_told(&note),
                                             .events = events.items,
                                             .events_count = events.count};
    const enum status status = note.action[0] != '\0' || events.count > 0
                                   ? propose_wrapped(shell, PROTO_CMD_LEADER, &wrapper, pending)
                                   : propose(shell, command, pending);
    events_close(&events);
    note_close(&note);
    return status;
}

enum status shell_propose_own(struct shell *shell, struct bytes command)
{
    return shell_propose_because(shell, command, NULL);
}

enum status shell_propose_because(struct shell *shell, struct bytes command, const char *why)
{
    enum proto_opcode opcode;
    unsigned level;
    struct error error;
    enum status status = look_at(shell, command, &opcode, &level, &error);
    const struct shell_pending pending = {.own = true};
    if (status != STATUS_OK) {
        return status;
    }
    if (shell->fsm.level < PROTO_LEVEL_FLOOR) { /* without a wrapper, which such a log may not have */
        const bool opens = opcode == PROTO_CMD_CLUSTER || opcode == PROTO_CMD_LEVEL;
        return opens ? propose(shell, command, &pending) : STATUS_UNSUPPORTED;
    }
    if (level > shell->fsm.level && opcode != PROTO_CMD_LEVEL) {
        return STATUS_UNSUPPORTED;
    }
    return propose_as_leader(shell, command, why, &pending);
}

/* ---- operators --------------------------------------------------------------------------------------------------- */

/* Whether the log's level has what the command needs. In the first moments of a leader, or of a voter, whose clock is not known
 * yet, the operator is told to ask again. */
static enum status check_level(struct shell *shell, unsigned level, struct error *error)
{
    if (shell_lacks_time(shell)) {
        return error_set(error, STATUS_UNREACHABLE,
                         "the coordinators have not agreed on the time yet: try again in a moment");
    }
    if (shell->fsm.level >= level) {
        return STATUS_OK;
    }
    struct upkeep_obstacle obstacle;
    const uint64_t now_us = loop_now_us(&shell->loop);
    const unsigned next =
        upkeep_level(&shell->fsm, &shell->control, &shell->reports, &shell->roster, now_us, &obstacle);
    if (obstacle.may_pass || next > shell->fsm.level) {
        return error_set(error, STATUS_UNREACHABLE, "the leader was just elected: try again in a moment");
    }
    return error_set(error, STATUS_UNSUPPORTED, "this needs format level %u, but the cluster has %u: %s", level,
                     shell->fsm.level, obstacle.text);
}

/* settled: NULL, or the outcome that the leader has found itself, which the log only records. */
static enum status propose_once(struct shell *shell, const char *who, const struct proto_propose *asked,
                                const struct note *note, const struct fsm_outcome *settled,
                                const struct shell_pending *pending)
{
    struct proto_cmd_once command = {.client = asked->client,
                                     .sequence = asked->sequence,
                                     .seen_index = asked->seen_index != 0 ? asked->seen_index : shell->fsm.index,
                                     .who = bytes_of_text(who),
                                     .wall_s = shell_time_s(shell),
                                     .command = settled == NULL ? asked->command : (struct bytes){0},
                                     .note = note_told(note),
                                     .person = asked->person,
                                     .person_name = asked->person_name};
    if (settled != NULL) {
        command.note.status = bytes_of_text(status_name(settled->status));
        command.note.reason = audit_cut(bytes_of_text(settled->detail), AUDIT_REASON_MAX);
    }
    struct events events;
    open_events(shell, who, NULL, command.command, &events);
    command.events = events.items;
    command.events_count = events.count;
    const enum status status = propose_wrapped(shell, PROTO_CMD_ONCE, &command, pending);
    events_close(&events);
    return status;
}

/* The same command that is under way already: its outcome goes to whoever asked last. */
static bool is_under_way(struct shell *shell, const struct shell_pending *asked)
{
    for (size_t i = 0; i < SHELL_PENDING_MAX; i++) {
        struct shell_pending *pending = &shell->pending[i];
        if (pending->used && !pending->own && !pending->is_silent && !pending->is_purses &&
            pending->is_usage == asked->is_usage && pending->client == asked->client &&
            pending->sequence == asked->sequence &&
            memcmp(pending->ledger, asked->ledger, sizeof(asked->ledger)) == 0) {
            pending->channel = asked->channel;
            return true;
        }
    }
    return false;
}

/* What the leader knows and the log does not: whether what a node has can go elsewhere, and whether the node is there. A
 * repetition of a drain that has begun passes. */
static enum status check_node(struct shell *shell, const char *who, struct bytes command, struct error *error)
{
    struct arena arena;
    struct proto_message message;
    char name[FSM_NAME_MAX + 1];
    arena_init(&arena, COMMAND_ARENA_BYTES);
    enum status status = proto_decode(command, &arena, &message, error);
    const struct proto_cmd_node_wish *wish = &message.any.cmd_node_wish;
    const struct proto_cmd_node_remove *remove = &message.any.cmd_node_remove;
    if (status == STATUS_OK && message.opcode == PROTO_CMD_NODE_REMOVE) {
        fsm_text_set(name, sizeof(name), remove->name);
        shell_look_for_sleep(shell);
        status = control_check_remove(&shell->control, name, remove->is_dead, loop_now_us(&shell->loop), error);
        if (status == STATUS_OK) {
            LOG_W("control", "node_is_removed", "node=%s dead=%d who=%s", log_quoted(name), remove->is_dead, who);
        }
    } else if (status == STATUS_OK && !wish->accepts_loss &&
               (wish->wish == PROTO_WISH_DRAINING || wish->wish == PROTO_WISH_RESTING)) {
        fsm_text_set(name, sizeof(name), wish->name);
        const struct fsm_node *node = fsm_node(&shell->fsm, name);
        if (node != NULL && (uint64_t)node->wish != wish->wish) {
            status = wish->wish == PROTO_WISH_RESTING ? control_check_rest(&shell->control, &shell->fsm, name, error)
                                                      : control_check_drain(&shell->control, &shell->fsm, name, error);
        }
    }
    arena_free(&arena);
    return status;
}

/* Whether a majority would be left that can be heard. */
static enum status check_coordinator(struct shell *shell, struct bytes command, struct error *error)
{
    struct arena arena;
    struct proto_message message;
    struct voters voters;
    char name[FSM_NAME_MAX + 1];
    arena_init(&arena, COMMAND_ARENA_BYTES);
    enum status status = proto_decode(command, &arena, &message, error);
    if (status == STATUS_OK) {
        fsm_text_set(name, sizeof(name), message.any.cmd_coordinator_remove.name);
        shell_fill_voters(shell, &voters);
        status = voters_check_remove(&voters, &shell->fsm, name, error);
    }
    arena_free(&arena);
    return status;
}

/* A member that is using its key keeps it, so that a second machine of the same name can't take its place by mistake. */
static enum status check_member(struct shell *shell, struct bytes command, struct error *error)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, COMMAND_ARENA_BYTES);
    enum status status = proto_decode(command, &arena, &message, error);
    const struct proto_cmd_member_put *put = &message.any.cmd_member_put;
    for (size_t i = 0; status == STATUS_OK && put->replaces && i < shell->roster.count; i++) {
        const struct roster_member *member = &shell->roster.list[i];
        if (member->role == put->member.role && bytes_is(put->member.name, member->name) &&
            !bytes_equal(put->member.key, bytes_of(member->key, sizeof(member->key))) && member->heard_us != 0 &&
            loop_now_us(&shell->loop) - member->heard_us < ROSTER_SILENT_US) {
            status = error_set(error, STATUS_EXISTS,
                               "%s/%s is using its present key: stop it first, or give the new member another name",
                               fsm_role_name(member->role), member->name);
        }
    }
    arena_free(&arena);
    return status;
}

/* All that the leader can say against a command. */
static enum status check_proposal(struct shell *shell, const char *who, const struct proto_propose *asked,
                                  bool *removes_node, struct error *error)
{
    enum proto_opcode opcode;
    unsigned level;
    struct fsm_outcome denial;
    enum status status = look_at(shell, asked->command, &opcode, &level, error);
    if (status == STATUS_OK && !fsm_is_operators_command(opcode)) {
        status = error_set(error, STATUS_INVALID, "%s is not an operator command", proto_opcode_name(opcode));
    }
    if (status == STATUS_OK) {
        status = check_level(shell, level, error);
    }
    if (status == STATUS_OK && !fsm_operator_may_give(&shell->fsm, who, asked->command, &denial)) {
        status = error_set(error, denial.status, "%s", denial.detail);
    }
    if (status == STATUS_OK) {
        status = upkeep_check_operator(&shell->fsm, asked->command, asked->level, error);
    }
    if (status == STATUS_OK && opcode == PROTO_CMD_LEDGER_RELEASE) {
        status = shell_check_release(shell, asked->command, error);
    }
    if (status == STATUS_OK && (opcode == PROTO_CMD_NODE_WISH || opcode == PROTO_CMD_NODE_REMOVE)) {
        status = check_node(shell, who, asked->command, error);
        *removes_node = status == STATUS_OK && opcode == PROTO_CMD_NODE_REMOVE;
    }
    if (status == STATUS_OK && opcode == PROTO_CMD_MEMBER_PUT) {
        status = check_member(shell, asked->command, error);
    }
    if (status == STATUS_OK && opcode == PROTO_CMD_COORDINATOR_REMOVE) {
        status = check_coordinator(shell, asked->command, error);
    }
    if (status == STATUS_OK && (opcode == PROTO_CMD_MEMBER_PUT || opcode == PROTO_CMD_MEMBER_REMOVE ||
                                opcode == PROTO_CMD_TOKEN_PUT || opcode == PROTO_CMD_TOKEN_REMOVE ||
                                opcode == PROTO_CMD_COORDINATOR_PUT || opcode == PROTO_CMD_COORDINATOR_REMOVE)) {
        LOG_I("control", "members_change", "command=%s who=%s", proto_opcode_name(opcode), log_quoted(who));
    }
    return status;
}

enum status shell_take_proposal(struct shell *shell, const char *who, uint64_t channel,
                                const struct proto_propose *asked)
{
    struct shell_pending pending = {.channel = channel, .client = asked->client, .sequence = asked->sequence};
    if (is_under_way(shell, &pending)) {
        return STATUS_OK;
    }
    struct error error = {0};
    struct note note;
    enum status status = check_proposal(shell, who, asked, &pending.removes_node, &error);
    open_note(shell, asked->command, &note);
    note_name_person(&note, asked->person, asked->person_name);
    note.action = note.action[0] == '\0' ? "unknown" : note.action;
    if (status == STATUS_OK) {
        status = propose_once(shell, who, asked, &note, NULL, &pending);
    } else if (status != STATUS_UNREACHABLE) { /* that only means "ask again" */
        struct fsm_outcome refusal = {.status = status};
        memcpy(refusal.detail, error.text, sizeof(refusal.detail));
        error.text[0] = '\0';
        status = propose_once(shell, who, asked, &note, &refusal, &pending);
    }
    note_close(&note);
    if (status != STATUS_OK && status != STATUS_NOT_LEADER) {
        send_outcome(shell, &pending, status,
                     error.text[0] != '\0' ? error.text : "not proposed: try again in a moment", 0);
        status = STATUS_OK;
    }
    return status;
}

bool shell_audit(struct shell *shell, const char *who, const struct proto_message *deed, uint64_t client,
                 uint64_t sequence, const struct fsm_outcome *outcome)
{
    const struct proto_propose asked = {.client = client, .sequence = sequence};
    struct note note;
    note_open(&note, &shell->fsm, deed);
    const bool is_taken =
        !shell_lacks_time(shell) &&
        propose_once(shell, who, &asked, &note, outcome, &(struct shell_pending){.is_silent = true}) == STATUS_OK;
    note_close(&note);
    return is_taken;
}

/* ---- routers ----------------------------------------------------------------------------------------------------- */

enum status shell_propose_usage(struct shell *shell, uint64_t channel, const struct proto_cmd_usage *command,
                                struct bytes frame)
{
    struct shell_pending pending = {.channel = channel, .sequence = command->number, .is_usage = true};
    CHECK(command->ledger.length == sizeof(pending.ledger));
    memcpy(pending.ledger, command->ledger.data, sizeof(pending.ledger));
    return is_under_way(shell, &pending) ? STATUS_OK : propose(shell, frame, &pending);
}

enum status shell_propose_purses(struct shell *shell, struct bytes command)
{
    return propose(shell, command, &(struct shell_pending){.is_purses = true});
}

/* ---- programs that join ------------------------------------------------------------------------------------------ */

enum status shell_propose_join(struct shell *shell, uint64_t channel, uint64_t request, struct bytes command)
{
    return propose_as_leader(shell, command, NULL,
                             &(struct shell_pending){.is_join = true, .channel = channel, .client = request});
}

enum status shell_propose_seat(struct shell *shell, uint64_t channel, uint64_t request, struct bytes command)
{
    return propose(shell, command, &(struct shell_pending){.is_seat = true, .channel = channel, .client = request});
}
