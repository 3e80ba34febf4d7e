/* net/http/backlog: the bytes of a response that wait for a slow client, first in, first out.
 *
 * Taking bytes from the front costs constant amortized time for each byte, however many wait. Pure. */
#ifndef SHOAL_NET_HTTP_BACKLOG_H
#define SHOAL_NET_HTTP_BACKLOG_H

#include "base/buf.h"

struct backlog {
    struct buf buffer; /* the owner appends to it, and frees it */
    size_t taken;      /* from its front */
};

void backlog_init(struct backlog *backlog);
struct bytes backlog_bytes(const struct backlog *backlog);
void backlog_take(struct backlog *backlog, size_t count);

#endif
