/* router/openai/bound.c: see bound.h. */
#include "router/openai/bound.h"

#include <string.h>

#include "base/check.h"
#include "grammar/automaton/builder.h"
#include "text/chat/message.h"
#include "text/chat/toolcall_grammar.h"

enum { MANY_TOOLS = 128 };

static bool is_strict(const struct openai_tools *tools)
{
    for (size_t i = 0; i < tools->count; i++) {
        if (tools->tools[i].strict) {
            return true;
        }
    }
    return false;
}

static bool binds_tools(const struct openai_request *request)
{
    const struct openai_tools *tools = &request->tools;
    return request->kind == OPENAI_CHAT && tools->count > 0 &&
           (tools->choice >= OPENAI_CHOOSE_REQUIRED || (tools->choice == OPENAI_CHOOSE_AUTO && is_strict(tools)));
}

bool bound_is_wanted(const struct openai_request *request)
{
    return request->format.kind != PROTO_GRAMMAR_NONE || binds_tools(request);
}

void bound_free(struct bound *bound)
{
    buf_free(&bound->source);
    openai_ignored_free(&bound->loose);
    *bound = (struct bound){0};
}

/* Whether `properties` has all the arguments that the schema speaks of. */
static bool declares_all(const struct json *schema)
{
    static const char *const others[] = {"additionalProperties",
                                         "patternProperties",
                                         "unevaluatedProperties",
                                         "minProperties",
                                         "allOf",
                                         "anyOf",
                                         "oneOf",
                                         "$ref"};
    const struct json *properties = json_get(schema, "properties"), *required = json_get(schema, "required");
    bool does = json_kind(properties) == JSON_OBJECT;
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        does = does && json_get(schema, others[i]) == NULL;
    }
    for (size_t i = 0; does && i < json_count(required); i++) {
        const char *name = json_text(json_at(required, i));
        does = name != NULL && json_get(properties, name) != NULL;
    }
    return does;
}

static void write_tool(struct buf *out, const struct openai_tool *tool, bool with_schema, bool is_forced)
{
    buf_append_text(out, "{\"name\": ");
    json_write_string(out, tool->name);
    if (with_schema) {
        buf_append_text(out, ", \"schema\": ");
        if (json_count(tool->parameters) == 0) { /* a function without parameters */
            buf_append_text(out, "{\"type\": \"object\", \"additionalProperties\": false}");
        } else if (is_forced && declares_all(tool->parameters)) { /* a model that must call would invent others */
            struct json *closed = message_copy(tool->parameters, NULL);
            message_put(closed, "additionalProperties", json_new_bool(false));
            json_write_value(out, closed);
            json_free(closed);
        } else {
            json_write_value(out, tool->parameters);
        }
        buf_append_text(out, tool->strict ? ", \"strict\": true" : "");
    }
    buf_append_u8(out, '}');
}

/* Which tools' arguments are bound to their schemas; the others are any object. */
enum schemas { SCHEMAS_STRICT, SCHEMAS_ALL };

/* The source of GRAMMAR_TOOLS (grammar/schema_tools.h). behind: the grammar begins behind the form's opening. */
static void write_tools(struct bound *bound, const struct text_model *text, const struct openai_request *request,
                        enum toolcall_format form, enum schemas schemas, bool behind)
{
    const struct openai_tools *tools = &request->tools;
    struct buf *out = &bound->source;
    const bool named = tools->choice == OPENAI_CHOOSE_NAMED;
    const size_t end = form == TOOLCALL_NONE ? 0 : named ? tools->named + 1 : tools->count;
    buf_append_u8(out, '{');
    toolcall_grammar_write(out, form, text_model_reasoning(text, request), &text->marks);
    if (bound->section != BOUND_NO_SECTION && !behind) {
        toolcall_grammar_write_section(out, text_model_reasoning(text, request), bound->section == BOUND_AFTER_SECTION);
    }
    buf_append_text(out, ", \"tools\": [");
    for (size_t i = named ? tools->named : 0; i < end; i++) {
        buf_append_text(out, i > 0 && !named ? ", " : "");
        write_tool(out, &tools->tools[i], schemas >= (tools->tools[i].strict ? SCHEMAS_STRICT : SCHEMAS_ALL),
                   tools->choice >= OPENAI_CHOOSE_REQUIRED);
    }
    buf_printf(out, "], \"many\": %s, \"behind\": %s", tools->parallel && !named ? "true" : "false",
               behind ? "true" : "false");
    buf_append_u8(out, '}');
}

/* "#/properties/n/multipleOf" becomes "response_format.properties.n.multipleOf". */
static void note_loose(const char *param, const char *pointers, struct openai_ignored *out)
{
    char place[BUILDER_LOOSE_BYTES_MAX];
    for (const char *end; (end = strchr(pointers, '\n')) != NULL; pointers = end + 1) {
        size_t length = 0;
        for (const char *at = pointers + 2; at < end; at++) {
            place[length++] = (char)(*at == '/' ? '.' : *at);
        }
        openai_ignore(out, param, bytes_of(place, length));
    }
}

/* Strictly where the client asks for it; an engine need not know, as what passes means the same to it. `loose` may be
 * NULL. */
static bool compiles(const struct text_model *text, const struct openai_request *request, enum proto_grammar kind,
                     const struct buf *source, struct openai_ignored *loose, struct error *why)
{
    const struct openai_format *format = &request->format;
    const struct grammar_options options = {.space = (enum grammar_space)format->space, .strict = format->strict};
    struct grammar *grammar;
    if (grammar_maker_get(text->grammars, (enum grammar_kind)(kind - 1), buf_bytes(source), &options, &grammar, why) !=
        STATUS_OK) {
        return false;
    }
    if (loose != NULL) {
        note_loose(kind == PROTO_GRAMMAR_TOOLS && request->tools.choice != OPENAI_CHOOSE_NONE ? "tools" : format->param,
                   grammar_loose(grammar), loose);
    }
    grammar_unref(grammar);
    return true;
}

/* Calls, or what the format says. */
static void write_either(struct bound *bound, const struct text_model *text, const struct openai_request *request,
                         enum toolcall_format form, enum schemas schemas)
{
    struct buf *out = &bound->source;
    buf_clear(out);
    buf_append_text(out, "{\"calls\": ");
    write_tools(bound, text, request, form, schemas, false);
    buf_append_text(out, ", \"or\": {\"kind\": ");
    json_write_text(out, grammar_kind_name((enum grammar_kind)(request->format.kind - 1)));
    buf_append_text(out, ", \"source\": ");
    openai_format_write_value(&request->format, out);
    buf_append_text(out, "}}");
}

/* Writes the source, with no more than the `most` schemas, and the trigger of a call that the model may make. */
static bool choose(const struct text_model *text, const struct openai_request *request, enum schemas most,
                   struct bound *out, struct openai_error *error)
{
    const struct openai_tools *tools = &request->tools;
    const enum toolcall_format form = text_model_calls(text, request);
    const bool model_decides = tools->choice == OPENAI_CHOOSE_AUTO,
               has_format = request->format.kind != PROTO_GRAMMAR_NONE;
    out->kind = PROTO_GRAMMAR_TOOLS;
    buf_clear(&out->source);
    const bool only_format =
        has_format && (tools->choice == OPENAI_CHOOSE_NONE || (model_decides && form == TOOLCALL_NONE));
    if (only_format &&
        (out->section != BOUND_NO_SECTION || reasoning_syntax(text_model_reasoning(text, request))->answer != NULL)) {
        write_either(out, text, request, TOOLCALL_NONE, SCHEMAS_STRICT); /* something may precede the answer */
    } else if (only_format) {
        out->kind = request->format.kind;
        openai_format_write(&request->format, &out->source);
    } else if (form == TOOLCALL_NONE && model_decides) {
        out->kind = PROTO_GRAMMAR_NONE; /* the model's calls are not read, hence not bound either */
    } else if (form == TOOLCALL_NONE) {
        return openai_fail(error, 400, "invalid_value", "tool_choice",
                           "Invalid 'tool_choice': a call can't be forced with 'tool_call_format' \"none\".");
    } else if (has_format && model_decides) {
        /* Nobody asked for the schemas of tools that are not strict: they bind as far as they can. */
        struct error ignored;
        write_either(out, text, request, form, most);
        if (!compiles(text, request, out->kind, &out->source, NULL, &ignored)) {
            write_either(out, text, request, form, MIN_OF(most, SCHEMAS_STRICT));
        }
    } else {
        write_tools(out, text, request, form, MIN_OF(most, model_decides ? SCHEMAS_STRICT : SCHEMAS_ALL),
                    model_decides);
        out->trigger = model_decides ? toolcall_trigger(form) : (struct bytes){0};
        out->leads = model_decides && toolcall_syntax(form)->bare; /* a mere brace */
    }
    return true;
}

/* By their number: one schema that exceeds a limit by itself is the client's to hear of. */
static bool has_too_many(const struct text_model *text, const struct openai_request *request, const struct bound *bound)
{
    struct error why = {0};
    return bound->source.length > GRAMMAR_SOURCE_MAX ||
           (request->tools.count > MANY_TOOLS && bound->kind == PROTO_GRAMMAR_TOOLS &&
            !compiles(text, request, bound->kind, &bound->source, NULL, &why) && why.status == STATUS_LIMIT);
}

/* The schemas of hundreds of tools are more than a grammar holds. Then only the strict ones are bound, and the client is
 * told. If those are too many as well, compiling refuses the request. */
static bool choose_what_fits(const struct text_model *text, const struct openai_request *request, struct bound *out,
                             struct openai_error *error)
{
    const struct openai_tools *tools = &request->tools;
    const bool has_several =
        tools->count > 1 && tools->choice != OPENAI_CHOOSE_NAMED && tools->choice != OPENAI_CHOOSE_NONE;
    if (!choose(text, request, SCHEMAS_ALL, out, error)) {
        return false;
    }
    if (!has_several || !has_too_many(text, request, out)) {
        return true;
    }
    openai_ignore(&out->loose, "tools", BYTES_LITERAL("parameters"));
    return choose(text, request, SCHEMAS_STRICT, out, error);
}

static bool compile(const struct text_model *text, const struct openai_request *request, struct bound *bound,
                    struct openai_error *error)
{
    const struct openai_format *format = &request->format;
    const char *param = format->param;
    struct error why = {0};
    if (compiles(text, request, bound->kind, &bound->source, &bound->loose, &why)) {
        return true;
    }
    if (bound->kind == PROTO_GRAMMAR_TOOLS) { /* it's the format's fault if that doesn't compile alone */
        struct buf alone;
        struct error ignored;
        buf_init(&alone, JSON_LENGTH_MAX);
        openai_format_write(format, &alone);
        if (format->kind == PROTO_GRAMMAR_NONE || compiles(text, request, format->kind, &alone, NULL, &ignored)) {
            param = "tools";
        }
        buf_free(&alone);
    }
    return openai_fail(error, 400, "invalid_value", param, "Invalid '%s': %.400s", param, why.text);
}

/* The model may call a tool in a format that nobody here reads, and nobody has asked for calls as text. */
static bool would_lose_calls(const struct text_model *text, const struct openai_request *request)
{
    if (request->tools.choice == OPENAI_CHOOSE_NONE || request->tool_format >= 0 || request->has_old_model) {
        return false;
    }
    return text_model_calls(text, request) == TOOLCALL_NONE;
}

bool bound_make(const struct text_model *text, const struct openai_request *request, const struct ids *prompt,
                struct bound *out, struct openai_error *error)
{
    *out = (struct bound){.space = request->format.space};
    if (would_lose_calls(text, request)) {
        return openai_unsupported(
            error, "tools",
            "is not supported by this model: its format of tool calls is unknown. Ask an operator to set "
            "--tool-calls or --pass chat, or send \"tool_call_format\": \"none\" to get calls as text");
    }
    if (!bound_is_wanted(request)) {
        return true;
    }
    const enum reasoning_format thinking = text_model_reasoning(text, request);
    const bool is_open = text_model_thinks(text, thinking, prompt);
    const bool asks = json_bool(json_get(request->context, "thinking"),
                                json_bool(json_get(request->context, "enable_thinking"), request->thinking_budget > 1));
    if (thinking != REASONING_NONE && reasoning_syntax(thinking)->answer == NULL) {
        out->section = is_open                                    ? BOUND_AFTER_SECTION
                       : asks && !request->continue_final_message ? BOUND_WITH_SECTION
                                                                  : BOUND_NO_SECTION;
    }
    buf_init(&out->source, JSON_LENGTH_MAX);
    if (!choose_what_fits(text, request, out, error)) {
        bound_free(out);
        return false;
    }
    if (out->kind == PROTO_GRAMMAR_NONE) {
        buf_free(&out->source);
        *out = (struct bound){.loose = out->loose};
        return true;
    }
    if (out->trigger.length == 0 && is_open) {
        out->trigger = reasoning_close_tag(thinking);
    }
    if (!compile(text, request, out, error)) {
        bound_free(out);
        return false;
    }
    return true;
}
