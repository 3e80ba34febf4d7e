/* coordinator/shell/joins.c: programs that come with a join token: one message is heard from them. What the leader can refuse by
 * itself never gets into the log; whoever says anything else is not heard again until the members change. Members say the same
 * message to get another key. */
#include <string.h>

#include "base/log.h"
#include "base/metrics/garbage.h"
#include "coordinator/shell/shell.h"

enum { JOIN_BYTES_MAX = 512, JOIN_ARENA_BYTES = 4096, ANSWER_BYTES_MAX = 4096 };

void shell_tell_joined(struct shell *shell, uint64_t channel, uint64_t request, enum status status, const char *detail)
{
    const struct proto_joined joined = {
        .request = request, .status = bytes_of_text(status_name(status)), .detail = bytes_of_text(detail)};
    shell_send(shell, channel, PROTO_JOINED, &joined);
}

static void propose_join(struct shell *shell, uint64_t channel, uint64_t request, enum proto_opcode opcode,
                         const void *command)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, ANSWER_BYTES_MAX);
    if (proto_encode(&frame, opcode, command, &error) != STATUS_OK ||
        shell_propose_join(shell, channel, request, buf_bytes(&frame)) != STATUS_OK) {
        shell_answer_not_leader(shell, channel); /* it asks again in a moment */
    }
    buf_free(&frame);
}

void shell_take_rotation(struct shell *shell, const struct member *from, uint64_t channel,
                         const struct proto_join *join)
{
    const struct proto_cmd_member_rotate command = {.from = bytes_of(from->public_key, sizeof(from->public_key)),
                                                    .key = join->key};
    struct fsm_outcome outcome;
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
    } else if (!fsm_wants_rotation(&shell->fsm, &command, &outcome)) {
        shell_tell_joined(shell, channel, join->request, outcome.status, outcome.detail);
    } else {
        LOG_I("control", "member_rotates", "role=%s name=%s", member_role_name(from->role), log_quoted(from->name));
        propose_join(shell, channel, join->request, PROTO_CMD_MEMBER_ROTATE, &command);
    }
}

static void take_join(struct shell *shell, const struct bus_peer *peer, const struct proto_join *join)
{
    const struct proto_cmd_join command = {.token = bytes_of(peer->public_key, sizeof(peer->public_key)),
                                           .name = join->name,
                                           .key = join->key,
                                           .wall_s = shell_time_s(shell),
                                           .endpoint = join->endpoint};
    struct fsm_outcome outcome;
    if (!shell->leading || !shell_is_open(shell)) {
        shell_answer_not_leader(shell, peer->channel);
        return;
    }
    if (shell_lacks_time(shell)) {
        shell_tell_joined(shell, peer->channel, join->request, STATUS_UNREACHABLE, "try again in a moment");
        return;
    }
    if (!fsm_wants_join(&shell->fsm, &command, &outcome)) {
        LOG_I("shell", "join_answered", "status=%s detail=%s", status_name(outcome.status), log_quoted(outcome.detail));
        shell_tell_joined(shell, peer->channel, join->request, outcome.status, outcome.detail);
        return;
    }
    propose_join(shell, peer->channel, join->request, PROTO_CMD_JOIN, &command);
}

bool shell_hear_token(struct shell *shell, const struct bus_peer *peer, struct bytes frame)
{
    struct arena arena;
    struct proto_message message;
    struct error error = {0};
    const struct fsm_token *token = fsm_token_of_key(&shell->fsm, peer->public_key);
    if (token == NULL) {
        return false;
    }
    arena_init(&arena, JOIN_ARENA_BYTES);
    if (frame.length <= JOIN_BYTES_MAX && proto_peek_opcode(frame) == PROTO_JOIN &&
        proto_decode(frame, &arena, &message, &error) == STATUS_OK) {
        take_join(shell, peer, &message.any.join);
    } else {
        GARBAGE_DROP(GARBAGE_MESSAGE, "shell", "token_refused", "token=%s bytes=%zu detail=%s", token->name,
                     frame.length, log_quoted(error.text));
        bus_disallow(shell->bus, peer->public_key);
    }
    arena_free(&arena);
    return true;
}
