/* cli/capacity/calibrate: measures a running replica through its API, with probes for sim/calibration.
 *
 * Single prompts of growing length tell what prefill takes; a stream's pause during one, how much of it a step takes; a
 * repeated one, whether prefixes are cached. Growing batches tell what decoding takes and how many streams run at once.
 * Bursts like the workload's requests come last. Each series ends when its probes take seconds. Blocks. */
#ifndef SHOAL_CLI_CAPACITY_CALIBRATE_H
#define SHOAL_CLI_CAPACITY_CALIBRATE_H

#include "bench/shell/endpoint.h"
#include "sim/calibration.h"
#include "sim/profile.h"

/* `replicas` are behind the endpoint, and each gets its part of a batch. *replica has what is known without measuring:
 * pool_tokens, context_tokens and perhaps slots. Each result is a line on standard error. CANCELLED: by a signal. */
MUST_CHECK enum status calibrate(struct endpoint *endpoint, uint32_t replicas, const struct profile *workload,
                                 struct calibration *replica, struct error *error);

#endif
