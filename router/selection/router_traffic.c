/* router_traffic: see router_traffic.h. */
#include "router/selection/router_traffic.h"

#include "base/check.h"
#include "router/core/router_counts.h"
#include "router/core/router_waits.h"
#include "router/openai/openai_tier.h"

#define FADE           0.99 /* of the share of cached tokens, with each prompt */
#define ANSWERS_MEMORY 32   /* that the mean length of an answer is taken over */

/* NULL: the request does not count. A batch's line counts only as coming and open: it keeps a model awake, and adds no replica. */
static struct router_model *model_of(const struct router *router, const struct request *request)
{
    return request->asked.wish == OPENAI_WISH_ANSWER && !request->is_internal ? router_model(router, request->host)
                                                                              : NULL;
}

static bool adds_replicas(const struct router *router, const struct request *request)
{
    const struct proto_view_model *host =
        request->class == FAIR_FLEX ? view_model(&router->view, bytes_of_text(request->host)) : NULL;
    return request_has_client(request) && (host == NULL || !host->ignores_flex);
}

static double decode_s(const struct router_model *model, uint64_t position, uint64_t count)
{
    return cost_decode_s(&model->cost, count, cost_kv_tokens(position, count));
}

static double prompt_s(const struct router_model *model, const struct stream *stream, uint64_t cached_tokens)
{
    const uint64_t cached = MIN_OF(cached_tokens, stream_input_tokens(stream));
    return cost_prefill_s(&model->cost, cached, stream_input_tokens(stream) - cached);
}

/* Only what more replicas could have helped: not the wait at a gate, as for a rate limit or a model that wakes, and not a
 * prompt that takes longer than the target by itself. */
static bool is_late(const struct router_model *model, const struct stream *stream, uint64_t first_us)
{
    const struct request *request = stream->request;
    const uint64_t queued_us = stream->queue.queued_us;
    const double own_s = model->cost.base_s + prompt_s(model, stream, stream->cached_tokens);
    return stream->choice == 0 && queued_us != 0 && first_us > queued_us + request->target_us &&
           own_s * 1e6 < (double)request->target_us;
}

/* Where there are prefill replicas, a prompt that did not go to one is work of the others. */
static void count_prompt(const struct router *router, struct router_model *model, const struct stream *stream)
{
    struct traffic *traffic = &model->traffic;
    const uint64_t first_us = stream->request->access.first_us;
    const bool is_decoders = !stream->copies.prefills && !stream->copies.prefilled &&
                             fleet_has_role(&router->fleet, model->name, PROTO_ROLE_PREFILL);
    *(is_decoders ? &traffic->decode_s : &traffic->prefill_s) += prompt_s(model, stream, stream->cached_tokens);
    traffic->recent_prompt_tokens = FADE * traffic->recent_prompt_tokens + (double)stream_input_tokens(stream);
    traffic->recent_cached_tokens = FADE * traffic->recent_cached_tokens + (double)stream->cached_tokens;
    const double computed = (double)stream_input_tokens(stream) - (double)stream->cached_tokens;
    traffic->computed_tokens +=
        (MAX_OF(computed, 1.0) - traffic->computed_tokens) / (traffic->computed_tokens > 0 ? ANSWERS_MEMORY : 1);
    traffic->late += is_late(model, stream, first_us != 0 ? first_us : router->now_us);
}

/* Adds what engines have done for the stream since the last time. Its first token comes with its prompt. */
static void collect(const struct router *router, struct router_model *model, struct stream *stream)
{
    const size_t counted = MAX_OF(stream->counted_ids, (size_t)stream->prompt_tokens + 1);
    if (stream->attempt == 0 || (stream_new_tokens(stream) == 0 && stream->vector == NULL)) {
        return;
    }
    if (stream->counted_ids == 0) {
        count_prompt(router, model, stream);
    }
    stream->counted_ids = MAX_OF(stream->ids.count, counted);
    model->traffic.decode_s += decode_s(model, counted - 1, stream->counted_ids - counted);
}

/* It was refused by the model that it asked for, as far as scaling is concerned, and would have been that model's work. */
static void count_fallback(const struct router *router, const struct request *request)
{
    struct router_model *model = router_model(router, request->admission.instead_of);
    for (size_t i = 0; model != NULL && i < request->streams_count; i++) {
        const struct stream *stream = request->streams[i];
        model->traffic.came += i == 0;
        model->traffic.refused += i == 0;
        model->traffic.prefill_s += prompt_s(model, stream, stream->cached_tokens);
        model->traffic.decode_s += decode_s(model, stream->prompt_tokens, stream_new_tokens(stream));
    }
}

static void count_for_tenant(struct router *router, const struct request *request, unsigned http_status)
{
    const bool has_begun = request->access.first_us != 0, is_answered = has_begun || http_status == 200;
    const uint64_t waited_us = (has_begun ? request->access.first_us : router->now_us) - request->arrived_us;
    const bool is_in_time = waited_us <= request->admission.tenant_ttft_us;
    const char *tenant = request->account.whose.tenant;
    if (is_answered || http_status >= 500 || (http_status == 499 && !is_in_time)) {
        counts_tenant(router, tenant, is_answered && is_in_time);
    }
}

void traffic_start(const struct router *router, const struct request *request)
{
    struct router_model *model = model_of(router, request);
    if (model != NULL) {
        model->traffic.lines += request->batch_charge != NULL;
        model->traffic.came++;
        model->traffic.other_came += !adds_replicas(router, request);
    } else if (request->is_internal && (model = router_model(router, request->host)) != NULL) {
        model->traffic.has_own = true;
    }
}

void traffic_shed(const struct router *router, const struct request *request)
{
    struct router_model *model = model_of(router, request);
    if (model != NULL && adds_replicas(router, request)) {
        model->traffic.came++;
        model->traffic.refused++;
    }
}

void traffic_end(struct router *router, const struct request *request, unsigned http_status)
{
    const bool is_refused = http_status == 503 || http_status == 529 || http_status == 504;
    struct router_model *model = request->is_started ? model_of(router, request) : NULL;
    if (request->admission.tenant_ttft_us != 0) {
        count_for_tenant(router, request, http_status);
    }
    if (model == NULL) {
        return;
    }
    if (request->admission.instead_of[0] != '\0') {
        count_fallback(router, request);
    }
    if (http_status == 200) {
        model->traffic.other_came += request->streams[0]->shared.is_on && request->streams[0]->attempt == 0;
        double *mean = &model->traffic.answer_tokens;
        *mean += ((double)stream_new_tokens(request->streams[0]) - *mean) / (*mean > 0 ? ANSWERS_MEMORY : 1);
    }
    if (!adds_replicas(router, request)) {
        return;
    }
    for (size_t i = 0; i < request->streams_count; i++) {
        collect(router, model, request->streams[i]);
    }
    if (request->access.first_us == 0 && is_refused) {
        model->traffic.refused++;
    } else if (request->access.first_us == 0 && http_status == 499) {
        const struct stream *stream = request->streams[0];
        const bool is_overdue = is_late(model, stream, router->now_us);
        model->traffic.late += is_overdue;
        if (is_overdue && stream->attempt == 0) {
            counts_queued(router, stream);
        }
    }
}

/* Before it has a replica, nobody knows what is cached of a prompt: as much as of the last ones. */
static double queued_s(const struct router_model *model, const struct stream *stream)
{
    const struct traffic *traffic = &model->traffic;
    const double share = traffic->recent_cached_tokens / MAX_OF(traffic->recent_prompt_tokens, 1.0);
    const uint64_t uncached = MIN_OF(stream->load_tokens, stream_input_tokens(stream));
    return prompt_s(model, stream,
                    stream->state == STREAM_SUBMITTED ? stream_input_tokens(stream) - uncached
                                                      : (uint64_t)(share * (double)stream_input_tokens(stream)));
}

static void report_request(const struct router *router, const struct request *request)
{
    struct router_model *model = !request->is_started   ? NULL
                                 : request->is_internal ? router_model(router, request->host)
                                                        : model_of(router, request);
    struct proto_model_traffic *report = model != NULL ? model->traffic.report : NULL;
    for (size_t i = 0; report != NULL && i < request->streams_count; i++) {
        struct stream *stream = request->streams[i];
        report->lines_open += i == 0 && request->batch_charge != NULL;
        report->open += i == 0 && !request->is_internal;
        if (!adds_replicas(router, request)) {
            report->origins.other_streams += !request_has_client(request) || stream->state == STREAM_STREAMING;
            continue;
        }
        report->origins.user_streams += stream_on_replica(stream);
        collect(router, model, stream);
        if (stream->counted_ids == 0 &&
            (stream->state == STREAM_NEW || stream->state == STREAM_WAITING || stream->state == STREAM_SUBMITTED)) {
            report->waiting++;
            report->held += stream->hold.reason == HOLD_CACHES;
            report->queued_us += (uint64_t)(1e6 * queued_s(model, stream));
        }
    }
}

/* The place of a holder among the largest; TRAFFIC_HOLDINGS_MAX: it has none. */
static size_t place_among(const struct fair_holder *const *largest, const struct fair_holder *holder)
{
    size_t at = 0;
    while (at < TRAFFIC_HOLDINGS_MAX && largest[at] != NULL && largest[at] != holder &&
           largest[at]->streams >= holder->streams) {
        at++;
    }
    return at;
}

static struct bytes key_name(const struct router *router, const struct request *request)
{
    struct view_caller caller;
    const bool is_known = view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, &caller);
    return is_known && caller.key->label.length > 0 ? caller.key->label : bytes_of_text(request->access.key);
}

/* Writes the largest tenants or keys, each in one tier, and returns their number. */
static size_t find_largest(const struct router *router, const struct queue *queue, bool by_key,
                           struct proto_holding *out)
{
    const struct fair_holder *largest[TRAFFIC_HOLDINGS_MAX] = {0};
    size_t count = 0;
    LIST_FOR_EACH (node, &queue->account.seats) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, hold.seat.node);
        const struct fair_seat *seat = &stream->hold.seat;
        const struct fair_holder *holder = by_key ? seat->key : seat->key->parent;
        const size_t at = place_among(largest, holder);
        if (at == TRAFFIC_HOLDINGS_MAX) {
            continue;
        }
        if (largest[at] != holder) {
            count += count < TRAFFIC_HOLDINGS_MAX;
            for (size_t i = count - 1; i > at; i--) {
                largest[i] = largest[i - 1];
                out[i] = out[i - 1];
            }
            largest[at] = holder;
            out[at] = (struct proto_holding){
                .tenant = bytes_of_text(stream->request->account.whose.tenant),
                .key = by_key ? key_name(router, stream->request) : (struct bytes){0},
                .tier = bytes_of_text(seat->claim.tier == FAIR_BATCH ? "batch" : openai_tier_name(seat->claim.tier))};
        }
        out[at].paused += stream->queue.is_paused;
        out[at].waiting += stream_new_tokens(stream) == 0;
        out[at].running += stream_new_tokens(stream) > 0 && !stream->queue.is_paused;
    }
    return count;
}

/* Other routers' streams count too, so each router tells its own as soon as every replica has a queue. */
static void report_holdings(const struct router *router, struct router_model *model)
{
    const struct queue *queue = router_queue(router, model->name);
    struct proto_model_traffic *report = model->traffic.report;
    bool is_full = queue != NULL && fleet_serving(&router->fleet, model->name) > 0;
    FLEET_FOR_EACH (replica, &router->fleet, model->name) {
        is_full &= !replica_open(replica) || replica->load.report.streams > replica->load.report.decode_streams;
    }
    if (!is_full) {
        return;
    }
    report->holdings = model->traffic.holdings;
    report->holdings_count = find_largest(router, queue, false, report->holdings);
    report->key_holdings = model->traffic.key_holdings;
    report->key_holdings_count = find_largest(router, queue, true, report->key_holdings);
}

size_t traffic_report(const struct router *router, struct proto_model_traffic *out, size_t count_max)
{
    size_t count = 0;
    LIST_FOR_EACH (node, &router->models) {
        struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        if ((model->traffic.came > 0 || model->traffic.has_own) && count < count_max &&
            router_model(router, model->name) == model) {
            model->traffic.report = &out[count];
            out[count++] = (struct proto_model_traffic){.model = bytes_of_text(model->name)};
        }
    }
    LIST_FOR_EACH (node, &router->requests) {
        report_request(router, LIST_ENTRY(node, struct request, node));
    }
    LIST_FOR_EACH (node, &router->fleet.replicas) {
        const struct replica *replica = LIST_ENTRY(node, struct replica, node);
        const struct router_model *model = replica->batch_streams > 0 ? router_model(router, replica->model) : NULL;
        if (model != NULL && model->traffic.report != NULL) {
            model->traffic.report->batch_streams = replica->batch_streams;
        }
    }
    LIST_FOR_EACH (node, &router->models) {
        struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        struct traffic *traffic = &model->traffic;
        if (traffic->report != NULL) {
            if (model->first_token != NULL) {
                metric_buckets(model->first_token, traffic->ttft_counts);
            }
            report_holdings(router, model);
            waits_buckets(model, traffic->wait_counts);
            traffic->report->wait_counts = traffic->wait_counts;
            traffic->report->wait_counts_count = METRICS_BUCKETS;
            traffic->report->ttft_counts = traffic->ttft_counts;
            traffic->report->ttft_counts_count = METRICS_BUCKETS;
            traffic->report->came = traffic->came;
            traffic->report->origins.other_came = traffic->other_came;
            traffic->report->late = traffic->late;
            traffic->report->lines = traffic->lines;
            traffic->report->refused = traffic->refused;
            traffic->report->prefill_us = (uint64_t)(1e6 * traffic->prefill_s);
            traffic->report->decode_us = (uint64_t)(1e6 * traffic->decode_s);
            traffic->report = NULL;
        }
    }
    return count;
}
