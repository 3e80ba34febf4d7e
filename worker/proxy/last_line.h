/* worker/proxy/last_line: picks the line of a server's output that best says why it failed.
 *
 * The very last line seldom does: a stack trace and the messages of cleaning up follow the cause. Pure. */
#ifndef SHOAL_WORKER_PROXY_LAST_LINE_H
#define SHOAL_WORKER_PROXY_LAST_LINE_H

#include <stdint.h>

#include "base/bytes.h"

enum { LAST_LINE_BYTES = 300, LAST_LINE_AGE_US = 60000000 };

/* Starts as zeros. */
struct last_line {
    char text[LAST_LINE_BYTES];
    unsigned weight;
    uint64_t heard_us;
    bool cause_follows; /* the line before has announced it */
};

void last_line_hear(struct last_line *last, struct bytes line, uint64_t now_us);
/* Printable ASCII. "": no line of the last LAST_LINE_AGE_US tells of a failure. */
const char *last_line_text(const struct last_line *last, uint64_t now_us);

#endif
