/* worker/shell/needs: `shoal-engine … --needs FILE`: what an engine with these options would take of the memory, for
 * its agent, which asks before it starts one. Reading a description of a large vocabulary is this process's, not the
 * agent's, and ends with it. */
#ifndef SHOAL_WORKER_SHELL_NEEDS_H
#define SHOAL_WORKER_SHELL_NEEDS_H

#include "worker/shell/shell.h"

/* Writes JSON: {"work_bytes", "pool_bytes", "shared_bytes"} of the stage with its ranks, where the model can be read, and
 * {"problem"} where no engine could open it. Returns main's exit status: 1 where the file can't be written. */
int needs_write(const struct shell_options *options);

#endif
