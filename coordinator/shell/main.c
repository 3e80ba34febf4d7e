/* shoal-coordinator: one voter of the replicated truth: nodes, models, placements, tenants, keys. */
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/opts.h"
#include "base/terminal.h"
#include "coordinator/shell/shell.h"
#include "net/address.h"
#include "net/service.h"

static const struct opts_entry entries[] = {
    SERVICE_FIRST_ENTRIES(struct shell_options, "coordinator"),
    {"state", 0, OPTS_TEXT, offsetof(struct shell_options, state), NULL, 0, 0, NULL, "FOLDER",
     "write-ahead log and snapshots"},
    {"first-start", 0, OPTS_FLAG, offsetof(struct shell_options, first_start), NULL, 0, 0, NULL, NULL,
     "make this coordinator's log, which begins a new cluster; does nothing once that was done"},
    {"restore", 0, OPTS_TEXT, offsetof(struct shell_options, restore), NULL, 0, 0, NULL, "FILE",
     "make this coordinator's log of a backup, and end; its folder must not have one"},
    {"restore-key", 0, OPTS_TEXT, offsetof(struct shell_options, restore_key), NULL, 0, 0, NULL, "FILE",
     "the key file that the backup was made for"},
    {"salvage", 0, OPTS_TEXT, offsetof(struct shell_options, salvage), NULL, 0, 0, NULL, "FILE",
     "make a backup of this coordinator's folder, and end; for when a majority is lost for good"},
    {"salvage-for", 0, OPTS_TEXT, offsetof(struct shell_options, salvage_for), NULL, 0, 0, NULL, "KEY",
     "the public key of who shall be able to read it"},
    {"listen", 0, OPTS_TEXT, offsetof(struct shell_options, listen), NULL, 0, 0, NULL, "HOST:PORT",
     "where to listen; by default where the members file says that others reach this coordinator"},
    SERVICE_METRICS_ENTRY(struct shell_options, "use an address that only operators reach"),
    {"election-ms", 0, OPTS_INT, offsetof(struct shell_options, election_ms), "300", 50, 60000, NULL, "MS",
     "election timeout"},
    {"heartbeat-ms", 0, OPTS_INT, offsetof(struct shell_options, heartbeat_ms), "50", 10, 10000, NULL, "MS",
     "the leader's heartbeats"},
    {"down-ms", 0, OPTS_INT, offsetof(struct shell_options, down_ms), "3000", 200, 3600000, NULL, "MS",
     "a node that is silent for so long is down"},
    {"snapshot-entries", 0, OPTS_INT, offsetof(struct shell_options, snapshot_entries), "4096", 16, 1000000, NULL, "N",
     "log entries between snapshots"},
    SERVICE_LAST_ENTRIES(struct shell_options),
};

static enum status check(const void *taken, struct error *error)
{
    const struct shell_options *options = taken;
    struct address address;
    if ((options->restore != NULL) != (options->restore_key != NULL)) {
        return error_set(error, STATUS_INVALID, "--restore and --restore-key belong together");
    }
    if ((options->salvage != NULL) != (options->salvage_for != NULL)) {
        return error_set(error, STATUS_INVALID, "--salvage and --salvage-for belong together");
    }
    if (options->salvage != NULL && options->restore != NULL) {
        return error_set(error, STATUS_INVALID, "--salvage comes first, then --restore into another folder");
    }
    const enum status status =
        options->listen != NULL ? address_read("--listen", options->listen, &address, error) : STATUS_OK;
    return status == STATUS_OK && options->metrics != NULL ? scrape_check(options->metrics, error) : status;
}

static const struct opts options_table = {
    .usage = "shoal-coordinator --identity FILE --members FILE --state FOLDER [options]",
    .summary = "One voter of shoal's replicated control plane.",
    .entries = entries,
    .entries_count = sizeof(entries) / sizeof(entries[0]),
    .needed = 3,
    .has_config = true,
    .check = check,
};

int main(int argc, char **argv)
{
    struct shell_options options = {0};
    struct error error = {0};
    int exit_code;
    terminal_fill_standard();
    service_ignore_hangup();
    if (!opts_take(&options_table, "shoal-coordinator", argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    options.origin = (struct service_origin){&options_table, argc, argv};
    log_init((enum log_level)options.log_level, "coordinator");
    (void)file_raise_open_max();
    static struct shell *shell; /* static: what a failed start leaves is the process's end to clear, and no leak */
    shell = mem_new(struct shell);
    const enum status status = options.restore != NULL   ? shell_restore(shell, &options, &error)
                               : options.salvage != NULL ? shell_salvage(shell, &options, &error)
                                                         : shell_open(shell, &options, &error);
    if (status == STATUS_OK && (options.restore != NULL || options.salvage != NULL)) {
        return 0;
    }
    if (status != STATUS_OK) {
        LOG_E("shell", "start_failed", "status=%s detail=%s", status_name(status), log_quoted(error.text));
        return 1;
    }
    shell_run(shell);
    shell_close(shell);
    mem_free(shell);
    return 0;
}
