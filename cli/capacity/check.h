/* cli/capacity/check: `shoal capacity --check`: sends the workload's busiest stretch to the running replicas, and
 * simulates the same requests. Where fewer run than are needed, they get their share of the requests. Blocks. */
#ifndef SHOAL_CLI_CAPACITY_CHECK_H
#define SHOAL_CLI_CAPACITY_CHECK_H

#include "bench/shell/endpoint.h"
#include "cli/capacity/findings.h"

/* Sets findings->check, and is_interrupted if a signal ended it early. */
MUST_CHECK enum status check_run(struct endpoint *endpoint, uint32_t replicas, double seconds,
                                 struct findings *findings, struct error *error);

#endif
