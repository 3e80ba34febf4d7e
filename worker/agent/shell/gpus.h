/* worker/agent/shell/gpus: the health of this machine's GPUs, for the agent's heartbeats and metrics.
 *
 * A thread of its own asks the driver every second: an answer may take long, and the agent's heartbeats can't wait.
 * A driver that does not start is tried again. A thread that hangs in the driver when the agent ends is left behind. */
#ifndef SHOAL_WORKER_AGENT_SHELL_GPUS_H
#define SHOAL_WORKER_AGENT_SHELL_GPUS_H

#include "base/metrics/metrics.h"
#include "base/os/gpu_vendor.h"

struct gpus;

struct gpus *gpus_watch(const struct gpu_vendor *vendor);
/* Copies the last answers, and returns how many looks have ended. While one hangs, the error is IO and no GPU responds. */
uint64_t gpus_read(struct gpus *gpus, struct gpu_survey *out);
/* Has it look at once. Returns the number of looks from which on the answers are newer than this call. */
uint64_t gpus_hurry(struct gpus *gpus);
void gpus_tell(struct gpus *gpus, struct metrics *out); /* as of the last answers; NULL: nothing */
void gpus_close(struct gpus *gpus);                     /* NULL: nothing */

#endif
