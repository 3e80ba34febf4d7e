/* coordinator/shell/purses.c: what routers ask for their purses on its way to the core, the log and back; and what
 * operators ask of budgets. */
#include "coordinator/accounting/purses.h"

#include "base/log.h"
#include "base/metrics/garbage.h"
#include "coordinator/shell/shell.h"
#include "coordinator/webhook_paths.h"

enum { COMMAND_BYTES_MAX = 1 << 20, ASK_ARENA_BYTES = 64 << 10, COMPLAIN_EVERY_US = 60000000 };

static void send_answers(struct shell *shell)
{
    struct buf frame;
    uint64_t channel;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    while (purses_answer(&shell->purses, &shell->fsm, &channel, &frame)) {
        if (bus_server_send(shell->server, channel, buf_bytes(&frame)) != STATUS_OK) {
            LOG_D("shell", "answer_unsent", "channel=%llu", (unsigned long long)channel); /* it asks again */
        }
        buf_clear(&frame);
    }
    buf_free(&frame);
}

/* It stays so for hours, and every look finds it again. */
static void tell_full(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (shell->purses.without_room[0] != '\0' &&
        (shell->purses_complained_us == 0 || now_us - shell->purses_complained_us > COMPLAIN_EVERY_US)) {
        shell->purses_complained_us = now_us;
        LOG_E("shell", "purse_refused", "owner=%s purses=%zu reason=\"no room for more\"",
              log_quoted(shell->purses.without_room), shell->fsm.purses_count);
    }
}

/* A pass that is lost on its way begins again, since its budgets stay uncounted. */
static void count_new_budgets(struct shell *shell)
{
    struct buf command;
    buf_init(&command, COMMAND_BYTES_MAX);
    if (!shell->leading) {
        recount_free(&shell->recount);
    } else if (shell->control_awaits == 0 && recount_step(&shell->recount, &shell->fsm, &shell->segments, &command) &&
               shell_propose_own(shell, buf_bytes(&command)) != STATUS_OK) {
        LOG_D("shell", "budgets_count_not_proposed", "bytes=%zu", command.length);
    }
    buf_free(&command);
}

void shell_step_purses(struct shell *shell)
{
    struct buf command;
    shell_look_for_sleep(shell); /* what others sent meanwhile may stand behind the frame that brought us here */
    count_new_budgets(shell);
    buf_init(&command, COMMAND_BYTES_MAX);
    if (purses_step(&shell->purses, &shell->fsm, loop_now_us(&shell->loop), &command)) {
        const enum status status = shell_propose_purses(shell, buf_bytes(&command));
        if (status != STATUS_OK) {
            LOG_D("shell", "purses_not_proposed", "status=%s", status_name(status));
            purses_done(&shell->purses);
        }
    }
    buf_free(&command);
    tell_full(shell);
    send_answers(shell);
}

void shell_purses_done(struct shell *shell, enum status status, const char *detail)
{
    if (status != STATUS_OK) {
        LOG_W("shell", "purses_refused", "status=%s detail=%s", status_name(status), log_quoted(detail));
    }
    purses_done(&shell->purses);
    send_answers(shell);
}

void shell_take_purses(struct shell *shell, const struct member *from, uint64_t channel,
                       const struct proto_purse_ask *ask)
{
    if (!bytes_equal(ask->router, bytes_of_text(from->name)) || ask->ledger.length != SHELL_LEDGER_BYTES) {
        GARBAGE_DROP(GARBAGE_MESSAGE, "shell", "purses_refused", "from=%s reason=name_or_ledger", from->name);
        return;
    }
    purses_take(&shell->purses, ask, channel, loop_now_us(&shell->loop));
    shell_step_purses(shell);
}

void shell_answer_budgets(struct shell *shell, const struct member *from, uint64_t channel,
                          const struct proto_budgets_ask *ask)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (purses_report(&shell->purses, &shell->fsm, ask, loop_now_us(&shell->loop), &frame, &error) != STATUS_OK ||
        webhook_paths_hide(&shell->fsm, from->name, &frame, &error) != STATUS_OK) {
        LOG_E("shell", "budgets_unencodable", "detail=%s", log_quoted(error.text));
    } else if (bus_server_send(shell->server, channel, buf_bytes(&frame)) != STATUS_OK) {
        LOG_D("shell", "answer_unsent", "channel=%llu", (unsigned long long)channel);
    }
    buf_free(&frame);
}

enum status shell_check_release(struct shell *shell, struct bytes command, struct error *error)
{
    struct arena arena;
    struct proto_message message;
    shell_look_for_sleep(shell);
    const uint64_t now_us = loop_now_us(&shell->loop);
    arena_init(&arena, ASK_ARENA_BYTES);
    enum status status = proto_decode(command, &arena, &message, error);
    if (status == STATUS_OK &&
        purses_silent_us(&shell->purses, message.any.cmd_ledger_release.ledger, now_us) < PURSES_SILENT_AFTER_US) {
        status = error_set(error, STATUS_BUSY, "the ledger is in use: its router reported a moment ago");
    } else if (status == STATUS_OK && now_us - shell->purses.leading_since_us < PURSES_SILENT_AFTER_US) {
        status = error_set(error, STATUS_UNREACHABLE, "the leader was just elected: try again in a moment");
    }
    arena_free(&arena);
    return status;
}
