/* router_passed: see router_passed.h. */
#include "router/streams/router_passed.h"

#include "base/hash.h"
#include "proto/settings.h"
#include "router/admission/router_images.h"
#include "router/admission/router_money.h"
#include "router/admission/router_purchase.h"
#include "router/admission/router_usage.h"
#include "router/core/router_counts.h"
#include "router/openai/answer/passed_results.h"
#include "router/selection/router_versions.h"
#include "router/streams/router_answers.h"
#include "router/streams/router_ends.h"
#include "router/streams/router_moves.h"
#include "router/streams/router_submits.h"

enum { HELD_BYTES_MAX = 64 << 20 };

static void deliver(struct router *router, struct stream *stream);

/* ---- to the server */

/* The server judges a user's media. A tool's images stay notes if it is known not to see. */
static bool settle_media(struct router *router, struct request *request, struct openai_ignored *ignored,
                         struct openai_error *error)
{
    struct openai_request *asked = &request->asked;
    const char *engine;
    const bool takes_results =
        !asked->passed.is_plain || asked->passed.relayed_as.length > 0; /* OpenAI's API does not */
    const bool may_see = takes_results && (fleet_lacks(&router->fleet, request->host, request->version, &engine) &
                                           PROTO_FEATURE_IMAGES) == 0;
    const uint64_t tokens_each = images_sift(router, request, ignored);
    asked->passed.shows_images = asked->images.count > 0 && (may_see || asked->images.are_required);
    const size_t count = asked->passed.media_count + (asked->passed.shows_images ? asked->images.count : 0);
    request->image_tokens = asked->images.guessed_tokens = count * tokens_each;
    request->has_media = count > 0;
    if (asked->only_count) {
        actions_add_header(router->actions, request->number,
                           "x-shoal-warning: the count is an estimate; see the model's pass setting");
    }
    if (count > IMAGES_MAX || (asked->best_of > 1 && request->body_bytes * asked->best_of > IMAGES_CHOICES_BYTES_MAX)) {
        return openai_fail(error, 400, "request_too_large", NULL,
                           "A request may have %d media, and its size times 'n' may be at most %d MiB.", IMAGES_MAX,
                           IMAGES_CHOICES_BYTES_MAX >> 20);
    }
    return asked->passed.shows_images ||
           openai_images_omit(&asked->images, asked->model, IMAGES_NO_ENCODER, ignored, error);
}

/* Its server activates scores, scales embeddings and finds calls. */
static bool settle(struct router *router, struct request *request, struct openai_ignored *ignored,
                   struct openai_error *error)
{
    struct openai_request *asked = &request->asked;
    const struct proto_view_model *version = versions_find(router, bytes_of_text(request->host), request->version);
    const bool speaks_dialect = version != NULL && request->answer.dialect->relay != NULL &&
                                bytes_is(version->engine, request->answer.dialect->relays_to);
    asked->passed.is_plain = version != NULL && settings_are_hosted(version);
    asked->passed.is_paid = request->purchase.is_on;
    asked->passed.relay = request->answer.dialect->relay;
    asked->passed.relayed_as =
        speaks_dialect && !asked->summarizes && !asked->only_scores ? request->answer.model : (struct bytes){0};
    asked->context_tokens = asked->passed.is_plain ? version->context_tokens : asked->context_tokens;
    const bool is_settled = settle_media(router, request, ignored, error);
    asked->passed.task = request->words->task;
    asked->passed.has_token_limits = version == NULL || passed_has_token_limits(version);
    asked->rerank.activates = asked->pipeline.keeps_norm = false;
    asked->clamps_max_tokens |= request->answer.dialect->clamps_max_tokens;
    request->answer.may_call = asked->tools.choice != OPENAI_CHOOSE_NONE;
    request->has_files = true;
    request->sizes.vector_length = 0;
    request->sizes.bodies_bytes =
        request->body_bytes + asked->rerank.documents_count * asked->rerank.query.length * 2; /* each has the query */
    return is_settled && passed_body_check_limits(asked, ignored, error);
}

/* Forgets whatever has come so far. */
static void begin_answer(struct stream *stream)
{
    passed_state_free(&stream->passed);
    stream->passed = (struct stream_passed){0};
    buf_init(&stream->passed.text, HELD_BYTES_MAX);
    mem_free(stream->vector);
    json_free(stream->details);
    stream->vector = NULL;
    stream->details = NULL;
    stream->abilities = stream->request->purchase.is_on
                            ? STREAM_RESTART /* each call costs money */
                            : stream->abilities | STREAM_RESTART | STREAM_RESUME | STREAM_PAUSE;
    stream->features = PROTO_FEATURE_PASSES;
    stream->failover.may_be_silent = stream->request->asked.passed.audio.length > 0;
    stream->ids.count = stream->prompt_tokens;
    stream->reasoning_tokens = stream->class_id = stream->money.made_max = 0;
    stream->money.is_lacking = false;
}

/* A server refuses a limit that exceeds its context together with the prompt, whose length only it knows. */
static uint64_t limit_of(const struct stream *stream)
{
    struct request *request = stream->request;
    const struct openai_request *asked = &request->asked;
    if (!request->purchase.is_on) {
        return asked->max_tokens;
    }
    const struct passed_body *body = stream_body(stream);
    const uint64_t context = asked->context_tokens;
    const uint64_t room = MAX_OF(context - MIN_OF(body->input_max, context), (context - body->input_tokens) / 2);
    if (asked->max_tokens == 0 || asked->clamps_max_tokens) {
        request->purchase.limit_tokens =
            (uint32_t)MIN_OF((uint64_t)request->purchase.limit_tokens, MAX_OF(room, (uint64_t)1));
    }
    return request->purchase.limit_tokens = (uint32_t)MIN_OF((uint64_t)request->purchase.limit_tokens, context);
}

/* Only its server can tell whether it fits, so its stand-ins are cut to what does. */
static bool fit(struct stream *stream, uint64_t capacity, struct openai_error *error)
{
    (void)error;
    const uint64_t wanted = limit_of(stream);
    const uint64_t most = capacity > 1 ? MIN_OF(capacity, (uint64_t)TEXT_MODEL_IDS_MAX) - 1 : TEXT_MODEL_IDS_MAX;
    stream->prompt_tokens = (uint32_t)MIN_OF(stream->ids.count, most);
    stream->max_tokens = (uint32_t)(wanted > 0 ? MIN_OF(wanted, most) : most);
    begin_answer(stream);
    return true;
}

/* Flex loses its work only once, so that it finishes. */
static void send_body(struct router *router, const struct stream *stream, struct replica *replica,
                      struct proto_submit *submit)
{
    static const uint8_t no_digest[IMAGE_DIGEST_BYTES]; /* the submit has the body's */
    const struct request *request = stream->request;
    const struct resume_point *point = &stream->passed.point;
    const bool is_lent =
        request->batch_charge != NULL || (request->class == FAIR_FLEX && stream->failover.reached_ids == 0);
    submit->takes_groups = false;
    submit->takes_any_piece = true;
    submit->images = request->image_tokens > 0 || request->asked.passed.audio.length > 0;
    submit->may_restart = is_lent && !request->asked.stream;
    submit->may_resume = stream_body(stream)->may_resume;
    submit->may_pause = stream_body(stream)->may_pause;
    submit->is_paid = request->purchase.is_on;
    if (submit->is_paid) { /* a call that is cut short has no count */
        submit->pauses = submit->may_restart = false;
        submit->deadline_ms = 0;
    }
    submit->answer_ids = point->ids.items;
    submit->answer_ids_count = point->tokens;
    submit->answer_tail = bytes_of(point->tail, point->tail_length);
    submit->ends_in_thought = point->is_thought;
    submit->body_bytes = stream_body(stream)->bytes.length;
    submits_send_file(router, stream, replica,
                      (struct proto_image){.stream = stream->number,
                                           .attempt = submit->attempt,
                                           .digest = bytes_of(no_digest, sizeof(no_digest)),
                                           .data = buf_bytes(&stream_body(stream)->bytes)});
}

/* ---- failures */

static int quoted_length(struct bytes why)
{
    return (int)MIN_OF(why.length, 240U);
}

/* For an answer that shoal can't carry. No replica is blamed, and no other is asked. */
static void reject(struct router *router, struct stream *stream, struct bytes why)
{
    struct openai_error error;
    openai_fail(&error, 500, "unsupported_answer", NULL, "The server's answer can't be passed on: %.*s.",
                quoted_length(why), why.length > 0 ? (const char *)why.data : "");
    ends_refuse(router, stream->request, &error);
}

static bool refused(struct router *router, struct stream *stream, const struct proto_refused *message)
{
    if (bytes_is(message->status, status_name(PASSED_TOO_LARGE))) {
        reject(router, stream, message->detail);
    } else if (stream_new_tokens(stream) == 0 || !bytes_is(message->status, status_name(STATUS_UNSUPPORTED))) {
        return answers_fail_if_too_long(router, stream, message->detail);
    } else if (stream_can(stream, STREAM_RESTART)) { /* its server can't resume it */
        stream_body(stream)->may_pause = false;
        moves_submit_again(router, stream, FAILOVER_SENT_AWAY, "refused", message->detail);
    } else {
        moves_give_up(router, stream, FAILOVER_SENT_AWAY, message->detail);
    }
    return true;
}

/* ---- from the server */

/* Its new tokens, with one for each byte that its server has sent and not yet counted. */
static uint32_t made_max(const struct stream *stream)
{
    const struct stream_passed *passed = &stream->passed;
    const uint64_t most = passed->counted_tokens + (passed->deltas.bytes - passed->counted_bytes);
    return (uint32_t)MAX_OF(stream_new_tokens(stream), MIN_OF(most, (uint64_t)stream->max_tokens));
}

/* Holds what `text` has got since `begin`. */
static void hold(struct stream *stream, struct held_part held, size_t begin)
{
    held.part.begin = begin;
    held.part.length = stream->passed.text.length - begin;
    held.made = (uint32_t)stream_new_tokens(stream);
    held.most = made_max(stream);
    if (!stream->request->asked.only_scores) {
        *ARRAY_PUSH(&stream->passed.held) = held;
    }
}

static void hold_part(void *owner, enum part_kind kind, size_t call, struct bytes text, const struct json *id)
{
    struct stream *stream = owner;
    const size_t begin = stream->passed.text.length;
    if (kind == PART_CALL) {
        openai_keep_call_id(&stream->request->answer, stream->choice, call, id);
    }
    buf_append_bytes(&stream->passed.text, text);
    hold(stream, (struct held_part){.part = {.kind = kind, .call = call}}, begin);
}

static void hold_scores(struct stream *stream, const struct json *scores)
{
    for (size_t i = 0; stream->request->asked.scores > 0 && json_kind(json_at(scores, i)) == JSON_OBJECT; i++) {
        const size_t begin = stream->passed.text.length;
        json_write_value(&stream->passed.text, json_at(scores, i));
        hold(stream, (struct held_part){.is_score = true}, begin);
    }
}

/* A parser may hold text back, and send its scores at once. Scores that came without text belong to the hidden thought that follows. */
static void drop_loose_scores(struct stream *stream)
{
    struct stream_passed *passed = &stream->passed;
    while (passed->held.count > passed->delivered && passed->held.items[passed->held.count - 1].is_score) {
        passed->held.count--;
    }
    if (passed->held.count == passed->delivered) {
        logprobs_drop(&stream->logprobs);
    }
}

static void note_stop(struct stream *stream, const struct json *matched)
{
    const struct openai_request *asked = &stream->request->asked;
    for (size_t i = 0; i < asked->stop_count; i++) {
        if (bytes_equal(asked->stop[i], json_string(matched))) {
            stream->passed.stop = asked->stop[i];
        }
    }
}

static void note_point(struct stream_passed *passed, const struct json *choice)
{
    const size_t had = passed->point.tokens;
    resume_point_note(&passed->point, choice);
    if (json_get(choice, RESUME_POINT_KEPT) != NULL) {
        const size_t dropped = passed->point.is_thought ? had - passed->point.tokens : 0;
        passed->earlier_thoughts = passed->point_thoughts - MIN_OF(dropped, passed->point_thoughts);
    }
}

static void note_count(struct stream *stream, const struct json *count)
{
    uint64_t numbers[4];
    for (size_t i = 0; count != NULL && i < COUNT_OF(numbers); i++) {
        numbers[i] = (uint64_t)json_integer(json_at(count, i), 0);
    }
    if (count != NULL) {
        purchase_note_count(stream, (struct provider_count){numbers[0], numbers[1], numbers[2], numbers[3]});
    }
}

static void update_abilities(struct stream *stream)
{
    const struct passed_body *body = stream_body(stream);
    const struct resume_point *point = &stream->passed.point;
    stream->abilities &= STREAM_RESTART;
    stream->abilities |= body->may_resume && resume_point_exists(point) ? STREAM_RESUME : 0U;
    stream->abilities |= body->may_pause && resume_point_is_safe(point) ? STREAM_PAUSE : 0U;
    stream->features = PROTO_FEATURE_PASSES | (stream_can(stream, STREAM_RESUME) ? PROTO_FEATURE_RESUMES : 0U);
    stream->failover.may_be_silent = true;
}

/* `why` is the normaliser's verdict. */
static void judge(struct router *router, struct stream *stream, const char *why)
{
    if (why != NULL || stream->passed.text.overflow) {
        reject(router, stream, bytes_of_text(why != NULL ? why : "it is too long"));
    }
}

static void take_choices(struct router *router, struct stream *stream, const struct json *choices, size_t tokens)
{
    const char *why = NULL;
    bool thinks = false;
    for (size_t i = 0; why == NULL && json_at(choices, i) != NULL; i++) {
        const struct json *choice = json_at(choices, i);
        const struct json *delta = json_get(choice, "delta");
        const bool has_thoughts = deltas_thoughts(delta).length > 0;
        note_count(stream, json_get(choice, PASSED_COUNT));
        stream->passed.is_filtered |= json_is_string(json_get(choice, "finish_reason"), "content_filter");
        thinks |= has_thoughts;
        stream->passed.ends_in_calls |= json_is_string(json_get(choice, "finish_reason"), "tool_calls");
        if (has_thoughts && stream->request->answer.hides_thoughts) {
            drop_loose_scores(stream);
        } else {
            hold_scores(stream, json_get(json_get(choice, "logprobs"), "content"));
        }
        note_point(&stream->passed, choice);
        note_stop(stream, json_get(choice, "stop_reason"));
        note_stop(stream, json_get(choice, "matched_stop"));
        why = deltas_add(&stream->passed.deltas, delta, &(struct deltas_sink){stream, hold_part});
    }
    stream->reasoning_tokens += thinks ? tokens : 0; /* for a server that doesn't count them */
    judge(router, stream, why);
}

/* False: it is malformed. */
static bool take_result(struct router *router, struct stream *stream, const struct json *answer)
{
    struct request *request = stream->request;
    const enum passed_task task = request->asked.passed.task;
    size_t *length = &request->sizes.vector_length;
    if (!passed_results_read(task, answer, &stream->vector, &stream->vector_length, &stream->details) ||
        (*length > 0 && *length != stream->vector_length)) {
        return false;
    }
    *length = stream->vector_length;
    if (task == PASSED_EMBEDDINGS && request->asked.dimensions > *length) {
        struct openai_error error;
        openai_fail(&error, 400, "invalid_value", "dimensions", "Invalid 'dimensions': the model `%s` has at most %zu.",
                    request->model, *length);
        ends_refuse(router, request, &error);
    }
    return true;
}

/* The answer so far has exactly as many tokens as it has stand-ins. */
static void settle_output(struct stream *stream)
{
    struct stream_passed *passed = &stream->passed;
    const uint32_t made = (uint32_t)stream_new_tokens(stream);
    passed->counted_tokens = stream->money.made_max = made;
    passed->counted_bytes = passed->deltas.bytes;
    for (size_t end = passed->held.count; end > 0 && passed->held.items[end - 1].most > made; end--) {
        struct held_part *held = &passed->held.items[end - 1];
        held->most = made;
        held->made = MIN_OF(held->made, made); /* it may have gone back to its resume point */
    }
}

static void take_counts(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    settle_output(stream);
    if (tokens->reasoning_told > 0) {
        stream->reasoning_tokens =
            MIN_OF(stream->passed.earlier_thoughts + tokens->reasoning_told - 1, stream_new_tokens(stream));
    }
    if (stream->passed.point.tokens == stream->passed.point.ids.count) {
        stream->passed.point_thoughts = stream->reasoning_tokens;
    }
    usage_passed_input(router, stream, tokens->input_tokens);
}

/* Adds the piece's stand-ins and holds its parts. False: it is malformed. */
static bool read_piece(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    const size_t had = stream->ids.count;
    const size_t had_bytes = stream->passed.text.length;
    struct json *piece;
    if (tokens->position <= stream->prompt_tokens ||
        tokens->position > (uint64_t)stream->prompt_tokens + stream->max_tokens ||
        json_parse(tokens->piece, &piece, &(struct error){0}) != STATUS_OK) {
        return false;
    }
    while (stream->ids.count < tokens->position) { /* stream_fit has kept max_tokens within the array's maximum */
        CHECK(ids_push(&stream->ids, (uint32_t)stream->ids.count) == STATUS_OK);
    }
    bool is_sound = true;
    if (stream->request->asked.kind == OPENAI_CHAT) {
        take_choices(router, stream, piece, stream->ids.count - had);
    } else {
        purchase_note_count(stream, (struct provider_count){.input = tokens->input_tokens});
        is_sound = had == stream->prompt_tokens && take_result(router, stream, piece);
    }
    const struct buf *text = &stream->passed.text;
    for (size_t i = had; text->length > had_bytes && i < stream->ids.count; i++) { /* so that a loop shows in the ids */
        stream->ids.data[i] = (uint16_t)hash_xx64(text->data + had_bytes, text->length - had_bytes, i - had);
    }
    json_free(piece);
    return is_sound;
}

static void take(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    const size_t had = stream->ids.count;
    if (!read_piece(router, stream, tokens)) {
        stream_cancel(stream, router->actions);
        answers_fault(router, stream, BYTES_LITERAL("the server's answer is malformed"));
        return;
    }
    if (stream_is_over(stream)) {
        return;
    }
    update_abilities(stream);
    stream->money.made_max = made_max(stream);
    if (tokens->input_tokens > 0) {
        take_counts(router, stream, tokens);
    }
    answers_take_cached(stream, tokens, had);
    if (stream->request->asked.kind == OPENAI_CHAT) {
        metric_add(router->metrics.tokens, stream->request->is_internal ? 0 : (double)(stream->ids.count - had));
        counts_ids(router, stream, stream->ids.count - had);
    }
    answers_note_progress(router, stream);
    deliver(router, stream);
}

/* Returns whether any text is left in the part. */
static bool trim_part(const struct buf *all, struct held_part *held, struct bytes (*trim)(struct bytes, const char *))
{
    if (held->is_score || held->part.kind != PART_CONTENT) {
        return false;
    }
    const struct bytes text = trim(bytes_of(all->data + held->part.begin, held->part.length), BYTES_BLANKS);
    held->part.begin = (size_t)(text.data - all->data);
    held->part.length = text.length;
    return text.length > 0;
}

/* In a whole answer, servers take the white space around calls for a part of the calls' markup. */
static void trim_text(struct stream_passed *passed)
{
    for (size_t i = 0; i < passed->held.count && !trim_part(&passed->text, &passed->held.items[i], bytes_trim_start);) {
        i++;
    }
    for (size_t i = passed->held.count;
         i > 0 && !trim_part(&passed->text, &passed->held.items[i - 1], bytes_trim_end);) {
        i--;
    }
}

static void finish(struct router *router, struct stream *stream, const struct proto_finished *message)
{
    struct stream_passed *passed = &stream->passed;
    const bool is_at_limit = message->reason == PROTO_FINISH_LENGTH;
    const bool has_failed = message->reason == PROTO_FINISH_FAULT;
    const char *natural = passed->is_filtered ? "content_filter" : "stop";
    const char *reason = is_at_limit ? "length" : natural;
    const struct deltas_sink sink = {stream, hold_part};
    if (has_failed || (stream_new_tokens(stream) == 0 && stream->max_tokens > 0)) {
        answers_fault(router, stream,
                      has_failed ? message->detail : BYTES_LITERAL("the stream ended without an answer"));
        return;
    }
    judge(router, stream, deltas_end(&passed->deltas, is_at_limit || passed->stop.length > 0, &sink));
    if (stream_is_over(stream)) {
        return;
    }
    const bool has_calls = passed->deltas.told > 0;
    if (has_calls && !stream->request->asked.stream) {
        trim_text(passed);
    }
    passed->end = has_calls && passed->ends_in_calls && !is_at_limit ? "tool_calls" : reason;
    settle_output(stream); /* no count can come any more, so the lower bound stands */
    deliver(router, stream);
}

/* ---- to the client */

static void release(struct router *router, struct stream *stream)
{
    struct stream_passed *passed = &stream->passed;
    for (; passed->delivered < passed->held.count; passed->delivered++) {
        const struct held_part *held = &passed->held.items[passed->delivered];
        const struct bytes text = bytes_of(passed->text.data + held->part.begin, held->part.length);
        if (!money_covers(stream, held->most)) {
            return;
        }
        usage_output(router, stream, held->made);
        stream->abilities &= ~(unsigned)STREAM_RESTART;
        if (held->is_score) {
            buf_append_text(&stream->logprobs.tokens, stream->logprobs.count++ > 0 ? "," : "");
            buf_append_bytes(&stream->logprobs.tokens, text);
        } else if (text.length > 0) {
            parts_put(&stream->parts, held->part.kind, held->part.call, text);
        }
    }
    passed->held.count = passed->delivered = 0;
    buf_clear(&passed->text);
}

/* Delivers what it may, and ends the stream if that was all. */
static void deliver(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    const char *end = stream->passed.end;
    const struct passed_body *body = stream_body(stream);
    money_follow(router, stream);
    if (end != NULL && !stream->money.is_lacking && !request->is_full) {
        release(router, stream);
        ends_finish(router, stream, end, stream_new_tokens(stream));
        return;
    }
    if (request->asked.stream && !request->is_full &&
        (body->is_counted || money_cover_margin(router, request, body->margin_tokens))) {
        release(router, stream);
    }
    if (stream->parts.count > 0) {
        ends_write(router, stream);
    }
    if (end != NULL && stream->state != STREAM_PARKED) {
        stream_leave_replica(stream);
        list_remove(&stream->queue.node);
        fleet_release(&router->fleet, stream_model(stream), stream);
        stream_move(stream, STREAM_PARKED, router->now_us);
    }
}

/* Before its first piece it loses nothing by leaving its replica. */
static void flow(struct router *router, struct stream *stream)
{
    const bool would_lose =
        stream_new_tokens(stream) > 0 || stream->passed.end != NULL || stream->purchase.phase == PURCHASE_CALLED;
    (would_lose ? deliver : router_tokens_path.flow)(router, stream);
}

/* Its client pays for what was held, too. */
static void abandon(struct router *router, struct stream *stream)
{
    if (stream->request->asked.kind == OPENAI_CHAT && money_covers(stream, 0)) {
        usage_output(router, stream, money_bound(stream, stream_new_tokens(stream)));
    }
}

/* It ends with what is covered, or with `error` if even its prompt is not. */
static void cut(struct router *router, struct stream *stream, const struct openai_error *error)
{
    const bool has_own_end = stream->request->asked.passed.relayed_as.length > 0;
    if (!money_covers(stream, 0) || stream_new_tokens(stream) == 0 || has_own_end) {
        ends_refuse(router, stream->request, error);
        return;
    }
    stream_cancel(stream, router->actions);
    release(router, stream);
    stream->passed.stop = (struct bytes){0};
    const uint64_t made = stream->passed.counted_tokens > 0 ? stream_new_tokens(stream) : stream->usage.output_counted;
    stream->reasoning_tokens = money_bound(stream, MIN_OF(stream->reasoning_tokens, made));
    ends_finish(router, stream, "length", made);
}

static bool enter(struct router *router, struct stream *stream)
{
    if (stream_new_tokens(stream) == 0) {
        return true;
    }
    const enum failover_step step = failover_decide(stream->abilities, FAILOVER_SENT_AWAY, 0);
    stream->failover.timed_ids = 0;
    if (step == FAILOVER_RESTARTS) {
        stream->failover.reached_ids = MAX_OF(stream->failover.reached_ids, stream->ids.count);
        begin_answer(stream);
        stream->request->until_us = 0; /* its first token has come in time */
        stream->request->has_wait_limit = false;
        return true;
    }
    if (step == FAILOVER_RESUMES) { /* tokens after the point will be made again, and are not paid for */
        const size_t kept = MAX_OF(stream->passed.point.tokens, stream->usage.output_counted);
        stream->ids.count = MIN_OF(stream->ids.count, stream->prompt_tokens + kept);
        settle_output(stream);
        return true;
    }
    moves_give_up(router, stream, FAILOVER_SENT_AWAY, (struct bytes){0});
    return false;
}

const struct request_path router_passed_path = {
    .settle = settle,
    .fit = fit,
    .enter = enter,
    .submit = send_body,
    .take = take,
    .finish = finish,
    .refused = refused,
    .flow = flow,
    .cut = cut,
    .abandon = abandon,
};

/* ---- probes */

/* `bits` has the last bytes, and is equal for all answers that have differing ones. */
static void note_text(struct checkup_answer *answer, struct bytes text)
{
    for (size_t at = 0; at < text.length; at++) {
        const bool repeats = answer->bits == 0 || (uint8_t)answer->bits == text.data[at];
        answer->bits = repeats && answer->bits != UINT64_MAX ? answer->bits << 8 | text.data[at] : UINT64_MAX;
        const bool loops = answer->bits != UINT64_MAX && answer->bits > UINT32_MAX;
        for (uint32_t i = 0; i < CHECKUP_TOKENS; i++) {
            answer->ids[i] = loops ? 1 : 2 + i;
        }
    }
}

void passed_note_probe(struct checkup_answer *answer, struct bytes piece)
{
    struct json *choices;
    if (json_parse(piece, &choices, &(struct error){0}) != STATUS_OK) {
        return;
    }
    if (json_kind(choices) != JSON_ARRAY) { /* of another task, any answer will do */
        note_text(answer, BYTES_LITERAL("{}"));
    }
    for (size_t i = 0; json_at(choices, i) != NULL; i++) {
        const struct json *delta = json_get(json_at(choices, i), "delta");
        note_text(answer, deltas_thoughts(delta));
        note_text(answer, json_string(json_get(delta, "content")));
    }
    json_free(choices);
}
