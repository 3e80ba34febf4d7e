/* Data sets as people publish them: each form gives the same chat, the summary says what was left out, and the rest is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/input/dataset.h"

/* A backtick stands for a double quote. */
#define ASKS    "{`role`:`user`,`content`:`Q`}"
#define ANSWERS "{`role`:`assistant`,`content`:`A`}"
#define CHAT    "{`messages`:[" ASKS "," ANSWERS "]}"
#define SHARED  "{`conversations`:[{`from`:`Human`,`value`:`Q`},{`from`:`gpt`,`value`:`A`}]}"

enum { RECORD_BYTES = 256 };

/* Keeps the last item. */
static enum status take(void *owner, const struct dataset_item *item, struct error *error)
{
    (void)error;
    buf_clear(owner);
    for (size_t i = 0; i < json_count(item->messages); i++) {
        buf_printf(owner, "%.1s:", json_text(json_get(json_at(item->messages, i), "role")));
        dataset_content(json_at(item->messages, i), owner);
        buf_append_text(owner, " ");
    }
    buf_append_bytes(owner, item->messages == NULL ? item->text : (struct bytes){0});
    buf_append_bytes(owner, item->completion);
    buf_append_text(owner, "| ");
    return STATUS_OK;
}

/* `expected` is the beginning of "last item | summary", or of "line: error". */
static void assert_read(enum dataset_use use, const char *text, const char *expected)
{
    struct buf file, out;
    struct source source;
    struct error error = {0};
    buf_init(&file, 1 << 20);
    buf_init(&out, 1024);
    for (const char *at = text; *at != '\0'; at++) {
        buf_append_u8(&file, *at == '`' ? '"' : (uint8_t)*at);
    }
    if (source_open(&source, (struct source_config){.bytes = buf_bytes(&file), .record_max = RECORD_BYTES}, &error) !=
            STATUS_OK ||
        dataset_read(&source, &(struct dataset_config){use, true, take, &out}, &out, &error) != STATUS_OK) {
        buf_clear(&out);
        buf_printf(&out, "%zu: %s", source.line, error.text);
    }
    if (!bytes_starts_with(buf_bytes(&out), bytes_of_text(expected))) {
        fail_msg("%.300s: %s", text, buf_text(&out));
    }
    assert_true(source.window.capacity + source.records.text.capacity + source.table.row.capacity < 16 * RECORD_BYTES);
    source_close(&source);
    buf_free(&file);
    buf_free(&out);
}

static void each_form_is_read_or_refused_by_name(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {CHAT, "u:Q a:A | OpenAI messages, 1 chat"},
        {"{`system`:`S`,`messages`:[" ASKS "]}", "s:S u:Q | "},
        {"[" SHARED ",\n{`conversations`:[]}]", "u:Q a:A | ShareGPT, 1 chat, 1 skipped (line 2: the chat is empty)"},
        {"{`instruction`:`Q`,`input`:`I`,`output`:`A`,`history`:[[`q`,`a`]]}", "u:q a:a u:Q\n\nI a:A | Alpaca"},
        {"{`instruction`:`Q`,`output`:`A`,`prompt`:`# Q A`}", "u:Q a:A | Alpaca, 1 chat; ignored fields: \"prompt\""},
        {"{`prompt`:[" ASKS "],`completion`:[" ANSWERS "]}", "u:Q a:A | TRL"},
        {"{`prompt`:`Q`,`chosen`:[" ASKS "," ANSWERS "]}", "u:Q a:A | TRL"},
        {"{`prompt`:`<|user|>Q`,`chosen`:`A`}", "<|user|>QA| TRL, 1 text"},
        {"{`data`: [\n" CHAT ",\n" SHARED "\n]}", "u:Q a:A | mixed formats, 2 chats"},
        {"# May\n" CHAT, "u:Q a:A | OpenAI messages, 1 chat; ignored 1 title or comment (line 1)"},
        {"Instruction;Output;By\nQ;A;me\n", "u:Q a:A | Alpaca in a table, 1 chat; ignored columns: \"By\""},
        {",messages\n0,`[{'role': 'user', 'content': 'Q', 'name': None}]`\n", "u:Q | OpenAI messages in a table"},
        {"version https://git-lfs.github.com/spec/v1\n", "0: it is a Git LFS pointer"},
        {"[" CHAT ",\n", "2: the array has no closing ]"},
        {"{`train`:[" CHAT "],`test`:[" CHAT "]}", "1: the object has several lists"},
        {"{`question`:`Q`}", "1: expected an object with"},
        {"{`conversations`:[{`from`:`king`,`value`:`Q`}]}", "1: turn 1 needs"},
        {"a\nM\xfcller", "2: column 2: byte 0xfc is not UTF-8"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_read(DATASET_TEXTS, cases[i][0], cases[i][1]);
        assert_read(DATASET_PROMPTS, cases[i][0], cases[i][1]);
    }
    assert_read(DATASET_PROMPTS, "{`instruction`:`Q`,`text`:`QA`}", "u:Q | Alpaca");
    assert_read(DATASET_TEXTS, "{`instruction`:`Q`,`text`:`QA`}", "QA| documents");
    assert_read(DATASET_PROMPTS, "[\n`P`,\n`Q`\n]", "u:Q | prompts, 2 chats");
}

static void prose_stays_prose(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "Text, however, is\nprose", "Text\nunder a heading",        "[1] A note", "{{Infobox}}",
        "# Title\nWords",           "Write a prompt\nprompt,text\n"};
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        assert_read(DATASET_TEXTS, texts[i], texts[i]);
    }
}

static void a_long_file_passes_through_a_small_window(void **state)
{
    (void)state;
    static const char *const cases[][4] = {
        {"[", SHARED ",", SHARED "]", "u:Q a:A | ShareGPT, 3,012 chats"},
        {"prompt,completion\r\n", "`a\r\nb`,c\r\n", "Q,A", "u:Q a:A | TRL in a table, 3,012 chats"},
        {"", "a b\r\n", "\xff", "3012: column 1"},
        {"", "x", "", "1: a line may have at most"},
        {"{`text`:`", "x", "`}", "1: a JSON value may have at most"},
        {"prompt,text\n", "x", "", "2: a row may have at most"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf text;
        buf_init(&text, 1 << 20);
        for (size_t k = 0; k <= 3012; k++) {
            buf_append_text(&text, cases[i][(k > 0) + (k == 3012)]);
        }
        assert_read(DATASET_PROMPTS, buf_text(&text), cases[i][3]);
        buf_free(&text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_form_is_read_or_refused_by_name),
        cmocka_unit_test(prose_stays_prose),
        cmocka_unit_test(a_long_file_passes_through_a_small_window),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
