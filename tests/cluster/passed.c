/* passed: the clients of the kinds `tools` and `audio`, whose models are passed. See clients.h. */
#include <inttypes.h>

#include "base/check.h"
#include "base/format.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { PART_BYTES = 64, CALLS = 2, MAX_TOKENS = 32, LONG_AUDIO_S = 150, LONG_AUDIOS = 24 /* one in so many */ };

#define SCHEMA "{\"type\":\"object\",\"properties\":{\"text\":{\"type\":\"string\"}}}"
#define NAME   "\"name\":\"" SIMSERVER_TOOL "\""

/* An answer in any dialect. */
struct heard {
    char thoughts[PART_BYTES], text[PART_BYTES], arguments[CALLS][PART_BYTES];
    size_t calls;
    uint64_t counts[MEASURE_AMOUNT];
    bool has_ended, awaits_results;
};

static void add(char part[PART_BYTES], const struct json *more)
{
    (void)bytes_to_text(part + strlen(part), PART_BYTES - strlen(part), json_string(more));
}

static void open_call(struct heard *heard, const struct json *name, const struct json *id)
{
    PROMISE("whole", json_is_string(name, SIMSERVER_TOOL) && json_string(id).length > 0 && heard->calls < CALLS,
            "an answer has a call that its model did not write");
    heard->calls = MIN_OF(heard->calls + 1, (size_t)CALLS);
}

static void add_arguments(struct heard *heard, const struct json *more)
{
    PROMISE("whole", heard->calls > 0 || more == NULL, "an answer has arguments before any call");
    add(heard->arguments[heard->calls > 0 ? heard->calls - 1 : 0], more);
}

static uint64_t count_of(const struct json *object, const char *key)
{
    return (uint64_t)json_integer(json_get(object, key), 0);
}

static void end(struct heard *heard, uint64_t input, uint64_t cached, uint64_t output)
{
    heard->counts[MEASURE_INPUT] = input;
    heard->counts[MEASURE_CACHED] = cached;
    heard->counts[MEASURE_OUTPUT] = output;
    heard->has_ended = true;
}

static void count_answer(struct client_request *request)
{
    request->receipt.has_usage = true;
    request->receipt.model = request->client->model;
    verdict->answers++;
}

/* ---- dialects: each reads an event, or a whole answer */

static void hear_chat(struct heard *heard, const struct json *value)
{
    const struct json *choice = json_at(json_get(value, "choices"), 0);
    const struct json *message = json_get(choice, json_get(choice, "delta") != NULL ? "delta" : "message");
    const struct json *usage = json_get(value, "usage");
    add(heard->thoughts, json_get(message, "reasoning_content"));
    add(heard->text, json_get(message, "content"));
    for (size_t i = 0; i < json_count(json_get(message, "tool_calls")); i++) {
        const struct json *call = json_at(json_get(message, "tool_calls"), i);
        if (json_get(call, "id") != NULL) {
            open_call(heard, json_get(json_get(call, "function"), "name"), json_get(call, "id"));
        }
        add_arguments(heard, json_get(json_get(call, "function"), "arguments"));
    }
    heard->awaits_results |= json_is_string(json_get(choice, "finish_reason"), "tool_calls");
    if (json_count(usage) > 0) {
        end(heard, count_of(usage, "prompt_tokens"),
            count_of(json_get(usage, "prompt_tokens_details"), "cached_tokens"), count_of(usage, "completion_tokens"));
    }
}

static void hear_block(struct heard *heard, const struct json *block)
{
    add(heard->thoughts, json_get(block, "thinking"));
    add(heard->text, json_get(block, "text"));
    add_arguments(heard, json_get(block, "partial_json"));
    if (json_is_string(json_get(block, "type"), "tool_use")) {
        struct buf input;
        open_call(heard, json_get(block, "name"), json_get(block, "id"));
        buf_init(&input, PART_BYTES);
        if (json_count(json_get(block, "input")) > 0) {
            json_write_value(&input, json_get(block, "input"));
        }
        (void)bytes_to_text(heard->arguments[heard->calls - 1], PART_BYTES, buf_bytes(&input));
        buf_free(&input);
    }
}

static void hear_message(struct heard *heard, const struct json *value)
{
    const struct json *delta = json_get(value, "delta");
    const struct json *usage = json_get(value, "usage");
    hear_block(heard, json_get(value, "content_block"));
    hear_block(heard, delta);
    for (size_t i = 0; i < json_count(json_get(value, "content")); i++) {
        hear_block(heard, json_at(json_get(value, "content"), i));
    }
    if (usage != NULL) {
        const uint64_t cached = count_of(usage, "cache_read_input_tokens");
        heard->awaits_results = json_is_string(json_get(delta != NULL ? delta : value, "stop_reason"), "tool_use");
        end(heard, count_of(usage, "input_tokens") + cached, cached, count_of(usage, "output_tokens"));
    }
}

static void hear_item(struct heard *heard, const struct json *item)
{
    const struct json *type = json_get(item, "type");
    if (json_is_string(type, "function_call")) {
        open_call(heard, json_get(item, "name"), json_get(item, "call_id"));
        add_arguments(heard, json_get(item, "arguments"));
    }
    add(json_is_string(type, "reasoning") ? heard->thoughts : heard->text,
        json_get(json_at(json_get(item, "content"), 0), "text"));
}

static void hear_response(struct heard *heard, const struct json *value)
{
    const struct json *type = json_get(value, "type");
    const struct json *response = type != NULL ? json_get(value, "response") : value;
    const struct json *usage = json_get(response, "usage");
    if (json_is_string(type, "response.output_item.added")) {
        hear_item(heard, json_get(value, "item"));
    } else if (json_is_string(type, "response.reasoning_text.delta")) {
        add(heard->thoughts, json_get(value, "delta"));
    } else if (json_is_string(type, "response.output_text.delta")) {
        add(heard->text, json_get(value, "delta"));
    } else if (json_is_string(type, "response.function_call_arguments.delta")) {
        add_arguments(heard, json_get(value, "delta"));
    }
    for (size_t i = 0; i < json_count(json_get(value, "output")); i++) {
        hear_item(heard, json_at(json_get(value, "output"), i));
    }
    if (json_is_string(json_get(response, "status"), "completed")) {
        heard->awaits_results = true;
        end(heard, count_of(usage, "input_tokens"), count_of(json_get(usage, "input_tokens_details"), "cached_tokens"),
            count_of(usage, "output_tokens"));
    }
}

static const struct dialect_of_client {
    const char *path, *limit, *messages, *members;
    void (*hear)(struct heard *heard, const struct json *value);
} dialects[] = {
    {"/v1/chat/completions", "max_tokens", "messages",
     "\"tools\":[{\"type\":\"function\",\"function\":{" NAME ",\"parameters\":" SCHEMA "}}]", hear_chat},
    {"/v1/messages", "max_tokens", "messages",
     "\"thinking\":{\"type\":\"adaptive\"},\"tools\":[{" NAME ",\"input_schema\":" SCHEMA "}]", hear_message},
    {"/v1/responses", "max_output_tokens", "input",
     "\"store\":false,\"tools\":[{\"type\":\"function\",\"strict\":false," NAME ",\"parameters\":" SCHEMA "}]",
     hear_response},
};

/* ---- chats with tools */

/* Puts the answer's letters in the order in which the model wrote them. False: some are missing. */
static bool order_letters(const struct heard *heard, char letters[PART_BYTES])
{
    static const char opening[] = "{\"text\":\"";
    const char *parts[2 + CALLS] = {heard->text, heard->thoughts};
    size_t part = 0;
    size_t calls = 0;
    for (size_t i = 0; i < CALLS; i++) {
        parts[2 + i] =
            strncmp(heard->arguments[i], opening, strlen(opening)) == 0 ? heard->arguments[i] + strlen(opening) : "";
    }
    for (const char *token = SIMSERVER_TOOL_ANSWER; *token != '\0'; token++) {
        if (*token != '.') {
            part = *token == '(' ? 2 + calls++ % CALLS : *token == '<';
        } else if (*parts[part] == '\0') {
            return false;
        } else {
            *letters++ = *parts[part]++;
        }
    }
    return *parts[0] == '\0' && *parts[1] == '\0' && strcmp(parts[2], "\"}") == 0 && strcmp(parts[3], "\"}") == 0;
}

static void read_tools(struct client_request *request, const char *answer)
{
    const struct dialect_of_client *dialect = dialects;
    struct receipt *receipt = &request->receipt;
    struct heard heard = {0};
    char letters[PART_BYTES] = "";
    while (strcmp(dialect->path, request->call.target) != 0) {
        dialect++;
    }
    for (const char *at = answer; (at = strchr(at, '{')) != NULL; at += strcspn(at, "\n")) {
        struct json *value = NULL;
        PROMISE("whole", json_parse(bytes_of(at, strcspn(at, "\n")), &value, NULL) == STATUS_OK, "no JSON: %s", answer);
        dialect->hear(&heard, value);
        json_free(value);
    }
    request->is_sound = order_letters(&heard, letters) && heard.awaits_results && clients_is_sound(letters);
    PROMISE("whole", receipt->is_spoiled || (heard.has_ended ? request->is_sound : clients_is_sound(letters)),
            "%s has the thoughts '%s', the text '%s' and the calls '%s' and '%s', which its model did not write",
            dialect->path, heard.thoughts, heard.text, heard.arguments[0], heard.arguments[1]);
    receipt->least[MEASURE_OUTPUT] = letters[0] != '\0'; /* until a server counts, an event is billed as one token */
    if (!heard.has_ended) {
        return;
    }
    const bool is_counted = heard.counts[MEASURE_INPUT] == request->prompt_tokens &&
                            heard.counts[MEASURE_OUTPUT] == strlen(SIMSERVER_TOOL_ANSWER);
    PROMISE("charged", receipt->is_spoiled || is_counted,
            "%s tells of %" PRIu64 " + %" PRIu64 " tokens, and its server of %u + %zu", dialect->path,
            heard.counts[MEASURE_INPUT], heard.counts[MEASURE_OUTPUT], request->prompt_tokens,
            strlen(SIMSERVER_TOOL_ANSWER));
    memcpy(receipt->least, heard.counts, sizeof(heard.counts));
    memcpy(receipt->most, heard.counts, sizeof(heard.counts));
    count_answer(request);
}

void passed_ask_with_tools(struct client_request *request)
{
    const struct dialect_of_client *dialect = &dialects[os_below(COUNT_OF(dialects))];
    struct buf *body = &request->call.body;
    request->read = read_tools;
    request->is_streamed = os_below(4) != 0;
    (void)format_into(request->call.target, sizeof(request->call.target), "%s", dialect->path);
    buf_printf(body, "{\"model\":\"%s\",\"%s\":%d,%s,", request->client->model, dialect->limit, MAX_TOKENS,
               dialect->members);
    buf_append_text(body, request->is_streamed ? "\"stream\":true," : "");
    buf_append_text(body,
                    request->is_streamed && dialect == dialects ? "\"stream_options\":{\"include_usage\":true}," : "");
    buf_printf(
        body,
        "\"%s\":[{\"role\":\"user\",\"content\":\"Take two notes of what follows, and keep each one short. %s\"}]}",
        dialect->messages, request->mark);
    request->receipt = clients_receipt(request->client->router, body->length, MAX_TOKENS);
}

/* ---- transcriptions */

static void read_audio(struct client_request *request, const char *answer)
{
    struct receipt *receipt = &request->receipt;
    struct json *value = NULL;
    if (request->call.status != 200) {
        return;
    }
    PROMISE("whole", json_parse(bytes_of_text(answer), &value, NULL) == STATUS_OK, "no JSON: %s", answer);
    const struct bytes text = json_string(json_get(value, "text"));
    const uint64_t seconds = receipt->most[MEASURE_INPUT] * 60 / 1000;
    request->is_sound = text.length == seconds * SIMSERVER_AUDIO_TOKENS && clients_is_sound((const char *)text.data);
    PROMISE("whole", receipt->is_spoiled || request->is_sound, "%" PRIu64 " s of audio became %s", seconds, answer);
    receipt->least[MEASURE_INPUT] = receipt->most[MEASURE_INPUT];
    count_answer(request);
    json_free(value);
}

/* A minute is billed as 1,000 tokens of input. */
void passed_ask_with_audio(struct client_request *request)
{
    const unsigned seconds = os_below(LONG_AUDIOS) == 0 ? LONG_AUDIO_S : 3;
    request->read = read_audio;
    request->is_streamed = false;
    request->call.content_type = "multipart/form-data; boundary=b";
    (void)format_into(request->call.target, sizeof(request->call.target), "/v1/audio/transcriptions");
    buf_printf(&request->call.body,
               "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\n%s\r\n"
               "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.ogg\"\r\n\r\n%*s\r\n--b--\r\n",
               request->client->model, (int)(seconds * SIMSERVER_AUDIO_BYTES), request->mark);
    request->receipt = clients_receipt(request->client->router, seconds * 1000 / 60, 0);
    request->receipt.most[MEASURE_CACHED] = 0;
}
