/* grammar/syntax/choice: one of a list of strings (guided_choice).
 *
 * The source is a JSON array of 1 to CHOICES_MAX distinct, non-empty strings; the output is one of them as it stands.
 * Pure. */
#ifndef SHOAL_GRAMMAR_SYNTAX_CHOICE_H
#define SHOAL_GRAMMAR_SYNTAX_CHOICE_H

#include "grammar/automaton/builder.h"

enum { CHOICES_MAX = 4096 };

/* Root node; 0 after a failure, which builder_status tells. */
uint32_t choice_build(struct builder *builder, struct bytes source);

#endif
