/* router/endpoints/router_receipts: charges the lines of a batch's commit once, to bills and budgets, through any crash.
 *
 * A router has one commit under way at a time. Its receipt is in the usage journal until its charges are, and in the batch's
 * record if the commit has happened. Whoever continues the batch keeps it there. So a process that finds a receipt in its
 * journal looks for it in that record, and counts the charges if it is there. */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_RECEIPTS_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_RECEIPTS_H

#include "router/batches/store_job.h"
#include "router/core/router_internal.h"

/* Journals a receipt for the job's commit, and returns it. Tickets are those of money_defer, one for each commit. */
uint64_t receipts_begin(struct router *router, const struct store_job *job, uint64_t ticket);
void receipts_committed(struct router *router, const struct proto_kept_batch *record, uint64_t ticket);
/* Names the batch of the journal's receipt in the job. False: there is none. */
bool receipts_locate(const struct router *router, struct store_job *job);
/* Counts the charges of *receipt, and zeroes it, if that batch's record has them. */
void receipts_recover(struct router *router, struct bytes record, uint64_t *receipt);

#endif
