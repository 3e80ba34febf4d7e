/* grammar/syntax/ebnf: grammars as people write them for language models (GBNF), as builder nodes.
 *
 * A grammar is a list of rules `name ::= alternatives` (also `name = … ;`). Alternatives are separated by |, the parts
 * of one stand side by side: "text" or 'text' (with the escapes \n \r \t \\ \" \' \[ \] \xHH \uHHHH \UHHHHHHHH),
 * [classes] and
 * [^classes] of code points, `.` for any code point, names, (groups); each may be followed by * + ? {n} {n,} {,m}
 * {n,m}. Comments run from # (or // at a rule's start) to the end of the line. The start is the rule `root`, or the
 * first one if there is none of that name. A rule ends where the next `name ::=` begins. Left recursion is refused by
 * name; rules may nest EBNF_NESTING_MAX deep. Pure; the error says line and column. */
#ifndef SHOAL_GRAMMAR_SYNTAX_EBNF_H
#define SHOAL_GRAMMAR_SYNTAX_EBNF_H

#include "grammar/automaton/builder.h"

enum { EBNF_RULES_MAX = 4096, EBNF_NESTING_MAX = 200, EBNF_GROUPS_MAX = 64 };

/* Node of the start rule; 0 after a failure, which builder_status tells. */
uint32_t ebnf_build(struct builder *builder, struct bytes source);

#endif
