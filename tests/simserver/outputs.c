/* outputs: the model's tokens, and the events and bodies that carry them. See state.h. */
#include <ctype.h>
#include <inttypes.h>

#include "base/hash.h"
#include "base/json/writer.h"
#include "tests/simserver/state.h"

enum { PART_BYTES_MAX = 64 << 10 };

void outputs_send(struct simserver *server, struct simserver_output output)
{
    CHECK(!server->text.overflow);
    output.at_us = server->now_us;
    do {
        const size_t left = server->text.length - server->text_sent;
        output.data.length = output.kind == SIMSERVER_PART ? MIN_OF(left, (size_t)PART_BYTES_MAX) : left;
        server->text_sent += output.data.length;
        *ARRAY_PUSH(&server->outputs) = output;
        output.tokens = 0;
    } while (server->text_sent < server->text.length);
}

void outputs_end(struct simserver *server, uint64_t call, unsigned status)
{
    if (server->text_sent < server->text.length) {
        outputs_send(server, (struct simserver_output){.kind = SIMSERVER_PART, .call = call, .status = status});
    }
    outputs_send(server, (struct simserver_output){.kind = SIMSERVER_END, .call = call, .status = status});
}

static struct json_writer begin_value(struct simserver *server, bool is_event)
{
    struct json_writer json = json_writer_of(&server->text, JSON_COMPACT);
    buf_append_text(json.out, is_event ? "data: " : "");
    json_begin_object(&json, NULL);
    return json;
}

static void end_value(struct json_writer *json)
{
    while (json->depth > 0) {
        json_end(json);
    }
    buf_append_text(json->out, "\n\n");
}

/* A stream of IDs has the status 200 from the start, and a chat has it once it is queued. */
void outputs_refuse(struct simserver *server, const struct request *request, unsigned status, const char *message)
{
    const bool has_status = request->form == FORM_IDS || (request->form == FORM_CHAT && request->rank != NULL);
    const bool is_event = request->is_streamed && has_status;
    struct json_writer json = begin_value(server, is_event);
    json_begin_object(&json, "error");
    json_add_text(&json, "message", message);
    json_add_count(&json, "code", status);
    end_value(&json);
    outputs_end(server, request->call, is_event ? 200 : status);
}

void outputs_abort(struct simserver *server, const struct request *request)
{
    buf_append_text(&server->text,
                    is_sglang(server) && request->form == FORM_IDS
                        ? "data: {\"output_ids\":[],\"meta_info\":{\"finish_reason\":{\"type\":\"abort\"}}}"
                        : "data: {\"choices\":[{\"delta\":{},\"token_ids\":[],\"finish_reason\":\"abort\"}]}");
    buf_append_text(&server->text, "\n\ndata: [DONE]\n\n");
    outputs_end(server, request->call, 200);
}

/* ---- the model */

static uint32_t id_of_letter(const struct simserver *server, const struct request *request, uint32_t letter)
{
    return request->form >= FORM_CHAT ? 'a' + letter : server->config.vocab.letters[letter];
}

static uint32_t end_id(const struct simserver *server, const struct request *request)
{
    return request->form >= FORM_CHAT ? '$' : server->config.vocab.end;
}

/* A prompt may end with a part of the answer. A chat's parser then finds open thoughts, but takes the rest of a call for text. */
void outputs_begin(const struct simserver *server, struct request *request)
{
    const uint64_t weights = hash_xx64(request->adapter, NAME_BYTES, server->config.weights);
    const uint32_t *ids = request->ids.items;
    const bool loops = request->flaw == SIMSERVER_LOOPS || server->is_damaged;
    request->sent = request->answer_from = request->prompt_tokens;
    while (request->form == FORM_CHAT && request->answer_from > 1 && ids[request->answer_from - 1] < ID_ASSISTANT) {
        request->answer_from--;
    }
    request->distance = loops ? 0 : 1 + (uint32_t)(weights % (SIMSERVER_LETTERS / 2 - 1));
    request->letter = (uint32_t)(hash_xx64(ids, request->answer_from * sizeof(*ids), weights) % SIMSERVER_LETTERS);
    for (uint32_t at = request->answer_from - 1; at < request->prompt_tokens; at++) {
        for (uint32_t letter = 0; letter < SIMSERVER_LETTERS; letter++) {
            request->letter = ids[at] == id_of_letter(server, request, letter) ? letter : request->letter;
        }
        if (ids[at] == '<' || ids[at] == '>') {
            request->open_part = ids[at] == '<' ? '<' : 0;
        }
    }
}

static uint32_t next_id(const struct simserver *server, struct request *request)
{
    static const uint8_t shape[] = SIMSERVER_TOOL_ANSWER;
    const size_t at = MIN_OF((size_t)(request_length(request) - request->answer_from), sizeof(shape) - 2);
    if (request->flaw == SIMSERVER_EMPTY) {
        return end_id(server, request);
    }
    const uint32_t mode = request->form == FORM_CHAT ? request->ids.items[0] : ID_WORDS;
    const bool has_shape = mode == ID_TOOLS || (mode == ID_THINKS && at <= strcspn(SIMSERVER_TOOL_ANSWER, ">"));
    if (has_shape && shape[at] != '.') {
        return shape[at];
    }
    request->letter = (request->letter + request->distance) % SIMSERVER_LETTERS;
    return id_of_letter(server, request, request->letter);
}

/* ---- answers with IDs */

static void add_ids(struct json_writer *json, const char *key, const struct request *request, uint32_t from,
                    uint32_t end)
{
    json_begin_array(json, key);
    for (uint32_t at = from; at < end; at++) {
        json_add_count(json, NULL, request->ids.items[at]);
    }
    json_end(json);
}

static void add_usage(struct json_writer *json, const struct request *request, uint32_t made, bool is_last)
{
    json_begin_object(json, "usage");
    json_add_count(json, "prompt_tokens", request->prompt_tokens);
    json_add_count(json, "completion_tokens", made);
    if (is_last) {
        buf_printf(json_add_raw(json, "prompt_tokens_details"), "{\"cached_tokens\":%u}", request->cached_tokens);
    }
    json_end(json);
}

static void begin_choice(struct json_writer *json, const struct request *request, uint32_t made)
{
    if (request->counts_always || !request->is_streamed) {
        add_usage(json, request, made, !request->is_streamed);
    }
    json_begin_array(json, "choices");
    json_begin_object(json, NULL);
    if (request->finish != NULL && made > 0) {
        json_add_text(json, "finish_reason", request->finish);
    }
}

/* A model that gives empty answers would have chosen another token at each place of the prompt. */
static void add_prompt_scores(struct json_writer *json, const struct request *request)
{
    json_begin_array(json, "prompt_logprobs");
    json_add_null(json, NULL);
    for (uint32_t at = 1; at < request->prompt_tokens; at++) {
        const uint32_t id = request->ids.items[at];
        buf_printf(json_add_raw(json, NULL), "{\"%u\":{\"logprob\":-1},\"%u\":{\"logprob\":%g}}", id, id ^ 1,
                   request->flaw == SIMSERVER_EMPTY ? -0.5 : -2);
    }
    json_end(json);
}

static void add_vllm_ids(struct json_writer *json, const struct request *request)
{
    if (request->scores_prompt) {
        add_prompt_scores(json, request);
    }
    begin_choice(json, request, request_made(request));
    add_ids(json, "token_ids", request, request->sent, request_length(request));
    if (request->has_scores) {
        json_begin_object(json, "logprobs");
        json_begin_array(json, "content");
        for (uint32_t at = request->sent; at < request_length(request); at++) {
            buf_printf(json_add_raw(json, NULL),
                       "{\"token_id\":%u,\"logprob\":-1,\"top_logprobs\":[{\"token_id\":%u,\"logprob\":-1}]}",
                       request->ids.items[at], request->ids.items[at]);
        }
    }
}

static void add_sglang_ids(struct json_writer *json, const struct request *request)
{
    add_ids(json, "output_ids", request, request->sent, request_length(request));
    json_begin_object(json, "meta_info");
    json_add_count(json, "prompt_tokens", request->prompt_tokens);
    json_add_count(json, "cached_tokens", request->cached_tokens);
    for (int is_top = 0; request->has_scores && is_top < 2; is_top++) {
        json_begin_array(json, is_top ? "output_top_logprobs" : "output_token_logprobs");
        for (uint32_t at = request->sent; at < request_length(request); at++) {
            buf_printf(json_add_raw(json, NULL), is_top ? "[[-1,%u,null]]" : "[-1,%u,null]", request->ids.items[at]);
        }
        json_end(json);
    }
    if (request->finish != NULL) {
        json_begin_object(json, "finish_reason");
        json_add_text(json, "type", request->finish);
    }
}

/* ---- chats and transcriptions */

const char *outputs_text_of(uint32_t id, char letter[2])
{
    static const char *const markers[] = {
        ['<'] = "<think>", ['>'] = "</think>", ['('] = "<call>", [')'] = "</call>", ['$'] = "<end>"};
    letter[0] = (char)id;
    letter[1] = '\0';
    return id < COUNT_OF(markers) && markers[id] != NULL ? markers[id] : letter;
}

static void add_chat_scores(struct json_writer *json, const struct request *request)
{
    json_begin_object(json, "logprobs");
    json_begin_array(json, "content");
    for (uint32_t at = request->sent; at < request_length(request); at++) {
        json_begin_object(json, NULL);
        json_add_text(json, "token", outputs_text_of(request->ids.items[at], (char[2]){0}));
        json_add_integer(json, "logprob", -1);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

static uint32_t part_after(uint32_t part, uint32_t id)
{
    if (id == '<' || id == '(') {
        return id;
    }
    return id == '>' || id == ')' ? 0 : part;
}

/* The new letters that are in that part of the answer. */
static void add_letters(struct json_writer *json, const char *key, const struct request *request, uint32_t wanted)
{
    bool has_begun = false;
    for (uint32_t at = request->sent, part = request->open_part; at < request_length(request); at++) {
        const uint32_t id = request->ids.items[at];
        part = part_after(part, id);
        if (part != wanted || !islower((int)id)) {
            continue;
        }
        if (!has_begun) {
            buf_append_u8(json_add_raw(json, key), '"');
        }
        has_begun = true;
        buf_append_u8(json->out, (uint8_t)id);
    }
    buf_append_text(json->out, has_begun ? "\"" : "");
}

static void add_call_token(struct json_writer *json, struct request *request, uint32_t id)
{
    request->calls += id == '(';
    json_begin_object(json, NULL);
    json_add_count(json, "index", request->calls - 1);
    if (id == '(') {
        json_add_printf(json, "id", "call_%" PRIx64 "_%u", request->arrived_us, request->calls);
        json_add_text(json, "type", "function");
    }
    json_begin_object(json, "function");
    if (id == '(') {
        json_add_text(json, "name", SIMSERVER_TOOL);
        json_add_text(json, "arguments", "{\"text\":\"");
    } else {
        json_add_text(json, "arguments", id == ')' ? "\"}" : (char[]){(char)id, '\0'});
    }
    json_end(json);
    json_end(json);
}

/* A delta of several tokens does not tell their order. For example, its text may have come after the end of its call. */
static void add_delta(const struct simserver *server, struct json_writer *json, struct request *request)
{
    begin_choice(json, request, request_made(request));
    if (request->returns_ids) {
        add_ids(json, "token_ids", request, request->sent, request_length(request));
    }
    if (request->has_scores) {
        add_chat_scores(json, request);
    }
    json_begin_object(json, "delta");
    add_letters(json, is_sglang(server) ? "reasoning_content" : "reasoning", request, '<');
    add_letters(json, "content", request, 0);
    const unsigned depth = json->depth;
    for (uint32_t at = request->sent; at < request_length(request); at++) {
        const uint32_t id = request->ids.items[at];
        if (id == '(' || request->open_part == '(') {
            if (json->depth == depth) {
                json_begin_array(json, "tool_calls");
            }
            add_call_token(json, request, id);
        }
        request->open_part = part_after(request->open_part, id);
    }
}

static void write_role(struct simserver *server, const struct request *request)
{
    struct json_writer json = begin_value(server, true);
    if (request->returns_ids) {
        add_ids(&json, "prompt_token_ids", request, 0, request->prompt_tokens);
    }
    begin_choice(&json, request, 0);
    buf_append_text(json_add_raw(&json, "delta"), "{\"role\":\"assistant\",\"content\":\"\"}");
    end_value(&json);
}

static void add_transcript(const struct simserver *server, struct json_writer *json, const struct request *request)
{
    if (request->flaw == SIMSERVER_EMPTY) {
        json_add_text(json, "text", "");
    }
    add_letters(json, "text", request, 0);
    buf_printf(json_add_raw(json, "usage"), "{\"type\":\"duration\",\"seconds\":%u}",
               request->max_tokens / SIMSERVER_AUDIO_TOKENS);
    buf_printf(json_add_raw(json, "segments"), "[{\"start\":0,\"end\":1,\"text\":\"%*s\"}]",
               (int)(server->config.segment_bytes * request_made(request)), "");
}

/* ---- all answers */

static void write_new_tokens(struct simserver *server, struct request *request)
{
    if (request->form == FORM_CHAT && request->sent == request->prompt_tokens) {
        write_role(server, request);
    }
    struct json_writer json = begin_value(server, request->is_streamed);
    if (request->form == FORM_CHAT) {
        add_delta(server, &json, request);
    } else if (request->form == FORM_TRANSCRIPTION) {
        add_transcript(server, &json, request);
    } else {
        (is_sglang(server) ? add_sglang_ids : add_vllm_ids)(&json, request);
    }
    end_value(&json);
}

static void write_last_events(struct simserver *server, const struct request *request)
{
    if (request->form == FORM_CHAT || !is_sglang(server)) {
        struct json_writer json = begin_value(server, true);
        add_usage(&json, request, request_made(request), true);
        json_begin_array(&json, "choices");
        end_value(&json);
    }
    buf_append_text(&server->text, "data: [DONE]\n\n");
}

void outputs_add_token(struct simserver *server, struct request *request)
{
    const uint32_t id = next_id(server, request);
    *ARRAY_PUSH(&request->ids) = id;
    if (request->flaw == SIMSERVER_EMPTY || (request->form == FORM_CHAT && id == '$')) {
        request->finish = request->calls > 0 ? "tool_calls" : "stop";
    } else if (request_made(request) == request->max_tokens) {
        request->finish = "length";
    }
    const uint32_t tokens = request_length(request) - request->sent;
    const bool is_due = request->is_streamed && (request_made(request) == 1 || tokens >= request->event_tokens);
    if (!is_due && request->finish == NULL) {
        return;
    }
    if (request->form != FORM_DIRECT) {
        write_new_tokens(server, request);
    }
    request->sent += tokens;
    outputs_send(server, (struct simserver_output){.kind = SIMSERVER_PART,
                                                   .call = request->call,
                                                   .status = 200,
                                                   .tokens = tokens,
                                                   .cached_tokens = request->cached_tokens});
    const bool stays_open =
        server->faults.withholds_usage && request->form == FORM_IDS && request->is_streamed && !is_sglang(server);
    if (request->finish == NULL || stays_open) {
        return;
    }
    if (request->form != FORM_DIRECT && request->is_streamed) {
        write_last_events(server, request);
    }
    outputs_end(server, request->call, 200);
}
