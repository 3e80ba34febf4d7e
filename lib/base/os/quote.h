/* base/os/quote: words of command lines that people copy from a terminal and shells read back.
 *
 * What is printed holds no control characters: a word that has some is written with escapes. */
#ifndef SHOAL_BASE_OS_QUOTE_H
#define SHOAL_BASE_OS_QUOTE_H

#include "base/buf.h"

/* Appends `word` as bash, zsh and other shells read it back: as it is where that is safe, else in quotes. */
void quote_word(struct buf *out, const char *word);

#endif
