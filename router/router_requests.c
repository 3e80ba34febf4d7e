/* router_requests: what clients want: a request is read and encoded, then its streams wait for replicas; a client that
 * does not read, or goes, takes them off their engines. See request.h and stream.h for the states. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/rng.h"
#include "router/openai/openai_tier.h"
#include "router/openai/openai_tokens.h"
#include "router/openai/openai_translate.h"
#include "router/request/spans.h"
#include "router/router_internal.h"
#include "router/router_replies.h"

static struct model_words *words_of(struct router *router, const struct request *request)
{
    LIST_FOR_EACH (node, &router->models) {
        struct model_words *model = LIST_ENTRY(node, struct model_words, node);
        if (strcmp(model->name, request->model) == 0) {
            return model;
        }
    }
    return NULL;
}

/* Somebody works on the request from here on. */
static struct router_action *open_work(struct router *router, struct request *request, enum router_action_kind kind)
{
    struct router_action *action = actions_open(router->actions, kind, request->number);
    request->working = true;
    action->body_bytes = request->body_bytes;
    action->came_us = request->arrived_us;
    action->gone = &request->gone;
    memcpy(&action->tenant, request->tenant_secret, sizeof(action->tenant));
    return action;
}

/* Whose request it is, as of now: the view may be another than the one it came under. */
static bool find_caller(const struct router *router, const struct request *request, struct view_caller *caller)
{
    return view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, caller);
}

/* Embedding models write no text, and others make no embeddings. Those that do, and that its key may use, are named. */
static bool check_model(const struct router *router, const struct request *request, const struct text_model *words,
                        struct openai_error *error)
{
    const bool embeds = words->desc->pooling != MODEL_POOLING_NONE;
    if (embeds == (request->asked.kind == OPENAI_EMBEDDING) || request->asked.wish != OPENAI_WISH_ANSWER) {
        return true;
    }
    if (embeds) {
        return openai_fail(error, 400, "invalid_value", "model",
                           "The model `%s` makes embeddings, and no text: it is asked at /v1/embeddings.",
                           request->model);
    }
    struct view_caller caller;
    const bool is_known = find_caller(router, request, &caller);
    struct buf names;
    buf_init(&names, 256);
    LIST_FOR_EACH (node, &router->models) {
        const struct model_words *model = LIST_ENTRY(node, struct model_words, node);
        if (model->state == WORDS_READY && model->words->desc->pooling != MODEL_POOLING_NONE && is_known &&
            view_key_may_use(caller.key, bytes_of_text(model->name))) {
            buf_printf(&names, "%s`%s`", names.length > 0 ? ", " : "", model->name);
        }
    }
    const struct bytes list = buf_bytes(&names);
    openai_fail(error, 400, "invalid_value", "model", "The model `%s` makes no embeddings. %s%.*s%s", request->model,
                list.length > 0 ? "These do: " : "No model here does", (int)list.length,
                list.length > 0 ? (const char *)list.data : "", ".");
    buf_free(&names);
    return false;
}

/* An ENCODING request's next step, as far as its model's texts allow. */
static void encode(struct router *router, struct request *request)
{
    struct model_words *model = words_of(router, request);
    struct openai_error error;
    if (model != NULL && model->state == WORDS_READY && !check_model(router, request, model->words, &error)) {
        ends_refuse(router, request, &error);
        return;
    }
    if (model == NULL || model->state == WORDS_FAILED) {
        openai_unavailable(&error, ROUTER_RETRY_AFTER_S, "The router can't read the model's tokenizer: %.300s",
                           model != NULL ? model->why : "the model is gone");
        ends_refuse(router, request, &error);
        return;
    }
    if (model->state == WORDS_LOADING) {
        return; /* requests_words_changed comes back here */
    }
    request->words = text_model_hold(model->words);
    request->words_number = model->number;
    request_settle_answer(request);
    openai_sampling_settle(&request->asked.sampling, &request->words->desc->sampling);
    struct router_action *action = open_work(router, request, ROUTER_ENCODE);
    action->text = request->words;
    action->request = &request->asked;
    action->wall_s = request->wall_s;
}

void requests_words_changed(struct router *router, struct model_words *model)
{
    LIST_FOR_EACH (node, &router->requests) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        if (request->state == REQUEST_ENCODING && !request->working && strcmp(request->model, model->name) == 0) {
            encode(router, request);
        }
    }
}

static void name_ignored(struct router *router, const struct request *request, const struct openai_ignored *ignored)
{
    struct buf *payload = &router->actions->payload;
    if (ignored->count == 0) {
        return;
    }
    metric_add(router->metrics.ignored, (double)ignored->count);
    actions_open(router->actions, ROUTER_ADD_HEADER, request->number);
    buf_append_text(payload, "x-shoal-ignored: ");
    const size_t begin = payload->length;
    openai_ignored_write(ignored, payload);
    if (request->answer.dialect->translation != NULL) {
        openai_translate_back(request->answer.dialect->translation, (char *)payload->data + begin,
                              payload->length - begin);
        payload->length = begin + strlen((const char *)payload->data + begin);
    }
    buf_append_text(payload, "\r\n");
    actions_close(router->actions);
}

/* Its client hears of members that nobody knows. */
static bool tell_ignored(struct router *router, const struct request *request, struct openai_error *error)
{
    const struct openai_ignored *ignored = &request->asked.ignored;
    if (ignored->count > 0 && router->config.strict_fields) {
        metric_add(router->metrics.ignored, (double)ignored->count);
        return openai_ignored_refuse(ignored, error);
    }
    name_ignored(router, request, ignored);
    return true;
}

/* The only one that the key may use, for a request that names none; empty: there are several, or none. */
static struct bytes only_model(const struct router *router, const struct proto_view_key *key)
{
    const struct proto_view *view = &router->view.now;
    struct bytes only = {0};
    for (size_t i = 0; i < view->models_count; i++) {
        if (view_key_may_use(key, view->models[i].name)) {
            if (only.length > 0) {
                return (struct bytes){0};
            }
            only = view->models[i].name;
        }
    }
    return only;
}

static uint64_t serving(const struct router *router, const struct proto_view_model *model)
{
    char name[97];
    (void)format_into(name, sizeof(name), "%.*s", (int)model->name.length, (const char *)model->name.data);
    return fleet_serving(&router->fleet, name);
}

/* The model's part of the requests for an alias that others have, too; 0: it has not that name, or serves nobody. */
static uint64_t part_of(const struct router *router, const struct proto_view_key *key,
                        const struct proto_view_model *model, struct bytes alias, bool is_served)
{
    const bool counts = view_answers_to(key, model, alias) && (!is_served || serving(router, model) > 0);
    return counts ? MAX_OF(model->weight, (uint64_t)1) : 0;
}

/* Each gets its part while it is served. Requests with the same prompt_cache_key stay together. */
static const struct proto_view_model *draw_model(const struct router *router, const struct proto_view_key *key,
                                                 const struct request *request, struct bytes alias)
{
    const struct proto_view *view = &router->view.now;
    const struct bytes together = json_string(json_get(request->asked.root, "prompt_cache_key"));
    uint64_t sum = 0;
    bool is_served = true;
    for (int turn = 0; turn < 2 && sum == 0; turn++) {
        is_served = turn == 0;
        for (size_t i = 0; i < view->models_count; i++) {
            sum += part_of(router, key, &view->models[i], alias, is_served);
        }
    }
    if (sum == 0) {
        return NULL;
    }
    struct rng rng;
    rng_init(&rng, together.length > 0 ? crypto_mark(request->tenant_secret, together) : request->seed);
    uint64_t drawn = rng_below(&rng, sum);
    size_t i = 0;
    for (uint64_t part; drawn >= (part = part_of(router, key, &view->models[i], alias, is_served)); i++) {
        drawn -= part;
    }
    return &view->models[i];
}

/* Of those that the request names: the first that has room, or else the first that is served at all, or the first there
 * is. *called: as the client has it. NULL: the key may use none of them. */
static const struct proto_view_model *choose_model(const struct router *router, const struct proto_view_key *key,
                                                   const struct request *request, struct bytes *called)
{
    const struct openai_request *asked = &request->asked;
    const struct proto_view_model *chosen = NULL;
    int best = -1;
    for (size_t i = 0; i <= json_count(asked->other_models); i++) {
        char name[97];
        const struct bytes text = i == 0 ? *called : json_string(json_at(asked->other_models, i - 1));
        const struct proto_view_model *model =
            router->view.has_shared ? draw_model(router, key, request, text) : view_model_for(&router->view, key, text);
        if (model == NULL || model->name.length >= sizeof(name)) {
            continue;
        }
        (void)format_into(name, sizeof(name), "%.*s", (int)model->name.length, (const char *)model->name.data);
        const int fitness = fleet_takes(&router->fleet, name, false) ? 2 : fleet_serving(&router->fleet, name) > 0;
        if (fitness > best) {
            chosen = model;
            best = fitness;
            *called = text;
        }
    }
    return chosen;
}

/* What a request that was read means here. */
static bool settle(struct router *router, struct request *request, struct openai_error *error)
{
    struct openai_request *asked = &request->asked;
    struct view_caller caller;
    if (!find_caller(router, request, &caller)) { /* revoked while the body was read */
        api_wrong_key(error);
        return false;
    }
    struct bytes model = asked->model.length > 0 ? asked->model : only_model(router, caller.key);
    if (model.length == 0) {
        return openai_missing(error, "model");
    }
    const struct proto_view_model *entry = choose_model(router, caller.key, request, &model);
    if (entry == NULL) {
        return openai_fail(error, 404, "model_not_found", NULL,
                           "The model `%.*s` does not exist or you do not have access to it.",
                           (int)MIN_OF(model.length, 96U), model.data);
    }
    memcpy(request->model, entry->name.data, entry->name.length);
    openai_request_settle(asked, entry->client_specials, entry->tool_format, entry->reasoning_format);
    meter_admit(&request->account, &caller, entry);
    money_admit(request, &caller);
    if (!limits_admit(router, request, &caller, error)) {
        return false;
    }
    request->class = openai_class(asked, caller.key->tier);
    request->answer.tier = asked->tells_tier ? openai_tier_name(request->class) : NULL;
    request->answer.model = asked->model.length > 0 ? model : bytes_of_text(request->model);
    request->answer.include_usage = asked->include_usage;
    request->keep_s = entry->keep_answers_s;
    request->hedges = entry->hedges;
    request->seed = asked->sampling.has_seed ? asked->sampling.seed : request->seed;
    prefix_cache_key(request->cache_key, request->tenant_secret, request->model);
    return true;
}

/* More answers than one count as so many requests, but a request that is alone may have them. */
static bool admit_choices(struct router *router, struct request *request, struct openai_error *error)
{
    const size_t more = openai_request_prompts(&request->asked) * request->asked.best_of - 1;
    if (!admit_grow(&router->admit, more)) {
        openai_unavailable(error, overload_again_s(router), "The router has no room for %zu answers at once.",
                           more + 1);
        error->code = "overloaded";
        return false;
    }
    request->admitted += more;
    return true;
}

static void begin_answer(struct request *request, const struct router_event *event,
                         const struct dialect_endpoint *endpoint)
{
    (void)format_into(request->answer_id, sizeof(request->answer_id), "%s%016" PRIx64 "%016" PRIx64,
                      endpoint->id_prefix, event->random[0], event->random[1]);
    request_begin_answer(request, endpoint, event->wall_s);
}

void requests_receive(struct router *router, const struct router_event *event, const struct api_call *call)
{
    size_t body_bytes = event->http->body.length;
    const enum fair_class class = openai_class(&(struct openai_request){0}, call->caller.key->tier);
    struct openai_error error;
    uint64_t timeout_ms;
    if (!api_timeout(event->http, &timeout_ms, &error)) {
        replies_refuse(router, event, call, &error);
        return;
    }
    if (!admit_enter(&router->admit, body_bytes) &&
        !(overload_gives_way(router, class) && admit_enter(&router->admit, body_bytes))) {
        openai_unavailable(&error, overload_again_s(router), "The router has all the requests open that it can hold.");
        error.code = "overloaded";
        replies_refuse(router, event, call, &error);
        return;
    }
    struct request *request = request_new(event->target, event->now_us);
    request->events.is_told = event->http->wants_event_ids;
    request->body_bytes = body_bytes;
    request->wants_no_copy = api_has_directive(event->http->cache_control, "no-store");
    request->wants_new = api_has_directive(event->http->cache_control, "no-cache");
    request->until_us = timeout_ms > 0 ? event->now_us + timeout_ms * 1000 : 0;
    access_begin(&request->access, event->http, call->caller.tenant->name);
    list_push_back(&router->requests, &request->node);
    CHECK(map_put_u64(&router->requests_by_number, request->number, request) == STATUS_OK);
    if (router->config.traces && request->access.trace.recorded) {
        request->spans = spans_new(event->http->head_us, event->http->head_wall_us);
        spans_enter(request->spans, 0, SPAN_ADMIT, NULL, router->now_us);
    }
    begin_answer(request, event, call->endpoint);
    request->wall_s = (int64_t)event->wall_s;
    request->seed = event->random[2];
    memcpy(request->tenant_secret, call->caller.tenant->secret.data, sizeof(request->tenant_secret));
    memcpy(request->key_hash, call->caller.key->hash.data, sizeof(request->key_hash));
    struct router_action *action = open_work(router, request, ROUTER_PARSE);
    action->endpoint = call->endpoint;
    action->parsed = &request->asked;
}

/* The request that was worked on; NULL: it was over before, and ends_sweep sees to it. */
static struct request *work_done(const struct router *router, const struct router_event *event)
{
    struct request *request = map_get_u64(&router->requests_by_number, event->target);
    CHECK(request != NULL && request->working);
    request->working = false;
    return request->state != REQUEST_OVER ? request : NULL;
}

void requests_parsed(struct router *router, const struct router_event *event)
{
    struct request *request = work_done(router, event);
    struct openai_error error = event->parsed->error;
    if (request == NULL) {
        return;
    }
    if (!event->parsed->ok || !tell_ignored(router, request, &error) || !settle(router, request, &error) ||
        !admit_choices(router, request, &error) || overload_refuses(router, request, &error)) {
        ends_refuse(router, request, &error);
        return;
    }
    request->state = REQUEST_ENCODING;
    spans_enter(request->spans, 0, SPAN_ENCODE, NULL, router->now_us);
    encode(router, request);
}

bool requests_fit(struct router *router, struct stream *stream, struct openai_error *error)
{
    const struct request *request = stream->request;
    uint64_t prompt = stream->ids.count;
    uint64_t capacity = fleet_capacity(&router->fleet, request->model);
    if (capacity == 0) {
        capacity = request->words->desc->context_tokens;
    }
    const bool embeds = request->asked.kind == OPENAI_EMBEDDING; /* nothing follows the prompt */
    const uint64_t wanted = embeds ? 0 : request->asked.max_tokens;
    const struct dialect *dialect = request->answer.dialect;
    if (prompt + (embeds ? 0 : MAX_OF(dialect->clamps_max_tokens ? 0 : wanted, 1U)) <= capacity) {
        stream->prompt_tokens = (uint32_t)prompt;
        stream->max_tokens =
            embeds ? 1 : (uint32_t)(wanted != 0 ? MIN_OF(wanted, capacity - prompt) : capacity - prompt);
        return true;
    }
    dialect->too_long(error, openai_request_param(&request->asked), prompt, wanted, capacity);
    return false;
}

/* All or none: each stream is checked before the first one is sent anywhere. */
static bool open_streams(struct router *router, struct request *request, struct ids *prompts,
                         struct openai_error *error)
{
    request_open(request, prompts);
    for (size_t i = 0; i < request->streams_count; i++) {
        struct stream *stream = request->streams[i];
        list_push_back(&router->streams, &stream->node);
        CHECK(map_put_u64(&router->streams_by_number, stream->number, stream) == STATUS_OK);
        if (!requests_fit(router, stream, error) || !stream_begin_text(stream, error)) {
            return false;
        }
    }
    return true;
}

void requests_start(struct router *router, struct request *request)
{
    request->is_started = true;
    shared_begin(router, request);
    for (size_t i = 0; i < request->streams_count && request->state == REQUEST_OPEN; i++) {
        queue_enter(router, request->streams[i]);
    }
}

void requests_let_in(struct router *router, struct request *request)
{
    if (money_begin(router, request)) {
        requests_start(router, request);
    }
}

void requests_encoded(struct router *router, const struct router_event *event)
{
    struct router_encoded *encoded = event->encoded;
    struct request *request = work_done(router, event);
    struct openai_error error = encoded->error;
    if (request == NULL || !encoded->ok) {
        router_encoded_free(encoded);
        if (request != NULL) {
            ends_refuse(router, request, &error);
        }
        return;
    }
    if (request->asked.wish != OPENAI_WISH_ANSWER) {
        const uint64_t capacity = fleet_capacity(&router->fleet, request->model);
        openai_tokens_end(&request->asked, capacity != 0 ? capacity : request->words->desc->context_tokens,
                          &encoded->tokens);
        ends_answer(router, request, buf_bytes(&encoded->tokens));
        router_encoded_free(encoded);
        return;
    }
    request->bound = encoded->bound;
    encoded->bound = (struct bound){0};
    name_ignored(router, request, &request->bound.loose); /* and of what its schema can't make sure of */
    request->state = REQUEST_OPEN;
    spans_take(request->spans, &request->asked);
    spans_enter(request->spans, 0, SPAN_ROUTE, NULL, router->now_us);
    const bool opened = open_streams(router, request, encoded->prompts, &error);
    router_encoded_free(encoded);
    if (!opened) {
        ends_refuse(router, request, &error);
    } else if (limits_begin(router, request)) {
        requests_let_in(router, request);
    }
}

/* ---- clients that don't read, or go */

static void park(struct router *router, struct stream *stream)
{
    if (stream->state != STREAM_WAITING && stream->state != STREAM_FOLLOWING && stream->state != STREAM_SUBMITTED &&
        stream->state != STREAM_STREAMING) {
        return;
    }
    hedges_drop(router, stream);
    ends_cancel(router, stream);
    stream_leave_replica(stream);
    fleet_release(&router->fleet, stream);
    list_remove(&stream->in_queue);
    shared_leave(router, stream);
    stream_move(stream, STREAM_PARKED, router->now_us);
    stream->waited_us = 0; /* that was its client's time */
    if (stream_new_tokens(stream) > 0) {
        money_rest(router, stream);
    }
    stream->since_us = router->now_us;
    metric_add(router->metrics.parked, 1);
}

void requests_client(struct router *router, const struct router_event *event)
{
    struct request *request = map_get_u64(&router->requests_by_number, event->target);
    if (request == NULL || request->state == REQUEST_OVER) {
        return;
    }
    if (event->kind == ROUTER_CLIENT_GONE) {
        ends_abort(router, request);
        return;
    }
    request->is_full = event->kind == ROUTER_CLIENT_FULL;
    for (size_t i = 0; i < request->streams_count && request->state == REQUEST_OPEN; i++) {
        struct stream *stream = request->streams[i];
        if (event->kind == ROUTER_CLIENT_FULL) {
            park(router, stream);
        } else if (stream->state == STREAM_PARKED && !stream->lacks_money) {
            queue_enter(router, stream);
        }
    }
}
