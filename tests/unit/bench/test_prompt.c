/* Prompts have the length that was asked for, and share what the workload shares and nothing else. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "bench/prompt.h"

enum { WORD_BYTES = 5 };

static struct buf text_of(struct workload_part first, struct workload_part last, struct prompt_scale scale,
                          uint64_t salt)
{
    const struct workload_part parts[] = {first, last};
    struct buf text;
    buf_init(&text, 1 << 20);
    prompt_write(&text, &(struct workload_request){.parts = parts, .parts_count = 2, .ends_alone = true}, &scale, salt);
    return text;
}

/* Frees both. */
static size_t shared_words(struct buf a, struct buf b)
{
    size_t same = 0;
    while (same < MIN_OF(a.length, b.length) && a.data[same] == b.data[same]) {
        same++;
    }
    buf_free(&a);
    buf_free(&b);
    return same / WORD_BYTES;
}

static void two_probes_give_the_length_in_any_tokenizer(void **state)
{
    (void)state;
    for (uint32_t per_word = 1; per_word <= 5; per_word++) {
        const struct prompt_scale scale = prompt_scale_fit(&(struct prompt_probe){4, 30 + 4 * per_word},
                                                           &(struct prompt_probe){24, 30 + 24 * per_word});
        struct buf text = text_of((struct workload_part){1, 333}, (struct workload_part){2, 667}, scale, 7);
        assert_in_range(30 + text.length / WORD_BYTES * per_word, 998, 1002);
        assert_int_equal(strspn(buf_text(&text), " abcdefghijklmnopqrstuvwxyz"), text.length);
        buf_free(&text);
    }
    assert_true(prompt_scale_fit(&(struct prompt_probe){4, 10}, &(struct prompt_probe){24, 10}).tokens_per_word == 1);
}

/* 30 tokens of a template, and for each word from 1 to 4 by its first letter. */
static struct prompt_probe probe_of(uint32_t words)
{
    struct buf text;
    buf_init(&text, 1 << 20);
    struct prompt_probe probe = {words, 30};
    prompt_write_probe(&text, words);
    for (size_t i = 0; i < words; i++) {
        probe.tokens += 1 + text.data[i * WORD_BYTES + 1] % 4U;
    }
    buf_free(&text);
    return probe;
}

static void the_scale_is_exact_where_words_differ_in_their_tokens(void **state)
{
    const struct prompt_probe small = probe_of(4), all = probe_of(PROMPT_WORDS), both = probe_of(PROMPT_WORDS + 4);
    const struct prompt_scale scale = prompt_scale_fit_all(&small, &all, &both);
    (void)state;
    assert_true(scale.template_tokens == 30);
    assert_true(scale.tokens_per_word == (all.tokens - 30.0) / PROMPT_WORDS);
}

static void only_the_same_content_with_the_same_salt_is_shared(void **state)
{
    const struct prompt_scale scale = {1, 10};
    const struct workload_part prefix = {1, 110};
    const struct workload_part own[] = {{2, 50}, {3, 50}};
    (void)state;
    assert_int_equal(shared_words(text_of(prefix, own[0], scale, 7), text_of(prefix, own[1], scale, 7)), 100);
    assert_int_equal(
        shared_words(text_of(prefix, own[0], scale, 7), text_of((struct workload_part){1, 60}, own[1], scale, 7)), 50);
    assert_int_equal(shared_words(text_of(prefix, own[0], scale, 7), text_of(prefix, own[0], scale, 8)), 0);
}

static void a_prompt_shorter_than_the_template_still_has_words_of_its_own(void **state)
{
    struct buf text =
        text_of((struct workload_part){1, 2}, (struct workload_part){2, 1}, (struct prompt_scale){1, 30}, 7);
    (void)state;
    assert_int_equal(text.length, 4 * WORD_BYTES);
    buf_free(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_probes_give_the_length_in_any_tokenizer),
        cmocka_unit_test(the_scale_is_exact_where_words_differ_in_their_tokens),
        cmocka_unit_test(only_the_same_content_with_the_same_salt_is_shared),
        cmocka_unit_test(a_prompt_shorter_than_the_template_still_has_words_of_its_own),
    };
    return cmocka_run_group_tests_name("bench.prompt", tests, NULL, NULL);
}
