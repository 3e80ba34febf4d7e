/* router_counts: see router_counts.h. */
#include "router/core/router_counts.h"

#include "base/check.h"
#include "base/format.h"
#include "router/core/router_waits.h"

static const char *const move_reasons[] = {"disconnected", "new_incarnation", "new_epoch", "moved",     "unplaced",
                                           "removed",      "stalled",         "silent",    "forgotten", "slow",
                                           "sick",         "draining",        "refused",   "cancelled", "fault",
                                           "gap"};

enum { MANY_MODELS = 256, SWEEP_US = 1000000, SWEPT_TENANTS_MAX = 8 /* each takes a pass over all series */ };
static const unsigned failures[] = {503, 529, 500, 504, 429, 400}; /* by importance; 529 is 503 in Messages */

static struct metric *moves(const struct router *router, const char *why)
{
    return metrics_counter(router->config.metrics, "shoal_resubmissions_total",
                           "streams resubmitted, by the reason they left their previous engine", "why", why);
}

static struct metric *requests(const struct router *router, const char *model, unsigned http_status)
{
    char code[8];
    (void)format_into(code, sizeof(code), "%u", http_status);
    const struct metrics_label labels[] = {{"model", model}, {"code", code}};
    return metrics_series(router->config.metrics, METRIC_COUNTER, "shoal_model_requests_total",
                          "API requests by model and HTTP status; 499: the client disconnected", labels, 2);
}

static struct metric *queued(const struct router *router, const char *model)
{
    return metrics_histogram(router->config.metrics, "shoal_queue_seconds",
                             "queue time, from ready for an engine to first submission", "model", model);
}

static struct metric *first_token(const struct router *router, const char *model)
{
    return metrics_histogram(router->config.metrics, "shoal_model_ttft_seconds",
                             "time to first token (TTFT), from the request's arrival", "model", model);
}

static struct metric *drafts(const struct router *router, const char *model, const char *result)
{
    const struct metrics_label labels[] = {{"model", model}, {"result", result}};
    return metrics_series(router->config.metrics, METRIC_COUNTER, "shoal_draft_tokens_total",
                          "tokens that speculative decoding guessed, by result: accepted or rejected", labels, 2);
}

static struct metric *too_early(const struct router *router, const char *model)
{
    return metrics_counter(router->config.metrics, "shoal_wake_refusals_total",
                           "requests refused with Retry-After because their model was still waking", "model", model);
}

static struct metric *all_requests(const struct router *router, unsigned http_status)
{
    char code[8];
    (void)format_into(code, sizeof(code), "%u", http_status);
    return metrics_counter(router->config.metrics, "shoal_requests_total", "requests by HTTP status", "code", code);
}

/* Prometheus does not count a series' first sample as an increase, so those that alerts and bills need begin at 0. */
void counts_begin(const struct router *router)
{
    (void)all_requests(router, 200);
    for (size_t i = 0; i < COUNT_OF(failures); i++) {
        (void)all_requests(router, failures[i]);
        (void)requests(router, "other", failures[i]);
    }
    for (size_t i = 0; i < COUNT_OF(move_reasons); i++) {
        (void)moves(router, move_reasons[i]);
    }
}

static void open_series(const struct router *router, struct router_model *model)
{
    model->served = requests(router, model->name, 200);
    model->drafts_accepted = drafts(router, model->name, "accepted");
    model->drafts_rejected = drafts(router, model->name, "rejected");
    model->queued = queued(router, model->name);
    model->first_token = first_token(router, model->name);
    waits_open_series(router, model);
}

static const struct router_model *counted_model(const struct router *router, const char *name)
{
    struct router_model *model = router_model(router, name);
    if (model != NULL && model->served == NULL) {
        open_series(router, model);
    }
    return model;
}

/* Series that may never count anything take at most half of the room. Among many models, an adapter has none until it is used. */
void counts_model(struct router *router, struct router_model *model)
{
    const struct proto_view *view = &router->view.now;
    const bool are_many = view->models_count > MANY_MODELS;
    if (are_many && model->texts.state == WORDS_OF_BASE) {
        if (model->served != NULL || model->waits[FAIR_DEFAULT].seconds != NULL) {
            open_series(router, model);
        }
        return;
    }
    const size_t count = are_many ? router->view.bases_count : view->models_count;
    for (size_t i = 0; i < COUNT_OF(failures) && (i + 2) * count <= METRICS_SERIES_MAX / 2; i++) {
        (void)requests(router, model->name, failures[i]);
    }
    struct totals *totals = &router->meter.totals;
    const bool all_fit = view->tenants_count * count <= TOTALS_MAX / 2;
    for (size_t i = 0; all_fit && i < view->tenants_count && totals->count < TOTALS_MAX / 2; i++) {
        char tenant[sizeof(totals->list->tenant)];
        const struct bytes name = view->tenants[i].name;
        (void)format_into(tenant, sizeof(tenant), "%.*s", (int)name.length, (const char *)name.data);
        (void)totals_of(totals, tenant, model->name);
    }
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(model->name));
    if (entry != NULL && entry->rest != PROTO_REST_AWAKE) {
        (void)too_early(router, model->name);
    }
    open_series(router, model);
}

void counts_admitted(struct router *router, const struct request *request)
{
    if (!request->is_internal) {
        (void)totals_of(&router->meter.totals, request->account.whose.tenant, request->account.whose.model);
    }
}

void counts_too_early(const struct router *router, const char *model)
{
    metric_add(too_early(router, model), 1);
}

void counts_model_gone(struct router *router, const char *model)
{
    metrics_remove(router->config.metrics, "model", model);
    metrics_remove(router->config.metrics, "fallback", model);
}

void counts_tenant(struct router *router, const char *tenant, bool is_in_time)
{
    CHECK(map_put(&router->metrics.tenants, bytes_of_text(tenant), router) == STATUS_OK);
    metric_add(metrics_counter(router->config.metrics, "shoal_tenant_requests_total",
                               "requests of a tenant with a TTFT target, except those refused with 4xx", "tenant",
                               tenant),
               1);
    metric_add(metrics_counter(router->config.metrics, "shoal_tenant_requests_in_time_total",
                               "those requests that got their first token within the target", "tenant", tenant),
               is_in_time);
}

static void sweep_tenants(struct router *router)
{
    char gone[SWEPT_TENANTS_MAX][sizeof(router->meter.unseen.tenant)];
    size_t count = 0;
    struct bytes name;
    void *value;
    for (size_t at = 0; count < SWEPT_TENANTS_MAX && map_next(&router->metrics.tenants, &at, &name, &value);) {
        if (map_get(&router->view.tenants, name) == NULL) {
            (void)bytes_to_text(gone[count++], sizeof(*gone), name);
        }
    }
    for (size_t i = 0; i < count; i++) {
        (void)map_remove(&router->metrics.tenants, bytes_of_text(gone[i]));
        metrics_remove(router->config.metrics, "tenant", gone[i]);
    }
}

/* A request may outlive its tenant or model, and must not count for the pair that gets the place next. */
static bool is_counted_in(const struct router *router, const struct total *total)
{
    LIST_FOR_EACH (node, &router->requests) {
        if (LIST_ENTRY(node, struct request, node)->account.total == total) {
            return true;
        }
    }
    return false;
}

void counts_sweep(struct router *router)
{
    struct totals *totals = &router->meter.totals;
    for (struct total *total = totals->list; total < totals->list + TOTALS_MAX; total++) {
        if (total->state == TOTAL_FREE) {
            continue;
        }
        const bool is_gone = map_get(&router->view.tenants, bytes_of_text(total->tenant)) == NULL ||
                             router_model(router, total->model) == NULL;
        if (total->state == TOTAL_RETIRED || (is_gone && !is_counted_in(router, total))) {
            totals_retire(totals, total, router->now_us);
        }
    }
    sweep_tenants(router);
    router->metrics.swept_us = router->now_us;
}

void counts_tick(struct router *router)
{
    if (router->now_us - router->metrics.swept_us >= SWEEP_US) {
        counts_sweep(router);
        waits_find_preempted(router);
    }
}

void counts_close(struct router *router)
{
    map_free(&router->metrics.tenants);
}

void counts_call(const struct router *router, const char *model, unsigned http_status)
{
    const struct router_model *its = counted_model(router, model);
    metric_add(its != NULL && http_status == 200 ? its->served
                                                 : requests(router, its != NULL ? model : "other", http_status),
               1);
}

void counts_queued(const struct router *router, const struct stream *stream)
{
    const struct router_model *model = counted_model(router, stream->request->model);
    metric_observe(model != NULL ? model->queued : queued(router, "other"),
                   (double)(router->now_us - stream->queue.queued_us) / 1e6);
}

void counts_submission(const struct router *router, const struct stream *stream)
{
    if (stream->attempt == 1 && request_has_client(stream->request)) {
        counts_queued(router, stream);
    }
    if (stream->failover.resuming) {
        metric_add(moves(router, stream->failover.left_why), 1);
    }
}

void router_count(struct router *router, unsigned http_status)
{
    struct metric *series = http_status == 200 ? router->metrics.served : NULL;
    if (series == NULL) {
        series = all_requests(router, http_status);
        router->metrics.served = http_status == 200 ? series : router->metrics.served;
    }
    metric_add(series, 1);
}

void router_count_chats(struct router *router, struct router_model *model)
{
    if (model->texts.words == NULL || model->texts.words->reuse == NULL) {
        return;
    }
    const struct text_reuse_stats now = text_reuse_stats(model->texts.words->reuse);
    metric_add(router->metrics.chat_bytes, (double)(now.bytes - model->texts.counted.bytes));
    metric_add(router->metrics.chat_bytes_reused, (double)(now.bytes_reused - model->texts.counted.bytes_reused));
    model->texts.counted = now;
}

static void count_first_token(const struct router *router, const struct stream *stream)
{
    const struct router_model *model = counted_model(router, stream->request->model);
    metric_observe(model != NULL ? model->first_token : first_token(router, "other"),
                   (double)(router->now_us - stream->request->arrived_us) / 1e6);
}

void counts_ids(struct router *router, struct stream *stream, uint64_t count)
{
    if (count == 0) {
        return;
    }
    access_first_token(&stream->request->access, router->now_us);
    const bool is_clients = request_has_client(stream->request);
    if (is_clients && stream->last_id_us == 0) {
        metric_observe(router->metrics.ttft, (double)(router->now_us - stream->request->arrived_us) / 1e6);
        count_first_token(router, stream);
    } else if (is_clients) {
        metric_observe_many(router->metrics.itl, (double)(router->now_us - stream->last_id_us) / 1e6 / (double)count,
                            count);
    }
    story_end_gap(stream, router->now_us);
    stream->last_id_us = router->now_us;
    stream->heard_us = router->now_us;
    stream->failover.refused_count = 0;
    stream->queue.waited_us = 0;
    stream->request->progress_us = stream->request->streams_count > 1 ? router->now_us : 0;
}

void counts_drafts(const struct router *router, struct stream *stream, const struct proto_draft_verdicts *verdicts)
{
    const struct router_model *model =
        verdicts->accepted + verdicts->rejected > 0 ? counted_model(router, stream->request->model) : NULL;
    openai_drafts_add(&stream->drafts, verdicts);
    if (model != NULL) {
        metric_add(model->drafts_accepted, (double)verdicts->accepted);
        metric_add(model->drafts_rejected, (double)verdicts->rejected);
    }
}

void counts_register(struct router *router)
{
    struct metrics *metrics = router->config.metrics;
    router->metrics = (struct router_metrics){
        .resumed =
            metrics_counter(metrics, "shoal_streams_resumed_total",
                            "streams resumed on another replica after their engine was lost mid-response", NULL, NULL),
        .restarted = metrics_counter(metrics, "shoal_streams_restarted_total",
                                     "streams resubmitted before their first token", NULL, NULL),
        .taken_back = metrics_counter(metrics, "shoal_streams_taken_back_total",
                                      "streams moved before their first token because another replica was free sooner",
                                      NULL, NULL),
        .paused = metrics_counter(metrics, "shoal_streams_paused_total",
                                  "pauses of streams that gave their room on a full replica to others", NULL, NULL),
        .held[HOLD_BACKLOG] = metrics_gauge(metrics, "shoal_streams_held",
                                            "waiting streams that the router holds, by reason: batches are "
                                            "full, or conversations fill the caches",
                                            "reason", "backlog"),
        .held[HOLD_CACHES] = metrics_gauge(metrics, "shoal_streams_held",
                                           "waiting streams that the router holds, by reason: batches are "
                                           "full, or conversations fill the caches",
                                           "reason", "caches"),
        .taken_over =
            metrics_counter(metrics, "shoal_streams_taken_over_total",
                            "responses resumed here for clients that lost their router or connection", NULL, NULL),
        .class_changed = metrics_counter(metrics, "shoal_streams_class_changed_total",
                                         "streams resubmitted to a different numerics class", NULL, NULL),
        .parked = metrics_counter(metrics, "shoal_streams_parked_total",
                                  "streams taken off their engine because the client was not reading", NULL, NULL),
        .unpaid = metrics_counter(metrics, "shoal_streams_unpaid_total", "responses cut off because a budget ran out",
                                  NULL, NULL),
        .tokens = metrics_counter(metrics, "shoal_completion_tokens_total", "generated tokens received from engines",
                                  NULL, NULL),
        .cached_tokens = metrics_counter(metrics, "shoal_cached_tokens_total",
                                         "prompt tokens served from prefix caches", NULL, NULL),
        .chat_bytes = metrics_counter(metrics, "shoal_chat_bytes_total", "bytes of rendered chat prompts", NULL, NULL),
        .chat_bytes_reused = metrics_counter(
            metrics, "shoal_chat_bytes_reused_total",
            "bytes of rendered chat prompts whose token ids were reused from an earlier turn", NULL, NULL),
        .next_turns =
            metrics_counter(metrics, "shoal_next_turns_total", "chats tokenized ahead of their next turn", NULL, NULL),
        .ignored = metrics_counter(metrics, "shoal_fields_ignored_total", "unknown request fields that were ignored",
                                   NULL, NULL),
        .open = metrics_gauge(metrics, "shoal_open_streams", "open requests", NULL, NULL),
        .waiting = metrics_gauge(metrics, "shoal_waiting_streams", "open requests queued for a replica", NULL, NULL),
        .serving = metrics_gauge(metrics, "shoal_replicas_serving", "replicas accepting streams", NULL, NULL),
        .view_index = metrics_gauge(metrics, "shoal_view_index", "log index of the router's newest view of the cluster",
                                    NULL, NULL),
        .contact_age =
            metrics_gauge(metrics, "shoal_contact_age_seconds",
                          "time since a quorum of coordinators confirmed this router's view; +Inf: never", NULL, NULL),
        .kept_bytes = metrics_gauge(metrics, "shoal_kept_answer_bytes", "size of the response cache", NULL, NULL),
        .local_limits = metrics_gauge(
            metrics, "shoal_local_rate_limits",
            "active keys and tenants beyond 5,000, whose rate limits hold for each router separately", NULL, NULL),
        .ttft = metrics_histogram(metrics, "shoal_ttft_seconds",
                                  "time to first token (TTFT), from the request's arrival", NULL, NULL),
        .probes = metrics_counter(metrics, "shoal_probes_total", "probes of replicas that have ended", NULL, NULL),
        .itl = metrics_histogram(metrics, "shoal_itl_seconds", "inter-token latency (ITL)", NULL, NULL),
    };
    map_init(&router->metrics.tenants, SIZE_MAX); /* the view's tenants bound it */
}
