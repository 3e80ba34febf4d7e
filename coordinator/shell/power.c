/* coordinator/shell/power.c: runs the operator's --power-program as `PROGRAM on|off NODE`, where the control loop asks for it.
 *
 * Without a shell, and with the node's name as a word of its own. Its output goes to our log, and the last line of a failure to
 * `shoal status`. It is killed after a minute, and when this coordinator stops leading. */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "base/mem.h"
#include "coordinator/control/control_power.h"
#include "coordinator/shell/shell.h"
#include "net/child.h"

enum { RUN_US_MAX = 60000000, LINE_BYTES = 120 };

struct shell_switch {
    char node[FSM_NAME_MAX + 1];
    enum power_switch run;
    struct child *child;
    uint64_t begun_us;
    bool has_ended, is_late;
    int exit_status, signal_number;
    char line[LINE_BYTES]; /* the last one */
};

static const char *word_of(enum power_switch run)
{
    return run == POWER_ON ? "on" : "off";
}

static void on_line(void *context, struct bytes line)
{
    struct shell_switch *job = context;
    size_t length = 0;
    for (; length < line.length && length + 1 < sizeof(job->line); length++) { /* a message takes only valid UTF-8 */
        job->line[length] = (char)(line.data[length] >= ' ' && line.data[length] <= '~' ? line.data[length] : '?');
    }
    job->line[length] = '\0';
    LOG_I("power", "program_says", "node=%s line=%s", log_quoted(job->node), log_quoted(job->line));
}

static void on_exit_of(void *context, int exit_status, int signal_number)
{
    struct shell_switch *job = context;
    job->has_ended = true;
    job->exit_status = exit_status;
    job->signal_number = signal_number;
}

static void finish(struct shell *shell, const struct shell_switch *job)
{
    char how[48], failure[CONTROL_POWER_FAILURE_BYTES];
    const bool has_failed = job->exit_status != 0 || job->signal_number != 0;
    if (job->is_late) {
        snprintf(how, sizeof(how), "took more than %d s", RUN_US_MAX / 1000000);
    } else {
        snprintf(how, sizeof(how), job->signal_number != 0 ? "got signal %d" : "exited with status %d",
                 job->signal_number != 0 ? job->signal_number : job->exit_status);
    }
    snprintf(failure, sizeof(failure), "the power program %s%s%s", how, job->line[0] != '\0' ? ": " : "", job->line);
    if (has_failed) {
        LOG_W("power", "program_failed", "node=%s switch=%s detail=%s", log_quoted(job->node), word_of(job->run),
              log_quoted(failure));
    }
    control_power_ended(&shell->control, job->node, job->run, has_failed ? failure : NULL, loop_now_us(&shell->loop));
    if (!has_failed && bytes_starts_with(bytes_of_text(job->line), BYTES_LITERAL("queued"))) {
        control_power_queued(&shell->control, job->node, loop_now_us(&shell->loop));
    }
}

static struct shell_switch *start(struct shell *shell, struct control_power *power)
{
    struct shell_switch *job = mem_new(struct shell_switch);
    *job = (struct shell_switch){.run = power->verdict.run, .begun_us = loop_now_us(&shell->loop)};
    memcpy(job->node, power->name, sizeof(job->node));
    char *program = mem_strdup(shell->options.power_program), *word = mem_strdup(word_of(job->run));
    char *const argv[] = {program, word, job->node, NULL}, *const env[] = {NULL};
    const struct child_config config = {
        .argv = argv, .env = env, .context = job, .line = on_line, .exited = on_exit_of};
    struct error error = {0};
    LOG_I("power", "program_runs", "node=%s switch=%s", log_quoted(job->node), word);
    power_started(&power->clocks, job->run, job->begun_us);
    power->verdict.run = POWER_KEEP;
    if (child_start(&shell->loop, &config, &job->child, &error) != STATUS_OK) {
        on_line(job, bytes_of_text(error.text));
        on_exit_of(job, 127, 0);
    }
    mem_free(program);
    mem_free(word);
    return job;
}

static void close_switch(struct shell_switch **place)
{
    child_close((*place)->child);
    mem_free(*place);
    *place = NULL;
}

void shell_step_power(struct shell *shell)
{
    size_t next = 0;
    for (size_t i = 0; shell->options.power_program != NULL && i < SHELL_SWITCHES_MAX; i++) {
        struct shell_switch *job = shell->switches[i];
        if (job != NULL && job->has_ended) {
            finish(shell, job);
            close_switch(&shell->switches[i]);
        } else if (job != NULL && loop_now_us(&shell->loop) - job->begun_us >= RUN_US_MAX) {
            job->is_late = true;
            child_signal(job->child, SIGKILL);
        }
        for (; shell->switches[i] == NULL && next < shell->control.powers.count; next++) {
            struct control_power *power = FSM_AT(shell->control.powers, control_power, next);
            shell->switches[i] = power->verdict.run != POWER_KEEP ? start(shell, power) : NULL;
        }
    }
}

void shell_close_power(struct shell *shell)
{
    for (size_t i = 0; i < SHELL_SWITCHES_MAX; i++) {
        if (shell->switches[i] != NULL) {
            close_switch(&shell->switches[i]);
        }
    }
}
