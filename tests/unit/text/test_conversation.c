/* Promises: a conversation that the APIs allow renders with every template and loses none of its texts; one that a
 * template takes as it is, is not changed; a turn changes nothing before the last one. With templates of our own, and the publishers' where they are at hand. */
#include <glob.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/mem.h"
#include "base/rng.h"
#include "tests/support/shared_data.h"
#include "text/chat/adapt.h"
#include "text/chat/conversation.h"
#include "text/chat/message.h"
#include "text/chat/toolcall_detect.h"
#include "text/chat/toolcall_history.h"

static struct json *parsed(const char *text)
{
    struct json *json = NULL;
    struct error error;
    if (json_parse(bytes_of_text(text), &json, &error) != STATUS_OK)
        fail_msg("%s: %s", text, error.text);
    return json;
}

/* ---- random conversations. Every text has a word of its own: w0w, w1w, … */

struct maker {
    struct rng *rng;
    struct buf out;
    size_t words, messages;
    size_t calls, answered; /* ids are numbers */
    bool short_ids;
};

static bool one_in(struct maker *maker, uint64_t count)
{
    return rng_below(maker->rng, count) == 0;
}

static void write_text(struct maker *maker)
{
    static const char *const around[] = {"", "", "", " ", "\\n", "\\\"é\\\" ", "{", "<b>"};
    buf_printf(&maker->out, "\"%sw%zuw%s\"", around[rng_below(maker->rng, COUNT_OF(around))], maker->words++,
               around[rng_below(maker->rng, COUNT_OF(around))]);
}

static void write_content(struct maker *maker)
{
    if (one_in(maker, 16)) {
        buf_append_text(&maker->out, one_in(maker, 2) ? "\"\"" : "[]");
    } else if (one_in(maker, 6)) {
        for (size_t i = 0, count = 1 + rng_below(maker->rng, 2); i < count; i++) {
            buf_printf(&maker->out, "%s{\"type\":\"text\",\"text\":", i > 0 ? "," : "[");
            write_text(maker);
            buf_append_u8(&maker->out, '}');
        }
        buf_append_u8(&maker->out, ']');
    } else {
        write_text(maker);
    }
}

static void write_id(struct maker *maker, const char *member, size_t number)
{
    buf_printf(&maker->out, "\"%s\":\"%s%03zu\"", member, maker->short_ids ? "abcdef" : "toolu_01-x", number);
}

static void write_calls(struct maker *maker)
{
    for (size_t i = 0, count = one_in(maker, 3) ? 3 : 1; i < count; i++) {
        buf_append_text(&maker->out, i > 0 ? ",{" : ",\"tool_calls\":[{");
        write_id(maker, "id", maker->calls++);
        buf_append_text(&maker->out, ",\"type\":\"function\",\"function\":{\"name\":\"called\",\"arguments\":");
        buf_printf(&maker->out, one_in(maker, 8) ? "\"{\\\"p\\\": \\\"w%zuw\"}}" : "{\"p\":\"w%zuw\",\"n\":[1]}}}",
                   maker->words++);
    }
    buf_append_u8(&maker->out, ']');
}

/* 'c' is the assistant with calls, 'r' a result. */
static void write_message(struct maker *maker, char kind)
{
    const char *role = kind == 's' ? "system" : kind == 'u' ? "user" : kind == 'r' ? "tool" : "assistant";
    buf_printf(&maker->out, "%s{\"role\":\"%s\",\"content\":", maker->messages++ > 0 ? "," : "", role);
    if (kind == 'c' && !one_in(maker, 3))
        buf_append_text(&maker->out, "null");
    else
        write_content(maker);
    if ((kind == 'a' || kind == 'c') && one_in(maker, 4))
        buf_append_text(&maker->out, ",\"reasoning_content\":\"Hm.\"");
    if (kind == 'c')
        write_calls(maker);
    if (kind == 'r') {
        buf_append_u8(&maker->out, ',');
        write_id(maker, "tool_call_id", maker->answered < maker->calls ? maker->answered++ : 999);
    }
    buf_append_u8(&maker->out, '}');
}

static void write_tools(struct maker *maker)
{
    static const char *const schemas[] = {
        "",
        ",\"parameters\":{}",
        ",\"parameters\":{\"type\":\"object\"}",
        ",\"parameters\":{\"type\":\"object\",\"properties\":{\"p\":{\"type\":\"string\"}},\"required\":[\"p\"]}",
        ",\"parameters\":{\"type\":\"object\",\"properties\":{\"p\":{\"type\":\"string\",\"description\":\"P\"}}}",
        ",\"parameters\":{\"properties\":{\"p\":{\"enum\":[1,null]},\"n\":{\"type\":\"array\"},\"t\":true}}",
        ",\"parameters\":{\"properties\":{\"p\":{\"type\":[\"string\",\"null\"]},\"n\":{\"anyOf\":[{}]}}}",
    };
    for (size_t i = 0, count = 1 + rng_below(maker->rng, 2); i < count; i++) {
        buf_printf(&maker->out, "%s{\"type\":\"function\",\"function\":{\"name\":\"tool%zu\"%s",
                   i > 0 ? "," : ",\"tools\":[", i, schemas[rng_below(maker->rng, COUNT_OF(schemas))]);
        if (!one_in(maker, 4))
            buf_printf(&maker->out, ",\"description\":\"w%zuw\"", maker->words++);
        buf_append_text(&maker->out, "}}");
    }
    buf_append_u8(&maker->out, ']');
}

/* Half of them are orderly, as templates expect; the others have any order. */
static void write_chat(struct maker *maker, bool continues)
{
    const bool is_orderly = one_in(maker, 2);
    maker->short_ids = one_in(maker, 2);
    buf_append_text(&maker->out, "{\"messages\":[");
    if (one_in(maker, 2))
        write_message(maker, 's');
    char kind = 'a';
    for (size_t left = 1 + rng_below(maker->rng, 7); left > 0; left--) {
        if (!is_orderly)
            kind = "suuaacr"[rng_below(maker->rng, 7)];
        else
            kind = (char)(kind == 'a' ? 'u' : one_in(maker, 2) ? 'a' : 'c');
        write_message(maker, kind);
        while (maker->answered < maker->calls && (is_orderly || !one_in(maker, 4)))
            write_message(maker, 'r');
    }
    if (continues)
        buf_printf(&maker->out, ",{\"role\":\"assistant\",\"content\":\"w%zuw\"}", maker->words++);
    buf_append_u8(&maker->out, ']');
    if (!one_in(maker, maker->calls > 0 ? 8 : 2))
        write_tools(maker);
    buf_append_u8(&maker->out, '}');
}

/* The number of the first word that the prompt lacks; `words` if it has all. */
static size_t first_lost(const struct buf *prompt, size_t words)
{
    for (size_t i = 0; i < words; i++) {
        char word[32];
        (void)format_into(word, sizeof(word), "w%zuw", i);
        if (strstr(buf_text(prompt), word) == NULL)
            return i;
    }
    return words;
}

static bool has_tools(const struct json *root, const struct buf *prompt)
{
    return json_get(root, "tools") == NULL || strstr(buf_text(prompt), "tool0") != NULL;
}

/* What the template makes of it unaided. Where it has no place for tools, they are described in words. */
static bool render_plainly(const struct conversation_fit *fit, const struct template_context *context,
                           struct template_result *result)
{
    struct error error = {0};
    struct json *adapted = adapt_context(context->root, &(struct adapt_options){fit->rungs[0], fit->format, false});
    struct json *fitted = toolcall_history(fit->format, adapted);
    struct template_context own = *context;
    own.root = fitted != NULL ? fitted : fit->rungs[0] != 0 ? adapted : context->root;
    const bool ok = template_render(fit->template, &own, result, &error) == STATUS_OK;
    json_free(fitted);
    json_free(adapted);
    return ok;
}

static void check_chat(const char *path, const struct conversation_fit *fit, struct rng *rng)
{
    struct maker maker = {.rng = rng};
    const bool is_stub = strstr(path, "call_templates") != NULL; /* those show only the first message, and calls */
    const bool continues = !is_stub && rng_below(rng, 8) == 0;
    buf_init(&maker.out, 1 << 20);
    write_chat(&maker, continues);
    const char *chat = buf_text(&maker.out);
    struct json *root = parsed(chat);
    const struct template_context context = {root, "<s>", "</s>", NULL, !continues, continues, .fit_content = true};
    struct template_result result, plain;
    struct error error = {0};
    if (conversation_render(fit, &context, &result, &error) != STATUS_OK)
        fail_msg("%s refuses %s: %s", path, chat, error.text);
    const char *prompt = buf_text(&result.text);
    if (first_lost(&result.text, maker.words) < maker.words)
        fail_msg("%s loses w%zuw of %s:\n%s", path, first_lost(&result.text, maker.words), chat, prompt);
    if (!has_tools(root, &result.text))
        fail_msg("%s loses the tools of %s:\n%s", path, chat, prompt);
    if (strstr(prompt, "You said: ") != NULL && !is_stub)
        fail_msg("%s needs the last resort for %s:\n%s", path, chat, prompt);
    if (render_plainly(fit, &context, &plain) && first_lost(&plain.text, maker.words) == maker.words &&
        has_tools(root, &plain.text) && strcmp(prompt, buf_text(&plain.text)) != 0)
        fail_msg("%s takes %s as\n%s\nbut it became\n%s", path, chat, buf_text(&plain.text), prompt);
    template_result_free(&plain);
    template_result_free(&result);
    json_free(root);
    buf_free(&maker.out);
}

static struct template *open_template(const char *path, struct conversation_fit *fit)
{
    struct buf source;
    struct template *template = NULL;
    struct error error = {0};
    buf_init(&source, 1 << 20);
    if (file_read(path, 1 << 20, &source, &error) != STATUS_OK ||
        template_parse(buf_bytes(&source), &template, &error) != STATUS_OK)
        fail_msg("%s: %s", path, error.text);
    conversation_probe(fit, template, toolcall_detect(template, buf_bytes(&source)));
    buf_free(&source);
    return template;
}

/* So many turns, with a reminder of the system's after each question. */
static char *render_turns(const struct conversation_fit *fit, size_t turns)
{
    struct buf chat;
    buf_init(&chat, 1 << 20);
    buf_append_text(&chat, "{\"messages\":[{\"role\":\"system\",\"content\":\"Be brief.\"}");
    for (size_t i = 0; i < turns; i++) {
        if (i > 0)
            buf_printf(&chat, ",{\"role\":\"assistant\",\"content\":\"answer%zu\"}", i - 1);
        buf_printf(&chat,
                   ",{\"role\":\"user\",\"content\":\"question%zu\"},{\"role\":\"system\",\"content\":\"reminder%zu\"}",
                   i, i);
    }
    buf_append_text(&chat, "]}");
    struct json *root = parsed(buf_text(&chat));
    const struct template_context context = {root, "<s>", "</s>", NULL, true, false, .fit_content = true};
    struct template_result result;
    assert_int_equal(conversation_render(fit, &context, &result, &(struct error){0}), STATUS_OK);
    char *prompt = mem_strdup(buf_text(&result.text));
    template_result_free(&result);
    json_free(root);
    buf_free(&chat);
    return prompt;
}

static void check_prefix(const char *path, const struct conversation_fit *fit)
{
    char *third = render_turns(fit, 3), *fourth = render_turns(fit, 4);
    const char *kept = strstr(third, "answer1");
    if (strncmp(third, fourth, (size_t)(kept - third)) != 0)
        fail_msg("%s changes more than the last turn, from\n%s\nto\n%s", path, third, fourth);
    mem_free(third);
    mem_free(fourth);
}

/* SHOAL_TEST_ROUNDS sets how many conversations each template gets. */
static void check_templates(const char *pattern, size_t count_min)
{
    const char *given = getenv("SHOAL_TEST_ROUNDS");
    const size_t rounds = given != NULL ? strtoul(given, NULL, 10) : 100;
    glob_t found;
    assert_int_equal(glob(pattern, GLOB_BRACE, NULL, &found), 0);
    assert_true(found.gl_pathc >= count_min);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        struct conversation_fit fit;
        struct template *template = open_template(found.gl_pathv[i], &fit);
        struct rng rng;
        rng_init(&rng, i + 1);
        for (size_t round = 0; round < rounds; round++)
            check_chat(found.gl_pathv[i], &fit, &rng);
        check_prefix(found.gl_pathv[i], &fit);
        template_free(template);
    }
    globfree(&found);
}

static void our_templates_show_every_text(void **state)
{
    (void)state;
    check_templates("tests/unit/text/{call,strict}_templates/*.jinja", 19);
}

static void check_shared_templates(const char *name, size_t count_min)
{
    char folder[SHARED_DATA_PATH_MAX], pattern[SHARED_DATA_PATH_MAX + 16];
    if (!shared_data_find("unit.text.conversation", name, folder))
        skip();
    (void)format_into(pattern, sizeof(pattern), "%s/*.jinja", folder);
    check_templates(pattern, count_min);
}

static void the_publishers_templates_show_every_text(void **state)
{
    (void)state;
    check_shared_templates("chat-templates/templates", 21);
}

static void the_publishers_newer_templates_show_every_text(void **state)
{
    (void)state;
    check_shared_templates("chat-templates/newer", 7);
}

/* ---- what the adaptations make */

static void expect(const char *name, const char *chat, const char *wanted)
{
    char path[128];
    (void)format_into(path, sizeof(path), "tests/unit/text/strict_templates/%s.jinja", name);
    struct conversation_fit fit;
    struct template *template = open_template(path, &fit);
    struct json *root = parsed(chat);
    struct template_result result;
    struct error error = {0};
    const struct template_context context = {.root = root, .fit_content = true};
    const enum status status = conversation_render(&fit, &context, &result, &error);
    assert_string_equal(status == STATUS_OK ? buf_text(&result.text) : error.text, wanted);
    template_result_free(&result);
    json_free(root);
    template_free(template);
}

#define SAYS(role, text) "{\"role\":\"" role "\",\"content\":\"" text "\"}"
#define CALL(id, arguments)                                                                                            \
    "{\"id\":\"" id "\",\"type\":\"function\",\"function\":{\"name\":\"f\",\"arguments\":" arguments "}}"
#define CALLS(text, calls) "{\"role\":\"assistant\",\"content\":" text ",\"tool_calls\":[" calls "]}"
#define RESULT(id, text)   "{\"role\":\"tool\",\"tool_call_id\":\"" id "\",\"content\":\"" text "\"}"
#define CHAT(messages)     "{\"messages\":[" messages "]}"
#define Q                  SAYS("user", "q")

static void system_texts_are_joined_or_become_the_users(void **state)
{
    (void)state;
    expect("alternating", CHAT(SAYS("system", "a") "," SAYS("system", "b") "," Q), "system(a\n\nb)user(q)");
    expect("alternating", CHAT(SAYS("system", "a") "," Q "," SAYS("system", "b")), "system(a)user(q\n\nb)");
    expect("forgetful", CHAT(SAYS("system", "a") "," SAYS("system", "b") "," Q), "system(a\n\nb)user(q)");
    expect("forgetful", CHAT(Q "," SAYS("assistant", "a") "," SAYS("system", "b")), "user(q)assistant(a)user(b)");
    expect("no-system", CHAT(SAYS("system", "a") "," Q), "user(a\n\nq)");
}

static void missing_turns_are_put_in(void **state)
{
    (void)state;
    expect("alternating", CHAT(SAYS("user", "a") "," Q), "user(a\n\nq)");
    expect("forgetful", CHAT(SAYS("user", "a") "," Q), "user(a)user(q)"); /* it takes them as they are */
    expect("alternating", CHAT(SAYS("assistant", "Hi") "," Q), "user(Hello.)assistant(Hi)user(q)");
    expect("alternating", CHAT(Q "," CALLS("null", CALL("abcdefghi", "{}")) "," RESULT("abcdefghi", "r") "," Q),
           "user(q)call(abcdefghi f {})result(abcdefghi r)assistant(OK.)user(q)");
    expect("alternating", CHAT(Q "," CALLS("\"t\"", CALL("abcdefghi", "{}")) "," RESULT("abcdefghi", "r")),
           "user(q)assistant(t)user(Continue.)call(abcdefghi f {})result(abcdefghi r)");
}

static void calls_keep_their_results(void **state)
{
    (void)state;
    expect("alternating", CHAT(Q "," CALLS("null", CALL("call_7f3a9c1e", "{}")) "," RESULT("call_7f3a9c1e", "r")),
           "user(q)call(1HukWNtdV f {})result(1HukWNtdV r)");
    expect("forgetful", CHAT(Q "," CALLS("null", CALL("x", "\"{\\\"cut\"")) "," RESULT("x", "r")),
           "user(q)call(f arguments={\"cut)result(f r)");
    expect("forgetful", CHAT(Q "," CALLS("null", CALL("x", "{}")) "," SAYS("assistant", "t") "," RESULT("x", "r")),
           "user(q)assistant(t)call(f )result(f r)");
    expect("forgetful",
           CHAT(Q "," CALLS("null", CALL("x", "{\"n\":1}") "," CALL("y", "{\"n\":2}")) "," RESULT(
               "y", "two") "," RESULT("x", "one")),
           "user(q)call(f n=1)result(f one)call(f n=2)result(f two)");
    expect("forgetful", CHAT(Q "," RESULT("x", "r")), "user(q\n\n<tool_response>\nr\n</tool_response>)");
    expect("forgetful", "{\"tools\":[{\"type\":\"function\",\"function\":{\"name\":\"f\"}}],\"messages\":[" Q "]}",
           "tool(f: {})user(q)");
}

static void what_no_probe_foresaw_renders_too(void **state)
{
    (void)state;
    expect("picky", CHAT(Q "," SAYS("assistant", "<mark>") "," Q), "user(q\n\nYou said: <mark>\n\nq)");
    expect("picky", "{\"reasoning_effort\":\"high\",\"messages\":[" Q "]}", "effort(high)user(q)");
    expect("picky", "{\"reasoning_effort\":\"minimal\",\"messages\":[" Q "]}", "user(q)");
    expect("picky", "{\"mode\":\"odd\",\"messages\":[" Q "]}", "no such mode");
}

static void an_effort_becomes_the_nearest_level(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        {"refusing_effort", "\"minimal\"", "low"}, {"refusing_effort", "\"high\"", "xhigh"},
        {"refusing_effort", "\"max\"", "xhigh"},   {"refusing_effort", "\"high\",\"enable_thinking\":false", "none"},
        {"default_effort", "\"none\"", "low"},     {"default_effort", "\"minimal\"", "low"},
        {"default_effort", "\"medium\"", "high"},  {"default_effort", "\"xhigh\"", "Max"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char chat[256], wanted[32];
        (void)format_into(chat, sizeof(chat), "{\"reasoning_effort\":%s,\"messages\":[" Q "]}", cases[i][1]);
        (void)format_into(wanted, sizeof(wanted), "%s:user(q)", cases[i][2]);
        expect(cases[i][0], chat, wanted);
    }
}

#define THINKS(thoughts, text)                                                                                         \
    "{\"role\":\"assistant\",\"reasoning_content\":\"" thoughts "\",\"content\":\"" text "\"}"

static void earlier_thoughts_have_both_of_their_names(void **state)
{
    (void)state;
    expect("reasoning", CHAT(Q "," THINKS("x", "a") "," Q), "user(q)assistant([x]a)user(q)");
    expect("reasoning", CHAT(Q "," THINKS("x", "a") "," THINKS("y", "b") "," Q),
           "user(q)assistant([x\n\ny]a\n\nb)user(q)");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_effort_becomes_the_nearest_level),
        cmocka_unit_test(our_templates_show_every_text),
        cmocka_unit_test(the_publishers_templates_show_every_text),
        cmocka_unit_test(the_publishers_newer_templates_show_every_text),
        cmocka_unit_test(system_texts_are_joined_or_become_the_users),
        cmocka_unit_test(missing_turns_are_put_in),
        cmocka_unit_test(calls_keep_their_results),
        cmocka_unit_test(what_no_probe_foresaw_renders_too),
        cmocka_unit_test(earlier_thoughts_have_both_of_their_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
