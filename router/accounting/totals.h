/* router/accounting/totals: tokens and their price by tenant and model, since the process began, for /metrics.
 *
 * TOTALS_MAX pairs have series of their own; what comes later counts as tenant and model "other", so that no number of
 * tenants makes the page long. A pair whose tenant or model is removed keeps its series for a last scrape: for
 * TOTALS_RETIRED_US, or until another pair needs its place. Pure. */
#ifndef SHOAL_ROUTER_ACCOUNTING_TOTALS_H
#define SHOAL_ROUTER_ACCOUNTING_TOTALS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/map.h"

enum { TOTALS_MAX = 256, TOTALS_RETIRED_US = 300000000 };

enum total_state { TOTAL_FREE, TOTAL_RETIRED, TOTAL_LIVE };

struct total {
    char tenant[72];
    char model[104];
    uint64_t input, cached, output;
    uint64_t pinned_hours; /* token-hours */
    uint64_t amount;       /* that they cost, in 10⁻¹⁰ of the currency's unit */
    enum total_state state;
    uint64_t retired_us;
};

struct totals {
    struct total *list; /* [TOTALS_MAX + 1], the last one for all others */
    size_t count;       /* of live ones */
    bool was_full;
    struct map by_name;
};

void totals_init(struct totals *totals);
void totals_free(struct totals *totals);
/* The returned pointer stays valid until it is retired. */
struct total *totals_of(struct totals *totals, const char *tenant, const char *model);
/* Its tenant or model is gone, and nobody points to it. Call it again from time to time, until its place is free. */
void totals_retire(struct totals *totals, struct total *total, uint64_t now_us);
void totals_print(const struct totals *totals, struct buf *out);

#endif
