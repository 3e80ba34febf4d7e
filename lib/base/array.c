/* array: the untyped halves of the macros, and the comparators. */
#include "base/array.h"

#include <stdint.h>
#include <string.h>

#include "base/check.h"

enum { CAPACITY_FIRST = 4 };

size_t array_grow(void *items, size_t capacity, size_t item_bytes, size_t wanted, size_t max)
{
    CHECK(capacity < wanted && wanted <= max);
    const size_t doubled = capacity > max / 2 ? max : MAX_OF(2 * capacity, (size_t)CAPACITY_FIRST);
    const size_t allowed = MIN_OF(doubled, max), grown = MAX_OF(allowed, wanted);
    void **pointer = items;
    *pointer = mem_realloc_array(*pointer, grown, item_bytes);
    return grown;
}

void *array_add(void *items, size_t *count, size_t *capacity, size_t item_bytes, size_t max)
{
    if (*count >= max)
        return NULL;
    if (*count >= *capacity)
        *capacity = array_grow(items, *capacity, item_bytes, *count + 1, max);
    return memset(*(uint8_t **)items + (*count)++ * item_bytes, 0, item_bytes);
}

void *array_push(void *items, size_t *count, size_t *capacity, size_t item_bytes)
{
    void *item = array_add(items, count, capacity, item_bytes, SIZE_MAX);
    CHECK(item != NULL);
    return item;
}

int array_compare_u32(const void *left, const void *right)
{
    const uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;
    return (a > b) - (a < b);
}

int array_compare_u64(const void *left, const void *right)
{
    const uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

int array_compare_double(const void *left, const void *right)
{
    const double a = *(const double *)left, b = *(const double *)right;
    return (a > b) - (a < b);
}

int array_compare_text(const void *left, const void *right)
{
    return strcmp(*(const char *const *)left, *(const char *const *)right);
}
