/* worker/agent/agent_facts: the agent's engines in numbers, for its /metrics. Pure. */
#ifndef SHOAL_WORKER_AGENT_AGENT_FACTS_H
#define SHOAL_WORKER_AGENT_AGENT_FACTS_H

#include "base/metrics/metrics.h"
#include "worker/agent/agent.h"

/* Adds them to a registry that has none of them yet. */
void agent_facts(const struct agent *agent, struct metrics *out);
/* Whether an engine is fetching its files, starting or loading. */
bool agent_is_loading(const struct agent *agent);

#endif
