/* Guards: the memory and the ways that hostile patterns can take. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/rng.h"
#include "grammar/automaton/builder.h"
#include "grammar/automaton/machine.h"
#include "grammar/automaton/program.h"
#include "grammar/grammar.h"
#include "grammar/syntax/regex.h"

/* ---- ambiguous counters ---- */

enum { EOS = 256, TOKENS = 3000, WORDS = (TOKENS + 31) / 32, STEPS = 2 };

/* All bytes, an end, and longer tokens over the letters that the patterns use. */
static struct grammar_vocab *make_vocab(struct vocab_token tokens[TOKENS], uint8_t text[TOKENS][8])
{
    static char long_token[1000];
    memset(long_token, 'a', sizeof long_token - 1);
    struct rng rng;
    rng_init(&rng, 7);
    for (size_t i = 0; i < TOKENS; i++) {
        size_t length = i < 256 ? 1 : i <= EOS ? 0 : 2 + rng_below(&rng, 7);
        for (size_t k = 0; k < length; k++)
            text[i][k] = i < 256 ? (uint8_t)i : (uint8_t) "abcab x"[rng_below(&rng, 7)];
        tokens[i] = (struct vocab_token){.bytes = bytes_of(text[i], length)};
    }
    /* a long one, or counts that no token can bring to their bounds would be alike */
    tokens[TOKENS - 1].bytes = bytes_of_text(long_token);
    tokens[EOS].kind = VOCAB_CONTROL;
    uint32_t eos = EOS;
    struct grammar_vocab_options options = {.eos = &eos, .eos_count = 1};
    struct grammar_vocab *vocab;
    assert_int_equal(grammar_vocab_new(&(struct vocab){tokens, TOKENS}, &options, &vocab, NULL), STATUS_OK);
    return vocab;
}

/* What the mask has can be advanced by; of one byte, it has all that can. Returns how many longer tokens it lacks. */
static size_t check_mask(struct grammar_state *at, const uint32_t *bits)
{
    size_t lacking = 0;
    for (uint32_t id = 0; id < TOKENS; id += id < 256 ? 1 : 64) { /* trying one is not remembered, so a sample */
        bool set = bits[id / 32] >> (id % 32) & 1, allowed = grammar_allows(at, id);
        if (set && !allowed)
            fail_msg("token %u is in the mask and can't follow", id);
        if (id < 256 && allowed && !set)
            fail_msg("byte %u can follow and is not in the mask", id);
        lacking += allowed && !set;
    }
    return lacking;
}

static void test_ambiguous_counters_are_bounded(void **state)
{
    (void)state;
    static const char *const patterns[] = {
        "([a-z ]{300,1000}[a-m]){300,1000}",
        "(([a-z ]{30,100}[a-m]){30,100}[n-z]?){30,100}",
        "[a-z ]*(a[a-z ]{90,100}|b[a-z ]{91,101}|c[a-z ]{92,102}| [a-z ]{93,103}){1,100}",
    };
    static struct vocab_token tokens[TOKENS];
    static uint8_t text[TOKENS][8];
    struct grammar_vocab *vocab = make_vocab(tokens, text);
    size_t lacking = 0;
    for (size_t i = 0; i < COUNT_OF(patterns); i++) {
        struct grammar *grammar;
        struct error error;
        if (grammar_compile(vocab, GRAMMAR_REGEX, bytes_of_text(patterns[i]), NULL, &grammar, &error) != STATUS_OK)
            fail_msg("%s: %s", patterns[i], error.text);
        struct grammar_state at;
        grammar_state_init(&at, grammar);
        struct rng rng;
        rng_init(&rng, i);
        for (int step = 0; step < 80; step++)
            assert_int_equal(grammar_advance_bytes(&at, BYTES_LITERAL("abc ")), STATUS_OK);
        uint32_t bits[WORDS];
        size_t most = 0;
        for (int step = 0; step < STEPS; step++) {
            assert_true(grammar_mask(&at, bits) > 0);
            if (step == STEPS - 1)
                lacking += check_mask(&at, bits);
            uint32_t id = EOS + 1 + (uint32_t)rng_below(&rng, TOKENS - EOS - 2);
            while (!grammar_allows(&at, id))
                id = (uint32_t) "abc "[rng_below(&rng, 4)];
            assert_int_equal(grammar_advance(&at, id), STATUS_OK);
            most = MAX_OF(most, grammar_bytes(grammar));
        }
        assert_in_range(most, 1, GRAMMAR_BYTES_MAX);
        grammar_state_free(&at);
        grammar_unref(grammar);
    }
    assert_true(lacking > 0); /* else the budget was never reached, and this tests nothing */
    grammar_vocab_unref(vocab);
}

/* Forty loops, each in every one of hundreds of iterations: what is kept is bounded, and can be finished. */
static void test_ways_are_pruned(void **state)
{
    (void)state;
    struct buf pattern;
    buf_init(&pattern, 1 << 16);
    buf_append_text(&pattern, "[a-z]*(");
    for (int i = 0; i < 40; i++)
        buf_printf(&pattern, "%s[a-z]{%d,%d}%c", i > 0 ? "|" : "", 300 + i, 600 + 2 * i, 'a' + i % 26);
    buf_append_text(&pattern, ")");
    struct builder *builder = builder_new();
    uint32_t root = regex_build(builder, buf_bytes(&pattern), REGEX_WHOLE, BUILDER_UTF8);
    struct program *program = NULL;
    struct error error;
    if (root == 0 || program_make(builder, root, NULL, false, &program, &error) != STATUS_OK)
        fail_msg("the pattern isn't made");
    struct machine *machine = machine_new(program, 8, 4 << 20);
    uint32_t at = machine_start(machine), pruned = 0;
    machine_pin(machine, at);
    for (int i = 0; i < 380; i++) {
        uint32_t next = machine_step(machine, at, (uint8_t)('a' + i * 7 % 26));
        assert_int_not_equal(next, MACHINE_DEAD);
        uint32_t kept = machine_prune(machine, next);
        assert_int_not_equal(kept, MACHINE_DEAD);
        assert_true(machine_at(machine, kept)->weight <= 2 * MACHINE_WAYS_MAX); /* counts shared frames each time */
        assert_int_equal(machine_prune(machine, kept), kept);
        pruned += kept != next;
        machine_pin(machine, kept);
        machine_unpin(machine, at);
        at = kept;
        if (machine_is_full(machine))
            machine_collect(machine);
    }
    assert_true(pruned > 0);
    /* every way left can be finished: here by any of the letters that end one */
    bool accepts = false;
    for (int i = 0; i < 26 && !accepts; i++) {
        uint32_t next = machine_step(machine, at, (uint8_t)('a' + i));
        accepts = next != MACHINE_DEAD && machine_at(machine, next)->accepts;
    }
    assert_true(accepts);
    machine_free(machine);
    program_free(program);
    builder_free(builder);
    buf_free(&pattern);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ambiguous_counters_are_bounded),
        cmocka_unit_test(test_ways_are_pruned),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
