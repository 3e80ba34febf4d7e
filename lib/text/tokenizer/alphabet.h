/* text/tokenizer/alphabet: GPT-2's alphabet, in which every byte is one printable character. Pure. */
#ifndef SHOAL_TEXT_TOKENIZER_ALPHABET_H
#define SHOAL_TEXT_TOKENIZER_ALPHABET_H

#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"

/* Appends the character that stands for the byte: itself where it is printable in Latin-1, else from U+0100 on. */
void alphabet_append(uint8_t byte, struct buf *out);
/* The same for each byte of a text. */
void alphabet_spell(struct bytes text, struct buf *out);
/* The byte that a character stands for, or -1. */
int alphabet_byte(uint32_t character);

#endif
