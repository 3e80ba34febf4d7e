/* service: see oracles.h. */
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { REPAIR_S = 60, BACKLOG_S = 2, PAUSE_S = 300 /* of preemption, after the loss of a rack */ };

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

/* A provider owes nobody its help, since its budget may be spent. */
static bool has_own_fallback(const struct fsm_model *model)
{
    const struct bytes name = model->spec->fallback_model;
    const struct fsm_model *other = name.length > 0 ? fsm_model(cluster_state(), (const char *)name.data) : NULL;
    return name.length > 0 && (other == NULL || !settings_are_of_provider(other->spec));
}

static bool could_be_served(const struct client *client, enum placement kind)
{
    const struct fsm_tenant *tenant = fsm_tenant(cluster_state(), client->tenant->name);
    const struct fsm_model *model = fsm_model(cluster_state(), client->model);
    if (tenant == NULL || !is_at_its_router(client)) {
        return false;
    }
    return placement_exists(tenant->name, client->model, kind) ||
           (kind != PLACEMENT_SERVING && model != NULL && tenant->spec->takes_fallback && has_own_fallback(model) &&
            placement_exists(tenant->name, (const char *)model->spec->fallback_model.data, PLACEMENT_SERVING));
}

static bool is_open_to(const struct fsm_model *model, const struct client *client)
{
    const char *only = client->tenant->only_model;
    return placement_answers_to(model, client->model) && (only == NULL || strcmp(only, model->name) == 0) &&
           placement_is_visible(model, client->tenant->name) &&
           (!settings_are_of_provider(model->spec) || purchases_are_allowed(client->tenant->name));
}

/* A hash of the models that may answer it; 0: none may. */
static uint64_t models_of(const struct client *client)
{
    uint64_t hash = 0;
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        hash = is_open_to(model, client) ? hash_xx64(model->name, strlen(model->name), hash) : hash;
    }
    return strcmp(client->tenant->key, "none") != 0 && fsm_tenant(cluster_state(), client->tenant->name) != NULL ? hash
                                                                                                                 : 0;
}

void oracles_look_at_client(struct client *client)
{
    const uint64_t terms = models_of(client) + client->tenant->within_us;
    if (client->terms_us == 0 || terms != client->terms) {
        client->terms_us = os.now_us - (client->terms_us == 0 ? oracles_quiet_us() : 0);
    }
    client->terms = terms;
}

/* An alias may lead to any of its models, and an adapter that never ran may have files that can't. */
static enum engines_offer offer_for(const struct client_request *request)
{
    enum engines_offer worst = ENGINES_FREE;
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        if (is_open_to(model, request->client)) {
            const enum engines_offer offer = oracles_has_served(model->name)
                                                 ? engines_offer(request, fsm_host(cluster_state(), model->name))
                                                 : ENGINES_NONE;
            worst = MIN_OF(worst, offer);
        }
    }
    return worst == ENGINES_NONE && request->fallback != NULL ? engines_offer(request, request->fallback) : worst;
}

const char *oracles_fallback(const struct client_request *request)
{
    const struct fsm *state = cluster_state();
    const struct fsm_tenant *tenant = fsm_tenant(state, request->tenant->name);
    const struct fsm_model *model = fsm_model(state, request->client->model);
    if (tenant == NULL || !tenant->spec->takes_fallback || model == NULL || !has_own_fallback(model) ||
        os.now_us - oracles_quiet_us() > request->receipt.informed_us ||
        engines_have_worked(fsm_host(state, model->name), request->tenant->within)) {
        return NULL;
    }
    const char *fallback = (const char *)model->spec->fallback_model.data;
    const struct fsm_model *other = fsm_model(state, fallback);
    if (other == NULL || !placement_is_visible(other, tenant->name)) {
        return NULL;
    }
    return engines_offer(request, fallback) == ENGINES_FREE ? mem_strdup(fallback) : NULL;
}

static bool shares_model(const struct client_request *other, const struct client_request *request)
{
    return other->client != NULL &&
           (placement_runs_on(other->client->model, fsm_host(cluster_state(), request->client->model)) ||
            fsm_model(cluster_state(), request->client->model) == NULL);
}

/* Requests for its model wait long. */
static bool has_backlog(const struct client_request *request)
{
    CLUSTER_EACH (client_request, open, clients.open) {
        if (shares_model(open, request) &&
            MAX_OF(open->receipt.begin_us, open->call.last_us) + BACKLOG_S * OS_SECOND < os.now_us) {
            return true;
        }
    }
    return false;
}

/* Since the request began, the network has lost frames, or a node with a replica of its model has had a fault. */
static bool was_impaired(const struct client_request *request)
{
    uint64_t impaired_us = faults.lossy_us;
    CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
        if (replica->stages_count > 0 && placement_runs_on(request->client->model, replica->model)) {
            const struct machine *node = cluster_machine(fsm_replica_node(replica));
            impaired_us = MAX_OF(impaired_us, faults_is_fit(node) ? node->struck_us : os.now_us);
        }
    }
    return os.lossy_percent != 0 || impaired_us >= request->receipt.begin_us;
}

/* A router refuses a request that it predicts to miss its tenant's TTFT target or its model's wait limit. That is right only while
 * another request of the tenant waits at the same router, for a replica that is full or impaired. */
static bool was_rightly_shed(const struct client_request *request, bool is_full)
{
    const bool has_target = fsm_tenant(cluster_state(), request->tenant->name)->spec->ttft_ms != 0;
    const bool is_refusal = request->call.status == 503 && request->receipt.least[MEASURE_OUTPUT] == 0;
    const struct fsm_model *model = fsm_model(cluster_state(), fsm_host(cluster_state(), request->client->model));
    const bool has_limit = model != NULL && model->spec->wait_limit_ms != 0;
    const bool misses_target = has_target && strstr(clients_error(request), "response would start in") != NULL;
    const bool misses_limit = has_limit && strstr(clients_error(request), "request would wait for") != NULL;
    if (!is_refusal || !(misses_target || misses_limit)) {
        return false;
    }
    CLUSTER_EACH (client_request, open, clients.open) {
        const bool is_own = open->tenant == request->tenant && open->receipt.router == request->receipt.router;
        const bool waits = open != request && open->call.last_us <= open->receipt.begin_us;
        if (is_own && waits && shares_model(open, request) && (is_full || was_impaired(open))) {
            return true;
        }
    }
    return false;
}

/* Its model's wait limit may end while a request waits for a lease, or, having lost two engines, for its turn as a suspect. */
static bool has_waited_out_limit(const struct client_request *request, enum limits_room room)
{
    const bool had_to_wait = request->attempts > 1 || (request->attempts == 0 && room == LIMITS_WITHHELD);
    return had_to_wait && request->call.status == 504 && strstr(clients_error(request), "wait limit") != NULL;
}

/* Nothing has happened since its client's last answer, and a node has room: a model that rests must wake for it. */
static bool is_steady(const struct client_request *request)
{
    const struct client *client = request->client;
    const uint64_t steady_us = os.now_us - request->receipt.begin_us + ORACLES_SETTLE_US;
    bool are_fit = true;
    EACH_MACHINE (machine) {
        are_fit &= faults_is_fit(machine) || faults_is_lost(machine);
    }
    return are_fit && client->last_status == 200 && os.now_us - client->served_us < steady_us &&
           MIN_OF(faults_calm_us(), oracles_quiet_us()) > steady_us &&
           placement_exists(client->tenant->name, client->model, PLACEMENT_FREE);
}

/* Only was_rightly_shed and has_waited_out_limit look at the outcome. So an answer counts as strictly judged only if any other failure would have broken
 * the promise. */
static enum verdict_excuse excuse_of(const struct client_request *request, enum limits_room room)
{
    const struct client *client = request->client;
    const struct machine *router = cluster_machine(client->router);
    if (!request->receipt.router->is_alive ||
        request->receipt.router->begin_us + OS_SECOND > request->receipt.begin_us) {
        return VERDICT_ROUTER;
    }
    if (client->terms_us >= request->receipt.informed_us) {
        return VERDICT_CHANGE;
    }
    if (models_of(client) == 0 || !is_at_its_router(client)) {
        return VERDICT_STRICT;
    }
    const enum engines_offer offer = offer_for(request);
    if (offer == ENGINES_NONE && !is_steady(request)) {
        return faults_is_lost(router) ? VERDICT_ROUTER : VERDICT_NO_ENGINE;
    }
    const bool is_full = offer != ENGINES_FREE || clients_may_be_blocked(client->tenant);
    if ((is_full && has_backlog(request)) || was_rightly_shed(request, is_full) ||
        has_waited_out_limit(request, room)) {
        return VERDICT_OVERLOAD;
    }
    return room == LIMITS_WITHHELD ? VERDICT_LEASE : VERDICT_STRICT;
}

/* A new fault of a replica's node begins the repair again. */
static bool is_repair_held_up(const struct client *client)
{
    const struct machine *router = cluster_machine(client->router);
    bool is = !faults_is_in_contact(router) || router->isolated_us > client->wronged_us;
    CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
        if (replica->stages_count > 0 && placement_runs_on(client->model, replica->model)) {
            is |= cluster_machine(fsm_replica_node(replica))->struck_us > client->wronged_us;
        }
    }
    return is;
}

/* The lack of an engine excuses failures only until one could have been started. */
static void check_repair(const struct client_request *request)
{
    struct client *client = request->client;
    const bool may_preempt = faults.rack_us == 0 || os.now_us - faults.rack_us > PAUSE_S * OS_SECOND;
    client->wronged_us = client->wronged_us != 0 ? client->wronged_us : os.now_us;
    if (is_repair_held_up(client) || !could_be_served(client, may_preempt ? PLACEMENT_BY_RIGHT : PLACEMENT_FREE)) {
        client->wronged_us = 0;
        return;
    }
    PROMISE("served", os.now_us - client->wronged_us < REPAIR_S * OS_SECOND + os.slow_us,
            "%s could have served %s for %d s, but it gets %u %s", client->model, client->tenant->name, REPAIR_S,
            request->call.status, clients_error(request));
}

/* A quarantine begins with 500, and answers the same prompt with 400 for longer than any history. */
static bool was_framed(const struct client_request *request)
{
    const uint64_t framed_us = request->tenant->framed_us;
    return framed_us != 0 &&
           (request->call.status == 400 || request->receipt.begin_us < framed_us + REPAIR_S * OS_SECOND);
}

static uint64_t cornered_us(const struct tenant *tenant)
{
    return MAX_OF(tenant->cornered_us, engines_have_hung() ? tenant->stuck_us : 0);
}

/* A verdict from one node waits for 10 s, in which that node may heal, and holds until the tenant may use a replica elsewhere. */
static bool is_still_cornered(const struct client_request *request)
{
    bool is = cornered_us(request->tenant) > (request->call.status == 400 ? 0 : request->receipt.begin_us);
    CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
        if (request->call.status == 400 && replica->state == PROTO_REPLICA_READY &&
            strcmp(replica->model, request->client->model) == 0) {
            const struct fsm_node *node = fsm_node(cluster_state(), fsm_replica_node(replica));
            is &= cluster_machine(node->name)->struck_us != 0 || !labels_allow(&node->labels, request->tenant->within);
        }
    }
    return is;
}

/* A passed stream that has delivered something ends with its replica, but only by a fault or by a command. */
static bool was_interrupted(const struct client_request *request)
{
    const uint64_t steady_us = os.now_us - request->receipt.begin_us + REPAIR_S * OS_SECOND;
    bool has_cause =
        MIN_OF(faults_calm_us(), oracles_quiet_us()) < steady_us || clients.killed_us + steady_us > os.now_us;
    EACH_MACHINE (machine) {
        has_cause |= machine->ailed_us != 0 && machine->ailed_us + steady_us > os.now_us;
    }
    return strstr(clients_error(request), "response was interrupted") != NULL &&
           request->receipt.least[MEASURE_OUTPUT] > 0 && has_cause;
}

void oracles_answered(const struct client_request *request)
{
    struct client *client = request->client;
    const char *tenant = client->tenant->name, *error = clients_error(request);
    const unsigned status = request->call.status;
    PROMISE("expected", !allows_no_failure || status == 200, "%s gets %u %s", tenant, status, error);
    oracles_look_at_tenants();
    oracles_look_at_client(client);
    engines_look();
    engines_check_answer(request);
    const enum limits_room room = limits_room(request);
    const enum verdict_excuse excuse = excuse_of(request, room);
    const bool is_limited = status == 429 || strstr(error, "budget_unavailable") != NULL;
    const bool is_owed = models_of(client) != 0 && is_at_its_router(client);
    const uint64_t confirmed_us = client->tenant->confirmed_us;
    verdict->requests[excuse]++;
    if (excuse != VERDICT_STRICT) {
        os_log("excuse %d for %s at %s for %s: %u", excuse, tenant, client->router, client->model, status);
    }
    PROMISE("region", status != 200 || confirmed_us == 0 || is_at_its_router(client),
            "%s answered %s, which is within %s", client->router, tenant, client->tenant->within);
    PROMISE("private", status != 200 || is_owed || excuse != VERDICT_STRICT,
            "%s got an answer from %s, which it may not use", tenant, client->model);
    PROMISE("limited", !is_limited || room != LIMITS_FAR, "%s is far from its limits, and %s gives it %u %s", tenant,
            client->router, status, error);
    const bool is_blamed = strstr(error, "request_quarantined") != NULL || strstr(error, "key_blocked") != NULL;
    const bool is_cornered = cornered_us(client->tenant) != 0 && excuse != VERDICT_STRICT;
    const bool has_healed = excuse == VERDICT_STRICT && is_still_cornered(request);
    const bool may_be_blamed = strstr(error, "key_blocked") != NULL ? clients_may_be_blocked(client->tenant)
                                                                    : has_healed || was_framed(request);
    PROMISE("contained", !is_blamed || may_be_blamed || is_cornered, "%s has done no harm, and gets %s", tenant, error);
    if (status == 200 || is_limited || (is_blamed && may_be_blamed) || !is_owed || was_interrupted(request)) {
        client->wronged_us = 0;
        return;
    }
    PROMISE("served", excuse != VERDICT_STRICT && excuse != VERDICT_LEASE,
            "%s could serve %s at %s, but after %.1f s it gets %u %s", client->model, request->mark, client->router,
            (double)(os.now_us - request->receipt.begin_us) / 1e6, status, error);
    if (excuse == VERDICT_NO_ENGINE) {
        check_repair(request);
    } else {
        client->wronged_us = 0;
    }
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
