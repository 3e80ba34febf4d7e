/* worker/agent/shell/pools.c: the memory files that keep the engines' KV pools while engines come and go.
 *
 * One file per job (a stage of a replica), made empty before its first engine starts; the engine sizes and fills it
 * (worker/engine/compute/kvpool) and names it by our descriptor, /proc/<agent>/fd/<n>, which the kernel lets the same
 * user open. It lasts as long as the replica is assigned to this node. An agent that starts anew takes the files of
 * living engines over from them. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/agent/shell/shell.h"

enum { JOB_PIDS_MAX = 128 };

static const char POOL_NAME[] = "shoal-kv";

static struct shell_pool *pool_of(struct shell *shell, const char *job)
{
    for (size_t i = 0; i < AGENT_ENGINES_MAX; i++) {
        if (shell->pools[i].file != 0 && strcmp(shell->pools[i].job, job) == 0) {
            return &shell->pools[i];
        }
    }
    return NULL;
}

static void keep(struct shell *shell, const char *job, int file)
{
    for (size_t i = 0; i < AGENT_ENGINES_MAX; i++) {
        struct shell_pool *pool = &shell->pools[i];
        if (pool->file == 0) {
            pool->file = file;
            snprintf(pool->job, sizeof(pool->job), "%s", job);
            return;
        }
    }
    close(file); /* more files than engines can be: impossible after a sweep, and harmless */
}

bool shell_pool_path(struct shell *shell, const char *job, char *out, size_t out_size)
{
    struct shell_pool *pool = pool_of(shell, job);
    if (pool == NULL) {
        int file = memfd_create(POOL_NAME, MFD_CLOEXEC);
        if (file <= 0) {
            LOG_W("agent", "no_pool_file", "job=%s", job); /* its cache will end with its process */
            return false;
        }
        keep(shell, job, file);
        pool = pool_of(shell, job);
    }
    snprintf(out, out_size, "/proc/%d/fd/%d", (int)getpid(), pool != NULL ? pool->file : -1);
    return pool != NULL;
}

size_t shell_memory_files(int pid, const char *name, int access, int *files, size_t files_max)
{
    char folder[32], wanted[64];
    snprintf(folder, sizeof(folder), "/proc/%d/fd", pid);
    snprintf(wanted, sizeof(wanted), "/memfd:%s", name);
    size_t count = 0;
    struct file_names names = file_list(folder);
    for (size_t i = 0; i < names.count && count < files_max; i++) {
        char link[64] = {0};
        char *path = file_join(folder, names.items[i]);
        if (readlink(path, link, sizeof(link) - 1) > 0 && strncmp(link, wanted, strlen(wanted)) == 0) {
            int file = open(path, access | O_CLOEXEC);
            if (file > 0) {
                files[count++] = file;
            }
        }
        mem_free(path);
    }
    file_names_free(&names);
    return count;
}

/* The engine's pool file, opened anew; 0: it has none. */
static int find_pool(int pid)
{
    int file = 0;
    return shell_memory_files(pid, POOL_NAME, O_RDWR, &file, 1) > 0 ? file : 0;
}

/* The launcher has none: its ranks have. */
static int find_pool_of_job(const struct shell *shell, const char *name)
{
    int pids[JOB_PIDS_MAX], file = 0;
    char *job = shell_job_folder(shell, name);
    const size_t count = shell_job_pids(job, pids, JOB_PIDS_MAX);
    for (size_t i = 0; i < count && file == 0; i++) {
        file = find_pool(pids[i]);
    }
    mem_free(job);
    return file;
}

void shell_pools_take_over(struct shell *shell)
{
    for (size_t i = 0; i < shell->agent.engines_count; i++) {
        const struct agent_engine *engine = shell->agent.engines[i];
        int file = engine->pid != 0 ? find_pool(engine->pid) : 0;
        if (file == 0 && engine->pid != 0 && engine->running.ranks > 1) {
            file = find_pool_of_job(shell, engine->running.name);
        }
        if (file > 0) {
            keep(shell, engine->running.name, file);
        }
    }
}

void shell_pools_sweep(struct shell *shell)
{
    for (size_t p = 0; p < AGENT_ENGINES_MAX; p++) {
        struct shell_pool *pool = &shell->pools[p];
        bool wanted = false;
        for (size_t i = 0; i < shell->agent.engines_count && pool->file != 0; i++) {
            const struct agent_engine *engine = shell->agent.engines[i]; /* an adopted one has no job yet */
            wanted = wanted || strcmp(engine->job.name, pool->job) == 0 || strcmp(engine->running.name, pool->job) == 0;
        }
        if (pool->file != 0 && !wanted) {
            close(pool->file);
            *pool = (struct shell_pool){0};
        }
    }
}
