/* service: see oracles.h. */
#include <string.h>

#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { REPAIR_S = 60 };

static bool allows_no_failure;

void oracles_allow_no_failure(void)
{
    allows_no_failure = true;
}

static bool is_at_its_router(const struct client *client)
{
    const char *within = client->tenant->within;
    return within[0] == '\0' || strcmp(within, strcmp(client->router, "r1") == 0 ? "region=eu" : "region=us") == 0;
}

static bool could_be_served(const struct client *client, enum placement kind)
{
    const struct fsm_tenant *tenant = fsm_tenant(cluster_state(), client->tenant->name);
    const struct fsm_model *model = fsm_model(cluster_state(), client->model);
    if (tenant == NULL || !is_at_its_router(client)) {
        return false;
    }
    return placement_exists(tenant->name, client->model, kind) ||
           (kind != PLACEMENT_SERVING && model != NULL && tenant->spec->takes_fallback &&
            model->spec->fallback_model.length > 0 &&
            placement_exists(tenant->name, (const char *)model->spec->fallback_model.data, PLACEMENT_SERVING));
}

void oracles_answered(struct client *client, const struct simulated_call *call, uint64_t begin_us)
{
    const struct tenant *tenant = client->tenant;
    PROMISE("expected", !allows_no_failure || call->status == 200, "%s gets %u %s", tenant->name, call->status,
            buf_text(&call->answer));
    const uint64_t steady_us = os.now_us - begin_us + ORACLES_SETTLE_US;
    const bool is_steady = cluster_calm_us() > steady_us && os.now_us - tenant->within_us > steady_us;
    PROMISE("region", call->status != 200 || !is_steady || is_at_its_router(client),
            "%s answered %s, which is within %s", client->router, tenant->name, tenant->within);
    const struct fsm_model *model = fsm_model(cluster_state(), client->model);
    const bool is_hidden =
        model != NULL && model->spec->tenant.length > 0 && !bytes_is(model->spec->tenant, tenant->name);
    PROMISE("private", call->status != 200 || !is_hidden || !is_steady || oracles_quiet_us() < steady_us,
            "%s got an answer from another tenant's %s", tenant->name, client->model);
    const bool is_own_doing = strcmp(tenant->key, "none") == 0 || (call->status == 429 && tenant->was_limited);
    const enum placement owed = cluster_lost(MEMBER_NODE) > 1 ? PLACEMENT_FREE : PLACEMENT_BY_RIGHT;
    if (call->status == 200 || is_own_doing || !is_steady || !could_be_served(client, owed)) {
        client->wronged_us = 0;
        return;
    }
    client->wronged_us = client->wronged_us != 0 ? client->wronged_us : os.now_us;
    PROMISE("served", os.now_us - client->wronged_us < REPAIR_S * OS_SECOND,
            "%s could have served %s for %d s, but it gets %u %s", client->model, tenant->name, REPAIR_S, call->status,
            buf_text(&call->answer));
    /* One refusal is too many for a steady client, unless the operator has just changed something or the model is full. */
    const bool was_served = client->last_status == 200 && os.now_us - client->served_us < steady_us;
    PROMISE("served",
            !was_served || oracles_quiet_us() < steady_us ||
                !placement_exists(tenant->name, client->model, PLACEMENT_FREE) ||
                strstr(buf_text(&call->answer), "overloaded") != NULL,
            "%s served %s, nothing happened, and now it gets %u %s", client->model, tenant->name, call->status,
            buf_text(&call->answer));
}

/* The table of models shows the trouble of those that are not confined. */
void oracles_check_status(void)
{
    const struct outcome status = cluster_shoal("status --all");
    for (size_t i = 0; i < clients.all.count; i++) {
        const struct client *client = clients.all.items[i];
        if (client->last_status == 503 && client->every_us != 0 && client->every_us < ORACLES_SETTLE_US &&
            client->tenant->within[0] != '\0' && is_at_its_router(client) &&
            os.now_us - client->served_us > REPAIR_S * OS_SECOND && !could_be_served(client, PLACEMENT_BY_RIGHT)) {
            PROMISE("named", strstr(status.out, client->tenant->name) != NULL,
                    "nothing can serve %s to %s, and status does not say so:\n%s", client->model, client->tenant->name,
                    status.out);
        }
    }
}
