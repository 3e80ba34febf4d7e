/* openai_tools: see openai_tools.h. */
#include "router/openai/openai_tools.h"

#include <stdio.h>

#include "base/mem.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_values.h"
#include "text/chat/toolcall_head.h"
#include "text/chat/toolcall_value.h"

static bool is_bool(const struct json *value)
{
    return json_kind(value) == JSON_TRUE || json_kind(value) == JSON_FALSE;
}

static bool is_name(struct bytes name)
{
    for (size_t i = 0; i < name.length; i++) {
        if (!toolcall_is_name_byte(name.data[i])) {
            return false;
        }
    }
    return name.length > 0 && name.length <= OPENAI_TOOL_NAME_MAX;
}

/* The tool of that name, or tools->count. */
static size_t find_tool(const struct openai_tools *tools, struct bytes name)
{
    size_t i = 0;
    while (i < tools->count && !bytes_equal(tools->tools[i].name, name)) {
        i++;
    }
    return i;
}

static bool read_name(struct openai_tools *tools, const struct json *value, const char *at, struct bytes *out,
                      struct openai_error *error)
{
    char param[OPENAI_PARAM_MAX];
    (void)snprintf(param, sizeof(param), "%s.name", at);
    if (!openai_read_string(out, param, value, error)) {
        return false;
    }
    if (!is_name(*out)) {
        return openai_fail(error, 400, "invalid_value", param,
                           "Invalid '%s': string does not match pattern. Expected a string that matches the pattern "
                           "'^[a-zA-Z0-9_.-]{1,128}$'.",
                           param);
    }
    if (find_tool(tools, *out) < tools->count) {
        return openai_fail(error, 400, "invalid_value", param,
                           "Invalid '%s': another tool has the name '%.*s' already.", param, (int)out->length,
                           out->data);
    }
    return true;
}

static bool read_function(struct openai_tools *tools, const struct json *function, const char *at,
                          struct openai_tool *out, struct openai_error *error)
{
    char param[OPENAI_PARAM_MAX];
    if (json_kind(function) == JSON_NULL) {
        return openai_missing(error, at);
    }
    if (json_kind(function) != JSON_OBJECT) {
        return openai_wrong_type(error, at, "an object", openai_kind_name(function));
    }
    if (!read_name(tools, json_get(function, "name"), at, &out->name, error)) {
        return false;
    }
    const struct json *description = json_get(function, "description");
    if (json_kind(description) != JSON_NULL && json_kind(description) != JSON_STRING) {
        (void)snprintf(param, sizeof(param), "%s.description", at);
        return openai_wrong_type(error, param, "a string", openai_kind_name(description));
    }
    const struct json *parameters = json_get(function, "parameters");
    if (json_kind(parameters) != JSON_NULL && json_kind(parameters) != JSON_OBJECT) {
        (void)snprintf(param, sizeof(param), "%s.parameters", at);
        return openai_wrong_type(error, param, "an object", openai_kind_name(parameters));
    }
    out->parameters = json_kind(parameters) == JSON_OBJECT ? parameters : NULL;
    const struct json *strict = json_get(function, "strict");
    if (json_kind(strict) != JSON_NULL && !is_bool(strict)) {
        (void)snprintf(param, sizeof(param), "%s.strict", at);
        return openai_wrong_type(error, param, "a boolean", openai_kind_name(strict));
    }
    out->strict = json_bool(strict, false);
    return true;
}

static bool read_tool(struct openai_tools *tools, const struct json *tool, size_t index, struct openai_error *error)
{
    char at[32], param[OPENAI_PARAM_MAX - 16];
    (void)snprintf(at, sizeof(at), "tools[%zu]", index);
    if (json_kind(tool) != JSON_OBJECT) {
        return openai_wrong_type(error, at, "an object", openai_kind_name(tool));
    }
    const struct json *type = json_get(tool, "type");
    (void)snprintf(param, sizeof(param), "%s.type", at);
    if (json_kind(type) == JSON_NULL) {
        return openai_missing(error, param);
    }
    if (!json_is_string(type, "function")) {
        return openai_fail(error, 400, "invalid_value", param,
                           "Invalid value: '%.64s'. Supported values are: 'function'.",
                           json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
    }
    (void)snprintf(param, sizeof(param), "%s.function", at);
    if (!read_function(tools, json_get(tool, "function"), param, &tools->tools[index], error)) {
        return false;
    }
    tools->count++;
    return true;
}

static bool read_list(struct openai_tools *tools, const struct json *list, size_t count_max, struct openai_error *error)
{
    if (json_kind(list) == JSON_NULL) {
        return true;
    }
    if (json_kind(list) != JSON_ARRAY) {
        return openai_wrong_type(error, "tools", "an array of objects", openai_kind_name(list));
    }
    size_t count = json_count(list);
    if (count > count_max) {
        return openai_fail(
            error, 400, "array_above_max_length", "tools",
            "Invalid 'tools': array too long. Expected an array with maximum length %zu, but got an array "
            "with length %zu instead.",
            count_max, count);
    }
    if (count == 0) {
        return true;
    }
    tools->tools = mem_new_array(struct openai_tool, count);
    tools->list = json_share(list);
    for (size_t i = 0; i < count; i++) {
        if (!read_tool(tools, json_at(list, i), i, error)) {
            return false;
        }
    }
    return true;
}

static bool read_named(struct openai_tools *tools, const struct json *choice, struct openai_error *error)
{
    if (!json_is_string(json_get(choice, "type"), "function")) {
        const char *type = json_text(json_get(choice, "type"));
        return openai_fail(error, 400, "invalid_value", "tool_choice.type",
                           "Invalid value: '%.64s'. Supported values are: 'function' and 'allowed_tools'.",
                           type != NULL ? type : "(none)");
    }
    const struct json *name = json_get(json_get(choice, "function"), "name");
    if (json_kind(name) == JSON_NULL) {
        return openai_missing(error, "tool_choice.function.name");
    }
    tools->named = find_tool(tools, json_string(name));
    if (json_kind(name) != JSON_STRING || tools->named == tools->count) {
        return openai_fail(error, 400, "invalid_value", "tool_choice",
                           "Invalid value for 'tool_choice': Tool '%.64s' not found in the 'tools' parameter.",
                           json_text(name) != NULL ? json_text(name) : openai_kind_name(name));
    }
    tools->choice = OPENAI_CHOOSE_NAMED;
    return true;
}

/* {"mode", "tools"}: the model gets to see only those. */
static bool read_allowed(struct openai_tools *tools, const struct json *allowed, struct openai_error *error)
{
    const struct json *mode = json_get(allowed, "mode"), *names = json_get(allowed, "tools");
    const bool is_required = json_is_string(mode, "required");
    if ((!is_required && !json_is_string(mode, "auto")) || json_kind(names) != JSON_ARRAY) {
        return openai_fail(error, 400, "invalid_value", "tool_choice",
                           "Invalid value for 'tool_choice': 'allowed_tools' needs a 'mode' of 'auto' or 'required', "
                           "and an array 'tools'.");
    }
    struct json *wanted = json_new_object(), *list = json_new_array();
    for (size_t i = 0; i < json_count(names); i++) {
        const struct bytes name = json_string(json_get(json_get(json_at(names, i), "function"), "name"));
        if (is_name(name)) {
            json_put(wanted, name, json_new_bool(true));
        }
    }
    for (size_t i = 0; i < tools->count; i++) {
        if (json_get(wanted, (const char *)tools->tools[i].name.data) != NULL) {
            tools->tools[json_count(list)] = tools->tools[i];
            json_push(list, json_share(json_at(tools->list, i)));
        }
    }
    json_free(wanted);
    json_free(tools->list);
    tools->list = list;
    tools->count = json_count(list);
    tools->choice = tools->count == 0 ? OPENAI_CHOOSE_NONE : is_required ? OPENAI_CHOOSE_REQUIRED : OPENAI_CHOOSE_AUTO;
    return tools->count > 0 || !is_required ||
           openai_fail(error, 400, "invalid_value", "tool_choice",
                       "Invalid value for 'tool_choice': a call is required, but none of the allowed tools is in the "
                       "'tools' parameter.");
}

static bool read_choice(struct openai_tools *tools, const struct json *choice, struct openai_error *error)
{
    tools->choice = tools->count > 0 ? OPENAI_CHOOSE_AUTO : OPENAI_CHOOSE_NONE;
    if (json_kind(choice) == JSON_NULL || json_is_string(choice, "auto")) {
        return true;
    }
    if (json_is_string(choice, "none")) {
        tools->choice = OPENAI_CHOOSE_NONE;
        return true;
    }
    if (json_is_string(json_get(choice, "type"), "allowed_tools")) {
        return read_allowed(tools, json_get(choice, "allowed_tools"), error);
    }
    if (json_kind(choice) != JSON_STRING && json_kind(choice) != JSON_OBJECT) {
        return openai_wrong_type(error, "tool_choice", "a string or an object", openai_kind_name(choice));
    }
    if (json_kind(choice) == JSON_STRING && !json_is_string(choice, "required")) {
        return openai_fail(error, 400, "invalid_value", "tool_choice",
                           "Invalid value: '%.64s'. Supported values are: 'none', 'auto', and 'required'.",
                           json_text(choice));
    }
    if (tools->count == 0) {
        return openai_fail(error, 400, "invalid_value", "tool_choice",
                           "Invalid value for 'tool_choice': 'tool_choice' is only allowed when 'tools' are "
                           "specified.");
    }
    if (json_kind(choice) == JSON_OBJECT) {
        return read_named(tools, choice, error);
    }
    tools->choice = OPENAI_CHOOSE_REQUIRED;
    return true;
}

bool openai_tools_read(struct openai_tools *tools, const struct json *body, size_t count_max,
                       struct openai_error *error)
{
    *tools = (struct openai_tools){.parallel = true};
    const struct json *parallel = json_get(body, "parallel_tool_calls");
    if (json_kind(parallel) != JSON_NULL && !is_bool(parallel)) {
        return openai_wrong_type(error, "parallel_tool_calls", "a boolean", openai_kind_name(parallel));
    }
    tools->parallel = json_bool(parallel, true);
    return read_list(tools, json_get(body, "tools"), count_max, error) &&
           read_choice(tools, json_get(body, "tool_choice"), error);
}

void openai_tools_find_types(struct openai_tools *tools)
{
    if (tools->types != NULL) {
        return;
    }
    tools->types = json_new_object();
    for (size_t i = 0; i < tools->count; i++) {
        if (tools->tools[i].parameters != NULL) {
            json_put(tools->types, tools->tools[i].name, toolcall_types_new(tools->tools[i].parameters));
        }
    }
}

void openai_tools_free(struct openai_tools *tools)
{
    json_free(tools->types);
    json_free(tools->list);
    mem_free(tools->tools);
    *tools = (struct openai_tools){0};
}
