/* cli/up/processes: see processes.h. */
#include "cli/up/processes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/file.h"
#include "base/mem.h"
#include "net/proc.h"

enum { COMMAND_MAX = 64 << 10 };

static const char *const programs[PROCESS_KINDS] = {[PROCESS_ROUTER] = "shoal-router",
                                                    [PROCESS_AGENT] = "shoal-worker",
                                                    [PROCESS_ENGINE] = "shoal-engine",
                                                    [PROCESS_COORDINATOR] = "shoal-coordinator"};

/* Whether both are one folder, which two spellings may have. */
static bool is_same_folder(const char *a, const char *b)
{
    struct stat of_a, of_b;
    return strcmp(a, b) == 0 ||
           (stat(a, &of_a) == 0 && stat(b, &of_b) == 0 && of_a.st_dev == of_b.st_dev && of_a.st_ino == of_b.st_ino);
}

/* The path's last part, which it loses; NULL: it has only one. */
static const char *cut_last(char *path)
{
    char *slash = strrchr(path, '/');
    if (slash == NULL)
        return NULL;
    *slash = '\0';
    return slash + 1;
}

/* DIR/keys/NAME.key of this DIR, or an engine's DIR/NAME/engines.key: the name. */
static bool take_identity(const char *path, const char *dir, struct process *out)
{
    char *folder = mem_strdup(path);
    const char *file = cut_last(folder), *above = file != NULL ? cut_last(folder) : NULL;
    const char *end = file != NULL ? strrchr(file, '.') : NULL;
    const bool is_engines = above != NULL && strcmp(file, "engines.key") == 0,
               is_named = above != NULL && end != NULL && strcmp(above, "keys") == 0,
               is_ours = (is_engines || is_named) && is_same_folder(folder, dir);
    if (is_ours)
        snprintf(out->name, sizeof(out->name), "%.*s", is_engines ? (int)strlen(above) : (int)(end - file),
                 is_engines ? above : file);
    mem_free(folder);
    return is_ours;
}

/* An engine's command may begin with its launcher's, which is a shoal-worker: the last program named counts. */
static void take_program(const char *argument, struct process *out)
{
    const char *slash = strrchr(argument, '/'), *program = slash != NULL ? slash + 1 : argument;
    for (size_t kind = 0; kind < PROCESS_KINDS; kind++) {
        if (programs[kind] != NULL && strcmp(program, programs[kind]) == 0)
            out->kind = (enum process_kind)kind;
    }
}

bool process_recognise(struct bytes command, const char *dir, struct process *out)
{
    const char *at = command.length > 0 ? (const char *)command.data : "", *end = at + command.length, *before = "";
    bool supervises = false;
    out->kind = PROCESS_KINDS; /* none yet */
    for (; at < end && memchr(at, '\0', (size_t)(end - at)) != NULL; at += strlen(at) + 1) {
        if (strcmp(before, "--identity") == 0)
            return out->kind != PROCESS_KINDS && take_identity(at, dir, out);
        if (supervises && strcmp(before, "--dir") == 0) {
            out->kind = PROCESS_SUPERVISOR;
            snprintf(out->name, sizeof(out->name), "supervisor");
            return is_same_folder(at, dir);
        }
        supervises = supervises || strcmp(at, "supervise") == 0;
        take_program(at, out);
        before = at;
    }
    return false;
}

size_t processes_find(const char *dir, struct process found[PROCESSES_MAX])
{
    struct file_names names = file_list("/proc");
    size_t count = 0;
    struct buf command;
    buf_init(&command, COMMAND_MAX);
    for (size_t i = 0; i < names.count && count < PROCESSES_MAX; i++) {
        char path[64];
        struct error error;
        struct process *process = &found[count];
        process->pid = (int)strtol(names.items[i], NULL, 10);
        if (process->pid <= 0 || process->pid == getpid())
            continue;
        snprintf(path, sizeof(path), "/proc/%d/cmdline", process->pid);
        buf_clear(&command);
        if (file_read(path, COMMAND_MAX, &command, &error) != STATUS_OK || command.length == 0 ||
            !process_recognise(buf_bytes(&command), dir, process))
            continue;
        process->start_ticks = proc_start_ticks(process->pid);
        count += process->start_ticks != 0;
    }
    buf_free(&command);
    file_names_free(&names);
    return count;
}

void process_describe(const struct process *process, char *out, size_t out_size)
{
    static const char *const words[PROCESS_KINDS] = {"the ", "router ", "node ", "an engine of ", "coordinator "};
    snprintf(out, out_size, "%s%s", words[process->kind], process->name);
}
