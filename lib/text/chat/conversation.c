/* conversation: see conversation.h. Outlines first, then rendering, then the probes. */
#include "text/chat/conversation.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "text/chat/adapt.h"
#include "text/chat/effort.h"
#include "text/chat/images.h"
#include "text/chat/message.h"
#include "text/chat/toolcall_history.h"

static struct json *parsed(struct bytes text)
{
    struct json *json = NULL;
    struct error ignored = {0};
    CHECK(json_parse(text, &json, &ignored) == STATUS_OK);
    return json;
}

/* ---- outlines */

#define MARKER "zqmark" /* then its number and a letter: nothing that a template would escape or trim */

#define TOOL(name)                                                                                                     \
    "{\"type\": \"function\", \"function\": {\"name\": \"" name                                                        \
    "\", \"description\": \"d\", \"parameters\": {\"type\": "                                                          \
    "\"object\", \"properties\": {\"a\": {\"type\": \"string\", \"description\": \"d\"}}, \"required\": [\"a\"]}}}"

/* The first stands for all tools; how much it says of each is the template's affair. Every call calls the second. */
static const char OUTLINE_TOOLS[] = "[" TOOL(MARKER "0x") "," TOOL("f") "]";

struct outline {
    struct json *context;
    size_t markers;
};

static struct json *next_marker(struct outline *outline)
{
    char text[32];
    (void)format_into(text, sizeof(text), MARKER "%zux", outline->markers++);
    return json_new_text(bytes_of_text(text));
}

/* Of a message or a part: the member's text, unless it is empty. */
static void mark_text(struct outline *outline, struct json *object, const char *member)
{
    if (json_string(json_get(object, member)).length > 0)
        message_put(object, member, next_marker(outline));
}

static struct json *outline_parts(struct outline *outline, const struct json *parts)
{
    struct json *list = json_new_array();
    for (size_t i = 0; i < json_count(parts); i++) {
        struct json *part = message_copy(json_at(parts, i), NULL);
        mark_text(outline, part, "text");
        json_push(list, part);
    }
    return list;
}

static struct json *outline_calls(struct outline *outline, const struct json *calls)
{
    struct json *list = json_new_array();
    for (size_t i = 0; i < json_count(calls); i++) {
        struct json *call = message_copy(json_at(calls, i), NULL), *function = json_new_object();
        struct json *arguments = next_marker(outline);
        if (json_kind(json_get(json_get(call, "function"), "arguments")) == JSON_OBJECT) {
            struct json *object = json_new_object();
            message_put(object, "a", arguments);
            arguments = object;
        }
        message_put_text(function, "name", BYTES_LITERAL("f"));
        message_put(function, "arguments", arguments);
        message_put(call, "function", function);
        json_push(list, call);
    }
    return list;
}

static struct outline outline_of(const struct json *context)
{
    const struct json *messages = json_get(context, "messages");
    struct outline outline = {.context = message_copy(context, NULL)};
    struct json *list = json_new_array();
    if (json_count(json_get(context, "tools")) > 0) {
        message_put(outline.context, "tools", parsed(BYTES_LITERAL(OUTLINE_TOOLS)));
        outline.markers++;
    }
    for (size_t i = 0; i < json_count(messages); i++) {
        struct json *message = message_copy(json_at(messages, i), NULL);
        mark_text(&outline, message, "content");
        if (json_kind(json_get(message, "content")) == JSON_ARRAY)
            message_put(message, "content", outline_parts(&outline, json_get(message, "content")));
        if (message_calls(message) != NULL)
            message_put(message, "tool_calls", outline_calls(&outline, message_calls(message)));
        if (json_string(json_get(message, "reasoning_content")).length > 0)
            message_put_text(message, "reasoning_content", BYTES_LITERAL("thoughts"));
        json_push(list, message);
    }
    message_put(outline.context, "messages", list);
    return outline;
}

static bool has_all_markers(const struct buf *prompt, size_t markers)
{
    bool *is_seen = mem_new_array(bool, markers + 1);
    size_t seen = 0;
    const char *at = buf_text(prompt), *end = at + prompt->length;
    while ((at = memmem(at, (size_t)(end - at), MARKER, strlen(MARKER))) != NULL) {
        at += strlen(MARKER);
        const size_t number = strtoul(at, NULL, 10);
        if (number < markers && !is_seen[number]) {
            is_seen[number] = true;
            seen++;
        }
    }
    mem_free(is_seen);
    return seen == markers;
}

/* ---- rendering */

static enum status render_adapted(const struct conversation_fit *fit, unsigned adaptations,
                                  const struct template_context *context, struct template_result *result,
                                  struct error *error)
{
    const struct adapt_options options = {adaptations, fit->format, context->continue_final_message};
    struct json *adapted = adapt_context(context->root, &options), *fitted = toolcall_history(fit->format, adapted);
    struct template_context own = *context;
    own.root = fitted != NULL ? fitted : adapted;
    if (context->images != NULL)
        chat_images_make_parts(context->images, fitted != NULL ? fitted : adapted);
    const enum status status = template_render(fit->template, &own, result, error);
    json_free(fitted);
    json_free(adapted);
    return status;
}

static void keep_only_fault(struct template_result *result)
{
    const enum template_fault fault = result->fault;
    template_result_free(result);
    result->fault = fault;
}

/* True: *result has every text. False: it has nothing but the fault, if there was one. */
static bool render_whole(const struct conversation_fit *fit, unsigned adaptations,
                         const struct template_context *context, const struct outline *outline,
                         struct template_result *result)
{
    struct error ignored = {0};
    struct template_context marked = *context;
    marked.root = outline->context;
    bool is_whole = render_adapted(fit, adaptations, &marked, result, &ignored) == STATUS_OK &&
                    has_all_markers(&result->text, outline->markers);
    if (is_whole) {
        template_result_free(result);
        is_whole = render_adapted(fit, adaptations, context, result, &ignored) == STATUS_OK;
    }
    if (!is_whole)
        keep_only_fault(result);
    return is_whole;
}

/* What exceeds the renderer's bounds does so on every rung, unless the template recurses without end over a schema. */
static bool may_help(const struct conversation_fit *fit, size_t rung, size_t failed, enum template_fault fault)
{
    return fault != TEMPLATE_BOUNDS || (fit->rungs[rung] & ~fit->rungs[failed] & ADAPT_TOOLS_AS_TEXT) != 0;
}

static enum status climb(const struct conversation_fit *fit, const struct template_context *context,
                         struct template_result *result, struct error *error)
{
    bool is_whole = false;
    *result = (struct template_result){0};
    if (!fit->needs_outline) {
        struct error ignored = {0};
        if (render_adapted(fit, fit->rungs[0], context, result, &ignored) == STATUS_OK)
            return STATUS_OK;
        keep_only_fault(result);
    }
    if (fit->rungs_count > 1) {
        const struct outline outline = outline_of(context->root);
        for (size_t i = 0, failed = 0; i < fit->rungs_count && !is_whole; i++) {
            if (may_help(fit, i, failed, result->fault)) {
                is_whole = render_whole(fit, fit->rungs[i], context, &outline, result);
                failed = i;
            }
        }
        json_free(outline.context);
    }
    return is_whole ? STATUS_OK : render_adapted(fit, fit->rungs[0], context, result, error);
}

enum status conversation_render(const struct conversation_fit *fit, const struct template_context *context,
                                struct template_result *result, struct error *error)
{
    struct json *fitted = effort_fit(fit->template, fit->efforts, context->root);
    struct template_context own = *context;
    own.root = fitted != NULL ? fitted : context->root;
    enum status status = climb(fit, &own, result, error);
    json_free(fitted);
    if (status != STATUS_OK && result->fault == TEMPLATE_RAISED &&
        json_get(context->root, "reasoning_effort") != NULL) {
        struct json *root = message_copy(context->root, "reasoning_effort");
        struct template_context without = *context;
        without.root = root;
        template_result_free(result);
        status = climb(fit, &without, result, error);
        json_free(root);
    }
    return status;
}

/* ---- probes */

/* One letter a message: (s)ystem, (u)ser, (a)ssistant, (r)esult; the assistant's (c)all, (d)ouble call, (t)ext with a
 * call, and call whose arguments are cut (x). A capital has its text in two parts, and after '0' none. '!' offers a
 * function of which only the name is known. */
static const char *const shapes[] = {"u",    "su",   "s",    "ssu",  "suasu", "uu",      "uaau", "sau",   "au",
                                     "SUAU", "!u",   "sucr", "ucru", "ucrau", "udrr",    "utr",  "utrau", "uxr",
                                     "ucar", "ucur", "ucu",  "uru",  "uTR",   "0s0u0au", "uc0r"};

struct sample {
    struct json *context;
    struct outline outline;
};

static void write_call(struct buf *out, char letter, size_t number)
{
    buf_printf(out,
               "{\"id\": \"call_of_another_server_%zu\", \"type\": \"function\", \"function\": {\"name\": \"f\", "
               "\"arguments\": %s}}",
               number, letter == 'x' ? "\"{\\\"a\"" : "{\"a\": \"b\"}");
}

static void write_message(struct buf *out, char shape, bool is_empty, size_t *calls, size_t *results)
{
    const char letter = (char)(shape | ' ');
    const char *role = letter == 's' ? "system" : letter == 'u' ? "user" : letter == 'r' ? "tool" : "assistant";
    const char *content = strchr("cdx", letter) != NULL ? "null"
                          : is_empty                    ? "\"\""
                          : letter == shape
                              ? "\"a\""
                              : "[{\"type\": \"text\", \"text\": \"a\"}, {\"type\": \"text\", \"text\": \"b\"}]";
    /* lint: allow own-json: a sample made of constants */
    buf_printf(out, "{\"role\": \"%s\", \"content\": %s", role, content);
    if (letter == 'r')
        buf_printf(out, ", \"tool_call_id\": \"call_of_another_server_%zu\"", (*results)++);
    if (strchr("cdtx", letter) != NULL) {
        buf_append_text(out, ", \"tool_calls\": [");
        write_call(out, letter, (*calls)++);
        if (letter == 'd') {
            buf_append_u8(out, ',');
            write_call(out, letter, (*calls)++);
        }
        buf_append_u8(out, ']');
    }
    buf_append_u8(out, '}');
}

static struct sample sample_of(const char *shape)
{
    struct buf text;
    size_t calls = 0, results = 0, messages = 0;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_append_text(&text, "{\"messages\": [");
    for (const char *at = shape + (*shape == '!'); *at != '\0'; at++) {
        const bool is_empty = *at == '0';
        at += is_empty;
        buf_append_text(&text, messages++ > 0 ? "," : "");
        write_message(&text, *at, is_empty, &calls, &results);
    }
    buf_append_u8(&text, ']');
    if (*shape == '!' || calls > 0)
        buf_printf(&text, ", \"tools\": %s",
                   calls > 0 ? OUTLINE_TOOLS : "[{\"type\": \"function\", \"function\": {\"name\": \"f\"}}]");
    buf_append_u8(&text, '}');
    struct sample sample = {.context = parsed(buf_bytes(&text))};
    sample.outline = outline_of(sample.context);
    buf_free(&text);
    return sample;
}

static bool passes(const struct conversation_fit *fit, unsigned adaptations, const struct sample *sample)
{
    struct template_result result;
    const struct template_context context = {
        .root = sample->context, .bos_token = "", .eos_token = "", .add_generation_prompt = true, .fit_content = true};
    const bool is_whole = render_whole(fit, fit->rungs[0] | adaptations, &context, &sample->outline, &result);
    template_result_free(&result);
    return is_whole;
}

/* A template may show a late system message before the earlier turns, so that each new one changes the whole prompt. */
static bool gathers_system(const struct conversation_fit *fit)
{
    const struct sample sample = sample_of("suasu");
    const struct template_context context = {.root = sample.outline.context,
                                             .bos_token = "",
                                             .eos_token = "",
                                             .add_generation_prompt = true,
                                             .fit_content = true};
    struct template_result result;
    const bool is_rendered = render_adapted(fit, fit->rungs[0], &context, &result, &(struct error){0}) == STATUS_OK;
    const char *late = is_rendered ? strstr(buf_text(&result.text), MARKER "3x") : NULL;
    const bool gathers = late != NULL && strstr(late, MARKER "2x") != NULL;
    template_result_free(&result);
    json_free(sample.context);
    json_free(sample.outline.context);
    return gathers;
}

enum {
    TIDY = ADAPT_SHORT_IDS - 1, /* these suit every template, so no probe asks for them */
    SLIGHT = (ADAPT_TEXT_APART - 1) | ADAPT_EMPTY_TOOLS,
    PLAIN = ADAPT_TRANSCRIPT - 1,
    ALL_AS_TEXT = ADAPT_TOOLS_AS_TEXT | ADAPT_CALLS_AS_TEXT | ADAPT_RESULTS_AS_TEXT
};

/* Leaves out one adaptation after the other, the greatest first, unless a sample that passed would fail then. */
static unsigned needed_of(const struct conversation_fit *fit, unsigned adaptations, const struct sample *samples,
                          size_t count)
{
    bool counts[COUNT_OF(shapes)];
    for (size_t i = 0; i < count; i++)
        counts[i] = passes(fit, adaptations, &samples[i]);
    for (unsigned one = (ADAPT_ALL + 1) / 2; one > TIDY; one /= 2) {
        bool is_spare = (adaptations & ~fit->rungs[0] & one) != 0;
        for (size_t i = 0; i < count && is_spare; i++)
            is_spare = !counts[i] || passes(fit, adaptations & ~one, &samples[i]);
        adaptations &= is_spare ? ~one : ADAPT_ALL;
    }
    return adaptations;
}

static void add_rung(struct conversation_fit *fit, unsigned adaptations)
{
    adaptations |= fit->rungs[0];
    for (size_t i = 0; i < fit->rungs_count; i++)
        if (fit->rungs[i] == adaptations)
            return;
    CHECK(fit->rungs_count < CONVERSATION_RUNGS_MAX);
    fit->rungs[fit->rungs_count++] = adaptations;
}

void conversation_probe(struct conversation_fit *fit, const struct template *template, enum toolcall_format format)
{
    *fit = (struct conversation_fit){.template = template, .format = format, .rungs_count = 1};
    fit->efforts = effort_probe(template, format);
    if (!template_names(template, "tools")) {
        const bool writes_calls = toolcall_syntax(format)->unlisted;
        fit->format = writes_calls ? format : TOOLCALL_HERMES;
        fit->rungs[0] = writes_calls ? ADAPT_TOOLS_AS_TEXT : ALL_AS_TEXT;
    }
    fit->rungs[0] |= gathers_system(fit) ? ADAPT_LATE_SYSTEM : 0U;
    struct sample samples[COUNT_OF(shapes)];
    for (size_t i = 0; i < COUNT_OF(shapes); i++)
        samples[i] = sample_of(shapes[i]);
    /* A template that doesn't even show a user's one message can't be helped. */
    if (passes(fit, 0, &samples[0]) || passes(fit, ADAPT_EMPTY_TOOLS, &samples[0])) {
        size_t failed = 0; /* so many are at the front */
        for (size_t i = 0; i < COUNT_OF(shapes); i++) {
            if (!passes(fit, 0, &samples[i])) {
                const struct sample sample = samples[i];
                samples[i] = samples[failed];
                samples[failed++] = sample;
            }
        }
        fit->needs_outline = failed > 0;
        const unsigned needed = needed_of(fit, ADAPT_ALL, samples, failed);
        add_rung(fit, needed_of(fit, SLIGHT, samples, failed));
        add_rung(fit, needed);
        /* For what no sample has: a schema that the template stumbles over, or a text that it refuses. */
        add_rung(fit, needed | ADAPT_TOOLS_AS_TEXT);
        add_rung(fit, needed | PLAIN);
        add_rung(fit, needed | PLAIN | ADAPT_TRANSCRIPT);
    }
    for (size_t i = 0; i < COUNT_OF(shapes); i++) {
        json_free(samples[i].context);
        json_free(samples[i].outline.context);
    }
}
