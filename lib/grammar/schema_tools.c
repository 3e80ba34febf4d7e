/* grammar/schema_tools: see schema_tools.h for the forms. */
#include "grammar/schema_tools.h"

#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "grammar/automaton/node.h"
#include "grammar/compile.h"

enum { TOOLS_MAX = 2048, PIECES_MAX = 32 };

struct form {
    const char *trigger, *first, *named, *end, *next, *close;
};

/* The forms that a source may name. The ids "open" and "close" are those of the trigger and of `closing`. */
static const struct known {
    const char *name, *closing;
    struct form form;
} known_forms[] = {
    {"hermes",
     "</tool_call>",
     {"<tool_call>", "\n{\"name\":~\"", "\",~\"arguments\":~", "}\n</tool_call>", "\n<tool_call>\n{\"name\":~\"", ""}},
    {"mistral", "", {"[TOOL_CALLS]", "[{\"name\":~\"", "\",~\"arguments\":~", "}", ", {\"name\":~\"", "]"}},
    {"llama3", "", {"", "{\"name\":~\"", "\",~\"parameters\":~", "}", "; {\"name\":~\"", ""}},
};

struct tools {
    struct builder *builder;
    struct grammar_options options;
    const struct json *root;
    const struct known *known; /* NULL: the source spells the form out */
    struct form form;
    struct schema_markup markup; /* its text is 0 where arguments are JSON */
};

/* ---- a form's texts */

/* The special token that `text` starts with, if `mark` is one; returns its length, else 0. */
static size_t try_mark(const char *text, const char *mark, const struct json *id, uint32_t *out)
{
    const int64_t number = json_kind(id) == JSON_INTEGER ? json_integer(id, -1) : -1;
    if (mark == NULL || number < 0 || number >= UINT32_MAX || strncmp(text, mark, strlen(mark)) != 0)
        return 0;
    *out = (uint32_t)number;
    return strlen(mark);
}

static size_t mark_at(const struct tools *tools, const char *text, uint32_t *id)
{
    const struct json *marks = json_get(tools->root, "marks");
    size_t length = 0;
    for (size_t i = 0; length == 0 && i < MIN_OF(json_count(marks), (size_t)PIECES_MAX); i++)
        length = try_mark(text, json_text(json_get(json_at(marks, i), "text")), json_get(json_at(marks, i), "id"), id);
    if (length == 0 && tools->known != NULL)
        length = try_mark(text, tools->form.trigger, json_get(tools->root, "open"), id);
    if (length == 0 && tools->known != NULL)
        length = try_mark(text, tools->known->closing, json_get(tools->root, "close"), id);
    return length;
}

static uint32_t wildcard(const struct tools *tools, char which)
{
    struct builder *builder = tools->builder;
    if (which == '#')
        return builder_repeat(builder, builder_class(builder, &(struct code_range){'0', '9'}, 1, BUILDER_UTF8), 1, 6);
    if (which == '~' && tools->options.space == GRAMMAR_SPACE_COMPACT)
        return builder_empty(builder);
    return builder_optional(builder, builder_text(builder, which == '~' ? " " : "\n"));
}

/* NULL is the empty text. */
static uint32_t spell(const struct tools *tools, const char *text)
{
    struct builder *builder = tools->builder;
    uint32_t pieces[PIECES_MAX], id = 0;
    size_t count = 0;
    for (size_t length; text != NULL && *text != '\0'; text += length) {
        if (count == PIECES_MAX)
            return builder_fail(builder, STATUS_LIMIT, "a string in the tool call format has too many parts");
        if ((length = mark_at(tools, text, &id)) > 0) {
            pieces[count++] = builder_token(builder, id);
            continue;
        }
        while (strchr("~^#", text[length]) == NULL && mark_at(tools, text + length, &id) == 0)
            length++;
        pieces[count++] = length > 0 ? builder_bytes(builder, bytes_of(text, length)) : wildcard(tools, *text);
        length += length == 0;
    }
    return builder_sequence(builder, pieces, count);
}

/* Any text that does not contain `markup`. */
static uint32_t text_without(struct builder *builder, struct bytes markup)
{
    const uint32_t any =
        builder_star(builder, builder_class(builder, &(struct code_range){0, 0x10FFFF}, 1, BUILDER_UTF8));
    const uint64_t all[4] = {UINT64_MAX, UINT64_MAX, UINT64_MAX, UINT64_MAX};
    const uint32_t bytes = builder_star(builder, builder_byte_set(builder, all));
    return builder_subtract(builder, any,
                            builder_sequence(builder, (uint32_t[]){bytes, builder_bytes(builder, markup), bytes}, 3));
}

static void read_markup(struct tools *tools, const struct json *form)
{
    const char *quote = json_text(json_get(form, "quote")), *end = json_text(json_get(form, "value_end"));
    const char *text = json_text(json_get(form, "text_value")), *json = json_text(json_get(form, "json_value"));
    if (quote != NULL) {
        tools->markup.text = text_without(tools->builder, bytes_of_text(quote));
        tools->markup.quote = spell(tools, quote);
    } else if (end != NULL) {
        const char *tag = end + strspn(end, "\n");
        tools->markup = (struct schema_markup){
            .text = text_without(tools->builder, bytes_of(tag, strcspn(tag, "\n^"))),
            .key = spell(tools, json_text(json_get(form, "key"))),
            .text_value = spell(tools, text),
            .json_value = spell(tools, json != NULL ? json : text),
            .value_end = spell(tools, end),
        };
    }
}

/* False: the source has no form. */
static bool read_form(struct tools *tools)
{
    const struct json *form = json_get(tools->root, "form");
    for (size_t i = 0; i < COUNT_OF(known_forms); i++) {
        if (json_is_string(form, known_forms[i].name)) {
            tools->known = &known_forms[i];
            tools->form = known_forms[i].form;
            return true;
        }
    }
    tools->form = (struct form){json_text(json_get(form, "trigger")), json_text(json_get(form, "first")),
                                json_text(json_get(form, "named")),   json_text(json_get(form, "end")),
                                json_text(json_get(form, "next")),    json_text(json_get(form, "close"))};
    read_markup(tools, form);
    return json_kind(form) == JSON_OBJECT;
}

/* ---- calls */

static uint32_t arguments_of(const struct tools *tools, const struct json *tool, struct bytes name)
{
    const struct json *schema = json_get(tool, "schema");
    const struct grammar_options options = {tools->options.space, json_bool(json_get(tool, "strict"), false)};
    const struct schema_markup *markup = tools->markup.text != 0 ? &tools->markup : NULL;
    if (json_kind(schema) == JSON_NULL)
        return schema_build_objects(tools->builder, BYTES_LITERAL("{}"), &options, markup);
    struct buf source;
    buf_init(&source, GRAMMAR_SOURCE_MAX);
    json_write_value(&source, schema);
    uint32_t node = source.overflow ? builder_fail(tools->builder, STATUS_LIMIT, "the schema is longer than %d bytes",
                                                   GRAMMAR_SOURCE_MAX)
                                    : schema_build_objects(tools->builder, buf_bytes(&source), &options, markup);
    if (node == 0)
        error_prefix(&tools->builder->failure, "the parameters of the tool %.*s", (int)MIN_OF(name.length, (size_t)64),
                     (const char *)name.data);
    buf_free(&source);
    return node;
}

/* Any tool's name and arguments, as a rule: calls may stand in several places. */
static uint32_t any_call(const struct tools *tools)
{
    struct builder *builder = tools->builder;
    const struct json *list = json_get(tools->root, "tools");
    const uint32_t named = spell(tools, tools->form.named);
    uint32_t ways[TOOLS_MAX], unbound[TOOLS_MAX]; /* the names of those without a schema share their arguments */
    size_t ways_count = 0, unbound_count = 0;
    if (json_kind(list) != JSON_ARRAY || json_count(list) == 0 || json_count(list) > TOOLS_MAX)
        return builder_fail(builder, STATUS_INVALID, "there must be 1 to %d tools", TOOLS_MAX);
    for (size_t i = 0; i < json_count(list) && !builder_failed(builder); i++) {
        const struct bytes name = json_string(json_get(json_at(list, i), "name"));
        if (name.length == 0)
            return builder_fail(builder, STATUS_INVALID, "a tool has no name");
        const uint32_t spelled = builder_spelled(builder, name, BUILDER_JSON);
        if (json_kind(json_get(json_at(list, i), "schema")) == JSON_NULL) {
            unbound[unbound_count++] = spelled;
            continue;
        }
        const uint32_t parts[] = {spelled, named, arguments_of(tools, json_at(list, i), name)};
        ways[ways_count++] = builder_sequence(builder, parts, COUNT_OF(parts));
    }
    if (unbound_count > 0 && !builder_failed(builder)) {
        const uint32_t parts[] = {builder_choice(builder, unbound, unbound_count), named,
                                  arguments_of(tools, NULL, (struct bytes){0})};
        ways[ways_count++] = builder_sequence(builder, parts, COUNT_OF(parts));
    }
    uint32_t rule = builder_rule(builder, BYTES_LITERAL("call"), false);
    if (builder_failed(builder))
        return 0;
    builder_define(builder, rule,
                   builder_pair(builder, builder_choice(builder, ways, ways_count), spell(tools, tools->form.end)));
    return builder_call(builder, rule);
}

/* The header of a message that goes to a tool. */
static uint32_t address_of(const struct tools *tools)
{
    const struct json *list = json_get(tools->root, "tools");
    const char *address = json_text(json_get(tools->root, "address"));
    if (address == NULL || builder_failed(tools->builder))
        return builder_empty(tools->builder);
    uint32_t names[TOOLS_MAX]; /* any_call has checked their number */
    for (size_t i = 0; i < json_count(list); i++)
        names[i] = builder_bytes(tools->builder, json_string(json_get(json_at(list, i), "name")));
    const uint32_t parts[] = {spell(tools, address), builder_choice(tools->builder, names, json_count(list)),
                              spell(tools, json_text(json_get(tools->root, "addressed")))};
    return builder_sequence(tools->builder, parts, COUNT_OF(parts));
}

static uint32_t build(const struct tools *tools, bool behind)
{
    struct builder *builder = tools->builder;
    const struct form *form = &tools->form;
    const bool many = json_bool(json_get(tools->root, "many"), false) && form->next != NULL;
    const uint32_t call = any_call(tools), another = builder_pair(builder, spell(tools, form->next), call);
    const uint32_t parts[] = {
        behind ? builder_empty(builder) : builder_pair(builder, address_of(tools), spell(tools, form->trigger)),
        spell(tools, form->first), call,
        many ? builder_repeat(builder, another, 0, SCHEMA_TOOLS_CALLS_MAX - 1) : builder_empty(builder),
        spell(tools, form->close)};
    return builder_sequence(builder, parts, COUNT_OF(parts));
}

/* The thoughts that may precede the output. In a format of channels, which has no gap, any tag would end them, so they
 * contain nothing that starts as their end does. */
static uint32_t after_thoughts(const struct tools *tools, uint32_t output)
{
    struct builder *builder = tools->builder;
    const struct bytes end = json_string(json_get(tools->root, "think_end"));
    const char *gap = json_text(json_get(tools->root, "gap"));
    if (end.length < 2)
        return gap != NULL ? builder_pair(builder, spell(tools, gap), output) : output;
    const uint32_t parts[] = {spell(tools, json_text(json_get(tools->root, "think"))),
                              text_without(builder, gap != NULL ? end : bytes_of(end.data, 2)),
                              spell(tools, (const char *)end.data), spell(tools, gap)};
    return builder_pair(builder, builder_optional(builder, builder_sequence(builder, parts, COUNT_OF(parts))), output);
}

/* What may be written in place of calls. */
static uint32_t other_output(const struct tools *tools, const struct json *other)
{
    const struct json *source = json_get(other, "source");
    int kind = 0;
    while (kind < GRAMMAR_KINDS && !json_is_string(json_get(other, "kind"), grammar_kind_name((enum grammar_kind)kind)))
        kind++;
    if (kind >= GRAMMAR_TOOLS)
        return builder_fail(tools->builder, STATUS_UNSUPPORTED, "this output format can't be combined with tool calls");
    struct buf text;
    buf_init(&text, GRAMMAR_SOURCE_MAX);
    if (json_kind(source) == JSON_STRING)
        buf_append_bytes(&text, json_string(source));
    else
        json_write_value(&text, source);
    const uint32_t node =
        text.overflow ? builder_fail(tools->builder, STATUS_LIMIT, "the %s is longer than %d bytes",
                                     grammar_kind_name((enum grammar_kind)kind), GRAMMAR_SOURCE_MAX)
                      : grammar_build(tools->builder, (enum grammar_kind)kind, buf_bytes(&text), &tools->options);
    buf_free(&text);
    return node;
}

uint32_t schema_tools_build(struct builder *builder, struct bytes source, const struct grammar_options *options)
{
    struct error error = {0};
    struct json *root = NULL;
    if (json_parse(source, &root, &error) != STATUS_OK)
        return builder_fail(builder, STATUS_INVALID, "the tools are not valid JSON: %.300s", error.text);
    const struct json *other = json_get(root, "or"), *calls = other == NULL ? root : json_get(root, "calls");
    struct tools tools = {.builder = builder, .options = *options, .root = calls};
    const bool behind = json_bool(json_get(calls, "behind"), false);
    uint32_t node = 0;
    if (read_form(&tools))
        node = build(&tools, behind);
    else if (other != NULL && json_is_string(json_get(calls, "form"), "none"))
        node = builder_never(builder);
    else
        builder_fail(builder, STATUS_UNSUPPORTED, "the model has no known tool call format");
    if (other != NULL && node != 0) {
        const uint32_t answer = spell(&tools, json_text(json_get(calls, "answer")));
        node = builder_either(builder, node, builder_pair(builder, answer, other_output(&tools, other)));
    }
    node = behind ? node : after_thoughts(&tools, node);
    json_free(root);
    return builder_failed(builder) ? 0 : node;
}
