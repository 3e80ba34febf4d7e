/* nearest: which known word a mistyped one was meant to be.
 *
 * Slips are letters too many, missing, wrong, or in each other's place. More of them than a word of that length can
 * have by accident is not a match; the beginning of a word counts as one slip. */
#ifndef SHOAL_BASE_OPTIONS_NEAREST_H
#define SHOAL_BASE_OPTIONS_NEAREST_H

#include <stddef.h>

struct nearest {
    const char *typed; /* need not end at `length` */
    size_t length;
    const char *word; /* the best so far; NULL: none */
    size_t slips;
};

struct nearest nearest_begin(const char *typed, size_t length);
/* `word` must outlive the search. Of equals the first one stays. */
void nearest_offer(struct nearest *nearest, const char *word);

#endif
