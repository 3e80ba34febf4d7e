/* worker/proxy/spelling.c: see spelling.h. */
#include "worker/proxy/spelling.h"

#include <string.h>

#include "proto/passed.h"
#include "proto/settings.h"
#include "text/chat/message.h"
#include "worker/kinds/parts.h"
#include "worker/proxy/chat_probes.h"

#define VARIABLES "chat_template_kwargs"
#define EFFORT    "reasoning_effort"

/* ---- options */

/* The body's first line as an object; NULL: it is not one. */
static struct json *read_options(struct bytes body, struct bytes *rest)
{
    const uint8_t *end = memchr(body.data, '\n', body.length);
    const size_t length = end != NULL ? (size_t)(end - body.data) : 0;
    struct json *options = NULL;
    struct buf text;
    *rest = bytes_of(body.data + length, body.length - length);
    buf_init(&text, PASSED_BODY_BYTES_MAX);
    buf_append_bytes(&text, bytes_trim_end(bytes_of(body.data, length), ","));
    buf_append_u8(&text, '}');
    const enum status status = json_parse(buf_bytes(&text), &options, NULL);
    buf_free(&text);
    return status == STATUS_OK ? options : NULL;
}

static enum status write_options(const struct kind *kind, const struct json *options, struct json_writer *json,
                                 struct error *error)
{
    struct bytes name;
    const struct json *value;
    for (void *at = NULL; json_next(options, &at, &name, &value);) {
        if (!bytes_is(name, PASSED_DEVELOPERS) && !kind->write_option(options, (const char *)name.data, json)) {
            return error_set(error, STATUS_UNSUPPORTED, "this use of '%s' can't be passed to the engine %s",
                             (const char *)name.data, kind->name);
        }
    }
    return STATUS_OK;
}

enum status spelling_check(const struct kind *kind, struct bytes body, struct error *error)
{
    struct json *options = read_options(body, &(struct bytes){0});
    if (options == NULL) {
        return error_set(error, STATUS_INVALID, "a passed body needs its options in its first line");
    }
    struct buf unused;
    buf_init(&unused, PASSED_BODY_BYTES_MAX);
    struct json_writer json = parts_begin(&unused);
    const enum status status = write_options(kind, options, &json, error);
    buf_free(&unused);
    json_free(options);
    return status;
}

/* ---- messages */

static struct json *with_role(const struct json *message, const char *role)
{
    struct json *copy = message_copy(message, NULL);
    message_put_text(copy, "role", bytes_of_text(role));
    return copy;
}

static struct json *with_developers(const struct json *messages, const struct json *positions)
{
    struct json *made = json_new_array();
    for (size_t i = 0, next = 0; i < json_count(messages); i++) {
        const bool is_developer = json_integer(json_at(positions, next), -1) == (int64_t)i;
        json_push(made, is_developer ? with_role(json_at(messages, i), "developer") : json_share(json_at(messages, i)));
        next += is_developer;
    }
    return made;
}

static struct json *with_one_system(const struct json *messages, bool joins_all)
{
    struct json *made = json_new_array();
    struct buf text;
    size_t end = joins_all ? json_count(messages) : 0; /* the system messages before it are joined */
    while (message_is(json_at(messages, end), "system")) {
        end++;
    }
    buf_init(&text, PASSED_BODY_BYTES_MAX);
    for (size_t i = 0; i < end; i++) {
        if (message_is(json_at(messages, i), "system")) {
            buf_append_text(&text, text.length > 0 ? "\n\n" : "");
            message_write_text(&text, json_at(messages, i));
        }
    }
    if (text.length > 0) {
        json_push(made, message_new("system", buf_bytes(&text)));
    }
    for (size_t i = 0; i < json_count(messages); i++) {
        if (!message_is(json_at(messages, i), "system")) {
            json_push(made, json_share(json_at(messages, i)));
        } else if (i >= end) {
            json_push(made, with_role(json_at(messages, i), "user"));
        }
    }
    buf_free(&text);
    return made;
}

/* ---- the rest */

static bool has_only_switches(const struct json *variables)
{
    struct bytes name;
    const struct json *value;
    for (void *at = NULL; json_next(variables, &at, &name, &value);) {
        if (setting_word_position("enable_thinking|thinking|reasoning_effort", name) < 0) {
            return false;
        }
    }
    return true;
}

/* Takes the chat. */
static struct json *without_unused_effort(struct json *chat)
{
    const struct json *variables = json_get(chat, VARIABLES);
    if (json_bool(json_get(variables, "enable_thinking"), true) || json_is_string(json_get(chat, EFFORT), "none")) {
        return chat;
    }
    struct json *made = message_copy(chat, EFFORT);
    message_put(made, VARIABLES, message_copy(variables, EFFORT));
    json_free(chat);
    return made;
}

static void write_rest(const struct json *chat, const struct json *options, bool drops_switches,
                       struct json_writer *json)
{
    struct bytes name;
    const struct json *value;
    for (void *at = NULL; json_next(chat, &at, &name, &value);) {
        const bool is_dropped = drops_switches && bytes_is(name, VARIABLES) && has_only_switches(value);
        if (!is_dropped && json_get(options, (const char *)name.data) == NULL) {
            json_write_value(json_add_raw(json, (const char *)name.data), value);
        }
    }
    json_end(json);
}

/* Quotes are escaped in a client's text, so that text can't look like the members that are searched for. */
void spelling_write(const struct kind *kind, unsigned lacks, bool is_in_thoughts, struct bytes body,
                    struct json_writer *json)
{
    struct bytes rest;
    struct json *options = read_options(body, &rest);
    struct json *chat = NULL;
    const struct json *developers = (lacks & CHAT_DEVELOPER) ? NULL : json_get(options, PASSED_DEVELOPERS);
    const bool moves_system = (lacks & CHAT_LATE_SYSTEM) && bytes_contains(rest, "},{\"role\":\"system\"");
    const bool drops_switches = (lacks & CHAT_VARIABLES) && bytes_contains(rest, "\"" VARIABLES "\":");
    const bool drops_effort = (lacks & CHAT_UNUSED_EFFORT) && bytes_contains(rest, "\"enable_thinking\":false");
    const bool changes = developers != NULL || moves_system || drops_switches || drops_effort || is_in_thoughts;
    (void)write_options(kind, options, json, NULL);
    if (changes && json_parse(body, &chat, NULL) == STATUS_OK) {
        const struct json *messages = json_get(chat, "messages");
        if (developers != NULL) {
            message_put(chat, "messages", with_developers(messages, developers));
        } else if (moves_system) {
            message_put(chat, "messages", with_one_system(messages, lacks & CHAT_USER_ANYWHERE));
        }
        chat = drops_effort ? without_unused_effort(chat) : chat;
        if (is_in_thoughts && !(lacks & CHAT_VARIABLES)) {
            struct json *variables = message_copy(json_get(chat, VARIABLES), NULL);
            message_put(variables, "enable_thinking", json_new_bool(true));
            message_put(chat, VARIABLES, variables);
        }
        write_rest(chat, options, drops_switches, json);
    } else {
        buf_append_u8(json->out, ',');
        buf_append_bytes(json->out, rest);
    }
    json_free(chat);
    json_free(options);
}
