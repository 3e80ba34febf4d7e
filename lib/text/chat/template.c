/* template: parse once, render often: the door to the Jinja machine (text/jinja). */
#include "text/chat/template.h"

#include <string.h>

#include "base/check.h"
#include "base/json/memo.h"
#include "base/mem.h"
#include "text/chat/template_content.h"
#include "text/jinja/eval.h"
#include "text/jinja/replay.h"

enum { KEPT_ITEMS_MAX = 8192 };

struct template
{
    struct jinja_template jinja;
    enum content_form content;
    bool takes_null; /* as a message's content */
};

/* What a question and these further messages come to. False: the template fails on it. */
static bool try_chat(const struct template *template, const char *messages, struct template_result *result)
{
    struct json *root;
    struct buf chat;
    struct error ignored = {0};
    buf_init(&chat, 1024);
    buf_printf(&chat, "{\"messages\": [{\"role\": \"user\", \"content\": \"q\"}, %s]}", messages);
    CHECK(json_parse(buf_bytes(&chat), &root, &ignored) == STATUS_OK);
    const struct template_context context = {.root = root, .bos_token = "", .eos_token = ""};
    const bool ok = template_render(template, &context, result, &ignored) == STATUS_OK;
    json_free(root);
    buf_free(&chat);
    return ok;
}

/* Templates mostly join texts, which fails with null, or write it as "None". Nothing says which do, so it is tried. */
static bool takes_null(const struct template *template)
{
    static const char *const assistants[] = {
        "{\"role\": \"assistant\", \"content\": null}",
        "{\"role\": \"assistant\", \"content\": null, \"tool_calls\": [{\"id\": \"000000000\", \"type\": \"function\", "
        "\"function\": {\"name\": \"f\", \"arguments\": {}}}]}",
    };
    bool takes = true;
    for (size_t i = 0; i < COUNT_OF(assistants) && takes; i++) {
        struct template_result result;
        takes = try_chat(template, assistants[i], &result) && strstr(buf_text(&result.text), "None") == NULL;
        template_result_free(&result);
    }
    return takes;
}

/* Finds the loops over content that its text doesn't show, such as one over a macro's argument. */
static bool renders_parts(const struct template *template)
{
    static const char turns[] = "{\"role\": \"assistant\", \"content\": \"a\"}, {\"role\": \"user\", \"content\": "
                                "[{\"type\": \"text\", \"text\": \"zqa\", \"zqdumped\": 1}, {\"type\": \"image\"}, "
                                "{\"type\": \"text\", \"text\": \"zqb\"}]}";
    struct template_result result;
    const bool does = try_chat(template, turns, &result) && bytes_contains(buf_bytes(&result.text), "zqa") &&
                      bytes_contains(buf_bytes(&result.text), "zqb") &&
                      !bytes_contains(buf_bytes(&result.text), "zqazqb") &&
                      !bytes_contains(buf_bytes(&result.text), "zqdumped");
    template_result_free(&result);
    return does;
}

enum status template_parse(struct bytes source, struct template **out, struct error *error)
{
    struct template *template = mem_new(struct template);
    enum status status = jinja_parse(source, &template->jinja, error);
    if (status != STATUS_OK) {
        template_free(template);
        return status;
    }
    static _Atomic uint64_t serials;
    template->jinja.serial = ++serials;
    template->content = content_form_of(&template->jinja);
    if (template->content == CONTENT_TEXT && template_names(template, "messages") && renders_parts(template))
        template->content = CONTENT_EITHER;
    template->takes_null = !template_names(template, "messages") || takes_null(template);
    *out = template;
    return STATUS_OK;
}

enum template_fault template_parse_fault(enum status status)
{
    return status == STATUS_NOT_FOUND     ? TEMPLATE_ASSERTION
           : status == STATUS_CONFLICT    ? TEMPLATE_JUMP
           : status == STATUS_UNSUPPORTED ? TEMPLATE_UNSUPPORTED
           : status == STATUS_LIMIT       ? TEMPLATE_BOUNDS
                                          : TEMPLATE_SYNTAX;
}

bool template_names(const struct template *template, const char *member)
{
    return jinja_symbol(&template->jinja, member) != NO_SYMBOL;
}

void template_free(struct template *template)
{
    if (template == NULL)
        return;
    arena_free(&template->jinja.arena);
    mem_free(template);
}

void template_result_free(struct template_result *result)
{
    buf_free(&result->text);
    mem_free(result->spans);
    *result = (struct template_result){0};
}

/* Most templates read earlier thoughts as `reasoning_content`, and some as `reasoning`. Both names get the same text. */
static bool name_thoughts(struct render *render, const struct value *message)
{
    struct value key;
    const struct value *thoughts =
        message->kind == VALUE_DICT ? dict_get_name(message->as.dict, BYTES_LITERAL("reasoning_content")) : NULL;
    return thoughts == NULL || (value_from_bytes(render, BYTES_LITERAL("reasoning"), false, &key) &&
                                dict_put(render, message->as.dict, key, *thoughts));
}

static bool fit_message(struct render *render, const struct value *message)
{
    const struct template *owner = (const void *)render->template; /* its first member */
    return content_fit(render, owner->content, !owner->takes_null, message) && name_thoughts(render, message);
}

/* The context's members that the template names. */
static bool load_globals(struct render *render, const struct template_context *context)
{
    const struct jinja_template *template = render->template;
    render->globals = render_alloc(render, template->symbols_count, sizeof *render->globals);
    if (render->globals == NULL)
        return false;
    for (size_t i = 0; i < template->symbols_count; i++) {
        struct bytes name = template->symbols[i];
        struct value *global = &render->globals[i];
        void *iterator = NULL;
        struct bytes member;
        const struct json *value;
        while (json_next(context->root, &iterator, &member, &value)) {
            if (!bytes_equal(member, name))
                continue;
            const bool fits = context->fit_content && bytes_equal(name, BYTES_LITERAL("messages"));
            if (!replay_load(render, value, fits ? fit_message : NULL, global))
                return false;
            break;
        }
    }
    return true;
}

/* What the context itself says, and what the references always pass. */
static bool load_own(struct render *render, const struct template_context *context)
{
    const struct {
        const char *name;
        const char *text;
    } tokens[] = {{"bos_token", context->bos_token}, {"eos_token", context->eos_token}};
    for (size_t i = 0; i < COUNT_OF(tokens); i++) {
        symbol_id symbol = jinja_symbol(render->template, tokens[i].name);
        if (symbol != NO_SYMBOL && tokens[i].text != NULL &&
            !value_from_bytes(render, bytes_of_text(tokens[i].text), false, &render->globals[symbol]))
            return false;
    }
    for (const struct model_named_token *token = context->named_tokens; token != NULL && token->name[0] != '\0';
         token++) {
        symbol_id symbol = jinja_symbol(render->template, token->name);
        if (symbol != NO_SYMBOL && render->globals[symbol].kind == VALUE_UNDEFINED &&
            !value_from_bytes(render, bytes_of_text(token->text), false, &render->globals[symbol]))
            return false;
    }
    symbol_id prompt = jinja_symbol(render->template, "add_generation_prompt");
    if (prompt != NO_SYMBOL && render->globals[prompt].kind == VALUE_UNDEFINED)
        render->globals[prompt] = value_bool(context->add_generation_prompt);
    static const char *const nones[] = {"tools", "documents"};
    for (size_t i = 0; i < COUNT_OF(nones); i++) {
        symbol_id symbol = jinja_symbol(render->template, nones[i]);
        if (symbol != NO_SYMBOL && render->globals[symbol].kind == VALUE_UNDEFINED)
            render->globals[symbol] = value_none();
    }
    return true;
}

/* The text is cut to `length` bytes. */
static void keep_result(const struct builder *out, size_t length, bool trusted, struct template_result *result)
{
    result->text.length = length;
    *buf_reserve(&result->text, 0) = 0;
    if (out->traces != NULL)
        memcpy(result->traces, out->traces, sizeof result->traces);
    result->spans = mem_alloc_array(out->spans_count, sizeof *result->spans);
    for (size_t i = 0; !trusted && i < out->spans_count && out->spans[i].begin < length; i++)
        result->spans[result->spans_count++] =
            (struct span){.begin = out->spans[i].begin, .end = MIN_OF(out->spans[i].end, length)};
}

static const char BLANKS[] = BYTES_BLANKS "\v\f";

static uint8_t *reversed(struct render *render, struct bytes text)
{
    uint8_t *copy = render_alloc(render, text.length + 1, 1);
    for (size_t i = 0; copy != NULL && i < text.length; i++)
        copy[i] = text.data[text.length - 1 - i];
    return copy;
}

/* The last place of `part`, SIZE_MAX without one: memmem over both reversed, which is linear whatever they hold. */
static bool find_last(struct render *render, struct bytes whole, struct bytes part, size_t *at)
{
    const uint8_t *whole_back = reversed(render, whole), *part_back = reversed(render, part);
    if (whole_back == NULL || part_back == NULL)
        return false;
    const uint8_t *found = memmem(whole_back, whole.length, part_back, part.length);
    *at = found == NULL ? SIZE_MAX : whole.length - (size_t)(found - whole_back) - part.length;
    return true;
}

/* The last message's text: its content, or that content's last text part. */
static bool final_text(const struct json *root, struct bytes *out)
{
    const struct json *messages = json_get(root, "messages");
    const struct json *content = json_get(json_at(messages, json_count(messages) - 1), "content");
    for (size_t i = json_count(content); json_kind(content) == JSON_ARRAY && i-- > 0;) {
        const struct json *text = json_get(json_at(content, i), "text");
        if (json_kind(text) == JSON_STRING) {
            content = text;
            break;
        }
    }
    *out = json_string(content);
    return json_count(messages) > 0 && json_kind(content) == JSON_STRING;
}

/* Where the text ends that the answer goes on with: behind the final message, with its blanks at the end if the
 * template kept them, as the reference does it. */
static bool find_end(struct render *render, const struct json *root, const struct builder *out, size_t *length)
{
    struct bytes text;
    if (!final_text(root, &text))
        return render_fail(render, TEMPLATE_VALUE, "continue_final_message: the last message has no text");
    struct bytes whole = bytes_of(out->data, out->length), bare = text;
    bare = bytes_trim_end(bare, BLANKS);
    struct bytes left = text;
    left = bytes_trim_start(left, BLANKS);
    bare = bytes_trim_start(bare, BLANKS);
    size_t at;
    if (!find_last(render, whole, bare, &at))
        return false;
    if (at == SIZE_MAX)
        return render_fail(render, TEMPLATE_VALUE,
                           "continue_final_message: the template doesn't show the last message's text");
    bool kept = left.length == text.length && bytes_starts_with(bytes_of(whole.data + at, whole.length - at), text);
    *length = at + (kept ? left.length : bare.length);
    return true;
}

static enum status render_chat(const struct template *template, const struct template_context *context, size_t kept_max,
                               struct template_result *result, struct error *error)
{
    struct builder out;
    const uint64_t messages = json_count(json_get(context->root, "messages"));
    struct render render = {
        .steps_max = MIN_OF(JINJA_STEPS_MAX + JINJA_PAIR_STEPS * messages * messages, (uint64_t)JINJA_CHAT_STEPS_MAX),
        .template = &template->jinja,
        .error = error,
        .out = &out,
        .now_s = context->now_s,
        .traced = context->traced,
        .hash_seed = (uint64_t)(uintptr_t) template, /* the heap's place is random */
        .loop_symbol = jinja_symbol(&template->jinja, "loop"),
        .caller_symbol = jinja_symbol(&template->jinja, "caller"),
        .varargs_symbol = jinja_symbol(&template->jinja, "varargs"),
        .kwargs_symbol = jinja_symbol(&template->jinja, "kwargs"),
    };
    *result = (struct template_result){0};
    buf_init(&result->text, JINJA_OUTPUT_MAX);
    arena_init(&render.arena, JINJA_MEMORY_MAX);
    builder_init(&out, &render);
    map_init(&render.kept, kept_max);
    out.home = &result->text;
    bool ok = load_globals(&render, context) && load_own(&render, context) &&
              jinja_render_body(&render, &template->jinja.body);
    size_t length = out.length;
    if (ok && context->continue_final_message)
        ok = find_end(&render, context->root, &out, &length);
    if (ok)
        keep_result(&out, length, context->trusted, result);
    else
        buf_clear(&result->text);
    result->fault = render.fault;
    arena_free(&render.arena);
    map_free(&render.kept);
    if (render.must_restart) {
        template_result_free(result);
        return render_chat(template, context, 0, result, error);
    }
    return render.status;
}

enum status template_render(const struct template *template, const struct template_context *context,
                            struct template_result *result, struct error *error)
{
    return render_chat(template, context, memo_is_on() ? KEPT_ITEMS_MAX : 0, result, error);
}
