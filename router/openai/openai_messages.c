/* openai_messages: the messages of a chat, checked and made uniform for the template; see openai_request.h.
 *
 * What the template sees is a tree of its own whose texts are the body's: nothing is copied, and nothing unchecked gets
 * in. */

#include "base/check.h"
#include "base/format.h"
#include "base/json/memo.h"
#include "base/mem.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_translate.h"
#include "router/openai/openai_values.h"
#include "text/chat/message.h"

/* A role as it is written for the template; NULL: not known here. */
static const char *role_of(const struct json *role)
{
    static const char *const roles[][2] = {
        {"system", "system"}, {"developer", "system"}, {"user", "user"}, {"assistant", "assistant"}, {"tool", "tool"}};
    for (size_t i = 0; i < COUNT_OF(roles); i++) {
        if (json_is_string(role, roles[i][0])) {
            return roles[i][1];
        }
    }
    return NULL;
}

static void push_text(struct json *list, struct json *text)
{
    struct json *part = json_new_object();
    openai_put(part, "type", json_new_text(BYTES_LITERAL("text")));
    openai_put(part, "text", text);
    json_push(list, part);
}

static bool add_part(const struct json *part, const char *at, const struct json *message, struct json *list,
                     struct openai_request *request, struct openai_error *error)
{
    char param[OPENAI_PARAM_MAX];
    if (json_kind(part) != JSON_OBJECT) {
        return openai_wrong_type(error, at, "an object", openai_kind_name(part));
    }
    const struct json *type = json_get(part, "type");
    const bool takes_images = message_is(message, "user") || message_is(message, "tool");
    if (json_is_string(type, "image_url") && takes_images) {
        struct json *note = openai_images_add(&request->images, part, at, message_is(message, "tool"), error);
        if (note != NULL) {
            push_text(list, note);
        }
        return note != NULL;
    }
    struct json *medium = NULL;
    if (takes_images && !openai_images_read_medium(part, at, &medium, error)) {
        return false;
    }
    if (medium != NULL) {
        const struct json *inner = json_get(medium, json_text(type));
        json_push(list, medium);
        request->images.text_bytes +=
            json_string(json_get(inner, "url")).length + json_string(json_get(inner, "data")).length;
        request->passed.media_count++;
        (void)format_into(request->passed.media_at, sizeof(request->passed.media_at), "%s.type", at);
        return true;
    }
    if (!json_is_string(type, "text") && !(json_is_string(type, "refusal") && message_is(message, "assistant"))) {
        (void)format_into(param, sizeof(param), "%s.type", at);
        return openai_fail(
            error, 400, "invalid_value", param, "Invalid value: '%.64s'. Supported values are: 'text'%s.",
            json_text(type) != NULL ? json_text(type) : "(none)", takes_images ? " and 'image_url'" : "");
    }
    const char *const known[] = {"type", json_text(type), OPENAI_MARK_NAMES}; /* the text is named after the type */
    const struct json *value = json_get(part, known[1]);
    if (json_kind(value) != JSON_STRING) {
        (void)format_into(param, sizeof(param), "%s.%s", at, known[1]);
        return openai_wrong_type(error, param, "a string", openai_kind_name(value));
    }
    push_text(list, json_share(value));
    openai_ignore_others(&request->ignored, at, part, known, COUNT_OF(known));
    return true;
}

static bool add_parts(const struct json *parts, const char *at, struct json *message, struct openai_request *request,
                      struct openai_error *error)
{
    struct json *list = json_new_array();
    openai_put(message, "content", list);
    for (size_t i = 0; i < json_count(parts); i++) {
        char param[OPENAI_PARAM_MAX - 8];
        (void)format_into(param, sizeof(param), "%s[%zu]", at, i);
        if (!add_part(json_at(parts, i), param, message, list, request, error)) {
            return false;
        }
    }
    return true;
}

/* null is what an assistant's message with tool calls has; elsewhere it is an error of the client's. */
static bool add_content(const struct json *content, bool null_allowed, const char *at, struct json *message,
                        struct openai_request *request, struct openai_error *error)
{
    char param[OPENAI_PARAM_MAX - 32];
    (void)format_into(param, sizeof(param), "%s.content", at);
    const enum json_kind kind = json_kind(content);
    if (kind == JSON_ARRAY) {
        return add_parts(content, param, message, request, error);
    }
    if (kind == JSON_STRING || (kind == JSON_NULL && null_allowed)) {
        openai_put(message, "content", json_share(content));
        return true;
    }
    return openai_wrong_type(error, param, "a string or an array of content parts", openai_kind_name(content));
}

/* An earlier call's arguments: the object that their JSON text says, as templates want it; {} for no text. A text that
 * is none (a model wrote it) stays a text. */
static bool add_arguments(const struct json *arguments, struct json *function, struct openai_error *error)
{
    enum { LEVELS_ABOVE = 6 }; /* context, messages, message, tool_calls, call, function */
    struct bytes text = json_string(arguments);
    struct json *parsed = NULL;
    struct error ignored = {0};
    if (text.length == 0) {
        parsed = json_new_object();
    } else if (json_parse(text, &parsed, &ignored) != STATUS_OK || json_kind(parsed) != JSON_OBJECT) {
        json_free(parsed);
        parsed = json_share(arguments);
    }
    openai_put(function, "arguments", parsed);
    if (json_depth(parsed) > JSON_DEPTH_MAX - LEVELS_ABOVE) {
        return openai_fail(error, 400, "invalid_value", "messages",
                           "Invalid 'messages': JSON is nested deeper than %d levels", JSON_DEPTH_MAX);
    }
    return true;
}

/* A member that must be a string. */
static bool get_string(const struct json *object, const char *name, const char *at, struct bytes *out,
                       struct openai_error *error)
{
    char param[OPENAI_PARAM_MAX];
    (void)format_into(param, sizeof(param), "%.70s.%.20s", at, name);
    return openai_read_string(out, param, json_get(object, name), error);
}

static bool add_call(const struct json *call, const char *at, struct json *list, struct openai_ignored *ignored,
                     struct openai_error *error)
{
    static const char *const known[] = {"id", "type", "function", "index", OPENAI_MARK_NAMES};
    static const char *const known_inside[] = {"name", "arguments"};
    char param[OPENAI_PARAM_MAX];
    struct bytes checked;
    if (json_kind(call) != JSON_OBJECT) {
        return openai_wrong_type(error, at, "an object", openai_kind_name(call));
    }
    const struct json *type = json_get(call, "type");
    if (json_kind(type) != JSON_NULL && !json_is_string(type, "function")) {
        (void)format_into(param, sizeof(param), "%s.type", at);
        return openai_fail(error, 400, "invalid_value", param,
                           "Invalid value: '%.64s'. Supported values are: 'function'.",
                           json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
    }
    const struct json *function = json_get(call, "function");
    (void)format_into(param, sizeof(param), "%s.function", at);
    if (json_kind(function) == JSON_NULL) {
        return openai_missing(error, param);
    }
    if (json_kind(function) != JSON_OBJECT) {
        return openai_wrong_type(error, param, "an object", openai_kind_name(function));
    }
    if (!get_string(call, "id", at, &checked, error) || !get_string(function, "name", param, &checked, error) ||
        !get_string(function, "arguments", param, &checked, error)) {
        return false;
    }
    struct json *made = json_new_object(), *called = json_new_object();
    json_push(list, made);
    openai_put(made, "id", json_share(json_get(call, "id")));
    openai_put(made, "type", json_new_text(BYTES_LITERAL("function")));
    openai_put(made, "function", called);
    openai_put(called, "name", json_share(json_get(function, "name")));
    openai_ignore_others(ignored, at, call, known, COUNT_OF(known));
    openai_ignore_others(ignored, param, function, known_inside, COUNT_OF(known_inside));
    return add_arguments(json_get(function, "arguments"), called, error);
}

static bool add_calls(const struct json *calls, const char *at, struct json *message, struct openai_ignored *ignored,
                      struct openai_error *error)
{
    if (json_kind(calls) != JSON_ARRAY) {
        return openai_wrong_type(error, at, "an array of objects", openai_kind_name(calls));
    }
    if (json_count(calls) == 0) {
        return true;
    }
    struct json *list = json_new_array();
    openai_put(message, "tool_calls", list);
    for (size_t i = 0; i < json_count(calls); i++) {
        char param[OPENAI_PARAM_MAX - 32];
        (void)format_into(param, sizeof(param), "%.40s[%zu]", at, i);
        if (!add_call(json_at(calls, i), param, list, ignored, error)) {
            return false;
        }
    }
    return true;
}

enum message_role { ROLE_OTHER = 1, ROLE_ASSISTANT = 2, ROLE_TOOL = 4 };

/* Members beside role and content that go to the template as they are, when they are strings. */
static const struct {
    const char *name;
    unsigned roles;
} texts[] = {
    {"name", ROLE_OTHER | ROLE_ASSISTANT | ROLE_TOOL},
    {"tool_call_id", ROLE_TOOL},
    {"reasoning_content", ROLE_ASSISTANT},
};

static bool is_text_member(struct bytes key, enum message_role role)
{
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        if (bytes_equal(key, bytes_of_text(texts[i].name))) {
            return (texts[i].roles & role) != 0;
        }
    }
    return false;
}

static bool is_empty(const struct json *value)
{
    return (json_kind(value) == JSON_ARRAY && json_count(value) == 0) ||
           (json_kind(value) == JSON_STRING && json_string(value).length == 0);
}

/* What belongs to the chat and can't be shown to the template. */
static bool is_lost(struct bytes key, const struct json *value)
{
    static const char *const names[] = {"tool_calls", "function_call", "audio", "refusal"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (bytes_equal(key, bytes_of_text(names[i]))) {
            return !is_empty(value);
        }
    }
    return false;
}

/* An assistant's texts that templates know by other names: a refusal is content, and some servers' `reasoning` is
 * `reasoning_content`. False: it is neither. */
static bool add_renamed(const struct json *message, struct bytes key, const struct json *value, struct json *out)
{
    const struct bytes text = json_string(value);
    if (text.length > 0 && bytes_equal(key, BYTES_LITERAL("reasoning"))) {
        if (json_string(json_get(message, "reasoning_content")).length == 0) {
            openai_put(out, "reasoning_content", json_share(value));
        }
        return true;
    }
    if (text.length > 0 && bytes_equal(key, BYTES_LITERAL("refusal"))) {
        struct buf content;
        buf_init(&content, JSON_LENGTH_MAX);
        message_write_text(&content, out);
        buf_append_text(&content, content.length > 0 ? "\n" : "");
        buf_append_bytes(&content, text);
        openai_put(out, "content", json_new_text(buf_bytes(&content)));
        buf_free(&content);
        return true;
    }
    return false;
}

/* Members beside role and content: those above, an assistant's tool calls, and what nobody knows. */
static bool add_others(const struct json *message, enum message_role role, const char *at, struct json *out,
                       struct openai_ignored *ignored, struct openai_error *error)
{
    void *iterator = NULL;
    struct bytes key;
    const struct json *value;
    while (json_next(message, &iterator, &key, &value)) {
        if (bytes_equal(key, BYTES_LITERAL("role")) || bytes_equal(key, BYTES_LITERAL("content")) ||
            openai_is_mark(key) || json_kind(value) == JSON_NULL) {
            continue;
        }
        char param[OPENAI_PARAM_MAX];
        (void)format_into(param, sizeof(param), "%.40s.%.*s", at, (int)MIN_OF(key.length, 48U), key.data);
        if (is_text_member(key, role)) {
            if (json_kind(value) != JSON_STRING) {
                return openai_wrong_type(error, param, "a string", openai_kind_name(value));
            }
            if (json_string(value).length > 0 || json_get(out, (const char *)key.data) == NULL) {
                json_put(out, key, json_share(value));
            }
            continue;
        }
        if (role == ROLE_ASSISTANT && add_renamed(message, key, value, out)) {
            continue;
        }
        if (role == ROLE_ASSISTANT && bytes_equal(key, BYTES_LITERAL("tool_calls"))) {
            if (!add_calls(value, param, out, ignored, error)) {
                return false;
            }
            continue;
        }
        if (is_lost(key, value)) {
            return openai_unsupported(error, param, "is not supported");
        }
        if (!is_empty(value)) {
            openai_ignore(ignored, at, key);
        }
    }
    return true;
}

/* Before add_arguments parses them. */
static bool count_arguments(const struct json *calls, struct census *census, struct openai_error *error)
{
    for (size_t i = 0; i < json_count(calls); i++) {
        census_add(census, json_string(json_get(json_get(json_at(calls, i), "function"), "arguments")));
    }
    /* Nobody has reserved memory for these, so numbers count as values. */
    return MAX_OF(census->values, census->items) <= CENSUS_VALUES_MAX ||
           openai_fail(error, 400, "request_too_large", "messages",
                       "Invalid 'messages': the arguments of all tool calls may have at most %d values; leave out "
                       "earlier calls.",
                       CENSUS_VALUES_MAX);
}

static bool add_message(const struct json *message, size_t index, struct json *list, struct openai_request *request,
                        struct openai_error *error)
{
    if (!count_arguments(json_get(message, "tool_calls"), &request->arguments, error)) {
        return false;
    }
    char at[32], param[OPENAI_PARAM_MAX];
    (void)format_into(at, sizeof(at), "messages[%zu]", index);
    if (json_kind(message) != JSON_OBJECT) {
        return openai_wrong_type(error, at, "an object", openai_kind_name(message));
    }
    (void)format_into(param, sizeof(param), "%s.role", at);
    const struct json *role = json_get(message, "role");
    if (json_kind(role) == JSON_NULL) {
        return openai_missing(error, param);
    }
    const char *name = role_of(role);
    if (name == NULL) {
        return openai_fail(error, 400, "invalid_value", param,
                           "Invalid value: '%.64s'. Supported values are: 'system', 'developer', 'user', 'assistant', "
                           "and 'tool'.",
                           json_text(role) != NULL ? json_text(role) : openai_kind_name(role));
    }
    enum message_role kind = json_is_string(role, "assistant") ? ROLE_ASSISTANT
                             : json_is_string(role, "tool")    ? ROLE_TOOL
                                                               : ROLE_OTHER;
    struct bytes checked;
    if (kind == ROLE_TOOL && !get_string(message, "tool_call_id", at, &checked, error)) {
        return false;
    }
    struct json *made = json_new_object();
    json_push(list, made);
    openai_put(made, "role", json_new_text(bytes_of_text(name)));
    return add_content(json_get(message, "content"), kind == ROLE_ASSISTANT, at, made, request, error) &&
           add_others(message, kind, at, made, &request->ignored, error);
}

/* It holds `given`, so no other message gets that address. */
struct kept_message {
    struct json *given, *made;
    struct census arguments;
};

static void drop_message(void *value)
{
    struct kept_message *kept = value;
    json_free(kept->given);
    json_free(kept->made);
    mem_free(kept);
}

/* For a message that the JSON reader shares between turns; another dialect's are new each time. One with an image or an ignored
 * field changes the request, and is not kept. */
static bool reuse_message(const struct json *message, size_t index, struct json *list, struct openai_request *request,
                          struct openai_error *error)
{
    const struct memo_key key = {.kind = MEMO_MESSAGE, .id = (uintptr_t)message};
    const struct kept_message *kept = request->original == NULL ? memo_get(key) : NULL;
    struct census *arguments = &request->arguments;
    if (kept != NULL) {
        json_push(list, json_share(kept->made));
        arguments->values += kept->arguments.values;
        arguments->items += kept->arguments.items;
        return count_arguments(NULL, arguments, error);
    }
    const struct census before = *arguments;
    const size_t others =
        request->ignored.count + request->images.count + request->images.dropped.count + request->passed.media_count;
    const bool ok = add_message(message, index, list, request, error);
    if (ok && request->original == NULL && memo_has_room() &&
        others == request->ignored.count + request->images.count + request->images.dropped.count +
                      request->passed.media_count) {
        const struct kept_message made = {
            json_share(message),
            json_share(json_at(list, index)),
            {.values = arguments->values - before.values, .items = arguments->items - before.items}};
        memo_put(key, mem_dup(&made, sizeof(made)), memo_tree_bytes(message) + memo_tree_bytes(made.made),
                 drop_message);
    }
    return ok;
}

struct json *openai_messages_build(const struct json *messages, struct openai_request *request,
                                   struct openai_error *error)
{
    if (json_kind(messages) != JSON_ARRAY) {
        openai_wrong_type(error, "messages", "an array of objects", openai_kind_name(messages));
        return NULL;
    }
    if (json_count(messages) == 0) {
        openai_fail(error, 400, "empty_array", "messages",
                    "Invalid 'messages': empty array. Expected an array with minimum length 1, but got an empty array "
                    "instead.");
        return NULL;
    }
    struct json *list = json_new_array();
    for (size_t i = 0; i < json_count(messages); i++) {
        if (!reuse_message(json_at(messages, i), i, list, request, error)) {
            json_free(list);
            return NULL;
        }
    }
    return list;
}

/* ---- the whole context */

/* A context member that the client may not bring by chat_template_kwargs: fields of the request are the way. */
static bool is_reserved(struct bytes key)
{
    static const char *const names[] = {"messages", "tools", "documents", "add_generation_prompt",
                                        "continue_final_message"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (bytes_equal(key, bytes_of_text(names[i]))) {
            return true;
        }
    }
    return false;
}

static bool add_kwargs(const struct json *kwargs, struct json *context, struct openai_error *error)
{
    void *at = NULL;
    struct bytes key;
    const struct json *value;
    while (json_next(kwargs, &at, &key, &value)) {
        if (is_reserved(key)) {
            return openai_fail(error, 400, "invalid_value", "chat_template_kwargs",
                               "Invalid 'chat_template_kwargs': it must not have '%.*s'.", (int)key.length, key.data);
        }
        json_put(context, key, json_share(value));
    }
    return true;
}

/* For templates that show documents: objects, as each template wants them. */
bool openai_read_documents(struct openai_request *request, const char *name, const struct json *value,
                           struct openai_error *error)
{
    (void)request; /* openai_context_build takes it */
    if (json_kind(value) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "an array of objects", openai_kind_name(value));
    }
    for (size_t i = 0; i < json_count(value); i++) {
        if (json_kind(json_at(value, i)) != JSON_OBJECT) {
            char param[OPENAI_PARAM_MAX];
            (void)format_into(param, sizeof(param), "%s[%zu]", name, i);
            return openai_wrong_type(error, param, "an object", openai_kind_name(json_at(value, i)));
        }
    }
    return true;
}

/* The template's context is {"messages": [...], "tools", "documents", kwargs...}. */
bool openai_context_build(struct openai_request *request, struct openai_error *error)
{
    struct json *messages = openai_messages_build(json_get(request->root, "messages"), request, error);
    if (messages == NULL) {
        return false;
    }
    request->context = json_new_object();
    openai_put(request->context, "messages", messages);
    if (request->tools.choice != OPENAI_CHOOSE_NONE) {
        openai_put(request->context, "tools", json_share(request->tools.list));
    }
    const struct json *documents = json_get(request->root, "documents");
    if (json_kind(documents) == JSON_ARRAY) {
        openai_put(request->context, "documents", json_share(documents));
    }
    const struct json *effort = json_get(request->root, "reasoning_effort");
    if (json_kind(effort) == JSON_STRING) {
        openai_put(request->context, "reasoning_effort", json_share(effort));
        openai_put(request->context, "enable_thinking", json_new_bool(!json_is_string(effort, "none")));
    }
    const struct json *thinking = json_get(json_get(request->root, "thinking"), "type");
    if (json_kind(thinking) == JSON_STRING) {
        openai_put(request->context, "thinking", json_new_bool(!json_is_string(thinking, "disabled")));
        openai_put(request->context, "enable_thinking", json_new_bool(!json_is_string(thinking, "disabled")));
    }
    return add_kwargs(json_get(request->root, "chat_template_kwargs"), request->context, error);
}

/* A question joins a text of the user's, since some templates refuse two such messages in a row. */
struct json *openai_context_of(const struct openai_request *request, size_t prompt)
{
    if (request->questions == NULL) {
        return json_share(request->context);
    }
    const struct json *shared = json_get(request->context, "messages"), *last = json_at(shared, json_count(shared) - 1);
    const bool joins =
        message_is(last, "user") && json_kind(json_get(last, "content")) == JSON_STRING && request->images.count == 0;
    struct json *context = message_copy(request->context, NULL), *messages = json_new_array();
    for (size_t i = 0; i + joins < json_count(shared); i++) {
        json_push(messages, json_share(json_at(shared, i)));
    }
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    if (joins) {
        message_write_text(&text, last);
        buf_append_text(&text, "\n\n");
    }
    buf_append_bytes(&text, request->prompts[prompt].text);
    json_push(messages, message_new("user", buf_bytes(&text)));
    buf_free(&text);
    message_put(context, "messages", messages);
    return context;
}
