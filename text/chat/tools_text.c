/* tools_text: see tools_text.h. */
#include "text/chat/tools_text.h"

#include "base/check.h"

static const char INTRODUCTION[] = "You can call functions. They are described here, one a line, in JSON:\n<tools>\n";
static const char INSTRUCTION[] = "</tools>\nTo call one, answer with its name and arguments in this form:\n";
static const char EXAMPLE[] = "<tool_call>\n{\"name\": \"NAME\", \"arguments\": {...}}\n</tool_call>";

static bool has_calls(const struct json *message)
{
    return json_kind(json_get(message, "tool_calls")) == JSON_ARRAY;
}

static bool has_tools(const struct json *context)
{
    return json_count(json_get(context, "tools")) > 0;
}

bool tools_text_is_wanted(const struct json *context)
{
    const struct json *messages = json_get(context, "messages");
    bool wanted = has_tools(context);
    for (size_t i = 0; i < json_count(messages) && !wanted; i++) {
        const struct json *message = json_at(messages, i);
        wanted = has_calls(message) || json_is_string(json_get(message, "role"), "tool");
    }
    return wanted;
}

/* ---- texts */

/* A string, or the text parts of a list. */
static void add_content(struct buf *out, const struct json *content)
{
    if (json_kind(content) != JSON_ARRAY) {
        buf_append_bytes(out, json_string(content));
        return;
    }
    for (size_t i = 0; i < json_count(content); i++) {
        buf_append_text(out, i > 0 ? "\n" : "");
        buf_append_bytes(out, json_string(json_get(json_at(content, i), "text")));
    }
}

static void add_tools(struct buf *out, const struct json *tools, const char *example)
{
    buf_append_text(out, INTRODUCTION);
    for (size_t i = 0; i < json_count(tools); i++) {
        json_write_value(out, json_at(tools, i));
        buf_append_u8(out, '\n');
    }
    buf_printf(out, "%s%s\nIts result comes in the next message.", INSTRUCTION, example != NULL ? example : EXAMPLE);
}

static void add_calls(struct buf *out, const struct json *calls)
{
    for (size_t i = 0; i < json_count(calls); i++) {
        const struct json *function = json_get(json_at(calls, i), "function");
        buf_append_text(out, out->length > 0 ? "\n<tool_call>\n{\"name\": " : "<tool_call>\n{\"name\": ");
        json_write_value(out, json_get(function, "name"));
        buf_append_text(out, ", \"arguments\": ");
        json_write_value(out, json_get(function, "arguments"));
        buf_append_text(out, "}\n</tool_call>");
    }
}

/* ---- messages */

/* {"role", "content"}, and whatever else the old one had but its calls. */
static struct json *remake(const struct json *message, const char *role, struct buf *content)
{
    struct json *made = json_new_object();
    void *iterator = NULL;
    struct bytes key;
    const struct json *value;
    while (json_next(message, &iterator, &key, &value)) {
        if (!bytes_equal(key, BYTES_LITERAL("tool_calls")) && !bytes_equal(key, BYTES_LITERAL("tool_call_id"))) {
            json_put(made, key, json_share(value));
        }
    }
    json_put(made, BYTES_LITERAL("role"), json_new_text(bytes_of_text(role)));
    json_put(made, BYTES_LITERAL("content"), json_new_text(buf_bytes(content)));
    return made;
}

/* The results of one turn's calls are one message, since many templates want users and assistants to alternate. */
static struct json *build_results(const struct json *messages, size_t *next, struct buf *content)
{
    const struct json *first = json_at(messages, *next);
    for (; json_is_string(json_get(json_at(messages, *next), "role"), "tool"); (*next)++) {
        buf_append_text(content, content->length > 0 ? "\n<tool_response>\n" : "<tool_response>\n");
        add_content(content, json_get(json_at(messages, *next), "content"));
        buf_append_text(content, "\n</tool_response>");
    }
    return remake(first, "user", content);
}

/* The tools are said once: where the system speaks, or where the user first does. */
static struct json *build_introduced(const struct json *message, const struct json *tools, const char *example,
                                     struct buf *content)
{
    const bool is_system = json_is_string(json_get(message, "role"), "system");
    if (is_system) {
        add_content(content, json_get(message, "content"));
        buf_append_text(content, content->length > 0 ? "\n\n" : "");
    }
    add_tools(content, tools, example);
    if (!is_system) {
        buf_append_text(content, "\n\n");
        add_content(content, json_get(message, "content"));
    }
    return remake(message, is_system ? "system" : "user", content);
}

struct json *tools_text_build(const struct json *context, enum toolcall_format format)
{
    const char *example = toolcall_syntax(format)->example;
    const struct json *messages = json_get(context, "messages");
    bool introduce = has_tools(context);
    struct json *list = json_new_array(), *made = json_new_object();
    for (size_t i = 0; i < json_count(messages);) {
        const struct json *message = json_at(messages, i), *role = json_get(message, "role");
        struct buf content;
        buf_init(&content, JSON_LENGTH_MAX);
        if (example == NULL && json_is_string(role, "tool")) {
            json_push(list, build_results(messages, &i, &content));
        } else if (introduce && (json_is_string(role, "system") || json_is_string(role, "user"))) {
            json_push(list, build_introduced(message, json_get(context, "tools"), example, &content));
            introduce = false;
            i++;
        } else if (example == NULL && has_calls(message)) {
            add_content(&content, json_get(message, "content"));
            add_calls(&content, json_get(message, "tool_calls"));
            json_push(list, remake(message, "assistant", &content));
            i++;
        } else {
            json_push(list, json_share(message));
            i++;
        }
        buf_free(&content);
    }
    void *iterator = NULL;
    struct bytes key;
    const struct json *value;
    while (json_next(context, &iterator, &key, &value)) {
        json_put(made, key, bytes_equal(key, BYTES_LITERAL("messages")) ? json_share(list) : json_share(value));
    }
    json_free(list);
    return made;
}
