/* worker/proxy/proxy_habits: when a stream stays in the proxy although it is its turn, because of how a server schedules.
 *
 * These are not rules of waiting (sched/waiting). Each keeps one server from undoing them. */
#ifndef SHOAL_WORKER_PROXY_PROXY_HABITS_H
#define SHOAL_WORKER_PROXY_PROXY_HABITS_H

#include "worker/proxy/proxy_state.h"

/* vLLM's adapters: this stream would keep an older one's adapter out of the batch. Other streams may pass it meanwhile. */
bool proxy_would_starve_adapter(const struct proxy *proxy, const struct entry *entry);
/* SGLang's prefill before decode: this prompt would keep the running answers waiting for too long. */
bool proxy_would_stall_answers(const struct proxy *proxy, const struct entry *entry);

#endif
