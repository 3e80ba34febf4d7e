/* bench/response: reads the server-sent events of one streamed completion into its sample.
 *
 * Text, reasoning and tool calls all count as output; an event that has only a role does not. Tokens are counted from
 * `usage` and never from events, since a server may put several into one. What is read does not depend on how the bytes
 * are divided. Pure: the time comes with the bytes. */
#ifndef SHOAL_BENCH_RESPONSE_H
#define SHOAL_BENCH_RESPONSE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/input/sse.h"
#include "base/status.h"
#include "bench/samples.h"

enum { RESPONSE_LINE_BYTES_MAX = 1 << 20 };

struct response {
    struct sample sample;
    unsigned status;   /* HTTP's; 0: none has come */
    uint64_t heard_us; /* when bytes last came, or else when the request was sent */
    bool has_usage, tells_cached;
    char message[SAMPLES_MESSAGE_BYTES]; /* why it failed, safe for a terminal; "": it has not */
    /* Private: */
    struct sse events;
    struct buf error_body;
    bool is_stream, is_finished, is_done;
};

/* `sample` has what is known before the response. */
void response_init(struct response *response, const struct sample *sample);
void response_feed(struct response *response, unsigned status, struct bytes data, uint64_t now_us);
/* Completes the sample and frees the rest. `error` is NULL after a whole HTTP response; else UNREACHABLE, TIMEOUT,
 * CANCELLED, LIMIT (it could not be sent), CORRUPT or CLOSED. */
void response_end(struct response *response, unsigned status, const struct error *error, uint64_t now_us);

#endif
