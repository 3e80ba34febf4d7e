/* coordinator/shell/first_start.c: a coordinator's log is made once in its life, and --first-start may stay on its
 * command line for all of it.
 *
 * One that joined a cluster got leave to make an empty one (seat.c), which the others fill. Whoever has made one asks the
 * others before it takes part (founding.c).
 *
 * The mark beside the log says that it was made. A log that is gone is never made again under the same raft id: this
 * coordinator has promised things to its peers that nothing here remembers (docs/internals/consensus.md). The mark
 * comes after the log, before anything is sent: a crash between them leaves a log that speaks for itself. */
#include "base/file.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"

enum status shell_start_log(struct shell *shell, struct replog_config *config, struct error *error)
{
    char *mark = file_join(shell->options.state, "first-start");
    char *claim = file_join(shell->options.state, "claim");
    const bool was_made = file_exists(mark), has_joined = file_exists(claim);
    enum status status = replog_open(config, &shell->replog, error);
    if (status == STATUS_NOT_FOUND && was_made) {
        status =
            error_set(error, STATUS_NOT_FOUND,
                      "%s held the log of %s, which is gone and can't be recreated: the other coordinators rely on its "
                      "contents. Restore the folder, or replace %s: `shoal coordinator remove %s`, then join a new one",
                      config->folder, shell->identity.name, shell->identity.name, shell->identity.name);
    } else if (status == STATUS_NOT_FOUND && has_joined) {
        config->joins = true;
        status = replog_open(config, &shell->replog, error);
    } else if (status == STATUS_NOT_FOUND && shell->options.first_start) {
        config->first_start = true;
        status = replog_open(config, &shell->replog, error);
    } else if (status == STATUS_NOT_FOUND) {
        status = error_set(
            error, STATUS_NOT_FOUND,
            "%s holds no log. If %s had one, the other coordinators rely on its contents: restore the folder, or run "
            "`shoal coordinator remove %s` and join a new one. If not, --first-start creates it",
            config->folder, shell->identity.name, shell->identity.name);
    }
    if (status == STATUS_OK && !was_made) {
        status = file_write_atomic(mark, BYTES_LITERAL("The log here was made once, and never will be again.\n"), 0600,
                                   error);
    }
    mem_free(claim);
    mem_free(mark);
    return status;
}
