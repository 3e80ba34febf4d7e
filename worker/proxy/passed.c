/* worker/proxy/passed.c: see passed.h. */
#include "worker/proxy/passed.h"

#include <math.h>
#include <string.h>

#include "base/format.h"
#include "base/json/writer.h"
#include "proto/settings.h"
#include "sched/prefix.h"
#include "worker/kinds/parts.h"
#include "worker/proxy/spelling.h"

enum { TOKENS_MAX = 1 << 24, EMPTY_EVENTS_MAX = 4096, SILENCE_BYTES = 3200 };

#define FORM_FIELD(name) "\r\nContent-Disposition: form-data; name=\"" name "\"\r\n\r\n"

static struct bytes first_line(struct bytes body)
{
    const uint8_t *end = memchr(body.data, '\n', body.length);
    return bytes_trim_end(bytes_of(body.data, end != NULL ? (size_t)(end - body.data) : body.length), "\r");
}

static enum status passed_check(const struct target *target, const struct engine_request *request,
                                const struct request_extras *extras, struct error *error)
{
    const struct batch_request *stream = &request->stream;
    const uint32_t made = stream->ids_count - stream->prompt_tokens;
    if (stream->prompt_tokens == 0 || made >= stream->max_tokens || stream->max_tokens > TOKENS_MAX) {
        return error_set(error, STATUS_INVALID, "a passed stream needs a prompt and max_tokens");
    }
    const struct resume_point *point = extras->body != NULL ? &extras->body->point : &(struct resume_point){0};
    const bool has_point = point->tokens > 0 && point->tokens <= made;
    if (made > 0 && !(has_point && (target->probes.resumes & resume_point_part(point)) != 0)) {
        return error_set(error, STATUS_UNSUPPORTED, "this server can't go on with a passed stream");
    }
    if (extras->body == NULL || target->task == PASSED_TRANSCRIPTION) {
        return STATUS_OK;
    }
    return spelling_check(target->kind, buf_bytes(&extras->body->bytes), error);
}

static unsigned passed_abilities(const struct proxy_stream *stream)
{
    const struct request_body *body = stream->extras.body;
    if (body == NULL) {
        return 0;
    }
    const bool is_safe = stream->calls == 0 || resume_point_is_safe(&stream->resume.point);
    return (body->may_restart ? PROXY_CAN_RESTART : 0U) |
           (body->may_pause && stream->target->probes.resumes && is_safe ? PROXY_CAN_RESUME : 0U);
}

static bool wants_ids(const struct proxy_stream *stream)
{
    const struct chat_probes *probes = &stream->target->probes;
    return stream->extras.body != NULL ? stream->extras.body->may_resume && probes->resumes : chat_probes_cuts(probes);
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

static bool is_completion(const struct proxy_stream *stream)
{
    return stream->target->task == PASSED_CHAT && stream->extras.is_untemplated;
}

static const char *path_of(const struct proxy_stream *stream)
{
    if (stream->resume.step == RESUME_LOCATING) {
        return RESUME_LOCATE_PATH;
    }
    return is_completion(stream) ? "/v1/completions" : passed_rows[stream->target->task].path;
}

static void write_own(const struct proxy_stream *stream, struct buf *body)
{
    static const char *const members[PASSED_TASKS] = {
        [PASSED_EMBEDDINGS] = "{\n\"input\":\"Fish swim.\"}",
        [PASSED_RERANK] = "{\n\"query\":\"Who swims?\",\"documents\":[\"Fish swim.\"]}",
        [PASSED_SCORE] = "{\n\"queries\":\"Who swims?\",\"documents\":[\"Fish swim.\"]}",
        [PASSED_CLASSIFY] = "{\n\"input\":\"Fish swim.\"}",
    };
    if (stream->target->task == PASSED_TRANSCRIPTION) {
        write_silence(body);
    } else if (is_completion(stream)) {
        buf_printf(body, "{\"temperature\":0,\n\"max_tokens\":%u,\"prompt\":\"Fish swim in\"}",
                   stream->request.stream.max_tokens);
    } else if (stream->target->task == PASSED_CHAT) {
        buf_append_text(body, chat_probes_body(&stream->target->probes));
    } else {
        buf_append_text(body, members[stream->target->task]);
    }
}

static bool has_limit(const struct proxy_stream *stream)
{
    return stream->request.stream.max_tokens + 1 < stream->target->facts.context_tokens;
}

/* A router leaves out a limit that the server might refuse for exceeding its context, and the body then ends with its messages.
 * The first call has that limit all the same. If the server refuses it, the context ends the answer before the limit would. */
static bool adds_limit(const struct proxy_stream *stream, struct bytes given)
{
    const bool is_left_out = stream->target->task == PASSED_CHAT && bytes_ends_with(given, BYTES_LITERAL("]}"));
    return has_limit(stream) && is_left_out && !stream->is_limit_refused && proxy_stream_made(stream) == 0;
}

/* shoal's members come first, and then those of `given`. */
static void write_object(struct proxy_stream *stream, const struct kind_request *asked, struct bytes given,
                         struct buf *body)
{
    const struct target *target = stream->target;
    const uint32_t left = has_limit(stream) ? stream->request.stream.max_tokens - (uint32_t)stream->resume.kept : 0;
    struct json_writer json = parts_begin(body);
    parts_write_text(&json, "model", bytes_of_text(asked->model));
    if (wants_ids(stream)) {
        resume_write(&stream->resume, left, target->facts.context_tokens, &json);
    }
    if (stream->resume.step == RESUME_LOCATING) {
        json_end(&json);
        return;
    }
    json_add_text(&json, "cache_salt", asked->cache_salt);
    if (target->task == PASSED_CHAT) {
        json_add_bool(&json, "stream", true);
        target->kind->write_passed(asked, &json);
    }
    if (asked->max_tokens > 0) {
        json_add_count(&json, "max_tokens", asked->max_tokens);
    }
    const bool is_in_thoughts = stream->resume.step == RESUME_CHECKING && stream->resume.part == RESUME_IN_THOUGHTS;
    spelling_write(target->kind, chat_probes_lacks(&target->probes), is_in_thoughts, given, &json);
}

/* A server that counts only at the end never counts an answer whose client leaves. Asking afterwards would be too late for the bill. */
static bool needs_tokenizing(const struct proxy_stream *stream)
{
    const struct target *target = stream->target;
    return target->probes.counts_late && target->kind->tokenize_path != NULL && stream->extras.body != NULL &&
           !stream->has_tokenized && proxy_stream_made(stream) == 0;
}

static void call_tokenize(struct proxy_stream *stream, const char *model, struct buf *body)
{
    const struct target *target = stream->target;
    struct json_writer json = parts_begin(body);
    parts_write_text(&json, "model", bytes_of_text(model));
    json_add_bool(&json, "stream", false); /* the rest follows a member, and a model may have no name */
    spelling_write(target->kind, chat_probes_lacks(&target->probes), false, buf_bytes(&stream->extras.body->bytes),
                   &json);
    stream->call = (struct proxy_call){.path = target->kind->tokenize_path,
                                       .from = stream->request.stream.ids_count,
                                       .only_tokenizes = true,
                                       .is_finished = true};
}

static void write_form(const char *model, struct bytes given, struct buf *body)
{
    if (model[0] != '\0') {
        buf_append_bytes(body, first_line(given));
        buf_printf(body, FORM_FIELD("model") "%s\r\n", model);
    }
    buf_append_bytes(body, given);
}

static enum proxy_next passed_call(struct proxy_stream *stream, const char *cache_salt, struct buf *body,
                                   struct error *error)
{
    (void)error;
    const struct target *target = stream->target;
    const struct engine_request *request = &stream->request;
    const struct request_extras *extras = &stream->extras;
    const char *model = target->served_name[0] != '\0' ? target->served_name : target->facts.model;
    struct kind_request asked = {
        .model = request->adapter_path != NULL ? stream->adapter : model,
        .adapter = request->adapter_path != NULL ? stream->adapter : NULL,
        .seed = request->sampling.seed + request->sampling.choice, /* as vLLM seeds its choices */
        .has_seed = extras->body != NULL && !request->is_unseeded,
        .priority = request->stream.priority,
        .cache_salt = cache_salt,
        .shares_cache = target->shares_cache,
    };
    if (needs_tokenizing(stream)) {
        call_tokenize(stream, asked.model, body);
        return PROXY_READ;
    }
    struct buf own;
    if (extras->body != NULL && extras->body->point.tokens > 0) {
        stream->resume.point = extras->body->point;
        extras->body->point = (struct resume_point){0};
    }
    if (proxy_stream_made(stream) > 0) {
        resume_begin_call(&stream->resume);
    }
    buf_init(&own, PASSED_BODY_BYTES_MAX);
    if (extras->body == NULL) {
        write_own(stream, &own);
    }
    const struct bytes given = buf_bytes(extras->body != NULL ? &extras->body->bytes : &own);
    asked.max_tokens = adds_limit(stream, given) ? request->stream.max_tokens : 0;
    if (target->task == PASSED_TRANSCRIPTION) {
        write_form(asked.model, given, body);
    } else {
        write_object(stream, &asked, given, body);
    }
    buf_free(&own);
    buf_free(&stream->piece);
    buf_init(&stream->piece, PASSED_PIECE_BYTES_MAX);
    stream->end = KIND_GOES_ON;
    stream->calls++;
    stream->call = (struct proxy_call){.path = path_of(stream),
                                       .from = request->stream.ids_count,
                                       .max_tokens = request->stream.max_tokens,
                                       .tries_limit = asked.max_tokens > 0 && extras->body != NULL};
    return PROXY_READ;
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
    const struct json *cached, *reasoning;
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
                               parts_read_count(json_get(timings, "predicted_n")), cached, NULL};
    }
    const struct json *reasoning = json_get(json_get(usage, "completion_tokens_details"), "reasoning_tokens");
    return (struct counts){parts_read_count(json_get(usage, "prompt_tokens")),
                           parts_read_count(json_get(usage, "completion_tokens")),
                           json_get(json_get(usage, "prompt_tokens_details"), "cached_tokens"),
                           reasoning != NULL ? reasoning : json_get(usage, "reasoning_tokens")};
}

/* The guess is in stand-ins, so the same share of the prompt's true length counts, in whole blocks. */
static uint32_t guess_cached(const struct proxy_stream *stream, uint32_t input)
{
    const uint64_t share = (uint64_t)input * stream->guessed_tokens / stream->request.stream.prompt_tokens;
    return (uint32_t)(share - share % PREFIX_BLOCK_TOKENS);
}

/* Hands on the stream's piece. vLLM's first event counts no token, although it comes with the first one. */
static enum proxy_next add_piece(struct proxy_stream *stream, struct counts counts, struct error *error)
{
    struct batch_request *known = &stream->request.stream;
    const uint32_t had = proxy_stream_made(stream);
    const uint32_t made = MAX_OF(MAX_OF(counts.output, had), 1U);
    if (counts.input > TOKENS_MAX || (counts.input == 0 && stream->target->task != PASSED_CHAT)) {
        return proxy_corrupt(error, "its answer has no valid count of its input");
    }
    if (stream->piece.overflow) {
        (void)error_set(error, PASSED_TOO_LARGE, "it sent more than %zu MiB at once", stream->piece.max >> 20);
        return PROXY_FAILED;
    }
    stream->call.empty_events = made > had ? 0 : stream->call.empty_events + 1;
    if (stream->call.empty_events > EMPTY_EVENTS_MAX) {
        return proxy_corrupt(error, "it sends too much for the tokens that it counts");
    }
    if (counts.input > 0 && stream->resume.kept == 0) {
        stream->first_guess = guess_cached(stream, counts.input);
        if (json_is_integer(counts.cached)) {
            stream->was_told_cached = true;
            stream->cached_tokens = parts_read_count(counts.cached);
        } else if (!stream->was_told_cached) {
            stream->cached_tokens = stream->first_guess;
        }
        stream->cached_tokens = MIN_OF(stream->cached_tokens, counts.input);
        stream->image_tokens = counts.input - MIN_OF(known->prompt_tokens, counts.input);
    }
    for (; known->ids_count < known->prompt_tokens + made; known->ids_count++) {
        stream->ids[known->ids_count] = known->ids_count;
    }
    const uint32_t input = counts.input > 0 ? counts.input : known->prompt_tokens;
    const uint32_t reasoning_told =
        json_is_integer(counts.reasoning) ? 1 + MIN_OF(parts_read_count(counts.reasoning), made) : 0;
    struct proxy_result *result = proxy_stream_add(stream, BATCH_TOKEN);
    result->event.position = known->ids_count;
    result->event.is_cached_guess = !stream->was_told_cached && stream->target->task == PASSED_CHAT;
    result->computed_tokens = had > 0 ? made - had : input - MIN_OF(stream->cached_tokens, input) + made - 1;
    result->piece =
        (struct report_piece){stream->piece, made - had, counts.input, reasoning_told, stream->tokenized_input};
    buf_init(&stream->piece, stream->piece.max);
    return PROXY_READ;
}

/* Adds the FINISHED result if the server has named the end, and all has been handed on. */
static bool passed_finish_if_over(struct proxy_stream *stream)
{
    if (stream->end == KIND_GOES_ON || stream->piece.length > 0 || stream->piece.overflow) {
        return false;
    }
    (void)proxy_stream_finish(stream, stream->end == KIND_LENGTH ? BATCH_FINISH_LENGTH : BATCH_FINISH_STOP);
    return true;
}

static enum proxy_next add_last_piece(struct proxy_stream *stream, struct counts counts, enum kind_end end,
                                      struct error *error)
{
    stream->end = end;
    return add_piece(stream, counts, error) == PROXY_READ && passed_finish_if_over(stream) ? PROXY_DONE : PROXY_FAILED;
}

enum proxy_next passed_hand_on(struct proxy_stream *stream, uint32_t input, uint32_t output, enum kind_end end,
                               struct error *error)
{
    const struct counts counts = {.input = input, .output = MIN_OF(output, stream->call.max_tokens)};
    return end != KIND_GOES_ON ? add_last_piece(stream, counts, end, error) : add_piece(stream, counts, error);
}

static bool has_output(const struct json *delta)
{
    static const char *const texts[] = {"content", "reasoning", "reasoning_content", "refusal"};
    size_t length = json_count(json_get(delta, "tool_calls"));
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        length += json_string(json_get(delta, texts[i])).length;
    }
    return length > 0;
}

static enum status read_end(const struct json *reason, enum kind_end *end, struct error *error)
{
    if (json_is_string(reason, "tool_calls") || json_is_string(reason, "content_filter")) {
        *end = KIND_STOPPED;
        return STATUS_OK;
    }
    return json_kind(reason) != JSON_NULL ? parts_read_end(reason, end, error) : STATUS_OK;
}

static enum proxy_next refuse_to_resume(struct proxy_stream *stream, const char *why, struct error *error)
{
    stream->end = KIND_GOES_ON;
    (void)error_set(error, STATUS_UNSUPPORTED, "%s", why);
    return PROXY_FAILED;
}

/* The answer of a call that only prepares the next one. */
static enum proxy_next hear_preparation(struct proxy_stream *stream, const struct json *answer, struct error *error)
{
    const char *why = resume_prepare(&stream->resume, answer);
    stream->call.is_finished = true;
    return why == NULL ? PROXY_CALL : refuse_to_resume(stream, why, error);
}

/* A resumed call counts the answer's earlier tokens as input. */
static const char *follow_ids(struct proxy_stream *stream, const struct json *choice, struct counts *counts)
{
    struct resume *resume = &stream->resume;
    if (resume->prompt != NULL && counts->input != json_count(resume->prompt) + resume->kept) {
        return RESUME_IDS_IGNORED;
    }
    if (counts->input > resume->kept) {
        counts->input -= (uint32_t)resume->kept;
        counts->output += (uint32_t)resume->kept;
    }
    const unsigned parts =
        stream->extras.body != NULL ? stream->target->probes.resumes : RESUME_IN_TEXT | RESUME_IN_THOUGHTS;
    const char *why = resume_follow(resume, parts, choice, &stream->piece);
    if (resume->step == RESUME_FOLLOWING) {
        stream->abilities = passed_abilities(stream) | (stream->request.stream.claim.pauses ? PROXY_CAN_PAUSE : 0U);
    }
    return why;
}

/* The probe at the server's start is cut at its first resume point, and has passed when the check after that has. */
static enum proxy_next cut_probe(struct proxy_stream *stream, struct error *error)
{
    const struct resume *resume = &stream->resume;
    if (resume->step != RESUME_FOLLOWING) {
        return PROXY_READ;
    }
    if (resume->kept > 0) {
        (void)proxy_stream_finish(stream, BATCH_FINISH_STOP);
        return PROXY_DONE;
    }
    if (resume->point.is_lost) {
        return refuse_to_resume(stream, "its answer has no resume point", error);
    }
    return resume_point_exists(&resume->point) && proxy_stream_made(stream) > 0 ? PROXY_CALL : PROXY_READ;
}

/* After the choice that has a reason comes an event that has only the usage. */
static enum proxy_next hear_chat(struct proxy_stream *stream, const struct json *event, struct error *error)
{
    const struct json *choice = json_at(json_get(event, "choices"), 0);
    const bool is_output = has_output(json_get(choice, "delta"));
    struct counts counts = counts_of(PASSED_CHAT, event);
    if (read_end(json_get(choice, "finish_reason"), &stream->end, error) != STATUS_OK) {
        return PROXY_FAILED;
    }
    stream->call.output_events += is_output;
    stream->has_count |= counts.input > 0;
    stream->counts_late |= is_output && !stream->has_count;
    if (counts.input == 0) {
        counts.output = is_output ? MIN_OF(stream->call.output_events, stream->call.max_tokens) : 0;
    }
    buf_append_u8(&stream->piece, stream->piece.length > 0 ? ',' : '[');
    const char *why = wants_ids(stream) ? follow_ids(stream, choice, &counts) : NULL;
    if (why != NULL) {
        return refuse_to_resume(stream, why, error);
    }
    const bool is_beyond_limit = counts.output > stream->call.max_tokens; /* its context is longer than --context */
    if (choice != NULL && !is_beyond_limit) {
        json_write_value(&stream->piece, choice);
    } else {
        buf_append_text(&stream->piece, "{}");
    }
    const bool is_due = stream->extras.body != NULL && (is_output || stream->end != KIND_GOES_ON);
    if (counts.input == 0 && !is_due && !stream->piece.overflow) {
        return PROXY_READ;
    }
    buf_append_u8(&stream->piece, ']');
    if (is_beyond_limit) {
        counts.output = choice != NULL ? 0 : stream->call.max_tokens;
        return add_last_piece(stream, counts, KIND_LENGTH, error);
    }
    stream->call.is_finished = choice == NULL && counts.input > 0 && stream->end != KIND_GOES_ON;
    return stream->call.is_finished ? add_last_piece(stream, counts, stream->end, error)
                                    : add_piece(stream, counts, error);
}

static enum proxy_next passed_hear(struct proxy_stream *stream, unsigned http_status, const struct json *value,
                                   struct error *error)
{
    if (stream->call.only_tokenizes) {
        stream->tokenized_input = (uint32_t)MIN_OF(json_count(json_get(value, "tokens")), (size_t)TOKENS_MAX);
        return PROXY_CALL;
    }
    if (kind_read_error(value, http_status, error) != STATUS_OK) {
        stream->is_limit_refused = stream->call.tries_limit && error->status == STATUS_INVALID;
        stream->end = KIND_GOES_ON;
        return stream->is_limit_refused && proxy_stream_made(stream) == 0 ? PROXY_CALL : PROXY_FAILED;
    }
    if (stream->resume.step == RESUME_LOCATING || stream->resume.step == RESUME_RENDERING) {
        return hear_preparation(stream, value, error);
    }
    if (stream->target->task == PASSED_CHAT) {
        const enum proxy_next next = hear_chat(stream, value, error);
        return next == PROXY_READ && chat_probes_cuts(&stream->target->probes) ? cut_probe(stream, error) : next;
    }
    stream->call.is_finished = true;
    json_write_value(&stream->piece, value);
    return add_last_piece(stream, (struct counts){.input = counts_of(stream->target->task, value).input}, KIND_STOPPED,
                          error);
}

const struct proxy_path passed_path = {passed_check, passed_abilities, passed_call, passed_hear, passed_finish_if_over};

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
