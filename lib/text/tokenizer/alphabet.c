/* alphabet: the printable bytes of Latin-1 stand for themselves; the 68 others follow in order from U+0100 on (0x00 to
 * 0x20, 0x7f to 0xa0, 0xad). */
#include "text/tokenizer/alphabet.h"

enum { FIRST = 0x100, OTHERS = 68, LOW_OTHERS = 0x21 };

static inline uint8_t *spell(uint8_t *to, uint8_t byte)
{
    if (byte >= LOW_OTHERS && byte < 0x7f) {
        *to = byte;
        return to + 1;
    }
    uint32_t character = byte;
    if (byte < LOW_OTHERS)
        character = FIRST + byte;
    else if (byte <= 0xa0)
        character = FIRST + LOW_OTHERS + (byte - 0x7fU);
    else if (byte == 0xad)
        character = FIRST + OTHERS - 1;
    to[0] = (uint8_t)(0xc0 | character >> 6);
    to[1] = (uint8_t)(0x80 | (character & 0x3f));
    return to + 2;
}

void alphabet_append(uint8_t byte, struct buf *out)
{
    alphabet_spell(bytes_of(&byte, 1), out);
}

void alphabet_spell(struct bytes text, struct buf *out)
{
    uint8_t *begin = buf_reserve(out, 2 * text.length), *to = begin;
    if (begin == NULL)
        return;
    for (size_t i = 0; i < text.length; i++)
        to = spell(to, text.data[i]);
    *to = 0;
    out->length += (size_t)(to - begin);
}

int alphabet_byte(uint32_t character)
{
    if ((character >= 0x21 && character <= 0x7e) || (character >= 0xa1 && character <= 0xff && character != 0xad))
        return (int)character;
    if (character < FIRST || character >= FIRST + OTHERS)
        return -1;
    uint32_t n = character - FIRST;
    return n < LOW_OTHERS ? (int)n : n < OTHERS - 1 ? (int)(0x7f + n - LOW_OTHERS) : 0xad;
}
