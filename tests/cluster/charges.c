/* charges: see oracles.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "operate/money.h"
#include "proto/settings.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { REPORTED_S = 15, PIN_HOURS = 24 };

/* A model's prices, while they held. */
struct tariff {
    const char *model;
    uint64_t prices[MEASURE_AMOUNT], discount;
    uint64_t until_us;
};

/* Usage that the manual allows to go unbilled. */
struct gap {
    const struct os_host *router;
    uint64_t from_us, until_us;
};

static ARRAY(struct tariff) tariffs;
static ARRAY(struct gap) gaps;
static uint64_t pinned_price_max;

void charges_look(void)
{
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        const struct proto_view_model *spec = model->spec;
        struct tariff now = {
            NULL, {spec->price_input, spec->price_cached, spec->price_output}, spec->batch_discount, OS_NEVER};
        bool is_known = false;
        for (struct tariff *old = tariffs.items; old != tariffs.items + tariffs.count; old++) {
            if (old->until_us == OS_NEVER && strcmp(old->model, model->name) == 0) {
                is_known = memcmp(old->prices, now.prices, sizeof(now.prices)) == 0 && old->discount == now.discount;
                old->until_us = is_known ? OS_NEVER : os.now_us;
            }
        }
        if (!is_known) {
            now.model = mem_strdup(model->name);
            *ARRAY_PUSH(&tariffs) = now;
        }
        pinned_price_max = MAX_OF(pinned_price_max, spec->price_pinned);
    }
}

static uint64_t amount_of(const struct tariff *tariff, const struct receipt *receipt, const uint64_t *tokens)
{
    const uint64_t uncached = tokens[MEASURE_INPUT] - receipt->least[MEASURE_CACHED];
    const uint64_t full = uncached * tariff->prices[MEASURE_INPUT] +
                          tokens[MEASURE_CACHED] * tariff->prices[MEASURE_CACHED] +
                          tokens[MEASURE_OUTPUT] * tariff->prices[MEASURE_OUTPUT];
    return receipt->is_line ? full * (100 - tariff->discount) / 100 : full;
}

struct receipt charges_priced(struct receipt receipt)
{
    uint64_t least = UINT64_MAX, most = 0;
    for (const struct tariff *tariff = tariffs.items; tariff != tariffs.items + tariffs.count; tariff++) {
        if (tariff->until_us >= receipt.informed_us &&
            (receipt.model == NULL || strcmp(receipt.model, tariff->model) == 0)) {
            least = MIN_OF(least, amount_of(tariff, &receipt, receipt.least));
            most = MAX_OF(most, amount_of(tariff, &receipt, receipt.most));
        }
    }
    receipt.least[MEASURE_AMOUNT] = MIN_OF(least, most);
    receipt.most[MEASURE_AMOUNT] = most;
    return receipt;
}

void charges_add(struct tenant *tenant, struct receipt receipt)
{
    bool is_model = false;
    charges_look();
    for (size_t i = 0; receipt.model != NULL && i < tariffs.count; i++) {
        is_model |= strcmp(tariffs.items[i].model, receipt.model) == 0;
    }
    receipt.model = is_model ? receipt.model : NULL;
    receipt.end_us = os.now_us;
    *ARRAY_PUSH(&tenant->receipts) = charges_priced(receipt);
    if (receipt.has_usage) {
        limits_check(tenant);
    }
}

void charges_forgive(const struct machine *router, uint64_t informed_us)
{
    *ARRAY_PUSH(&gaps) = (struct gap){&router->host, informed_us - MIN_OF(informed_us, 2 * OS_SECOND), os.now_us};
}

static bool is_forgiven(const struct receipt *receipt)
{
    bool is = false;
    for (const struct gap *gap = gaps.items; gap != gaps.items + gaps.count; gap++) {
        is |= gap->router == receipt->router->host && receipt->end_us >= gap->from_us &&
              receipt->begin_us <= gap->until_us;
    }
    return is;
}

static uint64_t cell_of(const struct json *rows, const char *by, const char *name, const char *column)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        if (json_is_string(json_get(json_at(rows, i), by), name)) {
            const struct json *cell = json_get(json_at(rows, i), column);
            uint64_t value = (uint64_t)json_integer(cell, 0);
            CHECK(json_text(cell) == NULL || money_read_amount(column, json_text(cell), &value, NULL) == STATUS_OK);
            return value;
        }
    }
    return 0;
}

static uint64_t charged(const struct json *rows, const struct tenant *tenant, const char *column)
{
    return cell_of(rows, "tenant", tenant->name, column);
}

static struct json *read_cost(const char *by)
{
    struct json *report = NULL;
    const struct outcome cost = cluster_shoal("cost --by %s --since 2027-01-01 --until 2027-03-01 -o json", by);
    PROMISE("charged", json_parse(bytes_of_text(cost.out), &report, NULL) == STATUS_OK, "no report: %s", cost.err);
    return report;
}

static void check_bill(const struct json *rows, const struct tenant *tenant, enum measure measure)
{
    static const char *const columns[MEASURES] = {"input_tokens", "cached_tokens", "output_tokens", "amount"};
    const uint64_t billed = charged(rows, tenant, columns[measure]);
    uint64_t least = 0,
             most = measure == MEASURE_AMOUNT ? charged(rows, tenant, "pinned_token_hours") * pinned_price_max : 0;
    for (size_t i = 0; i < tenant->receipts.count; i++) {
        const struct receipt *receipt = &tenant->receipts.items[i];
        const bool may_be_uncounted = measure != MEASURE_AMOUNT && receipt->advanced_tokens > 0 && !receipt->has_usage;
        least += is_forgiven(receipt) || may_be_uncounted ? 0 : receipt->least[measure];
        most += receipt->is_free ? 0 : receipt->most[measure];
        most += measure == MEASURE_AMOUNT ? purchases_advanced(receipt) : 0;
    }
    PROMISE("charged", billed >= least && billed <= most,
            "%s's bill has %" PRIu64 " as %s; its clients count %" PRIu64 " to %" PRIu64, tenant->name, billed,
            columns[measure], least, most);
}

static void check_budget(const struct tenant *tenant, uint64_t billed)
{
    char owner[FSM_OWNER_MAX];
    snprintf(owner, sizeof(owner), "tenant/%s", tenant->name);
    const struct fsm_window *window = fsm_window(cluster_state(), bytes_of_text(owner), PURSE_TOTAL_TOKENS, 0);
    const uint64_t spent = window != NULL ? window->spent : 0;
    uint64_t lost = 0;
    for (size_t i = 0; i < tenant->receipts.count; i++) {
        const struct receipt *receipt = &tenant->receipts.items[i];
        lost += is_forgiven(receipt) ? receipt->most[MEASURE_INPUT] + receipt->most[MEASURE_OUTPUT] : 0;
    }
    PROMISE("charged", tenant->was_unbudgeted || MAX_OF(spent, billed) - MIN_OF(spent, billed) <= lost,
            "%s's bill has %" PRIu64 " tokens, and its budget %" PRIu64, tenant->name, billed, spent);
}

void oracles_check_charges(void)
{
    os_run(REPORTED_S * OS_SECOND);
    const struct json *report = read_cost("tenant");
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        if (settings_are_of_provider(model->spec)) {
            purchases_check_bill(cell_of(json_get(read_cost("model"), "rows"), "model", model->name, "amount"));
        }
    }
    for (size_t i = 0; i < clients.tenants.count; i++) {
        const struct tenant *tenant = clients.tenants.items[i];
        const struct json *rows = json_get(report, "rows");
        const uint64_t output = charged(rows, tenant, "output_tokens"),
                       pinned = charged(rows, tenant, "pinned_token_hours");
        for (enum measure measure = 0; measure < MEASURES; measure++) {
            check_bill(rows, tenant, measure);
        }
        const uint64_t held =
            tenant->pinned_copies * tenant->pinned_tokens * (PIN_HOURS + 1 + os.now_us / OS_SECOND / 3600);
        PROMISE("charged", pinned <= held || tenant->pinned_for_free,
                "%s pays for %" PRIu64 " pinned token-hours, and can have had %" PRIu64, tenant->name, pinned, held);
        check_budget(tenant, output + charged(rows, tenant, "input_tokens"));
    }
}
