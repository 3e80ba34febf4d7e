/* grammar/automaton/options: what a client may choose about how a source is compiled. */
#ifndef SHOAL_GRAMMAR_AUTOMATON_OPTIONS_H
#define SHOAL_GRAMMAR_AUTOMATON_OPTIONS_H

#include <stdbool.h>

enum grammar_space {
    GRAMMAR_SPACE_OPTIONAL, /* one space or none behind ":" and "," */
    GRAMMAR_SPACE_COMPACT,  /* none */
    GRAMMAR_SPACE_LINES     /* a line break and up to 16 spaces where JSON allows white space */
};

struct grammar_options {
    enum grammar_space space;
    bool strict; /* of JSON_SCHEMA: what can't be enforced is refused, not passed over. No other difference */
};

#endif
