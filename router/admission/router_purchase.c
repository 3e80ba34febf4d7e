/* router_purchase: see router_purchase.h. */
#include "router/admission/router_purchase.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/log.h"
#include "proto/settings.h"
#include "router/selection/router_versions.h"

bool purchase_is_allowed(const struct router *router, const struct request *request, struct openai_error *error)
{
    return !request->purchase.is_on || view_consents(&router->view, bytes_of_text(request->residency.tenant)) ||
           openai_fail(error, 403, "provider_not_allowed", "model",
                       "The model `%s` is served by a third party, and the tenant `%s` has not consented to that. An "
                       "operator can run: shoal tenant set %s --providers on",
                       request->model, request->residency.tenant, request->residency.tenant);
}

static bool check(const struct router *router, const struct request *request, const struct proto_view_model *entry,
                  struct openai_error *error)
{
    if (!request_has_client(request)) {
        return openai_fail(error, 400, "invalid_value", "model",
                           "The model `%s` is served by a provider, which gets no batches and no test requests.",
                           request->model);
    }
    if (!purchase_is_allowed(router, request, error)) {
        return false;
    }
    const bool needs_output = request->asked.kind != OPENAI_EMBEDDING;
    return (entry->price_input > 0 && (entry->price_output > 0 || !needs_output)) ||
           openai_fail(error, 403, "price_missing", "model",
                       "The model `%s` is served by a provider, and has no price, so no budget could limit it. An "
                       "operator can run: shoal price set %s --input PRICE --output PRICE",
                       request->model, request->model);
}

enum gate_verdict purchase_gate(struct router *router, struct request *request, struct openai_error *error)
{
    const struct proto_view_model *version = versions_find(router, bytes_of_text(request->host), request->version);
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(request->model));
    if (version == NULL || entry == NULL) { /* only after a wait for a trial */
        openai_unavailable(error, ROUTER_RETRY_AFTER_S, "The model `%s` has just changed.", request->model);
        return GATE_REFUSE;
    }
    request->purchase = (struct request_purchase){.is_on = settings_are_of_provider(version)};
    if (!request->purchase.is_on) {
        return GATE_PASS;
    }
    const uint64_t wanted = request->asked.max_tokens > 0 ? request->asked.max_tokens : UINT32_MAX;
    const uint64_t otherwise = request->asked.max_tokens > 0 ? UINT32_MAX : SETTING_MAX_OUTPUT;
    request->purchase.limit_tokens = (uint32_t)MIN_OF(wanted, entry->max_output > 0 ? entry->max_output : otherwise);
    request->purchase.price = provider_price_of(entry);
    request->account.price_input = request->account.price_cached = request->account.price_output = 0;
    request->account.price_pinned = 0;
    return check(router, request, entry, error) ? GATE_PASS : GATE_REFUSE;
}

uint64_t purchase_begin_call(struct stream *stream)
{
    struct request *request = stream->request;
    const enum purchase_phase phase = stream->purchase.phase;
    if (!request->purchase.is_on) {
        return 0;
    }
    CHECK(phase != PURCHASE_CALLED && (phase != PURCHASE_UNFUNDED || request->money == NULL));
    request->purchase.is_open = true;
    stream->purchase = (struct stream_purchase){.phase = PURCHASE_CALLED};
    return phase == PURCHASE_PAID ? 0 : stream_call_cost_max(stream);
}

void purchase_note_refusal(struct stream *stream)
{
    if (stream->purchase.phase == PURCHASE_CALLED && stream_new_tokens(stream) == 0) {
        stream->purchase.phase = PURCHASE_PAID;
        stream->request->purchase.was_refused = true;
    }
}

void purchase_note_count(struct stream *stream, struct provider_count count)
{
    stream->purchase.is_counted = true;
    stream->purchase.cost = provider_cost(&stream->request->purchase.price, count);
}

static void count_call(const struct router *router, const struct request *request, const char *bill)
{
    const struct metrics_label labels[] = {{"model", request->model}, {"bill", bill}};
    if (router_model(router, request->model) != NULL) {
        metric_add(metrics_series(router->config.metrics, METRIC_COUNTER, "shoal_provider_calls_total",
                                  "calls to providers, by how they were billed: counted, estimated or overrun", labels,
                                  COUNT_OF(labels)),
                   1);
    }
}

void purchase_end_call(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    if (stream->purchase.phase != PURCHASE_CALLED) {
        return;
    }
    const uint64_t most = stream_call_cost_max(stream);
    const uint64_t cost = stream->purchase.is_counted ? stream->purchase.cost : most;
    const char *bill = cost > most ? "overrun" : "estimated";
    if (stream->purchase.is_counted && cost <= most) {
        bill = "counted";
    } else {
        LOG_W("router", "provider_bill", "bill=%s model=%s amount=%" PRIu64 " req=%s", bill, request->model, cost,
              log_quoted(request->access.id));
    }
    count_call(router, request, bill);
    request->purchase.owed = saturating_add(request->purchase.owed, MIN_OF(cost, most));
    request->purchase.overrun = saturating_add(request->purchase.overrun, cost - MIN_OF(cost, most));
    stream->purchase = (struct stream_purchase){.phase = PURCHASE_UNFUNDED};
}

bool purchase_awaits_count(const struct request *request)
{
    bool awaits = false;
    for (size_t i = 0; request->purchase.is_on && i < request->streams_count; i++) {
        awaits |= stream_on_replica(request->streams[i]);
    }
    return awaits;
}

uint64_t purchase_close(struct router *router, struct request *request)
{
    for (size_t i = 0; i < request->streams_count; i++) {
        purchase_end_call(router, request->streams[i]);
    }
    request->purchase.is_open = false;
    return request->purchase.owed;
}
