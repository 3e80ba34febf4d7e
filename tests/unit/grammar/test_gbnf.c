/* What is written as GBNF from any state, read back by our own front end, allows the same bytes as the state does:
 * random walks over schemas and patterns, with a vocabulary of single bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/rng.h"
#include "grammar/grammar.h"
#include "tests/support/seeds.h"

enum { EOS = 256, MARK = 257, IDS = 258, WORDS = (IDS + 31) / 32, STEPS = 40 };

static const struct {
    enum grammar_kind kind;
    const char *source;
} sources[] = {
    {GRAMMAR_JSON_OBJECT, ""},
    {GRAMMAR_JSON_SCHEMA,
     "{\"type\":\"object\",\"properties\":{\"a\":{\"type\":\"string\",\"minLength\":2,\"maxLength\":9},"
     "\"b\":{\"type\":\"integer\",\"minimum\":-17,\"maximum\":512},\"c\":{\"enum\":[\"Zürich\",\"Zug\","
     "\"🐟\",\"[^-]\"]}},\"required\":[\"b\"],\"additionalProperties\":false}"},
    {GRAMMAR_JSON_SCHEMA, "{\"type\":\"array\",\"minItems\":2,\"maxItems\":30,\"items\":{\"anyOf\":[{\"$ref\":\"#\"},"
                          "{\"type\":\"number\"},{\"type\":\"string\",\"format\":\"date\"}]}}"},
    {GRAMMAR_REGEX, "(ab|[à-ࠅ]{2,}|[😀-🙏]x?){3,30}[^a\\x00\\x01]*"},
    {GRAMMAR_REGEX, "\\p{Script=Greek}{1,3}(a{20,}|[ab]{3,32}b)"},
    {GRAMMAR_CHOICE, "[\"e\",\"é\",\"è\",\"\\\\\\\"\",\"ee\"]"},
    {GRAMMAR_EBNF, "root ::= (\"(\" root \")\" | \"(\" root \"]\" | \"x\"){1,25}"},
};

static struct grammar_vocab *vocab;
static struct buf text;

static void begin(struct grammar_state *state, enum grammar_kind kind, struct bytes source)
{
    struct grammar *grammar = NULL;
    struct error error = {0};
    if (grammar_compile(vocab, kind, source, NULL, &grammar, &error) != STATUS_OK) {
        fail_msg("%s in %.*s", error.text, (int)source.length, (const char *)source.data);
    }
    grammar_state_init(state, grammar);
    grammar_unref(grammar);
}

static enum status write_rest(struct grammar_state *state)
{
    buf_clear(&text);
    return grammar_write_rest(state, "<[", "]>", &text);
}

/* Half of the time punctuation, which leads somewhere else. */
static uint32_t draw(struct rng *rng, const uint32_t *mask)
{
    for (;;) {
        const uint32_t id = rng_below(rng, 2) ? (uint32_t)rng_below(rng, IDS) : (uint8_t) "\",:]}[{"[rng_below(rng, 7)];
        if (mask[id / 32] >> id % 32 & 1) {
            return id;
        }
    }
}

static void the_rest_allows_what_the_state_does(void **unused)
{
    (void)unused;
    FOR_EACH_SEED (seed, 1, 20 * COUNT_OF(sources)) {
        struct grammar_state state;
        struct grammar_state rest = {0};
        struct rng rng;
        rng_init(&rng, seed);
        begin(&state, sources[seed % COUNT_OF(sources)].kind, bytes_of_text(sources[seed % COUNT_OF(sources)].source));
        for (uint32_t step = 0, id = 0; step < STEPS && id != EOS; step++) {
            uint32_t mask[WORDS];
            uint32_t mask_of_rest[WORDS];
            (void)grammar_mask(&state, mask);
            if (step == 0 || rng_below(&rng, 8) == 0) {
                const bool is_inside = (mask[0x80 / 32] | mask[0xa0 / 32]) != 0;
                assert_int_equal(write_rest(&state), is_inside ? STATUS_AGAIN : STATUS_OK);
                if (!is_inside) {
                    grammar_state_free(&rest);
                    begin(&rest, GRAMMAR_EBNF, buf_bytes(&text));
                }
            }
            (void)grammar_mask(&rest, mask_of_rest);
            assert_memory_equal(mask, mask_of_rest, sizeof(mask));
            id = draw(&rng, mask);
            assert_int_equal(grammar_advance(&state, id), STATUS_OK);
            assert_int_equal(grammar_advance(&rest, id), STATUS_OK);
        }
        grammar_state_free(&rest);
        grammar_state_free(&state);
    }
}

static void assert_written(enum grammar_kind kind, const char *source, const char *said, const char *part)
{
    struct grammar_state state;
    begin(&state, kind, bytes_of_text(source));
    assert_int_equal(grammar_advance_bytes(&state, bytes_of_text(said)), STATUS_OK);
    assert_int_equal(write_rest(&state), STATUS_OK);
    if (strstr(buf_text(&text), part) == NULL) {
        fail_msg("no '%s' in\n%s", part, buf_text(&text));
    }
    grammar_state_free(&state);
}

static void it_is_written_as_servers_need_it(void **unused)
{
    (void)unused;
    assert_written(GRAMMAR_JSON_SCHEMA, "{\"type\":\"string\"}", "", "\\U0010ffff]* (");
    assert_written(GRAMMAR_JSON_SCHEMA, "{\"type\":\"string\",\"maxLength\":33}", "", "\\U0010ffff]* (");
    assert_written(GRAMMAR_JSON_SCHEMA, "{\"type\":\"string\",\"maxLength\":33}", "\"", "-0-32 ::= [");
    assert_written(GRAMMAR_REGEX, "[ab]{900}", "", "-32-33 ::= [a-b] l");
    assert_written(GRAMMAR_REGEX, "a\\x00", "", "\"a\\u0001\"");
    assert_written(GRAMMAR_TOOLS, "{\"form\":\"hermes\",\"tools\":[{\"name\":\"f\"}],\"open\":257}", "",
                   "::= <[257]> p");
}

static void a_text_that_does_not_fit_is_refused(void **unused)
{
    struct grammar_state state;
    struct buf small;
    (void)unused;
    buf_init(&small, 100);
    begin(&state, GRAMMAR_JSON_OBJECT, (struct bytes){0});
    assert_int_equal(grammar_write_rest(&state, "", "", &small), STATUS_LIMIT);
    grammar_state_free(&state);
    buf_free(&small);
}

int main(void)
{
    static uint8_t bytes[EOS];
    static struct vocab_token tokens[IDS] = {[EOS] = {.kind = VOCAB_CONTROL}, [MARK] = {.kind = VOCAB_CONTROL}};
    static const uint32_t eos = EOS;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rest_allows_what_the_state_does),
        cmocka_unit_test(it_is_written_as_servers_need_it),
        cmocka_unit_test(a_text_that_does_not_fit_is_refused),
    };
    for (unsigned id = 0; id < EOS; id++) {
        bytes[id] = (uint8_t)id;
        tokens[id].bytes = bytes_of(&bytes[id], 1);
    }
    const struct grammar_vocab_options options = {.eos = &eos, .eos_count = 1};
    CHECK(grammar_vocab_new(&(struct vocab){tokens, IDS}, &options, &vocab, NULL) == STATUS_OK);
    buf_init(&text, 1 << 20);
    const int failed = cmocka_run_group_tests_name("grammar.gbnf", tests, NULL, NULL);
    buf_free(&text);
    grammar_vocab_unref(vocab);
    return failed;
}
