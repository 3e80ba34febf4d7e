/* Promises of the chat's history: what was typed comes back in order, whatever is in it; damage costs a line; the file stays
 * small and its user's own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/chat/chat_history.h"

static void take(void *owner, const char *text)
{
    buf_printf(owner, "<%s>", text);
}

static void assert_loads(const char *path, const char *expected)
{
    struct buf texts;
    buf_init(&texts, 8 << 20);
    chat_history_load(path, take, &texts);
    assert_string_equal(buf_text(&texts), expected);
    buf_free(&texts);
}

static int make_folder(void **state)
{
    char folder[] = "/tmp/shoal-history-XXXXXX";
    if (mkdtemp(folder) == NULL)
        return -1;
    *state = mem_strdup(folder);
    return 0;
}

static int remove_folder(void **state)
{
    struct error error;
    const enum status status = file_remove_tree(*state, &error);
    mem_free(*state);
    return status == STATUS_OK ? 0 : -1;
}

static void test_texts_come_back_in_order(void **state)
{
    char *path = file_join(*state, "new/history");
    struct stat found;
    assert_loads(path, "");
    chat_history_add(path, BYTES_LITERAL("one\n\"two\" \xc3\xb6"));
    chat_history_add(path, BYTES_LITERAL(""));
    chat_history_add(path, BYTES_LITERAL("three"));
    assert_loads(path, "<one\n\"two\" \xc3\xb6><three>");
    assert_int_equal(stat(path, &found), 0);
    assert_int_equal(found.st_mode & 0777, 0600);
    mem_free(path);
}

static void test_damage_costs_a_line(void **state)
{
    struct error error;
    char *path = file_join(*state, "damaged");
    assert_int_equal(file_write_atomic(path, BYTES_LITERAL("\"a\"\n\0{\n[1]\n\n\"b\"\n\"c"), 0600, &error), STATUS_OK);
    assert_loads(path, "<a><b>");
    mem_free(path);
}

static void test_the_file_stays_small(void **state)
{
    char *path = file_join(*state, "large");
    char text[60001] = "";
    struct stat found;
    for (int i = 0; i < 20; i++) {
        memset(text, 'a' + i, sizeof(text) - 1);
        chat_history_add(path, bytes_of_text(text));
    }
    struct buf texts;
    buf_init(&texts, 8 << 20);
    chat_history_load(path, take, &texts);
    assert_int_equal(texts.length, 20 * (sizeof(text) + 1)); /* all of them, once more */
    assert_int_equal(stat(path, &found), 0);
    assert_in_range(found.st_size, 400 << 10, 512 << 10);
    buf_clear(&texts);
    chat_history_load(path, take, &texts);
    assert_int_equal(texts.data[texts.length - 2], 'a' + 19);
    buf_free(&texts);
    mem_free(path);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_texts_come_back_in_order),
        cmocka_unit_test(test_damage_costs_a_line),
        cmocka_unit_test(test_the_file_stays_small),
    };
    return cmocka_run_group_tests(tests, make_folder, remove_folder);
}
