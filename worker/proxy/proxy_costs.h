/* worker/proxy/proxy_costs: what the server has cached, what its work takes, and its load. */
#ifndef SHOAL_WORKER_PROXY_PROXY_COSTS_H
#define SHOAL_WORKER_PROXY_PROXY_COSTS_H

#include "worker/proxy/proxy_state.h"

uint32_t proxy_slots(const struct proxy *proxy); /* SERVING: those streams, by what the server has told */
void proxy_load(const struct proxy *proxy, struct engine_load *out);
uint32_t proxy_known_slots(const struct proxy *proxy);            /* by what the server has told or shown */
void proxy_find_prefix(struct proxy *proxy, struct entry *entry); /* here or at a sibling, before it is sent */
void proxy_note_load(struct proxy *proxy, bool has_stepped);      /* the server has published it */
/* The tokens of the streams in the server, and of one more unless that is NULL: all, and without the longest stream's. */
struct proxy_batch {
    uint64_t all, beside;
};
struct proxy_batch proxy_batch(const struct proxy *proxy, const struct entry *more);
void proxy_note_sent(struct proxy *proxy, struct entry *entry);
void proxy_note_first_ids(struct proxy *proxy, struct entry *entry);
void proxy_note_last_id(struct proxy *proxy, const struct entry *entry);

#endif
