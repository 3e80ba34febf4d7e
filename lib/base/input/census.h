/* census: how many values a JSON text has, counted without parsing it, so that a client's text is judged before its tree is built.
 *
 * For a text that is invalid, or not UTF-8, the counts are upper bounds. Pure; linear in the text's length. */
#ifndef SHOAL_BASE_INPUT_CENSUS_H
#define SHOAL_BASE_INPUT_CENSUS_H

#include "base/bytes.h"
#include "base/status.h"

enum {
    CENSUS_VALUES_MAX = 1 << 21,
    CENSUS_ITEMS_MAX = 20000000 /* more than 2,048 inputs of 8,192 token IDs */
};

struct census {
    size_t values; /* objects, arrays, keys and strings */
    size_t items;  /* of arrays and objects, by their commas: this includes numbers */
};

void census_add(struct census *census, struct bytes text);
/* STATUS_LIMIT: the error names the maximum that is exceeded. */
MUST_CHECK enum status census_check(const struct census *census, struct error *error);
size_t census_tree_bytes(const struct census *census); /* an estimate, without the strings' own bytes */

#endif
