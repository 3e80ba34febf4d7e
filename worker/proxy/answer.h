/* worker/proxy/answer: the body of a server's answer as JSON values, however it is cut into parts.
 *
 * A body is one JSON object, or server-sent events with one line of data each. Half of a surrogate pair reads as
 * U+FFFD. Pure. */
#ifndef SHOAL_WORKER_PROXY_ANSWER_H
#define SHOAL_WORKER_PROXY_ANSWER_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/input/sse.h"
#include "base/json/json.h"
#include "base/status.h"

enum { ANSWER_BYTES_MAX = 1 << 20 };

struct answer {
    struct buf text;
    struct sse events;
    size_t taken;   /* bytes of the text that `events` has had */
    size_t skipped; /* bytes since the last value */
    bool has_events;
};

void answer_init(struct answer *answer, size_t bytes_max); /* that may come before the next value */
void answer_free(struct answer *answer);                   /* of zeroed memory, too */
void answer_add(struct answer *answer, struct bytes part);
/* The next value, which the caller frees. has_ended: no more will be added. STATUS_AGAIN: there is none. STATUS_CORRUPT:
 * it is malformed, or an event does not end. STATUS_NO_MEMORY: the one object is too long. */
MUST_CHECK enum status answer_next(struct answer *answer, bool has_ended, struct json **out, struct error *error);

#endif
