/* grammar/automaton/program_check: what has to be known of a whole program before it runs: left recursion, which calls nest, the
 * height of every place, classes of bytes. Only program.c calls it. */
#ifndef SHOAL_GRAMMAR_AUTOMATON_PROGRAM_CHECK_H
#define SHOAL_GRAMMAR_AUTOMATON_PROGRAM_CHECK_H

#include "grammar/automaton/program.h"

/* Fills heights, classes and the calls' nesting (their count is the rule until here). */
MUST_CHECK enum status program_check(struct program *program, const struct builder *builder,
                                     const struct alphabet *alphabet, struct error *error);

#endif
