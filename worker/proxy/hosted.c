/* worker/proxy/hosted.c: see hosted.h. */
#include "worker/proxy/hosted.h"

#include <string.h>

#include "proto/foreign/quotation.h"
#include "proto/settings.h"
#include "worker/kinds/parts.h"
#include "worker/proxy/passed.h"
#include "worker/proxy/spelling.h"

enum { PAUSE_MS = 1000, PAUSE_MS_MAX = 600000, KEY_PART_BYTES = 8 };

/* The members that some servers refuse, by their bits in refused_members. */
enum { MEMBER_MAX_TOKENS = 1, MEMBER_STORE = 2, MEMBER_CACHE_KEY = 4 };
static const char *const optional_members[] = {"max_tokens", "store", PASSED_CACHE_KEY};

/* ---- the call ---- */

static enum status hosted_check(const struct target *target, const struct engine_request *request,
                                const struct request_extras *extras, struct error *error)
{
    return extras->body != NULL ? passed_path.check(target, request, extras, error)
                                : error_set(error, STATUS_UNSUPPORTED, "a hosted server takes no probes");
}

static unsigned hosted_abilities(const struct proxy_stream *stream)
{
    (void)stream;
    return 0;
}

/* Every server either obeys `max_tokens` or refuses it, but some ignore the newer name in silence. */
static void write_chat_members(const struct proxy_stream *stream, const struct json *options, struct json_writer *json)
{
    const struct engine_request *request = &stream->request;
    const unsigned refused = stream->refused_members;
    json_add_bool(json, "stream", true);
    stream->target->kind->write_passed(&(struct kind_request){.seed = request->sampling.seed + request->sampling.choice,
                                                              .has_seed = !request->is_unseeded},
                                       json);
    if (stream->extras.body->is_paid) {
        json_add_count(json, (refused & MEMBER_MAX_TOKENS) ? "max_completion_tokens" : "max_tokens",
                       request->stream.max_tokens);
    }
    if (!(refused & MEMBER_STORE)) {
        json_add_bool(json, "store", false);
    }
    if (!(refused & MEMBER_CACHE_KEY)) {
        parts_write_text(json, PASSED_CACHE_KEY, json_string(json_get(options, PASSED_CACHE_KEY)));
    }
}

static enum proxy_next hosted_call(struct proxy_stream *stream, const char *cache_salt, struct buf *body,
                                   struct error *error)
{
    (void)cache_salt;
    const struct target *target = stream->target;
    const struct bytes given = buf_bytes(&stream->extras.body->bytes);
    if (stream->calls > 0 && !stream->call.is_unserved) {
        return proxy_corrupt(error, "its call can't be repeated");
    }
    struct json *options = spelling_options(given, &(struct bytes){0});
    struct json_writer json = parts_begin(body);
    stream->is_relayed = json_get(options, PASSED_RELAYED) != NULL;
    stream->refused_members |= target->refused_members;
    json_add_text(&json, "model", target->served_name);
    if (stream->is_relayed) {
        json_add_count(&json, "max_tokens", stream->request.stream.max_tokens);
    } else if (target->task == PASSED_CHAT) {
        write_chat_members(stream, options, &json);
    }
    json_free(options);
    spelling_write(target->kind, CHAT_DEVELOPER, false, given, &json);
    buf_free(&stream->piece);
    buf_init(&stream->piece, PASSED_PIECE_BYTES_MAX);
    stream->cached_tokens = stream->guessed_tokens = stream->first_guess =
        0; /* only the server's count earns a discount */
    stream->calls++;
    stream->call = (struct proxy_call){.path = stream->is_relayed ? "/v1/messages" : passed_rows[target->task].path,
                                       .from = stream->request.stream.ids_count,
                                       .max_tokens = stream->request.stream.max_tokens};
    return PROXY_READ;
}

/* ---- errors ---- */

static bool is_called(const struct json *fault, const char *names)
{
    return setting_word_position(names, json_string(json_get(fault, "code"))) >= 0 ||
           setting_word_position(names, json_string(json_get(fault, "type"))) >= 0;
}

/* A message may repeat a client's words, so only its beginning counts. An error event has the status 200. */
static enum status judge(unsigned http_status, const struct json *fault)
{
    const struct bytes message = json_string(json_get(fault, "message"));
    const struct {
        bool applies;
        enum status status;
    } rules[] = {
        {is_called(fault, "insufficient_quota|billing_error|model_not_found|not_found_error"), STATUS_DENIED},
        {bytes_starts_with(message, BYTES_LITERAL("Your credit balance")), STATUS_DENIED},
        {http_status == 402 || http_status == 403, STATUS_DENIED},
        {bytes_starts_with(message, BYTES_LITERAL("Request too large")), STATUS_INVALID}, /* no pause would help it */
        {http_status == 401 || http_status == 429 || http_status == 503 || http_status == 529, STATUS_FULL},
        {is_called(fault, "overloaded_error|rate_limit_error|rate_limit_exceeded"), STATUS_FULL},
        {http_status == 504 || http_status == 524, STATUS_IO}, /* a gateway gave up on a server that may still answer */
        {http_status >= 400 && http_status < 500 && http_status != 408, STATUS_INVALID},
    };
    for (size_t i = 0; i < COUNT_OF(rules); i++) {
        if (rules[i].applies) {
            return rules[i].status;
        }
    }
    return PASSED_UNSERVED;
}

/* Overwrites any KEY_PART_BYTES that are in the key, so that also a key which was cut short goes. */
static void hide_key(const char *key, char *text)
{
    const size_t key_length = key != NULL ? strlen(key) : 0;
    const size_t part = MIN_OF(key_length, (size_t)KEY_PART_BYTES);
    const size_t length = strlen(text);
    size_t hidden_until = 0;
    for (size_t at = 0; part > 0 && at < length; at++) {
        hidden_until =
            at + part <= length && memmem(key, key_length, text + at, part) != NULL ? at + part : hidden_until;
        text[at] = at < hidden_until ? '*' : text[at];
    }
}

/* The first of our members that the answer names and that the call had; 0: none. */
static unsigned find_refused_member(const struct proxy_stream *stream, const struct json *answer)
{
    struct buf text;
    unsigned found = 0;
    buf_init(&text, ANSWER_BYTES_MAX);
    json_write_value(&text, answer);
    for (unsigned i = 0; i < COUNT_OF(optional_members) && found == 0; i++) {
        found = bytes_contains(buf_bytes(&text), optional_members[i]) ? 1U << i & ~stream->refused_members : 0;
        if (found == MEMBER_MAX_TOKENS && !bytes_contains(buf_bytes(&text), "max_completion_tokens")) {
            found = 0; /* it only dislikes the value */
        }
    }
    buf_free(&text);
    return found;
}

/* `answer` is NULL if it was not JSON. */
static enum proxy_next hear_error(struct proxy_stream *stream, unsigned http_status, const struct json *answer,
                                  struct error *error)
{
    const enum status status = judge(http_status, json_get(answer, "error"));
    const bool is_chat = stream->target->task == PASSED_CHAT && !stream->is_relayed;
    const unsigned refused =
        status == STATUS_INVALID && is_chat && answer != NULL ? find_refused_member(stream, answer) : 0;
    stream->call.is_unserved = status != STATUS_IO && proxy_stream_made(stream) == 0;
    stream->end = KIND_GOES_ON;
    if (refused != 0 && stream->call.is_unserved) {
        stream->refused_members |= refused;
        return PROXY_CALL;
    }
    if (kind_read_error(answer, http_status, error) == STATUS_OK || error->text[0] == '\0') {
        (void)error_set(error, status, "it answered with status %u", http_status);
    }
    error->status = status;
    hide_key(stream->target->key, error->text);
    return PROXY_FAILED;
}

/* ---- the answer ---- */

static void add_count(struct proxy_stream *stream, struct provider_count count)
{
    buf_append_u8(&stream->piece, stream->piece.length > 0 ? ',' : '[');
    struct json_writer json = parts_begin(&stream->piece);
    const uint64_t numbers[] = {count.input, count.cached, count.written, count.output};
    json_begin_array(&json, PASSED_COUNT);
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        json_add_count(&json, NULL, numbers[i]);
    }
    json_end(&json);
    json_end(&json);
}

/* A count is final from the event on that names the end. Some servers have the thoughts only in the total. */
static void count_chat(struct proxy_stream *stream, const struct json *event)
{
    const struct json *usage = json_get(event, "usage");
    const struct json *details = json_get(usage, "prompt_tokens_details");
    const struct json *reason = json_get(json_at(json_get(event, "choices"), 0), "finish_reason");
    const uint32_t input = parts_read_count(json_get(usage, "prompt_tokens"));
    const uint32_t total = MAX_OF(parts_read_count(json_get(usage, "total_tokens")), input);
    if (input > 0 && (stream->end != KIND_GOES_ON || json_string(reason).length > 0)) {
        add_count(stream, (struct provider_count){
                              .input = input,
                              .cached = parts_read_count(json_get(details, "cached_tokens")),
                              .written = parts_read_count(json_get(details, "cache_write_tokens")),
                              .output = MAX_OF(parts_read_count(json_get(usage, "completion_tokens")), total - input)});
    }
}

static uint64_t newer(const struct json *usage, const char *name, uint64_t before)
{
    return json_is_integer(json_get(usage, name)) ? parts_read_count(json_get(usage, name)) : before;
}

/* Each event has the counts that have changed. Anthropic's input leaves out what it has read from its cache or written to it. */
static void count_message(struct proxy_stream *stream, const struct json *usage)
{
    struct provider_count *count = &stream->count;
    const uint64_t plain = newer(usage, "input_tokens", count->input - count->cached - count->written);
    count->cached = newer(usage, "cache_read_input_tokens", count->cached);
    count->written = newer(usage, "cache_creation_input_tokens", count->written);
    count->output = newer(usage, "output_tokens", count->output);
    count->input = plain + count->cached + count->written;
    stream->cached_tokens = (uint32_t)count->cached;
    stream->was_told_cached = true;
}

/* The event becomes a piece of the answer's text, with the client's name for the model in its message. */
static void add_event(struct proxy_stream *stream, const struct json *event, const struct json *message)
{
    struct buf text;
    buf_init(&text, PASSED_PIECE_BYTES_MAX);
    if (json_get(message, "model") != NULL) {
        struct json *options = spelling_options(buf_bytes(&stream->extras.body->bytes), &(struct bytes){0});
        json_put((struct json *)message, BYTES_LITERAL("model"), json_share(json_get(options, PASSED_RELAYED)));
        json_free(options);
    }
    if (message != event) {
        const struct bytes type = json_string(json_get(event, "type"));
        buf_printf(&text, "event: %.*s\ndata: ", (int)type.length, type.length > 0 ? (const char *)type.data : "");
    }
    json_write_value(&text, event);
    buf_append_text(&text, message != event ? "\n\n" : "");
    buf_append_u8(&stream->piece, stream->piece.length > 0 ? ',' : '[');
    struct json_writer json = parts_begin(&stream->piece);
    json_begin_object(&json, "delta");
    json_add_bytes(&json, "content", buf_bytes(&text));
    json_end(&json);
    json_end(&json);
    stream->piece.overflow |= text.overflow;
    buf_free(&text);
}

/* The first event waits for the second, so that an error before any output leaves the client with nothing. */
static enum proxy_next hear_message(struct proxy_stream *stream, const struct json *event, struct error *error)
{
    const struct json *type = json_get(event, "type");
    const struct json *delta = json_get(event, "delta");
    const bool is_whole = json_is_string(type, "message");
    const bool is_last = is_whole || json_is_string(type, "message_stop");
    const struct json *message = is_whole ? event : json_get(event, "message");
    if (json_is_string(type, "ping")) {
        return PROXY_READ;
    }
    count_message(stream, json_get(message != NULL ? message : event, "usage"));
    add_event(stream, event, message);
    if (json_is_string(type, "message_start")) {
        return PROXY_READ;
    }
    if ((is_whole || json_is_string(type, "message_delta")) && json_get(event, "usage") != NULL) {
        add_count(stream, stream->count);
    }
    buf_append_u8(&stream->piece, ']');
    stream->call.output_events += json_string(json_get(delta, "text")).length > 0;
    stream->call.is_finished = is_last;
    const uint32_t output = MAX_OF((uint32_t)stream->count.output, stream->call.output_events);
    stream->call.empty_events = 0; /* thoughts and calls have many events before they are counted */
    return passed_hand_on(stream, (uint32_t)MIN_OF(stream->count.input, (uint64_t)UINT32_MAX), output,
                          is_last ? KIND_STOPPED : KIND_GOES_ON, error);
}

static enum proxy_next hosted_hear(struct proxy_stream *stream, unsigned http_status, const struct json *value,
                                   struct error *error)
{
    if (http_status != HTTP_OK || kind_read_error(value, http_status, &(struct error){0}) != STATUS_OK) {
        return hear_error(stream, http_status, value, error);
    }
    if (stream->is_relayed) {
        return hear_message(stream, value, error);
    }
    if (stream->target->task == PASSED_CHAT) {
        count_chat(stream, value);
    }
    return passed_path.hear(stream, http_status, value, error);
}

static bool hosted_release_end(struct proxy_stream *stream)
{
    return passed_path.release_end(stream);
}

const struct proxy_path hosted_path = {hosted_check, hosted_abilities, hosted_call, hosted_hear, hosted_release_end};

/* ---- the replica ---- */

static void end_stream(struct proxy *proxy, struct entry *entry, enum status status, const char *why)
{
    (void)error_set(&entry->fault, status, QUOTATION_OF_ENGINE "%.400s", proxy->target->kind->name, why);
    proxy_report_fault(proxy, entry);
}

static void take_failure(struct proxy *proxy, struct entry *entry, const struct error *error)
{
    struct proxy_hosted *hosted = &proxy->hosted;
    if (error->status == STATUS_UNREACHABLE) {
        end_stream(proxy, entry, STATUS_FULL, error->text);
        return;
    }
    if (!entry->stream.call.is_unserved) {
        end_stream(proxy, entry, STATUS_IO, error->text);
        return;
    }
    if (error->status == STATUS_FULL) {
        const uint64_t pause_ms = hosted->asked_pause_ms > 0 ? hosted->asked_pause_ms : PAUSE_MS;
        hosted->closed_until_us =
            MAX_OF(hosted->closed_until_us, proxy->now_us + 1000 * MIN_OF(pause_ms, (uint64_t)PAUSE_MS_MAX));
    } else if (error->status == STATUS_DENIED) {
        (void)error_set(&hosted->account_fault, STATUS_DENIED, QUOTATION_OF_ENGINE "%.400s", proxy->target->kind->name,
                        error->text);
    }
    end_stream(proxy, entry, error->status == STATUS_DENIED ? PASSED_UNSERVED : error->status, error->text);
}

bool hosted_follow(struct proxy *proxy, struct entry *entry, enum proxy_next next, const struct error *error)
{
    if (next == PROXY_FAILED) {
        take_failure(proxy, entry, error);
        return true;
    }
    if (next == PROXY_READ && entry->call == 0 && proxy->now_us < proxy->hosted.closed_until_us) {
        buf_clear(&proxy->body);
        end_stream(proxy, entry, STATUS_FULL, "it has asked for a pause");
        return true;
    }
    if (proxy_stream_made(&entry->stream) > 0) {
        proxy->target->refused_members |= entry->stream.refused_members;
        proxy->hosted.account_fault.status = STATUS_OK;
    }
    return false;
}

void hosted_give_up(struct proxy *proxy, const struct error *why)
{
    proxy->failure = *why;
    proxy->hosted.closed_until_us = UINT64_MAX;
}

void hosted_tick(struct proxy *proxy)
{
    LIST_FOR_EACH (node, &proxy->sent) {
        if (proxy->now_us - entry_of(node)->heard_us >= proxy->config.stall_us) {
            end_stream(proxy, entry_of(node), STATUS_TIMEOUT,
                       "it is silent; if it may think that long, raise --stall-s");
        }
    }
    if (proxy->failure.status != STATUS_OK && proxy->by_handle.count == 0 && list_empty(&proxy->results)) {
        proxy->phase = PROXY_BROKEN;
    }
}
