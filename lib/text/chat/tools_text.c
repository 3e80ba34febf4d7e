/* tools_text: see tools_text.h. */
#include "text/chat/tools_text.h"

#include "base/json/memo.h"
#include "base/mem.h"
#include "text/chat/message.h"

static const char INTRODUCTION[] = "You can call functions. They are described here, one a line, in JSON:\n<tools>\n";
static const char INSTRUCTION[] = "</tools>\nTo call one, answer with its name and arguments in this form:\n";

/* ---- calls. Arguments that are NULL are those of the example. */

/* A text of the format's row. */
static void add_markup(struct buf *out, const char *text)
{
    for (; *text != '\0'; text++)
        if (*text != '^')
            buf_append_u8(out, *text == '#' ? '0' : (uint8_t)*text);
}

static void add_json(struct buf *out, const struct json *arguments)
{
    if (arguments != NULL)
        json_write_value(out, arguments);
    else
        buf_append_text(out, "{...}");
}

/* In tags, or with quotes of the format's own. */
static void add_argument(struct buf *out, const struct toolcall_syntax *syntax, struct bytes key,
                         const struct json *value)
{
    const bool in_tags = syntax->style == TOOLCALL_TAGS, is_text = value == NULL || json_kind(value) == JSON_STRING;
    const char *quote = in_tags || !is_text ? "" : syntax->quote;
    add_markup(out, in_tags ? syntax->key : "");
    buf_append_bytes(out, key);
    add_markup(out, !in_tags ? ":" : is_text || syntax->json_value == NULL ? syntax->text_value : syntax->json_value);
    buf_append_text(out, quote);
    if (is_text)
        buf_append_bytes(out, value != NULL ? json_string(value) : BYTES_LITERAL("VALUE"));
    else
        json_write_value(out, value);
    add_markup(out, in_tags ? syntax->value_end : quote);
}

static void add_arguments(struct buf *out, const struct toolcall_syntax *syntax, const struct json *arguments)
{
    const bool in_braces = syntax->style == TOOLCALL_QUOTED;
    void *at = NULL;
    struct bytes key;
    const struct json *value;
    buf_append_text(out, in_braces ? "{" : "");
    if (json_kind(arguments) != JSON_OBJECT)
        add_argument(out, syntax, bytes_of_text(arguments == NULL ? "KEY" : "arguments"), arguments);
    for (size_t i = 0; json_next(arguments, &at, &key, &value); i++) {
        buf_append_text(out, in_braces && i > 0 ? "," : "");
        add_argument(out, syntax, key, value);
    }
    buf_append_text(out, in_braces ? "}" : "");
}

static void add_call(struct buf *out, const struct toolcall_syntax *syntax, struct bytes name,
                     const struct json *arguments)
{
    buf_append_text(out, syntax->trigger);
    if (syntax->style == TOOLCALL_OBJECT) {
        buf_printf(out, "%s{\"name\": ", syntax->lists ? "[" : syntax->bare ? "" : "\n");
        json_write_string(out, name);
        buf_append_text(out, syntax->bare ? ", \"parameters\": " : ", \"arguments\": ");
        add_json(out, arguments);
        buf_append_text(out, syntax->lists ? "}]" : syntax->bare ? "}" : "}\n</tool_call>");
        return;
    }
    add_markup(out, syntax->first);
    buf_append_bytes(out, name);
    add_markup(out, syntax->named);
    if (syntax->style == TOOLCALL_JSON)
        add_json(out, arguments);
    else
        add_arguments(out, syntax, arguments);
    add_markup(out, syntax->end);
    add_markup(out, syntax->close);
}

/* ---- messages */

/* Whatever else the old one had stays, but for its calls or the id that it answers. */
static struct json *remake(const struct json *message, const char *role, const struct buf *content)
{
    struct json *made = message_copy(message, message_is(message, "tool") ? "tool_call_id" : "tool_calls");
    message_put_text(made, "role", bytes_of_text(role));
    message_put_text(made, "content", buf_bytes(content));
    return made;
}

static struct json *build_calls(const struct json *message, const struct toolcall_syntax *syntax, struct buf *content)
{
    const struct json *calls = message_calls(message);
    message_write_text(content, message);
    for (size_t i = 0; i < json_count(calls); i++) {
        const struct json *function = json_get(json_at(calls, i), "function");
        buf_append_text(content, content->length > 0 ? "\n" : "");
        add_call(content, syntax, json_string(json_get(function, "name")), json_get(function, "arguments"));
    }
    return remake(message, "assistant", content);
}

void tools_text_write_result(struct buf *out, const struct json *message)
{
    buf_append_text(out, out->length > 0 ? "\n<tool_response>\n" : "<tool_response>\n");
    message_write_text(out, message);
    buf_append_text(out, "\n</tool_response>");
}

/* The results of one turn's calls are one message, since many templates want users and assistants to alternate. Leaves
 * *at on the last of them. */
static struct json *build_results(const struct json *messages, size_t *at, struct buf *content)
{
    const struct json *first = json_at(messages, *at);
    tools_text_write_result(content, first);
    while (message_is(json_at(messages, *at + 1), "tool"))
        tools_text_write_result(content, json_at(messages, ++*at));
    return remake(first, "user", content);
}

static void add_tools(struct buf *content, const struct json *tools)
{
    const struct memo_key key = {.kind = MEMO_TOOLS_TEXT, .json = tools};
    const char *known = memo_get(key);
    const size_t from = content->length;
    if (known != NULL) {
        buf_append_text(content, known);
        return;
    }
    for (size_t i = 0; i < json_count(tools); i++) {
        json_write_value(content, json_at(tools, i));
        buf_append_u8(content, '\n');
    }
    if (memo_has_room() && !content->overflow)
        memo_put(key, mem_strdup(buf_text(content) + from), content->length - from, mem_free);
}

/* The tools are said once: where the system speaks, or where the user first does. NULL: in a message of their own. */
static struct json *build_introduced(const struct json *message, const struct json *tools,
                                     const struct toolcall_syntax *syntax, struct buf *content)
{
    const bool is_system = message_is(message, "system");
    if (is_system) {
        message_write_text(content, message);
        buf_append_text(content, content->length > 0 ? "\n\n" : "");
    }
    buf_append_text(content, INTRODUCTION);
    add_tools(content, tools);
    buf_append_text(content, INSTRUCTION);
    add_call(content, syntax, BYTES_LITERAL("NAME"), NULL);
    buf_append_text(content, "\nIts result comes in the next message.");
    if (message_is(message, "user")) {
        buf_append_text(content, "\n\n");
        message_write_text(content, message);
    }
    return remake(message, is_system ? "system" : "user", content);
}

struct json *tools_text_build(const struct json *context, const struct tools_text *how)
{
    const struct toolcall_syntax *syntax =
        toolcall_syntax(how->format != TOOLCALL_NONE ? how->format : TOOLCALL_HERMES);
    const struct json *messages = json_get(context, "messages"), *tools = json_get(context, "tools");
    const size_t count = json_count(messages);
    const bool introduces = how->tools && json_count(tools) > 0;
    size_t host = 0;
    while (host < count && !message_is(json_at(messages, host), "system") &&
           !message_is(json_at(messages, host), "user"))
        host++;
    struct json *list = json_new_array(), *made = message_copy(context, introduces ? "tools" : NULL);
    struct buf content;
    buf_init(&content, JSON_LENGTH_MAX);
    if (introduces && host == count)
        json_push(list, build_introduced(NULL, tools, syntax, &content));
    for (size_t i = 0; i < count; i++) {
        const struct json *message = json_at(messages, i);
        buf_clear(&content);
        if (introduces && i == host)
            json_push(list, build_introduced(message, tools, syntax, &content));
        else if (how->results && message_is(message, "tool"))
            json_push(list, build_results(messages, &i, &content));
        else if (how->calls && message_calls(message) != NULL)
            json_push(list, build_calls(message, syntax, &content));
        else
            json_push(list, json_share(message));
    }
    buf_free(&content);
    message_put(made, "messages", list);
    return made;
}
