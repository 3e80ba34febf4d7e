/* router_passed: see router_passed.h. */
#include "router/streams/router_passed.h"

#include "base/hash.h"
#include "router/admission/router_money.h"
#include "router/admission/router_usage.h"
#include "router/openai/answer/openai_tasks.h"
#include "router/streams/router_ends.h"

/* ---- from the server */

/* Holds what `text` has got since `begin`. */
static void hold(struct stream *stream, struct held_part held, size_t begin)
{
    held.part.begin = begin;
    held.part.length = stream->passed.text.length - begin;
    held.made = (uint32_t)stream_new_tokens(stream);
    if (held.part.length > 0) {
        *ARRAY_PUSH(&stream->passed.held) = held;
    }
}

static void hold_text(struct stream *stream, enum part_kind kind, size_t call, const struct json *text)
{
    const size_t begin = stream->passed.text.length;
    buf_append_bytes(&stream->passed.text, json_string(text));
    hold(stream, (struct held_part){.part = {.kind = kind, .call = call}}, begin);
}

/* Dialects write one call after the other. Some parsers repeat a call's name with each of its deltas. */
static bool take_call(struct stream *stream, const struct json *call)
{
    struct stream_passed *passed = &stream->passed;
    const struct json *function = json_get(call, "function");
    const int64_t index = json_integer(json_get(call, "index"), 0);
    const bool is_next = passed->calls == 0 || index != passed->call_index;
    if (is_next && json_string(json_get(function, "name")).length == 0) {
        return json_string(json_get(function, "arguments")).length == 0;
    }
    if (is_next) {
        passed->call_index = index;
        openai_keep_call_id(&stream->request->answer, stream->choice, passed->calls, json_get(call, "id"));
        hold_text(stream, PART_CALL, passed->calls++, json_get(function, "name"));
    }
    hold_text(stream, PART_ARGUMENTS, passed->calls - 1, json_get(function, "arguments"));
    return true;
}

static const struct json *either(const struct json *object, const char *name, const char *other_name)
{
    return json_get(object, json_kind(json_get(object, name)) != JSON_NULL ? name : other_name);
}

/* As on the token path, thoughts have no log-probabilities. */
static bool take_choice(struct stream *stream, const struct json *choice, bool *thinks)
{
    const struct openai_request *asked = &stream->request->asked;
    const struct json *delta = json_get(choice, "delta");
    const struct json *thoughts = either(delta, "reasoning", "reasoning_content");
    const struct json *scores = json_get(json_get(choice, "logprobs"), "content");
    const struct json *calls = json_get(delta, "tool_calls");
    *thinks |= json_string(thoughts).length > 0;
    for (size_t i = 0; asked->scores > 0 && !*thinks && json_kind(json_at(scores, i)) == JSON_OBJECT; i++) {
        const size_t begin = stream->passed.text.length;
        json_write_value(&stream->passed.text, json_at(scores, i));
        hold(stream, (struct held_part){.is_score = true}, begin);
    }
    hold_text(stream, PART_REASONING, 0, thoughts);
    hold_text(stream, PART_CONTENT, 0, json_get(delta, "content"));
    for (size_t i = 0; i < asked->stop_count; i++) {
        if (bytes_equal(asked->stop[i], json_string(either(choice, "stop_reason", "matched_stop")))) {
            stream->passed.stop = asked->stop[i];
        }
    }
    bool is_sound = true;
    for (size_t i = 0; i < json_count(calls) && is_sound; i++) {
        is_sound = take_call(stream, json_at(calls, i));
    }
    return is_sound && !stream->passed.text.overflow;
}

static bool take_choices(struct stream *stream, const struct json *choices, size_t tokens)
{
    bool is_sound = true;
    bool thinks = false;
    for (size_t i = 0; i < json_count(choices) && is_sound; i++) {
        is_sound = take_choice(stream, json_at(choices, i), &thinks);
    }
    stream->reasoning_tokens += thinks ? tokens : 0;
    return is_sound;
}

static bool take_whole(struct stream *stream, const struct json *answer)
{
    struct request *request = stream->request;
    if (stream->vector != NULL) {
        return false;
    }
    stream->vector = openai_tasks_read(request->asked.passed.task, answer, &stream->vector_length);
    stream->passed.answer = request->asked.passed.only != PASSED_NONE ? json_share(answer) : NULL;
    if (stream->vector != NULL && request->passed.vector_length == 0) {
        request->passed.vector_length = stream->vector_length;
    }
    return stream->vector != NULL && stream->vector_length == request->passed.vector_length;
}

bool passed_take(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens)
{
    const size_t had = stream->ids.count;
    const size_t had_bytes = stream->passed.text.length;
    struct json *piece;
    if (tokens->input_tokens == 0 || tokens->position <= stream->prompt_tokens ||
        tokens->position > (uint64_t)stream->prompt_tokens + stream->max_tokens ||
        json_parse(tokens->piece, &piece, &(struct error){0}) != STATUS_OK) {
        return false;
    }
    while (stream->ids.count < tokens->position) {
        CHECK(ids_push(&stream->ids, (uint32_t)stream->ids.count) == STATUS_OK);
    }
    const bool is_sound = stream->request->asked.kind == OPENAI_CHAT
                              ? take_choices(stream, piece, stream->ids.count - had)
                              : take_whole(stream, piece);
    const struct buf *text = &stream->passed.text;
    for (size_t i = had; text->length > had_bytes && i < stream->ids.count; i++) { /* so that a loop shows in the ids */
        stream->ids.data[i] = (uint16_t)hash_xx64(text->data + had_bytes, text->length - had_bytes, i - had);
    }
    json_free(piece);
    usage_passed_input(router, stream, tokens->input_tokens);
    return is_sound;
}

/* ---- to the client */

static void release(struct router *router, struct stream *stream)
{
    struct stream_passed *passed = &stream->passed;
    for (; passed->delivered < passed->held.count; passed->delivered++) {
        const struct held_part *held = &passed->held.items[passed->delivered];
        const struct bytes text = bytes_of(passed->text.data + held->part.begin, held->part.length);
        if (!money_covers(stream, held->made)) {
            return;
        }
        usage_passed_output(router, stream, held->made);
        passed->has_delivered = true;
        if (held->is_score) {
            buf_append_text(&stream->logprobs.tokens, stream->logprobs.count++ > 0 ? "," : "");
            buf_append_bytes(&stream->logprobs.tokens, text);
        } else {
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
    if (request->asked.stream && !request->is_full) {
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
    stream->reasoning_tokens = money_bound(stream, stream->reasoning_tokens);
    ends_finish(router, stream, "length", stream_new_tokens(stream));
}

bool passed_begin_again(struct router *router, struct stream *stream)
{
    struct openai_error error;
    if (!stream->passed.has_delivered) {
        stream_forget_answer(stream);
        stream->request->until_us = 0; /* its first token has come in time */
        stream->request->has_wait_limit = false;
        return true;
    }
    openai_unavailable(&error, ROUTER_RETRY_AFTER_S,
                       "The replica was lost in the middle of the response, and a model that is served with --pass "
                       "can't resume one. Send the request again.");
    error.code = "stream_interrupted";
    ends_fail(router, stream, &error);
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
        note_text(answer, json_string(either(delta, "reasoning", "reasoning_content")));
        note_text(answer, json_string(json_get(delta, "content")));
    }
    json_free(choices);
}
