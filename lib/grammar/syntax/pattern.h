/* grammar/syntax/pattern: the characters of a pattern (ECMA-262 with the u flag), read from the front, for grammar/syntax/regex.
 *
 * A character is what matches one code point: itself, an escape, a class, the dot. The first thing that is wrong is
 * recorded as the builder's failure, with its place; from then on the pattern is at its end. */
#ifndef SHOAL_GRAMMAR_SYNTAX_PATTERN_H
#define SHOAL_GRAMMAR_SYNTAX_PATTERN_H

#include "grammar/automaton/builder.h"

struct pattern {
    struct builder *builder;
    struct bytes source;
    size_t at;
    enum builder_spelling spelling;
    bool failed;
};

void pattern_refuse(struct pattern *pattern, enum status status, const char *what);
bool pattern_at_end(const struct pattern *pattern);
int pattern_peek(const struct pattern *pattern); /* the next byte; -1 at the end */
/* Goes behind `text` if it is next. */
bool pattern_take(struct pattern *pattern, const char *text);
/* The next character's node; 0 after a failure. */
uint32_t pattern_character(struct pattern *pattern);

#endif
