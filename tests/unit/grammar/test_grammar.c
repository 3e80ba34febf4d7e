/* Masks beside a reference that knows neither automata nor tries: random grammars over three letters (counters, rules
 * that call each other), random vocabularies, and after every token of random walks the whole mask compared with what
 * derivatives (Brzozowski 1964) of the grammar's own tree say of every token. A seed reproduces a case. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/arena.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "grammar/automaton/builder.h"
#include "grammar/grammar.h"
#include "tests/support/seeds.h"

enum { CASES = 600, WALKS = 4, STEPS = 9, RULES = 3, TOKENS_MAX = 40, LETTERS = 3, NAMED = 1, EOS = 0, HOLE = 2 };

/* ---- the reference: trees and their derivatives ---- */

enum tree_kind { NEVER, EMPTY, LETTER, NAMED_TOKEN, PAIR, EITHER, REPEAT, CALL };

struct tree {
    enum tree_kind kind;
    const struct tree *one, *other;
    unsigned letters;  /* bit set of LETTER */
    unsigned min, max; /* max 0: unbounded */
    unsigned rule;
    struct tree *next;                       /* in its bucket */
    const struct tree *derived[LETTERS + 1]; /* NULL: not yet */
};

enum { BUCKETS = 4096, TREES_MAX = 60000 };

struct language {
    struct arena arena;
    const struct tree *rules[RULES];
    bool nullable[RULES], productive[RULES];
    struct rng rng;
    struct tree *buckets[BUCKETS];
    unsigned trees;
};

static bool has_branch(const struct tree *at, const struct tree *branch)
{
    for (; at->kind == EITHER; at = at->other)
        if (at->one == branch)
            return true;
    return at == branch;
}

/* Equal trees are one tree, so that derivatives are few and can be remembered. */
static const struct tree *tree(struct language *language, struct tree made)
{
    if (made.kind == PAIR) {
        if (made.one->kind == NEVER || made.other->kind == EMPTY)
            return made.one;
        if (made.other->kind == NEVER || made.one->kind == EMPTY)
            return made.other;
    }
    if (made.kind == EITHER) {
        if (made.one->kind == NEVER || has_branch(made.other, made.one))
            return made.other;
        if (made.other->kind == NEVER)
            return made.one;
        if (made.one->kind == EITHER) {
            struct tree rest = {.kind = EITHER, .one = made.one->other, .other = made.other};
            made.other = tree(language, rest);
            made.one = made.one->one;
            return tree(language, made);
        }
    }
    size_t key = offsetof(struct tree, next);
    struct tree **bucket = &language->buckets[hash_xx64(&made, key, 0) % BUCKETS];
    for (struct tree *at = *bucket; at != NULL; at = at->next)
        if (memcmp(at, &made, key) == 0)
            return at;
    struct tree *kept = arena_dup(&language->arena, &made, sizeof made);
    assert_non_null(kept);
    kept->next = *bucket;
    *bucket = kept;
    language->trees++;
    return kept;
}

static bool nullable(const struct language *language, const struct tree *at)
{
    switch (at->kind) {
    case EMPTY:
        return true;
    case PAIR:
        return nullable(language, at->one) && nullable(language, at->other);
    case EITHER:
        return nullable(language, at->one) || nullable(language, at->other);
    case REPEAT:
        return at->min == 0 || nullable(language, at->one);
    case CALL:
        return language->nullable[at->rule];
    default:
        return false;
    }
}

static bool productive(const struct language *language, const struct tree *at)
{
    switch (at->kind) {
    case NEVER:
        return false;
    case PAIR:
        return productive(language, at->one) && productive(language, at->other);
    case EITHER:
        return productive(language, at->one) || productive(language, at->other);
    case REPEAT:
        return at->min == 0 || productive(language, at->one);
    case CALL:
        return language->productive[at->rule];
    default:
        return true;
    }
}

static const struct tree never = {.kind = NEVER}, empty = {.kind = EMPTY};

static const struct tree *derive(struct language *language, const struct tree *at, unsigned letter);

static const struct tree *derive_anew(struct language *language, const struct tree *at, unsigned letter)
{
    switch (at->kind) {
    case LETTER:
        return letter < LETTERS && (at->letters >> letter & 1) ? &empty : &never;
    case NAMED_TOKEN:
        return letter == LETTERS ? &empty : &never;
    case PAIR: {
        const struct tree *first = derive(language, at->one, letter);
        first = tree(language, (struct tree){.kind = PAIR, .one = first, .other = at->other});
        if (!nullable(language, at->one))
            return first;
        const struct tree *second = derive(language, at->other, letter);
        return tree(language, (struct tree){.kind = EITHER, .one = first, .other = second});
    }
    case EITHER: {
        const struct tree *one = derive(language, at->one, letter), *other = derive(language, at->other, letter);
        return tree(language, (struct tree){.kind = EITHER, .one = one, .other = other});
    }
    case REPEAT: {
        const struct tree *first = derive(language, at->one, letter);
        if (at->max == 1)
            return first;
        struct tree rest = *at;
        rest.min = at->min > 0 ? at->min - 1 : 0;
        rest.max = at->max > 0 ? at->max - 1 : 0;
        return tree(language, (struct tree){.kind = PAIR, .one = first, .other = tree(language, rest)});
    }
    case CALL:
        return derive(language, language->rules[at->rule], letter);
    default:
        return &never;
    }
}

/* letter LETTERS stands for the named token. */
static const struct tree *derive(struct language *language, const struct tree *at, unsigned letter)
{
    if (at == &never || at == &empty)
        return &never;
    struct tree *kept = (struct tree *)(uintptr_t)at;
    if (kept->derived[letter] == NULL)
        kept->derived[letter] = derive_anew(language, at, letter);
    return kept->derived[letter];
}

/* ---- random grammars, as a tree and as nodes ---- */

static const struct tree *random_tree(struct language *language, unsigned size, bool calls)
{
    struct rng *rng = &language->rng;
    struct tree made = {.kind = LETTER, .letters = (unsigned)rng_below(rng, (1 << LETTERS) - 1) + 1};
    uint64_t choice = rng_below(rng, 12);
    if (size == 0) {
        if (choice == 0)
            made.kind = EMPTY;
        if (choice == 1)
            made.kind = NAMED_TOKEN;
        if (choice == 2 && rng_below(rng, 4) == 0)
            made.kind = NEVER;
        return tree(language, made);
    }
    if (choice < 5) {
        made.kind = PAIR;
        made.one = random_tree(language, size / 2, calls);
        /* a call behind a letter never makes left recursion */
        bool solid = !nullable(language, made.one);
        made.other = random_tree(language, size / 2, calls || solid);
    } else if (choice < 8) {
        made.kind = EITHER;
        made.one = random_tree(language, size / 2, calls);
        made.other = random_tree(language, size / 2, calls);
    } else if (choice < 10 || !calls) {
        made.kind = REPEAT;
        made.one = random_tree(language, size / 2, calls);
        made.min = (unsigned)(rng_below(rng, 2) ? 0 : rng_below(rng, 4));
        made.max = rng_below(rng, 3) == 0 ? 0 : made.min + 1 + (unsigned)rng_below(rng, 40);
        if (rng_below(rng, 4) == 0) {
            made.min += (unsigned)rng_below(rng, 30);
            made.max = made.max == 0 ? 0 : made.max + 30;
        }
    } else {
        made.kind = CALL;
        made.rule = (unsigned)rng_below(rng, RULES);
    }
    return tree(language, made);
}

static uint32_t node_of(struct builder *builder, const struct tree *at, const uint32_t *rules)
{
    switch (at->kind) {
    case NEVER:
        return builder_never(builder);
    case EMPTY:
        return builder_empty(builder);
    case LETTER: {
        uint64_t set[4] = {0};
        for (unsigned i = 0; i < LETTERS; i++)
            if (at->letters >> i & 1)
                set['a' >> 6] |= UINT64_C(1) << (('a' + i) & 63);
        return builder_byte_set(builder, set);
    }
    case NAMED_TOKEN:
        return builder_token(builder, NAMED);
    case PAIR:
        return builder_pair(builder, node_of(builder, at->one, rules), node_of(builder, at->other, rules));
    case EITHER:
        return builder_either(builder, node_of(builder, at->one, rules), node_of(builder, at->other, rules));
    case REPEAT:
        return builder_repeat(builder, node_of(builder, at->one, rules), at->min,
                              at->max == 0 ? BUILDER_UNBOUNDED : at->max);
    case CALL:
        return builder_call(builder, rules[at->rule]);
    }
    return 0;
}

static void random_language(struct language *language, uint64_t seed)
{
    memset(language, 0, sizeof *language);
    arena_init(&language->arena, 256 << 20);
    rng_init(&language->rng, seed);
    for (unsigned i = 0; i < RULES; i++) {
        /* nullable stays false here: what may be empty once rules are known must not hide a left recursion */
        language->rules[i] = random_tree(language, 1u << rng_below(&language->rng, 5), i == 0);
    }
    for (int round = 0; round <= RULES; round++) {
        for (unsigned i = 0; i < RULES; i++) {
            language->nullable[i] = nullable(language, language->rules[i]);
            language->productive[i] = productive(language, language->rules[i]);
        }
    }
}

/* ---- vocabularies ---- */

struct words {
    struct vocab vocab;
    struct vocab_token tokens[TOKENS_MAX];
    uint8_t text[TOKENS_MAX][8];
};

static void random_words(struct words *words, struct rng *rng)
{
    memset(words, 0, sizeof *words);
    words->vocab.tokens = words->tokens;
    words->vocab.count = 3 + LETTERS + rng_below(rng, TOKENS_MAX - 3 - LETTERS);
    for (size_t i = 0; i < words->vocab.count; i++) {
        struct vocab_token *token = &words->tokens[i];
        token->kind = i == EOS || i == NAMED ? VOCAB_CONTROL : i == HOLE ? VOCAB_UNUSED : VOCAB_NORMAL;
        size_t length = i < 3 + LETTERS ? 1 : 1 + rng_below(rng, 5);
        for (size_t k = 0; k < length; k++)
            words->text[i][k] =
                (uint8_t)('a' + (i < 3 + LETTERS ? (i + LETTERS - 3) % LETTERS : rng_below(rng, LETTERS)));
        if (token->kind == VOCAB_NORMAL)
            token->bytes = bytes_of(words->text[i], length);
    }
}

static const struct tree *after_token(struct language *language, const struct words *words, const struct tree *at,
                                      uint32_t id)
{
    if (id == NAMED)
        return derive(language, at, LETTERS);
    if (words->tokens[id].bytes.length == 0)
        return &never;
    for (size_t i = 0; i < words->tokens[id].bytes.length; i++)
        at = derive(language, at, words->tokens[id].bytes.data[i] - 'a');
    return at;
}

/* One step of a walk: every id's bit, advance on a fork for some, then one allowed id. False: the walk has ended. */
static bool check_step(struct language *language, const struct words *words, struct grammar_state *state,
                       const struct tree **at, uint64_t seed)
{
    uint32_t bits[2] = {0}, allowed[TOKENS_MAX], count = 0;
    size_t total = grammar_mask(state, bits);
    for (uint32_t id = 0; id < words->vocab.count; id++) {
        bool expected =
            id == EOS ? nullable(language, *at) : productive(language, after_token(language, words, *at, id));
        if ((bits[id / 32] >> (id % 32) & 1) != expected)
            fail_msg("seed %llu: id %u is %s", (unsigned long long)seed, id, expected ? "missing" : "too much");
        struct grammar_state fork;
        grammar_state_copy(&fork, state);
        assert_int_equal(grammar_allows(&fork, id), expected);
        assert_int_equal(grammar_advance(&fork, id), expected ? STATUS_OK : STATUS_INVALID);
        grammar_state_free(&fork);
        if (expected)
            allowed[count++] = id;
    }
    assert_int_equal(total, count);
    assert_true(count > 0);
    assert_int_equal(grammar_accepting(state), nullable(language, *at));
    uint32_t id = allowed[rng_below(&language->rng, count)];
    assert_int_equal(grammar_advance(state, id), STATUS_OK);
    if (id == EOS) {
        assert_true(grammar_finished(state));
        assert_int_equal(grammar_mask(state, bits), 0);
        return false;
    }
    *at = after_token(language, words, *at, id);
    return true;
}

static void check_case(uint64_t seed, unsigned *checked)
{
    struct language language;
    random_language(&language, seed);
    struct words words;
    random_words(&words, &language.rng);
    struct builder *builder = builder_new();
    uint32_t rules[RULES];
    for (unsigned i = 0; i < RULES; i++)
        rules[i] = builder_rule(builder, bytes_of("rule", 4), false);
    for (unsigned i = 0; i < RULES; i++)
        builder_define(builder, rules[i], node_of(builder, language.rules[i], rules));
    uint32_t eos = EOS;
    struct grammar_vocab_options options = {.eos = &eos, .eos_count = 1};
    struct grammar_vocab *vocab;
    struct error error = {0};
    assert_int_equal(grammar_vocab_new(&words.vocab, &options, &vocab, &error), STATUS_OK);
    struct grammar *grammar = NULL;
    enum status status = grammar_from_builder(vocab, builder, builder_call(builder, rules[0]), &grammar, &error);
    if (status != STATUS_OK) {
        assert_int_equal(status, STATUS_INVALID);
        if (strstr(error.text, "left recursive") == NULL && language.productive[0])
            fail_msg("seed %llu: %s", (unsigned long long)seed, error.text);
    }
    for (int walk = 0; walk < WALKS && status == STATUS_OK; walk++) {
        struct grammar_state state;
        grammar_state_init(&state, grammar);
        const struct tree *at = language.rules[0];
        for (int i = 0; i < STEPS && language.trees < TREES_MAX; i++)
            if (!check_step(&language, &words, &state, &at, seed))
                break;
        grammar_state_free(&state);
        ++*checked;
    }
    grammar_unref(grammar);
    grammar_vocab_unref(vocab);
    builder_free(builder);
    arena_free(&language.arena);
}

static void masks_are_what_derivatives_say(void **unused)
{
    (void)unused;
    unsigned checked = 0;
    FOR_EACH_SEED (seed, 1, CASES)
        check_case(seed, &checked);
    assert_true(!seeds_all() || checked > CASES * 2); /* most grammars have documents */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(masks_are_what_derivatives_say),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
