/* sched/labels: what operators say of nodes, as KEY=VALUE, and what models ask of them.
 *
 * Keys and values are made of letters, digits and . _ - / and have one byte at least. A node has each key once. Pure. */
#ifndef SHOAL_SCHED_LABELS_H
#define SHOAL_SCHED_LABELS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/bytes.h"

enum { LABELS_MAX = 8, LABEL_BYTES = 97, LABEL_KEY_BYTES = 65 };

struct labels {
    char list[LABELS_MAX][LABEL_BYTES]; /* all zero behind the last */
    size_t count;
};

/* Why it is not a label like "gpu=h100"; NULL: it is one. */
const char *labels_fault(struct bytes label);
/* Why it is not a label's key. */
const char *labels_key_fault(struct bytes key);
/* Sets a label, in the place of one with its key; without a value ("gpu=") that one goes. False: there are too many. */
bool labels_set(struct labels *labels, struct bytes label);
/* The value of that key; "": it has none. */
const char *labels_value(const struct labels *labels, const char *key);
/* Whether it has all that are asked for. */
bool labels_have(const struct labels *labels, const struct labels *asked);
/* Whether it has that label, or the label is "". */
bool labels_allow(const struct labels *labels, const char *label);
/* Removes those that the other lacks. */
void labels_keep_common(struct labels *labels, const struct labels *other);

#endif
