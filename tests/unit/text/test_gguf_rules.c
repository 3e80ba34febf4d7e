/* Promise: every rule that tokenizer.ggml.pre may name compiles, and cuts a text as the models' own rules do. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/check.h"
#include "model/vocabulary/pretokenizers.h"
#include "text/tokenizer/regex.h"

/* Matches and what lies between them, one rule after the other, joined by '|'. */
static void cut(const struct pretokenizer *rules, size_t level, struct bytes text, struct buf *out)
{
    struct error error;
    struct regex *regex;
    if (text.length == 0)
        return;
    if (level == COUNT_OF(rules->regexes) || rules->regexes[level] == NULL) {
        if (out->length > 0)
            buf_append_u8(out, '|');
        buf_append_bytes(out, text);
        return;
    }
    assert_int_equal(regex_compile(bytes_of_text(rules->regexes[level]), &regex, &error), STATUS_OK);
    struct regex_scratch *scratch = regex_scratch_new();
    size_t done = 0, begin, end;
    while (done < text.length && regex_find(regex, scratch, text, done, &begin, &end, &error) == STATUS_OK) {
        assert_true(end > begin);
        cut(rules, level + 1, bytes_of(text.data + done, begin - done), out);
        cut(rules, level + 1, bytes_of(text.data + begin, end - begin), out);
        done = end;
    }
    cut(rules, level + 1, bytes_of(text.data + done, text.length - done), out);
    regex_scratch_free(scratch);
    regex_free(regex);
}

static void names_cut_as_they_should(void **state)
{
    (void)state;
    static const char *const rows[][3] = {
        {"gpt-2", "I'm 1234, HelloWorld!\n\n x", "I|'m| 1234|,| HelloWorld|!|\n\n| x"},
        {"starcoder", "a 123b", "a| |1|2|3|b"},
        {"falcon", "a`b 12345", "a|`|b| |123|45"},
        {"llama-bpe", "I'M 12345\n\n x", "I|'M| |123|45|\n\n| x"},
        {"chatglm-bpe", "12345", "123|45"},
        {"qwen2", "12 x.\n", "1|2| x|.\n"},
        {"tekken", "HelloWorld XMLHttp a/b 12", "Hello|World| XMLHttp| a|/b| |1|2"},
        {"pixtral", "HelloWorld 12", "Hello|World| |1|2"},
        {"superbpe", "on the 12345 x1234567, 12 123", "on the |12|345| x|1|234|567|, |12| |123"},
        {"superbpe", "1\u00bd2345\u00bd67", "1\u00bd2|345\u00bd67"},
        {"seed-coder", "12 x.\n\ny", "1|2| x|.|\n\n|y"},
        {"deepseek-llm", "I'm 123, \xc3\x89mile\xe4\xbd\xa0 \n", "I|'|m| |123|,| \xc3\x89|mile|\xe4\xbd\xa0| |\n"},
        {"gpt-4o", "HelloWorld's ABCdef 1234", "Hello|World's| ABCdef| |123|4"},
        {"llama4", "it's", "it's"},
        {"deepseek-coder", "a, b\xe4\xbd\xa0\xe5\xa5\xbd 12\n", "a|,| b|\xe4\xbd\xa0\xe5\xa5\xbd| |1|2|\n"},
        {"deepseek-v3", "x=.abc \xe4\xbd\xa0\xe3\x81\x82z 1234", "x|=.|abc| |\xe4\xbd\xa0\xe3\x81\x82|z| |123|4"},
        {"bloom", "Hi, you (me).", "Hi|,| you| (|me|)."},
        {"viking", "ab12", "ab|1|2"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct buf out;
        const struct pretokenizer *rules = pretokenizer_find(bytes_of_text(rows[i][0]));
        assert_non_null(rules);
        buf_init(&out, 1 << 12);
        cut(rules, 0, bytes_of_text(rows[i][1]), &out);
        buf_append_u8(&out, 0);
        if (strcmp(buf_text(&out), rows[i][2]) != 0)
            fail_msg("%s: \"%s\" instead of \"%s\"", rows[i][0], buf_text(&out), rows[i][2]);
        buf_free(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(names_cut_as_they_should)};
    return cmocka_run_group_tests_name("text.gguf_rules", tests, NULL, NULL);
}
