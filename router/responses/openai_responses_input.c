/* openai_responses_input: see openai_responses_input.h. */
#include "router/responses/openai_responses_input.h"

#include <stdio.h>

#include "base/check.h"
#include "proto/settings.h"
#include "router/openai/openai_pins.h"
#include "router/openai/openai_translate.h"
#include "router/openai/openai_values.h"
#include "router/responses/openai_responses_offer.h"
#include "text/chat/message.h"

struct conversation {
    struct json *messages;
    struct json *turn;    /* the assistant's message that the next item may join, not yet in the list; NULL: none */
    struct json *calls;   /* of it; NULL: none yet */
    bool has_text;        /* it has */
    size_t earlier_items; /* as in struct openai_stored */
    bool summarizes;      /* the last item asks for a compaction */
    struct openai_ignored *ignored;
    struct openai_images *images;
    struct openai_error *error;
};

static void end_turn(struct conversation *it)
{
    if (it->turn != NULL) {
        json_push(it->messages, it->turn);
    }
    it->turn = it->calls = NULL;
    it->has_text = false;
}

static struct json *new_message(const char *role)
{
    struct json *message = json_new_object();
    openai_put(message, "role", json_new_text(bytes_of_text(role)));
    return message;
}

static struct json *add_message(struct conversation *it, const char *role)
{
    struct json *message = new_message(role);
    end_turn(it);
    json_push(it->messages, message);
    return message;
}

static struct json *assistant(struct conversation *it)
{
    if (it->turn == NULL) {
        it->turn = new_message("assistant");
    }
    return it->turn;
}

/* The text of a content part; NULL: *error says why not. */
static const struct json *text_of_part(struct conversation *it, const struct json *part, const char *at)
{
    static const char *const types[][2] = {
        {"input_text", "text"}, {"output_text", "text"},
        {"text", "text"},       {"reasoning_text", "text"},
        {"refusal", "refusal"}, {"encrypted_content", "encrypted_content"}}; /* plain text, between agents */
    char param[OPENAI_PARAM_MAX];
    const struct json *type = json_get(part, "type");
    if (json_kind(part) != JSON_OBJECT) {
        openai_wrong_type(it->error, at, "an object", openai_kind_name(part));
        return NULL;
    }
    for (size_t i = 0; i < COUNT_OF(types); i++) {
        if (!json_is_string(type, types[i][0])) {
            continue;
        }
        const struct json *text = json_get(part, types[i][1]);
        if (json_kind(text) == JSON_STRING) {
            return text;
        }
        (void)snprintf(param, sizeof(param), "%s.%s", at, types[i][1]);
        openai_wrong_type(it->error, param, "a string", openai_kind_name(text));
        return NULL;
    }
    (void)snprintf(param, sizeof(param), "%s.type", at);
    openai_fail(it->error, 400, "invalid_value", param,
                "Invalid value: '%.64s'. Supported values are: 'input_text', 'output_text' and, from a user or a tool, "
                "'input_image'.",
                json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
    return NULL;
}

struct json *responses_json_as_text(const struct json *value)
{
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    json_write_value(&text, value);
    struct json *made = json_new_text(buf_bytes(&text));
    buf_free(&text);
    return made;
}

/* The same as a value of its own, or the note for a part that is not text. */
static struct json *take_part(struct conversation *it, const struct json *message, const struct json *part,
                              const char *at)
{
    static const char *const unread[] = {"input_file", "input_audio", "input_video"};
    if (json_is_string(json_get(part, "type"), "input_image") &&
        (message_is(message, "user") || message_is(message, "tool"))) {
        return openai_images_add(it->images, part, at, message_is(message, "tool"), it->error);
    }
    if (json_is_string(json_get(part, "type"), "input_json")) {
        return responses_json_as_text(json_get(part, "data"));
    }
    for (size_t i = 0; i < COUNT_OF(unread) && message_is(message, "tool"); i++) {
        if (json_is_string(json_get(part, "type"), unread[i])) {
            return openai_leave_out(it->ignored, at, json_get(part, "type"));
        }
    }
    const struct json *text = text_of_part(it, part, at);
    return text != NULL ? json_share(text) : NULL;
}

/* A string, or an array of parts: one of them is as good as the string. */
static bool put_content(struct conversation *it, struct json *message, const char *name, const struct json *content,
                        const char *at)
{
    if (json_kind(content) == JSON_STRING) {
        openai_put(message, name, json_share(content));
        return true;
    }
    if (json_kind(content) != JSON_ARRAY) {
        return openai_wrong_type(it->error, at, "a string or an array of content parts", openai_kind_name(content));
    }
    struct json *parts = json_new_array();
    for (size_t i = 0; i < json_count(content); i++) {
        char param[OPENAI_PARAM_MAX - 16];
        (void)snprintf(param, sizeof(param), "%s[%zu]", at, i);
        struct json *text = take_part(it, message, json_at(content, i), param);
        if (text == NULL) {
            json_free(parts);
            return false;
        }
        if (json_count(content) == 1) {
            openai_put(message, name, text);
            openai_copy_mark(message, json_at(content, i));
            json_free(parts);
            return true;
        }
        struct json *part = json_new_object();
        openai_put(part, "type", json_new_text(BYTES_LITERAL("text")));
        openai_put(part, "text", text);
        openai_copy_mark(part, json_at(content, i));
        json_push(parts, part);
    }
    openai_put(message, name, parts);
    return true;
}

/* ---- items */

static bool add_text(struct conversation *it, const struct json *item, const char *at)
{
    static const char *const known[] = {"type", "role", "content", "id", "status", "phase"};
    char param[OPENAI_PARAM_MAX - 32];
    const struct json *role = json_get(item, "role");
    if (setting_word_position("user|system|developer|assistant", json_string(role)) < 0) {
        (void)snprintf(param, sizeof(param), "%s.role", at);
        return openai_fail(it->error, 400, "invalid_value", param,
                           "Invalid value: '%.64s'. Supported values are: 'assistant', 'system', 'developer', and "
                           "'user'.",
                           json_text(role) != NULL ? json_text(role) : openai_kind_name(role));
    }
    openai_ignore_others(it->ignored, at, item, known, COUNT_OF(known));
    (void)snprintf(param, sizeof(param), "%s.content", at);
    const bool is_assistant = json_is_string(role, "assistant");
    if (is_assistant && (it->has_text || it->calls != NULL)) {
        end_turn(it); /* it has spoken already */
    }
    struct json *message = is_assistant ? assistant(it) : add_message(it, json_text(role));
    it->has_text = is_assistant;
    return put_content(it, message, "content", json_get(item, "content"), param);
}

static bool get_text(struct conversation *it, const struct json *item, const char *name, const char *at,
                     const struct json **out)
{
    char param[OPENAI_PARAM_MAX];
    (void)snprintf(param, sizeof(param), "%s.%s", at, name);
    *out = json_get(item, name);
    return openai_read_string(&(struct bytes){0}, param, *out, it->error);
}

/* Takes the name and the arguments. */
static void put_call(struct conversation *it, const struct json *id, struct json *name, struct json *arguments)
{
    struct json *message = assistant(it), *call = json_new_object(), *function = json_new_object();
    if (it->calls == NULL) {
        it->calls = json_new_array();
        openai_put(message, "tool_calls", it->calls);
    }
    json_push(it->calls, call);
    openai_put(call, "id", json_share(id));
    openai_put(call, "type", json_new_text(BYTES_LITERAL("function")));
    openai_put(call, "function", function);
    openai_put(function, "name", name);
    openai_put(function, "arguments", arguments);
}

static bool add_call(struct conversation *it, const struct json *item, const char *at)
{
    static const char *const known[] = {"type", "call_id", "name", "namespace", "arguments", "id", "status"};
    const struct json *id, *name, *arguments;
    if (!get_text(it, item, "call_id", at, &id) || !get_text(it, item, "name", at, &name) ||
        !get_text(it, item, "arguments", at, &arguments)) {
        return false;
    }
    openai_ignore_others(it->ignored, at, item, known, COUNT_OF(known));
    put_call(it, id, responses_function_name(json_get(item, "namespace"), name), json_share(arguments));
    return true;
}

/* Of a tool that is not a function for the client. */
static bool add_tool_call(struct conversation *it, const struct responses_tool *tool, const struct json *item,
                          const char *at)
{
    const struct json *id, *name = NULL;
    char param[OPENAI_PARAM_MAX];
    const struct json *value = json_get(item, tool->member);
    const enum json_kind wanted = tool->name == NULL ? JSON_STRING : JSON_OBJECT;
    if (!get_text(it, item, "call_id", at, &id) || (tool->name == NULL && !get_text(it, item, "name", at, &name))) {
        return false;
    }
    (void)snprintf(param, sizeof(param), "%s.%s", at, tool->member);
    if (json_kind(value) != wanted) {
        return openai_wrong_type(it->error, param, wanted == JSON_STRING ? "a string" : "an object",
                                 openai_kind_name(value));
    }
    put_call(it, id,
             tool->name == NULL ? responses_function_name(json_get(item, "namespace"), name)
                                : json_new_text(bytes_of_text(tool->name)),
             responses_tool_arguments(tool, item));
    return true;
}

static bool add_result(struct conversation *it, const struct json *item, const char *at)
{
    static const char *const known[] = {"type", "call_id", "name", "namespace", "output", "id", "status"};
    char param[OPENAI_PARAM_MAX - 32];
    const struct json *id = json_get(item, "name"); /* a tool may report without having been called */
    const bool is_unasked = json_kind(json_get(item, "call_id")) == JSON_NULL && json_kind(id) == JSON_STRING;
    if (!is_unasked && !get_text(it, item, "call_id", at, &id)) {
        return false;
    }
    openai_ignore_others(it->ignored, at, item, known, COUNT_OF(known));
    (void)snprintf(param, sizeof(param), "%s.output", at);
    struct json *message = add_message(it, "tool");
    openai_put(message, "tool_call_id", json_share(id));
    return put_content(it, message, "content", json_get(item, "output"), param);
}

/* One kind has the call's id as its own. */
static bool add_tool_result(struct conversation *it, const struct json *item, const char *at)
{
    const struct json *id;
    if (!get_text(it, item, json_kind(json_get(item, "call_id")) != JSON_NULL ? "call_id" : "id", at, &id)) {
        return false;
    }
    struct json *message = add_message(it, "tool");
    openai_put(message, "tool_call_id", json_share(id));
    openai_put(message, "content", responses_tool_result(item));
    return true;
}

/* The tools themselves are among the offered ones. */
static bool add_found_tools(struct conversation *it, const struct json *item, const char *at)
{
    const struct json *id;
    if (!get_text(it, item, "call_id", at, &id)) {
        return false;
    }
    struct buf names;
    buf_init(&names, JSON_LENGTH_MAX);
    responses_write_names(&names, json_get(item, "tools"));
    buf_append_text(&names, names.length > 0 ? " can be called now." : "No tools were found.");
    struct json *message = add_message(it, "tool");
    openai_put(message, "tool_call_id", json_share(id));
    openai_put(message, "content", json_new_text(buf_bytes(&names)));
    buf_free(&names);
    return true;
}

/* The note is the system's, or the model would learn to write such notes. It precedes the turn that is open. */
static bool add_note(struct conversation *it, const struct json *item, const char *at)
{
    const struct json *type = json_get(item, "type");
    const struct bytes output = json_string(json_get(item, "output"));
    struct buf note;
    buf_init(&note, JSON_LENGTH_MAX);
    buf_printf(&note, "[%s omitted: that tool is not available here%s", json_text(type),
               output.length > 0 ? ". Its output was:]\n" : "]");
    buf_append_bytes(&note, output);
    json_push(it->messages, message_new("system", buf_bytes(&note)));
    buf_free(&note);
    openai_ignore(it->ignored, at, json_string(type));
    return true;
}

static bool add_nothing(struct conversation *it, const struct json *item, const char *at)
{
    if (!json_is_string(json_get(item, "type"), "additional_tools")) { /* openai_responses_offer has taken all of it */
        openai_ignore(it->ignored, at, json_string(json_get(item, "type")));
    }
    return true;
}

static bool refuse(struct conversation *it, const struct json *item, const char *at)
{
    char param[OPENAI_PARAM_MAX];
    const struct json *type = json_get(item, "type");
    (void)snprintf(param, sizeof(param), "%s.type", at);
    return openai_fail(
        it->error, 400, "unsupported_parameter", param,
        "Unsupported item: '%s' needs the vendor's machines. Send the conversation's own messages, calls and outputs.",
        json_text(type));
}

bool responses_is_reference(const struct json *item)
{
    const struct json *type = json_get(item, "type");
    return json_is_string(type, "item_reference") ||
           (json_kind(type) == JSON_NULL && json_get(item, "id") != NULL && json_get(item, "role") == NULL);
}

/* What the model thought, in clear or as it was given for keeping. */
static bool add_thought(struct conversation *it, const struct json *item, const char *at)
{
    static const char *const known[] = {"type", "content", "encrypted_content", "summary", "id", "status"};
    char param[OPENAI_PARAM_MAX - 32];
    openai_ignore_others(it->ignored, at, item, known, COUNT_OF(known));
    if (it->has_text || it->calls != NULL) {
        end_turn(it);
    }
    const struct json *content = json_get(item, "content");
    if (json_count(content) > 0) {
        (void)snprintf(param, sizeof(param), "%s.content", at);
        struct buf joined;
        buf_init(&joined, JSON_LENGTH_MAX);
        for (size_t i = 0; i < json_count(content); i++) {
            const struct json *text = text_of_part(it, json_at(content, i), param);
            if (text == NULL) {
                buf_free(&joined);
                return false;
            }
            buf_append_bytes(&joined, json_string(text));
        }
        openai_put(assistant(it), "reasoning_content", json_new_text(buf_bytes(&joined)));
        buf_free(&joined);
        return true;
    }
    struct json *thought = openai_read_thought(json_get(item, "encrypted_content"));
    if (thought != NULL) {
        openai_put(assistant(it), "reasoning_content", thought);
    } else if (json_kind(json_get(item, "encrypted_content")) == JSON_STRING) {
        openai_ignore(it->ignored, at, BYTES_LITERAL("encrypted_content"));
    }
    return true;
}

/* A task or a report that another agent has written. */
static bool add_agents_text(struct conversation *it, const struct json *item, const char *at)
{
    char param[OPENAI_PARAM_MAX - 32];
    (void)snprintf(param, sizeof(param), "%s.content", at);
    return put_content(it, add_message(it, "user"), "content", json_get(item, "content"), param);
}

static bool add_trigger(struct conversation *it, const struct json *item, const char *at)
{
    (void)item, (void)at;
    it->summarizes = true;
    return true;
}

static bool add_summary(struct conversation *it, const struct json *item, const char *at)
{
    if (json_kind(json_get(item, "encrypted_content")) == JSON_NULL) { /* it only marks where a client has compacted */
        return add_nothing(it, item, at);
    }
    struct json *summary = openai_read_thought(json_get(item, "encrypted_content"));
    if (summary == NULL) {
        return refuse(it, item, at);
    }
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_append_text(&text, "The conversation so far was replaced by this summary of it. Go on from there.\n\n");
    buf_append_bytes(&text, json_string(summary));
    openai_put(add_message(it, "user"), "content", json_new_text(buf_bytes(&text)));
    buf_free(&text);
    json_free(summary);
    return true;
}

static bool add_item(struct conversation *it, const struct json *item, size_t index)
{
    static const struct {
        const char *type;
        bool (*add)(struct conversation *it, const struct json *item, const char *at);
    } kinds[] = {{"message", add_text},
                 {"function_call", add_call},
                 {"function_call_output", add_result},
                 {"custom_tool_call_output", add_result},
                 {"reasoning", add_thought},
                 {"tool_search_output", add_found_tools},
                 {"additional_tools", add_nothing},
                 {"configuration_update", add_nothing},
                 {"reasoning_deadline", add_nothing},
                 {"current_time_reminder", add_nothing},
                 {"agent_message", add_agents_text},
                 {"compaction", add_summary},
                 {"compaction_summary", add_summary},
                 {"context_compaction", add_summary},
                 {"compaction_trigger", add_trigger},
                 {"program", refuse},
                 {"program_output", refuse}};
    char at[32], param[OPENAI_PARAM_MAX];
    const bool is_earlier = index < it->earlier_items;
    (void)snprintf(at, sizeof(at), "%s[%zu]", is_earlier ? "stored" : "input",
                   index - (is_earlier ? 0 : it->earlier_items));
    if (responses_is_reference(item)) {
        (void)snprintf(param, sizeof(param), "%s.type", at);
        return openai_not_stored(it->error, param, "item_reference");
    }
    if (json_kind(item) != JSON_OBJECT) {
        return openai_wrong_type(it->error, at, "an object", openai_kind_name(item));
    }
    const struct json *type = json_get(item, "type");
    if (json_kind(type) == JSON_NULL) {
        return add_text(it, item, at);
    }
    if (responses_is_hosted(item)) {
        return add_note(it, item, at);
    }
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if (json_is_string(type, kinds[i].type)) {
            return kinds[i].add(it, item, at);
        }
    }
    const struct responses_tool *tool = responses_tool_of_call(type);
    if (tool != NULL) {
        return add_tool_call(it, tool, item, at);
    }
    if (responses_tool_of_output(type) != NULL) {
        return add_tool_result(it, item, at);
    }
    (void)snprintf(param, sizeof(param), "%s.type", at);
    return openai_fail(it->error, 400, "invalid_value", param,
                       "Invalid value: '%.64s'. Supported values are: 'message', 'function_call', "
                       "'function_call_output', 'reasoning', 'additional_tools', and the calls and outputs of "
                       "'custom', 'tool_search', 'shell', "
                       "'local_shell', and 'apply_patch' tools.",
                       json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
}

bool responses_is_instruction(const struct json *item)
{
    return message_is(item, "system") || message_is(item, "developer");
}

/* Where a trigger is followed by its answer, as after previous_response_id: how many items that answer replaces. */
static size_t count_summarized(const struct json *input)
{
    size_t count = 0;
    for (size_t i = 1; i < json_count(input); i++) {
        count = json_is_string(json_get(json_at(input, i - 1), "type"), "compaction_trigger") &&
                        json_is_string(json_get(json_at(input, i), "type"), "compaction")
                    ? i
                    : count;
    }
    return count;
}

static bool add_all(struct conversation *it, const struct json *body)
{
    const struct json *instructions = json_get(body, "instructions"), *input = json_get(body, "input");
    if (json_kind(instructions) != JSON_NULL) {
        if (json_kind(instructions) != JSON_STRING) {
            return openai_wrong_type(it->error, "instructions", "a string", openai_kind_name(instructions));
        }
        openai_put(add_message(it, "system"), "content", json_share(instructions));
    }
    if (json_kind(input) == JSON_NULL) {
        return openai_missing(it->error, "input");
    }
    if (json_kind(input) == JSON_STRING) {
        openai_put(add_message(it, "user"), "content", json_share(input));
        return true;
    }
    if (json_kind(input) != JSON_ARRAY) {
        return openai_wrong_type(it->error, "input", "a string or an array of items", openai_kind_name(input));
    }
    const size_t summarized = count_summarized(input);
    for (size_t i = 0; i < json_count(input); i++) {
        const bool counts = i >= summarized || responses_is_instruction(json_at(input, i));
        it->summarizes = false;
        if (counts && !add_item(it, json_at(input, i), i)) {
            return false;
        }
    }
    return true;
}

struct json *openai_responses_messages(struct openai_request *request, struct openai_error *error)
{
    struct conversation it = {.messages = json_new_array(),
                              .earlier_items = request->stored.earlier_items,
                              .ignored = &request->ignored,
                              .images = &request->images,
                              .error = error};
    const bool is_read = add_all(&it, request->original);
    end_turn(&it);
    request->summarizes |= it.summarizes;
    if (!is_read) {
        json_free(it.messages);
        return NULL;
    }
    return it.messages;
}
