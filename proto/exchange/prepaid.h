/* proto/exchange/prepaid: until when the pin of each prefix has been paid for, and the leader's side of exchanging that.
 *
 * Each router has such a table, and so has the leader, which passes changes on to the other routers. A deadline only rises, so
 * messages may be lost, repeated or reordered. It is soft state: a new leader gets it from the routers, and a new router from
 * the leader. A full table takes no new prefixes until some have expired. Pure. */
#ifndef SHOAL_PROTO_EXCHANGE_PREPAID_H
#define SHOAL_PROTO_EXCHANGE_PREPAID_H

#include "base/list.h"
#include "base/map.h"
#include "proto/proto.h"

enum { PREPAID_PREFIXES_MAX = 262144, PREPAID_CHANGES_MAX = 4096 /* in a message */ };

/* Zeroed, it is empty. */
struct prepaid {
    struct map by_prefix;
    struct list entries; /* in the order of their last changes */
    uint64_t changes;    /* so far, which numbers them */
    uint64_t sweep_s;
    uint64_t epoch;                /* of the leader's table */
    struct proto_prepaid *message; /* [PREPAID_CHANGES_MAX] */
};

void prepaid_free(struct prepaid *prepaid);
uint64_t prepaid_until_s(const struct prepaid *prepaid, uint64_t prefix); /* 0: it is not known */
/* Raises their deadlines, and forgets those that have passed. */
void prepaid_merge(struct prepaid *prepaid, const struct proto_prepaid *paid, size_t count, uint64_t wall_s);
/* Writes the first changes after number *last into prepaid->message, and moves *last past them. Returns how many. */
size_t prepaid_list(struct prepaid *prepaid, uint64_t *last);
/* For the leader. The answer is valid until the next call. */
struct proto_pins_answer prepaid_answer(struct prepaid *prepaid, const struct proto_pins_ask *ask, uint64_t wall_s,
                                        uint64_t now_us);

#endif
