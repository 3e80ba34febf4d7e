/* charges: see oracles.h. */
#include <inttypes.h>
#include <stdio.h>

#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { REPORTED_S = 15, PIN_HOURS = 24 };

static uint64_t charged(const struct json *rows, const struct tenant *tenant, const char *column)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        if (json_is_string(json_get(json_at(rows, i), "tenant"), tenant->name)) {
            return (uint64_t)json_integer(json_get(json_at(rows, i), column), 0);
        }
    }
    return 0;
}

static void check_budget(const struct tenant *tenant, uint64_t billed)
{
    char owner[FSM_OWNER_MAX];
    snprintf(owner, sizeof(owner), "tenant/%s", tenant->name);
    const struct fsm_window *window = fsm_window(cluster_state(), bytes_of_text(owner), PURSE_TOTAL_TOKENS, 0);
    const uint64_t spent = window != NULL ? window->spent : 0;
    PROMISE("charged", tenant->was_unbudgeted || spent == billed,
            "%s's bill has %" PRIu64 " tokens, and its budget %" PRIu64, tenant->name, billed, spent);
}

void oracles_check_charges(void)
{
    struct json *report = NULL;
    os_run(REPORTED_S * OS_SECOND);
    const struct outcome cost = cluster_shoal("cost --by tenant -o json");
    PROMISE("charged", json_parse(bytes_of_text(cost.out), &report, NULL) == STATUS_OK, "no report: %s", cost.err);
    for (size_t i = 0; i < clients.tenants.count; i++) {
        const struct tenant *tenant = clients.tenants.items[i];
        const struct json *rows = json_get(report, "rows");
        const uint64_t output = charged(rows, tenant, "output_tokens"),
                       pinned = charged(rows, tenant, "pinned_token_hours");
        PROMISE("charged",
                output >= tenant->received_tokens && output <= tenant->received_tokens + tenant->uncertain_tokens,
                "%s pays for %" PRIu64 " tokens; it received %" PRIu64 ", and lost at most %" PRIu64, tenant->name,
                output, tenant->received_tokens, tenant->uncertain_tokens);
        const uint64_t held =
            tenant->pinned_copies * tenant->pinned_tokens * (PIN_HOURS + 1 + os.now_us / OS_SECOND / 3600);
        PROMISE("charged", pinned <= held || tenant->pinned_for_free,
                "%s pays for %" PRIu64 " pinned token-hours, and can have had %" PRIu64, tenant->name, pinned, held);
        check_budget(tenant, output + charged(rows, tenant, "input_tokens"));
    }
}
