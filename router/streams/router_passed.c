/* router_passed: see router_passed.h. */
#include "router/streams/router_passed.h"

#include <string.h>

#include "base/hash.h"
#include "router/admission/router_money.h"
#include "router/admission/router_usage.h"
#include "router/openai/answer/openai_tasks.h"
#include "router/streams/router_ends.h"

/* ---- failures */

static int quoted_length(struct bytes why)
{
    return (int)MIN_OF(why.length, 240U);
}

void passed_reject(struct router *router, struct stream *stream, struct bytes why)
{
    struct openai_error error;
    openai_fail(&error, 500, "unsupported_answer", NULL, "The server's answer can't be passed on: %.*s.",
                quoted_length(why), why.length > 0 ? (const char *)why.data : "");
    ends_refuse(router, stream->request, &error);
}

static void interrupt(struct router *router, struct stream *stream, struct bytes why)
{
    struct openai_error error;
    openai_unavailable(
        &error, ROUTER_RETRY_AFTER_S,
        "The response was interrupted, and a model that is served with --pass can't resume this one. Send the "
        "request again. The cause: %.*s",
        quoted_length(why), why.length > 0 ? (const char *)why.data : "");
    error.code = "stream_interrupted";
    ends_fail(router, stream, &error);
}

/* ---- from the server */

/* Holds what `text` has got since `begin`. */
static void hold(struct stream *stream, struct held_part held, size_t begin)
{
    held.part.begin = begin;
    held.part.length = stream->passed.text.length - begin;
    held.made = (uint32_t)stream_new_tokens(stream);
    held.most = (uint32_t)stream_new_tokens_max(stream);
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

static void update_abilities(struct stream *stream)
{
    const struct passed_body *body = stream_body(stream);
    const struct resume_point *point = &stream->passed.point;
    stream->abilities &= STREAM_RESTART;
    stream->abilities |= body->may_resume && resume_point_exists(point) ? STREAM_RESUME : 0U;
    stream->abilities |= body->may_pause && resume_point_is_safe(point) ? STREAM_PAUSE : 0U;
}

/* `why` is the normaliser's verdict. */
static enum passed_took judge(struct router *router, struct stream *stream, const char *why)
{
    if (why == NULL && !stream->passed.text.overflow) {
        return PASSED_TOOK;
    }
    passed_reject(router, stream, bytes_of_text(why != NULL ? why : "it is too long"));
    return PASSED_ENDED;
}

static enum passed_took take_choices(struct router *router, struct stream *stream, const struct json *choices,
                                     size_t tokens)
{
    const char *why = NULL;
    bool thinks = false;
    for (size_t i = 0; why == NULL && json_at(choices, i) != NULL; i++) {
        const struct json *choice = json_at(choices, i);
        const struct json *delta = json_get(choice, "delta");
        const bool has_thoughts = deltas_thoughts(delta).length > 0;
        thinks |= has_thoughts;
        stream->passed.ends_in_calls |= json_is_string(json_get(choice, "finish_reason"), "tool_calls");
        if (!has_thoughts || !stream->request->answer.hides_thoughts) {
            hold_scores(stream, json_get(json_get(choice, "logprobs"), "content"));
        }
        note_point(&stream->passed, choice);
        note_stop(stream, json_get(choice, "stop_reason"));
        note_stop(stream, json_get(choice, "matched_stop"));
        why = deltas_add(&stream->passed.deltas, delta, &(struct deltas_sink){stream, hold_part});
    }
    stream->reasoning_tokens += thinks ? tokens : 0; /* for a server that doesn't count them */
    return judge(router, stream, why);
}

static enum passed_took take_whole(struct router *router, struct stream *stream, const struct json *answer)
{
    struct request *request = stream->request;
    struct openai_error error;
    if (stream->vector != NULL) {
        return PASSED_MALFORMED;
    }
    stream->vector = openai_tasks_read(request->asked.passed.task, answer, &stream->vector_length);
    stream->passed.answer = request->asked.passed.only != PASSED_NONE ? json_share(answer) : NULL;
    if (stream->vector != NULL && request->passed.vector_length == 0) {
        request->passed.vector_length = stream->vector_length;
    }
    if (stream->vector == NULL || stream->vector_length != request->passed.vector_length) {
        return PASSED_MALFORMED;
    }
    if (request->asked.passed.task != PASSED_EMBEDDINGS || request->asked.dimensions <= stream->vector_length) {
        return PASSED_TOOK;
    }
    openai_fail(&error, 400, "invalid_value", "dimensions", "Invalid 'dimensions': the model `%s` has at most %zu.",
                request->model, stream->vector_length);
    ends_refuse(router, request, &error);
    return PASSED_ENDED;
}

/* The answer so far has exactly as many tokens as it has stand-ins. */
static void settle_output(struct stream *stream)
{
    struct stream_passed *passed = &stream->passed;
    const uint32_t made = (uint32_t)stream_new_tokens(stream);
    passed->counted_tokens = made;
    passed->counted_bytes = passed->deltas.bytes;
    for (size_t end = passed->held.count; end > 0 && passed->held.items[end - 1].most > made; end--) {
        passed->held.items[end - 1].most = made;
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

enum passed_took passed_take(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    const size_t had = stream->ids.count;
    const size_t had_bytes = stream->passed.text.length;
    struct json *piece;
    if (tokens->position <= stream->prompt_tokens ||
        tokens->position > (uint64_t)stream->prompt_tokens + stream->max_tokens ||
        json_parse(tokens->piece, &piece, &(struct error){0}) != STATUS_OK) {
        return PASSED_MALFORMED;
    }
    while (stream->ids.count < tokens->position) { /* stream_fit has kept max_tokens within the array's maximum */
        CHECK(ids_push(&stream->ids, (uint32_t)stream->ids.count) == STATUS_OK);
    }
    const enum passed_took took = stream->request->asked.kind == OPENAI_CHAT
                                      ? take_choices(router, stream, piece, stream->ids.count - had)
                                      : take_whole(router, stream, piece);
    const struct buf *text = &stream->passed.text;
    for (size_t i = had; text->length > had_bytes && i < stream->ids.count; i++) { /* so that a loop shows in the ids */
        stream->ids.data[i] = (uint16_t)hash_xx64(text->data + had_bytes, text->length - had_bytes, i - had);
    }
    json_free(piece);
    update_abilities(stream);
    if (took == PASSED_TOOK && tokens->input_tokens > 0) {
        take_counts(router, stream, tokens);
    }
    return took;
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

void passed_finish(struct router *router, struct stream *stream, const char *reason)
{
    struct stream_passed *passed = &stream->passed;
    const bool is_at_limit = strcmp(reason, "length") == 0;
    const struct deltas_sink sink = {stream, hold_part};
    if (judge(router, stream, deltas_end(&passed->deltas, is_at_limit || passed->stop.length > 0, &sink)) !=
        PASSED_TOOK) {
        return;
    }
    const bool has_calls = passed->deltas.told > 0;
    if (has_calls && !stream->request->asked.stream) {
        trim_text(passed);
    }
    passed->end = has_calls && passed->ends_in_calls && !is_at_limit ? "tool_calls" : reason;
    settle_output(stream); /* no count can come any more, so the lower bound stands */
    passed_deliver(router, stream);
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
        usage_passed_output(router, stream, held->made);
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

void passed_deliver(struct router *router, struct stream *stream)
{
    struct request *request = stream->request;
    const char *end = stream->passed.end;
    money_follow(router, stream);
    if (end != NULL && !stream->money.is_lacking && !request->is_full) {
        release(router, stream);
        ends_finish(router, stream, end, stream_new_tokens(stream));
        return;
    }
    if (request->asked.stream && !request->is_full && money_cover_uncounted(router, stream)) {
        release(router, stream);
    }
    if (stream->parts.count > 0) {
        ends_write(router, stream);
    }
    if (end != NULL && stream->state != STREAM_PARKED) {
        stream_leave_replica(stream);
        fleet_release(&router->fleet, stream_model(stream), stream);
        stream_move(stream, STREAM_PARKED, router->now_us);
        stream->since_us = router->now_us;
    }
}

void passed_cut(struct router *router, struct stream *stream, const struct openai_error *error)
{
    if (!money_covers(stream, 0)) {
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

/* Beginning again gives the undisturbed answer in any case, so it comes first. */
bool passed_go_on(struct router *router, struct stream *stream, struct bytes why)
{
    if (stream_can(stream, STREAM_RESTART)) {
        stream_forget_answer(stream);
        stream->request->until_us = 0; /* its first token has come in time */
        stream->request->has_wait_limit = false;
        return true;
    }
    if (stream_can(stream, STREAM_RESUME)) { /* tokens after the point will be made again, and are not paid for */
        const size_t kept = MAX_OF(stream->passed.point.tokens, stream->usage.output_counted);
        stream->ids.count = MIN_OF(stream->ids.count, stream->prompt_tokens + kept);
        stream->failover.timed_ids = 0;
        settle_output(stream);
        return true;
    }
    interrupt(router, stream, why);
    return false;
}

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
