/* text/unicode/span: a part of a text that the client wrote. Control tokens never match where they touch such a byte.
 */
#ifndef SHOAL_TEXT_UNICODE_SPAN_H
#define SHOAL_TEXT_UNICODE_SPAN_H

#include <stddef.h>

struct span {
    size_t begin, end; /* in bytes; end is the first behind it */
};

#endif
