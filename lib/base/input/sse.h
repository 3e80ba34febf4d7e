/* input/sse: reads the `data` and `id` fields of server-sent events (WHATWG HTML, 9.2), however the bytes are divided.
 *
 * It reads them as model servers write them: a line ends with LF or CR LF, and an event has one line of data, which is
 * returned at once and not after the empty line. Comments and other fields are skipped. It keeps at most one line. Pure. */
#ifndef SHOAL_BASE_INPUT_SSE_H
#define SHOAL_BASE_INPUT_SSE_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/bytes.h"

struct sse {
    struct buf line;
    bool is_in_line;
    bool overflow; /* a line was too long, and nothing after it is read */
};

enum sse_field { SSE_NONE, SSE_DATA, SSE_ID };

void sse_init(struct sse *sse, size_t line_bytes_max);
void sse_free(struct sse *sse); /* it may then read another stream */
/* Advances `input` past the next field. SSE_NONE: all of it is used up. `value` may point into the input, and lasts at most
 * until the next call. */
enum sse_field sse_next(struct sse *sse, struct bytes *input, struct bytes *value);

#endif
