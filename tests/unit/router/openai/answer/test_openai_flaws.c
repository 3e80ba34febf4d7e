/* What is found wrong with an answer is the same whether it is streamed or whole. */
#include <string.h>

#include "base/check.h"
#include "router/openai/answer/openai_flaws.h"
#include "sched/release/sequential_test.h"
#include "tests/unit/router/support.h"

#define BIT(name)             (1U << SIGNAL_##name)
#define CALL(name, arguments) "<tool_call>\n{\"name\": \"" name "\", \"arguments\": " arguments "}\n</tool_call>"

static unsigned flaws_in(const struct openai_request *asked, const char *text, const char *finish, size_t step)
{
    const struct bytes name = BYTES_LITERAL("f");
    struct parts_options options = {.reasoning = REASONING_THINK};
    if (asked->tools.choice != OPENAI_CHOOSE_NONE) {
        options.toolcall = (struct toolcall_options){.format = TOOLCALL_HERMES, .names = &name, .names_count = 1};
    }
    struct parts parts;
    struct flaws flaws = {0};
    parts_init(&parts, &options);
    for (size_t at = 0, length = strlen(text); at < length; at += step) {
        parts_push(&parts, bytes_of(text + at, MIN_OF(step, length - at)));
        flaws_read(&flaws, asked, &parts);
        parts_clear(&parts);
    }
    parts_finish(&parts, finish != NULL && strcmp(finish, "length") == 0);
    flaws_read(&flaws, asked, &parts);
    flaws_finish(&flaws, asked, &parts, finish);
    parts_free(&parts);
    flaws_free(&flaws);
    return flaws.found;
}

static void assert_flaws(const struct openai_request *asked, const char *text, const char *finish, unsigned expected)
{
    const unsigned streamed = flaws_in(asked, text, finish, 3), whole = flaws_in(asked, text, finish, 1 << 20);
    if (streamed != expected || whole != expected) {
        fail_msg("%#x streamed and %#x whole, not %#x: %.80s", streamed, whole, expected, text);
    }
}

static void each_flaw_is_found(void **state)
{
    (void)state;
    static const struct openai_request plain = {0}, json = {.format.kind = PROTO_GRAMMAR_JSON_OBJECT},
                                       tools = {.tools.choice = OPENAI_CHOOSE_AUTO},
                                       required = {.tools.choice = OPENAI_CHOOSE_REQUIRED},
                                       endless = {.sampling.ignore_eos = true};
    assert_flaws(&plain, "Paris.", "stop", 0);
    assert_flaws(&plain, "Par", "length", BIT(LENGTH));
    assert_flaws(&endless, "Par", "length", 0);
    assert_flaws(&plain, "", "stop", BIT(EMPTY));
    assert_flaws(&plain, "<think>Hm.</think>\n ", "stop", BIT(EMPTY));
    assert_flaws(&plain, "<think>Hm", "length", BIT(LENGTH));
    assert_flaws(&json, "<think>Hm.</think>{\"a\": [1]}", "stop", 0);
    assert_flaws(&json, "{\"a\": [1}", "stop", BIT(INVALID_JSON));
    assert_flaws(&json, "{\"a\": [", "length", BIT(INVALID_JSON) | BIT(LENGTH));
    assert_flaws(&json, "{\"a\": [", NULL, 0);
    assert_flaws(&tools, CALL("f", "{\"a\": 1}") "\n" CALL("f", "{}"), "tool_calls", 0);
    assert_flaws(&tools, CALL("g", "{}"), "tool_calls", BIT(INVALID_CALL));
    assert_flaws(&tools, CALL("f", "{a: 1}") "\n" CALL("f", "{}"), "tool_calls", BIT(INVALID_CALL));
    assert_flaws(&tools, "<tool_call>f(1)</tool_call>", "stop", BIT(INVALID_CALL));
    assert_flaws(&tools, "No need.", "stop", 0);
    assert_flaws(&required, "No need.", "stop", BIT(INVALID_CALL));
}

static void long_answers_are_judged_by_their_end(void **state)
{
    (void)state;
    static const struct openai_request plain = {0}, json = {.format.kind = PROTO_GRAMMAR_JSON_OBJECT};
    struct buf text;
    buf_init(&text, 1 << 20);
    buf_append_text(&text, "[0");
    for (unsigned i = 1; text.length < (size_t)2 * FLAWS_BYTES_MAX; i++) {
        buf_printf(&text, ", %u", i);
    }
    buf_append_text(&text, "]");
    assert_flaws(&json, buf_text(&text), "stop", 0);
    for (unsigned i = 0; i < 60; i++) {
        buf_append_text(&text, "And so it goes on. ");
    }
    assert_flaws(&plain, buf_text(&text), "length", BIT(LOOP) | BIT(LENGTH));
    assert_flaws(&plain, buf_text(&text), NULL, BIT(LOOP));
    buf_free(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_flaw_is_found),
        cmocka_unit_test(long_answers_are_judged_by_their_end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
