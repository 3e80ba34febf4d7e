/* deltas: see deltas.h. */
#include "router/openai/answer/deltas.h"

struct bytes deltas_thoughts(const struct json *delta)
{
    const struct bytes thoughts = json_string(json_get(delta, "reasoning"));
    return thoughts.length > 0 ? thoughts : json_string(json_get(delta, "reasoning_content"));
}

static void keep(struct deltas *deltas, struct buf *waiting, struct bytes text)
{
    if (waiting->max == 0) {
        buf_init(waiting, DELTAS_BYTES_MAX);
    }
    deltas->bytes += text.length;
    buf_append_bytes(waiting, text);
}

/* ---- out */

static void put(struct buf *waiting, enum part_kind kind, size_t call, const struct deltas_sink *sink)
{
    if (waiting->length > 0) {
        sink->put(sink->owner, kind, call, buf_bytes(waiting), NULL);
        buf_clear(waiting);
    }
}

static void put_texts(struct deltas *deltas, const struct deltas_sink *sink)
{
    put(&deltas->thoughts, PART_REASONING, 0, sink);
    put(&deltas->text, PART_CONTENT, 0, sink);
}

static struct deltas_call *open_call(const struct deltas *deltas)
{
    return deltas->opened > 0 ? &deltas->calls.items[deltas->opened - 1] : NULL;
}

static void close_call(const struct deltas *deltas, const struct deltas_sink *sink)
{
    const struct deltas_call *call = open_call(deltas);
    if (call != NULL && call->name != NULL && !call->has_arguments) {
        sink->put(sink->owner, PART_ARGUMENTS, deltas->told - 1, BYTES_LITERAL("{}"), NULL);
    }
}

static void open_next(struct deltas *deltas, const struct deltas_sink *sink)
{
    close_call(deltas, sink);
    put_texts(deltas, sink);
    struct deltas_call *call = &deltas->calls.items[deltas->opened++];
    if (call->name != NULL) {
        sink->put(sink->owner, PART_CALL, deltas->told, json_string(call->name), call->id);
        put(&call->arguments, PART_ARGUMENTS, deltas->told++, sink);
    }
}

static bool may_open_next(const struct deltas *deltas)
{
    if (deltas->opened == deltas->calls.count || deltas->calls.items[deltas->opened].name == NULL) {
        return false;
    }
    return deltas->opened == 0 || open_call(deltas)->is_complete;
}

/* ---- in */

static void scan(struct deltas_call *call, struct bytes arguments)
{
    for (size_t at = 0; at < arguments.length; at++) {
        const uint8_t byte = arguments.data[at];
        call->has_arguments |= !bytes_is_blank(byte);
        if (call->is_in_string) {
            call->is_in_string = call->is_escaped || byte != '"';
            call->is_escaped = !call->is_escaped && byte == '\\';
        } else if (byte == '"') {
            call->is_in_string = true;
        } else if (byte == '{' || byte == '[') {
            call->depth++;
            call->is_complete = false;
        } else if ((byte == '}' || byte == ']') && call->depth > 0) {
            call->is_complete = --call->depth == 0;
        }
    }
}

/* Some parsers repeat a call's name with each of its deltas, and others give all calls one index. */
static bool is_another(const struct deltas_call *call, const struct json *given)
{
    const struct bytes id = json_string(json_get(given, "id"));
    const bool is_named = json_string(json_get(json_get(given, "function"), "name")).length > 0;
    const bool has_new_id = id.length > 0 && !bytes_equal(id, json_string(call->id));
    return call->name != NULL && call->is_complete && is_named && has_new_id;
}

/* NULL: there are too many. */
static struct deltas_call *find_call(struct deltas *deltas, const struct json *given)
{
    const int64_t index = json_integer(json_get(given, "index"), 0);
    size_t end = deltas->calls.count;
    while (end > 0 && deltas->calls.items[end - 1].index != index) {
        end--;
    }
    if (end > 0 && !is_another(&deltas->calls.items[end - 1], given)) {
        return &deltas->calls.items[end - 1];
    }
    struct deltas_call *call = ARRAY_ADD(&deltas->calls, DELTAS_CALLS_MAX);
    if (call != NULL) {
        call->index = index;
    }
    return call;
}

static void keep_first(struct deltas *deltas, struct json **kept, const struct json *text)
{
    if (*kept == NULL && json_string(text).length > 0) {
        *kept = json_share(text);
        deltas->bytes += json_string(text).length;
    }
}

static const char *add_call(struct deltas *deltas, const struct json *given, const struct deltas_sink *sink)
{
    const struct json *function = json_get(given, "function");
    const struct json *value = json_get(function, "arguments");
    const struct bytes arguments = json_string(value);
    struct deltas_call *call = find_call(deltas, given);
    if (call == NULL) {
        return "it has too many tool calls";
    }
    if (json_kind(value) != JSON_STRING && json_kind(value) != JSON_NULL) {
        return "a tool call's arguments are not a string";
    }
    if (deltas->opened > 0 && call < open_call(deltas)) {
        return bytes_trim(arguments, BYTES_BLANKS).length > 0 ? "it adds arguments to a tool call that was complete"
                                                              : NULL;
    }
    keep_first(deltas, &call->id, json_get(given, "id"));
    keep_first(deltas, &call->name, json_get(function, "name"));
    keep(deltas, &call->arguments, arguments);
    scan(call, arguments);
    if (call == open_call(deltas)) {
        put(&call->arguments, PART_ARGUMENTS, deltas->told - 1, sink);
    }
    while (may_open_next(deltas)) {
        open_next(deltas, sink);
    }
    return NULL;
}

const char *deltas_add(struct deltas *deltas, const struct json *delta, const struct deltas_sink *sink)
{
    const struct json *calls = json_get(delta, "tool_calls");
    const char *why = NULL;
    keep(deltas, &deltas->thoughts, deltas_thoughts(delta));
    keep(deltas, &deltas->text, json_string(json_get(delta, "content")));
    keep(deltas, &deltas->text, json_string(json_get(delta, "refusal")));
    if (deltas->opened == 0) {
        put_texts(deltas, sink);
    }
    for (size_t i = 0; why == NULL && json_at(calls, i) != NULL; i++) {
        why = add_call(deltas, json_at(calls, i), sink);
    }
    return deltas->bytes >= DELTAS_BYTES_MAX ? "it is too long" : why;
}

const char *deltas_end(struct deltas *deltas, bool is_cut, const struct deltas_sink *sink)
{
    bool has_nameless = false;
    while (deltas->opened < deltas->calls.count) {
        const struct deltas_call *call = &deltas->calls.items[deltas->opened];
        const bool is_empty = bytes_trim(buf_bytes(&call->arguments), BYTES_BLANKS "{}").length == 0;
        has_nameless |= call->name == NULL && !is_empty;
        open_next(deltas, sink);
    }
    if (!is_cut) {
        close_call(deltas, sink);
    }
    put_texts(deltas, sink);
    return has_nameless && deltas->told == 0 && !is_cut ? "a tool call has no name" : NULL;
}

bool deltas_break_off(const struct deltas *deltas)
{
    const struct deltas_call *call = open_call(deltas);
    return call != NULL && call->name != NULL && call->has_arguments && !call->is_complete;
}

void deltas_free(struct deltas *deltas)
{
    for (size_t i = 0; i < deltas->calls.count; i++) {
        json_free(deltas->calls.items[i].id);
        json_free(deltas->calls.items[i].name);
        buf_free(&deltas->calls.items[i].arguments);
    }
    ARRAY_FREE(&deltas->calls);
    buf_free(&deltas->thoughts);
    buf_free(&deltas->text);
}
