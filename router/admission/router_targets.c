/* router_targets: see router_targets.h. */
#include "router/admission/router_targets.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "proto/settings.h"
#include "router/admission/router_images.h"
#include "router/admission/router_limits.h"
#include "router/admission/router_overload.h"
#include "router/admission/router_prepare.h"
#include "router/admission/router_wake.h"
#include "router/openai/openai_tier.h"
#include "router/selection/router_regions.h"
#include "router/selection/router_traffic.h"
#include "router/selection/router_versions.h"

enum { BYTES_PER_TOKEN = 4 };

#define ROUTE_SHARE 0.5 /* of the target, for the replica: the rest is for the queue, and for the prediction's error */

/* Of the target, that a request may be predicted to take before it falls back. */
static const double fallback_shares[FAIR_CLASSES] = {[FAIR_PRIORITY] = 0.8, [FAIR_DEFAULT] = 0.7, [FAIR_FLEX] = 0.5};
/* The same before it overflows to a provider. A conversation that is cached at home stays for as long as it is in time. */
static const double overflow_shares[FAIR_CLASSES] = {[FAIR_PRIORITY] = 0.7, [FAIR_DEFAULT] = 0.8};

enum { PROVIDER_CACHE_US = 300000000 }; /* for which providers keep a prompt, at least */

/* ---- when the first token would come */

struct outlook {
    double wait_s; /* for others; infinite: the model is not served */
    double own_s;  /* for its own prompt */
    bool is_behind_its_tenant;
};

/* This router's streams that wait for their first token in one of the model's engines, or are held for it. */
struct backlog {
    double higher, own, others, all; /* of a higher tier; of the same tier, and the same tenant or another */
    double held_s;                   /* the work of those that are held */
    double overdue_s;                /* by how much the latest of them has outlasted its prediction */
};

static void count_stream(const struct request *request, const struct request *other, double weight,
                         struct backlog *backlog)
{
    const bool is_own =
        memcmp(other->keys.tenant_secret, request->keys.tenant_secret, sizeof(other->keys.tenant_secret)) == 0;
    backlog->all += weight;
    backlog->higher += other->class < request->class ? weight : 0;
    backlog->own += other->class == request->class && is_own ? weight : 0;
    backlog->others += other->class == request->class && !is_own ? weight : 0;
}

/* Each replica's share of the held streams. Other routers are taken to hold as many, for their streams. */
static struct backlog held_backlog(const struct router *router, const struct router_model *model,
                                   const struct request *request)
{
    struct backlog backlog = {0};
    const struct queue *queue = router_queue(router, model->name);
    if (queue == NULL || queue->admitted == 0) {
        return backlog;
    }
    const double weight = 1 / (fleet_places(&router->fleet, model->name).share *
                               fmax((double)fleet_serving(&router->fleet, model->name), 1));
    LIST_FOR_EACH (node, &queue->streams) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, queue.node);
        if (stream->queue.is_admitted && stream->hold.reason == HOLD_BACKLOG) {
            count_stream(request, stream->request, weight, &backlog);
            backlog.held_s += weight * cost_prefill_s(&model->cost, stream->hold.cached_tokens, stream->hold.tokens);
        }
    }
    return backlog;
}

/* No count of tokens predicts the work on a medium or a grammar, and a transcription has its first token only at its end. So once
 * a replica has begun such a stream and has no queue, the stream's silence says nothing about the wait of another. */
static bool seems_to_wait(const struct replica *replica, const struct stream *stream)
{
    const struct route_report *report = &replica->load.report;
    const struct openai_request *asked = &stream->request->asked;
    if (stream_new_tokens(stream) > 0) {
        return false;
    }
    if (stream->submit >= report->submits_unbegun || report->streams > report->decode_streams) {
        return true;
    }
    const bool has_grammar = asked->format.kind != PROTO_GRAMMAR_NONE || asked->tools.choice >= OPENAI_CHOOSE_REQUIRED;
    return !stream->hold.has_unrated_work && !has_grammar;
}

static void add_backlog(const struct router *router, const struct replica *replica, const struct request *request,
                        struct backlog *backlog)
{
    LIST_FOR_EACH (node, &replica->streams) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, on_replica);
        if (!seems_to_wait(replica, stream)) {
            continue;
        }
        count_stream(request, stream->request, 1, backlog);
        if (stream->request->class <= request->class) {
            backlog->overdue_s =
                fmax(backlog->overdue_s, (double)(router->now_us - stream->heard_us) / 1e6 - stream->predicted_s);
        }
    }
}

/* The body's length if each image, sound or video in a chat were a text of an image's usual tokens. A transcription's recording
 * is left out, since replicas are not rated by such work. */
static size_t prompt_bytes(const struct request *request)
{
    const struct openai_images *images = &request->asked.images;
    return request->body_bytes - MIN_OF(images->text_bytes, request->body_bytes) +
           (images->count + request->asked.passed.media_count) * SETTING_IMAGE_TOKENS * BYTES_PER_TOKEN;
}

static struct outlook look_ahead(struct router *router, const struct router_model *model, struct request *request)
{
    const struct traffic *traffic = &model->traffic;
    const double uncached = 1 - traffic->recent_cached_tokens / fmax(traffic->recent_prompt_tokens, 1);
    const struct route_need need = {.tokens =
                                        1 + (uint64_t)(uncached * (double)prompt_bytes(request) / BYTES_PER_TOKEN),
                                    .answer_tokens = traffic->answer_tokens};
    const struct backlog held = held_backlog(router, model, request);
    struct outlook outlook = {.wait_s = INFINITY, .own_s = model->cost.token_s * (double)need.tokens};
    const struct fleet_need bounds = {
        .model = model->name, .within = request->residency.within, .takes_any_version = true};
    FLEET_FOR_EACH (replica, &router->fleet, model->name) {
        if (!replica_open(replica) || replica->is_retired || !replica_fits(replica, &bounds)) {
            continue;
        }
        struct backlog backlog = held;
        const uint64_t streams = MAX_OF(route_load_streams(&replica->load), (uint64_t)replica->streams_count);
        struct route_candidate candidate = {.streams = streams + (uint64_t)lround(held.all),
                                            .batch_streams = replica->hold.batch_streams,
                                            .queued_tokens = route_load_queued(&replica->load),
                                            .last = replica->load.report};
        candidate.last.cost = model->cost;
        route_look_ahead(&candidate, &replica->load, need.tokens);
        add_backlog(router, replica, request, &backlog);
        /* Engines serve by tier, and tenants in turns: only so much of what waits there goes first. */
        const double before = backlog.higher + backlog.own + fmin(backlog.others, backlog.own + 1);
        const double work_s = model->cost.token_s > 0 ? route_predict(&candidate, &need) - outlook.own_s : 0;
        const double wait_s =
            fmax(work_s, 0) + held.held_s + fmax(route_slot_wait_s(&candidate, &need), backlog.overdue_s);
        outlook.wait_s = fmin(outlook.wait_s, wait_s * (before + 1) / (backlog.all + 1));
        outlook.is_behind_its_tenant |= backlog.own > 0;
    }
    prefix_cache_key(request->keys.cache, request->keys.tenant_secret, model->name); /* names the tenant in its queue */
    outlook.wait_s += overload_wait_s(router, model, request);
    return outlook;
}

/* A prompt that takes too long even on an idle replica is not blamed on the load. */
static bool is_late(struct outlook outlook, double limit_s)
{
    return outlook.wait_s + (outlook.own_s < limit_s ? outlook.own_s : 0) > limit_s;
}

/* ---- fallbacks */

/* It won't refuse what the request's own model would have answered. A token has at least one byte. */
static bool can_stand_in(const struct router *router, const struct request *request,
                         const struct proto_view_model *entry, const struct router_model *fallback)
{
    const char *engine;
    const struct proto_view_model *own = view_model(&router->view, bytes_of_text(request->host));
    const struct proto_view_model *version = versions_serving(router, view_host(&router->view, entry));
    const struct router_model *words = versions_words(router, version);
    const uint64_t room = fleet_capacity(&router->fleet, fallback->name);
    const uint64_t its_lacks = fleet_lacks(&router->fleet, fallback->name, version->version, &engine);
    const struct proto_key_block block =
        quarantine_block(&router->quarantine, request->access.key, fallback->name, router->now_us);
    const uint64_t lacks = its_lacks & ~fleet_lacks(&router->fleet, request->host, own->version, &engine);
    return (!settings_are_of_adapter(entry) || (its_lacks & PROTO_FEATURE_ADAPTERS) == 0) &&
           (block.left_ms == 0 || !block.is_refused) && entry->demoted_count == 0 && words != NULL &&
           words->texts.state == WORDS_READY && words->texts.words->desc->pooling == MODEL_POOLING_NONE &&
           prepare_field_that_needs(request, lacks) == NULL &&
           passed_body_check(&request->asked, words->texts.words->task, "", &(struct openai_error){0}) &&
           request->asked.passed.media_count == 0 &&
           (request->asked.images.count == 0 || (images_why_not(router, version) == NULL) ==
                                                    (images_why_not(router, versions_serving(router, own)) == NULL)) &&
           (request->asked.tools.choice == OPENAI_CHOOSE_NONE || passed_has_parser(version, "--tool-call-parser") ||
            ((lacks & PROTO_FEATURE_GRAMMARS) == 0 && words->texts.words->toolcall != TOOLCALL_NONE)) &&
           (prompt_bytes(request) + request->asked.max_tokens <= room ||
            room >= fleet_capacity(&router->fleet, request->host));
}

static struct overflowed *overflowed_slot(struct router *router, uint64_t conversation)
{
    return &router->overflowed[conversation % COUNT_OF(router->overflowed)];
}

void targets_report_fallback(struct router *router, const struct request *request)
{
    const struct admission *admission = &request->admission;
    if (admission->instead_of[0] == '\0' || admission->is_second) {
        return;
    }
    const struct bytes called =
        request->asked.model.length > 0 ? admission->own.called : bytes_of_text(admission->own.model);
    const struct metrics_label labels[] = {{"model", admission->own.model}, {"fallback", request->model}};
    if (router_model(router, admission->own.model) != NULL && router_model(router, request->model) != NULL) {
        metric_add(metrics_series(router->config.metrics, METRIC_COUNTER, "shoal_fallbacks_total",
                                  "requests that went to the model's fallback because they would have been late",
                                  labels, 2),
                   1);
    }
    actions_add_header(router->actions, request->number, "x-shoal-fallback-from: %.*s", (int)called.length,
                       (const char *)called.data);
}

static void fall_back(struct request *request, const struct proto_view_model *entry)
{
    memcpy(request->admission.own.model, request->model, sizeof(request->model));
    request->admission.own.called = request->answer.model;
    request->admission.own.alias = request->signals.alias;
    memcpy(request->admission.instead_of, request->host, sizeof(request->host));
    request_set_model(request, entry);
    request->answer.model = bytes_of_text(request->model);
    request->signals.alias = 0;
    request->admission.may_fall_back = false;
}

/* NULL: the request's model has none, or the request may not use it. */
static const struct proto_view_model *fallback_of(const struct router *router, const struct request *request,
                                                  struct view_caller *caller)
{
    const struct proto_view_model *own = view_model(&router->view, bytes_of_text(request->model));
    const bool has_fallback = view_host(&router->view, own) != NULL && own->fallback_model.length > 0;
    const struct proto_view_model *entry = has_fallback ? view_model(&router->view, own->fallback_model) : NULL;
    if (entry == NULL || view_host(&router->view, entry) == NULL || entry == own ||
        !openai_request_is_portable(&request->asked) ||
        !view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, caller) ||
        !caller->tenant->takes_fallback || !view_key_may_use(caller->key, entry)) {
        return NULL;
    }
    const bool is_worth_money = openai_class(&request->asked, caller->key->tier) < FAIR_FLEX;
    return !settings_are_of_provider(entry) || (caller->tenant->uses_providers && is_worth_money) ? entry : NULL;
}

static void begin_again(struct router *router, struct request *request)
{
    prepare_rewind(router, request);
    limits_refund(request);
    actions_open(router->actions, ROUTER_DROP_HEADERS, request->number);
    request->failover = (struct request_failover){0};
    request->admission = (struct admission){0};
}

bool targets_fall_back_instead(struct router *router, struct request *request)
{
    struct view_caller caller;
    const struct proto_view_model *entry =
        request->admission.may_fall_back ? fallback_of(router, request, &caller) : NULL;
    const struct router_model *own = router_model(router, request->host);
    if (entry == NULL || own == NULL) {
        return false;
    }
    const struct proto_view_model *host = view_host(&router->view, entry);
    const struct router_model *fallback = map_get(&router->models_by_name, host->name);
    const enum regions_prospect prospect = regions_prospect(router, host, request->residency.within);
    /* A second model is woken only if the first is not on its way. */
    const bool can_serve =
        host->rest == PROTO_REST_AWAKE
            ? fleet_prospect_of(&router->fleet, fallback->name, request->residency.within).reason >= PHASE_CONNECTING
            : prospect != REGIONS_OUTSIDE && (request->held_us == 0 || own->wake.lacks_room);
    if (fallback == own || !can_serve || !can_stand_in(router, request, entry, fallback)) {
        return false;
    }
    begin_again(router, request);
    fall_back(request, entry);
    return true;
}

bool targets_can_return(const struct router *router, const struct request *request)
{
    struct view_caller caller;
    const struct admission *admission = &request->admission;
    if (admission->instead_of[0] == '\0') {
        return false;
    }
    const struct proto_view_model *entry = view_model(&router->view, bytes_of_text(admission->own.model));
    const struct proto_view_model *host = view_host(&router->view, entry);
    return host != NULL && host->rest == PROTO_REST_AWAKE &&
           fleet_prospect_of(&router->fleet, admission->instead_of, request->residency.within).when >= PROSPECT_FULL &&
           view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, &caller) &&
           (view_key_may_use(caller.key, entry) || view_answers_to(caller.key, entry, admission->own.called));
}

void targets_return(struct router *router, struct request *request)
{
    *overflowed_slot(router, request->admission.conversation) = (struct overflowed){0};
    const struct admission before = request->admission;
    memcpy(request->story.left_fallback, request->model, sizeof(request->story.left_fallback));
    begin_again(router, request);
    request_set_model(request, view_model(&router->view, bytes_of_text(before.own.model)));
    request->answer.model = before.own.called;
    request->signals.alias = before.own.alias;
}

bool targets_end_overflow(struct router *router, struct request *request)
{
    const struct proto_view_model *fallback = view_model(&router->view, bytes_of_text(request->model));
    const bool returns =
        request->admission.instead_of[0] != '\0' && fallback != NULL && settings_are_of_provider(fallback) &&
        view_host(&router->view, view_model(&router->view, bytes_of_text(request->admission.own.model))) != NULL;
    if (returns) {
        targets_return(router, request);
    }
    return returns;
}

static void overflow(struct router *router, struct request *request, const struct proto_view_model *entry,
                     double target_s)
{
    struct router_model *own = router_model(router, request->host);
    const struct router_model *provider = map_get(&router->models_by_name, entry->name);
    const bool is_awake = view_model(&router->view, bytes_of_text(request->host))->rest == PROTO_REST_AWAKE;
    const bool is_continued = request->signals.is_continued;
    const uint64_t conversation = hash_xx64(request->model, strlen(request->model), request->signals.beginning);
    struct overflowed *slot = overflowed_slot(router, conversation);
    const bool is_cached_there = is_continued && slot->conversation == conversation && router->now_us < slot->until_us;
    const double limit_s = (is_continued ? 1 : overflow_shares[request->class]) * target_s;
    if (is_awake && !is_cached_there && !is_late(look_ahead(router, own, request), limit_s)) {
        return;
    }
    if (fleet_prospect_of(&router->fleet, provider->name, request->residency.within).when != PROSPECT_NOW ||
        !can_stand_in(router, request, entry, provider)) {
        return;
    }
    if (!is_awake) {
        wake_without_waiting(router, own);
    }
    *slot = (struct overflowed){conversation, router->now_us + PROVIDER_CACHE_US};
    request->admission.conversation = conversation;
    fall_back(request, entry);
}

enum gate_verdict targets_gate_fallback(struct router *router, struct request *request, struct openai_error *error)
{
    (void)error;
    struct view_caller caller;
    const struct proto_view_model *entry = fallback_of(router, request, &caller);
    if (entry == NULL) {
        return GATE_PASS;
    }
    const struct proto_view_model *host = view_model(&router->view, bytes_of_text(request->host));
    request->admission.may_fall_back = true;
    actions_open(router->actions, ROUTER_KEEP_HEADERS, request->number);
    const double target_s =
        (double)(caller.tenant->ttft_ms > 0 ? caller.tenant->ttft_ms : settings_ttft_ms(host)) / 1e3;
    request->class = openai_class(&request->asked, caller.key->tier);
    request->admission.takes_limits_late = host->rest != PROTO_REST_AWAKE;
    if (settings_are_of_provider(entry)) {
        overflow(router, request, entry, target_s);
        return GATE_PASS;
    }
    if (host->rest != PROTO_REST_AWAKE) {
        return GATE_PASS;
    }
    const struct router_model *fallback = map_get(&router->models_by_name, view_host(&router->view, entry)->name);
    const struct outlook here = look_ahead(router, router_model(router, request->host), request);
    const double limit_s = fallback_shares[request->class] * target_s;
    if (!is_late(here, limit_s) || !can_stand_in(router, request, entry, fallback)) {
        return GATE_PASS;
    }
    /* If both are overloaded, two long queues would make everybody late; a short one keeps the fallback's part in time. */
    const struct outlook there = look_ahead(router, fallback, request);
    if (isinf(here.wait_s) ? !isinf(there.wait_s) : !is_late(there, fallback_shares[FAIR_PRIORITY] * target_s)) {
        fall_back(request, entry);
    }
    return GATE_PASS;
}

/* ---- tenants with a target of their own */

enum gate_verdict targets_gate(struct router *router, struct request *request, struct openai_error *error)
{
    struct view_caller caller;
    struct router_model *model = router_model(router, request->host);
    if (model == NULL || request->asked.wish != OPENAI_WISH_ANSWER ||
        !view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, &caller) ||
        caller.tenant->ttft_ms == 0) {
        return GATE_PASS;
    }
    const double target_s = (double)caller.tenant->ttft_ms / 1e3;
    request->admission.tenant_ttft_us = request->target_us = 1000 * caller.tenant->ttft_ms;
    if (request->asked.first_token_ms == 0) {
        request->asked.first_token_ms = (uint32_t)ceil(ROUTE_SHARE * target_s * 1e3);
    }
    const struct outlook outlook = look_ahead(router, model, request);
    if (request->class == FAIR_PRIORITY || !outlook.is_behind_its_tenant || !is_late(outlook, target_s)) {
        return GATE_PASS;
    }
    traffic_shed(router, request);
    openai_unavailable(
        error, pace_again_s(&model->pace, 0, router->now_us),
        "The model `%s` is overloaded: the response would start in %.2f s, and the tenant's target is %g s.",
        request->model, outlook.wait_s + outlook.own_s, target_s);
    error->code = "overloaded";
    return GATE_REFUSE;
}
