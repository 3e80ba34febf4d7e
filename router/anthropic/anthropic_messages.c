/* anthropic_messages: see anthropic_messages.h. The turns first, then the kinds of blocks, then whole messages. */
#include "router/anthropic/anthropic_messages.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "proto/settings.h"
#include "router/anthropic/anthropic_tools.h"
#include "router/openai/openai_pins.h"
#include "router/openai/openai_translate.h"
#include "router/openai/openai_values.h"

struct turns {
    struct json *messages;
    struct json *turn; /* the last message, which what follows may join; NULL: none */
    const char *role;  /* its */
    struct json *texts, *calls;
    struct json *part; /* the last of texts */
    struct buf thoughts;
    size_t last_user; /* the index of the user's last message */
    struct {
        const struct json *content; /* that has it; NULL: there is none */
        size_t message, block;
        bool is_last; /* nothing follows it */
    } summary;        /* the last compaction, which replaces all before it */
    struct openai_ignored *ignored;
    struct openai_images *images;
    struct openai_error *error;
};

/* ---- turns */

static void end_turn(struct turns *it)
{
    if (it->turn == NULL) {
        return;
    }
    if (it->thoughts.length > 0) {
        openai_put(it->turn, "reasoning_content", json_new_text(buf_bytes(&it->thoughts)));
        buf_clear(&it->thoughts);
    }
    const size_t count = json_count(it->texts);
    if (count > 1) {
        openai_put(it->turn, "content", it->texts);
    } else {
        struct json *text = count == 1          ? json_share(json_get(json_at(it->texts, 0), "text"))
                            : it->calls != NULL ? json_share(NULL)
                                                : json_new_text((struct bytes){0});
        openai_put(it->turn, "content", text);
        openai_copy_mark(it->turn, it->part);
        json_free(it->texts);
    }
    it->turn = it->texts = it->calls = it->part = NULL;
}

/* Each result is a message of its own; otherwise one that goes on is joined. */
static void begin_turn(struct turns *it, const char *role)
{
    if (it->turn != NULL && strcmp(it->role, role) == 0 && strcmp(role, "tool") != 0) {
        return;
    }
    end_turn(it);
    it->role = role;
    it->turn = json_new_object();
    it->texts = json_new_array();
    openai_put(it->turn, "role", json_new_text(bytes_of_text(role)));
    json_push(it->messages, it->turn);
}

static void add_text(struct turns *it, struct json *text)
{
    struct json *part = json_new_object();
    openai_put(part, "type", json_new_text(BYTES_LITERAL("text")));
    openai_put(part, "text", text);
    json_push(it->texts, part);
    it->part = part;
}

/* The block was read: its cache_control goes to what it ended with. */
static bool keep_mark(struct turns *it, const struct json *block)
{
    if (it->turn != NULL) {
        openai_copy_mark(it->part != NULL && it->calls == NULL ? it->part : it->turn, block);
    }
    return true;
}

/* ---- blocks */

/* A member that must be there. */
static const struct json *member(struct turns *it, const struct json *block, const char *name, enum json_kind kind,
                                 const char *at)
{
    char param[OPENAI_PARAM_MAX];
    (void)snprintf(param, sizeof(param), "%.64s.%.24s", at, name);
    const struct json *value = json_get(block, name);
    if (json_kind(value) == kind) {
        return value;
    }
    if (json_kind(value) == JSON_NULL) {
        openai_missing(it->error, param);
    } else {
        openai_wrong_type(it->error, param, kind == JSON_STRING ? "a string" : "an object", openai_kind_name(value));
    }
    return NULL;
}

static bool add_text_member(struct turns *it, const struct json *block, const char *name, const char *at)
{
    const struct json *text = member(it, block, name, JSON_STRING, at);
    if (text == NULL) {
        return false;
    }
    add_text(it, json_share(text));
    return true;
}

static void add_title(struct turns *it, const struct json *title)
{
    if (json_string(title).length > 0) {
        add_text(it, json_share(title));
    }
}

static bool read_text(struct turns *it, const struct json *block, const char *at)
{
    static const char *const known[] = {"type", "text", "cache_control", "citations"};
    openai_ignore_others(it->ignored, at, block, known, COUNT_OF(known));
    return add_text_member(it, block, "text", at);
}

static bool read_content(struct turns *it, const struct json *content, const char *at);

/* In a result it leaves a note; elsewhere it is refused. */
static bool leave_out(struct turns *it, const struct json *block, const char *at, const char *param, const char *why)
{
    if (strcmp(it->role, "tool") != 0) {
        return openai_unsupported(it->error, param, why);
    }
    add_text(it, openai_leave_out(it->ignored, at, json_get(block, "type")));
    return true;
}

/* Plain text only. Its title and context stand before it. */
static bool read_document(struct turns *it, const struct json *block, const char *at)
{
    static const char *const known[] = {"type", "source", "title", "context", "cache_control", "citations"};
    char param[OPENAI_PARAM_MAX];
    (void)snprintf(param, sizeof(param), "%.64s.source", at);
    const struct json *source = member(it, block, "source", JSON_OBJECT, at);
    if (source == NULL) {
        return false;
    }
    openai_ignore_others(it->ignored, at, block, known, COUNT_OF(known));
    add_title(it, json_get(block, "title"));
    add_title(it, json_get(block, "context"));
    if (json_is_string(json_get(source, "type"), "text")) {
        return add_text_member(it, source, "data", param);
    }
    if (json_is_string(json_get(source, "type"), "content")) {
        (void)snprintf(param, sizeof(param), "%.64s.source.content", at);
        return read_content(it, json_get(source, "content"), param);
    }
    return leave_out(it, block, at, param, "is only supported with plain text");
}

static bool read_search_result(struct turns *it, const struct json *block, const char *at)
{
    static const char *const known[] = {"type", "source", "title", "content", "cache_control", "citations"};
    char param[OPENAI_PARAM_MAX];
    (void)snprintf(param, sizeof(param), "%.64s.content", at);
    openai_ignore_others(it->ignored, at, block, known, COUNT_OF(known));
    add_title(it, json_get(block, "title"));
    add_title(it, json_get(block, "source"));
    return read_content(it, json_get(block, "content"), param);
}

static bool read_result(struct turns *it, const struct json *block, const char *at)
{
    static const char *const known[] = {"type", "tool_use_id", "content", "is_error", "cache_control"};
    char param[OPENAI_PARAM_MAX];
    const struct json *id = member(it, block, "tool_use_id", JSON_STRING, at);
    if (id == NULL) {
        return false;
    }
    openai_ignore_others(it->ignored, at, block, known, COUNT_OF(known));
    begin_turn(it, "tool");
    openai_put(it->turn, "tool_call_id", json_share(id));
    (void)snprintf(param, sizeof(param), "%.64s.content", at);
    const struct json *content = json_get(block, "content");
    return (json_kind(content) == JSON_NULL || read_content(it, content, param)) && keep_mark(it, block);
}

static bool read_call(struct turns *it, const struct json *block, const char *at)
{
    static const char *const known[] = {"type", "id", "name", "input", "caller", "cache_control"};
    const struct json *id = member(it, block, "id", JSON_STRING, at);
    const struct json *name = id != NULL ? member(it, block, "name", JSON_STRING, at) : NULL;
    const struct json *input = name != NULL ? member(it, block, "input", JSON_OBJECT, at) : NULL;
    if (input == NULL) {
        return false;
    }
    openai_ignore_others(it->ignored, at, block, known, COUNT_OF(known));
    struct json *call = json_new_object(), *function = json_new_object();
    if (it->calls == NULL) {
        it->calls = json_new_array();
        openai_put(it->turn, "tool_calls", it->calls);
    }
    json_push(it->calls, call);
    openai_put(call, "id", json_share(id));
    openai_put(call, "type", json_new_text(BYTES_LITERAL("function")));
    openai_put(call, "function", function);
    openai_put(function, "name", json_share(name));
    struct buf arguments;
    buf_init(&arguments, JSON_LENGTH_MAX);
    json_write_value(&arguments, input);
    openai_put(function, "arguments", json_new_text(buf_bytes(&arguments)));
    buf_free(&arguments);
    return true;
}

/* In clear, or where it was not to be shown, in its signature. */
static bool read_thought(struct turns *it, const struct json *block, const char *at)
{
    const struct json *text = member(it, block, "thinking", JSON_STRING, at);
    if (text == NULL) {
        return false;
    }
    const struct json *signature = json_get(block, "signature");
    struct json *kept = json_string(text).length == 0 ? openai_read_thought(signature) : NULL;
    buf_append_bytes(&it->thoughts, json_string(kept != NULL ? kept : text));
    if (kept == NULL && json_string(text).length == 0 && json_string(signature).length > 0) {
        openai_ignore(it->ignored, at, BYTES_LITERAL("signature")); /* another vendor's */
    }
    json_free(kept);
    return true;
}

static bool read_image(struct turns *it, const struct json *block, const char *at)
{
    struct json *note = openai_images_add(it->images, block, at, strcmp(it->role, "tool") == 0, it->error);
    if (note != NULL) {
        add_text(it, note);
    }
    return note != NULL;
}

/* The summary of earlier messages. Without one, the compaction failed or only the vendor can read it. */
static bool read_compaction(struct turns *it, const struct json *block, const char *at)
{
    if (json_string(json_get(block, "content")).length > 0) {
        add_text(it, json_share(json_get(block, "content")));
    } else {
        openai_ignore(it->ignored, at, BYTES_LITERAL("compaction"));
    }
    return true;
}

/* What a client's search for tools has found. The model sees all tools anyway, the deferred ones too. */
static bool read_reference(struct turns *it, const struct json *block, const char *at)
{
    const struct json *name = member(it, block, "tool_name", JSON_STRING, at);
    if (name == NULL) {
        return false;
    }
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_printf(&text, "You can call %s.", json_text(name));
    add_text(it, json_new_text(buf_bytes(&text)));
    buf_free(&text);
    return true;
}

enum { IN_USER = 1, IN_ASSISTANT = 2, IN_SYSTEM = 4, IN_RESULT = 8 };

static const struct block_kind {
    const char *type;
    unsigned where;
    bool (*read)(struct turns *it, const struct json *block, const char *at);
} kinds[] = {
    {"text", IN_USER | IN_ASSISTANT | IN_SYSTEM | IN_RESULT, read_text},
    {"document", IN_USER | IN_RESULT, read_document},
    {"search_result", IN_USER | IN_RESULT, read_search_result},
    {"image", IN_USER | IN_RESULT, read_image},
    {"tool_reference", IN_RESULT, read_reference},
    {"compaction", IN_USER | IN_ASSISTANT, read_compaction},
    {"tool_use", IN_ASSISTANT, read_call},
    {"thinking", IN_ASSISTANT, read_thought},
};

static unsigned place_of(const struct turns *it)
{
    return strcmp(it->role, "user") == 0        ? IN_USER
           : strcmp(it->role, "assistant") == 0 ? IN_ASSISTANT
           : strcmp(it->role, "tool") == 0      ? IN_RESULT
                                                : IN_SYSTEM;
}

/* What the vendor's own tools left in a conversation: it means something to the vendor alone. */
static bool is_vendors(struct bytes type)
{
    static const char *const types[] = {"server_tool_use", "redacted_thinking", "container_upload",
                                        "tool_reference",  "browser_state",     "compaction",
                                        "mcp_tool_use",    "mcp_tool_listing",  "fallback"};
    static const char results[] = "_tool_result";
    const size_t length = sizeof(results) - 1;
    if (type.length > length && memcmp(type.data + type.length - length, results, length) == 0) {
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(types); i++) {
        if (bytes_equal(type, bytes_of_text(types[i]))) {
            return true;
        }
    }
    return false;
}

static bool read_block(struct turns *it, const struct json *block, const char *at)
{
    char param[OPENAI_PARAM_MAX];
    if (json_kind(block) != JSON_OBJECT) {
        return openai_wrong_type(it->error, at, "an object", openai_kind_name(block));
    }
    const struct json *type = json_get(block, "type");
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if ((kinds[i].where & place_of(it)) != 0 && json_is_string(type, kinds[i].type)) {
            return kinds[i].read(it, block, at) && keep_mark(it, block);
        }
    }
    if (anthropic_is_tool_change(block)) {
        return true; /* anthropic_change_tools has read it */
    }
    if (is_vendors(json_string(type))) {
        openai_ignore(it->ignored, at, json_string(type));
        return keep_mark(it, block);
    }
    (void)snprintf(param, sizeof(param), "%.64s.type", at);
    return openai_fail(it->error, 400, "invalid_value", param,
                       "Invalid value of '%s': '%.64s' is not allowed in a message with this role.", param,
                       json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
}

static size_t first_block(const struct turns *it, const struct json *content)
{
    return content == it->summary.content ? it->summary.block : 0;
}

/* A text, or blocks of the turn that is open. */
static bool read_content(struct turns *it, const struct json *content, const char *at)
{
    if (json_kind(content) == JSON_STRING) {
        add_text(it, json_share(content));
        return true;
    }
    if (json_kind(content) != JSON_ARRAY) {
        return openai_wrong_type(it->error, at, "a string or an array of content blocks", openai_kind_name(content));
    }
    for (size_t i = first_block(it, content); i < json_count(content); i++) {
        char param[OPENAI_PARAM_MAX];
        (void)snprintf(param, sizeof(param), "%.64s[%zu]", at, i);
        if (!read_block(it, json_at(content, i), param)) {
            return false;
        }
    }
    return true;
}

/* ---- messages */

/* The user's results, or what else stands among the blocks. */
static bool read_blocks(struct turns *it, const struct json *content, bool results, const char *at)
{
    for (size_t i = first_block(it, content); i < json_count(content); i++) {
        char param[OPENAI_PARAM_MAX];
        const struct json *block = json_at(content, i);
        (void)snprintf(param, sizeof(param), "%.64s[%zu]", at, i);
        if (json_is_string(json_get(block, "type"), "tool_result") != results) {
            continue;
        }
        if (!results) {
            begin_turn(it, "user");
        }
        if (results ? !read_result(it, block, param) : !read_block(it, block, param)) {
            return false;
        }
    }
    return true;
}

static bool read_user(struct turns *it, const struct json *content, const char *at)
{
    if (json_kind(content) == JSON_ARRAY) {
        return read_blocks(it, content, true, at) && read_blocks(it, content, false, at);
    }
    begin_turn(it, "user");
    return read_content(it, content, at);
}

static bool only_changes_tools(const struct json *content)
{
    for (size_t i = 0; i < json_count(content); i++) {
        if (!anthropic_is_tool_change(json_at(content, i))) {
            return false;
        }
    }
    return json_count(content) > 0;
}

/* The members that only a system message has. *is_hidden: the model is to see no text of it. */
static bool read_system_members(struct turns *it, const struct json *message, size_t index, bool *is_hidden)
{
    static const char *const known[] = {"effort"}; /* anthropic_request reads it */
    const struct json *clear_at = json_get(message, "clear_at"), *config = json_get(message, "output_config");
    const struct json *content = json_get(message, "content");
    const bool clears = json_is_string(clear_at, "next_user_message");
    char param[OPENAI_PARAM_MAX];
    if (json_kind(clear_at) != JSON_NULL && !clears && !json_is_string(clear_at, "never")) {
        (void)snprintf(param, sizeof(param), "messages[%zu].clear_at", index);
        return openai_fail(it->error, 400, "invalid_value", param,
                           "Invalid value of '%s'. Supported values are: 'next_user_message' and 'never'.", param);
    }
    (void)snprintf(param, sizeof(param), "messages[%zu].output_config", index);
    if (json_kind(config) != JSON_NULL && json_kind(config) != JSON_OBJECT) {
        return openai_wrong_type(it->error, param, "an object", openai_kind_name(config));
    }
    openai_ignore_others(it->ignored, param, config, known, COUNT_OF(known));
    const bool is_empty = json_kind(content) == JSON_NULL || json_is_string(content, "") ||
                          (json_kind(content) == JSON_ARRAY && json_count(content) == 0);
    *is_hidden = (clears && index < it->last_user) || (is_empty && json_count(config) > 0);
    return true;
}

static bool read_message(struct turns *it, const struct json *message, size_t index)
{
    static const char *const known[] = {"role", "content", /* of system messages: */ "clear_at", "output_config"};
    char at[32], param[64];
    (void)snprintf(at, sizeof(at), "messages[%zu]", index);
    if (json_kind(message) != JSON_OBJECT) {
        return openai_wrong_type(it->error, at, "an object", openai_kind_name(message));
    }
    const struct json *role = json_get(message, "role"), *content = json_get(message, "content");
    if (setting_word_position("user|assistant|system", json_string(role)) < 0) {
        (void)snprintf(param, sizeof(param), "%s.role", at);
        return openai_fail(it->error, 400, "invalid_value", param,
                           "Invalid value of '%s': '%.64s'. Supported values are: 'user', 'assistant', and 'system'.",
                           param, json_text(role) != NULL ? json_text(role) : openai_kind_name(role));
    }
    const bool is_system = json_is_string(role, "system");
    bool is_hidden = false;
    openai_ignore_others(it->ignored, at, message, known, is_system ? COUNT_OF(known) : 2);
    if (is_system && !read_system_members(it, message, index, &is_hidden)) {
        return false;
    }
    if (is_hidden || only_changes_tools(content)) {
        return true;
    }
    (void)snprintf(param, sizeof(param), "%.64s.content", at);
    if (json_kind(content) == JSON_NULL) {
        return openai_missing(it->error, param);
    }
    if (json_is_string(role, "user") ||
        it->summary.is_last) { /* a summary is to be answered, not continued as a prefill */
        return read_user(it, content, param);
    }
    begin_turn(it, json_text(role));
    return read_content(it, content, param);
}

/* A coding agent begins its instructions with a line for its vendor's accounts, another one in each request. Models have
 * no use for it, and with it no prompt would begin like the one before. */
static struct bytes without_account(struct bytes text)
{
    if (!bytes_starts_with(text, BYTES_LITERAL("x-anthropic-billing-header:"))) {
        return text;
    }
    const uint8_t *end = memchr(text.data, '\n', text.length);
    const size_t length = end != NULL ? (size_t)(end - text.data) + 1 : text.length;
    return bytes_of(text.data + length, text.length - length);
}

static bool add_instructions(struct turns *it, const struct json *text)
{
    const struct bytes left = without_account(json_string(text));
    if (text != NULL && left.length > 0) {
        begin_turn(it, "system");
        add_text(it, json_new_text(left));
    }
    return text != NULL;
}

static bool read_system(struct turns *it, const struct json *system)
{
    static const char *const known[] = {"type", "text", "cache_control", "citations"};
    if (json_kind(system) == JSON_NULL) {
        return true;
    }
    if (json_kind(system) == JSON_STRING) {
        return add_instructions(it, system);
    }
    if (json_kind(system) != JSON_ARRAY) {
        return openai_wrong_type(it->error, "system", "a string or an array of text blocks", openai_kind_name(system));
    }
    for (size_t i = 0; i < json_count(system); i++) {
        const struct json *block = json_at(system, i);
        char at[32];
        (void)snprintf(at, sizeof(at), "system[%zu]", i);
        if (json_kind(block) != JSON_OBJECT) {
            return openai_wrong_type(it->error, at, "a text block", openai_kind_name(block));
        }
        openai_ignore_others(it->ignored, at, block, known, COUNT_OF(known));
        if (!add_instructions(it, member(it, block, "text", JSON_STRING, at)) || !keep_mark(it, block)) {
            return false;
        }
    }
    return true;
}

/* Finds what decides whether earlier messages count. */
static void look_ahead(struct turns *it, const struct json *messages)
{
    for (size_t i = 0; i < json_count(messages); i++) {
        const struct json *role = json_get(json_at(messages, i), "role");
        const struct json *content = json_get(json_at(messages, i), "content");
        it->last_user = json_is_string(role, "user") ? i : it->last_user;
        for (size_t j = 0; j < json_count(content) && !json_is_string(role, "system"); j++) {
            const struct json *block = json_at(content, j);
            if (json_is_string(json_get(block, "type"), "compaction") &&
                json_string(json_get(block, "content")).length > 0) {
                it->summary.content = content;
                it->summary.message = i;
                it->summary.block = j;
                it->summary.is_last = i + 1 == json_count(messages) && j + 1 == json_count(content);
            }
        }
    }
}

static bool read_all(struct turns *it, const struct json *body)
{
    const struct json *messages = json_get(body, "messages");
    if (!read_system(it, json_get(body, "system"))) {
        return false;
    }
    if (json_kind(messages) == JSON_NULL) {
        return openai_missing(it->error, "messages");
    }
    if (json_kind(messages) != JSON_ARRAY) {
        return openai_wrong_type(it->error, "messages", "an array of objects", openai_kind_name(messages));
    }
    if (json_count(messages) == 0) {
        return openai_fail(it->error, 400, "empty_array", "messages",
                           "Invalid 'messages': at least one message is required.");
    }
    look_ahead(it, messages);
    for (size_t i = it->summary.message; i < json_count(messages); i++) {
        if (!read_message(it, json_at(messages, i), i)) {
            return false;
        }
    }
    return true;
}

struct json *anthropic_messages(struct openai_request *request, struct openai_error *error)
{
    struct turns it = {
        .messages = json_new_array(), .ignored = &request->ignored, .images = &request->images, .error = error};
    buf_init(&it.thoughts, JSON_LENGTH_MAX);
    const bool read = read_all(&it, request->original);
    end_turn(&it);
    buf_free(&it.thoughts);
    if (!read) {
        json_free(it.messages);
        return NULL;
    }
    return it.messages;
}
