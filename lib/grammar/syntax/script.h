/* grammar/syntax/script: the code points of a script, by Unicode's Script and Script_Extensions (Unicode 15, as the general
 * categories; UAX #24). Names as ECMA-262 has them: long, or of four letters; case and underscores count. */
#ifndef SHOAL_GRAMMAR_SYNTAX_SCRIPT_H
#define SHOAL_GRAMMAR_SYNTAX_SCRIPT_H

#include "grammar/automaton/builder.h"

/* Writes the ranges, ascending and apart, and returns how many there are; more than `max` are counted only. 0: no
 * script of that name. */
size_t script_code_ranges(struct bytes name, bool extensions, struct code_range *out, size_t max);

#endif
