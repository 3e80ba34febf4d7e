/* cli/up/down: `shoal down`: ends everything that `shoal up` started, and says what that was. Idempotent.
 *
 * What runs is asked of the process table, not of the state folder: a full disk or a killed supervisor hides nothing. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/client/home.h"
#include "cli/common/command.h"
#include "cli/up/ending.h"

struct down_options {
    const char *dir;
    double timeout_s;
};

/* "3 coordinators, 1 router and 2 nodes" */
static void list_found(const struct ending_found *found, struct buf *out)
{
    static const struct {
        enum process_kind kind;
        const char *word;
    } words[] = {{PROCESS_COORDINATOR, "coordinator"}, {PROCESS_ROUTER, "router"}, {PROCESS_AGENT, "node"}};
    size_t left = 0;
    for (size_t i = 0; i < COUNT_OF(words); i++)
        left += found->counts[words[i].kind] > 0;
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        const size_t count = found->counts[words[i].kind];
        if (count == 0)
            continue;
        left--;
        buf_printf(out, "%zu %s%s%s", count, words[i].word, count == 1 ? "" : "s",
                   left > 1   ? ", "
                   : left > 0 ? " and "
                              : "");
    }
    if (out->length == 0)
        buf_append_text(out, found->counts[PROCESS_ENGINE] > 0 ? "its leftover engines" : "its supervisor");
}

/* A `shoal up` that comes meanwhile waits for our end, which also frees the lock. Where nobody can lock, it is lost. */
static void hold_up(const char *dir)
{
    int lock;
    struct error error = {0};
    char *path = home_path(dir, "down.lock", NULL);
    const enum status status = file_lock(path, &lock, &error);
    (void)status;
    mem_free(path);
}

static enum status take_down(const char *dir, double timeout_s, struct error *error)
{
    struct stat info;
    struct ending_found found;
    hold_up(dir);
    enum status status = ending_run(dir, timeout_s, &found, error);
    if (status != STATUS_OK)
        return status;
    if (found.total == 0 && stat(dir, &info) != 0 && errno != ENOENT)
        return error_set_errno(error, STATUS_DENIED, errno, "can't access %s", dir);
    if (found.total == 0) {
        fprintf(stderr, "nothing is running from %s\n", dir);
        return STATUS_OK;
    }
    struct buf what;
    buf_init(&what, 256);
    list_found(&found, &what);
    char *up = home_command(dir, "up");
    fprintf(stderr, "stopped %s; the state is kept in %s, and `%s` starts it again\n", buf_text(&what), dir, up);
    mem_free(up);
    buf_free(&what);
    return STATUS_OK;
}

int command_down(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"dir", 0, OPTS_TEXT, offsetof(struct down_options, dir), NULL, 0, 0, NULL, "FOLDER", HOME_DIR_HELP},
        {"timeout", 0, OPTS_REAL, offsetof(struct down_options, timeout_s), "20", 1, 600, NULL, "SECONDS",
         "How long to wait for the processes to exit"},
    };
    static const struct opts opts = {.usage = "shoal down [options]",
                                     .summary = "Stops the cluster that `shoal up` started. Its state is kept.",
                                     .examples = "  shoal down",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct down_options options = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    char *dir = home_folder(options.dir);
    struct error error = {0};
    enum status status = take_down(dir, options.timeout_s, &error);
    exit_code = status == STATUS_OK ? EXIT_OK : command_fail("down", status, &error);
    mem_free(dir);
    return exit_code;
}
