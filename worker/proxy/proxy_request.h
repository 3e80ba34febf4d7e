/* worker/proxy/proxy_request: what a stream of token ids asks of the server. See `check` and `call` in struct proxy_path. */
#ifndef SHOAL_WORKER_PROXY_PROXY_REQUEST_H
#define SHOAL_WORKER_PROXY_PROXY_REQUEST_H

#include "worker/proxy/proxy_stream.h"

MUST_CHECK enum status proxy_request_check(const struct target *target, const struct engine_request *request,
                                           const struct request_extras *extras, struct error *error);
enum proxy_next proxy_request_write(struct proxy_stream *stream, const char *cache_salt, struct buf *body,
                                    struct error *error);

#endif
