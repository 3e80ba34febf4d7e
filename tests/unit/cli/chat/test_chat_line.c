/* Promises of the chat's prompt: commands are told from messages, slips get a hint, three quotes hold several lines, and a
 * paste arrives as the lines that it had. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/check.h"
#include "cli/chat/chat_line.h"

static void assert_reads(const char *line, enum chat_command command, const char *text)
{
    const struct chat_line read = chat_line_read(bytes_of_text(line));
    assert_int_equal(read.command, command);
    assert_int_equal(read.text.length, strlen(text));
    assert_memory_equal(read.text.data, text, read.text.length);
}

static void test_commands_are_told_from_messages(void **state)
{
    (void)state;
    assert_reads("/reset", CHAT_RESET, "");
    assert_reads("/RESET  ", CHAT_RESET, "");
    assert_reads("/system Be brief.\nAlways.", CHAT_SYSTEM, "Be brief.\nAlways.");
    assert_reads("/save  my file.txt ", CHAT_SAVE, "my file.txt");
    assert_reads("/exit", CHAT_QUIT, "");
    assert_reads("Hello /reset", CHAT_MESSAGE, "Hello /reset");
    assert_reads("/etc/passwd, what is it?", CHAT_MESSAGE, "/etc/passwd, what is it?");
    assert_reads("// a comment", CHAT_MESSAGE, "// a comment");
    assert_reads("/", CHAT_MESSAGE, "/");
    assert_reads("/1", CHAT_MESSAGE, "/1");
    assert_reads(" /reset", CHAT_MESSAGE, "/reset"); /* a blank before it makes anything a message */
    assert_reads("", CHAT_NOTHING, "");
    assert_reads(" \n\t", CHAT_NOTHING, "");
}

static void test_a_slip_gets_a_hint(void **state)
{
    (void)state;
    assert_reads("/rest now", CHAT_UNKNOWN, "rest");
    assert_string_equal(chat_line_read(BYTES_LITERAL("/rest now")).nearest, "reset");
    assert_string_equal(chat_line_read(BYTES_LITERAL("/sys")).nearest, "system");
    assert_null(chat_line_read(BYTES_LITERAL("/zebra")).nearest);
}

static void test_tab_ends_a_command(void **state)
{
    (void)state;
    assert_string_equal(chat_line_complete(BYTES_LITERAL("/r")), "eset");
    assert_string_equal(chat_line_complete(BYTES_LITERAL("/reset")), "");
    assert_null(chat_line_complete(BYTES_LITERAL("/s"))); /* system, save */
    assert_null(chat_line_complete(BYTES_LITERAL("/system x")));
    assert_null(chat_line_complete(BYTES_LITERAL("r")));
    assert_null(chat_line_complete(BYTES_LITERAL("")));
}

static void test_three_quotes_hold_several_lines(void **state)
{
    (void)state;
    assert_true(chat_line_is_open(BYTES_LITERAL("\"\"\"one\ntwo")));
    assert_false(chat_line_is_open(BYTES_LITERAL("\"\"\"one\ntwo\"\"\"")));
    assert_false(chat_line_is_open(BYTES_LITERAL("say \"\"\"")));
    assert_false(chat_line_is_open(BYTES_LITERAL("")));
    assert_reads("\"\"\"\none\n\n/reset\n\"\"\"", CHAT_MESSAGE, "one\n\n/reset");
    assert_reads("\"\"\"\"\"\"", CHAT_NOTHING, "");
    /* A pasted program may begin so: nothing of it is lost. */
    assert_reads("\"\"\"Adds.\"\"\"\nx = 1", CHAT_MESSAGE, "\"\"\"Adds.\"\"\"\nx = 1");
}

static void test_a_paste_is_clean_lines(void **state)
{
    (void)state;
    struct buf text;
    buf_init(&text, 100);
    buf_append_bytes(&text, BYTES_LITERAL("a\r\n\tb\rc\0\x1b[2J\x7fg\n\r\n"));
    chat_line_clean_paste(&text);
    assert_string_equal(buf_text(&text), "a\n\tb\nc?[2J?g");
    assert_int_equal(text.length, strlen(buf_text(&text)));
    buf_clear(&text);
    chat_line_clean_paste(&text);
    assert_int_equal(text.length, 0);
    buf_free(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_commands_are_told_from_messages),
        cmocka_unit_test(test_a_slip_gets_a_hint),
        cmocka_unit_test(test_tab_ends_a_command),
        cmocka_unit_test(test_three_quotes_hold_several_lines),
        cmocka_unit_test(test_a_paste_is_clean_lines),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
