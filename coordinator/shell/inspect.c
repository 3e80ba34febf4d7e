/* coordinator/shell/inspect.c: serves the events, and passes operators' questions on to members (proto/relay.h). */
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"
#include "coordinator/state/fsm_table.h"
#include "proto/relay.h"

enum { SILENT_AFTER_US = 2000000 };

/* NULL: it has not reported to this coordinator. */
static struct control_channel *channel_of(struct shell *shell, bool is_node, const char *name)
{
    struct control_node *node = is_node ? fsm_table_find(&shell->control.nodes, name) : NULL;
    struct control_router *router = is_node ? NULL : fsm_table_find(&shell->control.routers, name);
    return node != NULL ? &node->channel : router != NULL ? &router->channel : NULL;
}

/* A router that reloads has two processes for a while: the newer connection counts. */
void shell_keep_channel(struct shell *shell, const struct member *from, uint64_t channel)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    struct control_channel *kept = channel_of(shell, from->role == MEMBER_NODE, from->name);
    if (kept != NULL && (channel >= kept->number || now_us - kept->heard_us > SILENT_AFTER_US / 2)) {
        *kept = (struct control_channel){channel, now_us};
    }
}

static void refuse(struct shell *shell, const struct proto_relay_ask *ask, enum status status, const char *why)
{
    const struct proto_relay refusal = {
        .request = ask->request, .status = bytes_of_text(status_name(status)), .detail = bytes_of_text(why)};
    shell_send(shell, ask->asker, PROTO_RELAY, &refusal);
}

/* False: the operator is told why not, or asks again when a new leader has heard everybody. */
static bool can_answer(struct shell *shell, const struct proto_relay_ask *ask, const char *name, uint64_t heard_us)
{
    struct error error;
    const uint64_t now_us = loop_now_us(&shell->loop);
    const bool is_heard = heard_us != 0 && now_us - heard_us <= SILENT_AFTER_US;
    if (!is_heard && now_us - shell->control.leading_since_us > SILENT_AFTER_US) {
        refuse(shell, ask,
               error_set(&error, STATUS_UNREACHABLE, "%s is not reporting to the leader: look on its host", name),
               error.text);
    }
    return is_heard;
}

static void ask_coordinator(struct shell *shell, const struct proto_relay_ask *ask, const char *name)
{
    struct proto_view_coordinator list[DIRECTORY_MAX];
    const struct peers_one *peer = &(struct peers_one){0};
    for (size_t i = 0; i < shell->reports.count; i++) {
        peer = strcmp(shell->reports.list[i].name, name) == 0 ? &shell->reports.list[i] : peer;
    }
    if (strcmp(name, shell->self->name) == 0) {
        struct buf frame = relay_answer(ask, relay_own_log, NULL);
        if (bus_server_send(shell->server, ask->asker, buf_bytes(&frame)) != STATUS_OK) {
            LOG_D("shell", "relay_unsent", "bytes=%zu", frame.length); /* the operator asks again */
        }
        buf_free(&frame);
    } else if (can_answer(shell, ask, name, peer->heard_us)) {
        const struct proto_not_leader hint = {.leader = ask->name,
                                              .directory = directory_told(&shell->directory, list)};
        shell_send(shell, ask->asker, PROTO_NOT_LEADER, &hint);
    }
}

static void on_relay_ask(struct shell *shell, const struct member *from, const struct proto_relay_ask *ask)
{
    struct fsm_outcome denial;
    char name[FSM_NAME_MAX + 1];
    FSM_SET(name, ask->name);
    const struct control_channel *to = channel_of(shell, ask->role == PROTO_MEMBER_NODE, name);
    if (!shell->leading && (ask->role != PROTO_MEMBER_COORDINATOR || strcmp(name, shell->self->name) != 0)) {
        shell_answer_not_leader(shell, ask->asker);
    } else if (from->role == MEMBER_OPERATOR &&
               !fsm_operator_may(&shell->fsm, from->name, (enum proto_opcode)proto_peek_opcode(ask->question),
                                 &denial)) {
        refuse(shell, ask, denial.status, denial.detail);
    } else if (ask->role == PROTO_MEMBER_COORDINATOR) {
        ask_coordinator(shell, ask, name);
    } else if (can_answer(shell, ask, name, to != NULL ? to->heard_us : 0) && to != NULL) {
        shell_send(shell, to->number, PROTO_RELAY_ASK, ask);
    }
}

/* For its web console, a router may ask routers for their requests and their record of traffic. */
static bool may_relay(const struct member *from, const struct proto_relay_ask *ask)
{
    const unsigned question = proto_peek_opcode(ask->question);
    return from->role == MEMBER_OPERATOR || (from->role == MEMBER_ROUTER && ask->role == PROTO_MEMBER_ROUTER &&
                                             (question == PROTO_REQUESTS_ASK || question == PROTO_SHAPES_ASK));
}

bool shell_inspect(struct shell *shell, const struct member *from, uint64_t channel, struct proto_message *message)
{
    if (message->opcode == PROTO_RELAY_ASK && may_relay(from, &message->any.relay_ask)) {
        message->any.relay_ask.asker = channel;
        on_relay_ask(shell, from, &message->any.relay_ask);
    } else if (message->opcode == PROTO_RELAY && from->role != MEMBER_OPERATOR) {
        shell_send(shell, message->any.relay.asker, PROTO_RELAY, &message->any.relay);
    } else if (message->opcode != PROTO_EVENTS_ASK || from->role == MEMBER_NODE) {
        return false;
    } else if (shell->leading) {
        const struct proto_events events = fsm_events(&shell->fsm, &message->any.events_ask);
        shell_send(shell, channel, PROTO_EVENTS, &events);
        mem_free(events.events);
    } else {
        shell_answer_not_leader(shell, channel);
    }
    return true;
}
