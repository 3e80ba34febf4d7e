/* Promises of the search for loops: what goes round and round is found early and cut to one copy; what people ask for,
 * long lists, tables and counting among it, is not a loop. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "text/chat/repetition.h"

/* Writes as a model does, a few bytes at a time; returns after how many bytes the loop was seen, 0: never. */
static size_t seen_after(struct bytes text, size_t *keep)
{
    for (size_t length = 0; length < text.length;) {
        length = MIN_OF(length + 5, text.length);
        *keep = repetition_keep(bytes_of(text.data, length));
        if (*keep < length)
            return length;
    }
    return 0;
}

static void assert_loop(const char *before, const char *piece, size_t bytes_max)
{
    struct buf text;
    size_t keep = 0;
    buf_init(&text, 1 << 20);
    buf_append_text(&text, before);
    while (text.length < 10000)
        buf_append_text(&text, piece);
    const size_t seen = seen_after(buf_bytes(&text), &keep);
    assert_in_range(seen, 1, strlen(before) + bytes_max);
    assert_int_equal(keep, strlen(before) + strlen(piece));
    buf_free(&text);
}

static void test_a_loop_is_cut_to_one_copy(void **state)
{
    (void)state;
    assert_loop("The answer:", "la femme au roi, ", 620);
    assert_loop("", "Exercise makes you strong. It also makes you happy, which is why people like it so much.\n", 620);
    char paragraph[901] = "";
    for (size_t i = 0; i < 900; i++)
        paragraph[i] = (char)('a' + (i * i + i / 26) % 26);
    assert_loop("Well:\n", paragraph, 3700);
}

static void assert_no_loop(const char *format, int count)
{
    struct buf text;
    size_t keep = 0;
    buf_init(&text, 1 << 20);
    for (int i = 1; i <= count; i++)
        buf_printf(&text, format, i, i * 7919 % 1000);
    assert_int_equal(seen_after(buf_bytes(&text), &keep), 0);
    buf_free(&text);
}

static void test_lists_and_tables_are_no_loops(void **state)
{
    (void)state;
    assert_no_loop("%d\n", 1000);
    assert_no_loop("%d, ", 1000);
    assert_no_loop("INSERT INTO fish VALUES (%d, %d);\n", 100);
    assert_no_loop("| %d | %d |\n", 100);
    assert_no_loop("I must not talk in class.\n", 20);
}

static void test_a_list_that_only_counts_on_is_one(void **state)
{
    (void)state;
    struct buf text;
    size_t keep = 0;
    buf_init(&text, 1 << 20);
    for (int i = 1; i <= 100; i++)
        buf_printf(&text, "%d. Eat a balanced diet.\n", i);
    assert_in_range(seen_after(buf_bytes(&text), &keep), 600, 900);
    assert_int_equal(keep, strlen("1. Eat a balanced diet.\n") + 1);
    buf_free(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_loop_is_cut_to_one_copy),
        cmocka_unit_test(test_lists_and_tables_are_no_loops),
        cmocka_unit_test(test_a_list_that_only_counts_on_is_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
