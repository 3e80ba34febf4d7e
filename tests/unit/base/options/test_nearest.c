/* Promises of the search for the word that was meant: slips of the finger are seen through, other words are not taken
 * for each other. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/check.h"
#include "base/options/nearest.h"

static const char *meant(const char *typed)
{
    static const char *const words[] = {"up", "down", "status", "models", "chat", "run", "tokenize", "detokenize"};
    struct nearest nearest = nearest_begin(typed, strlen(typed));
    for (size_t i = 0; i < COUNT_OF(words); i++)
        nearest_offer(&nearest, words[i]);
    return nearest.word;
}

static void slips_are_seen_through(void **state)
{
    (void)state;
    static const char *const cases[][2] = {{"stauts", "status"},
                                           {"sttus", "status"},
                                           {"satuts", "status"},
                                           {"pu", "up"},
                                           {"uup", "up"},
                                           {"donw", "down"},
                                           {"model", "models"},
                                           {"tok", "tokenize"},
                                           {"detokenise", "detokenize"},
                                           {"rnu", "run"},
                                           {"tokenizer", "tokenize"},
                                           {"caht", "chat"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_non_null(meant(cases[i][0]));
        assert_string_equal(meant(cases[i][0]), cases[i][1]);
    }
}

static void other_words_are_not_guessed_at(void **state)
{
    (void)state;
    static const char *const cases[] = {"", "x", "foo", "top", "kubectl", "restart", "s"};
    for (size_t i = 0; i < COUNT_OF(cases); i++)
        assert_null(meant(cases[i]));
    char word[200];
    memset(word, 'a', sizeof(word) - 1);
    word[sizeof(word) - 1] = '\0';
    assert_null(meant(word));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(slips_are_seen_through),
        cmocka_unit_test(other_words_are_not_guessed_at),
    };
    return cmocka_run_group_tests_name("base.nearest", tests, NULL, NULL);
}
