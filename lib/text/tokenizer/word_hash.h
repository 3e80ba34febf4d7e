/* text/tokenizer/word_hash: a word's hash, and whether two words of a length are the same, eight bytes at a time and
 * inlined: both are asked for each word of a text. The hash is for tables in memory: it differs between byte orders. */
#ifndef SHOAL_TEXT_TOKENIZER_WORD_HASH_H
#define SHOAL_TEXT_TOKENIZER_WORD_HASH_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/bytes.h"

__extension__ typedef unsigned __int128 word_hash_product;

static inline uint64_t word_hash_mix(uint64_t a, uint64_t b)
{
    word_hash_product product = (word_hash_product)(a ^ 0x9e3779b97f4a7c15U) * (b ^ 0xd1b54a32d192ed03U);
    return (uint64_t)product ^ (uint64_t)(product >> 64);
}

/* One to eight bytes as one number; overlapping loads, so that of equal length only equal bytes give equal numbers. */
static inline uint64_t word_hash_load(const uint8_t *at, size_t length)
{
    uint64_t eight;
    uint32_t first, last;
    if (length >= 8) {
        memcpy(&eight, at, sizeof eight);
        return eight;
    }
    if (length >= 4) {
        memcpy(&first, at, sizeof first);
        memcpy(&last, at + length - 4, sizeof last);
        return (uint64_t)first << 32 | last;
    }
    return (uint64_t)at[0] << 16 | (uint64_t)at[length / 2] << 8 | at[length - 1];
}

static inline uint64_t word_hash(struct bytes word)
{
    const uint8_t *at = word.data;
    size_t left = word.length;
    uint64_t hash = left;
    for (; left > 8; at += 8, left -= 8)
        hash = word_hash_mix(hash, word_hash_load(at, 8));
    return word_hash_mix(hash, left == 0 ? 0 : word_hash_load(at, left));
}

static inline bool word_hash_same(const uint8_t *a, const uint8_t *b, size_t length)
{
    for (; length > 8; a += 8, b += 8, length -= 8) {
        if (word_hash_load(a, 8) != word_hash_load(b, 8))
            return false;
    }
    return length == 0 || word_hash_load(a, length) == word_hash_load(b, length);
}

#endif
