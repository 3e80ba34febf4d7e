/* message: see message.h. */
#include "text/chat/message.h"

bool message_is(const struct json *message, const char *role)
{
    return json_is_string(json_get(message, "role"), role);
}

const struct json *message_calls(const struct json *message)
{
    const struct json *calls = json_get(message, "tool_calls");
    return json_count(calls) > 0 ? calls : NULL;
}

bool message_has_text(const struct json *message)
{
    const struct json *content = json_get(message, "content");
    for (size_t i = 0; i < json_count(content); i++)
        if (json_string(json_get(json_at(content, i), "text")).length > 0)
            return true;
    return json_string(content).length > 0;
}

void message_write_text(struct buf *out, const struct json *message)
{
    const struct json *content = json_get(message, "content");
    buf_append_bytes(out, json_string(content));
    for (size_t i = 0; i < json_count(content); i++) {
        buf_append_text(out, i > 0 ? "\n" : "");
        buf_append_bytes(out, json_string(json_get(json_at(content, i), "text")));
    }
}

struct json *message_new(const char *role, struct bytes text)
{
    struct json *message = json_new_object();
    message_put_text(message, "role", bytes_of_text(role));
    message_put_text(message, "content", text);
    return message;
}

struct json *message_copy(const struct json *object, const char *except)
{
    struct json *copy = json_new_object();
    void *at = NULL;
    struct bytes key;
    const struct json *value;
    while (json_next(object, &at, &key, &value))
        if (except == NULL || !bytes_equal(key, bytes_of_text(except)))
            json_put(copy, key, json_share(value));
    return copy;
}

void message_put(struct json *object, const char *name, struct json *value)
{
    json_put(object, bytes_of_text(name), value);
}

void message_put_text(struct json *object, const char *name, struct bytes text)
{
    message_put(object, name, json_new_text(text));
}
