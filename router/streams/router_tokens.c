/* router/streams/router_tokens.c: the token path (struct request_path), on which engines get and return token IDs.
 *
 * Any replica can go on from a stream's IDs. So a stream whose client does not read, or whose budget lacks money, leaves its engine. */
#include <inttypes.h>
#include <math.h>
#include <string.h>

#include "base/log.h"
#include "router/admission/router_images.h"
#include "router/admission/router_money.h"
#include "router/admission/router_shared.h"
#include "router/admission/router_usage.h"
#include "router/core/router_counts.h"
#include "router/openai/answer/openai_embeddings.h"
#include "router/request/spans.h"
#include "router/streams/router_answers.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_followers.h"
#include "router/streams/router_hedges.h"
#include "router/streams/router_moves.h"
#include "router/streams/router_queue.h"
#include "router/streams/router_submits.h"

/* ---- to the engine */

static bool fit(struct stream *stream, uint64_t capacity, struct openai_error *error)
{
    const struct request *request = stream->request;
    const uint64_t prompt = stream->ids.count;
    if (capacity == 0) {
        capacity = request->words->desc->context_tokens;
    }
    if (capacity == 0) { /* a family whose files we can't read this from: only its engine can tell */
        return openai_unavailable(error, 1, "The model `%s` has no replica that is ready.", request->model);
    }
    const bool embeds = request->asked.kind == OPENAI_EMBEDDING; /* nothing follows the prompt */
    const uint64_t wanted = embeds ? 0 : request->asked.max_tokens;
    const struct dialect *dialect = request->answer.dialect;
    const bool clamps = dialect->clamps_max_tokens || request->asked.clamps_max_tokens;
    if (prompt + (embeds ? 0 : MAX_OF(clamps ? 0 : wanted, 1U)) <= capacity) {
        stream->prompt_tokens = (uint32_t)prompt;
        stream->max_tokens =
            embeds ? 1 : (uint32_t)(wanted != 0 ? MIN_OF(wanted, capacity - prompt) : capacity - prompt);
        return true;
    }
    char param[OPENAI_PARAM_MAX];
    (void)openai_prompt_param(&request->asked, stream->choice / request->asked.best_of, param);
    dialect->too_long(error, param, prompt, request->asked.clamps_max_tokens ? 0 : wanted, capacity);
    return false;
}

static bool enter(struct router *router, struct stream *stream)
{
    const char *ended = stream_ended_by_ids(stream);
    if (ended != NULL) {
        ends_finish(router, stream, ended, stream_new_tokens(stream));
    }
    return ended == NULL;
}

/* The message that has the type is an image's last. It has the data too, unless that needs several pieces. */
static void send_image(struct router *router, const struct stream *stream, struct replica *replica, uint64_t attempt,
                       const struct openai_image *image)
{
    const bool is_split = image->file.length > IMAGE_PIECE_BYTES;
    struct proto_image message = {.stream = stream->number,
                                  .attempt = attempt,
                                  .digest = bytes_of(image->digest, IMAGE_DIGEST_BYTES),
                                  .type = bytes_of_text(is_split ? "" : image->type),
                                  .data = buf_bytes(&image->file)};
    submits_send_file(router, stream, replica, message);
    if (is_split) {
        message.type = bytes_of_text(image->type);
        message.data = (struct bytes){0};
        replica_send(replica, &stream->request->residency, PROTO_IMAGE, &message, router->actions);
    }
}

/* In the order of the prompt, which an adaptation to the template may have changed. */
static void send_images(struct router *router, const struct stream *stream, struct replica *replica,
                        struct proto_submit *submit)
{
    const struct openai_images *images = &stream->request->asked.images;
    bool is_sent[IMAGES_MAX] = {0};
    for (size_t at = 0; images->are_shown && at < stream->prompt_tokens; at++) {
        if (!image_is_id(stream->ids.data[at])) {
            continue;
        }
        size_t i = 0;
        while (is_sent[i] || image_id(images->items[i].digest) != stream->ids.data[at]) {
            i++;
            CHECK(i < images->count);
        }
        is_sent[i] = true;
        send_image(router, stream, replica, submit->attempt, &images->items[i]);
    }
}

/* ---- from the engine */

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

static void take(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    if (tokens->position < stream->prompt_tokens) {
        take_prompt_scores(stream, tokens);
        stream->heard_us = router->now_us;
        return;
    }
    if (!take_image_tokens(router, stream, tokens)) {
        return;
    }
    size_t had = stream->ids.count;
    const uint64_t known = had - MIN_OF(had, tokens->position);
    const uint64_t room = money_room(stream);
    const size_t count = room < tokens->ids_count ? MIN_OF(tokens->ids_count, known + room) : tokens->ids_count;
    enum stream_took took = stream_take(stream, tokens->position, tokens->ids, count);
    answers_take_cached(stream, tokens, had);
    if (took != STREAM_GAP) {
        take_scores(stream, tokens, had);
    }
    usage_output(router, stream, stream_new_tokens(stream));
    metric_add(router->metrics.tokens, stream->request->is_internal ? 0 : (double)(stream->ids.count - had));
    counts_ids(router, stream, stream->ids.count - had);
    if (stream->ids.count > had) {
        counts_drafts(router, stream, &tokens->drafts);
    }
    if (stream->ids.count / CHECKUP_LOOP_TOKENS > had / CHECKUP_LOOP_TOKENS) { /* a loop may not end for minutes */
        (void)ends_note_loop(router, stream);
    }
    answers_note_progress(router, stream);
    followers_spread(router, stream);
    if (took == STREAM_GAP) {
        LOG_W("router", "gap", "position=%" PRIu64 " awaited=%zu req=%s", tokens->position, stream->ids.count,
              log_quoted(stream->request->access.id));
        stream_cancel(stream, router->actions);
        moves_submit_again(router, stream, FAILOVER_LOSS, "gap", (struct bytes){0});
        return;
    }
    if (request_takes_parts(stream->request) && (stream->parts.count > 0 || !stream->begun)) {
        ends_write(router, stream);
    }
    if (took == STREAM_STOPPED) {
        stream_cancel(stream, router->actions);
        stream_move(stream, STREAM_ENDING, router->now_us);
    } else if (!money_goes_on(router, stream)) {
        await_money(router, stream);
    } else if (took == STREAM_STEERED) {
        stream_cancel(stream, router->actions);
        moves_remember_holder(stream);
        queue_enter(router, stream);
    }
}

static void finish(struct router *router, struct stream *stream, const struct proto_finished *message)
{
    const uint64_t made = stream_new_tokens(stream);
    const bool has_stopped = message->reason == PROTO_FINISH_STOP;
    if (message->reason == PROTO_FINISH_FAULT) {
        answers_fault(router, stream, message->detail);
    } else if (stream->request->asked.kind == OPENAI_EMBEDDING) {
        stream->vector = openai_vector_read(message->embedding, &stream->vector_length);
        if (stream->vector == NULL) {
            answers_fault(router, stream, BYTES_LITERAL("the stream ended without an embedding"));
        } else {
            ends_finish(router, stream, "stop", 0);
        }
    } else if (!has_stopped && stream->copies.prefills && made > 0 && made < stream->max_tokens) {
        stream->copies.prefilled = true;
        moves_remember_holder(stream);
        spans_move(stream->request->spans, stream->choice, "prefilled", stream->ids.count, router->now_us);
        queue_enter(router, stream);
    } else {
        ends_finish(router, stream, has_stopped ? "stop" : "length", MAX_OF(made, message->completion_tokens));
    }
}

static bool refused(struct router *router, struct stream *stream, const struct proto_refused *message)
{
    return stream->request->asked.images.are_shown && answers_fail_if_too_long(router, stream, message->detail);
}

/* ---- waiting for the client or for money */

static void park(struct router *router, struct stream *stream)
{
    if (stream->state != STREAM_WAITING && stream->state != STREAM_FOLLOWING && stream->state != STREAM_SUBMITTED &&
        stream->state != STREAM_STREAMING) {
        return;
    }
    hedges_drop(router, stream);
    stream_cancel(stream, router->actions);
    stream_leave_replica(stream);
    fleet_release(&router->fleet, stream_model(stream), stream);
    list_remove(&stream->queue.node);
    shared_leave(router, stream);
    stream_move(stream, STREAM_PARKED, router->now_us);
    stream->queue.waited_us = 0; /* that was its client's time */
    if (stream_new_tokens(stream) > 0) {
        money_rest(router, stream);
    }
    metric_add(router->metrics.parked, 1);
}

static void flow(struct router *router, struct stream *stream)
{
    if (stream->request->is_full) {
        park(router, stream);
    } else if (stream->state == STREAM_PARKED && !stream->money.is_lacking) {
        queue_enter(router, stream);
    }
}

static void cut(struct router *router, struct stream *stream, const struct openai_error *error)
{
    (void)error;
    ends_finish(router, stream, "length", stream_new_tokens(stream));
}

const struct request_path router_tokens_path = {
    .is_cacheable = true,
    .may_split = true,
    .may_change_router = true,
    .reserves_ahead = true,
    .settle = images_settle,
    .fit = fit,
    .enter = enter,
    .submit = send_images,
    .take = take,
    .finish = finish,
    .refused = refused,
    .flow = flow,
    .cut = cut,
};
