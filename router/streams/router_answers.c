/* router_answers: see router_answers.h. */
#include "router/streams/router_answers.h"

#include "router/admission/router_overload.h"
#include "router/admission/router_purchase.h"
#include "router/admission/router_targets.h"
#include "router/admission/router_usage.h"
#include "router/core/router_waits.h"
#include "router/request/spans.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_hedges.h"
#include "router/streams/router_moves.h"
#include "router/streams/router_queue.h"
#include "router/streams/router_submits.h"
#include "router/streams/router_suspects.h"

/* Enough of them without harm: if it was a suspect, the others' time has come. */
void answers_note_progress(struct router *router, struct stream *stream)
{
    const size_t from = MAX_OF(stream->ids_at_submit, stream->failover.reached_ids);
    if (!stream->failover.harmless && stream->ids.count >= from + STREAM_PROGRESS_TOKENS) {
        stream->failover.harmless = true;
        stream->failover.used = 0;
        stream->replica->streams_unproven--;
        suspects_clear(router, stream);
        fleet_release(&router->fleet, stream_model(stream), stream);
        queue_offer(router, stream->replica);
    }
}

/* What the prefix cache gave comes with the first ids. Later attempts find more there, what was paid for already. */
void answers_take_cached(struct stream *stream, const struct proto_stream_tokens *tokens, size_t had)
{
    if (tokens->cached_told > 0 && had == stream->prompt_tokens && stream->ids.count > had) {
        stream->usage.tokenized_input = tokens->tokenized_input;
        if (!stream->cached_known) {
            stream->cached_tokens = MIN_OF(tokens->cached_told - 1, stream_input_tokens(stream));
            stream->usage.cached_stand_ins =
                stream_body(stream) != NULL && tokens->input_tokens == 0 ? tokens->cached_told - 1 : 0;
            usage_scale_guess(stream);
            stream->usage.guess_attempt = tokens->is_cached_guess ? stream->attempt : 0;
        }
        stream->cached_known = true;
        stream->usage.pinned_tokens = MIN_OF(tokens->pinned_tokens, stream->prompt_tokens);
        stream->usage.pinned_token_hours =
            MIN_OF(tokens->pinned_token_hours,
                   openai_pins_token_hours(&stream->request->pins.prefixes, stream->prompt_tokens));
    }
}

static void note_start(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    if (tokens->waited_told > 0) {
        spans_waited(stream->request->spans, stream->choice, tokens->waited_told - 1, router->now_us);
        waits_note_slot(router, stream, tokens->waited_told - 1);
    }
    if (stream->state == STREAM_SUBMITTED) {
        stream_move(stream, STREAM_STREAMING, router->now_us);
        hold_served(&stream->replica->hold, &stream->hold, router->now_us);
        stream_computed(stream);
        queue_offer(router, stream->replica);
        hedges_drop(router, stream);
    }
}

static void take_tokens(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    stream->queue.paused_us += stream->queue.is_paused && !tokens->is_paused ? router->now_us - stream->last_id_us : 0;
    stream->queue.is_paused = tokens->is_paused;
    if (tokens->is_paused) {
        metric_add(router->metrics.paused, 1);
        story_explain_gap(stream, "paused");
        return;
    }
    if (stream->request->watch.notes != NULL) {
        token_notes_take(stream->request->watch.notes, tokens);
    }
    if (tokens->position >= stream->prompt_tokens) {
        note_start(router, stream, tokens);
    }
    stream->request->path->take(router, stream, tokens);
}

static struct proto_stream_tokens one_of(const struct proto_stream_tokens *tokens, size_t at)
{
    struct proto_stream_tokens one =
        at == 0 ? *tokens : (struct proto_stream_tokens){.position = tokens->position + at};
    one.ids = tokens->ids + at;
    one.ids_count = 1;
    one.scores_count = at < tokens->scores_count;
    one.scores = one.scores_count > 0 ? tokens->scores + at : NULL;
    return one;
}

void answers_tokens(struct router *router, struct replica *replica, const struct proto_tokens *message)
{
    for (size_t i = 0; i < message->streams_count; i++) {
        const struct proto_stream_tokens *tokens = &message->streams[i];
        struct stream *stream = router_stream(router, tokens->stream);
        if (stream != NULL) {
            hedges_hear(router, stream, replica, message->epoch, tokens->attempt);
        }
        /* A router that resumes the stream takes its ids one by one, and must write the same events. */
        const bool splits = stream != NULL && stream->request->events.is_told && tokens->ids_count > 1;
        for (size_t at = 0; stream != NULL && at < (splits ? tokens->ids_count : 1); at++) {
            if (!stream_is_over(stream) && stream_awaits(stream, replica, message->epoch, tokens->attempt) &&
                stream->state != STREAM_ENDING) {
                const struct proto_stream_tokens part = splits ? one_of(tokens, at) : *tokens;
                take_tokens(router, stream, &part);
            }
        }
    }
}

/* The replica won't go on with it: somebody else. */
static void turn_away(struct router *router, struct stream *stream, enum failover_cause cause, const char *why,
                      struct bytes detail)
{
    if (stream->failover.refused_count < STREAM_REFUSED_MAX) {
        stream->failover.refused_links[stream->failover.refused_count++] = stream->replica->link;
    }
    stream->failover.was_refused = true;
    fleet_release(&router->fleet, stream_model(stream), stream);
    moves_submit_again(router, stream, cause, why, detail);
}

void answers_fault(struct router *router, struct stream *stream, struct bytes detail)
{
    checkup_note(&stream->replica->checkup, SYMPTOM_FAILURE, router->now_us);
    stream->failover.is_retry = stream_new_tokens(stream) == 0;
    turn_away(router, stream, FAILOVER_FAULT, "fault", detail);
}

void answers_finished(struct router *router, struct replica *replica, const struct proto_finished *message)
{
    struct stream *stream = router_stream(router, message->stream);
    const bool is_over = message->reason == PROTO_FINISH_STOP || message->reason == PROTO_FINISH_LENGTH;
    if (stream != NULL && is_over) {
        hedges_hear(router, stream, replica, message->epoch, message->attempt);
    } else if (stream != NULL) {
        hedges_refused(router, stream, replica, message->attempt);
    }
    if (stream == NULL || !stream_awaits(stream, replica, message->epoch, message->attempt)) {
        return;
    }
    if (is_over && message->waited_told > 0) {
        waits_note_slot(router, stream, message->waited_told - 1);
    }
    const bool is_untold =
        !stream->cached_known && !stream->copies.prefilled; /* else it pulled what was computed for it */
    if (is_untold || (is_over && stream->usage.guess_attempt == stream->attempt)) {
        stream->cached_tokens = MIN_OF(message->cached_tokens, stream_input_tokens(stream));
    }
    if (stream->state == STREAM_ENDING) {
        ends_finish(router, stream, "stop", stream_new_tokens(stream));
    } else if (message->reason == PROTO_FINISH_CANCELLED) {
        stream->failover.is_retry = false;
        turn_away(router, stream, FAILOVER_SENT_AWAY, "cancelled", message->detail);
    } else if (!stream_is_over(stream)) {
        stream->request->path->finish(router, stream, message);
    }
}

bool answers_fail_if_too_long(struct router *router, struct stream *stream, struct bytes refusal)
{
    static const char *const words[] = {"too long", "model length", "context length", "context size"};
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        if (bytes_contains(refusal, words[i])) {
            const uint64_t capacity = stream->replica->capacity_tokens;
            struct openai_error usual; /* clients match the dialect's wording */
            struct openai_error error;
            stream->request->answer.dialect->too_long(&usual, "messages", MAX_OF(stream_input_tokens(stream), capacity),
                                                      0, capacity);
            openai_fail(
                &error, 400, usual.code, openai_request_param(&stream->request->asked),
                stream->request->asked.images.are_shown
                    ? "The prompt is too long with its images; send fewer or smaller ones: %.*s. By estimate: %.200s"
                    : "The prompt is too long: %.*s. By estimate: %.200s",
                (int)MIN_OF(refusal.length, 200U), (const char *)refusal.data, usual.message);
            ends_fail(router, stream, &error);
            return true;
        }
    }
    return false;
}

void answers_refused(struct router *router, struct replica *replica, const struct proto_refused *message)
{
    struct stream *stream = router_stream(router, message->stream);
    if (stream != NULL) {
        hedges_refused(router, stream, replica, message->attempt);
    }
    /* The epoch in it is the engine's own, which may be why it refuses. */
    if (stream == NULL || !stream_awaits(stream, replica, stream->epoch, message->attempt)) {
        return;
    }
    if (stream->state == STREAM_ENDING) {
        ends_finish(router, stream, "stop", stream_new_tokens(stream));
        return;
    }
    if (bytes_is(message->status, "closed")) { /* its client goes on elsewhere: resume_receive there */
        actions_open(router->actions, ROUTER_ABORT, stream->request->number);
        ends_abort(router, stream->request);
        return;
    }
    purchase_note_refusal(stream);
    if (submits_lacked_ids(message)) {
        queue_enter(router, stream);
        return;
    }
    if (message->elsewhere) {
        stream->queue.waited_us += router->now_us - stream->heard_us; /* there, in vain */
        stream->failover.is_retry = bytes_is(message->status, "full") && stream_new_tokens(stream) == 0;
        turn_away(router, stream, FAILOVER_SENT_AWAY, "refused", message->detail);
        return;
    }
    if (bytes_is(message->status, status_name(PASSED_UNSERVED)) ||
        (request_overflows(stream->request) && targets_can_return(router, stream->request))) {
        turn_away(router, stream, FAILOVER_FAULT, "fault", message->detail);
        return;
    }
    struct openai_error error;
    if (bytes_is(message->status, "timeout") && stream->request->until_us != 0) {
        overload_say_over(router, stream->request, &error);
        ends_fail(router, stream, &error);
        return;
    }
    if (stream->request->path->refused(router, stream, message)) {
        return;
    }
    checkup_note(&replica->checkup, SYMPTOM_FAILURE, router->now_us);
    bool ours = bytes_is(message->status, "invalid") || bytes_is(message->status, "limit") ||
                bytes_is(message->status, "unsupported");
    openai_fail(&error, ours ? 400 : 500, ours ? "invalid_value" : "engine_refused", NULL,
                "The engine rejected the request: %.*s", (int)MIN_OF(message->detail.length, 300U),
                message->detail.data != NULL ? (const char *)message->detail.data : "");
    ends_fail(router, stream, &error);
}
