/* base/metrics/process_facts: what every program tells of itself in its metrics: its version, the garbage that it dropped, and the series that Prometheus'
 * own client libraries have (process_…). For Linux; a fact that can't be read stays 0. */
#ifndef SHOAL_BASE_METRICS_PROCESS_FACTS_H
#define SHOAL_BASE_METRICS_PROCESS_FACTS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/metrics/metrics.h"

/* Sets them as of now. The first call is taken for the process's start. `state`: the folder that it writes to, for how much
 * room is left there; NULL: it has none. */
void process_facts(struct metrics *metrics, const char *version, const char *state);

/* Of the file system that holds the folder. Free is what this user may take. False: not known. */
bool process_facts_disk(const char *folder, uint64_t *size_bytes, uint64_t *free_bytes);

#endif
