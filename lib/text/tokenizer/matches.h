/* text/tokenizer/matches: all matches of a regex in a text, in order, as Oniguruma's iterator gives them: an empty
 * match counts, but not directly behind another match. One walk, on the stack. */
#ifndef SHOAL_TEXT_TOKENIZER_MATCHES_H
#define SHOAL_TEXT_TOKENIZER_MATCHES_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/status.h"
#include "text/tokenizer/regex.h"

struct matches {
    const struct regex *regex;
    struct regex_scratch *scratch;
    struct bytes text;
    size_t from, last_end;
    bool any;
};

void matches_init(struct matches *matches, const struct regex *regex, struct regex_scratch *scratch, struct bytes text);
/* STATUS_NOT_FOUND: that was all. */
MUST_CHECK enum status matches_next(struct matches *matches, size_t *begin, size_t *end, struct error *error);

#endif
