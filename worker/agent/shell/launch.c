/* worker/agent/shell/launch.c: see launch.h. One thread that sleeps until a signal comes; ranks ask the kernel to end
 * them with it. */
#include "worker/agent/shell/launch.h"

#include <signal.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"

extern char **environ;

enum {
    RANKS_MAX = 1024,
    WORDS_US = 500000, /* time for the agent and the other ranks to report which rank was lost */
    GRACE_US = 1000000,
    LOOK_US = 50000
};

struct job {
    pid_t *pids; /* 0: it has ended */
    unsigned ranks, left;
    int status;                 /* of the first rank that was killed, or else of the first that failed */
    bool lost;                  /* one was killed, and not by us */
    bool told;                  /* the ranks were asked to end, by SIGTERM */
    bool killed;                /* those that were left, by SIGKILL */
    uint64_t term_us;           /* when to send SIGTERM after a failure; 0: no rank has failed */
    uint64_t seen_us, grace_us; /* the last check since SIGTERM, and the grace time used so far */
};

static void signal_all(const struct job *job, int number)
{
    for (unsigned i = 0; i < job->ranks; i++) {
        if (job->pids[i] != 0)
            (void)kill(job->pids[i], number);
    }
}

/* Records a rank's failure. A killed rank delays SIGTERM, so that the others and the agent can report which one it was;
 * our exit status can't. It overrides an earlier failure, which it may have caused. */
static void fail(struct job *job, int status, bool lost)
{
    if (job->status != 0 && (!lost || job->lost))
        return;
    job->status = status;
    job->lost = lost;
    job->term_us = clock_mono_us() + (lost && !job->told ? WORDS_US : 0);
}

/* Sends SIGTERM, then SIGKILL. Each check adds a bounded time, so that a stalled machine doesn't use up the grace
 * period. */
static void end_others(struct job *job)
{
    const uint64_t now_us = clock_mono_us();
    if (job->term_us == 0 || now_us < job->term_us)
        return;
    if (!job->told) {
        signal_all(job, SIGTERM);
        signal_all(job, SIGCONT); /* one that is stopped should hear it, too */
        job->told = true;
    }
    job->grace_us += job->seen_us != 0 ? MIN_OF(now_us - job->seen_us, (uint64_t)2 * LOOK_US) : 0;
    job->seen_us = now_us;
    if (job->grace_us >= GRACE_US) {
        signal_all(job, SIGKILL);
        job->killed = true;
    }
}

/* Whether somebody else's signal ended the rank. It may be reaped after those that ended because of it, and after they all
 * were asked to end: a process that is killed while it computes takes a while to go. */
static bool is_lost(const struct job *job, int status)
{
    return WIFSIGNALED(status) && !(job->told && WTERMSIG(status) == SIGTERM) &&
           !(job->killed && WTERMSIG(status) == SIGKILL);
}

static void start(struct job *job, char **argv, const sigset_t *mask)
{
    char number[16];
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, mask);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    for (unsigned i = 0; i < job->ranks && job->status == 0; i++) {
        (void)snprintf(number, sizeof(number), "%u", i);
        (void)setenv("OMPI_COMM_WORLD_RANK", number, 1);
        const int failed = posix_spawnp(&job->pids[i], argv[0], NULL, &attributes, argv, environ);
        if (failed == 0) {
            job->left++;
            continue;
        }
        job->pids[i] = 0;
        fprintf(stderr, "shoal-worker: rank %u, %s, can't be started: %s\n", i, argv[0], strerror(failed));
        fail(job, 1, false);
    }
    posix_spawnattr_destroy(&attributes);
}

static void reap(struct job *job)
{
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        for (unsigned i = 0; i < job->ranks; i++) {
            if (job->pids[i] != pid)
                continue;
            job->pids[i] = 0;
            job->left--;
            const bool lost = is_lost(job, status);
            if (lost)
                LOG_W("launcher", "rank_killed", "rank=%u pid=%d signal=%d", i, (int)pid, WTERMSIG(status));
            if (status != 0)
                fail(job, WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status), lost);
        }
    }
}

static void watch(struct job *job, const sigset_t *signals)
{
    const struct timespec often = {.tv_nsec = 1000L * LOOK_US};
    while (job->left > 0 || clock_mono_us() < job->term_us) {
        const int number = sigtimedwait(signals, NULL, job->term_us != 0 ? &often : NULL);
        if (number == SIGHUP) {
            signal_all(job, number); /* changes their log level */
        } else if (number > 0 && number != SIGCHLD) {
            signal_all(job, number);
            job->told = true;
            job->term_us = MIN_OF(job->term_us, clock_mono_us());
        }
        reap(job);
        end_others(job);
    }
}

int launch(int argc, char **argv)
{
    char text[64], *end = NULL;
    sigset_t signals, mask;
    log_init(LOG_INFO, "launcher");
    const unsigned long ranks = argc > 3 ? strtoul(argv[2], &end, 10) : 0;
    if (ranks == 0 || ranks > RANKS_MAX || *end != '\0') {
        fprintf(stderr, "Usage: shoal-worker launch N COMMAND [ARGUMENT...]\n");
        return 2;
    }
    struct job job = {.pids = mem_new_array(pid_t, ranks), .ranks = (unsigned)ranks};
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGHUP);
    (void)sigprocmask(SIG_BLOCK, &signals, &mask);
    (void)setenv("OMPI_COMM_WORLD_SIZE", argv[2], 1);
    (void)snprintf(text, sizeof(text), "shoal-%d-%llu", getpid(), (unsigned long long)clock_wall_us());
    (void)setenv("PMIX_NAMESPACE", text, 1); /* tells these ranks from those of another launch */
    start(&job, argv + 3, &mask);
    watch(&job, &signals);
    mem_free(job.pids);
    return job.status;
}
