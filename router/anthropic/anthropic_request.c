/* anthropic_request: see anthropic_request.h. */
#include "router/anthropic/anthropic_request.h"

#include <stdio.h>

#include "base/check.h"
#include "router/anthropic/anthropic_error.h"
#include "router/anthropic/anthropic_messages.h"
#include "router/anthropic/anthropic_tools.h"
#include "router/openai/answer/openai_summary.h"
#include "router/openai/openai_values.h"

static openai_field_write write_stops, write_thinking, write_output_config, write_output_format, write_tier,
    write_limit, write_thread, write_compaction, write_resumption;

static const struct openai_translated fields[] = {
    {"messages", openai_pass_over}, /* with the system's: anthropic_messages */
    {"system", openai_pass_over},           {"max_tokens", write_limit},
    {"stop_sequences", write_stops},        {"thinking", write_thinking},
    {"tools", anthropic_write_tools},       {"tool_choice", anthropic_write_tool_choice},
    {"output_config", write_output_config}, {"output_format", write_output_format},
    {"service_tier", write_tier},           {"thread", write_thread},
    {"compaction", write_compaction},       {"resumption", write_resumption},
};

/* A chat's own names for the above, and what only a chat has. */
static const char *const chats_only[] = {"stop",
                                         "max_completion_tokens",
                                         "response_format",
                                         "reasoning_effort",
                                         "n",
                                         "logprobs",
                                         "top_logprobs",
                                         "functions",
                                         "function_call",
                                         "parallel_tool_calls",
                                         "modalities",
                                         "audio",
                                         "stream_options"};

static const char *const names[][2] = {
    {"response_format.json_schema", "output_config.format"}, /* before its beginning */
    {"response_format", "output_config"},
    {"reasoning_effort", "effort"},
    {"thinking_token_budget", "budget_tokens"},
    {"tool_choice.function.name", "tool_choice.name"},
    {"].function.parameters", "].input_schema"},
    {"].function.", "]."},
};

const struct openai_translation anthropic_translation = {.fields = fields,
                                                         .fields_count = COUNT_OF(fields),
                                                         .chats_only = chats_only,
                                                         .chats_only_count = COUNT_OF(chats_only),
                                                         .names = names,
                                                         .names_count = COUNT_OF(names)};

/* The client's own enable_thinking and chat_template_kwargs, if there are any, know better. */
static void tell_template(const struct openai_request *request, struct json *chat)
{
    static const char name[] = "chat_template_kwargs";
    const struct json *given = json_get(chat, name);
    if (json_kind(given) != JSON_NULL && json_kind(given) != JSON_OBJECT) {
        return; /* the chat's reader says so */
    }
    struct json *made = json_new_object();
    void *at = NULL;
    struct bytes key;
    const struct json *value;
    const bool thinks = json_bool(json_get(chat, "enable_thinking"), request->thoughts != OPENAI_THOUGHTS_HIDDEN);
    openai_put(made, "enable_thinking", json_new_bool(thinks));
    while (json_next(given, &at, &key, &value)) {
        json_put(made, key, json_share(value));
    }
    openai_put(chat, name, made);
}

/* The answer goes on with the last message if that is a text of the assistant's. */
static bool is_begun(const struct json *messages)
{
    const struct json *last = json_at(messages, json_count(messages) - 1), *content = json_get(last, "content");
    return json_is_string(json_get(last, "role"), "assistant") &&
           json_kind(json_get(last, "tool_calls")) == JSON_NULL &&
           (json_kind(content) == JSON_ARRAY || json_string(content).length > 0);
}

/* The last system message that names an effort overrides the request's. */
static void take_effort(const struct json *messages, struct json *chat)
{
    for (size_t i = 0; i < json_count(messages); i++) {
        const struct json *message = json_at(messages, i);
        const struct json *effort = json_get(json_get(message, "output_config"), "effort");
        if (json_is_string(json_get(message, "role"), "system") && json_kind(effort) != JSON_NULL) {
            openai_put(chat, "reasoning_effort", json_share(effort));
        }
    }
}

bool anthropic_request_begin(struct openai_request *request, struct openai_error *error)
{
    struct json *chat = json_new_object(), *messages = NULL;
    request->thoughts = OPENAI_THOUGHTS_HIDDEN;
    request->original = request->root;
    request->root = chat;
    if (!openai_translate(&anthropic_translation, request, chat, error) ||
        !anthropic_change_tools(request, chat, error) || (messages = anthropic_messages(request, error)) == NULL) {
        return false;
    }
    openai_put(chat, "messages", messages);
    if (request->summarizes) {
        openai_summary_ask(request, json_string(json_get(json_get(request->original, "compaction"), "instructions")));
    } else if (json_count(messages) > 0 && is_begun(messages)) {
        openai_put(chat, "continue_final_message", json_new_bool(true));
    }
    take_effort(json_get(request->original, "messages"), chat);
    tell_template(request, chat);
    return true;
}

bool anthropic_request_begin_count(struct openai_request *request, struct openai_error *error)
{
    request->wish = OPENAI_WISH_IDS;
    request->only_count = true;
    return anthropic_request_begin(request, error);
}

/* ---- fields */

/* 0 only warms the prefix cache. */
static bool write_limit(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                        struct openai_error *error)
{
    int64_t number = 0;
    if (!openai_read_integer(&number, 0, UINT32_MAX, name, value, error)) {
        return false;
    }
    request->only_scores = number == 0;
    if (number > 0) {
        openai_put(chat, name, json_share(value));
    }
    return true;
}

static bool write_stops(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                        struct openai_error *error)
{
    (void)request;
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of strings", openai_kind_name(value));
    }
    if (json_count(value) > OPENAI_STOPS_MAX) {
        return openai_fail(error, 400, "array_above_max_length", name,
                           "Invalid 'stop_sequences': got %zu, but the maximum is %d.", json_count(value),
                           OPENAI_STOPS_MAX);
    }
    for (size_t i = 0; i < json_count(value); i++) {
        char param[OPENAI_PARAM_MAX];
        const struct json *text = json_at(value, i);
        (void)snprintf(param, sizeof(param), "%s[%zu]", name, i);
        if (json_kind(text) != JSON_STRING) {
            return openai_wrong_type(error, param, "a string", openai_kind_name(text));
        }
        if (json_string(text).length == 0 || json_string(text).length > OPENAI_STOP_BYTES_MAX) {
            return openai_fail(error, 400, "invalid_value", param, "Invalid '%s': it must have 1 to %d bytes.", param,
                               OPENAI_STOP_BYTES_MAX);
        }
    }
    openai_put(chat, "stop", json_share(value));
    return true;
}

static bool write_tier(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                       struct openai_error *error)
{
    (void)request;
    (void)error;
    openai_put(chat, name,
               json_is_string(value, "standard_only") ? json_new_text(BYTES_LITERAL("default")) : json_share(value));
    return true;
}

/* The request that creates a thread has the whole conversation, so its answer is right. When the SDK is told
 * thread_not_found, it sends the whole conversation again. */
static bool write_thread(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                         struct openai_error *error)
{
    (void)chat;
    openai_ignore(&request->ignored, "", bytes_of_text(name));
    return json_is_string(json_get(value, "type"), "create") ||
           openai_fail(error, 400, ANTHROPIC_NO_THREAD, name,
                       "Unsupported parameter: 'thread' can't be continued, because conversations are not stored: send "
                       "all messages.");
}

static bool write_resumption(struct openai_request *request, const char *name, const struct json *value,
                             struct json *chat, struct openai_error *error)
{
    (void)chat;
    openai_ignore(&request->ignored, "", bytes_of_text(name));
    return json_kind(json_get(value, "token")) == JSON_NULL ||
           openai_unsupported(error, "resumption.token",
                              "is not supported: send the answer so far as the last message");
}

static bool write_compaction(struct openai_request *request, const char *name, const struct json *value,
                             struct json *chat, struct openai_error *error)
{
    (void)chat;
    request->summarizes = !request->only_count;
    return json_is_string(json_get(value, "type"), "summarize") ||
           openai_fail(error, 400, "invalid_value", name,
                       "Invalid value of 'compaction.type'. Supported values are: 'summarize'.");
}

static bool write_thinking(struct openai_request *request, const char *name, const struct json *value,
                           struct json *chat, struct openai_error *error)
{
    static const char *const known[] = {"type", "budget_tokens", "display"};
    static const char *const thinks[] = {"enabled", "adaptive", "between_tools"};
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    openai_ignore_others(&request->ignored, name, value, known, COUNT_OF(known));
    const struct json *type = json_get(value, "type");
    if (json_is_string(type, "disabled")) {
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(thinks); i++) {
        if (json_is_string(type, thinks[i])) {
            request->thoughts =
                json_is_string(json_get(value, "display"), "omitted") ? OPENAI_THOUGHTS_SEALED : OPENAI_THOUGHTS_SHOWN;
            if (json_get(value, "budget_tokens") != NULL) {
                openai_put(chat, "thinking_token_budget", json_share(json_get(value, "budget_tokens")));
            }
            return true;
        }
    }
    return openai_fail(error, 400, "invalid_value", "thinking.type",
                       "Invalid value of 'thinking.type': '%.64s'. Supported values are: 'enabled', 'adaptive', "
                       "'between_tools', and 'disabled'.",
                       json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
}

/* {"type": "json_schema", "schema"}: a chat has the schema in an object of its own, with a name. */
static bool write_output_format(struct openai_request *request, const char *name, const struct json *value,
                                struct json *chat, struct openai_error *error)
{
    static const char *const known[] = {"type", "schema"};
    const struct json *type = json_get(value, "type");
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    if (!json_is_string(type, "json_schema")) {
        return openai_fail(error, 400, "invalid_value", name,
                           "Invalid value of '%s.type': '%.64s'. Supported values are: 'json_schema'.", name,
                           json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
    }
    openai_ignore_others(&request->ignored, name, value, known, COUNT_OF(known));
    struct json *made = json_new_object(), *schema = json_new_object();
    openai_put(chat, "response_format", made);
    openai_put(made, "type", json_share(type));
    openai_put(made, "json_schema", schema);
    openai_put(schema, "name", json_new_text(BYTES_LITERAL("answer")));
    openai_put(schema, "strict", json_new_bool(true)); /* this API promises a valid answer */
    openai_put(schema, "schema", json_share(json_get(value, "schema")));
    return true;
}

static bool write_output_config(struct openai_request *request, const char *name, const struct json *value,
                                struct json *chat, struct openai_error *error)
{
    static const char *const known[] = {"effort", "format"};
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    openai_ignore_others(&request->ignored, name, value, known, COUNT_OF(known));
    const struct json *effort = json_get(value, "effort"), *format = json_get(value, "format");
    if (json_kind(effort) != JSON_NULL) {
        openai_put(chat, "reasoning_effort", json_share(effort));
    }
    return json_kind(format) == JSON_NULL || write_output_format(request, "output_config.format", format, chat, error);
}
