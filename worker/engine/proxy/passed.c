/* worker/engine/proxy/passed.c: see passed.h. */
#include "worker/engine/proxy/passed.h"

#include <math.h>
#include <string.h>

#include "base/format.h"
#include "base/hash.h"
#include "base/json/writer.h"
#include "proto/settings.h"
#include "worker/engine/proxy/images.h"
#include "worker/kinds/parts.h"

enum { TOKENS_MAX = 1 << 24, EMPTY_EVENTS_MAX = 4096, SILENCE_BYTES = 3200 };

#define FORM_FIELD(name) "\r\nContent-Disposition: form-data; name=\"" name "\"\r\n\r\n"

static struct bytes first_line(struct bytes body)
{
    const uint8_t *end = memchr(body.data, '\n', body.length);
    return bytes_trim_end(bytes_of(body.data, end != NULL ? (size_t)(end - body.data) : body.length), "\r");
}

enum status passed_check(const struct target *target, const struct engine_request *request, struct error *error)
{
    const struct batch_request *stream = &request->stream;
    if (stream->prompt_tokens == 0 || stream->ids_count != stream->prompt_tokens || stream->max_tokens == 0 ||
        stream->max_tokens > TOKENS_MAX) {
        return error_set(error, STATUS_INVALID, "a passed stream needs a prompt and max_tokens, and can't be resumed");
    }
    for (const char *const *option = target->kind->unpassed; request->images != NULL && *option != NULL; option++) {
        if (bytes_contains(first_line(buf_bytes(&request->images->pieces)), *option)) {
            return error_set(error, STATUS_UNSUPPORTED, "this use of '%.*s' can't be passed to the engine %s",
                             (int)strcspn(*option + 1, "\""), *option + 1, target->kind->name);
        }
    }
    return STATUS_OK;
}

/* ---- the call ---- */

/* A tenth of a second, as a WAV file of 16 kHz. */
static void write_silence(struct buf *body)
{
    static const uint8_t samples[SILENCE_BYTES];
    buf_append_text(body, "--shoal" FORM_FIELD("language") "en\r\n--shoal" FORM_FIELD("max_completion_tokens") "4\r\n");
    buf_append_text(body, "--shoal" FORM_FIELD("file\"; filename=\"silence.wav"));
    buf_append_bytes(
        body,
        BYTES_LITERAL("RIFF\xa4\x0c\0\0WAVEfmt \x10\0\0\0\1\0\1\0\x80\x3e\0\0\0\x7d\0\0\2\0\x10\0data\x80\x0c\0\0"));
    buf_append(body, samples, sizeof(samples));
    buf_append_text(body, "\r\n--shoal--\r\n");
}

static void write_own(const struct proxy_stream *stream, struct buf *body)
{
    static const char *const members[PASSED_TASKS] = {
        [PASSED_EMBEDDINGS] = "{\"input\":\"Fish swim.\"}",
        [PASSED_RERANK] = "{\"query\":\"Who swims?\",\"documents\":[\"Fish swim.\"]}",
        [PASSED_SCORE] = "{\"queries\":\"Who swims?\",\"documents\":[\"Fish swim.\"]}",
        [PASSED_CLASSIFY] = "{\"input\":\"Fish swim.\"}",
    };
    if (stream->target->task == PASSED_TRANSCRIPTION) {
        write_silence(body);
    } else if (stream->target->task == PASSED_CHAT) {
        buf_printf(
            body,
            "{\"temperature\":0,\"max_tokens\":%u,\"messages\":[{\"role\":\"user\",\"content\":\"a b c d e f g\"}]}",
            stream->request.stream.max_tokens);
    } else {
        buf_append_text(body, members[stream->target->task]);
    }
}

/* shoal's members come first, and then those of `given`. */
static void write_object(const struct target *target, const struct kind_request *asked, struct bytes given,
                         struct buf *body)
{
    struct json_writer json = parts_begin(body);
    parts_write_text(&json, "model", bytes_of_text(asked->model));
    json_add_text(&json, "cache_salt", asked->cache_salt);
    if (target->task == PASSED_CHAT) {
        json_add_bool(&json, "stream", true);
        target->kind->write_passed(asked, &json);
    }
    buf_append_u8(body, ',');
    buf_append(body, given.data + 1, given.length - 1);
}

static void write_form(const char *model, struct bytes given, struct buf *body)
{
    if (model[0] != '\0') {
        buf_append_bytes(body, first_line(given));
        buf_printf(body, FORM_FIELD("model") "%s\r\n", model);
    }
    buf_append_bytes(body, given);
}

void passed_call(struct proxy_stream *stream, const char *cache_salt, struct buf *body)
{
    const struct target *target = stream->target;
    const struct engine_request *request = &stream->request;
    const char *model = target->served_name[0] != '\0' ? target->served_name : target->facts.model;
    const struct kind_request asked = {
        .model = request->adapter_path != NULL ? stream->adapter : model,
        .adapter = request->adapter_path != NULL ? stream->adapter : NULL,
        .seed = hash_xx64(&request->sampling.choice, sizeof(request->sampling.choice), request->sampling.seed),
        .has_seed = !request->is_unseeded,
        .repetition = request->rules.repetition != 0 ? request->rules.repetition : 1,
        .priority = request->stream.priority,
        .cache_salt = cache_salt,
        .shares_cache = target->shares_cache,
    };
    struct buf own;
    CHECK(proxy_stream_made(stream) == 0);
    buf_init(&own, PASSED_BODY_BYTES_MAX);
    if (request->images == NULL) {
        write_own(stream, &own);
    }
    const struct bytes given = buf_bytes(request->images != NULL ? &request->images->pieces : &own);
    if (target->task == PASSED_TRANSCRIPTION) {
        write_form(asked.model, given, body);
    } else {
        write_object(target, &asked, given, body);
    }
    buf_free(&own);
    buf_free(&stream->uncounted);
    buf_init(&stream->uncounted, PASSED_PIECE_BYTES_MAX);
    stream->end = KIND_GOES_ON;
    stream->calls++;
    stream->call = (struct proxy_call){.from = request->stream.ids_count, .max_tokens = request->stream.max_tokens};
}

const char *passed_content_type(struct bytes body, char *out, size_t out_size)
{
    if (!bytes_starts_with(body, BYTES_LITERAL("--"))) {
        return NULL;
    }
    (void)format_into(out, out_size, "multipart/form-data; boundary=%.*s", (int)first_line(body).length - 2,
                      (const char *)body.data + 2);
    return out;
}

/* ---- the answer ---- */

struct counts {
    uint32_t input, output; /* no input: there is no count */
    const struct json *cached;
};

/* llama-server has `usage` only at the end. vLLM tells the length of audio in another place for each format. */
static struct counts counts_of(enum passed_task task, const struct json *answer)
{
    const struct json *usage = json_get(answer, "usage");
    const struct json *timings = json_get(answer, "timings");
    if (task == PASSED_TRANSCRIPTION) {
        const double seconds =
            ceil(json_number(json_get(usage, "seconds"), json_number(json_get(answer, "duration"), -1)));
        return (struct counts){
            .input = seconds >= 0 ? (uint32_t)fmin(ceil(fmax(seconds, 1) * PASSED_MINUTE_TOKENS / 60), TOKENS_MAX) : 0};
    }
    if (json_count(usage) == 0) {
        const struct json *cached = json_get(timings, "cache_n");
        return (struct counts){parts_read_count(cached) + parts_read_count(json_get(timings, "prompt_n")),
                               parts_read_count(json_get(timings, "predicted_n")), cached};
    }
    return (struct counts){parts_read_count(json_get(usage, "prompt_tokens")),
                           parts_read_count(json_get(usage, "completion_tokens")),
                           json_get(json_get(usage, "prompt_tokens_details"), "cached_tokens")};
}

static enum proxy_next corrupt(struct error *error, const char *what)
{
    (void)error_set(error, STATUS_CORRUPT, "%s", what);
    return PROXY_FAILED;
}

/* Hands on what was uncounted. vLLM's first event counts no token, although it comes with the first one. */
static enum proxy_next add_piece(struct proxy_stream *stream, struct counts counts, struct error *error)
{
    struct batch_request *known = &stream->request.stream;
    const uint32_t had = proxy_stream_made(stream);
    const uint32_t made = MAX_OF(MAX_OF(counts.output, had), 1U);
    if (counts.input == 0 || counts.input > TOKENS_MAX) {
        return corrupt(error, "its answer has no valid count of its input");
    }
    stream->call.empty_events = made > had ? 0 : stream->call.empty_events + 1;
    if (stream->uncounted.overflow || stream->call.empty_events > EMPTY_EVENTS_MAX) {
        return corrupt(error, "it sends too much for the tokens that it counts");
    }
    if (json_is_integer(counts.cached)) {
        stream->was_told_cached = true;
        stream->cached_tokens = MIN_OF(parts_read_count(counts.cached), counts.input);
    }
    stream->image_tokens = counts.input - MIN_OF(known->prompt_tokens, counts.input);
    for (; known->ids_count < known->prompt_tokens + made; known->ids_count++) {
        stream->ids[known->ids_count] = known->ids_count;
    }
    struct proxy_result *result = proxy_stream_add(stream, BATCH_TOKEN);
    result->event.position = known->ids_count;
    result->event.is_cached_guess = !stream->was_told_cached && stream->target->task == PASSED_CHAT;
    result->computed_tokens = had > 0 ? made - had : counts.input - stream->cached_tokens + made - 1;
    result->piece = (struct proxy_piece){stream->uncounted, made - had, counts.input};
    buf_init(&stream->uncounted, PASSED_PIECE_BYTES_MAX);
    return PROXY_READ;
}

static enum proxy_next finish(struct proxy_stream *stream, enum kind_end end)
{
    (void)proxy_stream_finish(stream, end == KIND_LENGTH ? BATCH_FINISH_LENGTH : BATCH_FINISH_STOP);
    return PROXY_DONE;
}

/* After the choice that has a reason comes an event that has only the usage. */
static enum proxy_next hear_chat(struct proxy_stream *stream, const struct json *event, struct error *error)
{
    const struct json *choice = json_at(json_get(event, "choices"), 0);
    const struct json *reason = json_get(choice, "finish_reason");
    const struct counts counts = counts_of(PASSED_CHAT, event);
    if (json_is_string(reason, "tool_calls")) {
        stream->end = KIND_STOPPED;
    } else if (json_kind(reason) != JSON_NULL && parts_read_end(reason, &stream->end, error) != STATUS_OK) {
        return PROXY_FAILED;
    }
    if (counts.output >
        stream->call.max_tokens) { /* it was given no limit, since that might not have fitted its context */
        buf_clear(&stream->uncounted);
        buf_append_text(&stream->uncounted, "[]");
        return add_piece(stream, (struct counts){counts.input, 0, counts.cached}, error) == PROXY_READ
                   ? finish(stream, KIND_LENGTH)
                   : PROXY_FAILED;
    }
    buf_append_u8(&stream->uncounted, stream->uncounted.length > 0 ? ',' : '[');
    if (choice != NULL) {
        json_write_value(&stream->uncounted, choice);
    } else {
        buf_append_text(&stream->uncounted, "{}");
    }
    if (counts.input == 0 && !stream->uncounted.overflow) {
        return PROXY_READ;
    }
    buf_append_u8(&stream->uncounted, ']');
    stream->call.is_finished = choice == NULL && stream->end != KIND_GOES_ON;
    const enum proxy_next next = add_piece(stream, counts, error);
    return next == PROXY_READ && stream->call.is_finished ? finish(stream, stream->end) : next;
}

enum proxy_next passed_hear(struct proxy_stream *stream, const struct json *value, struct error *error)
{
    if (stream->target->task == PASSED_CHAT) {
        return hear_chat(stream, value, error);
    }
    stream->call.is_finished = true;
    json_write_value(&stream->uncounted, value);
    const struct counts counts = {.input = counts_of(stream->target->task, value).input};
    return add_piece(stream, counts, error) == PROXY_READ ? finish(stream, KIND_STOPPED) : PROXY_FAILED;
}

/* ---- gists ---- */

static void add_to_gist(struct passed_gist *gist, const struct json *value, bool counts)
{
    static const char telling[] = "content|reasoning|text|embedding|relevance_score|score|probs";
    const size_t used = strlen(gist->text);
    struct bytes key;
    const struct json *member;
    if (counts && json_is_number(value) && gist->numbers_count < COUNT_OF(gist->numbers)) {
        gist->numbers[gist->numbers_count++] = json_number(value, 0);
    }
    if (counts && json_text(value) != NULL) {
        (void)format_into(gist->text + used, sizeof(gist->text) - used, "%s", json_text(value));
    }
    for (size_t i = 0; json_kind(value) == JSON_ARRAY && i < json_count(value); i++) {
        add_to_gist(gist, json_at(value, i), counts);
    }
    for (void *at = NULL; json_next(value, &at, &key, &member);) {
        add_to_gist(gist, member, setting_word_position(telling, key) >= 0);
    }
}

void passed_gist_add(struct passed_gist *gist, struct bytes piece)
{
    struct json *value;
    if (json_parse(piece, &value, &(struct error){0}) == STATUS_OK) {
        add_to_gist(gist, value, false);
        json_free(value);
    }
}

bool passed_gists_agree(const struct passed_gist *one, const struct passed_gist *other)
{
    double distance = 0;
    double length = 0;
    for (size_t i = 0; i < COUNT_OF(one->numbers); i++) {
        const double difference = one->numbers[i] - other->numbers[i];
        distance += difference * difference;
        length += one->numbers[i] * one->numbers[i];
    }
    return strcmp(one->text, other->text) == 0 && sqrt(distance) <= sqrt(length) / 10;
}
