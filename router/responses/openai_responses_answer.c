/* openai_responses_answer: see openai_responses_answer.h. */
#include "router/responses/openai_responses_answer.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "router/openai/answer/openai_answer.h"
#include "router/openai/answer/openai_summary.h"
#include "router/openai/openai_translate.h"
#include "router/responses/openai_responses_input.h"

enum { TEXT_BYTES_MAX = 64 << 20, PROGRESS_PARTS = 32 /* of a summary, between two events */ };

struct responses *responses_new(const struct openai_request *asked)
{
    struct responses *responses = mem_new(struct responses);
    responses->asked = asked;
    buf_init(&responses->name, TEXT_BYTES_MAX);
    buf_init(&responses->text, TEXT_BYTES_MAX);
    buf_init(&responses->scores, JSON_LENGTH_MAX);
    buf_init(&responses->output, JSON_LENGTH_MAX);
    buf_init(&responses->tools, JSON_LENGTH_MAX);
    return responses;
}

void responses_free(struct responses *responses)
{
    if (responses != NULL) {
        responses_offer_free(&responses->offer);
        buf_free(&responses->name);
        buf_free(&responses->text);
        buf_free(&responses->scores);
        buf_free(&responses->output);
        buf_free(&responses->tools);
        mem_free(responses);
    }
}

/* ---- the response object */

/* Members of the client's own request, and what they mean when they are absent. */
static const struct {
    const char *name, *otherwise;
} repeated[] = {
    {"instructions", "null"},
    {"max_output_tokens", "null"},
    {"max_tool_calls", "null"},
    {"previous_response_id", "null"},
    {"prompt_cache_key", "null"},
    {"safety_identifier", "null"},
    {"metadata", "{}"},
    {"parallel_tool_calls", "true"},
    {"reasoning", "{\"effort\":null,\"summary\":null}"},
    {"text", "{\"format\":{\"type\":\"text\"}}"},
    {"tool_choice", "\"auto\""},
    {"tools", "[]"},
};

/* The Open Responses schema requires members that a client may leave out of an object in this place, and of this type. */
static const char *const required[][3] = {
    {"tools", "function", "{\"description\":null,\"parameters\":null,\"strict\":false}"},
    {"format", "json_schema", "{\"description\":\"\",\"strict\":false}"},
    {"tool_choice", "allowed_tools", "{\"mode\":\"auto\"}"},
};

/* The object with those, or else with the members of `defaults`. `name` is where it stands. */
static struct json *completed(const struct json *value, const char *name, const char *defaults)
{
    struct json *all = NULL;
    for (size_t i = 0; i < COUNT_OF(required); i++) {
        defaults = strcmp(name, required[i][0]) == 0 && json_is_string(json_get(value, "type"), required[i][1])
                       ? required[i][2]
                       : defaults;
    }
    if (json_kind(value) != JSON_OBJECT || defaults[0] != '{') {
        return json_share(value);
    }
    CHECK(json_parse(bytes_of_text(defaults), &all, &(struct error){0}) == STATUS_OK);
    struct bytes key;
    const struct json *member;
    for (void *at = NULL; json_next(value, &at, &key, &member);) {
        if (json_kind(member) != JSON_NULL) {
            json_put(all, key, completed(member, (const char *)key.data, ""));
        }
    }
    return all;
}

static void write_completed(struct buf *out, const struct json *value, const char *name, const char *defaults)
{
    struct json *all = completed(value, name, defaults);
    json_write_value(out, all);
    json_free(all);
}

static void write_tools(struct buf *out, const struct json *tools)
{
    buf_append_u8(out, '[');
    for (size_t i = 0; i < json_count(tools); i++) {
        buf_append_text(out, i > 0 ? "," : "");
        write_completed(out, json_at(tools, i), "tools", "");
    }
    buf_append_u8(out, ']');
}

/* `tools` keeps their text for the next call, unless it is NULL. */
static void write_repeated(struct json_writer *json, const struct openai_request *asked, struct buf *tools)
{
    for (size_t i = 0; i < COUNT_OF(repeated); i++) {
        const struct json *value =
            json_get(asked->stored.body != NULL ? asked->stored.body : asked->original, repeated[i].name);
        struct buf *out = json_add_raw(json, repeated[i].name);
        if (json_kind(value) == JSON_NULL) {
            buf_append_text(out, repeated[i].otherwise);
        } else if (strcmp(repeated[i].name, "tools") == 0) {
            if (tools == NULL || tools->length == 0) {
                write_tools(tools != NULL ? tools : out, value);
            }
            buf_append_bytes(out, tools != NULL ? buf_bytes(tools) : (struct bytes){0});
        } else {
            write_completed(out, value, repeated[i].name, repeated[i].otherwise);
        }
    }
}

void responses_write_repeated(const struct openai_request *asked, struct buf *out)
{
    const struct json *input = json_get(asked->original, "input");
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    write_repeated(&json, asked, NULL);
    json_begin_array(&json, "input");
    for (size_t i = 0; i < json_count(input); i++) {
        if (responses_item_has_tools(json_at(input, i))) {
            json_write_value(json_add_raw(&json, NULL), json_at(input, i));
        }
    }
    json_end(&json);
    json_end(&json);
}

void responses_write_usage(struct buf *out, const struct openai_usage *usage)
{
    buf_printf(out,
               "{\"input_tokens\":%" PRIu64 ",\"input_tokens_details\":{\"cached_tokens\":%" PRIu64
               ",\"cache_write_tokens\":%" PRIu64 "},\"output_tokens\":%" PRIu64
               ",\"output_tokens_details\":{\"reasoning_tokens\":%" PRIu64 "},\"total_tokens\":%" PRIu64 "}",
               usage->prompt_tokens, usage->cached_tokens, usage->written_tokens, usage->completion_tokens,
               usage->reasoning_tokens, usage->prompt_tokens + usage->completion_tokens);
}

/* usage, error: NULL where there is none. */
static void write_response(struct buf *out, struct responses *responses, const struct openai_answer *answer,
                           const char *status, const struct openai_usage *usage, const char *error)
{
    const struct openai_sampling *sampling = &responses->asked->sampling;
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", answer->id);
    json_add_text(&json, "object", "response");
    json_add_count(&json, "created_at", answer->created_s);
    if (strcmp(status, "completed") == 0) {
        json_add_count(&json, "completed_at", answer->completed_s);
    } else {
        json_add_null(&json, "completed_at");
    }
    json_add_text(&json, "status", status);
    json_add_bytes(&json, "model", answer->model);
    json_begin_array(&json, "output");
    buf_append_bytes(out, buf_bytes(&responses->output));
    json_end(&json);
    if (usage != NULL) {
        responses_write_usage(json_add_raw(&json, "usage"), usage);
    } else {
        json_add_null(&json, "usage");
    }
    if (error != NULL) {
        json_begin_object(&json, "error");
        json_add_text(&json, "code", "server_error");
        json_add_text(&json, "message", error);
        json_end(&json);
    } else {
        json_add_null(&json, "error");
    }
    buf_append_text(json_add_raw(&json, "incomplete_details"),
                    strcmp(status, "incomplete") == 0 ? "{\"reason\":\"max_output_tokens\"}" : "null");
    json_add_number(&json, "temperature", sampling->temperature);
    json_add_number(&json, "top_p", sampling->top_p);
    json_add_number(&json, "presence_penalty", sampling->presence_penalty);
    json_add_number(&json, "frequency_penalty", sampling->frequency_penalty);
    write_repeated(&json, responses->asked, &responses->tools);
    json_add_bool(&json, "background", false);
    json_add_bool(&json, "store", answer->is_stored);
    json_add_count(&json, "top_logprobs", responses->asked->scores > 0 ? responses->asked->scores - 1 : 0);
    json_add_text(&json, "truncation", "disabled");
    json_add_text(&json, "service_tier", answer->tier != NULL ? answer->tier : "default");
    json_end(&json);
}

/* ---- items */

static const char *random_part(const struct openai_answer *answer)
{
    const char *begin = strpbrk(answer->id, "_-");
    return begin != NULL ? begin + 1 : answer->id;
}

/* Of the answer's random part and the item's number, so that a resumed stream goes on with the same. */
static void write_item_id(struct buf *out, const struct responses *responses, const struct openai_answer *answer)
{
    const char *kind = responses->asked->summarizes        ? "cmp"
                       : responses->kind == PART_CONTENT   ? "msg"
                       : responses->kind == PART_REASONING ? "rs"
                       : responses->tool != NULL           ? responses->tool->id
                                                           : "fc";
    buf_printf(out, "\"%s_%s%02zx\"", kind, random_part(answer), responses->items - 1);
}

static void write_scores(struct buf *out, struct bytes scores)
{
    buf_append_text(out, ",\"logprobs\":[");
    buf_append_bytes(out, scores);
    buf_append_u8(out, ']');
}

static void write_text_part(struct buf *out, const struct responses *responses)
{
    if (responses->kind == PART_CONTENT) {
        buf_append_text(out, "{\"type\":\"output_text\",\"annotations\":[]");
        write_scores(out, buf_bytes(&responses->scores));
    } else {
        buf_append_text(out, "{\"type\":\"reasoning_text\"");
    }
    buf_append_text(out, ",\"text\":");
    json_write_string(out, buf_bytes(&responses->text));
    buf_append_u8(out, '}');
}

static void write_name(struct json_writer *json, const struct responses *responses)
{
    json_add_bytes(json, "name", buf_bytes(&responses->name));
    if (responses->group != NULL) {
        json_write_value(json_add_raw(json, "namespace"), responses->group);
    }
}

/* As its client has the call: a text, or JSON that is an object there. */
static void write_tool_call(struct json_writer *json, const struct responses *responses,
                            const struct openai_answer *answer, bool is_new)
{
    const struct responses_tool *tool = responses->tool;
    struct buf value;
    buf_init(&value, JSON_LENGTH_MAX);
    json_add_text(json, "type", tool->call);
    openai_write_call_id(json_add_raw(json, "call_id"), answer, 0, responses->call);
    if (tool->name == NULL) {
        write_name(json, responses);
    }
    buf_append_text(json->out, tool->members != NULL ? tool->members : "");
    if (tool->name != NULL || !is_new) {
        responses_tool_write(tool, buf_bytes(&responses->text), &value);
    }
    if (tool->name == NULL) {
        json_add_bytes(json, tool->member, buf_bytes(&value));
    } else {
        buf_append_bytes(json_add_raw(json, tool->member), buf_bytes(&value));
    }
    buf_free(&value);
}

/* The open item as it is. `is_new`: it has no content yet. */
static void write_item(struct buf *out, const struct responses *responses, const struct openai_answer *answer,
                       const char *status, bool is_new)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    write_item_id(json_add_raw(&json, "id"), responses, answer);
    if (responses->asked->summarizes) {
        json_add_text(&json, "type", "compaction");
        openai_write_thought(json_add_raw(&json, "encrypted_content"),
                             is_new ? BYTES_LITERAL("") : buf_bytes(&responses->text));
        json_end(&json);
        return;
    }
    json_add_text(&json, "status", status);
    if (responses->kind == PART_CALL && responses->tool != NULL) {
        write_tool_call(&json, responses, answer, is_new);
    } else if (responses->kind == PART_CALL) {
        json_add_text(&json, "type", "function_call");
        openai_write_call_id(json_add_raw(&json, "call_id"), answer, 0, responses->call);
        write_name(&json, responses);
        json_add_bytes(&json, "arguments", buf_bytes(&responses->text));
    } else {
        buf_append_text(out, responses->kind == PART_CONTENT ? ",\"type\":\"message\",\"role\":\"assistant\""
                                                             : ",\"type\":\"reasoning\",\"summary\":[]");
        json_begin_array(&json, "content");
        if (!is_new) {
            write_text_part(json_add_raw(&json, NULL), responses);
        }
        json_end(&json);
    }
    if (responses->kind == PART_REASONING && !is_new && responses->asked->wants_thoughts) {
        openai_write_thought(json_add_raw(&json, "encrypted_content"), buf_bytes(&responses->text));
    }
    json_end(&json);
}

/* ---- events */

static void begin_event(struct buf *events, struct responses *responses, const char *type)
{
    buf_printf(events, "event: response.%s\ndata: {\"type\":\"response.%s\",\"sequence_number\":%" PRIu64, type, type,
               responses->sequence++);
}

static void end_event(struct buf *events)
{
    buf_append_text(events, "}\n\n");
}

static void write_response_event(struct buf *events, struct responses *responses, const struct openai_answer *answer,
                                 const char *type, const char *status, const struct openai_usage *usage,
                                 const char *error)
{
    begin_event(events, responses, type);
    buf_append_text(events, ",\"response\":");
    write_response(events, responses, answer, status, usage, error);
    end_event(events);
}

static void write_item_event(struct buf *events, struct responses *responses, const struct openai_answer *answer,
                             const char *type, const char *status, bool is_new)
{
    begin_event(events, responses, type);
    buf_printf(events, ",\"output_index\":%zu,\"item\":", responses->items - 1);
    write_item(events, responses, answer, status, is_new);
    end_event(events);
}

/* An event about the open item: where it stands, then its own members. */
static void begin_inner_event(struct buf *events, struct responses *responses, const struct openai_answer *answer,
                              const char *type)
{
    begin_event(events, responses, type);
    buf_printf(events, ",\"output_index\":%zu,\"item_id\":", responses->items - 1);
    write_item_id(events, responses, answer);
    buf_append_text(events, responses->kind == PART_CALL ? "" : ",\"content_index\":0");
}

static void write_part_event(struct buf *events, struct responses *responses, const struct openai_answer *answer,
                             const char *type)
{
    begin_inner_event(events, responses, answer, type);
    buf_append_text(events, ",\"part\":");
    write_text_part(events, responses);
    end_event(events);
}

static const struct {
    const char *delta, *done, *whole; /* the member that has the whole text in the end */
} names[] = {
    [PART_CONTENT] = {"output_text.delta", "output_text.done", "text"},
    [PART_REASONING] = {"reasoning_text.delta", "reasoning_text.done", "text"},
    [PART_CALL] = {"function_call_arguments.delta", "function_call_arguments.done", "arguments"},
};

static void write_text_event(struct buf *events, struct responses *responses, const struct openai_answer *answer,
                             const char *type, const char *member, struct bytes text, struct bytes scores)
{
    begin_inner_event(events, responses, answer, type);
    if (responses->kind == PART_CONTENT) {
        write_scores(events, scores);
    }
    buf_printf(events, ",\"%s\":", member);
    json_write_string(events, text);
    end_event(events);
}

/* ---- the way through an answer */

static const struct responses_function *find_function(struct responses *responses, struct bytes name)
{
    if (responses->offer.count == 0) {
        struct openai_ignored ignored = {0};
        struct openai_error error;
        /* The request has passed this before. */
        (void)responses_offer_read(&responses->offer, responses->asked->original, &ignored, &error);
        openai_ignored_free(&ignored);
    }
    return responses_offer_find(&responses->offer, name);
}

static void open_item(struct responses *responses, const struct openai_answer *answer, enum part_kind kind, size_t call,
                      struct bytes name, struct buf *events)
{
    responses->open = true;
    responses->items++;
    responses->kind = kind;
    responses->call = call;
    buf_clear(&responses->text);
    buf_clear(&responses->scores);
    buf_clear(&responses->name);
    const struct responses_function *function = kind == PART_CALL ? find_function(responses, name) : NULL;
    responses->tool = function != NULL ? function->tool : NULL;
    responses->group = function != NULL ? json_get(function->group, "name") : NULL;
    buf_append_bytes(&responses->name,
                     responses->group != NULL ? json_string(json_get(function->entry, "name")) : name);
    if (events != NULL && responses->tool == NULL) {
        write_item_event(events, responses, answer, "output_item.added", "in_progress", true);
        if (kind != PART_CALL) {
            write_part_event(events, responses, answer, "content_part.added");
        }
    }
}

/* What the client gets is known when the call is whole. */
static void write_tool_events(struct responses *responses, const struct openai_answer *answer, struct buf *events)
{
    write_item_event(events, responses, answer, "output_item.added", "in_progress", true);
    if (responses->tool->name == NULL) {
        struct buf text;
        buf_init(&text, TEXT_BYTES_MAX);
        responses_tool_write(responses->tool, buf_bytes(&responses->text), &text);
        write_text_event(events, responses, answer, "custom_tool_call_input.delta", "delta", buf_bytes(&text),
                         (struct bytes){0});
        write_text_event(events, responses, answer, "custom_tool_call_input.done", "input", buf_bytes(&text),
                         (struct bytes){0});
        buf_free(&text);
    }
}

static void close_item(struct responses *responses, const struct openai_answer *answer, struct buf *events)
{
    if (!responses->open) {
        return;
    }
    const char *status = responses->cut ? "incomplete" : "completed";
    if (events != NULL) {
        const enum part_kind kind = responses->kind;
        if (responses->tool != NULL) {
            write_tool_events(responses, answer, events);
        } else {
            write_text_event(events, responses, answer, names[kind].done, names[kind].whole,
                             buf_bytes(&responses->text), buf_bytes(&responses->scores));
        }
        if (kind != PART_CALL) {
            write_part_event(events, responses, answer, "content_part.done");
        }
        write_item_event(events, responses, answer, "output_item.done", status, false);
    }
    buf_append_text(&responses->output, responses->output.length > 0 ? "," : "");
    write_item(&responses->output, responses, answer, status, false);
    responses->open = false;
}

/* The one item of a compaction is told when it is whole. Until then, events only show that the model works. */
static void add_to_summary(struct responses *responses, const struct openai_answer *answer, struct bytes text,
                           struct buf *events)
{
    responses->items = 1;
    buf_append_bytes(&responses->text, text);
    if (events != NULL && responses->parts++ % PROGRESS_PARTS == 0) {
        begin_event(events, responses, "compaction.compacting");
        buf_append_text(events, ",\"output_index\":0,\"item_id\":");
        write_item_id(events, responses, answer);
        end_event(events);
    }
}

static void finish_summary(struct responses *responses, const struct openai_answer *answer, const char *finish,
                           struct buf *events)
{
    responses->fault = openai_summary_fault(buf_bytes(&responses->text), finish);
    if (responses->fault != NULL || responses->output.length > 0) {
        return;
    }
    if (events != NULL) {
        write_item_event(events, responses, answer, "output_item.added", "in_progress", true);
        write_item_event(events, responses, answer, "output_item.done", "completed", false);
    }
    write_item(&responses->output, responses, answer, "completed", false);
}

void responses_begin(struct responses *responses, const struct openai_answer *answer, struct buf *events)
{
    if (events != NULL) {
        write_response_event(events, responses, answer, "created", "in_progress", NULL, NULL);
        write_response_event(events, responses, answer, "in_progress", "in_progress", NULL, NULL);
    }
}

void responses_part(struct responses *responses, const struct openai_answer *answer, enum part_kind kind, size_t call,
                    struct bytes text, struct logprobs *scores, struct buf *events)
{
    if (kind != PART_CONTENT && scores != NULL) {
        logprobs_drop(scores);
    }
    if (responses->asked->summarizes) {
        add_to_summary(responses, answer, kind == PART_CONTENT ? text : (struct bytes){0}, events);
        return;
    }
    if (kind == PART_REASONING && answer->hides_thoughts) {
        return;
    }
    if (kind == PART_CALL) {
        close_item(responses, answer, events);
        open_item(responses, answer, kind, call, text, events);
        return;
    }
    const enum part_kind item = kind == PART_ARGUMENTS ? PART_CALL : kind;
    if (!responses->open || responses->kind != item) {
        CHECK(item != PART_CALL); /* its name comes first */
        close_item(responses, answer, events);
        open_item(responses, answer, item, 0, (struct bytes){0}, events);
    }
    if (text.length == 0) {
        return;
    }
    const size_t scored = responses->scores.length;
    if (kind == PART_CONTENT && scores != NULL && scores->count > 0) {
        buf_append_text(&responses->scores, scored > 0 ? "," : "");
        logprobs_write_entries(scores, &responses->scores);
    }
    buf_append_bytes(&responses->text, text);
    if (events != NULL && responses->tool == NULL) {
        const struct bytes all = buf_bytes(&responses->scores);
        const size_t before = scored > 0 && all.length > scored ? scored + 1 : scored; /* behind the comma */
        write_text_event(events, responses, answer, names[item].delta, "delta", text,
                         all.length > before ? bytes_of(all.data + before, all.length - before) : (struct bytes){0});
    }
}

void responses_finish(struct responses *responses, const struct openai_answer *answer, const char *finish,
                      struct buf *events)
{
    if (responses->asked->only_scores) { /* it has only warmed the cache */
        return;
    }
    if (responses->asked->summarizes) {
        finish_summary(responses, answer, finish, events);
        return;
    }
    if (responses->items == 0) { /* an answer without a word is an empty text */
        open_item(responses, answer, PART_CONTENT, 0, (struct bytes){0}, events);
    }
    responses->cut = strcmp(finish, "length") == 0;
    close_item(responses, answer, events);
}

static const char *outcome_of(const struct responses *responses)
{
    if (responses->fault != NULL) {
        return "failed";
    }
    return responses->cut ? "incomplete" : "completed";
}

void responses_write_end(struct responses *responses, const struct openai_answer *answer,
                         const struct openai_usage *usage, struct buf *events)
{
    const char *how = outcome_of(responses);
    write_response_event(events, responses, answer, how, how, usage, responses->fault);
}

void responses_write_whole(struct responses *responses, const struct openai_answer *answer,
                           const struct openai_usage *usage, struct buf *out)
{
    write_response(out, responses, answer, outcome_of(responses), usage, responses->fault);
}

void responses_write_compacted(struct responses *responses, const struct openai_answer *answer,
                               const struct openai_usage *usage, struct buf *out)
{
    const struct json *input = json_get(responses->asked->original, "input");
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", answer->id);
    json_add_text(&json, "object", "response.compaction");
    json_add_count(&json, "created_at", answer->created_s);
    json_begin_array(&json, "output");
    for (size_t i = 0; i < json_count(input); i++) {
        if (responses_is_instruction(json_at(input, i))) {
            json_write_value(json_add_raw(&json, NULL), json_at(input, i));
        }
    }
    buf_append_bytes(json_add_raw(&json, NULL), buf_bytes(&responses->output));
    json_end(&json);
    responses_write_usage(json_add_raw(&json, "usage"), usage);
    json_end(&json);
}

void responses_write_failed(struct responses *responses, const struct openai_answer *answer,
                            const struct openai_error *error, struct buf *events)
{
    write_response_event(events, responses, answer, "failed", "failed", NULL, error->message);
}
