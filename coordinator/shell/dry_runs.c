/* coordinator/shell/dry_runs.c: operators' dry runs (coordinator/dry_run/dry_run.h).
 *
 *   gathering commands ──▶ waiting for its turn ──▶ running ──▶ answered, and forgotten
 *
 * One runs at a time, in a copy of the process (consensus/freeze.h), so that the leader keeps its heartbeats. Each answer names the
 * command that the leader wants next: after a change of leader, the operator simply begins again. A run that nobody has asked about
 * for a while is forgotten, too. */
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/dry_run/dry_run.h"
#include "coordinator/shell/shell.h"

enum { COMMANDS_MAX = 128, KEPT_US = 10000000, NODES_HEARD_US = 2000000, FORECAST_US = 15000000 };

struct shell_dry_run {
    struct shell *shell;
    uint64_t channel, run;
    uint64_t request, asked_us;          /* the last question */
    struct bytes commands[COMMANDS_MAX]; /* owned */
    size_t count, total;
    bool is_running;
    struct freeze freeze;
};

static void forget(struct shell_dry_run **slot)
{
    struct shell_dry_run *run = *slot;
    if (run != NULL) {
        for (size_t i = 0; i < run->count; i++) {
            mem_free((void *)run->commands[i].data);
        }
        freeze_end(&run->freeze);
        mem_free(run);
        *slot = NULL;
    }
}

static void fail(struct shell *shell, uint64_t channel, uint64_t request, enum status status, const char *why)
{
    const struct proto_dry_run answer = {.request = request,
                                         .is_done = true,
                                         .status = bytes_of_text(status_name(status)),
                                         .detail = bytes_of_text(why)};
    shell_send(shell, channel, PROTO_DRY_RUN, &answer);
}

/* The slot of that channel's run, or else a free one; NULL: there is none. */
static struct shell_dry_run **find_slot(struct shell *shell, uint64_t channel)
{
    struct shell_dry_run **found = NULL;
    for (struct shell_dry_run **slot = shell->dry_runs; slot < shell->dry_runs + SHELL_DRY_RUNS_MAX; slot++) {
        if (*slot != NULL && (*slot)->channel == channel) {
            return slot;
        }
        found = *slot == NULL ? slot : found;
    }
    return found;
}

void shell_take_dry_run(struct shell *shell, uint64_t channel, const struct proto_dry_run_ask *ask)
{
    struct shell_dry_run **slot = find_slot(shell, channel);
    if (!shell->leading || slot == NULL) {
        shell_answer_not_leader(shell, channel); /* it asks again */
        return;
    }
    if (ask->total > COMMANDS_MAX) {
        fail(shell, channel, ask->request, STATUS_LIMIT, "these are more changes than a cluster can hold");
        return;
    }
    if (*slot == NULL || (*slot)->run != ask->run) {
        forget(slot);
        *slot = mem_new(struct shell_dry_run);
        **slot = (struct shell_dry_run){.shell = shell, .channel = channel, .run = ask->run, .total = ask->total};
    }
    struct shell_dry_run *run = *slot;
    const bool is_repeated = run->request == ask->request;
    run->request = ask->request;
    run->asked_us = loop_now_us(&shell->loop);
    if (ask->position == run->count && run->count < run->total && ask->command.length > 0) {
        run->commands[run->count++] = bytes_of(mem_dup(ask->command.data, ask->command.length), ask->command.length);
    }
    /* The last question waits for the result. If it comes again, the operator is told that the leader is still at work. */
    if (run->count < run->total || is_repeated) {
        shell_send(shell, channel, PROTO_DRY_RUN,
                   &(struct proto_dry_run){.request = ask->request, .position = run->count});
    }
    shell_step_dry_runs(shell);
}

static bool is_late(const void *deadline_us)
{
    return clock_mono_us() > *(const uint64_t *)deadline_us;
}

static enum status write_answer(void *context, struct buf *out)
{
    const struct shell_dry_run *run = context;
    struct shell *shell = run->shell;
    const uint64_t deadline_us = clock_mono_us() + FORECAST_US;
    const struct dry_run_question question = {.commands = run->commands,
                                              .count = run->count,
                                              .time_s = shell_time_s(shell),
                                              .is_late = is_late,
                                              .context = &deadline_us};
    return dry_run(&shell->fsm, &shell->control, &question, out);
}

/* A new leader does not know yet which servers and files the nodes have. */
static bool knows_cluster(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (now_us - shell->control.leading_since_us >= NODES_HEARD_US) {
        return true;
    }
    return control_knows_nodes(&shell->control, &shell->fsm) &&
           !control_demand_is_awaited(&shell->control, &shell->fsm, now_us) && !shell_lacks_time(shell);
}

/* Under the number of the operator's last question, which the copy could not know. */
static enum status send_answer(struct shell *shell, const struct shell_dry_run *run)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, SHELL_ARENA_BYTES);
    const enum status status = proto_decode(bytes_of(run->freeze.data, run->freeze.length), &arena, &message, NULL);
    if (status == STATUS_OK) {
        message.any.dry_run.request = run->request;
        shell_send(shell, run->channel, PROTO_DRY_RUN, &message.any.dry_run);
    }
    arena_free(&arena);
    return status;
}

/* Begins the run, or looks whether it has ended. */
static void advance(struct shell *shell, struct shell_dry_run **slot)
{
    struct shell_dry_run *run = *slot;
    enum status status =
        run->is_running ? STATUS_OK : freeze_begin(&run->freeze, write_answer, run, PROTO_STATE_BYTES_MAX);
    run->is_running = true;
    status = status == STATUS_OK ? freeze_look(&run->freeze) : status;
    if (status == STATUS_AGAIN) {
        return;
    }
    status = status == STATUS_OK ? send_answer(shell, run) : status;
    if (status != STATUS_OK) {
        LOG_E("shell", "dry_run_failed", "status=%s", status_name(status));
        fail(shell, run->channel, run->request, status,
             "the leader could not try the changes; `shoal logs` may say why");
    }
    forget(slot);
}

void shell_step_dry_runs(struct shell *shell)
{
    struct shell_dry_run **next = NULL;
    for (struct shell_dry_run **slot = shell->dry_runs; slot < shell->dry_runs + SHELL_DRY_RUNS_MAX; slot++) {
        if (*slot != NULL && (!shell->leading || loop_now_us(&shell->loop) - (*slot)->asked_us > KEPT_US)) {
            forget(slot);
        }
        if (*slot != NULL && (*slot)->count == (*slot)->total && (next == NULL || (*slot)->is_running)) {
            next = slot;
        }
    }
    if (next != NULL && knows_cluster(shell)) {
        advance(shell, next);
    }
}

void shell_close_dry_runs(struct shell *shell)
{
    for (size_t i = 0; i < SHELL_DRY_RUNS_MAX; i++) {
        forget(&shell->dry_runs[i]);
    }
}
