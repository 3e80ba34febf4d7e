/* allowance: the limits and budgets that a tenant or a key has for one model, or that all tenants have for it together.
 *
 * To leases, quotas and alerts an allowance is one more owner, with a name that every program derives alike:
 * "tenant/search on qwen3-8b". One that would be too long for a router's ledger is cut, and ends in a hash of the whole. Pure. */
#ifndef SHOAL_PROTO_ALLOWANCE_H
#define SHOAL_PROTO_ALLOWANCE_H

#include "proto/proto.h"

#define ALLOWANCE_ON     " on "     /* names of tenants and models have no blanks */
#define ALLOWANCE_OF_ALL "tenant/*" /* the owner that stands for all tenants; it has nothing but allowances */
enum { ALLOWANCE_NAME_BYTES = 80, ALLOWANCE_PREFIX_BYTES = 58 /* of its owner, that a name always keeps */ };

/* owner: "tenant/NAME", "key/ID" or ALLOWANCE_OF_ALL. Returns a view of `out`. */
struct bytes allowance_name(struct bytes owner, struct bytes model, char out[ALLOWANCE_NAME_BYTES]);

#endif
