/* router/request/record: what a router must know to go on with another one's answer, beside the submit that it is part of: what the
 * client gets to see, and how its text is read. Not the prompt's text, whose ids are in the submit.
 *
 * It lies with the engine that has the stream; a router that finds it there makes a request of it, whose answer goes the same
 * way as before. Pure. */
#ifndef SHOAL_ROUTER_REQUEST_RECORD_H
#define SHOAL_ROUTER_REQUEST_RECORD_H

#include <stdbool.h>

#include "base/buf.h"
#include "proto/proto.h"
#include "router/request/stream.h"

/* Can another router go on with the request's answer? Streams only, of one prompt that isn't echoed. */
bool record_is_wanted(const struct request *request);
/* False: it is too long, and nobody will. */
bool record_write(const struct stream *stream, struct buf *out);

/* What belongs to a stream, and not to its request. */
struct record_stream {
    struct bytes model; /* the view has it under this name */
    uint32_t max_tokens;
    uint64_t cached_told;
};
/* Fills the new request, but for whose it is, and its words; its views point into request->record. False: no router of this
 * release has written it. */
bool record_read(struct request *request, const struct proto_submit *submit, struct record_stream *out);

#endif
