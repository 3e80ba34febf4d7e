/* worker/agent/shell/jobs.c: all processes of a job: who they are, how they do, and their end.
 *
 * A job of one rank is one process. A job of several is a launcher (mpirun) and a process per rank; Open MPI puts each
 * rank into a session of its own, so neither session nor group tells whose a process is. Its command line does: every
 * process of a job has `--job FOLDER` in it. We are the sub-reaper of what we start: ranks whose launcher was killed
 * become our children, are killed here, and reaped, so that no job leaves an orphan or a zombie behind.
 *
 * The processes of another inference server have no such mark. They are found by the job's scope (scope.h). */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/agent/shell/engine_command.h"
#include "worker/agent/shell/segments.h"
#include "worker/agent/shell/shell.h"

enum {
    COMMAND_MAX = 64 << 10,
    SCAN_EVERY_US = 1000000,
    QUIET_US = 300000,
    EMPTY_LOOKS_MIN = 2,
    EMPTY_LOOKS_MAX = 40,
    WATCHED_MAX = 2 * AGENT_RANKS_MAX + 2
};

/* <state>/jobs/model_1: one folder per job, reused by its later processes. */
char *shell_job_folder(const struct shell *shell, const char *name)
{
    char path[AGENT_JOB_NAME_MAX + 8];
    snprintf(path, sizeof(path), "jobs/%s", name);
    for (char *at = path + 5; *at != '\0'; at++) {
        if (*at == '/') {
            *at = '_';
        }
    }
    return file_join(shell->options.state, path);
}

/* Whether a command line (arguments with a zero behind each) holds `--job` and this folder. */
static bool runs_job(const struct buf *command, const char *job)
{
    const char *at = buf_text(command), *end = at + command->length;
    bool named = false;
    for (; at < end; at += strlen(at) + 1) {
        if (named && strcmp(at, job) == 0) {
            return true;
        }
        named = strcmp(at, "--job") == 0;
    }
    return false;
}

/* Empty if it can't be read. The caller frees it. */
static struct buf command_of(int pid)
{
    char path[64];
    struct buf command;
    snprintf(path, sizeof(path), "/proc/%d/cmdline", pid);
    buf_init(&command, COMMAND_MAX);
    if (file_read(path, COMMAND_MAX, &command, NULL) != STATUS_OK) {
        buf_clear(&command);
    }
    return command;
}

size_t shell_job_pids(const char *job, int *pids, size_t pids_max)
{
    size_t count = 0;
    struct file_names names = file_list("/proc");
    for (size_t i = 0; i < names.count && count < pids_max; i++) {
        int pid = (int)strtol(names.items[i], NULL, 10);
        if (pid <= 0 || pid == getpid() || proc_start_ticks(pid) == 0) {
            continue;
        }
        struct buf command = command_of(pid);
        if (runs_job(&command, job)) {
            pids[count++] = pid;
        }
        buf_free(&command);
    }
    file_names_free(&names);
    return count;
}

size_t shell_job_kill(struct shell *shell, const char *name)
{
    int pids[WATCHED_MAX];
    char *job = shell_job_folder(shell, name);
    size_t count = shell_job_pids(job, pids, WATCHED_MAX);
    for (size_t i = 0; i < count; i++) {
        enum status status = proc_kill(pids[i], proc_start_ticks(pids[i]), SIGKILL);
        LOG_D("agent", "job_killed", "job=%s pid=%d status=%s", name, pids[i], status_name(status));
    }
    count += scope_kill(job);
    mem_free(job);
    return count;
}

/* A process has no command line in the moment of its exec, so one look that finds nothing proves nothing; and what has
 * become our child without being one is a rank whose launcher is gone. It is no more than a moment, either. */
bool shell_job_is_over(struct shell *shell, struct shell_engine *job)
{
    size_t orphans = proc_reap_orphans(&shell->loop);
    job->empty_looks = shell_job_kill(shell, job->name) > 0 ? 0 : job->empty_looks + 1;
    bool over = job->empty_looks >= (orphans > 0 ? EMPTY_LOOKS_MAX : EMPTY_LOOKS_MIN);
    job->empty_looks = over ? 0 : job->empty_looks;
    return over;
}

/* The job's scope; the launcher's own files, which it leaves behind when it is killed; and the link to the model for KV transfer,
 * whose name changes with the weights. */
void shell_job_clean(struct shell *shell, const char *name)
{
    if (!shell_disk_responds(shell, NULL)) {
        return;
    }
    char *job = shell_job_folder(shell, name);
    struct file_names names = file_list(job);
    scope_close(job);
    for (size_t i = 0; i < names.count; i++) {
        struct error error = {0};
        char *path = file_join(job, names.items[i]);
        const bool is_left = strcmp(names.items[i], "mpi") == 0 || strncmp(names.items[i], "model-", 6) == 0;
        if (is_left && file_remove_tree(path, &error) != STATUS_OK) {
            LOG_W("agent", "job_folder_not_cleaned", "detail=%s", log_quoted(error.text));
        }
        mem_free(path);
    }
    file_names_free(&names);
    mem_free(job);
}

/* What of the job is watched: its first process, its ranks as they reported, and what a look at the process table
 * showed lately. */
static size_t watched_pids(struct shell *shell, const struct agent_engine *engine, struct shell_engine *slot,
                           uint64_t now_us, int pids[WATCHED_MAX])
{
    size_t count = 0;
    pids[count++] = engine->pid;
    if (!agent_job_has_launcher(&engine->running)) {
        return count;
    }
    if (now_us - slot->scanned_us >= SCAN_EVERY_US) {
        char *job = shell_job_folder(shell, engine->running.name);
        slot->scanned_us = now_us;
        slot->pids_count = shell_job_pids(job, slot->pids, COUNT_OF(slot->pids));
        mem_free(job);
    }
    for (size_t i = 0; i < engine->ranks_count && count < WATCHED_MAX; i++) {
        pids[count++] = engine->ranks[i].pid;
    }
    for (size_t i = 0; i < slot->pids_count && count < WATCHED_MAX; i++) {
        pids[count++] = slot->pids[i];
    }
    return count;
}

/* The threads are only asked about a rank that has been without progress for a while. */
static bool is_quiet(const struct agent_engine *engine, int pid, uint64_t now_us)
{
    for (size_t i = 0; i < engine->ranks_count; i++) {
        if (engine->ranks[i].pid == pid) {
            return now_us > engine->ranks[i].progress_us + QUIET_US;
        }
    }
    return false;
}

/* Reading /proc takes time, and an idle process can't hang. Its end and, if it is our child, its stop are noticed
 * without a look. */
static bool may_skip_look(const struct agent_engine *engine, struct shell_engine *slot, uint64_t now_us)
{
    if (agent_job_has_launcher(&engine->running) || !agent_engine_is_idle(engine)) {
        return false;
    }
    const bool is_due = now_us - slot->scanned_us >= SCAN_EVERY_US;
    slot->scanned_us = is_due ? now_us : slot->scanned_us;
    return !is_due;
}

static void watch_segments(struct shell *shell)
{
    enum { PAUSE_FACTOR = 50 }; /* for hosts that make segments all the time */
    const uint64_t begin_us = clock_mono_us();
    bool is_due = false;
    for (size_t i = 0; begin_us >= shell->segments_due_us && i < shell->agent.engines_count; i++) {
        const struct agent_engine *engine = shell->agent.engines[i];
        if (engine->pid == 0 || !agent_job_is_foreign(&engine->running) || agent_job_is_attached(&engine->running)) {
            continue;
        }
        is_due = is_due || segments_have_changed(&shell->segments_stamp);
        if (!is_due) {
            return;
        }
        char *job = shell_job_folder(shell, engine->running.name);
        scope_watch(job);
        mem_free(job);
    }
    if (is_due) {
        shell->segments_due_us =
            begin_us + MIN_OF(PAUSE_FACTOR * (clock_mono_us() - begin_us), (uint64_t)SCAN_EVERY_US);
    }
}

/* Its command line says what an earlier agent, of any release, has started it with. */
static void follow_options(struct shell *shell, struct agent_engine *engine, struct agent_actions *actions)
{
    struct buf command = command_of(engine->pid);
    const char *option = command.length > 0 ? engine_command_outdated(shell, &command) : NULL;
    option = option != NULL ? option : agent_outdated_share(&shell->agent, engine);
    option = agent_is_below_floor(engine) ? "version" : option;
    if (option != NULL) {
        LOG_I("agent", "option_changed", "job=%s option=%s", engine->running.name, option);
    }
    agent_compared(engine, option != NULL, loop_now_us(&shell->loop), actions);
    buf_free(&command);
}

void shell_watch_jobs(struct shell *shell)
{
    struct agent_actions actions = {0};
    const bool is_any_stopped = proc_has_stopped_child();
    watch_segments(shell);
    for (size_t i = 0; i < shell->agent.engines_count; i++) {
        struct agent_engine *engine = shell->agent.engines[i];
        int pids[WATCHED_MAX];
        struct agent_process processes[WATCHED_MAX];
        size_t count = 0;
        if (engine->pid == 0) {
            continue;
        }
        uint64_t now_us = loop_now_us(&shell->loop);
        struct shell_engine *slot = shell_engine_of(shell, engine->running.name, true);
        const bool is_due = engine->options == OPTIONS_UNKNOWN || agent_is_below_floor(engine);
        if ((engine->phase == AGENT_LIVE || engine->phase == AGENT_WARM) && is_due) {
            follow_options(shell, engine, &actions);
        }
        if (!is_any_stopped && may_skip_look(engine, slot, now_us)) {
            continue;
        }
        size_t pids_count = watched_pids(shell, engine, slot, now_us, pids);
        for (size_t j = 0; j < pids_count; j++) {
            struct agent_process *process = &processes[count];
            *process = (struct agent_process){.pid = pids[j], .state = proc_state(pids[j])};
            if (process->state == 0) {
                continue;
            }
            if (is_quiet(engine, pids[j], now_us) && !agent_engine_is_idle(engine)) {
                process->runnable = proc_runnable(pids[j]);
                process->cpu_us = proc_cpu_us(pids[j]);
            }
            count++;
        }
        agent_watch(&shell->agent, engine, processes, count, now_us, &actions);
    }
    shell_perform(shell, &actions);
}
