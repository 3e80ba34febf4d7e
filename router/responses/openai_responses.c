/* openai_responses: see openai_responses.h. Fields first, then the tools, then the input's items. */
#include "router/responses/openai_responses.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "router/openai/openai_values.h"
#include "router/responses/openai_responses_input.h"
#include "router/responses/openai_responses_tools.h"

static openai_field_write write_limit, write_text, write_reasoning, write_tools, write_tool_choice, write_include;
static openai_field_write nothing_kept, not_in_background, only_whole, write_top;

static const struct openai_translated fields[] = {
    {"input", openai_pass_over}, /* with the instructions: openai_responses_messages */
    {"instructions", openai_pass_over},
    {"max_output_tokens", write_limit},
    {"text", write_text},
    {"reasoning", write_reasoning},
    {"tools", write_tools},
    {"tool_choice", write_tool_choice},
    {"include", write_include},
    {"previous_response_id", nothing_kept},
    {"conversation", nothing_kept},
    {"prompt", nothing_kept},
    {"background", not_in_background},
    {"truncation", only_whole},
    {"top_logprobs", write_top},
    {"store", openai_pass_over}, /* the answer says false */
    {"max_tool_calls", openai_pass_over},
};

/* A chat's own names for the above, and what only a chat has. */
static const char *const chats_only[] = {"messages",
                                         "max_tokens",
                                         "max_completion_tokens",
                                         "response_format",
                                         "logprobs",
                                         "functions",
                                         "n",
                                         "function_call",
                                         "modalities",
                                         "audio",
                                         "prediction",
                                         "reasoning_effort",
                                         "verbosity"};

static const char *const names[][2] = {
    {"response_format.json_schema", "text.format"}, /* before its beginning */
    {"response_format", "text.format"},
    {"max_completion_tokens", "max_output_tokens"},
    {"reasoning_effort", "reasoning.effort"},
    {"tool_choice.function.name", "tool_choice.name"},
    {"].function.", "]."},
    {"messages", "input"},
};

const struct openai_translation openai_responses = {.fields = fields,
                                                    .fields_count = COUNT_OF(fields),
                                                    .chats_only = chats_only,
                                                    .chats_only_count = COUNT_OF(chats_only),
                                                    .names = names,
                                                    .names_count = COUNT_OF(names)};

bool openai_responses_begin(struct openai_request *request, struct openai_error *error)
{
    struct json *chat = json_new_object();
    request->original = request->root;
    request->root = chat;
    struct json *messages = NULL;
    if (!openai_translate(&openai_responses, request, chat, error) ||
        (messages = openai_responses_messages(request->original, &request->ignored, error)) == NULL) {
        return false;
    }
    openai_put(chat, "messages", messages);
    return true;
}

/* ---- fields */

static bool nothing_kept(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                         struct openai_error *error)
{
    (void)request;
    (void)value;
    (void)chat;
    return openai_unsupported(error, name,
                              "is not supported: responses are not stored. Send the whole conversation in 'input'");
}

static bool not_in_background(struct openai_request *request, const char *name, const struct json *value,
                              struct json *chat, struct openai_error *error)
{
    (void)request;
    (void)chat;
    return json_kind(value) == JSON_FALSE ||
           openai_unsupported(error, name, "is not supported: responses are not stored for later retrieval");
}

static bool only_whole(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                       struct openai_error *error)
{
    (void)request;
    (void)chat;
    return json_is_string(value, "disabled") ||
           openai_unsupported(error, name,
                              "is only supported with the value \"disabled\": input that is too long is rejected");
}

/* Whoever wants the likeliest tokens wants to see them, with `include` or without. */
static bool write_top(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                      struct openai_error *error)
{
    (void)request;
    (void)error;
    openai_put(chat, name, json_share(value));
    if (json_integer(value, 0) > 0) {
        openai_put(chat, "logprobs", json_new_bool(true));
    }
    return true;
}

static bool write_limit(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                        struct openai_error *error)
{
    (void)request;
    int64_t number;
    if (!openai_read_integer(&number, 1, UINT32_MAX, name, value, error)) {
        return false;
    }
    openai_put(chat, "max_completion_tokens", json_share(value));
    return true;
}

/* {"format": {"type", "name", "schema", "strict"}, "verbosity"}: a chat has the schema in an object of its own. */
static bool write_text(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                       struct openai_error *error)
{
    static const char *const known[] = {"format", "verbosity"}, *const inside[] = {"name", "description", "schema",
                                                                                   "strict"};
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    openai_ignore_others(&request->ignored, name, value, known, COUNT_OF(known));
    if (json_kind(json_get(value, "verbosity")) != JSON_NULL) {
        openai_put(chat, "verbosity", json_share(json_get(value, "verbosity")));
    }
    const struct json *format = json_get(value, "format");
    if (json_kind(format) == JSON_NULL) {
        return true;
    }
    if (json_kind(format) != JSON_OBJECT) {
        return openai_wrong_type(error, "text.format", "an object", openai_kind_name(format));
    }
    if (!json_is_string(json_get(format, "type"), "json_schema")) {
        openai_put(chat, "response_format", json_share(format));
        return true;
    }
    struct json *made = json_new_object(), *schema = json_new_object();
    openai_put(made, "type", json_share(json_get(format, "type")));
    openai_put(made, "json_schema", schema);
    for (size_t i = 0; i < COUNT_OF(inside); i++) {
        openai_put(schema, inside[i], json_share(json_get(format, inside[i])));
    }
    openai_put(chat, "response_format", made);
    return true;
}

/* Summaries are another model's work; the thoughts themselves come. */
static bool write_reasoning(struct openai_request *request, const char *name, const struct json *value,
                            struct json *chat, struct openai_error *error)
{
    static const char *const known[] = {"effort", "summary", "generate_summary"};
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    openai_ignore_others(&request->ignored, name, value, known, COUNT_OF(known));
    if (json_kind(json_get(value, "effort")) != JSON_NULL) {
        openai_put(chat, "reasoning_effort", json_share(json_get(value, "effort")));
    }
    return true;
}

static bool write_include(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                          struct openai_error *error)
{
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of strings", openai_kind_name(value));
    }
    for (size_t i = 0; i < json_count(value); i++) {
        const struct json *one = json_at(value, i);
        if (json_kind(one) != JSON_STRING) {
            return openai_wrong_type(error, name, "an array of strings", openai_kind_name(one));
        }
        if (json_is_string(one, "message.output_text.logprobs")) {
            openai_put(chat, "logprobs", json_new_bool(true));
        }
        /* The others are about tools that nobody runs here. */
        request->wants_thoughts = request->wants_thoughts || json_is_string(one, "reasoning.encrypted_content");
    }
    return true;
}

/* ---- tools */

/* The vendor's own, which run at the vendor. A request that offers one among others can do without it. */
static bool is_hosted(const struct json *tool)
{
    static const char *const begins[] = {"web_search", "file_search", "code_interpreter", "image_generation",
                                         "mcp",        "computer",    "tool_search",      "namespace"};
    const char *text = json_text(json_get(tool, "type"));
    const struct json *where = json_get(json_get(tool, "environment"), "type");
    if (json_kind(where) != JSON_NULL && !json_is_string(where, "local")) {
        return true; /* a shell in a container there */
    }
    for (size_t i = 0; text != NULL && i < COUNT_OF(begins); i++) {
        if (strncmp(text, begins[i], strlen(begins[i])) == 0) {
            return true;
        }
    }
    return false;
}

static bool write_tools(struct openai_request *request, const char *name, const struct json *value, struct json *chat,
                        struct openai_error *error)
{
    static const char *const known[] = {"type", "name", "description", "parameters", "strict"};
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of objects", openai_kind_name(value));
    }
    struct json *tools = json_new_array();
    openai_put(chat, "tools", tools);
    for (size_t i = 0; i < json_count(value); i++) {
        const struct json *tool = json_at(value, i), *type = json_get(tool, "type");
        char at[32], param[OPENAI_PARAM_MAX];
        (void)snprintf(at, sizeof(at), "tools[%zu]", i);
        if (json_kind(tool) != JSON_OBJECT) {
            return openai_wrong_type(error, at, "an object", openai_kind_name(tool));
        }
        if (is_hosted(tool)) {
            openai_ignore(&request->ignored, at, json_string(type));
            continue;
        }
        const struct responses_tool *known_tool = responses_tool_of_type(type);
        if (known_tool != NULL) {
            struct json *made = json_new_object();
            json_push(tools, made);
            openai_put(made, "type", json_new_text(BYTES_LITERAL("function")));
            openai_put(made, "function", responses_tool_function(known_tool, tool));
            continue;
        }
        if (!json_is_string(type, "function")) {
            (void)snprintf(param, sizeof(param), "%s.type", at);
            return openai_fail(error, 400, "invalid_value", param,
                               "Invalid value: '%.64s'. Supported values are: 'function', 'custom', 'shell', "
                               "'local_shell', and 'apply_patch'.",
                               json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
        }
        struct json *made = json_new_object(), *function = json_new_object();
        json_push(tools, made);
        openai_put(made, "type", json_share(type));
        openai_put(made, "function", function);
        for (size_t j = 1; j < COUNT_OF(known); j++) {
            if (json_kind(json_get(tool, known[j])) != JSON_NULL) {
                openai_put(function, known[j], json_share(json_get(tool, known[j])));
            }
        }
        openai_ignore_others(&request->ignored, at, tool, known, COUNT_OF(known));
    }
    return true;
}

/* {"type": "function", "name"}: a chat has the name in an object of its own. */
static bool write_tool_choice(struct openai_request *request, const char *name, const struct json *value,
                              struct json *chat, struct openai_error *error)
{
    (void)request;
    if (json_kind(value) != JSON_OBJECT) {
        openai_put(chat, name, json_share(value));
        return true;
    }
    const struct json *type = json_get(value, "type");
    const struct responses_tool *tool = responses_tool_of_type(type);
    if (!json_is_string(type, "function") && tool == NULL) {
        return openai_fail(error, 400, "invalid_value", "tool_choice.type",
                           "Invalid value: '%.64s'. Supported values are: 'function', 'custom', 'shell', "
                           "'local_shell', and 'apply_patch'.",
                           json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
    }
    struct json *made = json_new_object(), *function = json_new_object();
    openai_put(made, "type", json_new_text(BYTES_LITERAL("function")));
    openai_put(made, "function", function);
    openai_put(function, "name",
               tool != NULL && tool->name != NULL ? json_new_text(bytes_of_text(tool->name))
                                                  : json_share(json_get(value, "name")));
    openai_put(chat, name, made);
    return true;
}
