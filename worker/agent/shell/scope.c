/* worker/agent/shell/scope.c: see scope.h. */
#include "worker/agent/shell/scope.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/proc.h"
#include "worker/agent/shell/segments.h"

enum { TEXT_MAX = 1 << 20, PATH_BYTES = 4096 };

static const char file_name[] = "scope.json";

/* Empty if it can't be read. The caller frees it. */
static struct buf read_text(const char *folder, const char *name)
{
    struct buf text;
    char *path = file_join(folder, name);
    buf_init(&text, TEXT_MAX);
    if (file_read(path, TEXT_MAX, &text, &(struct error){0}) != STATUS_OK) {
        buf_clear(&text);
    }
    mem_free(path);
    return text;
}

struct buf scope_boot_id(void)
{
    return read_text("/proc/sys/kernel/random", "boot_id");
}

/* Writes to one of the kernel's files in a cgroup. */
static bool tell(const char *cgroup, const char *name, int number)
{
    char *path = file_join(cgroup, name);
    const int file = open(path, O_WRONLY | O_CLOEXEC);
    const bool told = file >= 0 && dprintf(file, "%d\n", number) > 0;
    if (file >= 0) {
        close(file);
    }
    mem_free(path);
    return told;
}

struct pids {
    int *items;
    size_t count, capacity;
};

static void add_session(struct pids *pids, int64_t session)
{
    struct file_names names = file_list("/proc");
    for (size_t i = 0; i < names.count; i++) {
        const int pid = (int)strtol(names.items[i], NULL, 10);
        if (pid > 1 && getsid(pid) == session) {
            *ARRAY_PUSH(pids) = pid;
        }
    }
    file_names_free(&names);
}

static bool move(int pid, const char *cgroup)
{
    return tell(cgroup, "cgroup.procs", pid);
}

/* Moves the job into a new cgroup below ours. False: there is no unified hierarchy there, or we may not. */
static bool enter_cgroup(const char *cgroups, int leader, char path[PATH_BYTES])
{
    struct buf text = read_text("/proc/self", "cgroup");
    const char *lines = buf_text(&text), *own = strncmp(lines, "0::", 3) == 0 ? lines : strstr(lines, "\n0::");
    own = own != NULL ? strchr(own, '/') : NULL;
    snprintf(path, PATH_BYTES, "%s/unified/cgroup.procs", cgroups);
    const char *below = file_exists(path) ? "/unified" : ""; /* systemd's hybrid layout */
    const int length =
        own != NULL ? snprintf(path, PATH_BYTES, "%s%s%.*s", cgroups, below, (int)strcspn(own, "\n"), own) : 0;
    buf_free(&text);
    if (length <= 0 || length > PATH_BYTES - 64) {
        return false;
    }
    snprintf(path + length, PATH_BYTES - (size_t)length, "/cgroup.procs");
    if (access(path, W_OK) != 0) {
        return false;
    }
    /* Agents in containers may share a cgroup and count their processes apart, so the id alone is not unique. */
    snprintf(path + length, PATH_BYTES - (size_t)length, "/shoal-job-%d-%" PRIu64, leader, proc_start_ticks(leader));
    if ((mkdir(path, 0755) == 0 || errno == EEXIST) && move(leader, path)) {
        struct pids pids = {0};
        add_session(&pids, leader); /* a move takes milliseconds, in which it may have forked */
        for (size_t i = 0; i < pids.count; i++) {
            (void)move(pids.items[i], path);
        }
        ARRAY_FREE(&pids);
        return true;
    }
    (void)rmdir(path);
    return false;
}

enum status scope_open(const char *job, int leader, const char *cgroups, struct error *error)
{
    char cgroup[PATH_BYTES];
    struct buf text, boot = scope_boot_id();
    segments_begin(job);
    const bool has_cgroup = enter_cgroup(cgroups, leader, cgroup);
    LOG_I("agent", "job_scope", "pid=%d cgroup=%s", leader, log_quoted(has_cgroup ? cgroup : "none"));
    buf_init(&text, TEXT_MAX);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_integer(&json, "session", leader);
    json_add_count(&json, "start_ticks", proc_start_ticks(leader));
    json_add_bytes(&json, "boot", buf_bytes(&boot));
    json_add_text(&json, "cgroup", has_cgroup ? cgroup : "");
    json_end(&json);
    buf_append_u8(&text, '\n');
    char *path = file_join(job, file_name);
    const enum status status = file_write_atomic(path, buf_bytes(&text), 0600, error);
    mem_free(path);
    buf_free(&text);
    buf_free(&boot);
    return status;
}

/* NULL: there is none, or it is of an earlier boot. */
static struct json *read_scope(const char *job)
{
    struct json *scope = NULL;
    struct buf text = read_text(job, file_name), boot = scope_boot_id();
    if (text.length > 0 && json_parse(buf_bytes(&text), &scope, &(struct error){0}) == STATUS_OK &&
        !bytes_equal(json_string(json_get(scope, "boot")), buf_bytes(&boot))) {
        json_free(scope);
        scope = NULL;
    }
    buf_free(&text);
    buf_free(&boot);
    return scope;
}

/* NULL: it has none. */
static const char *cgroup_of(const struct json *scope)
{
    const char *cgroup = json_text(json_get(scope, "cgroup"));
    return cgroup != NULL && cgroup[0] == '/' ? cgroup : NULL;
}

/* A process holds its devices until its last thread has gone, which may be long after the first one became a zombie. */
static bool kill_if_alive(int pid)
{
    char path[64];
    struct stat threads; /* the folder has two links, and one for each thread */
    snprintf(path, sizeof(path), "/proc/%d/task", pid);
    const bool is_alive = proc_start_ticks(pid) != 0 || (stat(path, &threads) == 0 && threads.st_nlink > 3);
    if (is_alive) {
        (void)kill(pid, SIGKILL);
    }
    return is_alive;
}

static void add_cgroup(struct pids *pids, const char *cgroup)
{
    struct buf text = read_text(cgroup, "cgroup.procs");
    char *end;
    for (const char *at = buf_text(&text);; at = end) {
        const long pid = strtol(at, &end, 10);
        if (end == at) {
            break;
        }
        if (pid > 1 && pid <= INT32_MAX) {
            *ARRAY_PUSH(pids) = (int)pid;
        }
    }
    buf_free(&text);
}

/* The kernel gives no process the id of a session that still has members. So if another process has the leader's id, the
 * session is over. */
static struct pids members_of(const struct json *scope)
{
    struct pids pids = {0};
    const int64_t session = json_integer(json_get(scope, "session"), 0);
    const uint64_t now_ticks = session > 1 && session <= INT32_MAX ? proc_start_ticks((int)session) : 0;
    if (cgroup_of(scope) != NULL) {
        add_cgroup(&pids, cgroup_of(scope));
    }
    if (session > 1 && session != getsid(0) &&
        (now_ticks == 0 || now_ticks == (uint64_t)json_integer(json_get(scope, "start_ticks"), 0))) {
        add_session(&pids, session);
    }
    return pids;
}

static void note_segments(const char *job, const struct json *scope, bool reads_mappings)
{
    struct pids pids = members_of(scope);
    if (pids.count > 0) {
        segments_note(job, pids.items, pids.count, reads_mappings);
    }
    ARRAY_FREE(&pids);
}

bool scope_visit(const char *job, void (*visit)(void *context, int pid), void *context)
{
    struct json *scope = read_scope(job);
    struct pids pids = members_of(scope);
    const size_t count = pids.count;
    for (size_t i = 0; i < count; i++) {
        size_t first = 0;
        while (pids.items[first] != pids.items[i]) {
            first++;
        }
        if (first == i) {
            visit(context, pids.items[i]);
        }
    }
    ARRAY_FREE(&pids);
    json_free(scope);
    return count > 0;
}

void scope_watch(const char *job)
{
    struct json *scope = read_scope(job);
    note_segments(job, scope, false);
    json_free(scope);
}

size_t scope_kill(const char *job)
{
    size_t count = 0;
    struct json *scope = read_scope(job);
    note_segments(job, scope, true);
    struct pids pids = members_of(scope); /* again, since that took time */
    if (cgroup_of(scope) != NULL) {
        (void)tell(cgroup_of(scope), "cgroup.kill", 1); /* since Linux 5.14; it also catches what is being forked */
    }
    for (size_t i = 0; i < pids.count; i++) {
        count += kill_if_alive(pids.items[i]);
    }
    ARRAY_FREE(&pids);
    json_free(scope);
    return count;
}

void scope_close(const char *job)
{
    struct json *scope = read_scope(job);
    char *path = file_join(job, file_name);
    if (cgroup_of(scope) != NULL && rmdir(cgroup_of(scope)) != 0) {
        LOG_D("agent", "cgroup_not_removed", "path=%s errno=%m", log_quoted(cgroup_of(scope)));
    }
    if (scope != NULL) {
        segments_remove(job);
    }
    (void)unlink(path);
    mem_free(path);
    json_free(scope);
}
