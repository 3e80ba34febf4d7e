/* router_gates: see router_gates.h. */
#include "router/calls/router_gates.h"

#include <string.h>

#include "router/admission/router_limits.h"
#include "router/admission/router_money.h"
#include "router/admission/router_overload.h"
#include "router/admission/router_prepare.h"
#include "router/admission/router_purchase.h"
#include "router/admission/router_room.h"
#include "router/admission/router_shared.h"
#include "router/admission/router_targets.h"
#include "router/admission/router_wake.h"
#include "router/core/router_counts.h"
#include "router/request/recording.h"
#include "router/selection/router_regions.h"
#include "router/selection/router_signals.h"
#include "router/selection/router_traffic.h"
#include "router/selection/router_versions.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_pacing.h"
#include "router/streams/router_suspects.h"

static const struct {
    gate_check *check;
    const char *name; /* for operators */
} gates[GATE_COUNT] = {
    [GATE_FIELDS] = {prepare_gate_fields, "fields"},
    [GATE_MODEL] = {prepare_gate_model, "model"},
    [GATE_FALLBACK] = {targets_gate_fallback, "fallback"},
    [GATE_TRIAL] = {wake_gate_trial, "wake"},
    [GATE_SETTINGS] = {prepare_gate_settings, "model"},
    [GATE_REGION_EARLY] = {regions_gate, "region"},
    [GATE_LIMITS_EARLY] = {limits_gate_early, "rate limit"},
    [GATE_CHOICES] = {room_gate, "overload"},
    [GATE_PROVIDER] = {purchase_gate, "provider"},
    [GATE_TARGET] = {targets_gate, "TTFT target"},
    [GATE_OVERLOAD] = {overload_gate, "overload"},
    [GATE_TOKENIZER] = {prepare_gate_tokenizer, "tokenizer"},
    [GATE_ENCODE] = {prepare_gate_encode, "tokenize"},
    [GATE_FEATURES] = {prepare_gate_features, "features"},
    [GATE_QUARANTINE] = {suspects_gate, "quarantine"},
    [GATE_LIMITS] = {limits_gate, "rate limit"},
    [GATE_BUDGETS] = {money_gate, "budget"},
    [GATE_WAKE] = {wake_gate, "wake"},
    [GATE_REGION] = {regions_gate, "region"},
    [GATE_LIMITS_LATE] = {limits_gate, "rate limit"},
};

static void start(struct router *router, struct request *request)
{
    request->is_started = true;
    targets_report_fallback(router, request);
    if (!request->admission.is_second) {
        counts_admitted(router, request);
        traffic_start(router, request);
        recording_take(request, &router->view, router->actions);
        shared_begin(router, request);
    }
    for (size_t i = 0; request->failover.deaths > 0 && i < request->streams_count; i++) {
        stream_expose(request->streams[i], request->failover.deaths);
    }
    pacing_feed(router, request);
}

static bool skips(const struct request *request, unsigned gate)
{
    const bool is_never_late = request->batch_charge != NULL;
    const bool is_limit = gate == GATE_LIMITS_EARLY || gate == GATE_LIMITS || gate == GATE_LIMITS_LATE;
    return (is_never_late && (gate == GATE_FALLBACK || gate == GATE_TARGET)) ||
           (request->admission.is_second && (is_limit || gate == GATE_OVERLOAD)) ||
           gate == (request->admission.takes_limits_late ? GATE_LIMITS : GATE_LIMITS_LATE);
}

static bool needs_replica(unsigned gate)
{
    return gate == GATE_TRIAL || gate == GATE_REGION_EARLY || gate == GATE_WAKE || gate == GATE_REGION;
}

/* A request falls back rather than be refused, and returns to its own model rather than wait for the fallback. */
static bool changes_model(struct router *router, struct request *request, bool is_unserved)
{
    if (request->admission.instead_of[0] == '\0') {
        return is_unserved && targets_fall_back_instead(router, request);
    }
    const bool returns = (is_unserved || request->admission.waits) && targets_can_return(router, request);
    if (returns) {
        targets_return(router, request);
    }
    return returns;
}

/* The limit of a request's wait holds at every gate, whatever it waits for. */
static enum gate_verdict ask_gate(struct router *router, struct request *request, unsigned gate,
                                  struct openai_error *error)
{
    const enum gate_verdict verdict = gates[gate].check(router, request, error);
    if (verdict == GATE_WAIT && request->admission.waits && overload_has_passed(router, request)) {
        overload_say_over(router, request, error);
        return GATE_REFUSE;
    }
    return verdict;
}

void gates_enter(struct router *router, struct request *request, enum gate first)
{
    struct openai_error error;
    for (unsigned gate = first; gate < GATE_COUNT; gate++) {
        if (skips(request, gate)) {
            continue;
        }
        request->admission.gate = gate;
        const enum gate_verdict verdict = ask_gate(router, request, gate, &error);
        request->admission.waits = verdict == GATE_WAIT;
        const bool is_unserved = verdict == GATE_REFUSE && error.http_status == 503;
        const bool ends_overflow = verdict == GATE_REFUSE && targets_end_overflow(router, request);
        if (ends_overflow || (needs_replica(gate) && changes_model(router, request, is_unserved))) {
            gate = GATE_FALLBACK;
            continue;
        }
        if (verdict == GATE_REFUSE) {
            if (error.code != NULL && strcmp(error.code, "model_waking") == 0) {
                counts_too_early(router, request->host);
            }
            request->story.gate = gates[gate].name;
            targets_report_fallback(router, request);
            ends_refuse(router, request, &error);
        } else if (verdict == GATE_WAIT) {
            story_wait(request, gates[gate].name, router->now_us);
        }
        if (verdict != GATE_PASS) {
            return;
        }
    }
    start(router, request);
}

void gates_retry(struct router *router, struct request *request, enum gate gate)
{
    if (request->state != REQUEST_OVER && request->admission.waits && request->admission.gate == gate) {
        gates_enter(router, request, gate);
    }
}

void gates_retry_tokenizer(struct router *router, const char *model)
{
    LIST_FOR_EACH (node, &router->requests) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        if (strcmp(request->host, model) == 0) {
            gates_retry(router, request, GATE_TOKENIZER);
        }
    }
}

void gates_retry_wakes(struct router *router)
{
    if (router->wakes.any_waits || router->demand.any_waits) {
        router->demand.any_waits = false;
        LIST_FOR_EACH (node, &router->requests) {
            struct request *request = LIST_ENTRY(node, struct request, node);
            if (needs_replica(request->admission.gate)) {
                gates_retry(router, request, request->admission.gate);
            }
        }
    }
}

void gates_readmit(struct router *router)
{
    if (!router->queues.has_stranded) {
        return;
    }
    router->queues.has_stranded = false;
    LIST_FOR_EACH (node, &router->requests) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        const bool has_other_weights = versions_offer_other_weights(router, request);
        const unsigned deaths = request->failover.deaths;
        if (!has_other_weights && !(versions_is_stranded(router, request) && targets_can_return(router, request))) {
            continue;
        }
        if (deaths > 0) { /* or a gate would favor a version that dies before its first token */
            signals_end(router, request, &(struct openai_error){.http_status = 500});
        }
        ends_withdraw(router, request);
        if (has_other_weights) {
            prepare_rewind(router, request);
            request->failover.exposed = request->failover.fingerprint = request->failover.raises = 0;
            request->failover.next_version = 0;
            request->admission.is_second = true;
        } else {
            targets_return(router, request);
            request->failover.deaths = deaths;
        }
        gates_enter(router, request, GATE_TRIAL);
    }
}

void gates_retry_limits(struct router *router)
{
    LIST_FOR_EACH (node, &router->shares.waiting) {
        struct request *request = limits_waiter(node);
        gates_retry(router, request, request->admission.takes_limits_late ? GATE_LIMITS_LATE : GATE_LIMITS);
    }
}
