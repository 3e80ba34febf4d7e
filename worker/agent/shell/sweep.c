/* worker/agent/shell/sweep.c: see sweep.h. */
#include "worker/agent/shell/sweep.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/log.h"
#include "proto/files.h"
#include "worker/agent/shell/survey.h"

#define GONE ".gone-"

enum { ID_LENGTH = PROTO_FILES_ID_BYTES - 1, KEEP_S = SWEEP_KEEP_DAYS * 86400 };

static const char *place(const char *folder, const char *name, const char *ending, char out[PATH_MAX])
{
    (void)format_into(out, PATH_MAX, "%s/%s%s", folder, name, ending);
    return out;
}

/* 0: it is not there. */
static uint64_t modified_us(const char *path)
{
    struct stat info;
    return lstat(path, &info) == 0 ? (uint64_t)info.st_mtim.tv_sec * 1000000 + (uint64_t)info.st_mtim.tv_nsec / 1000
                                   : 0;
}

static bool is_older(const struct sweep *sweep, const char *path, uint64_t age_s)
{
    return sweep->now_us >= modified_us(path) + age_s * 1000000;
}

static bool is_gone(const char *name)
{
    return strncmp(name, GONE, strlen(GONE)) == 0;
}

static bool has_gone(const char *folder)
{
    struct file_names names = file_list(folder);
    bool has = false;
    for (size_t i = 0; i < names.count && !has; i++) {
        has = is_gone(names.items[i]);
    }
    file_names_free(&names);
    return has;
}

/* False: it is still there, as when an earlier one of that name is being deleted. */
static bool set_aside(const char *folder, const char *name, const char *into, const char *event)
{
    char from[PATH_MAX], to[PATH_MAX];
    if (rename(place(folder, name, "", from), place(into, GONE, name, to)) != 0) {
        return errno == ENOENT;
    }
    LOG_I("agent", event, "folder=%s", log_quoted(from));
    return true;
}

void sweep_finish(const char *folder)
{
    struct file_names names = file_list(folder);
    for (size_t i = 0; i < names.count; i++) {
        struct error error = {0};
        char path[PATH_MAX];
        if (is_gone(names.items[i]) && file_remove_tree(place(folder, names.items[i], "", path), &error) != STATUS_OK) {
            LOG_W("agent", "model_not_removed", "detail=%s", log_quoted(error.text));
        }
    }
    file_names_free(&names);
}

/* file_write_atomic appends six random letters or digits. An operator's copy would end in a word or a date. */
static bool is_temporary(const char *name)
{
    return fnmatch("@(*.json|*.files|*.here|engines.key|endpoint|coordinators|metrics|sums|probe|seeded).??????", name,
                   FNM_EXTMATCH) == 0 &&
           strpbrk(name + strlen(name) - 5, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != NULL &&
           strpbrk(name + strlen(name) - 6, "abcdefghijklmnopqrstuvwxyz") != NULL;
}

static void remove_stray_files(const struct sweep *sweep, const char *folder, const struct file_names *names)
{
    for (size_t i = 0; i < names->count; i++) {
        const char *name = names->items[i];
        char path[PATH_MAX];
        if ((is_temporary(name) || fnmatch("*@*-version.log", name, 0) == 0) &&
            is_older(sweep, place(folder, name, "", path), KEEP_S)) {
            (void)unlink(path);
        }
    }
}

/* ---- the models' folder ------------------------------------------------------------------------------------------ */

/* Whether the name is an id with that ending. */
static bool take_id(const char *name, const char *ending, char id[PROTO_FILES_ID_BYTES])
{
    (void)format_into(id, PROTO_FILES_ID_BYTES, "%.*s", ID_LENGTH, name);
    return strspn(name, "0123456789abcdef") == ID_LENGTH && strcmp(name + ID_LENGTH, ending) == 0;
}

/* The list goes last, since the rest is found by it. */
static void remove_model(const struct sweep *sweep, const char *id)
{
    static const char *const endings[] = {".here", ".lock", ".files"};
    const bool is_aside = set_aside(sweep->models, id, sweep->models, "model_removed");
    for (size_t i = 0; is_aside && i < COUNT_OF(endings); i++) {
        char path[PATH_MAX];
        (void)unlink(place(sweep->models, id, endings[i], path));
    }
}

/* Of the archived lists whose files take room here. */
struct oldest {
    char id[PROTO_FILES_ID_BYTES]; /* "": there is none */
    uint64_t used_us;
};

static void look_at_list(const struct sweep *sweep, const char id[PROTO_FILES_ID_BYTES], struct oldest *oldest)
{
    char list[PATH_MAX], folder[PATH_MAX];
    const uint64_t used_us = modified_us(place(sweep->models, id, ".files", list));
    if (sweep->is_first || sweep->uses_files(sweep->context, id)) {
        const struct timespec now = {.tv_sec = (time_t)(sweep->now_us / 1000000),
                                     .tv_nsec = (long)(sweep->now_us % 1000000 * 1000)};
        (void)utimensat(AT_FDCWD, list, (struct timespec[]){now, now}, 0); /* its age is that of its last use */
    } else if (proto_files_listed(sweep->archived, id)) {
        if (file_exists(place(sweep->models, id, "", folder)) && used_us < oldest->used_us) {
            memcpy(oldest->id, id, sizeof(oldest->id));
            oldest->used_us = used_us;
        }
    } else if (sweep->lacks_room || is_older(sweep, list, sweep->keep_s)) {
        remove_model(sweep, id);
    }
}

static void look_at_import(const struct sweep *sweep, const char *name)
{
    char path[PATH_MAX];
    if (!sweep->lacks_room &&
        !is_older(sweep, place(sweep->models, name, "", path), MAX_OF(sweep->keep_s, (uint64_t)1))) {
        return;
    }
    const int lock = open(place(sweep->models, name, "/" SURVEY_LOCK, path), O_RDWR | O_CLOEXEC);
    if (lock < 0 || flock(lock, LOCK_EX | LOCK_NB) == 0) {
        (void)set_aside(sweep->models, name, sweep->models, "model_removed");
    }
    if (lock >= 0) {
        close(lock);
    }
}

static void remove_dead_links(const struct sweep *sweep)
{
    char folder[PATH_MAX], link[PATH_MAX];
    struct file_names names = file_list(place(sweep->models, "adapters", "", folder));
    for (size_t i = 0; i < names.count; i++) {
        if (!file_exists(place(folder, names.items[i], "", link))) {
            (void)unlink(link);
        }
    }
    file_names_free(&names);
}

static void tell_here(const struct sweep *sweep, const struct file_names *names, bool are_used)
{
    for (size_t i = 0; i < names->count; i++) {
        char id[PROTO_FILES_ID_BYTES], mark[PATH_MAX];
        if (take_id(names->items[i], ".files", id) && sweep->uses_files(sweep->context, id) == are_used &&
            file_exists(place(sweep->models, id, ".here", mark))) {
            sweep->is_here(sweep->context, id);
        }
    }
}

bool sweep_models(const struct sweep *sweep)
{
    struct oldest oldest = {.used_us = UINT64_MAX};
    struct file_names names = file_list(sweep->models);
    for (size_t i = 0; i < names.count; i++) {
        char id[PROTO_FILES_ID_BYTES];
        if (take_id(names.items[i], ".files", id)) {
            look_at_list(sweep, id, &oldest);
        } else if (fnmatch(SURVEY_IMPORT "????????????????", names.items[i], 0) == 0) {
            look_at_import(sweep, names.items[i]);
        }
    }
    if (sweep->lacks_room && oldest.id[0] != '\0' && !has_gone(sweep->models)) {
        remove_model(sweep, oldest.id);
    }
    remove_dead_links(sweep);
    remove_stray_files(sweep, sweep->models, &names);
    tell_here(sweep, &names, false);
    tell_here(sweep, &names, true);
    file_names_free(&names);
    return has_gone(sweep->models);
}

/* ---- the state folder -------------------------------------------------------------------------------------------- */

bool sweep_state(const struct sweep *sweep)
{
    char jobs[PATH_MAX], path[PATH_MAX];
    struct file_names names = file_list(sweep->state);
    remove_stray_files(sweep, sweep->state, &names);
    file_names_free(&names);
    names = file_list(place(sweep->state, "jobs", "", jobs));
    for (size_t i = 0; i < names.count; i++) {
        const char *name = names.items[i];
        if (is_older(sweep, place(jobs, name, "", path), KEEP_S) &&
            is_older(sweep, place(jobs, name, "/engine.log", path), KEEP_S) && !sweep->has_job(sweep->context, name)) {
            (void)set_aside(jobs, name, sweep->state, "job_folder_removed"); /* in jobs/, any name may be a model's */
        }
    }
    file_names_free(&names);
    return has_gone(sweep->state);
}
