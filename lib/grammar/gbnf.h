/* grammar/gbnf: writes what may follow a state of the machine as a grammar in GBNF.
 *
 * Other projects' servers constrain their sampling by GBNF, and always start at its root. Writing the automaton keeps
 * shoal's own reading of schemas on every engine, and writing it from any state lets a stream resume inside a document.
 *
 * The rule pN is the way from place N to the END of its frame. The rule sN is what stack N has left to do. A counted loop
 * is a chain of rules lN-MIN-MAX, one for each iteration: with GBNF's {m,n}, xgrammar needs a tenth of a second for each
 * token of a string. GBNF has characters where the program has bytes, so the bytes of each UTF-8 character are gathered
 * into ranges of code points.
 *
 * The text allows more than the machine does in two ways: nesting is unlimited, and a loop counts only GBNF_REPEAT_MAX
 * iterations ahead. U+0000, which ends a text in C, is written as U+0001. So callers check each id, and write the
 * grammar again from where one doesn't fit. Pure. */
#ifndef SHOAL_GRAMMAR_GBNF_H
#define SHOAL_GRAMMAR_GBNF_H

#include "base/buf.h"
#include "base/status.h"
#include "grammar/automaton/machine.h"

enum { GBNF_REPEAT_MAX = 32 }; /* xgrammar goes over the whole vocabulary for each rule of a chain */

/* A special token is written as its id between token_open and token_close. STATUS_AGAIN: the state is inside a
 * character. STATUS_LIMIT: `out` is full. */
MUST_CHECK enum status gbnf_write(const struct stacks *stacks, const struct machine_state *state,
                                  const char *token_open, const char *token_close, struct buf *out);

#endif
