/* Sources to outputs: EBNF, choices and patterns over a vocabulary of single bytes and some longer tokens; what is
 * refused and how; tokens that end inside a character; nesting; forks; end-of-sequence ids; what caches keep. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"
#include "grammar/automaton/builder.h"
#include "grammar/grammar.h"

enum { EOS = 0, OTHER_EOS = 1, CONTROL = 2, FIRST_BYTE = 3, LONGER = FIRST_BYTE + 256 };

static const char *const longer[] = {"ab",     "abc",          "{\"",  "\":", "\xe4\xb8",
                                     "\xad\"", "\xf0\x9f\x90", "true", "  ",  "\"}"};

enum { TOKENS = LONGER + COUNT_OF(longer), LOGITS = TOKENS + 40 };

static struct grammar_vocab *vocab;

static int make_vocab(void **unused)
{
    (void)unused;
    static uint8_t bytes[256];
    static struct vocab_token tokens[TOKENS];
    memset(tokens, 0, sizeof tokens);
    for (size_t i = 0; i < FIRST_BYTE; i++) {
        tokens[i].kind = VOCAB_CONTROL;
        tokens[i].bytes = bytes_of_text("a"); /* must be ignored */
    }
    for (size_t i = 0; i < 256; i++) {
        bytes[i] = (uint8_t)i;
        tokens[FIRST_BYTE + i].kind = VOCAB_BYTE;
        tokens[FIRST_BYTE + i].bytes = bytes_of(&bytes[i], 1);
    }
    for (size_t i = 0; i < COUNT_OF(longer); i++)
        tokens[LONGER + i].bytes = bytes_of_text(longer[i]);
    static const uint32_t eos[] = {EOS, OTHER_EOS};
    struct grammar_vocab_options options = {.eos = eos, .eos_count = 2, .ids = LOGITS};
    return grammar_vocab_new(&(struct vocab){tokens, TOKENS}, &options, &vocab, NULL) == STATUS_OK ? 0 : -1;
}

static int free_vocab(void **unused)
{
    (void)unused;
    grammar_vocab_unref(vocab);
    return 0;
}

static struct grammar *compile(enum grammar_kind kind, const char *source)
{
    struct grammar *grammar;
    struct error error = {0};
    if (grammar_compile(vocab, kind, bytes_of_text(source), NULL, &grammar, &error) != STATUS_OK)
        fail_msg("%s: %s", source, error.text);
    return grammar;
}

static size_t token_length(uint32_t id)
{
    return id < LONGER ? 1 : strlen(longer[id - LONGER]);
}

/* An id whose bytes stand at the start of `text`: longer ones as the random numbers say. */
static uint32_t next_token(const char *text, struct rng *rng)
{
    for (uint32_t i = 0; i < COUNT_OF(longer); i++)
        if (strncmp(text, longer[i], strlen(longer[i])) == 0 && rng_below(rng, 2) == 0)
            return LONGER + i;
    return FIRST_BYTE + (uint8_t)text[0];
}

static bool has_bit(const uint32_t *bits, uint32_t id)
{
    return bits[id / 32] >> (id % 32) & 1;
}

/* Whether the text, cut into tokens at random, is allowed to its end and is a whole document then. */
static bool accepts_cut(struct grammar *grammar, const char *text, struct rng *rng)
{
    uint32_t bits[(LOGITS + 31) / 32];
    struct grammar_state state;
    grammar_state_init(&state, grammar);
    bool ok = true;
    while (*text != 0 && ok) {
        uint32_t id = next_token(text, rng);
        assert_true(grammar_mask(&state, bits) > 0);
        assert_false(has_bit(bits, CONTROL));
        for (uint32_t beyond = TOKENS; beyond < LOGITS; beyond++)
            assert_false(has_bit(bits, beyond));
        assert_int_equal(has_bit(bits, EOS), grammar_accepting(&state));
        assert_int_equal(has_bit(bits, OTHER_EOS), grammar_accepting(&state));
        ok = grammar_advance(&state, id) == STATUS_OK;
        assert_int_equal(ok, has_bit(bits, id));
        text += token_length(id);
    }
    ok = ok && grammar_accepting(&state);
    if (grammar_finished(&state) && ok)
        assert_int_equal(grammar_mask(&state, bits), 2);
    grammar_state_free(&state);
    return ok;
}

/* The same answer in every one of some cuts. */
static bool accepts(struct grammar *grammar, const char *text)
{
    struct rng rng;
    rng_init(&rng, strlen(text));
    bool first = accepts_cut(grammar, text, &rng);
    for (int i = 0; i < 6; i++)
        assert_int_equal(accepts_cut(grammar, text, &rng), first);
    return first;
}

static const struct {
    enum grammar_kind kind;
    const char *source;
    const char *yes[6], *no[6];
} languages[] = {
    {GRAMMAR_EBNF, "root ::= \"ab\" | 'c'+", {"ab", "c", "ccc"}, {"", "a", "abc", "d"}},
    {GRAMMAR_EBNF,
     "# comment\nroot ::= item (\",\" item)* # more\nitem ::= [0-9]{1,3} | name\nname ::= [a-z_]+",
     {"1", "123,ab,x_y"},
     {"1234", ",", "a,", "A"}},
    {GRAMMAR_EBNF, "s = \"(\" s \")\" | \"x\" ;", {"x", "((x))", "(((((x)))))"}, {"(", "(x", "x)", "((x)"}},
    {GRAMMAR_EBNF,
     "root ::= expr\nexpr ::= term ([-+] term)*\nterm ::= [0-9]+ | \"(\" expr \")\"",
     {"1+2", "(1-(2+3))-4"},
     {"1+", "(1", "()", "1)"}},
    {GRAMMAR_EBNF,
     "root ::= [^\\x00-\\x1f\"]* \"\\\"\" \"\\u4e2d\"?",
     {"ab\"", "\xe4\xb8\xad\"\xe4\xb8\xad", "\""},
     {"", "a\"a", "\n\"", "\xff\""}},
    {GRAMMAR_EBNF,
     "root ::= a{2} b{,2} a{1,}\na ::= \"a\"\nb ::= \"b\"",
     {"aaa", "aabba", "aabaaaa"},
     {"aa", "aabbba"}},
    {GRAMMAR_EBNF,
     "root ::= \"a\" root | \"b\"",
     {"b", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaab"},
     {"a"}},
    {GRAMMAR_EBNF, "root ::= \"a\" root \"c\" | \"a\" root \"b\" | \"x\"", {"x", "aaaxbcb"}, {"aaxb", "axbb"}},
    {GRAMMAR_EBNF,
     "root ::= (\"a\"? \"b\"?){2,3}",
     {"", "ab", "ababab", "bab"},
     {"abababa", "ba"
                 "ba"
                 "ba"
                 "ba"}},
    {GRAMMAR_CHOICE,
     "[\"yes\",\"no\",\"not sure\",\"y\",\"\xe4\xb8\xad\"]",
     {"yes", "no", "not sure", "y", "\xe4\xb8\xad"},
     {"", "n", "yess", "\xe4\xb8"}},
    {GRAMMAR_REGEX, "[ab]{3,5}c?", {"aba", "ababa", "abac"}, {"ab", "ababab"}},
    {GRAMMAR_REGEX,
     ".",
     {"a", "\xe4\xb8\xad", "\xf0\x9f\x90\x9f"},
     {"", "\xe4\xb8", "\x80", "\xed\xa0\x80", "\xc0\x80", "\xf5"}},
    {GRAMMAR_REGEX, "(a{0,600}b){2}", {"bb", "aaabab"}, {"b", "bbb"}},
    {GRAMMAR_JSON_OBJECT,
     "",
     {"{}", "{\"a\":true}", "{\"a\": {\"b\": [1, \"\xe4\xb8\xad\"]}}"},
     {"[]", "{\"a\"}", "{", "1"}},
};

static void languages_are_what_they_say(void **unused)
{
    (void)unused;
    for (size_t i = 0; i < COUNT_OF(languages); i++) {
        struct grammar *grammar = compile(languages[i].kind, languages[i].source);
        for (size_t k = 0; k < 6 && languages[i].yes[k] != NULL; k++)
            if (!accepts(grammar, languages[i].yes[k]))
                fail_msg("%s refuses %s", languages[i].source, languages[i].yes[k]);
        for (size_t k = 0; k < 6 && languages[i].no[k] != NULL; k++)
            if (accepts(grammar, languages[i].no[k]))
                fail_msg("%s takes %s", languages[i].source, languages[i].no[k]);
        grammar_unref(grammar);
    }
}

static const struct {
    enum grammar_kind kind;
    const char *source, *part; /* of the sentence */
    enum status status;
} refusals[] = {
    {GRAMMAR_EBNF, "", "no rule", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= root \"a\" | \"b\"", "root is left recursive", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= x\nx ::= \"a\"? y\ny ::= x", "left recursive", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= \"a\" missing", "missing is used but not defined", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= \"a\"\nroot ::= \"b\"", "root is defined twice", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= \"a\"\nb ::= [z-a]", "line 2", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= \"a", "closing quote", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= (\"a\"", "closing )", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= [a", "closing ]", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= [\xc3z]", "not UTF-8", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= [\xed\xa0\x80]", "not UTF-8", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= [\xe0\x80\x80]", "not UTF-8", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= [\xf4\x90\x80\x80]", "not UTF-8", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= [^\xe2\x82", "not UTF-8", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= \"\xff\"", "not valid UTF-8", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= \"a\"{2000000}", "above 1000000", STATUS_LIMIT},
    {GRAMMAR_EBNF, "root ::= \"a\" root", "no output can ever satisfy", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= \"\\q\"", "unknown escape", STATUS_INVALID},
    {GRAMMAR_EBNF, "root ::= \"a\" )", "expected a rule name", STATUS_INVALID},
    {GRAMMAR_CHOICE, "[]", "non-empty array", STATUS_INVALID},
    {GRAMMAR_CHOICE, "[\"a\", 1]", "choice 1", STATUS_INVALID},
    {GRAMMAR_CHOICE, "{", "not valid JSON", STATUS_INVALID},
    {GRAMMAR_REGEX, "(?<=a)", "look", STATUS_UNSUPPORTED},
    {GRAMMAR_REGEX, "[]", "no output can ever satisfy", STATUS_INVALID},
    {GRAMMAR_JSON_SCHEMA, "{\"not\": {}}", "not", STATUS_UNSUPPORTED},
};

static void refusals_say_why(void **unused)
{
    (void)unused;
    const struct grammar_options strict = {.strict = true};
    for (size_t i = 0; i < COUNT_OF(refusals); i++) {
        struct grammar *grammar;
        struct error error = {0};
        enum status status =
            grammar_compile(vocab, refusals[i].kind, bytes_of_text(refusals[i].source), &strict, &grammar, &error);
        if (status != refusals[i].status || strstr(error.text, refusals[i].part) == NULL)
            fail_msg("%s: %s: %s", refusals[i].source, status_name(status), error.text);
    }
    char *source = mem_alloc(GRAMMAR_SOURCE_MAX + 1);
    struct grammar *grammar;
    struct error error = {0};
    assert_int_equal(
        grammar_compile(vocab, GRAMMAR_EBNF, bytes_of(source, GRAMMAR_SOURCE_MAX + 1), NULL, &grammar, &error),
        STATUS_LIMIT);
    mem_free(source);
}

/* Deeper than allowed is refused at the byte that would open it, so that what is open can always be closed. */
static void nesting_is_bounded_and_closable(void **unused)
{
    (void)unused;
    struct grammar *grammar = compile(GRAMMAR_EBNF, "root ::= \"(\" \"[\" root \"]\" \")\" | \"x\"");
    struct grammar_state state;
    grammar_state_init(&state, grammar);
    unsigned depth = 0;
    while (grammar_allows(&state, FIRST_BYTE + '(')) {
        assert_int_equal(grammar_advance(&state, FIRST_BYTE + '('), STATUS_OK);
        assert_int_equal(grammar_advance(&state, FIRST_BYTE + '['), STATUS_OK);
        depth++;
        assert_true(depth < 1000);
    }
    assert_in_range(depth, 100, 300);
    assert_int_equal(grammar_advance(&state, FIRST_BYTE + 'x'), STATUS_OK);
    for (; depth > 0; depth--) {
        assert_int_equal(grammar_advance(&state, FIRST_BYTE + ']'), STATUS_OK);
        assert_int_equal(grammar_advance(&state, FIRST_BYTE + ')'), STATUS_OK);
    }
    assert_true(grammar_finished(&state));
    assert_int_equal(grammar_advance(&state, OTHER_EOS), STATUS_OK);
    assert_int_equal(grammar_advance(&state, EOS), STATUS_INVALID);
    grammar_state_free(&state);
    grammar_unref(grammar);
}

/* Two ways per level: 2^n histories, and yet little memory, before and after everything was forgotten once. */
static void ambiguity_and_long_outputs_stay_small(void **unused)
{
    (void)unused;
    struct grammar *grammar =
        compile(GRAMMAR_EBNF, "root ::= s ([a-z]{1,900} \".\")*\ns ::= \"a\" s \"c\" | \"a\" s \"b\" | \"x\"");
    struct grammar_state state, fork;
    uint32_t bits[(LOGITS + 31) / 32], before[(LOGITS + 31) / 32];
    grammar_state_init(&state, grammar);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(grammar_advance(&state, FIRST_BYTE + 'a'), STATUS_OK);
        assert_true(grammar_mask(&state, bits) > 0);
    }
    grammar_state_copy(&fork, &state);
    grammar_mask(&fork, before);
    assert_int_equal(grammar_advance(&state, FIRST_BYTE + 'x'), STATUS_OK);
    for (int i = 0; i < 100; i++)
        assert_int_equal(grammar_advance(&state, FIRST_BYTE + (i % 3 == 0 ? 'b' : 'c')), STATUS_OK);
    for (int i = 0; i < 40000; i++) {
        assert_int_equal(grammar_advance(&state, FIRST_BYTE + (i % 800 == 799 ? '.' : 'a' + i % 26)), STATUS_OK);
        if (i % 7 == 0)
            assert_true(grammar_mask(&state, bits) > 0);
        assert_true(grammar_bytes(grammar) <= GRAMMAR_BYTES_MAX);
    }
    grammar_mask(&fork, bits);
    assert_memory_equal(bits, before, sizeof bits);
    grammar_state_free(&state);
    grammar_unref(grammar); /* the fork keeps it */
    assert_int_equal(grammar_advance(&fork, FIRST_BYTE + 'x'), STATUS_OK);
    grammar_state_free(&fork);
}

static void caches_share_and_forget(void **unused)
{
    (void)unused;
    struct grammar_cache *cache = grammar_cache_new(vocab, 2);
    struct grammar *one, *again, *other, *third;
    struct grammar_options compact = {.space = GRAMMAR_SPACE_COMPACT};
    struct bytes a = bytes_of_text("a+"), b = bytes_of_text("b+");
    assert_int_equal(grammar_cache_get(cache, GRAMMAR_REGEX, a, NULL, &one, NULL), STATUS_OK);
    assert_int_equal(grammar_cache_get(cache, GRAMMAR_REGEX, a, NULL, &again, NULL), STATUS_OK);
    assert_ptr_equal(one, again);
    assert_int_equal(grammar_cache_get(cache, GRAMMAR_REGEX, a, &compact, &other, NULL), STATUS_OK);
    assert_ptr_not_equal(one, other);
    assert_int_equal(grammar_cache_get(cache, GRAMMAR_REGEX, b, NULL, &third, NULL), STATUS_OK); /* drops `one` */
    grammar_unref(again);
    assert_int_equal(grammar_cache_get(cache, GRAMMAR_REGEX, a, &compact, &again, NULL), STATUS_OK);
    assert_ptr_equal(again, other);
    assert_true(accepts(one, "aa")); /* dropped by the cache, still ours */
    assert_int_not_equal(grammar_cache_get(cache, GRAMMAR_REGEX, bytes_of_text("("), NULL, &again, NULL), STATUS_OK);
    grammar_unref(one);
    grammar_unref(other);
    grammar_unref(other);
    grammar_unref(third);
    grammar_cache_free(cache);
}

static void *walk_in_thread(void *cache)
{
    static const char *const texts[] = {"((x))", "ab\"", "((((x", "123,ab"};
    uint32_t bits[(LOGITS + 31) / 32];
    for (unsigned round = 0; round < 60; round++) {
        struct grammar *grammar;
        struct bytes source = bytes_of_text(round % 2 == 0 ? "s ::= \"(\" s \")\" | \"x\"" : "r ::= [a-z0-9,\"]{2,40}");
        if (grammar_cache_get(cache, GRAMMAR_EBNF, source, NULL, &grammar, NULL) != STATUS_OK)
            return cache;
        struct grammar_state state;
        grammar_state_init(&state, grammar);
        for (const char *at = texts[round % COUNT_OF(texts)]; *at != 0; at++)
            if (grammar_mask(&state, bits) == 0 ||
                has_bit(bits, FIRST_BYTE + (uint8_t)*at) !=
                    (grammar_advance(&state, FIRST_BYTE + (uint8_t)*at) == STATUS_OK))
                return cache;
        grammar_state_free(&state);
        grammar_unref(grammar);
    }
    return NULL;
}

/* Meant for the thread sanitizer: streams of several threads share grammars that come and go. */
static void threads_share_grammars(void **unused)
{
    (void)unused;
    struct grammar_cache *cache = grammar_cache_new(vocab, 1);
    pthread_t threads[4];
    for (size_t i = 0; i < COUNT_OF(threads); i++)
        assert_int_equal(pthread_create(&threads[i], NULL, walk_in_thread, cache), 0);
    for (size_t i = 0; i < COUNT_OF(threads); i++) {
        void *failed;
        assert_int_equal(pthread_join(threads[i], &failed), 0);
        assert_null(failed);
    }
    grammar_cache_free(cache);
}

/* A vocabulary that can't write a byte: branches that need it are closed, and a grammar that needs it is refused. */
static void what_cannot_be_spelled_is_pruned(void **unused)
{
    (void)unused;
    struct vocab_token tokens[] = {
        {.kind = VOCAB_CONTROL}, {.bytes = bytes_of_text("a")}, {.bytes = bytes_of_text("b")}};
    uint32_t eos = 0, bits[1];
    struct grammar_vocab_options options = {.eos = &eos, .eos_count = 1, .opening_space = true};
    struct grammar_vocab *small;
    struct grammar *grammar;
    struct error error;
    assert_int_equal(grammar_vocab_new(&(struct vocab){tokens, 3}, &options, &small, NULL), STATUS_OK);
    assert_int_equal(grammar_compile(small, GRAMMAR_REGEX, bytes_of_text("abc"), NULL, &grammar, &error),
                     STATUS_INVALID);
    assert_int_equal(grammar_compile(small, GRAMMAR_REGEX, bytes_of_text("a|bac"), NULL, &grammar, &error), STATUS_OK);
    struct grammar_state state;
    grammar_state_init(&state, grammar);
    assert_int_equal(grammar_mask(&state, bits), 1);
    assert_int_equal(bits[0], 1 << 1);
    grammar_state_free(&state);
    grammar_unref(grammar);
    grammar_vocab_unref(small);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(languages_are_what_they_say),      cmocka_unit_test(refusals_say_why),
        cmocka_unit_test(nesting_is_bounded_and_closable),  cmocka_unit_test(ambiguity_and_long_outputs_stay_small),
        cmocka_unit_test(caches_share_and_forget),          cmocka_unit_test(threads_share_grammars),
        cmocka_unit_test(what_cannot_be_spelled_is_pruned),
    };
    return cmocka_run_group_tests(tests, make_vocab, free_vocab);
}
