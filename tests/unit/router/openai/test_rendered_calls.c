/* Promises: a chat template's format of calls is recognised, and a call that the template renders is read back as it was,
 * however the text is cut. For every format with a template of our own, and for the publishers' where they are at hand. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/rng.h"
#include "model/builtin_templates.h"
#include "tests/support/seeds.h"
#include "tests/support/shared_data.h"
#include "tests/unit/router/support.h"
#include "text/chat/reasoning.h"
#include "text/chat/toolcall.h"
#include "text/chat/toolcall_detect.h"
#include "text/chat/toolcall_history.h"

static const struct bytes names[] = {{(const uint8_t *)"f", 1}, {(const uint8_t *)"get_weather", 11}};

static struct json *parsed(const char *text)
{
    struct json *json = NULL;
    struct error error;
    if (json_parse(bytes_of_text(text), &json, &error) != STATUS_OK)
        fail_msg("%s: %s", text, error.text);
    return json;
}

static const struct toolcall_syntax *quoted_row; /* whose markup random texts have */

/* One of the format's tags, or a whole argument. A letter follows, since a run of tags is ambiguous without escapes. */
static void random_markup(struct rng *rng, struct buf *out)
{
    const struct toolcall_syntax *row = quoted_row;
    const char *const choices[][8] = {{row->trigger},
                                      {row->first},
                                      {row->end},
                                      {row->close},
                                      {row->value_end},
                                      {row->key},
                                      {"<|eom|><|end|><|end_message|>"},
                                      {"\n```\n"},
                                      {row->key, "k", row->text_value, "v", row->value_end},
                                      {row->key, "k", row->text_value, "v", row->value_end, row->end, row->close}};
    const char *const *chosen = choices[rng_below(rng, COUNT_OF(choices))];
    for (; *chosen != NULL; chosen++)
        for (const char *at = *chosen; *at != '\0'; at++)
            toolcall_escape(out, *at == '^' ? '\n' : (uint8_t)*at);
    buf_append_text(out, "x<");
}

static void random_text(struct rng *rng, struct buf *out)
{
    static const char *const pieces[] = {"a", " ",  "\\n", "\\\"", "\\\\",        "'",           "<",      "</",
                                         ">", "<|", "}",   "[",    ":",           ",",           "12",     "true",
                                         "é", "｜", "🐟",   "\\t",  "</function>", "<tool_call>", "\\u0001"};
    buf_append_u8(out, '"');
    for (size_t count = rng_below(rng, 7); count > 0; count--) {
        if (quoted_row != NULL && rng_below(rng, 3) == 0)
            random_markup(rng, out);
        buf_append_text(out, pieces[rng_below(rng, COUNT_OF(pieces))]);
    }
    buf_append_u8(out, '"');
}

/* Returns the name of its type. `plain` values have no strings in arrays or objects. */
static const char *random_value(struct rng *rng, int depth, bool plain, struct buf *out)
{
    static const char *const scalars[][2] = {
        {"-17", "integer"}, {"2.5", "number"}, {"true", "boolean"}, {"null", "null"}};
    const size_t kind = rng_below(rng, depth < 2 ? 9 : 7);
    if (kind < 4 || (kind < 7 && plain && depth > 0)) {
        buf_append_text(out, scalars[kind % 4][0]);
        return scalars[kind % 4][1];
    }
    if (kind < 7) {
        random_text(rng, out);
        return "string";
    }
    buf_append_u8(out, kind == 7 ? '[' : '{');
    for (size_t i = 0, count = rng_below(rng, 3); i < count; i++) {
        buf_append_text(out, i > 0 ? "," : "");
        if (kind == 8)
            buf_printf(out, "\"k%zu\":", i);
        (void)random_value(rng, depth + 1, plain, out);
    }
    buf_append_u8(out, kind == 7 ? ']' : '}');
    return kind == 7 ? "array" : "object";
}

/* A chat whose second message has `calls` calls of f and get_weather, with schemas that fit. */
static struct json *random_chat(struct rng *rng, size_t calls, bool plain)
{
    struct buf tools, said;
    buf_init(&tools, 1 << 16);
    buf_init(&said, 1 << 16);
    for (size_t call = 0; call < calls; call++) {
        const char *comma = call > 0 ? "," : "", *name = (const char *)names[call].data;
        buf_printf(&tools,
                   "%s{\"type\":\"function\",\"function\":{\"name\":\"%s\",\"description\":\"d\",\"parameters\":"
                   "{\"type\":\"object\",\"required\":[],\"properties\":{",
                   comma, name);
        buf_printf(&said,
                   "%s{\"id\":\"abcdefgh%zu\",\"type\":\"function\",\"function\":{\"name\":\"%s\",\"arguments\":{",
                   comma, call, name);
        for (size_t i = 0, count = rng_below(rng, 5); i < count; i++) {
            buf_printf(&said, "%s\"p%zu\":", i > 0 ? "," : "", i);
            const char *type = random_value(rng, 0, plain, &said);
            buf_printf(&tools, "%s\"p%zu\":{\"type\":\"%s\",\"description\":\"d\"}", i > 0 ? "," : "", i, type);
        }
        buf_append_text(&tools, "}}}}");
        buf_append_text(&said, "}}}");
    }
    struct buf chat;
    buf_init(&chat, 1 << 18);
    buf_printf(&chat,
               "{\"tools\":[%s],\"messages\":[{\"role\":\"user\",\"content\":\"Question?\"},"
               "{\"role\":\"assistant\",\"content\":\"\",\"tool_calls\":[%s]}]}",
               buf_text(&tools), buf_text(&said));
    struct json *json = parsed(buf_text(&chat));
    buf_free(&chat);
    buf_free(&tools);
    buf_free(&said);
    return json;
}

struct read_back {
    struct buf content, names[2], arguments[2];
};

static void back_content(void *owner, struct bytes text)
{
    buf_append_bytes(&((struct read_back *)owner)->content, text);
}

static void back_begin(void *owner, size_t index, struct bytes name)
{
    assert_true(index < 2);
    buf_append_bytes(&((struct read_back *)owner)->names[index], name);
}

static void back_arguments(void *owner, size_t index, struct bytes piece)
{
    buf_append_bytes(&((struct read_back *)owner)->arguments[index], piece);
}

/* As a router does it, in pieces of random sizes. */
static void read_in_pieces(struct rng *rng, const struct toolcall_options *options, enum reasoning_format thinking,
                           struct bytes text, struct read_back *back)
{
    struct toolcall toolcall;
    struct reasoning reasoning;
    struct buf thoughts, content;
    buf_init(&thoughts, 1 << 16);
    buf_init(&content, 1 << 16);
    reasoning_init(&reasoning, thinking, false);
    toolcall_init(&toolcall, options, &(struct toolcall_out){back, back_content, back_begin, back_arguments});
    for (size_t at = 0, size; at < text.length; at += size) {
        size = 1 + rng_below(rng, MIN_OF(text.length - at, (size_t)24));
        reasoning_push(&reasoning, bytes_of(text.data + at, size), &thoughts, &content);
        if (at + size == text.length)
            reasoning_finish(&reasoning, &thoughts, &content);
        toolcall_push(&toolcall, buf_bytes(&content));
        buf_clear(&content);
    }
    toolcall_finish(&toolcall, false);
    toolcall_free(&toolcall);
    reasoning_free(&reasoning);
    buf_free(&thoughts);
    buf_free(&content);
}

static void assert_same_json(const struct json *wanted, const char *text, const char *answer)
{
    struct json *got = parsed(text);
    struct buf one, other;
    buf_init(&one, 1 << 16);
    buf_init(&other, 1 << 16);
    json_write_value(&one, wanted);
    json_write_value(&other, got);
    if (!bytes_equal(buf_bytes(&one), buf_bytes(&other)))
        fail_msg("%s\n is read as\n%s\n but was\n%s", answer, buf_text(&other), buf_text(&one));
    buf_free(&one);
    buf_free(&other);
    json_free(got);
}

struct sample {
    const char *path;
    enum toolcall_format format;
    enum reasoning_format thinking;
    size_t calls_max; /* that the template writes */
    bool own;         /* it writes nothing but the calls after the question */
    bool plain;       /* it writes arrays and objects as Python does, with escapes that JSON lacks */
};

static void check_round_trip(const struct sample *sample, const struct template *template, struct rng *rng)
{
    const size_t count = 1 + rng_below(rng, sample->calls_max);
    struct json *chat = random_chat(rng, count, sample->plain), *fitted = toolcall_history(sample->format, chat);
    struct json *all_types = json_new_object();
    for (size_t i = 0; i < count; i++) {
        const struct json *function = json_get(json_at(json_get(chat, "tools"), i), "function");
        json_put(all_types, names[i], toolcall_types_new(json_get(function, "parameters")));
    }
    struct template_result result;
    struct error error = {0};
    const struct template_context context = {.root = fitted != NULL ? fitted : chat, .bos_token = "", .eos_token = ""};
    if (template_render(template, &context, &result, &error) != STATUS_OK)
        fail_msg("%s: %s", sample->path, error.text);
    const char *answer = strstr(buf_text(&result.text), "Question?") + strlen("Question?");
    struct read_back back;
    struct buf *bufs[] = {&back.content, &back.names[0], &back.names[1], &back.arguments[0], &back.arguments[1]};
    for (size_t i = 0; i < COUNT_OF(bufs); i++)
        buf_init(bufs[i], 1 << 16);
    const struct toolcall_options options = {
        .format = sample->format, .names = names, .names_count = 2, .types = all_types};
    read_in_pieces(rng, &options, sample->thinking, bytes_of_text(answer), &back);
    const struct json *calls = json_get(json_at(json_get(chat, "messages"), 1), "tool_calls");
    for (size_t i = 0; i < count; i++) {
        if (!bytes_equal(buf_bytes(&back.names[i]), names[i]) || (sample->own && back.content.length > 0))
            fail_msg("%s: %s\n has the call '%s' and the content '%s'", sample->path, answer, buf_text(&back.names[i]),
                     buf_text(&back.content));
        assert_same_json(json_get(json_get(json_at(calls, i), "function"), "arguments"), buf_text(&back.arguments[i]),
                         answer);
    }
    for (size_t i = 0; i < COUNT_OF(bufs); i++)
        buf_free(bufs[i]);
    template_result_free(&result);
    json_free(all_types);
    json_free(fitted);
    json_free(chat);
}

static void check_template(const struct sample *sample, size_t rounds)
{
    struct buf source;
    struct template *template = NULL;
    struct error error = {0};
    struct rng rng;
    quoted_row = sample->own ? toolcall_syntax(sample->format) : NULL;
    buf_init(&source, 1 << 20);
    if ((!builtin_templates_write(bytes_of_text(sample->path), &source) &&
         file_read(sample->path, 1 << 20, &source, &error) != STATUS_OK) ||
        template_parse(buf_bytes(&source), &template, &error) != STATUS_OK)
        fail_msg("%s: %s", sample->path, error.text);
    const enum toolcall_format found = toolcall_detect(template, buf_bytes(&source));
    if (found != sample->format || reasoning_format_of(buf_bytes(&source)) != sample->thinking)
        fail_msg("%s is taken for %s and %s", sample->path, toolcall_format_name(found),
                 reasoning_format_name(reasoning_format_of(buf_bytes(&source))));
    FOR_EACH_SEED (seed, 1, rounds) {
        rng_init(&rng, seed * TOOLCALL_FORMAT_COUNT + sample->format);
        if (sample->calls_max > 0)
            check_round_trip(sample, template, &rng);
    }
    template_free(template);
    buf_free(&source);
}

static void a_rendered_call_is_read_back_in_every_format(void **state)
{
    (void)state;
    check_template(&(struct sample){"deepseek-v3.2", TOOLCALL_DEEPSEEK_V32, REASONING_THINK, .calls_max = 2}, 50);
    check_template(&(struct sample){"deepseek-v4", TOOLCALL_DEEPSEEK_V4, REASONING_THINK, .calls_max = 2}, 50);
    for (enum toolcall_format format = TOOLCALL_HERMES; format < TOOLCALL_FORMAT_COUNT; format++) {
        char path[128];
        (void)format_into(path, sizeof path, "tests/unit/text/call_templates/%s.jinja", toolcall_format_name(format));
        const enum reasoning_format thinking = format == TOOLCALL_HARMONY   ? REASONING_HARMONY
                                               : format == TOOLCALL_MUSE    ? REASONING_MUSE
                                               : format == TOOLCALL_INKLING ? REASONING_INKLING
                                                                            : REASONING_NONE;
        check_template(&(struct sample){path, format, thinking, .calls_max = 2, .own = true}, 300);
    }
}

static void check_shared_templates(const char *name, const struct sample *samples, size_t count)
{
    char folder[SHARED_DATA_PATH_MAX], path[SHARED_DATA_PATH_MAX + 128];
    if (!shared_data_find("unit.router.rendered_calls", name, folder))
        skip();
    for (size_t i = 0; i < count; i++) {
        struct sample sample = samples[i];
        (void)format_into(path, sizeof path, "%s/%s.jinja", folder, sample.path);
        sample.path = path;
        check_template(&sample, 60);
    }
}

static void the_publishers_templates_are_read_back(void **state)
{
    (void)state;
    static const struct sample samples[] = {
        {"Qwen-Qwen3-0.6B", TOOLCALL_HERMES, REASONING_THINK, .calls_max = 2},
        {"deepseek-ai-DeepSeek-R1-Distill-Qwen-32B", TOOLCALL_DEEPSEEK_R1, REASONING_THINK, .calls_max = 2},
        {"ibm-granite-granite-3.3-2B-Instruct", TOOLCALL_GRANITE, REASONING_THINK, .calls_max = 0},
    };
    check_shared_templates("chat-templates/templates", samples, COUNT_OF(samples));
}

static void the_publishers_newer_templates_are_read_back(void **state)
{
    (void)state;
    static const struct sample samples[] = {
        {"Qwen3-Coder", TOOLCALL_QWEN_XML, REASONING_NONE, .calls_max = 2},
        {"ByteDance-Seed-OSS", TOOLCALL_SEED, REASONING_SEED, .calls_max = 2, .plain = true},
        {"GLM-4.7-Flash", TOOLCALL_GLM, REASONING_THINK, .calls_max = 2},
        {"gemma4", TOOLCALL_GEMMA4, REASONING_GEMMA4, .calls_max = 2},
        {"openai-gpt-oss-120b", TOOLCALL_HARMONY, REASONING_HARMONY, .calls_max = 1},
        {"Mistral-Small-3.2-24B-Instruct-2506", TOOLCALL_MISTRAL, REASONING_NONE, .calls_max = 2},
        {"mistralai-Ministral-3-14B-Reasoning-2512", TOOLCALL_MISTRAL, REASONING_MISTRAL, .calls_max = 2},
    };
    check_shared_templates("chat-templates/newer", samples, COUNT_OF(samples));
}

static void markup_that_only_resembles_a_format_has_none(void **state)
{
    (void)state;
    static const struct {
        const char *source;
        enum toolcall_format format;
    } templates[] = {
        {"{% for m in messages %}{{ m.content }}{% if m.tool_calls %}<tool_call><invoke/>{% endif %}{% endfor %}",
         TOOLCALL_NONE},
        {"Answer with <tool_call>.{% for m in messages %}{{ m.content }}{% endfor %}", TOOLCALL_HERMES},
        {"{{ raise_exception('<tool_call>') }}", TOOLCALL_HERMES},
    };
    for (size_t i = 0; i < COUNT_OF(templates); i++) {
        struct template *template = NULL;
        struct error error;
        assert_int_equal(template_parse(bytes_of_text(templates[i].source), &template, &error), STATUS_OK);
        assert_int_equal(toolcall_detect(template, bytes_of_text(templates[i].source)), templates[i].format);
        template_free(template);
    }
}

static void a_loop_in_a_macro_gets_the_parts_of_content(void **state)
{
    (void)state;
    static const char source[] =
        "{% macro show(x) %}{% for p in x %}{{ p.text or '<img>' }}{% endfor %}{% endmacro %}"
        "{% for m in messages %}{{ m.content if m.content is string else show(m.content) }}{% endfor %}";
    struct json *chat = parsed("{\"messages\":[{\"content\":[{\"type\":\"image\"}]}]}");
    struct template *template = NULL;
    struct template_result result;
    struct error error;
    assert_int_equal(template_parse(BYTES_LITERAL(source), &template, &error), STATUS_OK);
    assert_int_equal(
        template_render(template, &(struct template_context){.root = chat, .fit_content = true}, &result, &error),
        STATUS_OK);
    assert_string_equal(buf_text(&result.text), "<img>");
    template_result_free(&result);
    template_free(template);
    json_free(chat);
}

static void the_history_is_fitted_to_the_format(void **state)
{
    (void)state;
    struct json *chat =
        parsed("{\"messages\":[{\"reasoning_content\":\"Hm\",\"tool_calls\":[{\"id\":\"x\",\"function\":"
               "{\"name\":\"f\"}}]},{\"tool_call_id\":\"x\"},{\"tool_call_id\":\"y\"}]}");
    struct json *kimi = toolcall_history(TOOLCALL_KIMI, chat), *harmony = toolcall_history(TOOLCALL_HARMONY, chat);
    assert_same_json(
        kimi,
        "{\"messages\":[{\"reasoning_content\":\"Hm\",\"tool_calls\":[{\"id\":\"functions.f:0\",\"function\":"
        "{\"name\":\"f\"}}]},{\"tool_call_id\":\"functions.f:0\"},{\"tool_call_id\":\"y\"}]}",
        "kimi");
    assert_true(json_is_string(json_get(json_at(json_get(harmony, "messages"), 0), "thinking"), "Hm"));
    assert_null(toolcall_history(TOOLCALL_HERMES, chat));
    json_free(kimi);
    json_free(harmony);
    json_free(chat);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_rendered_call_is_read_back_in_every_format),
        cmocka_unit_test(the_publishers_templates_are_read_back),
        cmocka_unit_test(the_publishers_newer_templates_are_read_back),
        cmocka_unit_test(markup_that_only_resembles_a_format_has_none),
        cmocka_unit_test(a_loop_in_a_macro_gets_the_parts_of_content),
        cmocka_unit_test(the_history_is_fitted_to_the_format),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
