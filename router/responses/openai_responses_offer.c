/* openai_responses_offer: see openai_responses_offer.h. */
#include "router/responses/openai_responses_offer.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/map.h"
#include "base/mem.h"
#include "router/openai/openai_translate.h"
#include "router/openai/openai_values.h"

#define SUPPORTED "'function', 'custom', 'namespace', 'tool_search', 'shell', 'local_shell', and 'apply_patch'"

bool responses_is_hosted(const struct json *object)
{
    static const char *const begins[] = {"web_search", "file_search", "code_interpreter", "image_generation", "mcp",
                                         "computer",   "clock",       "video_",           "multi_agent"};
    const struct bytes type = json_string(json_get(object, "type"));
    const struct json *where = json_get(json_get(object, "environment"), "type");
    if (bytes_starts_with(type, BYTES_LITERAL("tool_search"))) {
        return !json_is_string(json_get(object, "execution"), "client");
    }
    for (size_t i = 0; i < COUNT_OF(begins); i++) {
        if (bytes_starts_with(type, bytes_of_text(begins[i]))) {
            return true;
        }
    }
    /* A shell in a container there. Its earlier calls read like any shell's. */
    return bytes_equal(type, BYTES_LITERAL("shell")) && json_kind(where) != JSON_NULL &&
           !json_is_string(where, "local");
}

bool responses_item_has_tools(const struct json *item)
{
    const struct json *type = json_get(item, "type");
    return json_is_string(type, "additional_tools") || json_is_string(type, "tool_search_output") ||
           json_is_string(type, "configuration_update");
}

/* ---- names */

/* One that is too long, or has characters that a function's name can't have, ends with a hash of itself. */
struct json *responses_function_name(const struct json *group, const struct json *name)
{
    enum { HASH_LENGTH = 9 };
    const struct bytes first = json_string(group);
    if (first.length == 0 || json_kind(name) != JSON_STRING) {
        return json_share(name);
    }
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_append_bytes(&text, first);
    buf_append_text(&text, first.length >= 2 && memcmp(first.data + first.length - 2, "__", 2) == 0 ? "" : "__");
    buf_append_bytes(&text, json_string(name));
    const uint32_t hash = (uint32_t)hash_xx64(text.data, text.length, 0);
    bool is_changed = text.length > OPENAI_TOOL_NAME_MAX;
    for (size_t i = 0; i < text.length; i++) {
        if (text.data[i] >= 0x80 || (!isalnum(text.data[i]) && text.data[i] != '_' && text.data[i] != '-')) {
            text.data[i] = '_';
            is_changed = true;
        }
    }
    if (is_changed) {
        text.length = MIN_OF(text.length, (size_t)OPENAI_TOOL_NAME_MAX - HASH_LENGTH);
        buf_printf(&text, "_%08" PRIx32, hash);
    }
    struct json *made = json_new_text(buf_bytes(&text));
    buf_free(&text);
    return made;
}

/* Of a definition, or of what refers to one. */
static struct json *name_of(const struct json *entry, const struct json *group)
{
    const struct responses_tool *tool = responses_tool_of_type(json_get(entry, "type"));
    return tool != NULL && tool->name != NULL ? json_new_text(bytes_of_text(tool->name))
                                              : responses_function_name(group, json_get(entry, "name"));
}

static void write_name(struct buf *out, const struct json *entry, const struct json *group)
{
    struct json *name = name_of(entry, group);
    if (json_kind(name) == JSON_STRING) {
        buf_printf(out, "%s%s", out->length > 0 ? ", " : "", json_text(name));
    }
    json_free(name);
}

void responses_write_names(struct buf *out, const struct json *tools)
{
    for (size_t i = 0; i < json_count(tools); i++) {
        const struct json *entry = json_at(tools, i), *members = json_get(entry, "tools");
        if (members == NULL) {
            write_name(out, entry, NULL);
        }
        for (size_t j = 0; j < json_count(members); j++) {
            write_name(out, json_at(members, j), json_get(entry, "name"));
        }
    }
}

const struct responses_function *responses_offer_find(const struct responses_offer *offer, struct bytes name)
{
    const struct responses_function *member = NULL;
    size_t members = 0;
    for (size_t i = 0; i < offer->count; i++) {
        const struct responses_function *function = &offer->functions[i];
        if (bytes_equal(json_string(function->name), name)) {
            return function;
        }
        if (function->group != NULL && bytes_equal(json_string(json_get(function->entry, "name")), name)) {
            member = function;
            members++;
        }
    }
    return members == 1 ? member : NULL;
}

/* ---- reading */

struct reader {
    struct responses_offer *offer;
    struct map by_name; /* of the offer's functions */
    bool in_input;      /* there a tool may be offered again */
    struct openai_ignored *ignored;
    struct openai_error *error;
};

static bool add_function(struct reader *it, const struct json *entry, const struct json *group,
                         const struct responses_tool *tool)
{
    struct responses_offer *offer = it->offer;
    struct json *name = name_of(entry, json_get(group, "name"));
    struct responses_function *known = it->in_input ? map_get(&it->by_name, json_string(name)) : NULL;
    if (known != NULL &&
        bytes_equal(json_string(json_get(known->group, "name")), json_string(json_get(group, "name")))) {
        if (json_get(entry, "parameters") != NULL || json_get(entry, "description") != NULL) { /* no mere reference */
            known->entry = entry;
            known->tool = tool;
        }
        json_free(name);
        return true;
    }
    if (offer->count == OPENAI_AGENT_TOOLS_MAX) {
        json_free(name);
        return openai_fail(it->error, 400, "array_above_max_length", "tools",
                           "Invalid 'tools': there are more than %d, with those in namespaces and in 'input'.",
                           OPENAI_AGENT_TOOLS_MAX);
    }
    if (offer->functions == NULL) {
        offer->functions = mem_alloc_array(OPENAI_AGENT_TOOLS_MAX, sizeof(*offer->functions));
    }
    offer->functions[offer->count] = (struct responses_function){name, entry, group, tool};
    CHECK(map_put(&it->by_name, json_string(name), &offer->functions[offer->count++]) == STATUS_OK);
    return true;
}

static bool read_list(struct reader *it, const struct json *list, const struct json *group, const char *at);

static bool read_tool(struct reader *it, const struct json *entry, const struct json *group, const char *at)
{
    static const char *const known[] = {"type", "name", "description", "parameters", "strict"};
    char param[OPENAI_PARAM_MAX];
    const struct json *type = json_get(entry, "type");
    const struct responses_tool *tool = responses_tool_of_type(type);
    if (json_kind(entry) != JSON_OBJECT) {
        return openai_wrong_type(it->error, at, "an object", openai_kind_name(entry));
    }
    if (responses_is_hosted(entry)) {
        return openai_leave_out_tool(it->ignored, at, type, it->error);
    }
    if (json_is_string(type, "namespace") && group == NULL) {
        const bool has_name = json_string(json_get(entry, "name")).length > 0;
        (void)format_into(param, sizeof(param), "%s.%s", at, has_name ? "tools" : "name");
        return has_name ? read_list(it, json_get(entry, "tools"), entry, param) : openai_missing(it->error, param);
    }
    if (json_is_string(type, "function")) {
        openai_ignore_others(it->ignored, at, entry, known, COUNT_OF(known));
    }
    if (json_is_string(json_get(json_get(entry, "format"), "type"), "grammar")) {
        openai_tolerate(it->ignored, at, BYTES_LITERAL("format")); /* only shown to the model; Codex sends it unasked */
    }
    if (json_is_string(type, "function") || tool != NULL) {
        return add_function(it, entry, group, tool);
    }
    (void)format_into(param, sizeof(param), "%s.type", at);
    if (json_is_string(type, "programmatic_tool_calling")) {
        return openai_unsupported(it->error, param,
                                  "is 'programmatic_tool_calling', which runs programs on the vendor's machines. Leave "
                                  "it out, and the model calls your tools directly");
    }
    return openai_fail(it->error, 400, "invalid_value", param,
                       "Invalid value: '%.64s'. Supported values are: " SUPPORTED ".",
                       json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
}

static bool read_list(struct reader *it, const struct json *list, const struct json *group, const char *at)
{
    if (json_kind(list) != JSON_ARRAY && json_kind(list) != JSON_NULL) {
        return openai_wrong_type(it->error, at, "an array of objects", openai_kind_name(list));
    }
    for (size_t i = 0; i < json_count(list); i++) {
        char param[OPENAI_PARAM_MAX];
        (void)format_into(param, sizeof(param), "%s[%zu]", at, i);
        if (!read_tool(it, json_at(list, i), group, param)) {
            return false;
        }
    }
    return true;
}

/* Of an update, only what it adds counts. */
static bool read_item(struct reader *it, const struct json *item, size_t index)
{
    const struct json *tools = json_get(item, "tools");
    char at[OPENAI_PARAM_MAX];
    if (!json_is_string(json_get(item, "type"), "configuration_update")) {
        (void)format_into(at, sizeof(at), "input[%zu].tools", index);
        return read_list(it, tools, NULL, at);
    }
    const char *member = json_get(tools, "replace") != NULL ? "replace" : "add";
    (void)format_into(at, sizeof(at), "input[%zu].tools.%s", index, member);
    return read_list(it, json_get(tools, member), NULL, at);
}

bool responses_offer_read(struct responses_offer *offer, const struct json *body, struct openai_ignored *ignored,
                          struct openai_error *error)
{
    const struct json *input = json_get(body, "input");
    struct reader it = {.offer = offer, .ignored = ignored, .error = error};
    *offer = (struct responses_offer){0};
    map_init(&it.by_name, OPENAI_AGENT_TOOLS_MAX);
    bool ok = read_list(&it, json_get(body, "tools"), NULL, "tools");
    it.in_input = true;
    for (size_t i = 0; i < json_count(input) && ok; i++) {
        ok = !responses_item_has_tools(json_at(input, i)) || read_item(&it, json_at(input, i), i);
    }
    map_free(&it.by_name);
    return ok;
}

void responses_offer_free(struct responses_offer *offer)
{
    for (size_t i = 0; i < offer->count; i++) {
        json_free(offer->functions[i].name);
    }
    mem_free(offer->functions);
    *offer = (struct responses_offer){0};
}

/* ---- as a chat has them */

/* {"type": "function", "function"}; takes the function. */
static struct json *wrapped(struct json *function)
{
    struct json *made = json_new_object();
    openai_put(made, "type", json_new_text(BYTES_LITERAL("function")));
    openai_put(made, "function", function);
    return made;
}

static struct json *named(const struct json *name)
{
    struct json *function = json_new_object();
    openai_put(function, "name", json_share(name));
    return function;
}

/* A namespace's description may be long, so only its first member has it. */
static struct json *function_of(const struct responses_function *offered, bool is_first)
{
    static const char *const members[] = {"description", "parameters", "strict"};
    struct json *function = named(offered->name);
    if (offered->tool != NULL) {
        responses_tool_describe(offered->tool, offered->entry, function);
    }
    for (size_t i = 0; offered->tool == NULL && i < COUNT_OF(members); i++) {
        if (json_kind(json_get(offered->entry, members[i])) != JSON_NULL) {
            openai_put(function, members[i], json_share(json_get(offered->entry, members[i])));
        }
    }
    const struct bytes about = json_string(json_get(offered->group, "description"));
    if (is_first && about.length > 0) {
        struct buf text;
        buf_init(&text, JSON_LENGTH_MAX);
        buf_append_bytes(&text, json_string(json_get(function, "description")));
        buf_printf(&text, "%sAbout all tools of %s: ", text.length > 0 ? "\n\n" : "",
                   json_text(json_get(offered->group, "name")));
        buf_append_bytes(&text, about);
        openai_put(function, "description", json_new_text(buf_bytes(&text)));
        buf_free(&text);
    }
    return function;
}

/* {"type", "name", "namespace"} as a chat refers to the function. */
static struct json *chosen(const struct responses_offer *offer, const struct json *reference)
{
    struct json *name = name_of(reference, json_get(reference, "namespace"));
    const struct responses_function *found = responses_offer_find(offer, json_string(name));
    struct json *made = wrapped(named(found != NULL ? found->name : name));
    json_free(name);
    return made;
}

/* A namespace among them allows all of its members. */
static struct json *allowed(const struct responses_offer *offer, const struct json *choice)
{
    const struct json *references = json_get(choice, "tools");
    struct json *made = json_new_object(), *inner = json_new_object(), *list = json_new_array(),
                *groups = json_new_object();
    for (size_t i = 0; i < json_count(references); i++) {
        const struct json *reference = json_at(references, i), *name = json_get(reference, "name");
        if (json_is_string(json_get(reference, "type"), "namespace") && json_kind(name) == JSON_STRING) {
            openai_put(groups, json_text(name), json_new_bool(true));
        } else {
            json_push(list, chosen(offer, reference));
        }
    }
    for (const struct responses_function *it = offer->functions; it != NULL && it < offer->functions + offer->count;
         it++) {
        if (it->group != NULL && json_get(groups, json_text(json_get(it->group, "name"))) != NULL) {
            json_push(list, wrapped(named(it->name)));
        }
    }
    json_free(groups);
    const struct json *mode = json_get(choice, "mode");
    openai_put(inner, "mode", json_kind(mode) != JSON_NULL ? json_share(mode) : json_new_text(BYTES_LITERAL("auto")));
    openai_put(inner, "tools", list);
    openai_put(made, "type", json_share(json_get(choice, "type")));
    openai_put(made, "allowed_tools", inner);
    return made;
}

bool responses_offer_write(const struct responses_offer *offer, const struct json *choice, struct json *chat,
                           struct openai_error *error)
{
    const struct json *type = json_get(choice, "type"), *references = json_get(choice, "tools");
    struct json *tools = json_new_array();
    openai_put(chat, "tools", tools);
    for (size_t i = 0; i < offer->count; i++) {
        const struct responses_function *offered = &offer->functions[i];
        json_push(tools, wrapped(function_of(offered, i == 0 || offered[-1].group != offered->group)));
    }
    if (json_kind(choice) != JSON_OBJECT) {
        openai_put(chat, "tool_choice", json_share(choice));
    } else if (json_is_string(type, "allowed_tools")) {
        if (json_kind(references) != JSON_ARRAY || json_count(references) > OPENAI_AGENT_TOOLS_MAX) {
            return openai_fail(error, 400, "invalid_value", "tool_choice.tools",
                               "Invalid 'tool_choice.tools': expected an array of at most %d tools.",
                               OPENAI_AGENT_TOOLS_MAX);
        }
        openai_put(chat, "tool_choice", allowed(offer, choice));
    } else if (json_is_string(type, "function") || responses_tool_of_type(type) != NULL) {
        openai_put(chat, "tool_choice", chosen(offer, choice));
    } else {
        return openai_fail(error, 400, "invalid_value", "tool_choice.type",
                           "Invalid value: '%.64s'. Only tools that the client runs can be chosen. Supported values "
                           "are: 'allowed_tools', 'function', 'custom', 'shell', 'local_shell', and 'apply_patch'.",
                           json_text(type) != NULL ? json_text(type) : openai_kind_name(type));
    }
    return true;
}
