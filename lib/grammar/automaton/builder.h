/* grammar/automaton/builder: a grammar as a graph of nodes, before it becomes an automaton.
 *
 * Front ends (regex, ebnf, choice, schema) describe a language of bytes with the functions below: literals, classes of
 * bytes or of code points (which become UTF-8 automata), sequences, choices, repetition with counters, rules that call
 * each other, special tokens by id. Nodes are indices into the builder, in use any number of times (a node is a value:
 * it may be a part of several others). Node 0 is "failed": every function takes it and hands it on, and the first
 * failure (a guard, no memory) stays in the builder, so that a front end may build a whole thing and look once
 * (builder_status).
 *
 * A node is *regular* when it reaches no rule and no special token. Regular nodes can be intersected, subtracted and
 * compared; that determinises them, so it counts states and steps (BUILDER_STATES_MAX, BUILDER_STEPS_MAX over all of a
 * builder's operations) and fails with STATUS_LIMIT beyond; nothing depends on time. Owns one arena, bounded by
 * BUILDER_BYTES_MAX. Not thread-safe. */
#ifndef SHOAL_GRAMMAR_AUTOMATON_BUILDER_H
#define SHOAL_GRAMMAR_AUTOMATON_BUILDER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"

enum {
    BUILDER_BYTES_MAX = 16 << 20,
    BUILDER_NODES_MAX = 200000,
    BUILDER_STATES_MAX = 20000,   /* of determinised automata, summed over a builder's operations */
    BUILDER_STEPS_MAX = 4000000,  /* transitions looked at by them */
    BUILDER_DEPTH_MAX = 200,      /* nodes inside nodes, rules not counted */
    BUILDER_REPEAT_MAX = 1000000, /* largest finite bound of a repetition */
};
#define BUILDER_UNBOUNDED UINT32_MAX

struct builder;

struct code_range {
    uint32_t first, last; /* code points, inclusive; surrogates inside are left out */
};

/* How a code point is spelled in bytes. */
enum builder_spelling {
    BUILDER_UTF8, /* as it is */
    BUILDER_JSON, /* as inside a JSON string, canonically: \" \\ \b \f \n \r \t, \u00xx for other controls below U+0020
                   */
};

struct builder *builder_new(void);
void builder_free(struct builder *builder);
/* STATUS_OK, or the first failure with its sentence. */
MUST_CHECK enum status builder_status(const struct builder *builder, struct error *error);
/* Records a front end's own failure, so that it needs no second channel; returns 0, the failed node. */
uint32_t builder_fail(struct builder *builder, enum status status, const char *format, ...) PRINTF_LIKE(3, 4);
/* Takes the failure back if it has that status, for a front end that can do without what it just tried. */
bool builder_pardon(struct builder *builder, enum status status);

/* Notes a demand of the source that the language does not meet, by its place. Once each, and so many bytes of them. */
enum { BUILDER_LOOSE_BYTES_MAX = 1024 };
void builder_loosen(struct builder *builder, const char *pointer, const char *keyword);

uint32_t builder_empty(struct builder *builder); /* the empty string */
uint32_t builder_never(struct builder *builder); /* nothing at all */
uint32_t builder_bytes(struct builder *builder, struct bytes literal);
uint32_t builder_text(struct builder *builder, const char *literal);
/* Text (UTF-8, else STATUS_INVALID) spelled so. */
uint32_t builder_spelled(struct builder *builder, struct bytes text, enum builder_spelling spelling);
uint32_t builder_byte_set(struct builder *builder, const uint64_t set[4]); /* one byte of the set (bit b of 256) */
/* One code point of the ranges (in any order, may overlap). */
uint32_t builder_class(struct builder *builder, const struct code_range *ranges, size_t count,
                       enum builder_spelling spelling);
uint32_t builder_sequence(struct builder *builder, const uint32_t *nodes, size_t count);
uint32_t builder_choice(struct builder *builder, const uint32_t *nodes, size_t count); /* none: never */
uint32_t builder_pair(struct builder *builder, uint32_t first, uint32_t second);
uint32_t builder_either(struct builder *builder, uint32_t one, uint32_t other);
uint32_t builder_optional(struct builder *builder, uint32_t node);
uint32_t builder_star(struct builder *builder, uint32_t node);
uint32_t builder_plus(struct builder *builder, uint32_t node);
/* min ≤ max ≤ BUILDER_REPEAT_MAX, or max = BUILDER_UNBOUNDED. By a counter: costs the same for any bounds. */
uint32_t builder_repeat(struct builder *builder, uint32_t node, uint32_t min, uint32_t max);
uint32_t builder_token(struct builder *builder, uint32_t id); /* the special token of that id, and nothing else */

/* Rules. A rule is named (for messages), referred to by builder_call before or after it is defined, and defined once. A
 * call that doesn't stand last in its rule puts a frame on the stack; frames of `nests` rules count as nesting, and
 * what would nest deeper than builder_set_nesting allows isn't in the language (the automaton never enters a branch
 * that it couldn't leave). A recursion in which no rule nests is counted all the same. Left recursion is refused by
 * name. */
uint32_t builder_rule(struct builder *builder, struct bytes name, bool nests);
void builder_define(struct builder *builder, uint32_t rule, uint32_t node);
uint32_t builder_call(struct builder *builder, uint32_t rule);
void builder_set_nesting(struct builder *builder, uint32_t depth_max); /* default 64 */

/* Regular nodes only (else STATUS_UNSUPPORTED is recorded). The answers are false after a failure. */
uint32_t builder_intersect(struct builder *builder, uint32_t one, uint32_t other);
uint32_t builder_subtract(struct builder *builder, uint32_t from, uint32_t what);
bool builder_is_never(struct builder *builder, uint32_t node); /* nothing is in it */
/* The empty string is in it. Any node but calls of rules that are not defined yet, which count as not. */
bool builder_matches_empty(struct builder *builder, uint32_t node);
bool builder_matches(struct builder *builder, uint32_t node, struct bytes text); /* text is in it */

#endif
