/* backlog: see backlog.h. */
#include "net/http/backlog.h"

enum { BACKLOG_BYTES_MAX = 1 << 30, CAPACITY_KEPT_MAX = 16 << 10 };

void backlog_init(struct backlog *backlog)
{
    buf_init(&backlog->buffer, BACKLOG_BYTES_MAX);
    backlog->taken = 0;
}

struct bytes backlog_bytes(const struct backlog *backlog)
{
    return bytes_of(buf_text(&backlog->buffer) + backlog->taken, backlog->buffer.length - backlog->taken);
}

void backlog_take(struct backlog *backlog, size_t count)
{
    backlog->taken += count;
    if (backlog->taken == backlog->buffer.length && backlog->buffer.capacity > CAPACITY_KEPT_MAX) {
        buf_free(&backlog->buffer);
        backlog->taken = 0;
    } else if (backlog->taken >= backlog->buffer.length / 2) { /* no more bytes move than were taken */
        buf_consume(&backlog->buffer, backlog->taken);
        backlog->taken = 0;
    }
}
