/* base/recall: what was computed from long byte strings, found again by a string that begins alike.
 *
 * A conversation's next turn begins with its last one. An entry is such a string with what was made of it, and belongs to an owner:
 * nobody else finds it. It is indexed by the hashes of its prefixes, every RECALL_STRIDE_BYTES, and each prefix leads to the
 * latest entry that has it. So a search costs one pass over the string however many entries there are. Hashes only choose
 * the entry; owner and bytes are then compared.
 *
 * An entry goes when a later one has all its indexed prefixes, or when it is the least recently used and the budget is spent. Small
 * entries have a share of their own, so that a flood of them displaces no large one. Pure; not thread-safe. */
#ifndef SHOAL_BASE_RECALL_H
#define SHOAL_BASE_RECALL_H

#include <stddef.h>

#include "base/bytes.h"

enum {
    RECALL_LENGTH_MIN = 512, /* shorter strings are not kept */
    RECALL_STRIDE_BYTES = 2048,
    RECALL_PARTS_MAX = 4
};

struct recall;

struct recall *recall_new(size_t bytes_max);
void recall_free(struct recall *recall); /* NULL is fine */

/* Copies the parts, of which the first is the string. */
void recall_put(struct recall *recall, struct bytes owner, const struct bytes *parts, size_t count);
/* The parts of an entry whose string has its first *common bytes in common with this one. They are aligned for any type, and
 * valid until the next recall_put. NULL: there is none. */
const struct bytes *recall_find(struct recall *recall, struct bytes owner, struct bytes string, size_t *common);

/* A name by which another process finds a string among its own entries' prefixes: two hashes, seeded by the owner. The string's length
 * is a multiple of RECALL_STRIDE_BYTES, and not 0. */
enum { RECALL_NAME_BYTES = 16 };
void recall_name(struct bytes owner, struct bytes string, uint8_t name[RECALL_NAME_BYTES]);
/* The `length` bytes of that name, valid until the next recall_put; NULL: they are not here. */
const void *recall_named(const struct recall *recall, struct bytes owner, struct bytes name, size_t length);

#endif
