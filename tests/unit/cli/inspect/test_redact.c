/* What a bug report loses, and what it keeps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/inspect/redact.h"

#define LINE "ts=2027-03-01T09:30:00.000Z level=warn room="

static void test_only_secrets_go(void **state)
{
    (void)state;
    static const struct {
        enum redact_form form;
        const char *text, *kept; /* NULL: all */
    } cases[] = {
        {REDACT_JSON, "[\"vllm: bad \\\"prompt\\\"\", \"b\"]\n", "[\"vllm: (redacted)\", \"b\"]\n"},
        {REDACT_TEXT, "sk-shoal-01 at HTTPS://u:p@h/x?t=1 or tcp://h:1",
         "sk-shoal-(redacted) at HTTPS://(redacted) or tcp://h:1\n"},
        {REDACT_LOG, LINE "budgets event=x to=\"https://h\" reason=\"no h\"\n", LINE "budgets event=x to=(redacted)\n"},
        {REDACT_LOG, "INFO a prompt\nmore\n", "(another program's output is left out)\n"},
        {REDACT_LOG, LINE "control event=proposed command=place to=n1\n", NULL},
        {REDACT_LOG, "m/1.s0  a/b.c:12: step: check failed: x > 0\n", NULL},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf out;
        buf_init(&out, 1024);
        redact_text(bytes_of_text(cases[i].text), cases[i].form, &(struct redact_rules){0}, &out);
        assert_string_equal(buf_text(&out), cases[i].kept != NULL ? cases[i].kept : cases[i].text);
        buf_free(&out);
    }
}

static void test_values_are_found_in_any_form(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"sent abcdefghij", "sent (redacted)\n"},
        {"cut at abcdefg", "cut at (redacted)\n"},
        {"tiny, but not destiny or 4096", "(redacted), but not destiny or 4096\n"},
        {"first\nsecond", "(redacted)\n(redacted)\n"},
        {"https://host/unknown", "(redacted)(redacted)\n"},
        {"'s3_secret': 'unknown', 'dtype': 'half'", "'s3_secret': '(redacted)', 'dtype': 'half'\n"},
        {"[12345, \"\\\"12345\\\"\"]", "[12345, \"\\\"(redacted)\\\"\"]\n"},
    };
    static const char *const variables[] = {"A=x=Bearer abcdefghij,y=tiny", "B=4096",
                                            "C={\"dtype\":\"first\\nsecond\"}", "D=https://host", "MY_KEY=12345"};
    struct redact_rules rules = {.keeps_output = true};
    for (size_t i = 0; i < COUNT_OF(variables); i++) {
        secrets_learn_variable(&rules.secrets, variables[i]);
    }
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf out;
        buf_init(&out, 1024);
        redact_text(bytes_of_text(cases[i][0]), cases[i][0][0] == '[' ? REDACT_JSON : REDACT_LOG, &rules, &out);
        assert_string_equal(buf_text(&out), cases[i][1]);
        buf_free(&out);
    }
    secrets_free(&rules.secrets);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_only_secrets_go),
                                       cmocka_unit_test(test_values_are_found_in_any_form)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
