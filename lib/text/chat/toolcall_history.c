/* toolcall_history: see toolcall_history.h. */
#include "text/chat/toolcall_history.h"

#include "text/chat/message.h"

struct history {
    const struct toolcall_syntax *syntax;
    struct json *ids; /* the client's id → the model's, of the latest call that has it */
    size_t calls;
};

static struct json *rename_call(struct history *history, const struct json *call)
{
    const char *name = json_text(json_get(json_get(call, "function"), "name")), *old = json_text(json_get(call, "id"));
    struct json *copy = message_copy(call, NULL);
    struct buf id;
    buf_init(&id, JSON_LENGTH_MAX);
    buf_printf(&id, "functions.%s:%zu", name != NULL ? name : "", history->calls++);
    json_put(copy, BYTES_LITERAL("id"), json_new_text(buf_bytes(&id)));
    if (old != NULL)
        json_put(history->ids, bytes_of_text(old), json_new_text(buf_bytes(&id)));
    buf_free(&id);
    return copy;
}

static struct json *fit_message(struct history *history, const struct json *message)
{
    const struct json *calls = json_get(message, "tool_calls"), *thoughts = json_get(message, "reasoning_content");
    const char *answered = json_text(json_get(message, "tool_call_id"));
    struct json *copy = message_copy(message, NULL);
    if (history->syntax->named_ids && json_count(calls) > 0) {
        struct json *renamed = json_new_array();
        for (size_t i = 0; i < json_count(calls); i++)
            json_push(renamed, rename_call(history, json_at(calls, i)));
        json_put(copy, BYTES_LITERAL("tool_calls"), renamed);
    }
    if (answered != NULL && json_get(history->ids, answered) != NULL)
        json_put(copy, BYTES_LITERAL("tool_call_id"), json_share(json_get(history->ids, answered)));
    /* These templates refuse a call that has both content and thoughts. */
    const struct json *content = json_get(message, "content");
    const bool silent = json_string(content).length == 0 && json_count(content) == 0;
    if (history->syntax->thoughts != NULL && thoughts != NULL && json_count(calls) > 0 && silent)
        json_put(copy, bytes_of_text(history->syntax->thoughts), json_share(thoughts));
    return copy;
}

struct json *toolcall_history(enum toolcall_format format, const struct json *context)
{
    struct history history = {.syntax = toolcall_syntax(format)};
    if (!history.syntax->named_ids && history.syntax->thoughts == NULL)
        return NULL;
    const struct json *messages = json_get(context, "messages");
    struct json *fitted = json_new_array(), *copy = message_copy(context, NULL);
    history.ids = json_new_object();
    for (size_t i = 0; i < json_count(messages); i++)
        json_push(fitted, fit_message(&history, json_at(messages, i)));
    json_put(copy, BYTES_LITERAL("messages"), fitted);
    json_free(history.ids);
    return copy;
}
