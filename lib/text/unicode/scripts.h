/* text/unicode/scripts: which script a character is of, as the reference's pre-tokenizer UnicodeScripts has it. */
#ifndef SHOAL_TEXT_UNICODE_SCRIPTS_H
#define SHOAL_TEXT_UNICODE_SCRIPTS_H

#include <stdint.h>

/* 0: of any script (a space, or what the reference's table lacks). The other numbers only tell one from another; kana
 * count as Han. */
int scripts_of(uint32_t point);

#endif
