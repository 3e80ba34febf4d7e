/* protections: see oracles.h. The rules are spelled out here, and not taken from the settings' rows, which they check. */
#include <string.h>

#include "base/array.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

struct protection {
    const char *tenant, *model; /* one of them */
    const char *within;
    uint64_t store_responses_s;
    bool has_limit, has_price, has_tenants;
};

struct protections {
    ARRAY(struct protection) all;
};

static const struct protections *restored; /* from before a restore that has not been judged yet */

struct protections *protections_note(void)
{
    struct protections *noted = mem_new(struct protections);
    CLUSTER_EACH (fsm_tenant, tenant, cluster_state()->tenants) {
        *ARRAY_PUSH(&noted->all) = (struct protection){.tenant = mem_strdup(tenant->name),
                                                       .within = mem_strdup(fsm_tenant_within(tenant)),
                                                       .store_responses_s = tenant->spec->store_responses_s,
                                                       .has_limit = tenant->spec->limit_requests != 0};
    }
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        *ARRAY_PUSH(&noted->all) = (struct protection){.model = mem_strdup(model->name),
                                                       .has_price = settings_have_price(model->spec),
                                                       .has_tenants = model->spec->tenants_count > 0};
    }
    return noted;
}

void protections_check(const struct protections *before, const char *cause)
{
    for (const struct protection *had = before->all.items; had != before->all.items + before->all.count; had++) {
        const struct fsm_tenant *tenant = had->tenant != NULL ? fsm_tenant(cluster_state(), had->tenant) : NULL;
        const struct fsm_model *model = had->model != NULL ? fsm_model(cluster_state(), had->model) : NULL;
        if (tenant != NULL) {
            PROMISE("protected", had->within[0] == '\0' || strcmp(had->within, fsm_tenant_within(tenant)) == 0,
                    "after %s, %s no longer stays within %s", cause, had->tenant, had->within);
            PROMISE("protected", tenant->spec->store_responses_s >= had->store_responses_s,
                    "after %s, %s keeps its responses for a shorter time", cause, had->tenant);
            PROMISE("protected", !had->has_limit || tenant->spec->limit_requests != 0, "after %s, %s has no rate limit",
                    cause, had->tenant);
        }
        if (model != NULL) {
            PROMISE("protected", !had->has_price || settings_have_price(model->spec), "after %s, %s is free", cause,
                    had->model);
            PROMISE("protected", !had->has_tenants || model->spec->tenants_count > 0,
                    "after %s, %s is open to all tenants", cause, had->model);
        }
    }
}

void protections_restore(void)
{
    const uint64_t changed_us = os.now_us - oracles_quiet_us();
    const uint64_t informed_us = MIN_OF(CLUSTER_ROUTER(0)->informed_us, CLUSTER_ROUTER(1)->informed_us);
    restored = changed_us < informed_us ? protections_note() : NULL;
}

void protections_forget(void)
{
    restored = NULL;
}

void protections_look(void)
{
    if (restored != NULL && !faults_restore_is_open()) {
        protections_check(restored, "a restore");
        restored = NULL;
    }
}
