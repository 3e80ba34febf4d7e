/* openai_responses_tools: see openai_responses_tools.h. */
#include "router/responses/openai_responses_tools.h"

#include <string.h>

#include "base/check.h"
#include "router/openai/openai_translate.h"

static const struct responses_tool known_tools[] = {
    {.type = "custom",
     .call = "custom_tool_call",
     .output = "custom_tool_call_output",
     .member = "input",
     .id = "ctc",
     .schema = "{\"type\":\"object\",\"properties\":{\"input\":{\"type\":\"string\"}},\"required\":[\"input\"]}"},
    {.type = "local_shell",
     .call = "local_shell_call",
     .output = "local_shell_call_output",
     .member = "action",
     .id = "lsh",
     .name = "local_shell",
     .description = "Runs a command on the user's machine, and returns what it prints.",
     .schema = "{\"type\":\"object\",\"properties\":{"
               "\"command\":{\"type\":\"array\",\"items\":{\"type\":\"string\"},\"description\":\"the program and its "
               "arguments\"},"
               "\"working_directory\":{\"type\":\"string\"},\"timeout_ms\":{\"type\":\"integer\"}},"
               "\"required\":[\"command\"]}"},
    {.type = "shell",
     .call = "shell_call",
     .output = "shell_call_output",
     .member = "action",
     .id = "sh",
     .name = "shell",
     .description = "Runs commands in a shell, and returns what each prints and how it ends.",
     .schema = "{\"type\":\"object\",\"properties\":{"
               "\"commands\":{\"type\":\"array\",\"items\":{\"type\":\"string\"},\"description\":\"one after the "
               "other\"},"
               "\"timeout_ms\":{\"type\":\"integer\"},\"max_output_length\":{\"type\":\"integer\"}},"
               "\"required\":[\"commands\"]}"},
    {.type = "apply_patch",
     .call = "apply_patch_call",
     .output = "apply_patch_call_output",
     .member = "operation",
     .id = "apc",
     .name = "apply_patch",
     .description = "Creates, changes or deletes a file.",
     .schema = "{\"type\":\"object\",\"properties\":{"
               "\"type\":{\"type\":\"string\",\"enum\":[\"create_file\",\"update_file\",\"delete_file\"]},"
               "\"path\":{\"type\":\"string\",\"description\":\"relative to the workspace\"},"
               "\"diff\":{\"type\":\"string\",\"description\":\"a unified diff; not to delete\"}},"
               "\"required\":[\"type\",\"path\"]}"},
};

static const struct responses_tool *find(const struct json *type, size_t offset)
{
    for (size_t i = 0; i < COUNT_OF(known_tools); i++) {
        const char *name;
        memcpy(&name, (const char *)&known_tools[i] + offset, sizeof(name));
        if (json_is_string(type, name)) {
            return &known_tools[i];
        }
    }
    return NULL;
}

const struct responses_tool *responses_tool_of_type(const struct json *type)
{
    return find(type, offsetof(struct responses_tool, type));
}

const struct responses_tool *responses_tool_of_call(const struct json *type)
{
    return find(type, offsetof(struct responses_tool, call));
}

const struct responses_tool *responses_tool_of_output(const struct json *type)
{
    return find(type, offsetof(struct responses_tool, output));
}

const struct responses_tool *responses_tool_named(const struct json *tools, struct bytes name)
{
    for (size_t i = 0; i < json_count(tools); i++) {
        const struct json *entry = json_at(tools, i);
        const struct responses_tool *tool = responses_tool_of_type(json_get(entry, "type"));
        if (tool != NULL &&
            bytes_equal(name, tool->name != NULL ? bytes_of_text(tool->name) : json_string(json_get(entry, "name")))) {
            return tool;
        }
    }
    return NULL;
}

/* What a text must look like is told to the model, and binds it no further. */
static struct json *describe(const struct json *entry)
{
    const struct json *format = json_get(entry, "format"), *definition = json_get(format, "definition");
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_append_bytes(&text, json_string(json_get(entry, "description")));
    if (json_kind(definition) == JSON_STRING) {
        const struct bytes syntax = json_string(json_get(format, "syntax"));
        buf_printf(&text, "%sThe input follows this %.*s grammar:\n", text.length > 0 ? "\n" : "", (int)syntax.length,
                   syntax.length > 0 ? (const char *)syntax.data : "");
        buf_append_bytes(&text, json_string(definition));
    }
    struct json *made = json_new_text(buf_bytes(&text));
    buf_free(&text);
    return made;
}

struct json *responses_tool_function(const struct responses_tool *tool, const struct json *entry)
{
    struct json *function = json_new_object(), *schema = NULL;
    struct error why;
    CHECK(json_parse(bytes_of_text(tool->schema), &schema, &why) == STATUS_OK);
    const bool has_own = tool->name == NULL;
    openai_put(function, "name",
               has_own ? json_share(json_get(entry, "name")) : json_new_text(bytes_of_text(tool->name)));
    openai_put(function, "description", has_own ? describe(entry) : json_new_text(bytes_of_text(tool->description)));
    openai_put(function, "parameters", schema);
    return function;
}

/* The kind of action that there is, and the environment that each must have. */
static void write_local_action(const struct json *arguments, struct buf *out)
{
    void *at = NULL;
    struct bytes name;
    const struct json *value;
    buf_append_text(out, "{\"type\":\"exec\"");
    while (json_next(arguments, &at, &name, &value)) {
        if (!bytes_equal(name, BYTES_LITERAL("type")) && !bytes_equal(name, BYTES_LITERAL("env"))) {
            buf_append_u8(out, ',');
            json_write_string(out, name);
            buf_append_u8(out, ':');
            json_write_value(out, value);
        }
    }
    buf_append_text(out, ",\"env\":");
    if (json_kind(json_get(arguments, "env")) == JSON_OBJECT) {
        json_write_value(out, json_get(arguments, "env"));
    } else {
        buf_append_text(out, "{}");
    }
    buf_append_u8(out, '}');
}

void responses_tool_write(const struct responses_tool *tool, struct bytes arguments, struct buf *out)
{
    struct json *parsed = NULL;
    struct error why;
    if (json_parse(arguments, &parsed, &why) != STATUS_OK) {
        parsed = NULL;
    }
    if (tool->name == NULL) { /* a model that forgets the wrapping means the text itself */
        const struct json *input = json_get(parsed, "input");
        buf_append_bytes(out, json_kind(input) == JSON_STRING ? json_string(input) : arguments);
    } else if (strcmp(tool->type, "local_shell") == 0) {
        write_local_action(parsed, out);
    } else if (json_kind(parsed) == JSON_OBJECT) {
        buf_append_bytes(out, arguments);
    } else {
        buf_append_text(out, "{}");
    }
    json_free(parsed);
}

/* Without what write_local_action adds: the template shall see what the model wrote. */
static struct json *local_arguments(const struct json *action)
{
    struct json *made = json_new_object();
    void *at = NULL;
    struct bytes name;
    const struct json *value;
    while (json_next(action, &at, &name, &value)) {
        const bool is_added = bytes_equal(name, BYTES_LITERAL("type")) ||
                              (bytes_equal(name, BYTES_LITERAL("env")) && json_count(value) == 0);
        if (!is_added && json_kind(value) != JSON_NULL) {
            json_put(made, name, json_share(value));
        }
    }
    return made;
}

static struct json *as_text(const struct json *value)
{
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    json_write_value(&text, value);
    struct json *made = json_new_text(buf_bytes(&text));
    buf_free(&text);
    return made;
}

struct json *responses_tool_arguments(const struct responses_tool *tool, const struct json *item)
{
    const struct json *value = json_get(item, tool->member);
    struct json *arguments;
    if (tool->name == NULL) {
        arguments = json_new_object();
        openai_put(arguments, "input", json_share(value));
    } else {
        arguments = strcmp(tool->type, "local_shell") == 0 ? local_arguments(value) : json_share(value);
    }
    struct json *text = as_text(arguments);
    json_free(arguments);
    return text;
}

struct json *responses_tool_result(const struct json *item)
{
    const struct json *output = json_get(item, "output");
    if (json_kind(output) == JSON_NULL) {
        return json_share(json_get(item, "status")); /* a patch says no more than that */
    }
    return json_kind(output) == JSON_STRING ? json_share(output) : as_text(output);
}
