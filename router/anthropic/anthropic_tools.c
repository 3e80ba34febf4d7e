/* anthropic_tools: see anthropic_tools.h. */
#include "router/anthropic/anthropic_tools.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "router/openai/openai_values.h"

/* Types are dated, as in bash_20250124. */
static const struct client_tool {
    const char *begins, *description, *schema;
} client_tools[] = {
    {"bash_", "Runs a command in a bash session that lasts, and returns what it prints.",
     "{\"type\":\"object\",\"properties\":{"
     "\"command\":{\"type\":\"string\",\"description\":\"what to run\"},"
     "\"restart\":{\"type\":\"boolean\",\"description\":\"true, without a command: begin a new session\"}}}"},
    {"text_editor_", "Views, creates and edits text files.",
     "{\"type\":\"object\",\"properties\":{"
     "\"command\":{\"type\":\"string\",\"enum\":[\"view\",\"create\",\"str_replace\",\"insert\"]},"
     "\"path\":{\"type\":\"string\",\"description\":\"of the file or folder\"},"
     "\"view_range\":{\"type\":\"array\",\"items\":{\"type\":\"integer\"},"
     "\"description\":\"view: the first and the last line, from 1; -1 is the end\"},"
     "\"file_text\":{\"type\":\"string\",\"description\":\"create: the whole file\"},"
     "\"old_str\":{\"type\":\"string\",\"description\":\"str_replace: text that stands in the file exactly once\"},"
     "\"new_str\":{\"type\":\"string\",\"description\":\"str_replace: what takes its place\"},"
     "\"insert_line\":{\"type\":\"integer\",\"description\":\"insert: the line after which the text goes; 0 is the "
     "beginning\"},"
     "\"insert_text\":{\"type\":\"string\",\"description\":\"insert: the text\"}},"
     "\"required\":[\"command\",\"path\"]}"},
    {"memory_", "Keeps notes in files below /memories, which later conversations can read.",
     "{\"type\":\"object\",\"properties\":{"
     "\"command\":{\"type\":\"string\",\"enum\":[\"view\",\"create\",\"str_replace\",\"insert\",\"delete\","
     "\"rename\"]},"
     "\"path\":{\"type\":\"string\",\"description\":\"of the file or folder; all commands but rename\"},"
     "\"view_range\":{\"type\":\"array\",\"items\":{\"type\":\"integer\"},"
     "\"description\":\"view: the first and the last line, from 1\"},"
     "\"file_text\":{\"type\":\"string\",\"description\":\"create: the whole file\"},"
     "\"old_str\":{\"type\":\"string\",\"description\":\"str_replace: text that stands in the file exactly once\"},"
     "\"new_str\":{\"type\":\"string\",\"description\":\"str_replace: what takes its place\"},"
     "\"insert_line\":{\"type\":\"integer\",\"description\":\"insert: the line after which the text goes\"},"
     "\"insert_text\":{\"type\":\"string\",\"description\":\"insert: the text\"},"
     "\"old_path\":{\"type\":\"string\",\"description\":\"rename: from\"},"
     "\"new_path\":{\"type\":\"string\",\"description\":\"rename: to\"}},\"required\":[\"command\"]}"},
};

static const struct client_tool *find_client_tool(struct bytes type)
{
    for (size_t i = 0; i < COUNT_OF(client_tools); i++) {
        if (bytes_starts_with(type, bytes_of_text(client_tools[i].begins))) {
            return &client_tools[i];
        }
    }
    return NULL;
}

static void share_member(struct json *to, const char *name, const struct json *from, const char *name_there)
{
    const struct json *value = json_get(from, name_there);
    if (json_kind(value) != JSON_NULL) {
        openai_put(to, name, json_share(value));
    }
}

static void add_function(struct json *tools, const struct json *tool, const struct client_tool *known)
{
    struct json *made = json_new_object(), *function = json_new_object(), *schema = NULL;
    struct error why = {0};
    json_push(tools, made);
    openai_put(made, "type", json_new_text(BYTES_LITERAL("function")));
    openai_put(made, "function", function);
    share_member(function, "name", tool, "name");
    share_member(function, "strict", tool, "strict");
    if (known == NULL) {
        share_member(function, "description", tool, "description");
        share_member(function, "parameters", tool, "input_schema");
        return;
    }
    CHECK(json_parse(bytes_of_text(known->schema), &schema, &why) == STATUS_OK);
    openai_put(function, "description", json_new_text(bytes_of_text(known->description)));
    openai_put(function, "parameters", schema);
}

bool anthropic_write_tools(struct openai_request *request, const char *name, const struct json *value,
                           struct json *chat, struct openai_error *error)
{
    static const char *const members[] = {
        "type",          "name",           "description",           "input_schema",    "strict",
        "cache_control", "input_examples", "eager_input_streaming", "allowed_callers", "defer_loading",
        "max_characters"};
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of objects", openai_kind_name(value));
    }
    struct json *tools = json_new_array();
    openai_put(chat, "tools", tools);
    for (size_t i = 0; i < json_count(value); i++) {
        const struct json *tool = json_at(value, i), *type = json_get(tool, "type");
        const bool is_own = json_kind(type) == JSON_NULL || json_is_string(type, "custom");
        const struct client_tool *known = is_own ? NULL : find_client_tool(json_string(type));
        char at[32], param[64];
        (void)snprintf(at, sizeof(at), "tools[%zu]", i);
        if (json_kind(tool) != JSON_OBJECT) {
            return openai_wrong_type(error, at, "an object", openai_kind_name(tool));
        }
        if (!is_own && json_kind(type) != JSON_STRING) {
            (void)snprintf(param, sizeof(param), "%s.type", at);
            return openai_wrong_type(error, param, "a string", openai_kind_name(type));
        }
        if (!is_own && known == NULL) {
            openai_ignore(&request->ignored, at, json_string(type));
            continue;
        }
        if (is_own && json_kind(json_get(tool, "input_schema")) == JSON_NULL) {
            (void)snprintf(param, sizeof(param), "%s.input_schema", at);
            return openai_missing(error, param);
        }
        add_function(tools, tool, known);
        openai_ignore_others(&request->ignored, at, tool, members, COUNT_OF(members));
    }
    return true;
}

bool anthropic_write_tool_choice(struct openai_request *request, const char *name, const struct json *value,
                                 struct json *chat, struct openai_error *error)
{
    static const char *const members[] = {"type", "name", "disable_parallel_tool_use"};
    static const char *const choices[][2] = {{"auto", "auto"}, {"any", "required"}, {"none", "none"}};
    if (json_kind(value) != JSON_OBJECT) {
        return openai_wrong_type(error, name, "an object", openai_kind_name(value));
    }
    openai_ignore_others(&request->ignored, name, value, members, COUNT_OF(members));
    bool one = false;
    const struct json *type = json_get(value, "type"), *only_one = json_get(value, "disable_parallel_tool_use");
    if (json_kind(only_one) != JSON_NULL &&
        !openai_read_bool(&one, "tool_choice.disable_parallel_tool_use", only_one, error)) {
        return false;
    }
    if (one) {
        openai_put(chat, "parallel_tool_calls", json_new_bool(false));
    }
    for (size_t i = 0; i < COUNT_OF(choices); i++) {
        if (json_is_string(type, choices[i][0])) {
            openai_put(chat, name, json_new_text(bytes_of_text(choices[i][1])));
            return true;
        }
    }
    if (!json_is_string(type, "tool")) {
        return openai_fail(error, 400, "invalid_value", "tool_choice.type",
                           "Invalid value of 'tool_choice.type': '%.64s'. Supported values are: 'auto', 'any', 'tool', "
                           "and 'none'.",
                           json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
    }
    struct json *made = json_new_object(), *function = json_new_object();
    openai_put(chat, name, made);
    openai_put(made, "type", json_new_text(BYTES_LITERAL("function")));
    openai_put(made, "function", function);
    openai_put(function, "name", json_share(json_get(value, "name")));
    return true;
}
