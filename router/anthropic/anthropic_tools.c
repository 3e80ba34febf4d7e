/* anthropic_tools: see anthropic_tools.h. */
#include "router/anthropic/anthropic_tools.h"

#include "base/check.h"
#include "base/format.h"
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

bool anthropic_is_clients_tool(const struct json *tool)
{
    const struct json *type = json_get(tool, "type");
    return json_kind(type) == JSON_NULL || json_is_string(type, "custom") ||
           find_client_tool(json_string(type)) != NULL;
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
    openai_copy_mark(made, tool);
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

static bool add_tool(struct openai_request *request, const struct json *tool, const char *at, struct json *tools,
                     struct openai_error *error)
{
    static const char *const members[] = {
        "type",          "name",           "description",           "input_schema",    "strict",
        "cache_control", "input_examples", "eager_input_streaming", "allowed_callers", "defer_loading",
        "max_characters"};
    const struct json *type = json_get(tool, "type");
    const bool is_own = json_kind(type) == JSON_NULL || json_is_string(type, "custom");
    const struct client_tool *known = is_own ? NULL : find_client_tool(json_string(type));
    char param[OPENAI_PARAM_MAX];
    if (json_kind(tool) != JSON_OBJECT) {
        return openai_wrong_type(error, at, "an object", openai_kind_name(tool));
    }
    if (!is_own && json_kind(type) != JSON_STRING) {
        (void)format_into(param, sizeof(param), "%s.type", at);
        return openai_wrong_type(error, param, "a string", openai_kind_name(type));
    }
    if (!is_own && known == NULL) {
        return openai_leave_out_tool(&request->ignored, at, type, error);
    }
    if (is_own && json_kind(json_get(tool, "input_schema")) == JSON_NULL) {
        (void)format_into(param, sizeof(param), "%s.input_schema", at);
        return openai_missing(error, param);
    }
    add_function(tools, tool, known);
    openai_ignore_others(&request->ignored, at, tool, members, COUNT_OF(members));
    return true;
}

bool anthropic_write_tools(struct openai_request *request, const char *name, const struct json *value,
                           struct json *chat, struct openai_error *error)
{
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of objects", openai_kind_name(value));
    }
    struct json *tools = json_new_array();
    openai_put(chat, "tools", tools);
    for (size_t i = 0; i < json_count(value); i++) {
        char at[32];
        (void)format_into(at, sizeof(at), "tools[%zu]", i);
        if (!add_tool(request, json_at(value, i), at, tools, error)) {
            return false;
        }
    }
    return true;
}

/* ---- changes within the conversation */

struct changes {
    struct openai_request *request;
    struct json *defined; /* every definition so far, as a chat's tool */
    struct json *offered; /* a name → whether its latest change offers it */
    struct openai_error *error;
};

bool anthropic_is_tool_change(const struct json *block)
{
    const struct json *type = json_get(block, "type");
    return json_is_string(type, "tool_addition") || json_is_string(type, "tool_removal");
}

static const char *name_of(const struct json *object)
{
    const char *name = json_text(json_get(object, "name"));
    return name != NULL ? name : "";
}

static bool read_change(struct changes *it, const struct json *block, const char *at)
{
    const struct json *type = json_get(block, "type"), *tool = json_get(block, "tool");
    const bool adds = json_is_string(type, "tool_addition");
    if (adds && json_is_string(json_get(tool, "type"), "tool_definition")) {
        char param[OPENAI_PARAM_MAX];
        (void)format_into(param, sizeof(param), "%s.tool.definition", at);
        openai_put(it->offered, name_of(json_get(tool, "definition")), json_new_bool(true));
        return add_tool(it->request, json_get(tool, "definition"), param, it->defined, it->error);
    }
    if (json_is_string(json_get(tool, "type"), "tool_reference")) {
        openai_put(it->offered, name_of(tool), json_new_bool(adds));
    } else {
        openai_ignore(&it->request->ignored, at, json_string(type)); /* of an MCP server that the vendor calls */
    }
    return true;
}

/* A compaction has those of the messages that it replaces. */
static bool read_changes(struct changes *it, const struct json *blocks, const char *at)
{
    for (size_t i = 0; i < json_count(blocks); i++) {
        const struct json *block = json_at(blocks, i), *inner = json_get(block, "tool_changes");
        char param[OPENAI_PARAM_MAX];
        if (inner == NULL && !anthropic_is_tool_change(block)) {
            continue;
        }
        (void)format_into(param, sizeof(param), "%s[%zu]%s", at, i, inner != NULL ? ".tool_changes" : "");
        if (inner != NULL ? !read_changes(it, inner, param) : !read_change(it, block, param)) {
            return false;
        }
    }
    return true;
}

/* A tool that is defined again keeps its place, and has the later definition. */
static struct json *offered_tools(const struct changes *it)
{
    struct json *by_name = json_new_object(), *tools = json_new_array();
    for (size_t i = 0; i < json_count(it->defined); i++) {
        const struct json *tool = json_at(it->defined, i);
        const char *name = name_of(json_get(tool, "function"));
        if (json_bool(json_get(it->offered, name), true)) {
            openai_put(by_name, name, json_share(tool));
        }
    }
    void *at = NULL;
    const struct json *tool;
    while (json_next(by_name, &at, NULL, &tool)) {
        json_push(tools, json_share(tool));
    }
    json_free(by_name);
    return tools;
}

bool anthropic_change_tools(struct openai_request *request, struct json *chat, struct openai_error *error)
{
    const struct json *messages = json_get(request->original, "messages"), *tools = json_get(chat, "tools");
    struct changes it = {request, json_new_array(), json_new_object(), error};
    bool ok = true;
    for (size_t i = 0; i < json_count(tools); i++) {
        json_push(it.defined, json_share(json_at(tools, i)));
    }
    for (size_t i = 0; i < json_count(messages) && ok; i++) {
        char at[48];
        (void)format_into(at, sizeof(at), "messages[%zu].content", i);
        ok = read_changes(&it, json_get(json_at(messages, i), "content"), at);
    }
    if (ok && json_count(it.offered) > 0) {
        openai_put(chat, "tools", offered_tools(&it));
    }
    json_free(it.defined);
    json_free(it.offered);
    return ok;
}

/* ---- the choice */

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
