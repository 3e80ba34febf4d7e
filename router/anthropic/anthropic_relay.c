/* anthropic_relay: see anthropic_relay.h. */
#include "router/anthropic/anthropic_relay.h"

#include <string.h>

#include "base/check.h"
#include "proto/settings.h"
#include "router/anthropic/anthropic_tools.h"

#define WHOLE "input|input_schema|schema" /* the client's own values */

/* The members that an object keeps, by the name of the member that holds it. Objects in other places are left out. */
static const struct {
    const char *places, *members;
} lists[] = {
    {"request", "stream|temperature|top_p|top_k|stop_sequences|thinking|output_config|tool_choice|cache_control|tools|"
                "system|messages"},
    {"messages", "role|content"},
    {"system|content", "type|text|source|title|context|content|id|name|input|tool_use_id|is_error|thinking|signature|"
                       "data|cache_control"},
    {"source", "type|media_type|data|content"},
    {"tools", "type|name|description|input_schema|strict|max_characters|cache_control"},
    {"tool_choice", "type|name|disable_parallel_tool_use"},
    {"thinking", "type|budget_tokens|display"},
    {"output_config", "effort|format"},
    {"format", "type|schema"},
    {"cache_control", "type"},
};

static bool is_one_of(const char *words, const struct json *value)
{
    return setting_word_position(words, json_string(value)) >= 0;
}

/* The server refuses thoughts that it has not signed, such as those of a turn that shoal has answered. */
static bool is_signed(const struct json *block)
{
    const char *signature = json_text(json_get(block, "signature"));
    return signature != NULL && strcmp(signature, "shoal") != 0 &&
           signature[strspn(signature, "0123456789abcdef")] != '\0';
}

static bool takes_block(const struct json *block)
{
    const struct json *type = json_get(block, "type");
    const struct json *source = json_get(json_get(block, "source"), "type");
    if (json_is_string(type, "thinking")) {
        return is_signed(block);
    }
    if (json_is_string(type, "image")) {
        return json_is_string(source, "base64");
    }
    if (json_is_string(type, "document")) {
        return is_one_of("text|content", source);
    }
    return is_one_of("text|search_result|tool_use|tool_result|redacted_thinking", type);
}

/* NULL: the object is left out. */
static const char *members_of(struct bytes place, const struct json *object)
{
    if ((setting_word_position("system|content", place) >= 0 && !takes_block(object)) ||
        (bytes_is(place, "tools") && !anthropic_is_clients_tool(object))) {
        return NULL;
    }
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        if (setting_word_position(lists[i].places, place) >= 0) {
            return lists[i].members;
        }
    }
    return NULL;
}

static void copy(struct json_writer *json, const char *key, struct bytes place, const struct json *value);

static void copy_members(struct json_writer *json, const char *members, const struct json *object)
{
    struct bytes name;
    const struct json *value;
    for (void *at = NULL; json_next(object, &at, &name, &value);) {
        if (setting_word_position(members, name) >= 0) {
            copy(json, (const char *)name.data, name, value);
        }
    }
}

static void copy(struct json_writer *json, const char *key, struct bytes place, const struct json *value)
{
    if (json_kind(value) < JSON_ARRAY || setting_word_position(WHOLE, place) >= 0) {
        json_write_value(json_add_raw(json, key), value);
        return;
    }
    const char *members = json_kind(value) == JSON_OBJECT ? members_of(place, value) : "";
    if (members == NULL || json->depth + 1 >= JSON_WRITER_DEPTH_MAX) {
        return;
    }
    (json_kind(value) == JSON_OBJECT ? json_begin_object : json_begin_array)(json, key);
    copy_members(json, members, value);
    for (size_t i = 0; json_kind(value) == JSON_ARRAY && i < json_count(value); i++) {
        copy(json, NULL, place, json_at(value, i));
    }
    json_end(json);
}

void anthropic_relay(const struct json *original, struct json_writer *json)
{
    copy_members(json, lists[0].members, original);
}
