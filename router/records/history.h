/* router/records/history: the records of a router's last requests, encoded, at about 400 bytes each.
 *
 * Those that went well have one ring. Those that failed, were slow or failed over have another, and belong to lanes by a hash of
 * tenant and status. When that ring is full, a record older than an hour goes, or else the oldest of the longest lane: so a flood
 * pushes out its own kind. Pure. */
#ifndef SHOAL_ROUTER_RECORDS_HISTORY_H
#define SHOAL_ROUTER_RECORDS_HISTORY_H

#include "base/list.h"
#include "proto/proto.h"

enum { HISTORY_RING_RECORDS = 4096, HISTORY_LANES = 256 };
enum history_ring { HISTORY_FINE, HISTORY_TROUBLE, HISTORY_OPEN, HISTORY_RINGS };

struct history {
    struct list rings[HISTORY_RINGS], lanes[HISTORY_LANES];
    uint16_t ring_counts[HISTORY_RINGS], lane_counts[HISTORY_LANES];
    uint64_t complete_since_us[HISTORY_RINGS];
    struct buf scratch;
};

void history_init(struct history *history, uint64_t wall_us);
void history_free(struct history *history);
/* A record without a status is an open request's, and is kept for the next answer only. */
void history_add(struct history *history, struct proto_request_record *record);
/* Appends a REQUESTS frame with the newest that match, as many as fit into `out`. */
MUST_CHECK enum status history_answer(struct history *history, const struct proto_requests_ask *ask, struct buf *out,
                                      struct error *error);

#endif
