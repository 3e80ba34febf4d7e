/* json_quick: reads most JSON many times as fast as jansson, which looks at each byte through several calls.
 *
 * It makes the same tree, and gives up on whatever it isn't sure of: all that is wrong or rare, such as integers of more than
 * 18 digits. json_parse then asks jansson, whose word decides and whose reasons users read. The reader is for this folder alone. */
#ifndef SHOAL_BASE_JSON_JSON_QUICK_H
#define SHOAL_BASE_JSON_JSON_QUICK_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

struct json;

struct json *json_quick_read(struct bytes text); /* NULL: ask jansson */

/* How many bytes from the first on stand for themselves in a string: ASCII without controls, quotes and backslashes. */
size_t json_plain_length(const uint8_t *text, size_t length);

#endif
