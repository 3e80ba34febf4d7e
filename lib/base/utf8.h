/* base/utf8: UTF-8 as Unicode defines it (no surrogates, no overlongs, at most U+10FFFF). Pure. */
#ifndef SHOAL_BASE_UTF8_H
#define SHOAL_BASE_UTF8_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/check.h"

bool utf8_valid(struct bytes text);
size_t utf8_valid_prefix(struct bytes text); /* the length of the longest that is well-formed */

/* The length of the character at text[0]: 1..4, 0 when text is a prefix of one (needs more), or −n: the
 * first n bytes are a maximal ill-formed part, which errors="replace" turns into one U+FFFD.
 * By Unicode 15, table 3-7: the lead byte gives the range of the second, and all further ones are 80..BF. */
static inline int utf8_measure(struct bytes text)
{
    CHECK(text.length > 0);
    const uint8_t lead = text.data[0];
    if (lead < 0x80)
        return 1;
    if (lead < 0xc2 || lead > 0xf4)
        return -1;
    const int length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
    uint8_t low = lead == 0xe0 ? 0xa0 : lead == 0xf0 ? 0x90 : 0x80;
    uint8_t high = lead == 0xed ? 0x9f : lead == 0xf4 ? 0x8f : 0xbf;
    for (int i = 1; i < length; i++, low = 0x80, high = 0xbf) {
        if ((size_t)i >= text.length)
            return 0;
        if (text.data[i] < low || text.data[i] > high)
            return -i;
    }
    return length;
}

/* The length of the character at text[0]; 0 if it is ill-formed or cut off. */
static inline size_t utf8_character_bytes(struct bytes text)
{
    const int length = utf8_measure(text);
    return length > 0 ? (size_t)length : 0;
}

/* Returns what utf8_measure does, and sets the code point if that is above 0. */
int utf8_decode(struct bytes text, uint32_t *code_point);
size_t utf8_encode(uint32_t code_point, uint8_t out[4]);
/* Appends text with ill-formed parts replaced by U+FFFD, as Python's bytes.decode("utf-8", "replace"). */
void utf8_replace(struct bytes text, struct buf *out);

#endif
