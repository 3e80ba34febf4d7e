/* types/nibbles: what the files' blocks of 2 to 6 bits have in common: words of four nibbles, and single bits beside
 * them. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_NIBBLES_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_NIBBLES_H

#include <string.h>

#include "worker/engine/compute/types/form.h"

/* 16 bytes whose low nibbles are inputs 0..15, and whose high ones are 16..31. */
TYPE_INLINE void nibbles_read(const uint8_t *from, uint32_t q[8])
{
    for (unsigned i = 0; i < 4; i++) {
        uint32_t word;
        memcpy(&word, from + 4 * i, 4);
        q[i] = word & 0x0f0f0f0fu;
        q[4 + i] = word >> 4 & 0x0f0f0f0fu;
    }
}

/* 32 bytes, of which the block has one nibble each: the low or the high ones. */
TYPE_INLINE void nibbles_read_wide(const uint8_t *from, unsigned high, uint32_t q[8])
{
    for (unsigned i = 0; i < 8; i++) {
        uint32_t word;
        memcpy(&word, from + 4 * i, 4);
        q[i] = word >> 4 * high & 0x0f0f0f0fu;
    }
}

/* 64 bytes for eight blocks: each 32 have two bits of four blocks, the first one lowest. */
TYPE_INLINE void nibbles_read_twos(const uint8_t *from, unsigned block, uint32_t q[8])
{
    for (unsigned i = 0; i < 8; i++) {
        uint32_t word;
        memcpy(&word, from + 32 * (block / 4) + 4 * i, 4);
        q[i] = word >> block % 4 * 2 & 0x03030303u;
    }
}

/* Bit i of four bytes is the fifth of input i. */
TYPE_INLINE void nibbles_add_fifth(const uint8_t *from, uint32_t q[8])
{
    uint32_t bits;
    memcpy(&bits, from, 4);
    for (unsigned i = 0; i < 8; i++) {
        const uint32_t four = bits >> 4 * i & 15;
        q[i] |= (four * 0x00204081u & 0x01010101u) << 4; /* bit j goes to byte j */
    }
}

#endif
