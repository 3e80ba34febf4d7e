/* worker/agent/shell/examine.c: the node's preflight: `shoal preflight` as a child, once per boot of the machine. Its
 * cache is shared by the agents of a machine; what failed is looked at again every minute, and what other programs
 * disturbed when the machine is at rest. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/agent/shell/shell.h"

enum { RESULT_BYTES_MAX = 1 << 20, PATIENCE_US = 60000000 };

static void take_result(struct shell *shell, struct error *error)
{
    struct shell_examination *examination = &shell->examination;
    struct exam *exam = &examination->exam;
    struct buf text;
    buf_init(&text, RESULT_BYTES_MAX);
    if (file_read(examination->result, RESULT_BYTES_MAX, &text, error) == STATUS_OK &&
        exam_read(exam, buf_bytes(&text), error) == STATUS_OK) {
        LOG_I("agent", "examined", "result=%s checks=%zu", exam->fitness == PROTO_FITNESS_FIT ? "fit" : "unfit",
              exam->checks_count);
        for (size_t i = 0; i < exam->checks_count; i++) {
            const struct exam_check *check = &exam->checks[i];
            if (check->level == 2) {
                LOG_W("agent", "unfit", "check=%s found=%s advice=%s", log_quoted(check->name),
                      log_quoted(check->found), log_quoted(check->advice));
            }
        }
    } else {
        exam->fitness = PROTO_FITNESS_UNKNOWN;
        LOG_W("agent", "examination_failed", "detail=%s", log_quoted(error->text));
    }
    buf_free(&text);
}

static void examined(struct proc *proc, int exit_status, int signal_number)
{
    struct shell *shell = proc->context;
    struct error error = {0};
    shell->examination.ended_us = loop_now_us(&shell->loop);
    shell->examination.tell = true;
    if (exit_status == 0 || exit_status == 1) { /* 1: a check failed */
        take_result(shell, &error);
        return;
    }
    shell->examination.exam.fitness = PROTO_FITNESS_UNKNOWN;
    LOG_W("agent", "examination_failed", "exit_status=%d signal=%d", exit_status, signal_number);
}

static void start(struct shell *shell)
{
    struct shell_examination *examination = &shell->examination;
    const char *const argv[] = {
        shell->options.shoal, "preflight", "--for", "node", "--state", shell->options.state, "--cache",
        examination->result,  "--output",  "json",  NULL};
    char *log = file_join(shell->options.state, "preflight.log");
    struct error error = {0};
    struct proc_config config = {.argv = argv, .log_path = log, .nice = 5};
    (void)unlink(log); /* only the last run is kept */
    examination->proc = (struct proc){.context = shell, .exited = examined};
    examination->begun_us = loop_now_us(&shell->loop);
    if (proc_start(&shell->loop, &config, &examination->proc, &error) != STATUS_OK) {
        examination->exam.fitness = PROTO_FITNESS_UNKNOWN;
        examination->ended_us = examination->begun_us;
        LOG_W("agent", "examination_failed", "detail=%s", log_quoted(error.text));
    }
    mem_free(log);
}

/* Where the result goes: to the cache, or, where that can't be written, to our own state: used, and not kept for others.
 */
static char *choose_result(const struct shell *shell)
{
    const char *cache = shell->options.preflight_cache;
    struct error error;
    if (cache == NULL) {
        return file_join(shell->options.state, "preflight.json");
    }
    char *folder = mem_strdup(cache), *slash = strrchr(folder, '/');
    if (slash != NULL) {
        slash[slash == folder] = '\0';
    }
    const char *where = slash != NULL ? folder : ".";
    const bool is_usable = file_make_dirs(where, 0700, &error) == STATUS_OK && access(where, W_OK | X_OK) == 0;
    if (!is_usable) {
        LOG_I("agent", "preflight_not_kept", "folder=%s", log_quoted(where));
    }
    mem_free(folder);
    return is_usable ? mem_strdup(cache) : file_join(shell->options.state, "preflight.json");
}

void shell_examine(struct shell *shell)
{
    struct shell_examination *examination = &shell->examination;
    if (shell->options.no_preflight) {
        return;
    }
    examination->result = choose_result(shell);
    examination->exam.fitness = PROTO_FITNESS_EXAMINING;
    start(shell);
}

static void end_child(struct shell *shell, int signal_number)
{
    int pid = shell->examination.proc.pid;
    if (proc_kill(pid, proc_start_ticks(pid), signal_number) != STATUS_OK) {
        LOG_D("agent", "examination_gone", "pid=%d", pid);
    }
}

/* Less than half of the cores were wanted in the last minute. */
static bool is_at_rest(void)
{
    double load;
    return getloadavg(&load, 1) == 1 && load < 0.5 * (double)sysconf(_SC_NPROCESSORS_ONLN);
}

void shell_examine_tick(struct shell *shell)
{
    struct shell_examination *examination = &shell->examination;
    uint64_t now_us = loop_now_us(&shell->loop);
    if (examination->proc.pid != 0) {
        if (now_us - examination->begun_us > PATIENCE_US) {
            end_child(shell, SIGKILL); /* `examined` runs when it is reaped */
            examination->begun_us = now_us;
        }
    } else if (exam_is_due(&examination->exam, now_us - examination->ended_us, is_at_rest())) {
        start(shell);
    }
}

void shell_examine_end(struct shell *shell)
{
    if (shell->examination.proc.pid != 0) {
        end_child(shell, SIGTERM);
        proc_detach(&shell->examination.proc);
    }
    mem_free(shell->examination.result);
}

void shell_examine_tell(struct shell *shell, struct proto_check *checks, struct proto_inventory *inventory)
{
    struct shell_examination *examination = &shell->examination;
    inventory->fitness = examination->exam.fitness;
    inventory->clock_known = shell->clock.known;
    inventory->clock_offset_s = shell->clock.offset_s;
    if (examination->tell) {
        exam_tell(&examination->exam, checks, inventory);
    }
    shell_disk_tell(shell, checks, inventory);
    examination->tell = false;
}
