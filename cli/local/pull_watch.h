/* cli/local/pull_watch: what a user sees of a download: one line that redraws itself on a terminal, a line per quarter elsewhere.
 *
 * While it is open, Ctrl-C and SIGTERM end the download in good order; the second one ends the process. */
#ifndef SHOAL_CLI_LOCAL_PULL_WATCH_H
#define SHOAL_CLI_LOCAL_PULL_WATCH_H

#include <stdbool.h>

#include "hub/fetch.h"

/* The one that may be open at a time. `command` is said before each line: "pull"; quiet: only the sentences. */
struct hub_watch pull_watch_open(const char *command, bool quiet);
void pull_watch_close(void);

#endif
