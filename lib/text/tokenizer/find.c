/* find: see find.h. */
#include "text/tokenizer/find.h"

#include <string.h>

enum { SHORT = 4 }; /* so that looking at every first byte stays linear */

const uint8_t *find_text(struct bytes text, struct bytes part)
{
    if (text.length == 0 || part.length > text.length)
        return NULL;
    if (part.length == 0 || part.length > SHORT)
        return memmem(text.data, text.length, part.data, part.length);
    const uint8_t *last = text.data + (text.length - part.length);
    for (const uint8_t *at = text.data; at <= last; at++) {
        at = memchr(at, part.data[0], (size_t)(last - at) + 1);
        if (at == NULL || memcmp(at, part.data, part.length) == 0)
            return at;
    }
    return NULL;
}
