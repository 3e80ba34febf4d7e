/* coordinator/shell/usage.c: routers' batches of usage on their way into the log, and answers to whoever asks what was used. */
#include "coordinator/accounting/usage.h"
#include "base/log.h"
#include "base/metrics/garbage.h"
#include "coordinator/shell/shell.h"
#include "coordinator/state/fsm_rules.h"

enum { COMMAND_BYTES_MAX = 256 << 10, ANSWER_BYTES_MAX = 4 << 20 };

void shell_tell_taken(struct shell *shell, uint64_t channel, struct bytes ledger)
{
    const struct proto_usage_taken taken = {.ledger = ledger,
                                            .number = fsm_usage_number(&shell->fsm, ledger),
                                            .incarnation = shell->fsm.incarnation,
                                            .is_exact = fsm_ledgers_are_complete(&shell->fsm)};
    shell_send(shell, channel, PROTO_USAGE_TAKEN, &taken);
}

/* Routers tell what keys used, agents what their own node did. */
static bool may_tell(const struct member *from, const struct proto_usage_report *report)
{
    const struct bytes name = bytes_of_text(from->name);
    bool may = bytes_equal(report->router, name) && report->ledger.length == SHELL_LEDGER_BYTES;
    for (size_t i = 0; i < report->rows_count && may; i++) {
        const struct proto_usage_row *row = &report->rows[i];
        may = from->role == MEMBER_NODE ? bytes_equal(row->node, name) && row->tenant.length + row->key.length == 0
                                        : row->node.length == 0;
    }
    return may;
}

/* The log counts a row from its future in its own hour. After a long stop that hour is old, until the leader has confirmed the time. */
static bool awaits_hour(const struct shell *shell, const struct proto_usage_report *report)
{
    bool is_ahead = false;
    for (size_t i = 0; i < report->rows_count; i++) {
        is_ahead |= report->rows[i].hour > shell->fsm.hour + 1;
    }
    return shell->fsm.hour == 0 || (is_ahead && shell->control.time_s == 0);
}

/* A batch that the log can't take now is answered by what it has, and comes again. */
void shell_take_usage(struct shell *shell, const struct member *from, uint64_t channel,
                      const struct proto_usage_report *report)
{
    if (!may_tell(from, report)) {
        GARBAGE_DROP(GARBAGE_MESSAGE, "shell", "usage_refused", "from=%s reason=not_its_own", from->name);
        return;
    }
    if (report->number <= fsm_usage_number(&shell->fsm, report->ledger) || awaits_hour(shell, report)) {
        shell_tell_taken(shell, channel, report->ledger);
        return;
    }
    for (struct proto_usage_row *row = report->rows; row < report->rows + report->rows_count; row++) {
        row->key = row->is_idle && from->role == MEMBER_NODE ? BYTES_LITERAL("idle") : row->key;
        row->is_idle = false;
    }
    const struct proto_cmd_usage command = {.ledger = report->ledger,
                                            .router = report->router,
                                            .number = report->number,
                                            .oldest = report->oldest,
                                            .rows = report->rows,
                                            .rows_count = report->rows_count};
    struct buf frame;
    struct error error;
    buf_init(&frame, COMMAND_BYTES_MAX);
    enum status status = proto_encode(&frame, PROTO_CMD_USAGE, &command, &error);
    if (status == STATUS_OK) {
        status = shell_propose_usage(shell, channel, &command, buf_bytes(&frame));
    }
    if (status != STATUS_OK) {
        LOG_W("shell", "usage_not_proposed", "from=%s status=%s", from->name, status_name(status));
    }
    buf_free(&frame);
}

void shell_answer_usage(struct shell *shell, uint64_t channel, const struct proto_usage_ask *ask)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, ANSWER_BYTES_MAX);
    enum status status = usage_answer(&shell->fsm, &shell->segments, ask, &frame, &error);
    if (status != STATUS_OK) {
        LOG_E("shell", "usage_unencodable", "detail=%s", log_quoted(error.text));
    } else if (bus_server_send(shell->server, channel, buf_bytes(&frame)) != STATUS_OK) {
        LOG_D("shell", "answer_unsent", "channel=%llu", (unsigned long long)channel);
    }
    buf_free(&frame);
}
