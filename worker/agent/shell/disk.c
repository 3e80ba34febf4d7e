/* worker/agent/shell/disk.c: the files that the agent must write before it starts an engine. While the disk is full, frozen or
 * read-only, running engines serve on, none is started, and the node is unfit. The write is tried again every second. */
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/os/blocking.h"
#include "base/utf8.h"
#include "worker/agent/shell/shell.h"

enum { STATE_FILE_MAX = 4 << 20, AGAIN_US = 1000000, CHECK_FAILED = 2 };

/* `error` NULL: the write has succeeded. */
static void note(struct shell *shell, struct error *kept, const struct error *error)
{
    if ((error != NULL) != (kept->status != STATUS_OK)) {
        log_event(error != NULL ? LOG_ERROR : LOG_INFO, "agent", error != NULL ? "disk_unwritable" : "disk_writable",
                  "detail=%s", log_quoted(error != NULL ? error->text : ""));
        shell->disk.has_failed = shell->examination.tell = true;
    }
    *kept = error != NULL ? *error : (struct error){0};
}

/* Removing a file that does not exist writes nothing, but waits for a frozen file system as a write would. */
static void probe(void *context)
{
    const struct shell *shell = context;
    const char *const folders[] = {shell->options.state, shell->options.models};
    for (size_t i = 0; i < COUNT_OF(folders) && folders[i] != NULL; i++) {
        char *path = file_join(folders[i], ".absent");
        (void)unlink(path);
        mem_free(path);
    }
}

bool shell_disk_responds(struct shell *shell, struct error *error)
{
    shell->disk.prober = shell->disk.prober != NULL ? shell->disk.prober : blocking_open();
    if (blocking_call(shell->disk.prober, probe, shell)) {
        return true;
    }
    (void)error_set(error, STATUS_IO, "the disk of --state or --models is frozen, or does not respond");
    return false;
}

void shell_persist(struct shell *shell)
{
    struct buf text;
    struct error error;
    buf_init(&text, STATE_FILE_MAX);
    agent_save(&shell->agent, &text);
    CHECK(!text.overflow);
    char *path = file_join(shell->options.state, "agent.json");
    note(shell, &shell->disk.state,
         shell_disk_responds(shell, &error) && file_write_atomic(path, buf_bytes(&text), 0600, &error) == STATUS_OK
             ? NULL
             : &error);
    mem_free(path);
    buf_free(&text);
}

bool shell_write_in_models(struct shell *shell, const char *path, struct bytes data)
{
    struct error error;
    const bool is_written = shell_disk_responds(shell, &error) &&
                            file_make_dirs(shell->models, 0755, &error) == STATUS_OK &&
                            file_write_atomic(path, data, 0600, &error) == STATUS_OK;
    if (!is_written) {
        note(shell, &shell->disk.models, &error);
    }
    return is_written;
}

bool shell_probe_models(struct shell *shell)
{
    char *path = file_join(shell->models, "probe");
    const bool is_written = shell_write_in_models(shell, path, BYTES_LITERAL("probe"));
    (void)unlink(path);
    mem_free(path);
    return is_written;
}

void shell_disk_tick(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (now_us < shell->disk.tried_us + AGAIN_US) {
        return;
    }
    shell->disk.tried_us = now_us;
    if (shell->disk.state.status != STATUS_OK) {
        shell_persist(shell);
    }
    if (shell->disk.models.status != STATUS_OK && shell_probe_models(shell)) {
        note(shell, &shell->disk.models, NULL);
        shell->agent.assigned = false; /* the leader then sends the lists of files again */
    }
}

void shell_disk_tell(const struct shell *shell, struct proto_check *checks, struct proto_inventory *inventory)
{
    const struct error *error = shell->disk.state.status != STATUS_OK ? &shell->disk.state : &shell->disk.models;
    struct proto_check check = {.name = BYTES_LITERAL("writes"), .found = BYTES_LITERAL("succeed again")};
    if (error->status != STATUS_OK) {
        inventory->fitness = PROTO_FITNESS_UNFIT;
        check.level = CHECK_FAILED;
        check.found = bytes_of_text(error->text);
        check.found.length = utf8_valid_prefix(
            bytes_of(error->text, MIN_OF(check.found.length, sizeof(((struct exam_check *)0)->found) - 1)));
        check.advice =
            error->status != STATUS_IO
                ? BYTES_LITERAL("make it a folder that the agent's user may write, or change --models or --state")
                : BYTES_LITERAL("free space on that disk or, if it is read-only, add the folder to "
                                "ReadWritePaths= of shoal-worker.service");
    }
    if (shell->disk.has_failed && shell->examination.tell) {
        inventory->checks_count = MIN_OF(inventory->checks_count + 1, (size_t)EXAM_CHECKS_MAX);
        checks[inventory->checks_count - 1] = check;
    }
}
