/* shoal-coordinator: one voter of the replicated truth: nodes, models, placements, tenants, keys. */
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "base/os/dumps.h"
#include "base/os/log_queue.h"
#include "base/os/terminal.h"
#include "coordinator/shell/shell.h"
#include "net/address.h"
#include "net/service.h"

static const struct opts_entry entries[] = {
    SERVICE_FIRST_ENTRIES(struct shell_options, "coordinator"),
    {"state", 0, OPTS_TEXT, offsetof(struct shell_options, state), NULL, 0, 0, NULL, "FOLDER",
     "State folder for the write-ahead log and snapshots"},
    {"first-start", 0, OPTS_FLAG, offsetof(struct shell_options, first_start), NULL, 0, 0, NULL, NULL,
     "Bootstrap a new cluster by creating this coordinator's log; no effect after the first time"},
    {"restore", 0, OPTS_TEXT, offsetof(struct shell_options, restore), NULL, 0, 0, NULL, "FILE",
     "Create this coordinator's log from a backup, and exit; the state folder must not have a log"},
    {"restore-key", 0, OPTS_TEXT, offsetof(struct shell_options, restore_key), NULL, 0, 0, NULL, "FILE",
     "Key file that the backup was encrypted for"},
    {"salvage", 0, OPTS_TEXT, offsetof(struct shell_options, salvage), NULL, 0, 0, NULL, "FILE",
     "Write a backup from this coordinator's state folder, and exit; for recovery after a permanent loss of quorum"},
    {"salvage-for", 0, OPTS_TEXT, offsetof(struct shell_options, salvage_for), NULL, 0, 0, NULL, "KEY",
     "Public key to encrypt that backup for"},
    {"listen", 0, OPTS_TEXT, offsetof(struct shell_options, listen), NULL, 0, 0, NULL, "HOST:PORT",
     "Listen address (default: this coordinator's endpoint in the members file)"},
    SERVICE_METRICS_ENTRY(struct shell_options, "use an address that only operators reach"),
    {"election-ms", 0, OPTS_INT, offsetof(struct shell_options, election_ms), "300", 50, 60000, NULL, "MS",
     "Raft election timeout"},
    {"heartbeat-ms", 0, OPTS_INT, offsetof(struct shell_options, heartbeat_ms), "50", 10, 10000, NULL, "MS",
     "Interval between the leader's heartbeats"},
    {"down-ms", 0, OPTS_INT, offsetof(struct shell_options, down_ms), "3000", 200, 3600000, NULL, "MS",
     "Mark a node as down after this long without a heartbeat"},
    {"snapshot-entries", 0, OPTS_INT, offsetof(struct shell_options, snapshot_entries), "4096", 16, 1000000, NULL, "N",
     "Log entries between snapshots"},
    {"power-program", 0, OPTS_TEXT, offsetof(struct shell_options, power_program), NULL, 0, 0, NULL, "FILE",
     "Program that switches nodes with --power auto; the leader runs it as FILE on NODE and FILE off NODE"},
    {"power-idle-s", 0, OPTS_INT, offsetof(struct shell_options, power_idle_s), "1800", 1, 31536000, NULL, "SECONDS",
     "Power such a node off after this long without a replica"},
    {"power-timeout-s", 0, OPTS_INT, offsetof(struct shell_options, power_timeout_s), "600", 1, 86400, NULL, "SECONDS",
     "How long a node may take to shut down, or to boot and report"},
    SERVICE_LAST_ENTRIES(struct shell_options),
};

static enum status check(const void *taken, struct error *error)
{
    const struct shell_options *options = taken;
    struct address address;
    if ((options->restore != NULL) != (options->restore_key != NULL)) {
        return error_set(error, STATUS_INVALID, "--restore and --restore-key must be given together");
    }
    if ((options->salvage != NULL) != (options->salvage_for != NULL)) {
        return error_set(error, STATUS_INVALID, "--salvage and --salvage-for must be given together");
    }
    if (options->salvage != NULL && options->restore != NULL) {
        return error_set(error, STATUS_INVALID, "run --salvage first, then --restore into another folder");
    }
    const char *program = options->power_program;
    if (program != NULL && (program[0] != '/' || file_is_dir(program) || access(program, X_OK) != 0)) {
        return error_set(error, STATUS_INVALID,
                         "--power-program must be the full path of an executable file, without arguments: %s", program);
    }
    const enum status status =
        options->listen != NULL ? address_read("--listen", options->listen, &address, error) : STATUS_OK;
    return status == STATUS_OK && options->metrics != NULL ? scrape_check(options->metrics, error) : status;
}

static const struct opts options_table = {
    .usage = "shoal-coordinator --identity FILE --members FILE --state FOLDER [options]",
    .summary = "A coordinator: one Raft voter of shoal's replicated control plane.",
    .examples = "  shoal-coordinator --config /etc/shoal/coordinator.conf --check\n"
                "  shoal-coordinator --identity c1.key --members members.json --state c1",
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
    dumps_forbid();
    service_ignore_hangup();
    service_heed_term();
    if (!opts_take(&options_table, "shoal-coordinator", argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    options.origin = (struct service_origin){&options_table, argc, argv};
    log_init((enum log_level)options.log_level, "coordinator");
    log_queue_start();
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
