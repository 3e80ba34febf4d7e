/* grammar/syntax/regex: patterns of ECMA-262 (with the u flag) as builder nodes, as far as they are regular.
 *
 * Classes, escapes (\d \w \s \D \W \S, \p of general categories), ^ and $, alternation, groups, lazy and
 * greedy repetition (the same language), look-ahead where nothing but the text's end follows its group. Back-references, other look-around, \b and \B are
 * STATUS_UNSUPPORTED, by name and place. Code points are spelled as UTF-8 or as inside a JSON string. Pure. */
#ifndef SHOAL_GRAMMAR_SYNTAX_REGEX_H
#define SHOAL_GRAMMAR_SYNTAX_REGEX_H

#include "grammar/automaton/builder.h"

enum regex_scope {
    REGEX_WHOLE, /* the text is a match */
    REGEX_SEARCH /* a match is somewhere in the text (JSON schema's `pattern`); anchors pin it */
};

/* Node of the texts that match; 0 after a failure, which builder_status tells. */
uint32_t regex_build(struct builder *builder, struct bytes pattern, enum regex_scope scope,
                     enum builder_spelling spelling);

#endif
