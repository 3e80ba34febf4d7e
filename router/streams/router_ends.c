/* router_ends: see router_ends.h. */
#include "router/streams/router_ends.h"

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/admission/router_limits.h"
#include "router/admission/router_money.h"
#include "router/admission/router_overload.h"
#include "router/admission/router_prepare.h"
#include "router/admission/router_purchase.h"
#include "router/admission/router_room.h"
#include "router/admission/router_shared.h"
#include "router/admission/router_stored.h"
#include "router/admission/router_usage.h"
#include "router/core/footprint.h"
#include "router/core/router_counts.h"
#include "router/core/router_recent.h"
#include "router/core/router_replies.h"
#include "router/core/router_waits.h"
#include "router/core/whole.h"
#include "router/openai/openai_translate.h"
#include "router/request/spans.h"
#include "router/selection/router_signals.h"
#include "router/selection/router_traffic.h"
#include "router/streams/router_hedges.h"
#include "router/streams/router_suspects.h"
#include "sched/release/sequential_test.h"

enum {
    ENDING_US = 1000000, /* an engine confirms a cancel within a step; don't wait longer for a number */
    PING_US = 10000000,
    PIECE_BYTES = 256 << 10,   /* of a response: what the loop formats or sends in one turn */
    FREED_BYTES_MAX = 1 << 20, /* by the loop, for one request */
    COMMENT_US = 30000000      /* for dialects without a ping, and while a replica loads; proxies give up after 60 s */
};

/* ---- memory */

/* Millions of values and ids take their time to be freed: somebody else's time. */
static void leave_remains(struct router *router, struct request *request)
{
    struct router_remains *remains = mem_new(struct router_remains);
    *remains = (struct router_remains){request->asked, request->streams, request->streams_count, request->whole};
    for (size_t i = 0; i < request->streams_count; i++) {
        list_remove(&request->streams[i]->node);
        list_remove(&request->streams[i]->shared.in_flight);
    }
    request->asked = (struct openai_request){0};
    request->streams = NULL;
    request->streams_count = 0;
    request->whole = NULL;
    struct router_action *action = actions_open(router->actions, ROUTER_DROP, request->number);
    action->remains = remains;
    action->body_bytes = request->sizes.tree_bytes;
}

static void forget(struct router *router, struct request *request, bool leaves_remains)
{
    money_free(router, request);
    limits_free(request);
    for (size_t i = 0; i < request->streams_count; i++) {
        (void)map_remove_u64(&router->streams_by_number, request->streams[i]->number);
    }
    (void)map_remove_u64(&router->requests_by_number, request->number);
    admit_leave(&router->admit, &request->hold);
    if (leaves_remains) {
        leave_remains(router, request);
    }
    whole_free(request->whole);
    request_free(request);
}

/* No engine works for the stream any more. */
static void leave(struct router *router, struct stream *stream)
{
    overload_left(router, stream);
    if (stream->choice % MAX_OF(stream->request->asked.best_of, 1U) == 0) { /* once for each prompt */
        route_chain_keep(&stream->chain, router->chains, stream->ids.data, stream->prompt_tokens);
    }
    shared_leave(router, stream);
    hedges_drop(router, stream);
    stream_leave_replica(stream);
    list_remove(&stream->queue.node);
    stream_move(stream, STREAM_FINISHED, router->now_us);
    fleet_release(&router->fleet, stream_model(stream), stream);
}

void ends_withdraw(struct router *router, struct request *request)
{
    list_remove(&request->due);
    for (size_t i = 0; i < request->streams_count; i++) {
        leave(router, request->streams[i]);
    }
}

void ends_sweep(struct router *router)
{
    while (!list_empty(&router->shed)) {
        struct openai_error error;
        openai_unavailable(
            &error, overload_again_s(router),
            "The router is full, and shed this request for one of a higher tier, or of a tenant that uses less of it.");
        error.code = "overloaded";
        ends_refuse(router, LIST_ENTRY(list_first(&router->shed), struct request, due), &error);
    }
    LIST_FOR_EACH (node, &router->over) {
        struct request *request = LIST_ENTRY(node, struct request, node);
        if (request->working) {
            continue;
        }
        for (size_t i = 0; i < request->streams_count; i++) {
            struct stream *stream = request->streams[i];
            if (stream->state != STREAM_FINISHED) {
                suspects_abandon(router, stream);
                stream_cancel(stream, router->actions);
                leave(router, stream);
            }
        }
        const bool is_large = request->body_bytes > ROUTER_SHORT_BODY_BYTES || request->is_shed ||
                              request->hold.of[ADMIT_MEMORY] > FREED_BYTES_MAX;
        forget(router, request, is_large && request->asked.root != NULL);
    }
}

void ends_all(struct router *router)
{
    struct list *const lists[] = {&router->requests, &router->over};
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        LIST_FOR_EACH (node, lists[i]) {
            struct request *request = LIST_ENTRY(node, struct request, node);
            for (size_t j = 0; j < request->streams_count; j++) {
                stream_leave_replica(request->streams[j]);
            }
            request->working = false;
            forget(router, request, false);
        }
    }
}

/* ---- requests */

static void tell_spans(struct router *router, const struct request *request, unsigned http_status)
{
    if (request->spans != NULL) {
        const struct openai_usage usage = request_usage(request);
        struct router_action *action = actions_open(router->actions, ROUTER_SPANS, request->number);
        action->spans =
            spans_write(request->spans, request, &usage, http_status, router->now_us, &router->actions->payload);
        actions_close(router->actions);
    }
}

/* What was to be said to the client has been said. Loops over streams may be running, so nothing is freed yet. */
static void end(struct router *router, struct request *request, unsigned http_status, const struct openai_error *error)
{
    CHECK(request->state != REQUEST_OVER);
    usage_settle(router, request);
    request->state = REQUEST_OVER;
    request->gone = true;
    list_remove(&request->due);
    list_remove(&request->node);
    list_push_back(&router->over, &request->node);
    if (request->watch.ended != NULL) {
        request->watch.ended(router, request, http_status);
        request->watch = (struct request_watch){0};
    }
    if (request->is_internal) {
        return;
    }
    money_leave(router, request);
    limits_leave(request);
    waits_end(router, request, http_status);
    if (request_has_client(request)) {
        router_count(router, http_status);
        counts_call(router, request->model, http_status);
        overload_end(router, request, http_status);
        traffic_end(router, request, http_status);
        recent_request(router, request, http_status, error);
        shapes_add(&router->shapes, request, &router->view, http_status == 499, router->now_us);
    }
    access_tell_request(request, http_status, router->now_us);
    tell_spans(router, request, http_status);
    for (size_t i = 0; i < request->streams_count; i++) {
        metric_add(router->metrics.cached_tokens, (double)request->streams[i]->cached_tokens);
    }
}

void ends_abort(struct router *router, struct request *request)
{
    if (purchase_awaits_count(request)) {
        request->purchase.is_left = true;
        request->is_full = false;
        return;
    }
    for (size_t i = 0; request->is_started && i < request->streams_count; i++) {
        if (request->path->abandon != NULL && request->streams[i]->state != STREAM_FINISHED) {
            request->path->abandon(router, request->streams[i]);
        }
    }
    signals_end(router, request, NULL);
    end(router, request, 499, NULL);
}

void ends_refuse(struct router *router, struct request *request, const struct openai_error *why)
{
    struct router_actions *actions = router->actions;
    struct openai_error renamed = *why;
    const struct openai_error *error = &renamed;
    const struct dialect *dialect = request->answer.dialect;
    if (dialect->translation != NULL) {
        openai_translate_error(dialect->translation, &renamed);
    }
    if (request->head_sent && request->whole != NULL) {
        actions_open(actions, ROUTER_ABORT, request->number);
    } else if (request->head_sent) {
        actions_open(actions, ROUTER_STREAM_DATA, request->number);
        request->answer.is_stored = false;
        dialect->failed(&actions->payload, &request->answer, error);
        actions_close(actions);
        actions_open(actions, ROUTER_STREAM_END, request->number);
    } else {
        replies_write_error(router, request->number, dialect, request->access.id, error);
    }
    const unsigned status = dialect->status(error);
    LOG_I("router", "request_failed", "status=%u req=%s", status, log_quoted(request->access.id));
    signals_end(router, request, why);
    end(router, request, status, error);
}

void ends_fail(struct router *router, struct stream *stream, const struct openai_error *error)
{
    suspects_abandon(router, stream);
    leave(router, stream);
    ends_refuse(router, stream->request, error);
}

/* ---- answers */

void ends_begin(struct router *router, struct request *request)
{
    if (!request->head_sent) {
        request->head_sent = true;
        if (request->events.is_on) {
            actions_add_header(router->actions, request->number, "x-shoal-stream: %s", request->answer_id);
        }
        actions_open(router->actions, ROUTER_STREAM_BEGIN, request->number);
    }
}

/* Events that were written; nothing may have come of what isn't for the client, or what it has. `stream`: whose they are;
 * NULL: they are no part of the answer. */
static void say(struct router *router, struct request *request, const struct stream *stream)
{
    struct router_actions *actions = router->actions;
    if (stream != NULL) {
        event_ids_write(&request->events, stream->choice, stream_new_tokens(stream), &actions->payload,
                        actions->items[actions->count - 1].payload_begin);
    }
    actions_close(actions);
    if (actions->items[actions->count - 1].payload_length == 0) {
        actions->count--;
    } else {
        request->said_us = router->now_us;
    }
}

/* The heads: of the answer, and in a chat of the choice. */
static void begin(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    ends_begin(router, request);
    if (!stream->begun && stream->choice == 0) {
        request->answer.begun = request_usage(request);
    }
    if (!stream->begun && request->answer.kind == OPENAI_CHAT) {
        actions_open(router->actions, ROUTER_STREAM_DATA, request->number);
        request->answer.dialect->begin(&router->actions->payload, &request->answer, stream->choice);
        say(router, request, stream);
    }
    if (!stream->begun) {
        router_continue(router, request);
    }
    stream->begun = true;
}

/* OpenAI's SDK needs a chat's choices to begin in order. A client that resumes needs each to begin with its first token instead. */
static void begin_earlier(struct router *router, const struct stream *stream)
{
    const struct request *request = stream->request;
    if (stream->begun || request->answer.kind != OPENAI_CHAT || request->events.is_told) {
        return;
    }
    for (size_t i = 0; i < stream->choice; i++) {
        begin(router, request->streams[i]);
    }
}

static void write_parts(struct stream *stream, struct buf *events)
{
    const struct openai_choice choice = stream_choice(stream, stream->choice);
    for (size_t i = 0; i < stream->parts.count; i++) {
        stream->request->answer.dialect->part(events, &stream->request->answer, &choice, &stream->parts.list[i]);
    }
}

void ends_write(struct router *router, struct stream *stream)
{
    struct router_actions *actions = router->actions;
    const bool streams = stream->request->asked.stream;
    if (streams) {
        begin_earlier(router, stream);
        begin(router, stream);
    }
    if (stream->parts.count > 0) {
        if (streams) {
            actions_open(actions, ROUTER_STREAM_DATA, stream->request->number);
            write_parts(stream, &actions->payload);
            say(router, stream->request, stream);
        } else {
            write_parts(stream, NULL);
        }
        if (stream->goes_on) {
            parts_add_to(&stream->parts, &stream->said);
        }
        flaws_read(&stream->flaws, &stream->request->asked, &stream->parts);
        parts_clear(&stream->parts);
    }
}

static void prepare_next_turn(struct router *router, struct stream *stream)
{
    struct next_turn *turn = stream->goes_on ? next_turns_add(&router->next_turns, stream) : NULL;
    if (turn != NULL) {
        struct router_action *action = actions_open(router->actions, ROUTER_NEXT_TURN, turn->number);
        action->next_turn = turn;
        action->body_bytes = turn->bytes;
        memcpy(&action->tenant, stream->request->keys.tenant_secret, sizeof(action->tenant));
    }
}

static void succeed(struct router *router, struct request *request)
{
    if (request->streams_count > 0) {
        signals_end(router, request, NULL);
        prepare_next_turn(router, request->streams[0]);
    }
    end(router, request, 200, NULL);
}

void ends_send_piece(struct router *router, struct request *request)
{
    struct whole *whole = request->whole;
    const size_t length = MIN_OF(whole->body.length - whole->sent, (size_t)PIECE_BYTES);
    actions_open(router->actions, ROUTER_STREAM_DATA, request->number);
    buf_append(&router->actions->payload, whole->body.data + whole->sent, length);
    actions_close(router->actions);
    whole->sent += length;
    if (whole->sent < whole->body.length) {
        router_continue(router, request);
    } else {
        actions_open(router->actions, ROUTER_STREAM_END, request->number);
        succeed(router, request);
    }
}

void ends_respond(struct router *router, struct request *request)
{
    struct router_actions *actions = router->actions;
    const struct whole *whole = request->whole;
    const bool in_pieces = whole->body.length > PIECE_BYTES && request_has_client(request);
    struct openai_error error = whole->failure;
    if (whole->body.overflow) {
        (void)whole_too_large(whole->body.max, &error);
    }
    if (error.http_status != 0 || (in_pieces && !room_follow(router, request, &error))) {
        ends_refuse(router, request, &error);
        return;
    }
    if (whole->headers.length > 0) {
        actions_open(actions, ROUTER_ADD_HEADER, request->number);
        buf_append_bytes(&actions->payload, buf_bytes(&whole->headers));
        actions_close(actions);
    }
    struct router_action *action =
        actions_open(actions, in_pieces ? ROUTER_STREAM_BEGIN : ROUTER_ANSWER, request->number);
    action->http_status = 200;
    action->content_type = whole->content_type;
    action->content_length = whole->body.length;
    if (in_pieces) {
        request->head_sent = true;
        ends_send_piece(router, request);
    } else {
        buf_append_bytes(&actions->payload, buf_bytes(&whole->body));
        actions_close(actions);
        succeed(router, request);
    }
}

void ends_conclude(struct router *router, struct request *request)
{
    if (request->asked.stream) {
        const struct openai_usage usage = request_usage(request);
        actions_open(router->actions, ROUTER_STREAM_DATA, request->number);
        request->answer.dialect->end(&router->actions->payload, &request->answer, &usage);
        say(router, request, request->streams[0]); /* the last words are the first choice's */
        actions_open(router->actions, ROUTER_STREAM_END, request->number);
        succeed(router, request);
        return;
    }
    const size_t bytes = footprint_of(request).response_bytes;
    request->whole = whole_new(router->config.whole_bytes_max);
    if (bytes > PIECE_BYTES) {
        struct router_action *action = prepare_open_work(router, request, ROUTER_FORMAT);
        action->finished = request;
        action->body_bytes = bytes;
    } else {
        whole_write(request);
        ends_respond(router, request);
    }
}

/* All its streams have finished. */
static void complete(struct router *router, struct request *request)
{
    request->answer.completed_s =
        MAX_OF(request->answer.created_s, (uint64_t)request->wall_s + (router->now_us - request->arrived_us) / 1000000);
    for (size_t i = 0; i < request->streams_count; i++) {
        usage_end(router, request->streams[i]);
    }
    usage_settle(router, request);
    if (request->purchase.is_left) {
        ends_abort(router, request);
    } else if (!stored_save(router, request)) {
        ends_conclude(router, request);
    }
}

bool ends_note_loop(const struct router *router, const struct stream *stream)
{
    if (stream->request->asked.sampling.ignore_eos || stream->ids.count <= stream->prompt_tokens) {
        return false;
    }
    return checkup_note_loop(&stream->replica->checkup, stream->ids.data + stream->prompt_tokens,
                             stream->ids.count - stream->prompt_tokens, router->now_us);
}

void ends_finish(struct router *router, struct stream *stream, const char *reason, uint64_t completion_tokens)
{
    struct request *request = stream->request;
    suspects_clear(router, stream);
    shared_keep(router, stream, reason, completion_tokens);
    stream_flush(stream, reason);
    stream->finish = stream_finish_reason(stream, reason);
    stream->completion_tokens = request->asked.only_scores ? 0 : money_bound(stream, completion_tokens);
    if (request->asked.kind != OPENAI_EMBEDDING) { /* there all or none are answered: complete() counts them */
        usage_end(router, stream);
        money_rest(router, stream);
    }
    if (request_takes_parts(request)) {
        ends_write(router, stream);
    }
    stream_find_flaws(stream);
    if (stream->replica != NULL) { /* many clients ask for an answer that is cut off */
        const bool is_flawed = (stream->flaws.found & ~(1U << SIGNAL_LENGTH)) != 0;
        if (!ends_note_loop(router, stream)) {
            checkup_note(&stream->replica->checkup, is_flawed ? SYMPTOM_FLAW : SYMPTOM_NONE, router->now_us);
        }
    }
    if (request->asked.stream) {
        const struct openai_choice choice = stream_choice(stream, stream->choice);
        actions_open(router->actions, ROUTER_STREAM_DATA, request->number);
        request->answer.dialect->finish(&router->actions->payload, &request->answer, &choice);
        say(router, request, stream);
    }
    leave(router, stream);
    if (--request->streams_open == 0) {
        complete(router, request);
    } else {
        router_continue(router, request);
    }
}

/* Its clients, and whatever stands between, shall see that somebody works on a long prompt. As long as it has no place,
 * the answer may still turn out to be a refusal, and keeps its status. */
static void ping(struct router *router, struct request *request, const struct stream *stream)
{
    const uint64_t since_us = router->now_us - MAX_OF(request->said_us, request->arrived_us);
    const bool is_on_its_way = request->head_sent || shared_source(stream)->state == STREAM_SUBMITTED ||
                               shared_source(stream)->queue.is_admitted;
    if (request->head_sent && shared_source(stream)->state == STREAM_WAITING && since_us >= COMMENT_US) {
        actions_open(router->actions, ROUTER_STREAM_DATA, request->number);
        buf_append_text(&router->actions->payload, ": waiting for a replica\n\n");
        say(router, request, NULL);
    }
    const bool has_ping = request->answer.dialect->ping != NULL;
    if (!request->asked.stream || !is_on_its_way ||
        router->now_us - MAX_OF(request->said_us, request->arrived_us) < (has_ping ? PING_US : COMMENT_US)) {
        return;
    }
    ends_begin(router, request);
    actions_open(router->actions, ROUTER_STREAM_DATA, request->number);
    if (has_ping) {
        request->answer.dialect->ping(&router->actions->payload);
    } else {
        buf_append_text(&router->actions->payload, ": keep-alive\n\n");
    }
    say(router, request, NULL);
}

void ends_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, node);
        struct openai_error error;
        const uint64_t since_us = router->now_us - stream->since_us;
        if (stream_is_over(stream)) {
            continue;
        }
        if (stream->state == STREAM_ENDING && since_us >= ENDING_US) {
            ends_finish(router, stream, "stop", stream_new_tokens(stream));
        } else if (stream->state == STREAM_FOLLOWING && overload_is_over(router, stream, &error)) {
            ends_fail(router, stream, &error);
        } else if (stream->request->purchase.is_left) {
            ends_abort(router, stream->request); /* once its counts have come */
        } else if (stream->money.is_lacking) {
            continue; /* parking_retry_budgets ends that */
        } else if (stream->request->is_full && router->now_us - stream->request->full_us >= router->config.parked_us) {
            actions_open(router->actions, ROUTER_ABORT, stream->request->number);
            ends_abort(router, stream->request);
        } else if (stream->state != STREAM_PARKED) {
            ping(router, stream->request, stream);
        }
    }
}
