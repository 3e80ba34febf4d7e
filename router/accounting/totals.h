/* router/accounting/totals: tokens and their price by tenant and model, since the process began, for /metrics.
 *
 * TOTALS_MAX pairs have series of their own; what comes later counts as tenant and model "other", so that no number of
 * tenants makes the page long. Pure. */
#ifndef SHOAL_ROUTER_ACCOUNTING_TOTALS_H
#define SHOAL_ROUTER_ACCOUNTING_TOTALS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/map.h"

enum { TOTALS_MAX = 256 };

struct total {
    char tenant[72];
    char model[104];
    uint64_t input, cached, output;
    uint64_t pinned_hours; /* token-hours */
    uint64_t amount;       /* that they cost, in 10⁻¹⁰ of the currency's unit */
    bool is_hidden;        /* its model went before anything was counted */
};

struct totals {
    struct total *list; /* [TOTALS_MAX + 1], the last one for all others */
    size_t count;
    struct map by_name;
};

void totals_init(struct totals *totals);
void totals_free(struct totals *totals);
/* The returned pointer stays valid. */
struct total *totals_of(struct totals *totals, const char *tenant, const char *model);
/* The model is gone: its series that have counted nothing go with it. */
void totals_hide_unused(struct totals *totals, const char *model);
void totals_print(const struct totals *totals, struct buf *out);

#endif
