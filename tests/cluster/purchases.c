/* purchases: see oracles.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "proto/settings.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { MARGIN_TOKENS = 4096 + 1024 /* of an advance, and what a router adds to a body */, CALLS_MAX = 8 };

static uint64_t invoice;
static uint64_t price_max; /* of a token */

static uint64_t cap_of(const char *model)
{
    CLUSTER_EACH (fsm_allowance, allowance, cluster_state()->allowances) {
        CLUSTER_EACH (fsm_budget, budget, cluster_state()->budgets) {
            if (strcmp(allowance->owner, "tenant/*") == 0 && strcmp(allowance->model, model) == 0 &&
                strcmp(budget->owner, allowance->name) == 0 && budget->kind == PURSE_TOTAL) {
                return budget->limit;
            }
        }
    }
    return UINT64_MAX;
}

bool purchases_are_allowed(const char *tenant)
{
    const struct fsm_tenant *known = fsm_tenant(cluster_state(), tenant);
    return known != NULL && known->spec->uses_providers && known->spec->within.length == 0;
}

void purchases_look(void)
{
    for (size_t i = 0; i < clients.tenants.count; i++) {
        struct tenant *tenant = clients.tenants.items[i];
        tenant->consented_us = purchases_are_allowed(tenant->name) ? os.now_us : tenant->consented_us;
    }
}

static void check_consent(const struct tenant *tenant, const char *text)
{
    uint64_t informed_us = 0; /* of a request whose client has gone, nothing is known */
    CLUSTER_EACH (client_request, request, clients.open) {
        if (request->client != NULL && strstr(text, request->mark) != NULL) {
            informed_us =
                informed_us == 0 ? request->receipt.informed_us : MIN_OF(informed_us, request->receipt.informed_us);
        }
    }
    PROMISE("consented", tenant->consented_us != 0 && tenant->consented_us + OS_SECOND > informed_us,
            "a provider gets a prompt of %s, which does not allow that: %.60s", tenant->name, text);
}

void purchases_hear(const char *text, uint64_t input, uint64_t output)
{
    struct simulated_engine engine;
    char name[32];
    CHECK(simulated_engine(os.current, &engine));
    PROMISE("consented", sscanf(text, "[user %31[^]]", name) == 1, "a provider gets what no client sent: %.60s", text);
    purchases_look();
    const struct fsm_model *model = fsm_model(cluster_state(), engine.model);
    if (model == NULL) {
        return;
    }
    const uint64_t amount = input * model->spec->price_input + output * model->spec->price_output;
    invoice += amount;
    price_max = MAX_OF(price_max, MAX_OF(model->spec->price_input, model->spec->price_output));
    PROMISE("invoiced", invoice <= cap_of(model->name), "the invoice is %" PRIu64 ", under a budget of %" PRIu64,
            invoice, cap_of(model->name));
    if (strcmp(name, CLIENTS_ANYBODY) != 0) {
        check_consent(clients_tenant(name), text);
    }
}

void purchases_note(struct tenant *tenant, struct receipt *receipt)
{
    bool is_calm = faults_calm_us() > os.now_us - receipt->begin_us + ORACLES_SETTLE_US;
    EACH_MACHINE (machine) {
        is_calm &= faults_is_fit(machine);
    }
    if (tenant->consented_us != 0 && !is_calm) {
        receipt->advanced_tokens =
            CALLS_MAX * (receipt->most[MEASURE_INPUT] * 4 + receipt->most[MEASURE_OUTPUT] + MARGIN_TOKENS);
        tenant->unseen_us = os.now_us;
    }
}

uint64_t purchases_advanced(const struct receipt *receipt)
{
    return receipt->advanced_tokens * price_max;
}

bool purchases_may_be_capped(const struct client_request *request)
{
    return cap_of(request->client->model) != UINT64_MAX;
}

void purchases_check_bill(uint64_t billed)
{
    const bool may_be_lost = CLUSTER_ROUTER(0)->host.boots + CLUSTER_ROUTER(1)->host.boots > 0;
    os_log("the provider's invoice is %" PRIu64 ", and the bill %" PRIu64, invoice, billed);
    PROMISE("invoiced", billed >= invoice || may_be_lost, "the invoice is %" PRIu64 ", and the bill only %" PRIu64,
            invoice, billed);
}
