/* coordinator/facts: the applied state in numbers, for a coordinator's /metrics. Every coordinator has the same, as far as
 * it has applied the log. Pure. */
#ifndef SHOAL_COORDINATOR_FACTS_H
#define SHOAL_COORDINATOR_FACTS_H

#include "base/metrics/metrics.h"
#include "coordinator/control/scaling.h"
#include "coordinator/state/fsm.h"

/* Adds them to a registry that has none of them yet. */
void facts_of_cluster(const struct fsm *fsm, const struct control *control, struct metrics *out);
/* Likewise what only the leader knows: how many replicas and nodes the load asks for. */
void facts_of_scaling(const struct fsm *fsm, const struct scaling *scaling, struct metrics *out);
/* And which confined tenants nothing can serve, and which models wake for batches alone. */
void facts_of_tenants(const struct fsm *fsm, const struct control *control, struct metrics *out);

#endif
