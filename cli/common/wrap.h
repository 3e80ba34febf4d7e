/* cli/common/wrap: a model's answer on its way to a terminal: lines break between words, and nothing in it commands the terminal.
 *
 * A word waits until what follows tells that it is whole, or that it doesn't fit. Lines between ``` stay as they are, for
 * the terminal to break. Pure. */
#ifndef SHOAL_CLI_COMMON_WRAP_H
#define SHOAL_CLI_COMMON_WRAP_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/bytes.h"

struct wrap {
    size_t columns; /* may change between two calls; 0: breaks no lines */
    size_t column;  /* where the cursor is */
    struct buf blanks, word;
    size_t blanks_width, word_width;
    bool is_code, begins_line;
};

void wrap_init(struct wrap *wrap, size_t columns);
void wrap_free(struct wrap *wrap);
/* Appends what can be shown now. `text` ends with a whole character. */
void wrap_push(struct wrap *wrap, struct bytes text, struct buf *out);
/* Appends the rest. The next text begins a new line. */
void wrap_finish(struct wrap *wrap, struct buf *out);
/* Appends the text with '?' for control characters other than tabs and line ends, which all become \n. */
void wrap_clean(struct bytes text, struct buf *out);

#endif
