/* router/accounting/owners: whose limits and budgets a request counts against: its tenant's and its key's, "tenant/NAME" and
 * "key/ID", and the allowances that these, and all tenants together, have for its model (proto/allowance.h). Pure. */
#ifndef SHOAL_ROUTER_ACCOUNTING_OWNERS_H
#define SHOAL_ROUTER_ACCOUNTING_OWNERS_H

#include "router/fleet/view.h"

enum { OWNER_NAME_BYTES = 88, OWNERS_ALLOWANCES = 3, REQUEST_OWNERS = 2 + OWNERS_ALLOWANCES };

/* Of the tenant, of the key and of all tenants; all zero where there is none. */
struct owners_allowances {
    struct proto_view_allowance of[OWNERS_ALLOWANCES];
};
struct owners_allowances owners_allowances(const struct view *view, const struct view_caller *caller,
                                           const char *model);

/* "tenant `search`", or "tenant `search` on model `qwen3-8b`", for clients; returns `out`. */
const char *owners_describe(const char *name, char *out, size_t out_size);

#endif
