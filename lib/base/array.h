/* array: arrays that grow by doubling, up to a maximum, and the order of numbers for qsort and bsearch.
 *
 *     ARRAY(struct piece) pieces = {0};
 *     struct piece *piece = ARRAY_ADD(&pieces, PIECES_MAX);
 *     ARRAY_FREE(&pieces);
 *
 * Growing moves the items, so pointers to them last only until the next addition. Running out of memory ends the process,
 * as in mem.h. The macros evaluate their array more than once. */
#ifndef SHOAL_BASE_ARRAY_H
#define SHOAL_BASE_ARRAY_H

#include <stddef.h>

#include "base/mem.h"

/* Zeroed, it is empty. A struct of your own with these three fields works with the macros, too. */
#define ARRAY(type)                                                                                                    \
    struct {                                                                                                           \
        type *items;                                                                                                   \
        size_t count, capacity;                                                                                        \
    }

#define ARRAY_ITEM_BYTES(items) sizeof(__typeof__(*(items)))

/* Appends a zeroed item and returns it; NULL if the array already has `max` items. */
#define ARRAY_ADD(array, max)                                                                                          \
    ((__typeof__((array)->items))array_add(&(array)->items, &(array)->count, &(array)->capacity,                       \
                                           ARRAY_ITEM_BYTES((array)->items), (max)))

/* The same where something else bounds the count, such as the table that is being copied. Never NULL. */
#define ARRAY_PUSH(array)                                                                                              \
    ((__typeof__((array)->items))array_push(&(array)->items, &(array)->count, &(array)->capacity,                      \
                                            ARRAY_ITEM_BYTES((array)->items)))

/* Makes room for `wanted` items, for a pointer and a capacity of any name. The new room is not zeroed. */
#define ARRAY_RESERVE(items, capacity, wanted)                                                                         \
    ((size_t)(wanted) > (size_t)(capacity)                                                                             \
         ? (void)((capacity) = (__typeof__(capacity))array_grow(&(items), (capacity), ARRAY_ITEM_BYTES(items),         \
                                                                (wanted), (__typeof__(capacity))-1))                   \
         : (void)0)

#define ARRAY_FREE(array)                                                                                              \
    (mem_free((array)->items), (array)->items = NULL, (void)((array)->count = (array)->capacity = 0))

/* Ascending. */
int array_compare_u32(const void *left, const void *right);
int array_compare_u64(const void *left, const void *right);
int array_compare_double(const void *left, const void *right);
int array_compare_text(const void *left, const void *right); /* items of `char *`, by strcmp */

/* What the macros call. `items` is the address of the pointer. array_grow returns the new capacity. */
size_t array_grow(void *items, size_t capacity, size_t item_bytes, size_t wanted, size_t max);
void *array_add(void *items, size_t *count, size_t *capacity, size_t item_bytes, size_t max);
__attribute__((returns_nonnull)) void *array_push(void *items, size_t *count, size_t *capacity, size_t item_bytes);

#endif
