/* openai_pins: see openai_pins.h. */
#include "router/openai/openai_pins.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/input/value.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_translate.h"
#include "router/openai/text_model.h"
#include "text/chat/message.h"

enum { SHORT_S = 300, BREAKPOINT_S = 1800, HOUR_S = 3600, CLOSING_BYTES_MAX = 16 };

static const char *const mark_names[] = {OPENAI_MARK_NAMES};
static const char probe[] = "shoalMark5f0c7d21e9"; /* no template escapes it, and it is a valid name of a tool */

bool openai_is_mark(struct bytes name)
{
    return bytes_equal(name, bytes_of_text(mark_names[0])) || bytes_equal(name, bytes_of_text(mark_names[1]));
}

void openai_copy_mark(struct json *to, const struct json *from)
{
    for (size_t i = 0; i < COUNT_OF(mark_names); i++) {
        if (json_kind(json_get(from, mark_names[i])) != JSON_NULL) {
            openai_put(to, mark_names[i], json_share(json_get(from, mark_names[i])));
        }
    }
}

/* ---- copies, which share what they keep */

/* Without marks. */
static struct json *copy_object(const struct json *object)
{
    struct json *copy = json_new_object();
    void *at = NULL;
    struct bytes name;
    const struct json *value;
    while (json_next(object, &at, &name, &value)) {
        if (!openai_is_mark(name)) {
            json_put(copy, name, json_share(value));
        }
    }
    return copy;
}

static struct json *with_member(const struct json *object, const char *name, struct json *value)
{
    struct json *copy = copy_object(object);
    openai_put(copy, name, value);
    return copy;
}

/* `index` may be the array's length. */
static struct json *with_item(const struct json *array, size_t index, struct json *item)
{
    struct json *copy = json_new_array();
    for (size_t i = 0; i < MAX_OF(json_count(array), index + 1); i++) {
        json_push(copy, i == index ? item : json_share(json_at(array, i)));
    }
    return copy;
}

/* ---- marks */

/* Another dialect's messages are numbered differently, so there the name stands alone. */
static uint32_t unreadable(struct openai_request *request, const char *at, const char *name)
{
    openai_tolerate(&request->ignored, request->original == NULL ? at : "", bytes_of_text(name));
    return 0;
}

/* "5m", "1h", "24h" or any other length of time, which is cut to the longest. 0: it is not one. */
static uint32_t read_time(const struct json *value, uint32_t otherwise_s)
{
    double seconds = 0;
    if (json_kind(value) == JSON_NULL) {
        return otherwise_s;
    }
    return json_text(value) != NULL && value_seconds(json_text(value), &seconds)
               ? (uint32_t)MIN_OF(seconds, (double)PINS_TTL_S_MAX)
               : 0;
}

static uint32_t options_ttl_s(const struct openai_request *request)
{
    return read_time(json_get(json_get(request->root, "prompt_cache_options"), "ttl"), BREAKPOINT_S);
}

/* The time of the mark that the object has; 0: none. */
static uint32_t read_mark(struct openai_request *request, const struct json *object, const char *at)
{
    const bool is_control = json_kind(json_get(object, mark_names[0])) != JSON_NULL;
    const struct json *mark = json_get(object, mark_names[!is_control]);
    if (json_kind(mark) == JSON_NULL) {
        return 0;
    }
    const bool is_known = is_control ? json_is_string(json_get(mark, "type"), "ephemeral")
                                     : json_is_string(json_get(mark, "mode"), "explicit");
    const uint32_t ttl_s = read_time(json_get(mark, "ttl"), is_control ? SHORT_S : options_ttl_s(request));
    return is_known && ttl_s > 0 ? ttl_s : unreadable(request, at, mark_names[!is_control]);
}

/* The time for which OpenAI's fields keep the whole prompt; 0: they don't. */
static uint32_t read_retention(struct openai_request *request)
{
    const struct json *retention = json_get(request->root, "prompt_cache_retention");
    const struct json *options = json_get(request->root, "prompt_cache_options");
    if (json_is_string(json_get(options, "mode"), "explicit")) {
        return 0;
    }
    if (json_kind(retention) != JSON_NULL) {
        const bool is_short = json_is_string(retention, "in_memory") || json_is_string(retention, "in-memory");
        const uint32_t ttl_s = is_short ? SHORT_S : read_time(retention, 0);
        return ttl_s > 0 ? ttl_s : unreadable(request, "", "prompt_cache_retention");
    }
    if (json_kind(options) == JSON_NULL) {
        return 0;
    }
    return json_kind(options) == JSON_OBJECT && options_ttl_s(request) > 0
               ? options_ttl_s(request)
               : unreadable(request, "", "prompt_cache_options");
}

static void add_mark(struct openai_marks *marks, struct openai_mark mark)
{
    if (mark.ttl_s == 0) {
        return;
    }
    if (marks->count == PINS_MARKS_MAX) {
        memmove(marks->list + 1, marks->list + 2, (--marks->count - 1) * sizeof(mark));
    }
    marks->list[marks->count++] = mark;
}

/* Tool calls follow a message's text, and most templates put the tools after the system's. A mark at the end covers them. */
static void add_at_end(struct openai_request *request, size_t index, uint32_t ttl_s)
{
    const struct json *messages = json_get(request->context, "messages"), *message = json_at(messages, index);
    const bool has_more = json_get(message, "tool_calls") != NULL ||
                          (message_is(message, "system") && json_count(json_get(request->context, "tools")) > 0);
    if (has_more && index + 1 < json_count(messages)) {
        add_mark(&request->marks, (struct openai_mark){OPENAI_BEFORE_MESSAGE, index + 1, 0, ttl_s});
    } else {
        add_mark(&request->marks, (struct openai_mark){OPENAI_AFTER_TEXT, index, SIZE_MAX, ttl_s});
    }
}

static void read_tools(struct openai_request *request)
{
    const struct json *tools = json_get(request->context, "tools");
    struct json *bare = json_new_array();
    uint32_t ttl_s = 0;
    for (size_t i = 0; i < json_count(tools); i++) {
        const struct json *tool = json_at(tools, i), *function = json_get(tool, "function");
        const uint32_t outer_s = read_mark(request, tool, "tools"), inner_s = read_mark(request, function, "tools");
        ttl_s = MAX_OF(ttl_s, MAX_OF(outer_s, inner_s));
        json_push(bare,
                  outer_s + inner_s > 0 ? with_member(tool, "function", copy_object(function)) : json_share(tool));
    }
    if (ttl_s == 0) {
        json_free(bare);
        return;
    }
    openai_put(request->context, "tools", bare);
    add_mark(&request->marks, (struct openai_mark){.place = OPENAI_AFTER_TOOLS, .ttl_s = ttl_s});
}

/* Returns the time of the mark at its end. */
static uint32_t read_message(struct openai_request *request, const struct json *message, size_t index)
{
    const struct json *parts = json_get(message, "content"), *calls = json_get(message, "tool_calls");
    char at[64];
    (void)format_into(at, sizeof(at), "messages[%zu]", index);
    uint32_t end_s = read_mark(request, message, at);
    for (size_t i = 0; i < json_count(parts); i++) {
        (void)format_into(at, sizeof(at), "messages[%zu].content[%zu]", index, i);
        const uint32_t ttl_s = read_mark(request, json_at(parts, i), at);
        if (i + 1 < json_count(parts)) {
            add_mark(&request->marks, (struct openai_mark){OPENAI_AFTER_TEXT, index, i, ttl_s});
        } else {
            end_s = MAX_OF(end_s, ttl_s);
        }
    }
    for (size_t i = 0; i < json_count(calls); i++) {
        (void)format_into(at, sizeof(at), "messages[%zu].tool_calls[%zu]", index, i);
        const uint32_t ttl_s = read_mark(request, json_at(calls, i), at);
        end_s = MAX_OF(end_s, ttl_s);
    }
    return end_s;
}

/* A windowed or recurrent model resumes only at a mark, so retention puts one after the system's instructions, too. */
void openai_marks_read(struct openai_request *request)
{
    if (request->kind == OPENAI_EMBEDDING) {
        return;
    }
    const uint32_t retention_s = read_retention(request), control_s = read_mark(request, request->root, "");
    const uint32_t whole_s = MAX_OF(retention_s, control_s);
    if (request->kind != OPENAI_CHAT) {
        add_mark(&request->marks, (struct openai_mark){.place = OPENAI_AFTER_PROMPT, .ttl_s = whole_s});
        return;
    }
    read_tools(request);
    const struct json *messages = json_get(request->root, "messages"), *shown = json_get(request->context, "messages");
    for (size_t i = 0; i < json_count(messages); i++) {
        const uint32_t end_s = read_message(request, json_at(messages, i), i);
        const bool is_last = i + 1 == json_count(messages);
        const bool ends_instructions = i == 0 && message_is(json_at(shown, 0), "system");
        add_at_end(request, i, MAX_OF(end_s, is_last ? whole_s : ends_instructions ? retention_s : 0));
    }
}

/* ---- pins */

_Static_assert((int)PINS_MARKS_MAX <= (int)JINJA_TRACES, "each mark has a trace");

const struct json *openai_mark_value(const struct openai_request *request, size_t index)
{
    const struct openai_mark *mark = &request->marks.list[index];
    if (mark->place == OPENAI_AFTER_TOOLS) {
        const struct json *tools = json_get(request->context, "tools");
        return json_at(tools, json_count(tools) - 1);
    }
    const struct json *content = json_get(json_at(json_get(request->context, "messages"), mark->message), "content");
    return json_count(content) == 0 ? content
                                    : json_get(json_at(content, MIN_OF(mark->part, json_count(content) - 1)), "text");
}

size_t openai_mark_offset(const struct openai_request *request, size_t index, const struct template_result *rendered)
{
    const struct jinja_trace *trace = &rendered->traces[index];
    if (trace->end == 0 || trace->end > rendered->text.length || request->truncation.tokens != 0) {
        return 0;
    }
    if (request->marks.list[index].place ==
        OPENAI_AFTER_TOOLS) { /* with what closes the last one, up to a line's end or a tag */
        return trace->end + MIN_OF(strcspn(buf_text(&rendered->text) + trace->end, "\n<["), (size_t)CLOSING_BYTES_MAX);
    }
    return trace->is_scattered                                         ? 0
           : request->marks.list[index].place == OPENAI_BEFORE_MESSAGE ? trace->begin
                                                                       : trace->end;
}

static struct json *text_with_probe(const struct json *text)
{
    struct buf joined;
    buf_init(&joined, (size_t)JSON_LENGTH_MAX + sizeof(probe));
    buf_append_bytes(&joined, json_string(text));
    buf_append_text(&joined, probe);
    struct json *made = json_new_text(buf_bytes(&joined));
    buf_free(&joined);
    return made;
}

static struct json *content_with_probe(const struct json *content, const struct openai_mark *mark)
{
    if (mark->place == OPENAI_BEFORE_MESSAGE || json_count(content) == 0) {
        return text_with_probe(mark->place == OPENAI_BEFORE_MESSAGE ? NULL : content);
    }
    const size_t index = MIN_OF(mark->part, json_count(content) - 1);
    const struct json *part = json_at(content, index);
    return with_item(content, index, with_member(part, "text", text_with_probe(json_get(part, "text"))));
}

static struct json *context_with_probe(const struct json *context, const struct openai_mark *mark)
{
    if (mark->place == OPENAI_AFTER_TOOLS) {
        const struct json *tools = json_get(context, "tools"), *like = json_at(tools, 0);
        struct json *function = with_member(json_get(like, "function"), "name", text_with_probe(NULL));
        return with_member(context, "tools",
                           with_item(tools, json_count(tools), with_member(like, "function", function)));
    }
    const struct json *messages = json_get(context, "messages"), *message = json_at(messages, mark->message);
    struct json *content = content_with_probe(json_get(message, "content"), mark);
    return with_member(context, "messages",
                       with_item(messages, mark->message, with_member(message, "content", content)));
}

static size_t tokens_before(const struct text_model *text, const struct openai_request *request, int64_t wall_s,
                            const struct ids *prompt, const struct openai_mark *mark)
{
    struct openai_request probed = *request;
    struct ids ids;
    size_t count = 0;
    probed.context = context_with_probe(request->context, mark);
    ids_init(&ids, TEXT_MODEL_IDS_MAX);
    text_model_encode_before(text, &probed, bytes_of_text(probe), wall_s, &ids);
    while (count < MIN_OF(ids.count, prompt->count) && ids.data[count] == prompt->data[count]) {
        count++;
    }
    ids_free(&ids);
    json_free(probed.context);
    return count;
}

void openai_pins_find(const struct text_model *text, const struct openai_request *request, int64_t wall_s,
                      const struct ids *prompt, const size_t marked[PINS_MARKS_MAX], struct openai_pins *out)
{
    *out = (struct openai_pins){0};
    for (size_t i = 0; i < request->marks.count; i++) {
        const struct openai_mark *mark = &request->marks.list[i];
        const size_t tokens = mark->place == OPENAI_AFTER_PROMPT ? UINT32_MAX
                              : marked[i] > 0                    ? marked[i]
                                                                 : tokens_before(text, request, wall_s, prompt, mark);
        if (tokens == 0) {
            continue;
        }
        size_t at = out->count++;
        for (; at > 0 && out->list[at - 1].tokens > tokens; at--) {
            out->list[at] = out->list[at - 1];
        }
        out->list[at] = (struct proto_pin){.tokens = tokens, .ttl_s = mark->ttl_s};
    }
}

uint64_t openai_pins_token_hours(const struct openai_pins *pins, uint64_t prompt_tokens)
{
    uint64_t token_s = 0, ttl_s = 0;
    for (size_t i = pins->count; i-- > 0;) {
        const uint64_t longer_s = MAX_OF(ttl_s, pins->list[i].ttl_s);
        token_s += MIN_OF(pins->list[i].tokens, prompt_tokens) * (longer_s - ttl_s);
        ttl_s = longer_s;
    }
    return (token_s + HOUR_S - 1) / HOUR_S;
}

uint64_t openai_pins_long_tokens(const struct openai_pins *pins)
{
    uint64_t tokens = 0;
    for (size_t i = 0; i < pins->count; i++) {
        tokens = pins->list[i].ttl_s > SHORT_S ? pins->list[i].tokens : tokens;
    }
    return tokens / PREFIX_BLOCK_TOKENS * PREFIX_BLOCK_TOKENS;
}
