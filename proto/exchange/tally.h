/* tally: how the requests of the last five minutes ended, by model, tenant, status and error code.
 *
 * Each router counts its own and reports the sums, never differences, so a lost report or a new leader loses nothing. The leader
 * adds them up in another tally. As a tally fills, new rows lose their tenant and then their model, successes first. Pure. */
#ifndef SHOAL_PROTO_EXCHANGE_TALLY_H
#define SHOAL_PROTO_EXCHANGE_TALLY_H

#include "base/array.h"
#include "base/map.h"
#include "proto/proto.h"

enum { TALLY_ROUTER_ROWS = 2048, TALLY_CLUSTER_ROWS = 8192 };

/* Zeroed, it is empty. */
struct tally {
    ARRAY(struct tally_row *) rows;
    struct map by_name;
};

void tally_free(struct tally *tally); /* leaves it empty */
/* The texts are no longer than their fields allow. */
void tally_add(struct tally *tally, struct proto_request_count ended, size_t rows_max, uint64_t now_us);
/* Drops the rows that count nothing any more. */
void tally_prune(struct tally *tally, uint64_t now_us);
/* The caller frees the array; its texts are the tally's. */
struct proto_request_count *tally_tell(const struct tally *tally, uint64_t now_us, size_t *count);

#endif
