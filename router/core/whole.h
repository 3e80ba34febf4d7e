/* router/core/whole: the response to a request that is not streamed, formatted from its finished streams. Pure. */
#ifndef SHOAL_ROUTER_CORE_WHOLE_H
#define SHOAL_ROUTER_CORE_WHOLE_H

#include "base/buf.h"
#include "router/openai/openai_error.h"

enum { WHOLE_BYTES_MAX = 1023 << 20 }; /* with its headers, a response fits a connection's 1 GiB */

struct request;

struct whole {
    struct buf body;    /* its overflow means that the response is too large */
    struct buf headers; /* lines that the endpoint adds */
    const char *content_type;
    struct openai_error failure; /* with a status: it stands in place of the response */
    size_t sent;                 /* of the body, if it leaves in pieces */
};

struct whole *whole_new(size_t bytes_max);
void whole_free(struct whole *whole);                               /* NULL is fine */
void whole_write(const struct request *request);                    /* fills request->whole; any thread */
bool whole_too_large(size_t bytes_max, struct openai_error *error); /* fills *error, and returns false */

#endif
