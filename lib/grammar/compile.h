/* grammar/compile: a source as builder nodes, by its kind's front end. */
#ifndef SHOAL_GRAMMAR_COMPILE_H
#define SHOAL_GRAMMAR_COMPILE_H

#include "grammar/automaton/builder.h"
#include "grammar/grammar.h"

/* Root node of the outputs; 0 after a failure, which builder_status tells. */
uint32_t grammar_build(struct builder *builder, enum grammar_kind kind, struct bytes source,
                       const struct grammar_options *options);

#endif
