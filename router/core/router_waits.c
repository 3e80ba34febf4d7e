/* router_waits: see router_waits.h. */
#include "router/core/router_waits.h"

#include "router/openai/openai_tier.h"

enum { NOTABLE_US = 1000000, GROUP_TOKENS = 16 };

static void open_tier(const struct router *router, struct router_model *model, enum fair_class tier)
{
    const struct metrics_label labels[] = {{"model", model->name},
                                           {"tier", tier == FAIR_BATCH ? "batch" : openai_tier_name(tier)}};
    model->waits[tier].seconds = metrics_series(
        router->config.metrics, METRIC_HISTOGRAM, "shoal_wait_seconds",
        "wait from a request's arrival until it got a slot, in the router and on the replica", labels, 2);
    model->waits[tier].requests =
        metrics_series(router->config.metrics, METRIC_GAUGE, "shoal_waiting_requests",
                       "requests that wait for a slot, in the router or on a replica", labels, 2);
}

/* Tiers other than the default one get their series with their first request. */
void waits_open_series(const struct router *router, struct router_model *model)
{
    for (enum fair_class tier = 0; tier <= FAIR_BATCH; tier++) {
        if (tier == FAIR_DEFAULT || model->waits[tier].seconds != NULL) {
            open_tier(router, model, tier);
        }
    }
}

/* NULL: the request is the router's own, or has no known model. */
static const struct wait_series *series_of(const struct router *router, const struct request *request)
{
    struct router_model *model = request->is_internal ? NULL : router_model(router, request->model);
    const enum fair_class tier = request->batch_charge != NULL ? FAIR_BATCH : request->class;
    if (model == NULL) {
        return NULL;
    }
    if (model->waits[tier].seconds == NULL) {
        open_tier(router, model, FAIR_DEFAULT);
        open_tier(router, model, tier);
    }
    return &model->waits[tier];
}

static bool lacks_slot(const struct request *request)
{
    return !request->story.has_waited && request->access.first_us == 0;
}

static void end_wait(const struct router *router, struct request *request, uint64_t wait_us)
{
    const struct wait_series *series = series_of(router, request);
    request->story.has_waited = true;
    request->story.wait_us = MAX_OF(wait_us, 1U);
    if (series != NULL) {
        metric_observe(series->seconds, (double)wait_us / 1e6);
    }
}

void waits_note_slot(const struct router *router, struct stream *stream, uint64_t queued_us)
{
    if (lacks_slot(stream->request)) {
        story_queued(stream, queued_us, router->now_us);
        end_wait(router, stream->request, stream->request->story.counted_us);
    }
}

/* A request that waited in vain counts too. Quick refusals do not, since they would make an overloaded model look fast. */
void waits_end(const struct router *router, struct request *request, unsigned http_status)
{
    if (lacks_slot(request) && http_status >= 499 && router->now_us >= request->arrived_us + NOTABLE_US) {
        end_wait(router, request, router->now_us - request->arrived_us);
    }
}

static bool has_queue(const struct replica *replica)
{
    return replica->load.report.streams > replica->load.report.decode_streams;
}

static bool is_waiting(const struct request *request)
{
    if (request->state == REQUEST_OVER || !lacks_slot(request)) {
        return false;
    }
    const struct replica *replica = request->streams_count > 0 ? request->streams[0]->replica : NULL;
    return replica == NULL || has_queue(replica);
}

uint64_t waits_so_far_us(const struct router *router, const struct request *request)
{
    return is_waiting(request) ? router->now_us - request->arrived_us : request->story.wait_us;
}

/* No server says which streams it has preempted. Such a stream gets nothing, while its replica has a queue and makes steps. One whose
 * client does not stream may get a group of tokens for so many steps. */
void waits_find_preempted(const struct router *router)
{
    LIST_FOR_EACH (node, &router->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, node);
        const struct replica *replica = stream->state == STREAM_STREAMING ? stream->replica : NULL;
        if (replica == NULL || !has_queue(replica)) {
            continue;
        }
        const uint64_t token_us = (stream->heard_us - MIN_OF(stream->request->access.first_us, stream->heard_us)) /
                                  MAX_OF(stream_new_tokens(stream), 1U);
        const uint64_t group_us = stream->request->asked.stream ? 0 : GROUP_TOKENS * token_us;
        if (replica->step_us > stream->heard_us + group_us + 2ULL * NOTABLE_US) {
            story_explain_gap(stream, "preempted");
        }
    }
}

void waits_set_gauges(const struct router *router)
{
    LIST_FOR_EACH (node, &router->models) {
        const struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        const bool has_series = router_model(router, model->name) == model; /* a removed model's are gone */
        for (size_t tier = 0; has_series && tier <= FAIR_BATCH; tier++) {
            if (model->waits[tier].requests != NULL) {
                metric_set(model->waits[tier].requests, 0);
            }
        }
    }
    LIST_FOR_EACH (node, &router->requests) {
        const struct request *request = LIST_ENTRY(node, struct request, node);
        const struct wait_series *series = is_waiting(request) ? series_of(router, request) : NULL;
        if (series != NULL) {
            metric_add(series->requests, 1);
        }
    }
}

void waits_buckets(const struct router_model *model, uint32_t out[METRICS_BUCKETS])
{
    uint32_t counts[FAIR_FLEX][METRICS_BUCKETS] = {0};
    for (size_t tier = 0; tier < FAIR_FLEX; tier++) {
        if (model->waits[tier].seconds != NULL) {
            metric_buckets(model->waits[tier].seconds, counts[tier]);
        }
    }
    for (size_t i = 0; i < METRICS_BUCKETS; i++) {
        out[i] = counts[FAIR_PRIORITY][i] + counts[FAIR_DEFAULT][i];
    }
}
