/* router_regions: see router_regions.h. */
#include "router/selection/router_regions.h"

#include <string.h>

#include "base/array.h"
#include "base/format.h"
#include "base/mem.h"

enum {
    LIFTED_US = 15000000, /* longer than between two tries of a line */
    ROUTERS_FRESH_US = 2000000,
    PLACING_US = 3000000,  /* for a report to reach the leader, and its view to come back */
    NAMED_BYTES_MAX = 200, /* of an error's message */
    OUTSIDE_RETRY_S = 10
};

/* Placement keeps to the model's `on`, which may say where it would wake. */
static enum regions_prospect prospect_of_waking(const struct proto_view_model *host, const char *within)
{
    const size_t key_length = strcspn(within, "=") + 1;
    if (host->urls_count > 0) {
        return REGIONS_OUTSIDE;
    }
    for (size_t i = 0; i < host->on_count; i++) {
        if (bytes_starts_with(host->on[i].name, bytes_of(within, key_length))) {
            return bytes_equal(host->on[i].name, bytes_of_text(within)) ? REGIONS_COMING : REGIONS_OUTSIDE;
        }
    }
    return REGIONS_MAY_WAKE;
}

enum regions_prospect regions_prospect(const struct router *router, const struct proto_view_model *host,
                                       const char *within)
{
    char name[97];
    (void)format_into(name, sizeof(name), "%.*s", (int)host->name.length, (const char *)host->name.data);
    const struct prospect prospect = fleet_prospect_of(&router->fleet, name, within);
    if (prospect.when >= PROSPECT_FULL) {
        return REGIONS_SERVED;
    }
    if (prospect.is_placed || within[0] == '\0') {
        return REGIONS_COMING;
    }
    return host->rest != PROTO_REST_AWAKE ? prospect_of_waking(host, within) : REGIONS_OUTSIDE;
}

void regions_say_unserved(const struct request *request, struct openai_error *error)
{
    const char *within = request->residency.within;
    openai_unavailable(error, ROUTER_RETRY_AFTER_S,
                       "This tenant's requests must stay within %s, and no replica of `%s` serves there. Try again "
                       "later, or ask an operator to run the model on nodes with that label.",
                       within, request->model);
    error->code = "region_unavailable";
}

static struct proto_demand demand_of(const struct request *request, uint64_t active_ms)
{
    if (request->residency.within[0] == '\0' || request->is_internal || request->asked.wish != OPENAI_WISH_ANSWER) {
        return (struct proto_demand){0};
    }
    return (struct proto_demand){.tenant = bytes_of_text(request->residency.tenant),
                                 .model = bytes_of_text(request->host),
                                 .left_ms = DEMAND_MS,
                                 .active_ms = request_has_client(request) ? active_ms : 0};
}

struct proto_demand regions_demand_of(const struct request *request)
{
    return demand_of(request, request->admission.instead_of[0] != '\0' ? DEMAND_FALLBACK_MS : DEMAND_ACTIVE_MS);
}

/* NULL: there is nothing to note. */
static struct demand *note_demand(struct router *router, struct proto_demand asked, const char *model)
{
    const struct proto_view_model *host =
        asked.left_ms > 0 ? view_host(&router->view, view_model(&router->view, bytes_of_text(model))) : NULL;
    struct regions_demand *demand = &router->demand;
    if (host == NULL) {
        return NULL;
    }
    if (demands_note(&demand->table, asked.tenant, host->name, asked.left_ms, asked.active_ms, router->now_us)) {
        ARRAY_RESERVE(demand->report, demand->report_capacity, demand->table.count);
    }
    return demands_find(&demand->table, asked.tenant, host->name);
}

void regions_report(const struct router *router, struct proto_router_report *out)
{
    out->demands = router->demand.report;
    out->demands_count = 0;
    for (size_t i = 0; i < router->demand.table.count; i++) {
        const struct demand *demand = &router->demand.table.items[i];
        if (router->now_us < demand->until_us) {
            out->demands[out->demands_count++] =
                (struct proto_demand){.tenant = bytes_of_text(demand->tenant),
                                      .model = bytes_of_text(demand->model),
                                      .left_ms = demand_ms_until(demand->until_us, router->now_us),
                                      .active_ms = demand_ms_until(demand->active_until_us, router->now_us)};
        }
    }
}

/* Of tenants that are no longer confined, and of models that are gone. */
static void forget_demand(struct router *router)
{
    for (size_t i = router->demand.table.count; i-- > 0;) {
        const struct demand *demand = &router->demand.table.items[i];
        const struct proto_view_tenant *tenant = map_get(&router->view.tenants, bytes_of_text(demand->tenant));
        if (tenant == NULL || tenant->within.length == 0 || router_model(router, demand->model) == NULL) {
            demands_remove(&router->demand.table, i);
        }
    }
}

/* A batch keeps a rule that is lifted, but demand goes by the tenant's present one. */
static void note_lifted(struct router *router, const struct request *request)
{
    const struct proto_view_tenant *tenant = map_get(&router->view.tenants, bytes_of_text(request->residency.tenant));
    if (request->batch_charge != NULL && tenant != NULL && tenant->within.length == 0) {
        (void)format_into(router->demand.lifted, sizeof(router->demand.lifted),
                          "holds a batch of %s under the lifted rule %s, where no replica of %s serves; cancel it and "
                          "submit the rest again",
                          request->residency.tenant, request->residency.within, request->host);
        router->demand.lifted_until_us = router->now_us + LIFTED_US;
    }
}

const char *regions_warning(const struct router *router)
{
    return router->now_us < router->demand.lifted_until_us ? router->demand.lifted : "";
}

enum gate_verdict regions_gate(struct router *router, struct request *request, struct openai_error *error)
{
    const char *within = request->residency.within;
    const struct proto_view_model *host =
        within[0] != '\0' ? view_model(&router->view, bytes_of_text(request->host)) : NULL;
    if (host == NULL || request->asked.wish != OPENAI_WISH_ANSWER) {
        return GATE_PASS;
    }
    /* A fallback must not hide what is missing. */
    (void)note_demand(router, demand_of(request, DEMAND_ACTIVE_MS), request->admission.instead_of);
    struct demand *demand = note_demand(router, regions_demand_of(request), request->host);
    const enum regions_prospect prospect = regions_prospect(router, host, within);
    const bool is_awake = host->rest == PROTO_REST_AWAKE;
    if (demand != NULL && is_awake) {
        demand_judge(demand, prospect != REGIONS_OUTSIDE, router->now_us);
    }
    const bool misses_wake = !is_awake && request->admission.waits; /* it went to rest while the request waited here */
    if (prospect != REGIONS_OUTSIDE && !misses_wake) {
        return GATE_PASS;
    }
    if (demand != NULL && is_awake && router->now_us < demand->unmet_us + PLACING_US &&
        (request->until_us == 0 || router->now_us < request->until_us) &&
        prospect_of_waking(host, within) != REGIONS_OUTSIDE) {
        router->demand.any_waits = true;
        return GATE_WAIT;
    }
    request->signals.has_version = false; /* it says nothing of the model's quality */
    note_lifted(router, request);
    regions_say_unserved(request, error);
    return GATE_REFUSE;
}

/* ---- routers */

bool regions_admit(const struct router *router, struct bytes within, struct openai_error *error)
{
    char label[LABEL_BYTES], named[NAMED_BYTES_MAX] = "";
    view_copy_label(within, label);
    if (labels_allow(&router->config.labels, label)) {
        return true;
    }
    for (size_t i = 0, used = 0; i < router->peers.count; i++) {
        const struct peer_router *peer = &router->peers.list[i];
        if (labels_allow(&peer->labels, label) && used + strlen(peer->address) + 5 <= sizeof(named)) {
            (void)format_into(named + used, sizeof(named) - used, "%s%s", used > 0 ? " or " : "", peer->address);
            used = strlen(named);
        }
    }
    if (named[0] != '\0') {
        openai_unavailable(error, OUTSIDE_RETRY_S,
                           "This tenant's requests must stay within %s, and this router is outside. Send them to %s",
                           label, named);
    } else {
        openai_unavailable(error, OUTSIDE_RETRY_S,
                           "This tenant's requests must stay within %s, and this router is outside. It knows of none "
                           "inside: ask an operator for a router that runs with --label %s.",
                           label, label);
    }
    error->code = "outside_region";
    return false;
}

void regions_follow_view(struct router *router)
{
    const struct proto_view *view = &router->view.now;
    forget_demand(router);
    router->peers.are_needed = false;
    for (size_t i = 0; i < view->tenants_count && !router->peers.are_needed; i++) {
        char label[LABEL_BYTES];
        router->peers.are_needed =
            !labels_allow(&router->config.labels, view_copy_label(view->tenants[i].within, label));
    }
}

bool regions_want_routers(const struct router *router)
{
    return router->peers.are_needed && router->now_us >= router->peers.fresh_until_us;
}

void regions_take_routers(struct router *router, const struct proto_view_same *told)
{
    mem_free(router->peers.list);
    router->peers.list = mem_new_array(struct peer_router, told->routers_count + 1);
    router->peers.count = told->routers_count;
    router->peers.fresh_until_us = router->now_us + ROUTERS_FRESH_US;
    for (size_t i = 0; i < told->routers_count; i++) {
        const struct proto_router_report *from = &told->routers[i];
        struct peer_router *to = &router->peers.list[i];
        (void)format_into(to->address, sizeof(to->address), "%.*s", (int)from->address.length,
                          from->address.length > 0 ? (const char *)from->address.data : "");
        for (size_t j = 0; j < from->labels_count; j++) {
            (void)labels_set(&to->labels, from->labels[j].name);
        }
    }
}

void regions_close(struct router *router)
{
    ARRAY_FREE(&router->demand.table);
    mem_free(router->demand.report);
    mem_free(router->peers.list);
}
