/* worker/proxy/proxy_ranks: a server's data-parallel ranks: which one gets a stream, and whether each still works.
 *
 * Each rank has a prefix cache of its own, and servers deal requests without regard to it. So the proxy names the rank, and the
 * mirror remembers where each text was computed.
 *
 * A server may outlive one of its ranks, and the others' steps then look like progress. So each rank has its own clock, which runs
 * while it has streams, and makes neither an id nor a step. After half of the stall limit it gets a canary, because the server may
 * only have forgotten those streams. */
#ifndef SHOAL_WORKER_PROXY_PROXY_RANKS_H
#define SHOAL_WORKER_PROXY_PROXY_RANKS_H

#include "worker/proxy/proxy_state.h"

enum { PROXY_HOME_TOKENS = 256 };

/* With KV transfer, prompts that begin alike have the same home rank in every replica, and their blocks are asked for there. */
int proxy_ranks_home(const struct proxy *proxy, const struct entry *entry);
void proxy_ranks_choose(struct proxy *proxy, struct entry *entry,
                        uint32_t slots);                                   /* slots: of all ranks; 0: not known */
void proxy_ranks_note_ids(struct proxy *proxy, const struct entry *entry); /* it has got some */
void proxy_ranks_note_load(struct proxy *proxy);                           /* the server has published it */
int proxy_ranks_watch(struct proxy *proxy, uint64_t passed_us);            /* one that hangs, or PROXY_ANY_RANK */

#endif
