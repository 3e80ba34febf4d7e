/* base/json/line: JSON that stays one line for every reader. Python's splitlines(), among others, also splits at U+0085, U+2028
 * and U+2029, which JSON allows in strings. Pure. */
#ifndef SHOAL_BASE_JSON_LINE_H
#define SHOAL_BASE_JSON_LINE_H

#include "base/buf.h"

/* Appends JSON text with those three characters escaped. */
void json_line_append(struct buf *out, struct bytes json);

#endif
