/* pairs: which states a model was in at the same time. A search that never reaches a pair says nothing about it. */
#ifndef SHOAL_TESTS_CLUSTER_PAIRS_H
#define SHOAL_TESTS_CLUSTER_PAIRS_H

#include "coordinator/state/fsm.h"
#include "tests/cluster/verdict.h"

void pairs_note(const struct fsm_model *model, bool runs_lines); /* into the verdict */
/* Prints how many were reached. False: one that must be is missing. */
bool pairs_report(const uint32_t pairs[VERDICT_STATES_MAX]);

#endif
