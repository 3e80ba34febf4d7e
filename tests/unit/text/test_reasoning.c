/* Promises: a thinking section is told apart from the answer, every byte but tags and the newlines around them comes
 * out once, and the way a stream is cut changes nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "text/chat/reasoning.h"

static void split(enum reasoning_format format, bool open, struct bytes text, size_t step, struct buf *thoughts,
                  struct buf *content)
{
    struct reasoning reasoning;
    buf_clear(thoughts);
    buf_clear(content);
    reasoning_init(&reasoning, format, open);
    for (size_t at = 0; at < text.length; at += step)
        reasoning_push(&reasoning, bytes_of(text.data + at, MIN_OF(step, text.length - at)), thoughts, content);
    reasoning_finish(&reasoning, thoughts, content);
    reasoning_free(&reasoning);
}

#define ANALYSIS "<|channel|>analysis<|message|>"
#define NEXT     "<|end|><|start|>assistant"
#define CALL     "<|channel|>commentary to=functions.f <|constrain|>json<|message|>"

static void sections(void **state)
{
    (void)state;
    static const struct {
        enum reasoning_format format;
        bool open;
        const char *text, *thoughts, *content;
    } examples[] = {
        {REASONING_THINK, false, "Hello", "", "Hello"},
        {REASONING_THINK, false, "", "", ""},
        {REASONING_THINK, false, "<think>\nhm\n\nso\n</think>\n\nYes.\n", "hm\n\nso", "Yes.\n"},
        {REASONING_THINK, false, " \n<think>a</think>b", "a", "b"},
        {REASONING_THINK, false, "<think></think>b", "", "b"},
        {REASONING_THINK, false, "<think>\n\n</think>\n\n", "", ""},
        {REASONING_THINK, true, "hm\n</think>\nYes", "hm", "Yes"},
        {REASONING_THINK, true, "\nhm </thi </</think>Yes", "hm </thi </", "Yes"},
        {REASONING_THINK, true, "\n</think>Yes", "", "Yes"},
        {REASONING_THINK, true, "cut short\n\n", "cut short\n\n", ""},
        {REASONING_THINK, true, "cut short\n</thin", "cut short\n</thin", ""},
        {REASONING_THINK, false, "\n <thin", "", "\n <thin"},
        {REASONING_THINK, false, " <thing>", "", " <thing>"},
        {REASONING_THINK, false, "a <think>b</think>", "", "a <think>b</think>"},
        {REASONING_THINK, false, "<think>a</think>b</think><think>c", "a", "b</think><think>c"},
        {REASONING_MISTRAL, false, "[THINK]a[/THINK]b", "a", "b"},
        {REASONING_SEED, false, "<seed:think>a</seed:think>b", "a", "b"},
        {REASONING_MINIMAX, true, "a\n</mm:think>\n\nb", "a", "b"},
        {REASONING_GEMMA4, false, "a<<|channel>thought\nb\n<channel|>c<|ch", "b", "a<c<|ch"},
        {REASONING_GEMMA4, false, "a<|\"|><|channel>thought<|\"|><|channel>thought\nb", "b",
         "a<|\"|><|channel>thought<|\"|>"},
        {REASONING_GEMMA4, false, "<|channel>thought\na\n<channel|><|tool_call>", "a", "<|tool_call>"},
        {REASONING_HARMONY, false, ANALYSIS "a <|b\n" NEXT "<|channel|>final<|message|>c<<|return|>", "a <|b\n", "c<"},
        {REASONING_HARMONY, false, "<|channel|>commentary<|message|>a" NEXT ANALYSIS "b", "b", "a"},
        {REASONING_HARMONY, false, "<|channel|>final <|constrain|>json<|message|>{}", "", "{}"},
        {REASONING_MUSE, false, " to=self<|message|>Hm.<|eom|><|start|>assistant to=user<|message|>Done.", "Hm.",
         "Done."},
        {REASONING_INKLING, false,
         "<|content_thinking|>Hm.<|end_message|><|message_model|><|content_text|>Done.<|end_message|>", "Hm.", "Done."},
        {REASONING_MUSE, false, " to=f<|message|></atem:invoke><|eom|><|start|>assistant to=self<|message|>Hm.", "Hm.",
         "</atem:invoke>"},
        {REASONING_INKLING, false, "No header", "", "No header"},
        /* Calls, in the ways that models write them. */
        {REASONING_HARMONY, false, ANALYSIS "a" NEXT CALL "{\"\\\"<|end|>\"}<|call|>", "a", CALL "{\"\\\"<|end|>\"}"},
        {REASONING_HARMONY, false, " to=functions.f<|channel|>commentary json<|message|>{}", "", CALL "{}"},
        {REASONING_HARMONY, false, "<|channel|>analysis to=functions.f code<|message|>{}", "", CALL "{}"},
        /* Broken, or cut short. */
        {REASONING_HARMONY, false, "to be <|", "", "to be <|"},
        {REASONING_HARMONY, false, "<|channel|>finalHello", "", "Hello"},
        {REASONING_HARMONY, false, ANALYSIS "a<|channel|>final<|message|>b", "a", "b"},
        {REASONING_HARMONY, false, ANALYSIS "a" NEXT "<|channel|>fin", "a", ""},
        {REASONING_HARMONY, false, ANALYSIS "a<|en", "a<|en", ""},
        {REASONING_NONE, false, "<think>a</think>b", "", "<think>a</think>b"},
    };
    struct buf thoughts, content;
    buf_init(&thoughts, 1 << 20);
    buf_init(&content, 1 << 20);
    for (size_t i = 0; i < COUNT_OF(examples); i++) {
        for (size_t step = 1; step <= strlen(examples[i].text) + 1; step++) {
            split(examples[i].format, examples[i].open, bytes_of_text(examples[i].text), step, &thoughts, &content);
            assert_string_equal(buf_text(&thoughts), examples[i].thoughts);
            assert_string_equal(buf_text(&content), examples[i].content);
        }
    }
    buf_free(&thoughts);
    buf_free(&content);
}

static void prompts_and_templates(void **state)
{
    (void)state;
    assert_true(reasoning_is_open(REASONING_THINK, BYTES_LITERAL("<|im_start|>assistant\n<think>\n")));
    assert_false(reasoning_is_open(REASONING_THINK, BYTES_LITERAL("<think>\n\n</think>\n\n")));
    assert_false(reasoning_is_open(REASONING_THINK, BYTES_LITERAL("think>")));
    assert_false(reasoning_is_open(REASONING_NONE, BYTES_LITERAL("<think>")));
    assert_int_equal(reasoning_format_of(BYTES_LITERAL("x.split('</think>')")), REASONING_THINK);
    assert_int_equal(reasoning_format_of(BYTES_LITERAL("[THINK]x[/THINK]")), REASONING_MISTRAL);
    assert_int_equal(reasoning_format_of(BYTES_LITERAL("x")), REASONING_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sections),
        cmocka_unit_test(prompts_and_templates),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
