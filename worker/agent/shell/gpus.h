/* worker/agent/shell/gpus: how this machine's GPUs are, for the agent's metrics.
 *
 * A thread of its own asks the driver every few seconds: an answer may take long, and the agent's heartbeats can't wait.
 * Where there is no driver it ends at once. A thread that hangs in the driver when the agent ends is left behind. */
#ifndef SHOAL_WORKER_AGENT_SHELL_GPUS_H
#define SHOAL_WORKER_AGENT_SHELL_GPUS_H

#include "base/metrics/metrics.h"

enum { GPUS_MAX = 16 };

struct gpus;

struct gpus *gpus_watch(void);
void gpus_tell(struct gpus *gpus, struct metrics *out); /* as of the last answers; NULL: nothing */
void gpus_close(struct gpus *gpus);                     /* NULL: nothing */

#endif
