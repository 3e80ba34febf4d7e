/* The promise: an answer that must have calls ends where they repeat themselves, and no call is told twice. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "router/openai/answer/openai_parts.h"

enum { ANSWER_MAX = 1 << 12 };

#define ROME  "<tool_call>\n{\"name\": \"get\", \"arguments\": {\"city\": \"Rome\"}}\n</tool_call>\n"
#define PARIS "<tool_call>\n{\"name\": \"get\", \"arguments\": {\"city\": \"Paris\"}}\n</tool_call>\n"
#define TIME  "<tool_call>\n{\"name\": \"get_time\", \"arguments\": {}}\n</tool_call>\n"

/* Pushes pieces of so many bytes until the answer is done, and writes the parts: a call as "name{…} ". */
static bool hear(const char *text, size_t piece, bool forced, struct buf *out)
{
    const struct parts_options options = {.toolcall = {.format = TOOLCALL_HERMES, .forced = forced}};
    const size_t length = strlen(text);
    struct parts parts;
    parts_init(&parts, &options);
    for (size_t at = 0; at < length && !parts_done(&parts); at += piece)
        parts_push(&parts, bytes_of(text + at, MIN_OF(piece, length - at)));
    parts_finish(&parts, true);
    buf_clear(out);
    for (size_t i = 0; i < parts.count; i++) {
        if (parts.list[i].kind == PART_CALL && i > 0)
            buf_append_u8(out, ' ');
        buf_append_bytes(out, parts_bytes(&parts, &parts.list[i]));
    }
    const bool is_done = parts_done(&parts);
    parts_free(&parts);
    return is_done;
}

static void forced_calls_end_where_they_repeat_themselves(void **state)
{
    (void)state;
    static const struct {
        const char *text, *wanted;
        bool is_done;
    } answers[] = {
        {ROME ROME ROME, "get{\"city\": \"Rome\"}", true},
        {ROME PARIS TIME, "get{\"city\": \"Rome\"} get{\"city\": \"Paris\"} get_time{}", false},
        {TIME PARIS ROME PARIS TIME, "get_time{} get{\"city\": \"Paris\"} get{\"city\": \"Rome\"}", true},
        {TIME TIME, "get_time{}", true},
        {ROME "<tool_call>\n{\"name\": \"get\", \"arguments\": {\"city\": \"Ro", "get{\"city\": \"Rome\"}", false},
    };
    struct buf out;
    buf_init(&out, ANSWER_MAX);
    for (size_t i = 0; i < COUNT_OF(answers); i++) {
        for (size_t piece = 1; piece <= strlen(answers[i].text); piece++) {
            assert_int_equal(hear(answers[i].text, piece, true, &out), answers[i].is_done);
            assert_string_equal(buf_text(&out), answers[i].wanted);
        }
    }
    buf_free(&out);
}

/* A model that may call as it likes has its reasons. */
static void free_calls_may_repeat_themselves(void **state)
{
    (void)state;
    struct buf out;
    buf_init(&out, ANSWER_MAX);
    assert_false(hear(TIME TIME, 5, false, &out));
    assert_string_equal(buf_text(&out), "get_time{} get_time{}");
    buf_free(&out);
}

/* What the parts of a thinking model's answer are: thoughts in brackets, a call as "name{…}". */
static void assert_heard(const char *text, bool is_cut, const char *wanted)
{
    const struct parts_options options = {
        .reasoning = REASONING_THINK,
        .toolcall = {.format = TOOLCALL_HERMES, .names = &BYTES_LITERAL("get"), .names_count = 1}};
    for (size_t piece = 1, length = strlen(text); piece <= length; piece++) {
        struct parts parts;
        struct buf out;
        buf_init(&out, ANSWER_MAX);
        parts_init(&parts, &options);
        for (size_t at = 0; at < length; at += piece)
            parts_push(&parts, bytes_of(text + at, MIN_OF(piece, length - at)));
        parts_finish(&parts, is_cut);
        for (size_t i = 0; i < parts.count; i++) {
            buf_append_text(&out, parts.list[i].kind == PART_REASONING ? "[" : "");
            buf_append_bytes(&out, parts_bytes(&parts, &parts.list[i]));
            buf_append_text(&out, parts.list[i].kind == PART_REASONING ? "]" : "");
        }
        assert_string_equal(buf_text(&out), wanted);
        parts_free(&parts);
        buf_free(&out);
    }
}

static void calls_that_end_unclosed_thoughts_are_calls(void **state)
{
    (void)state;
    assert_heard("<think>\nHm.\n" ROME, false, "[Hm.]get{\"city\": \"Rome\"}");
    assert_heard("<think>" ROME PARIS, false, "get{\"city\": \"Rome\"}get{\"city\": \"Paris\"}");
    assert_heard("<think>" ROME "No:\n" PARIS, false, "[" ROME "No:]get{\"city\": \"Paris\"}");
    /* These remain thoughts: something follows, the section is closed, the answer is cut, there is no such tool. */
    assert_heard("<think>" ROME "Or not.", false, "[" ROME "Or not.]");
    assert_heard("<think>" ROME " </think>Hi", false, "[" ROME " ]Hi");
    assert_heard("<think>" ROME, true, "[" ROME "]");
    assert_heard("<think>" TIME, false, "[" TIME "]");
    assert_heard("<think>a <tool_call> b <tool", false, "[a <tool_call> b <tool]");
}

static void thoughts_inside_a_call_come_after_it(void **state)
{
    (void)state;
    static const char text[] = "<|tool_call>call:f{a:1,<|channel>thought\nhm<channel|>b:2}<tool_call|>";
    static const char *const wanted[] = {"f", "{\"a\":1,\"b\":2}", "hm"};
    struct parts parts;
    parts_init(&parts, &(struct parts_options){.reasoning = REASONING_GEMMA4, .toolcall = {.format = TOOLCALL_GEMMA4}});
    for (size_t at = 0; at < strlen(text); at++)
        parts_push(&parts, bytes_of(text + at, 1));
    assert_int_equal(parts.count, COUNT_OF(wanted));
    for (size_t i = 0; i < COUNT_OF(wanted); i++)
        assert_true(bytes_is(parts_bytes(&parts, &parts.list[i]), wanted[i]));
    parts_free(&parts);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(forced_calls_end_where_they_repeat_themselves),
        cmocka_unit_test(free_calls_may_repeat_themselves),
        cmocka_unit_test(calls_that_end_unclosed_thoughts_are_calls),
        cmocka_unit_test(thoughts_inside_a_call_come_after_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
