/* text/tokenizer/regex_translate: a pattern in Oniguruma's syntax (Ruby's, as the references use it) as one of PCRE2's.
 *
 * What the two read alike is copied. Classes are built anew: \s \w \d \h and their negations, POSIX brackets, nested
 * classes and && mean what Oniguruma means by them; ?m (dot matches newlines), \Z, \uHHHH and {,n} are respelled. What
 * can't be said is refused by name: \X \G \K \y \Y, absent operators, a + behind a {n,m} (no possessive there), raw
 * bytes as \xHH. Pure. */
#ifndef SHOAL_TEXT_TOKENIZER_REGEX_TRANSLATE_H
#define SHOAL_TEXT_TOKENIZER_REGEX_TRANSLATE_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"

enum { REGEX_CLASS_DEPTH_MAX = 16 };

/* For compiling with UTF, UCP and MULTILINE. STATUS_UNSUPPORTED: what can't be translated; STATUS_INVALID: a class
 * without end. */
MUST_CHECK enum status regex_translate(struct bytes pattern, struct buf *out, struct error *error);

#endif
