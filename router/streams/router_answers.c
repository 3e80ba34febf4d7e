/* router_answers: see router_answers.h. */
#include "router/streams/router_answers.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "router/admission/router_images.h"
#include "router/admission/router_money.h"
#include "router/admission/router_overload.h"
#include "router/admission/router_usage.h"
#include "router/core/router_counts.h"
#include "router/openai/answer/openai_embeddings.h"
#include "router/request/spans.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_followers.h"
#include "router/streams/router_hedges.h"
#include "router/streams/router_moves.h"
#include "router/streams/router_passed.h"
#include "router/streams/router_queue.h"
#include "router/streams/router_submits.h"
#include "router/streams/router_suspects.h"

/* Enough of them without harm: if it was a suspect, the others' time has come. */
static void note_progress(struct router *router, struct stream *stream)
{
    const size_t from = MAX_OF(stream->ids_at_submit, stream->passed.reached_ids);
    if (!stream->failover.harmless && stream->ids.count >= from + STREAM_PROGRESS_TOKENS) {
        stream->failover.harmless = true;
        stream->replica->streams_unproven--;
        suspects_clear(router, stream);
        fleet_release(&router->fleet, stream_model(stream), stream);
        queue_offer(router, stream->replica);
    }
}

static void add_scores(struct stream *stream, const struct proto_token_scores *scores, bool in_prompt)
{
    float logprobs[OPENAI_SCORES_MAX];
    const size_t count = MIN_OF(MIN_OF(scores->ids_count, scores->logprobs.length / 4), COUNT_OF(logprobs));
    for (size_t i = 0; i < count; i++) {
        const uint32_t bits = load_u32le(scores->logprobs.data + 4 * i);
        memcpy(&logprobs[i], &bits, sizeof(bits));
    }
    if (count == 0 || (stream->request->asked.only_scores && !in_prompt)) {
        return;
    }
    stream->logprobs_sum += isfinite(logprobs[0]) && !in_prompt ? (double)logprobs[0] : 0;
    if (stream->request->asked.scores > 0) {
        logprobs_add(&stream->logprobs, stream->request->words->desc->vocab,
                     &(struct logprobs_token){.count = count, .ids = scores->ids, .logprobs = logprobs});
    }
}

/* Of the ids from `first` on: those that are new, and no part of a thinking section. */
static void take_scores(struct stream *stream, const struct proto_stream_tokens *tokens, size_t first)
{
    first = MAX_OF(first, stream->text_from);
    for (size_t i = first - tokens->position; i < tokens->scores_count && tokens->position + i < stream->ids.count;
         i++) {
        add_scores(stream, &tokens->scores[i], false);
    }
}

/* Of the prompt, where it is echoed; another engine that begins again tells them again. */
static void take_prompt_scores(struct stream *stream, const struct proto_stream_tokens *tokens)
{
    for (size_t i = 0; i < tokens->scores_count; i++) {
        if (tokens->position + i == stream->prompt_scored) {
            stream->prompt_scored++;
            add_scores(stream, &tokens->scores[i], true);
        }
    }
}

/* What the prefix cache gave comes with the first ids. Later attempts find more there, what was paid for already. */
static void take_cached(struct stream *stream, const struct proto_stream_tokens *tokens, size_t had)
{
    if (tokens->cached_told > 0 && had == stream->prompt_tokens && stream->ids.count > had) {
        stream->cached_tokens =
            stream->cached_known ? stream->cached_tokens : MIN_OF(tokens->cached_told - 1, stream_input_tokens(stream));
        stream->usage.guess_attempt = tokens->is_cached_guess && !stream->cached_known ? stream->attempt : 0;
        stream->cached_known = true;
        stream->usage.pinned_tokens = MIN_OF(tokens->pinned_tokens, stream->prompt_tokens);
        stream->usage.pinned_token_hours =
            MIN_OF(tokens->pinned_token_hours,
                   openai_pins_token_hours(&stream->request->pins.prefixes, stream->prompt_tokens));
    }
}

static void await_money(struct router *router, struct stream *stream)
{
    stream_cancel(stream, router->actions);
    stream_leave_replica(stream);
    fleet_release(&router->fleet, stream_model(stream), stream);
    money_park(router, stream);
}

/* The first ids bring the prompt's true length. False: its budgets don't cover that, so the ids are dropped. */
static bool take_image_tokens(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    if (stream_new_tokens(stream) > 0 || !stream->request->asked.images.are_shown ||
        tokens->ids_count + tokens->image_tokens == 0) {
        return true;
    }
    const uint64_t length = stream->prompt_tokens + tokens->image_tokens;
    const uint64_t room = MAX_OF(stream->replica->capacity_tokens, length + 1) - length;
    stream->max_tokens = (uint32_t)MIN_OF((uint64_t)stream->max_tokens, room);
    if (usage_images(router, stream, tokens->image_tokens)) {
        return true;
    }
    if (!stream->cached_known) { /* the next attempt will find what this one has computed */
        stream->cached_tokens = MIN_OF(tokens->cached_told - (tokens->cached_told > 0), length);
        stream->cached_known = true;
    }
    await_money(router, stream);
    return false;
}

static void finished_by_fault(struct router *router, struct stream *stream, struct bytes detail);

static void take_piece(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    const size_t had = stream->ids.count;
    const enum passed_took took = passed_take(router, stream, tokens);
    if (took == PASSED_MALFORMED) {
        stream_cancel(stream, router->actions);
        finished_by_fault(router, stream, BYTES_LITERAL("the server's answer is malformed"));
    }
    if (took != PASSED_TOOK) {
        return;
    }
    take_cached(stream, tokens, had);
    if (stream->request->asked.kind == OPENAI_CHAT) {
        metric_add(router->metrics.tokens, stream->request->is_internal ? 0 : (double)(stream->ids.count - had));
        counts_ids(router, stream, stream->ids.count - had);
    }
    note_progress(router, stream);
    passed_deliver(router, stream);
}

static void begin_streaming(struct router *router, struct stream *stream)
{
    stream_move(stream, STREAM_STREAMING, router->now_us);
    hold_served(&stream->replica->hold, &stream->hold, router->now_us);
    stream_computed(stream);
    queue_offer(router, stream->replica);
    hedges_drop(router, stream);
}

static void take_tokens(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    stream->queue.paused_us += stream->queue.is_paused && !tokens->is_paused ? router->now_us - stream->last_id_us : 0;
    stream->queue.is_paused = tokens->is_paused;
    if (tokens->is_paused) {
        metric_add(router->metrics.paused, 1);
        return;
    }
    if (stream->request->watch.notes != NULL) {
        token_notes_take(stream->request->watch.notes, tokens);
    }
    if (tokens->position < stream->prompt_tokens) {
        take_prompt_scores(stream, tokens);
        stream->heard_us = router->now_us;
        return;
    }
    if (tokens->waited_told > 0) {
        spans_waited(stream->request->spans, stream->choice, tokens->waited_told - 1, router->now_us);
        story_queued(stream, tokens->waited_told - 1, router->now_us);
    }
    if (stream->state == STREAM_SUBMITTED) {
        begin_streaming(router, stream);
    }
    if (request_is_passed(stream->request)) {
        take_piece(router, stream, tokens);
        return;
    }
    if (!take_image_tokens(router, stream, tokens)) {
        return;
    }
    size_t had = stream->ids.count;
    const uint64_t known = had - MIN_OF(had, tokens->position), room = money_room(stream);
    const size_t count = room < tokens->ids_count ? MIN_OF(tokens->ids_count, known + room) : tokens->ids_count;
    enum stream_took took = stream_take(stream, tokens->position, tokens->ids, count);
    take_cached(stream, tokens, had);
    if (took != STREAM_GAP) {
        take_scores(stream, tokens, had);
    }
    usage_ids(router, stream);
    metric_add(router->metrics.tokens, stream->request->is_internal ? 0 : (double)(stream->ids.count - had));
    counts_ids(router, stream, stream->ids.count - had);
    if (stream->ids.count > had) {
        counts_drafts(router, stream, &tokens->drafts);
    }
    if (stream->ids.count / CHECKUP_LOOP_TOKENS > had / CHECKUP_LOOP_TOKENS) { /* a loop may not end for minutes */
        (void)ends_note_loop(router, stream);
    }
    note_progress(router, stream);
    followers_spread(router, stream);
    if (took == STREAM_GAP) {
        LOG_W("router", "gap", "position=%" PRIu64 " awaited=%zu req=%s", tokens->position, stream->ids.count,
              log_quoted(stream->request->access.id));
        stream_cancel(stream, router->actions);
        moves_submit_again(router, stream, "gap");
        return;
    }
    if (request_takes_parts(stream->request) && (stream->parts.count > 0 || !stream->begun)) {
        ends_write(router, stream);
    }
    if (took == STREAM_STOPPED) {
        stream_cancel(stream, router->actions);
        stream_move(stream, STREAM_ENDING, router->now_us);
        stream->since_us = router->now_us;
    } else if (!money_goes_on(router, stream)) {
        await_money(router, stream);
    } else if (took == STREAM_STEERED) {
        stream_cancel(stream, router->actions);
        moves_remember_holder(stream);
        queue_enter(router, stream);
    }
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

/* The replica won't go on with it: somebody else. may_recur: the next one may well do the same. */
static void turn_away(struct router *router, struct stream *stream, const char *why, bool may_recur)
{
    stream->failover.is_retry = may_recur && stream_new_tokens(stream) == 0;
    if (stream->failover.refused_count < STREAM_REFUSED_MAX) {
        stream->failover.refused_links[stream->failover.refused_count++] = stream->replica->link;
    }
    stream->failover.was_refused = true;
    fleet_release(&router->fleet, stream_model(stream), stream);
    moves_submit_again(router, stream, why);
}

/* A server that works has failed at it, and would do so again from the same point. False: its request has ended. */
static bool survives(struct router *router, struct stream *stream, struct bytes why)
{
    if (!stream_holds_parts(stream)) {
        return true;
    }
    stream->abilities &= STREAM_RESTART;
    return stream_can(stream, STREAM_RESTART) || passed_go_on(router, stream, why);
}

static void finished_by_fault(struct router *router, struct stream *stream, struct bytes detail)
{
    checkup_note(&stream->replica->checkup, SYMPTOM_FAILURE, router->now_us);
    if (!survives(router, stream, detail)) {
        return;
    }
    if (++stream->failover.faults < STREAM_FAULTS_MAX) {
        turn_away(router, stream, "fault", true);
        return;
    }
    struct openai_error error;
    openai_fail(&error, 500, "engine_fault", NULL, "The request failed on %u engines: %.*s", stream->failover.faults,
                (int)MIN_OF(detail.length, 200U), detail.data != NULL ? (const char *)detail.data : "");
    ends_fail(router, stream, &error);
}

/* An embedding comes with the end; else nothing has come. */
static void take_vector(struct router *router, struct stream *stream, const struct proto_finished *message)
{
    stream->vector = openai_vector_read(message->embedding, &stream->vector_length);
    if (stream->vector == NULL)
        finished_by_fault(router, stream, BYTES_LITERAL("the stream ended without an embedding"));
    else
        ends_finish(router, stream, "stop", 0);
}

static void finish_passed(struct router *router, struct stream *stream, const struct proto_finished *message)
{
    if (stream_is_over(stream)) {
        return;
    }
    if (!stream_holds_parts(stream)) {
        finished_by_fault(router, stream, BYTES_LITERAL("the stream ended without an answer"));
        return;
    }
    passed_finish(router, stream, message->reason == PROTO_FINISH_STOP ? "stop" : "length");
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
    const bool is_untold =
        !stream->cached_known && !stream->copies.prefilled; /* else it pulled what was computed for it */
    if (is_untold || (is_over && stream->usage.guess_attempt == stream->attempt)) {
        stream->cached_tokens = MIN_OF(message->cached_tokens, stream_input_tokens(stream));
    }
    uint64_t made = stream_new_tokens(stream);
    if (stream->state == STREAM_ENDING) {
        ends_finish(router, stream, "stop", made);
        return;
    }
    if (request_is_passed(stream->request) && is_over) {
        finish_passed(router, stream, message);
        return;
    }
    if (stream->request->asked.kind == OPENAI_EMBEDDING && is_over) {
        take_vector(router, stream, message);
        return;
    }
    switch ((enum proto_finish)message->reason) {
    case PROTO_FINISH_STOP:
        ends_finish(router, stream, "stop", MAX_OF(made, message->completion_tokens));
        break;
    case PROTO_FINISH_LENGTH:
        if (stream->copies.prefills && made > 0 && made < stream->max_tokens) {
            stream->copies.prefilled = true;
            moves_remember_holder(stream);
            spans_move(stream->request->spans, stream->choice, "prefilled", stream->ids.count, router->now_us);
            queue_enter(router, stream);
            break;
        }
        ends_finish(router, stream, "length", MAX_OF(made, message->completion_tokens));
        break;
    case PROTO_FINISH_CANCELLED:
        turn_away(router, stream, "cancelled", false);
        break;
    case PROTO_FINISH_FAULT:
        finished_by_fault(router, stream, message->detail);
        break;
    }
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
    if (bytes_equal(message->status,
                    BYTES_LITERAL("closed"))) { /* its client goes on elsewhere: resume_receive there */
        actions_open(router->actions, ROUTER_ABORT, stream->request->number);
        ends_abort(router, stream->request);
        return;
    }
    if (submits_lacked_ids(message)) {
        queue_enter(router, stream);
        return;
    }
    if (message->elsewhere) {
        stream->queue.waited_us += router->now_us - stream->heard_us; /* there, in vain */
        turn_away(router, stream, "refused", bytes_equal(message->status, BYTES_LITERAL("full")));
        return;
    }
    struct openai_error error;
    if (bytes_equal(message->status, BYTES_LITERAL("timeout")) && stream->request->until_us != 0) {
        overload_say_over(router, stream->request, &error);
        ends_fail(router, stream, &error);
        return;
    }
    if (request_is_passed(stream->request) && bytes_is(message->status, status_name(PASSED_TOO_LARGE))) {
        passed_reject(router, stream, message->detail);
        return;
    }
    if (stream_holds_parts(stream) && bytes_is(message->status, status_name(STATUS_UNSUPPORTED))) { /* to resume it */
        stream_body(stream)->may_pause = false;
        if (survives(router, stream, message->detail)) {
            moves_submit_again(router, stream, "refused");
        }
        return;
    }
    if (images_are_too_long(stream, message->detail, &error)) {
        ends_fail(router, stream, &error);
        return;
    }
    checkup_note(&replica->checkup, SYMPTOM_FAILURE, router->now_us);
    bool ours = bytes_equal(message->status, BYTES_LITERAL("invalid")) ||
                bytes_equal(message->status, BYTES_LITERAL("limit")) ||
                bytes_equal(message->status, BYTES_LITERAL("unsupported"));
    openai_fail(&error, ours ? 400 : 500, ours ? "invalid_value" : "engine_refused", NULL,
                "The engine rejected the request: %.*s", (int)MIN_OF(message->detail.length, 300U),
                message->detail.data != NULL ? (const char *)message->detail.data : "");
    ends_fail(router, stream, &error);
}
