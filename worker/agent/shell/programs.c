/* worker/agent/shell/programs.c: which other inference servers this node has.
 *
 * A kind counts from the moment its program is found. Its version follows when the program has printed it, which takes
 * vLLM many seconds, and placement avoids one that is too old. Starts wait for it, since flags depend on it. The engine also checks the running server.
 * A library's version is in the name of its file. */
#include <glob.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "proto/servers.h"
#include "worker/agent/shell/shell.h"

enum { SEEK_EVERY_US = 2000000, PATIENCE_US = 300000000, OUTPUT_MAX = 1 << 20 };

/* Changes with the file; 0: it is not one that we may run (X_OK) or load (R_OK). */
static uint64_t stamp_of(const char *path, int use)
{
    struct stat info;
    const bool runs = stat(path, &info) == 0 && S_ISREG(info.st_mode) && access(path, use) == 0;
    return runs ? (info.st_ino ^ ((uint64_t)info.st_mtime << 32)) | 1 : 0;
}

/* In the first of the folders that has it, as a shell would, but only in absolute ones. Returns its stamp. */
static uint64_t find_in(const char *folders, uint64_t (*look)(char *folder, const char *name), const char *name,
                        char path[PATH_MAX])
{
    uint64_t stamp = 0;
    for (const char *folder = folders; folder != NULL && *folder != '\0' && stamp == 0;) {
        const size_t length = strcspn(folder, ":");
        snprintf(path, PATH_MAX, "%.*s", (int)length, folder);
        stamp = folder[0] == '/' ? look(path, name) : 0;
        folder += length + (folder[length] == ':');
    }
    return stamp;
}

/* These turn the folder's path into the file's. */
static uint64_t look_for_program(char *path, const char *name)
{
    snprintf(path + strlen(path), PATH_MAX - strlen(path), "/%s", name);
    return stamp_of(path, X_OK);
}

/* Where a system, conda and pip put it, seen from a folder of libraries or of programs. */
static uint64_t look_for_library(char *path, const char *name)
{
    char pattern[PATH_MAX + 256];
    glob_t found = {0};
    uint64_t stamp = 0;
    snprintf(pattern, sizeof(pattern),
             "%s/{,../lib/,../lib/*-linux-gnu/,../lib/python3*/*-packages/onnxruntime/capi/}%s*", path, name);
    if (glob(pattern, GLOB_BRACE, NULL, &found) == 0) {
        snprintf(path, PATH_MAX, "%s", found.gl_pathv[0]);
        stamp = stamp_of(path, R_OK);
    }
    globfree(&found);
    return stamp;
}

static uint64_t find(const struct kind *kind, const char *wanted, char path[PATH_MAX])
{
    const bool is_library = (kind->features & KIND_LIBRARY) != 0;
    if (wanted[0] == '/') {
        snprintf(path, PATH_MAX, "%s", wanted);
        return stamp_of(path, is_library ? R_OK : X_OK);
    }
    const uint64_t stamp = is_library ? find_in(getenv("LD_LIBRARY_PATH"), look_for_library, wanted, path) : 0;
    return stamp != 0 ? stamp : find_in(getenv("PATH"), is_library ? look_for_library : look_for_program, wanted, path);
}

/* libonnxruntime.so.1.32.0, to which shorter names are links. */
static void read_library_version(struct shell_program *program)
{
    char *file = realpath(program->path, NULL);
    const char *ending = file != NULL ? strstr(strrchr(file, '/'), ".so.") : NULL;
    ending = ending != NULL ? ending + strlen(".so.") : "";
    snprintf(program->version, sizeof(program->version), "%.*s", (int)strspn(ending, "0123456789."), ending);
    free(file);
}

static char *output_path(const struct shell_program *program)
{
    char name[64];
    snprintf(name, sizeof(name), "%s-version.log", program->name);
    return file_join(program->shell->options.state, name);
}

static void list_unversioned(struct shell *shell)
{
    char *list = shell->agent.unversioned;
    list[0] = '\0';
    for (size_t i = 0; i < COUNT_OF(shell->programs); i++) {
        if (shell->programs[i].proc.pid != 0) {
            (void)format_into(list + strlen(list), AGENT_SERVERS_BYTES - strlen(list), "%s|", shell->programs[i].name);
        }
    }
}

static void answered(struct proc *proc, int exit_status, int signal_number)
{
    struct shell_program *program = proc->context;
    struct buf output;
    char *path = output_path(program);
    buf_init(&output, OUTPUT_MAX);
    if (file_read(path, OUTPUT_MAX, &output, &(struct error){0}) == STATUS_OK &&
        kind_find_version(program->kind, buf_bytes(&output), program->version)) {
        LOG_I("agent", "engine_version", "kind=%s version=%s", program->name, log_quoted(program->version));
    } else {
        program->version[0] = '\0';
        LOG_W("agent", "engine_version_unknown", "kind=%s status=%d signal=%d output=%s", program->name, exit_status,
              signal_number, log_quoted(path));
    }
    buf_free(&output);
    mem_free(path);
    list_unversioned(program->shell);
}

static void ask_version(struct shell_program *program, uint64_t now_us)
{
    struct error error = {0};
    char *output = output_path(program);
    const char *const argv[] = {program->path, program->kind->version_argument, NULL};
    const char *const environment[] = {"VLLM_NO_USAGE_STATS=1", "DO_NOT_TRACK=1", KIND_AGENTS_SECRETS, NULL};
    const struct proc_config config = {
        .argv = argv, .env = environment, .log_path = output, .new_session = true, .nice = 10};
    (void)unlink(output);
    program->proc = (struct proc){.context = program, .exited = answered};
    program->asked_us = now_us;
    if (proc_start(&program->shell->loop, &config, &program->proc, &error) != STATUS_OK) {
        LOG_W("agent", "engine_version_unknown", "kind=%s detail=%s", program->name, log_quoted(error.text));
    }
    mem_free(output);
    list_unversioned(program->shell);
}

/* With its children: the program may be a script. */
static void end_child(const struct shell_program *program)
{
    (void)kill(-program->proc.pid, SIGKILL);
}

static void seek(struct shell_program *program, const char *wanted, uint64_t now_us)
{
    const bool is_first = program->shell->programs_sought_us == 0;
    const uint64_t stamp = find(program->kind, wanted, program->path);
    if (stamp == 0 && (program->stamp != 0 || (is_first && wanted[0] == '/'))) {
        LOG_W("agent", "engine_missing", "kind=%s program=%s", program->name, log_quoted(wanted));
    } else if (stamp != program->stamp) {
        LOG_I("agent", "engine_found", "kind=%s program=%s", program->name, log_quoted(program->path));
        program->version[0] = '\0';
        if (program->kind->features & KIND_LIBRARY) {
            read_library_version(program);
        } else if (program->kind->version_argument != NULL) {
            ask_version(program, now_us);
        }
    }
    program->stamp = stamp;
}

static void look_after(struct shell *shell, size_t at, struct bytes name, const char *wanted)
{
    CHECK(at < COUNT_OF(shell->programs));
    const uint64_t now_us = loop_now_us(&shell->loop);
    struct shell_program *program = &shell->programs[at];
    program->shell = shell;
    (void)bytes_to_text(program->name, sizeof(program->name), name);
    (void)settings_cut_build(&name);
    program->kind = kind_find(name);
    if (program->proc.pid == 0) {
        seek(program, wanted, now_us);
    } else if (now_us - program->asked_us > PATIENCE_US) {
        end_child(program);
    }
}

void shell_programs_tick(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (shell->options.stop_engines ||
        (shell->programs_sought_us != 0 && now_us - shell->programs_sought_us < SEEK_EVERY_US)) {
        return;
    }
    policy_join_dials(&shell->options.engine_dials, shell->dials);
    allowed_write_policy(&shell->options.engine_allows, shell->policy);
    size_t at = 0;
    for (; kind_at(at) != NULL && kind_at(at)->program != NULL; at++) {
        look_after(shell, at, bytes_of_text(kind_at(at)->name),
                   policy_program(&shell->options.engine_paths, kind_at(at)));
    }
    const char *item;
    for (size_t i = 0; (item = policy_build(&shell->options.engine_paths, i)) != NULL; i++) {
        look_after(shell, at + i, bytes_of(item, strcspn(item, "=")), strchr(item, '=') + 1);
    }
    shell->programs_sought_us = now_us;
}

void shell_programs_end(struct shell *shell)
{
    for (size_t i = 0; i < COUNT_OF(shell->programs); i++) {
        if (shell->programs[i].proc.pid != 0) {
            end_child(&shell->programs[i]);
            proc_detach(&shell->programs[i].proc);
        }
    }
}

void shell_programs_tell(const struct shell *shell, struct proto_engine_kind *list, struct proto_inventory *inventory)
{
    inventory->dials = bytes_of_text(shell->dials);
    inventory->policy = bytes_of_text(shell->policy);
    inventory->kinds = list;
    for (size_t i = 0; i < COUNT_OF(shell->programs); i++) {
        const struct shell_program *program = &shell->programs[i];
        if (program->stamp != 0) {
            servers_add(inventory, program->name, program->version);
        }
    }
}

const struct shell_program *shell_program_of(const struct shell *shell, const char *kind)
{
    for (size_t i = 0; i < COUNT_OF(shell->programs); i++) {
        const struct shell_program *program = &shell->programs[i];
        if (program->stamp != 0 && strcmp(program->name, kind) == 0) {
            return program;
        }
    }
    return NULL;
}
