/* router_requests: see router_requests.h. */
#include "router/calls/router_requests.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "router/admission/router_prepare.h"
#include "router/admission/router_room.h"
#include "router/calls/router_gates.h"
#include "router/calls/router_own.h"
#include "router/calls/router_parking.h"
#include "router/calls/router_shadows.h"
#include "router/core/router_replies.h"
#include "router/core/whole.h"
#include "router/openai/openai_pipeline.h"
#include "router/openai/openai_tier.h"
#include "router/openai/openai_tokens.h"
#include "router/request/spans.h"
#include "router/selection/router_versions.h"
#include "router/streams/router_ends.h"

static void begin_answer(struct request *request, const struct router_event *event,
                         const struct dialect_endpoint *endpoint)
{
    (void)format_into(request->answer_id, sizeof(request->answer_id), "%s%016" PRIx64 "%016" PRIx64,
                      endpoint->id_prefix, event->random[0], event->random[1]);
    request_begin_answer(request, endpoint, event->wall_s);
}

static void parse(struct router *router, struct request *request)
{
    struct router_action *action = prepare_open_work(router, request, ROUTER_PARSE);
    action->endpoint = request->endpoint;
    action->head = &request->head;
    action->parsed = &request->asked;
}

void requests_receive(struct router *router, const struct router_event *event, const struct api_call *call)
{
    size_t body_bytes = event->http->body.length;
    struct admit_hold hold;
    struct openai_error error;
    uint64_t timeout_ms;
    struct dialect_head head = {0};
    if (!api_timeout(event->http, &timeout_ms, &error) ||
        (call->dialect->read_head != NULL && !call->dialect->read_head(event->http, call->rest, &head, &error)) ||
        !room_enter(router, &call->caller, body_bytes, &hold, &error)) {
        replies_refuse(router, event, call, &error);
        return;
    }
    struct request *request = request_new(event->target, event->now_us);
    request->events.is_told = event->http->wants_event_ids;
    request->body_bytes = body_bytes;
    request->hold = hold;
    request->class = openai_class(&request->asked, call->caller.key->tier); /* until its body says otherwise */
    request->shared.wants_no_copy = api_has_directive(event->http->cache_control, "no-store");
    request->shared.wants_new = api_has_directive(event->http->cache_control, "no-cache");
    request->until_us = timeout_ms > 0 ? event->now_us + timeout_ms * 1000 : 0;
    access_begin(&request->access, event->http, call->caller.key);
    list_push_back(&router->requests, &request->node);
    CHECK(map_put_u64(&router->requests_by_number, request->number, request) == STATUS_OK);
    if (router->config.traces && request->access.trace.recorded) {
        request->spans = spans_new(event->http->head_us, event->http->head_wall_us);
        spans_enter(request->spans, 0, SPAN_ADMIT, NULL, router->now_us);
    }
    begin_answer(request, event, call->endpoint);
    request->wall_s = (int64_t)event->wall_s;
    request->seed = event->random[2];
    memcpy(request->keys.tenant_secret, call->caller.tenant->secret.data, sizeof(request->keys.tenant_secret));
    request->residency = view_residency(call->caller.tenant);
    memcpy(request->key_hash, call->caller.key->hash.data, sizeof(request->key_hash));
    request->access.logs_user = call->caller.tenant->logs_users;
    if (call->caller.person != NULL && request->access.logs_user) {
        (void)bytes_to_text(request->access.user, sizeof(request->access.user), bytes_of_text(call->caller.person));
    }
    request->head = head;
    if (call->endpoint->takes_form) {
        (void)bytes_to_text(request->head.form_type, sizeof(request->head.form_type), event->http->content_type);
    }
    request->head.reads_stored = router->config.stores_responses && call->caller.tenant->store_responses_s > 0;
    request->maker = request->head.reads_stored ? maker_of(&call->caller) : (struct maker){0};
    request->head.may_store = request->head.reads_stored && !request->shared.wants_no_copy;
    parse(router, request);
}

/* The request that was worked on; NULL: it was over before, and ends_sweep sees to it. */
static struct request *work_done(const struct router *router, const struct router_event *event)
{
    struct request *request = map_get_u64(&router->requests_by_number, event->target);
    CHECK(request != NULL && request->working);
    request->working = false;
    return request->state != REQUEST_OVER ? request : NULL;
}

void requests_counted(struct router *router, const struct router_event *event)
{
    struct request *request = map_get_u64(&router->requests_by_number, event->target);
    struct openai_error error;
    request->sizes.tree_bytes = request->sizes.first_tree_bytes + event->parsed->tree_bytes;
    if (request->state != REQUEST_OVER && !room_update(router, request, &error)) {
        ends_refuse(router, request, &error);
    }
}

void requests_formatted(struct router *router, const struct router_event *event)
{
    struct request *request = work_done(router, event);
    if (request != NULL) {
        ends_respond(router, request);
    }
}

void requests_parsed(struct router *router, const struct router_event *event)
{
    struct request *request = work_done(router, event);
    if (request == NULL) {
        return;
    }
    request->sizes.tree_bytes = request->sizes.first_tree_bytes + event->parsed->tree_bytes;
    if (request->asked.kind == OPENAI_EMBEDDING) { /* some endpoints take both kinds */
        request->answer.kind = OPENAI_EMBEDDING;
    }
    struct openai_error error;
    access_name_user(&request->access, request->asked.root);
    request->answer.is_stored = request->asked.stored.input.length > 0;
    if (!event->parsed->ok) {
        ends_refuse(router, request, &event->parsed->error);
    } else if (request->is_internal) {
        own_parsed(router, request);
    } else if (request->asked.stored.wanted.length == 0) {
        gates_enter(router, request, GATE_FIELDS);
    } else if (!stored_load(router, request, &error)) {
        ends_refuse(router, request, &error);
    }
}

/* What was loaded counts as a part of the body. */
static void parse_loaded(struct router *router, struct request *request, struct bytes loaded)
{
    struct openai_error error;
    request->body_bytes += loaded.length;
    if (!room_update(router, request, &error)) {
        ends_refuse(router, request, &error);
        return;
    }
    request->sizes.first_tree_bytes = request->sizes.tree_bytes;
    request->head.has_stored = true;
    parse(router, request);
    buf_append_bytes(&router->actions->payload, loaded);
    actions_close(router->actions);
}

void requests_stored(struct router *router, uint64_t number, struct bytes loaded, const struct openai_error *error)
{
    struct request *request = work_done(router, &(struct router_event){.target = number});
    if (request == NULL) {
        return;
    }
    if (request->state == REQUEST_OPEN) {
        request->answer.is_stored = error == NULL;
        ends_conclude(router, request);
    } else if (error != NULL) {
        ends_refuse(router, request, error);
    } else {
        parse_loaded(router, request, loaded);
    }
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
        if (!stream_fit(stream, &router->fleet, error) || !stream_begin_text(stream, error)) {
            return false;
        }
    }
    return true;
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
        const uint64_t capacity = openai_pipeline_context(request->words, versions_capacity(router, request->host));
        openai_tokens_end(&request->asked, capacity != 0 ? capacity : request->words->desc->context_tokens,
                          &encoded->tokens);
        request->whole = whole_new(0);
        request->whole->body = encoded->tokens;
        encoded->tokens = (struct buf){0};
        ends_respond(router, request);
        router_encoded_free(encoded);
        return;
    }
    request->sizes.echo_bytes = encoded->echo_bytes;
    request->bound = encoded->bound;
    encoded->bound = (struct bound){0};
    request->prediction = encoded->prediction;
    encoded->prediction = (struct ids){0};
    request->passed = (struct request_passed){.bodies = encoded->bodies, .count = encoded->prompts_count};
    encoded->bodies = NULL;
    request->pins.prefixes = request->is_internal ? (struct openai_pins){0} : encoded->pins;
    prepare_name_ignored(router, request, &request->bound.loose); /* and of what its schema can't make sure of */
    if (request->asked.tools.choice != OPENAI_CHOOSE_NONE && !request->answer.may_call) {
        actions_add_header(router->actions, request->number,
                           "x-shoal-warning: tool calls are not parsed; see the model's tool_calls setting");
    }
    request->state = REQUEST_OPEN;
    spans_take(request->spans, &request->asked);
    spans_enter(request->spans, 0, SPAN_ROUTE, NULL, router->now_us);
    const bool opened = open_streams(router, request, encoded->prompts, &error);
    router_encoded_free(encoded);
    if (!opened) {
        ends_refuse(router, request, &error);
    } else {
        shadows_draw(router, request);
        gates_retry(router, request, GATE_ENCODE);
    }
}

void requests_client(struct router *router, const struct router_event *event)
{
    struct request *request = map_get_u64(&router->requests_by_number, event->target);
    if (request == NULL || request->state == REQUEST_OVER) {
        return;
    }
    if (event->kind == ROUTER_CLIENT_GONE) {
        versions_left(router, request);
        ends_abort(router, request);
    } else {
        parking_client(router, request, event->kind == ROUTER_CLIENT_FULL);
    }
}
