/* follower: shoal-engine as another rank of a stage than rank 0: it has its slice of the weights and of the KV pool,
 * and executes the plans that rank 0 publishes in the group's mapping. It talks to nobody but rank 0.
 *
 * It ends when rank 0 ends the group (exit status 0) or the group is lost (1, with the reason in the log); the
 * launcher's SIGTERM is rank 0's to obey. */
#ifndef SHOAL_WORKER_SHELL_FOLLOWER_H
#define SHOAL_WORKER_SHELL_FOLLOWER_H

#include "worker/shell/shell.h"

int follower_run(const struct shell_options *options, unsigned rank); /* the exit status */

#endif
