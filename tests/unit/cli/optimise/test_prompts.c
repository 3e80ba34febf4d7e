/* The prompts of `shoal distill`: the forms that a file may have, what is left out, and what is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/optimise/prompts.h"

#define HELLO "{\"role\":\"user\",\"content\":\"Hello\"}"
#define CHAT  "{\"messages\":[" HELLO "]}"

static enum status read_bytes(struct prompts *prompts, const char *name, struct bytes file, struct error *error)
{
    struct source source;
    struct buf summary;
    buf_init(&summary, 1024);
    CHECK(source_open(&source, (struct source_config){.bytes = file}, error) == STATUS_OK);
    source.name = name;
    const enum status status = prompts_read(prompts, &source, &summary, error);
    source_close(&source);
    buf_free(&summary);
    return status;
}

static void each_form_becomes_a_chat_or_a_text(void **state)
{
    (void)state;
    static const struct {
        const char *name, *file, *line;
        bool lacks_template;
    } cases[] = {
        {"a.jsonl", CHAT, CHAT, false},
        {"a.jsonl", "{\"prompt\": \"Hello\", \"contains\": \"x\", \"user\": \"Ada\"}", CHAT, false},
        {"a.jsonl", "{\"custom_id\": \"1\", \"body\": " CHAT "}", CHAT, false},
        {"a.jsonl", "{\"messages\":[" HELLO ",{\"role\":\"assistant\",\"content\":\"Hi\"}]}", CHAT, false},
        {"a.json", "[\n" CHAT "\n]", CHAT, false},
        {"a.txt", "\xef\xbb\xbf\r\nHello\r\n", CHAT, false},
        {"a.jsonl", "{\"system\": \"S\", \"prompt\": \"Hello\", \"tools\": []}",
         "{\"messages\":[{\"role\":\"system\",\"content\":\"S\"}," HELLO "],\"tools\":[]}", false},
        {"a.jsonl", "{\"text\": \"Hello\"}", "{\"text\":\"Hello\"}", false},
        {"a.jsonl", "{\"prompt\": \"Hello\"}", "{\"text\":\"Hello\"}", true},
        /* A router is in the middle of its second line. */
        {"a.jsonl", "{\"expires_at\":9,\"text\":\"Hello\"}\n{\"expires_at\":9,\"te", "{\"text\":\"Hello\"}", false},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct prompts prompts = {.has_template = !cases[i].lacks_template};
        assert_int_equal(read_bytes(&prompts, cases[i].name, bytes_of_text(cases[i].file), &(struct error){0}),
                         STATUS_OK);
        assert_int_equal(prompts.count, 1);
        assert_string_equal(prompts.items[0].line, cases[i].line);
        prompts_free(&prompts);
    }
}

static void a_bad_line_is_refused_with_its_place(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {CHAT "\n{\"question\": \"Hello\"}", "a.jsonl: line 2: expected an object with"},
        {CHAT "\n{\"prompt\": [1, 2]}", "a.jsonl: line 2: expected an object with"},
        {CHAT "\n{\"messages\": \"Hello\"}", "a.jsonl: line 2: \"messages\" must be a list"},
        {CHAT "\n{\"prompt\": \"Hello\", \"system\": 1}", "a.jsonl: line 2: \"system\" must be a string"},
        {CHAT "\n{\"text\": \"Hel", "a.jsonl: line 2"},
        {"Hello\n", "a.jsonl: line 1"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct prompts prompts = {.has_template = true};
        struct error error = {0};
        assert_int_equal(read_bytes(&prompts, "a.jsonl", bytes_of_text(cases[i][0]), &error), STATUS_INVALID);
        assert_memory_equal(error.text, cases[i][1], strlen(cases[i][1]));
        prompts_free(&prompts);
    }
}

/* A repeated prompt could be both trained on and held out. */
static void what_is_kept_depends_only_on_the_content(void **state)
{
    (void)state;
    static const char *const files[] = {
        "{\"text\":\"a\"}\n{\"text\":\"b\"}\n{\"text\":\"c\"}\n",
        "{\"expires_at\":101,\"model\":\"m\",\"text\":\"c\"}\n{\"expires_at\":100,\"text\":\"d\"}\n"
        "{\"model\":\"o\",\"text\":\"e\"}\n{\"text\":\"a\"}\n{\"text\": \"b\"}\n{\"text\":\"\\u0061\"}\n"};
    struct prompts prompts[2];
    for (size_t i = 0; i < 2; i++) {
        prompts[i] = (struct prompts){.now_s = 100, .model = "m"};
        assert_int_equal(read_bytes(&prompts[i], "a.jsonl", bytes_of_text(files[i]), &(struct error){0}), STATUS_OK);
        prompts_settle(&prompts[i]);
        assert_int_equal(prompts[i].count, 3);
        assert_true(prompts[i].expired == i && prompts[i].of_other_models == i && prompts[i].repeated == i);
    }
    for (size_t i = 0; i < 3; i++) {
        assert_string_equal(prompts[0].items[i].line, prompts[1].items[i].line);
    }
    prompts_free(&prompts[0]);
    prompts_free(&prompts[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_form_becomes_a_chat_or_a_text),
        cmocka_unit_test(a_bad_line_is_refused_with_its_place),
        cmocka_unit_test(what_is_kept_depends_only_on_the_content),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
