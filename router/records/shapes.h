/* router/records/shapes: a router's record of its recent traffic, for `shoal advise`, `shoal workload --from-cluster` and the console.
 *
 * A shape has a request's times and lengths, and hashes that show which prompts begin alike. It names its tenant and key, and has no
 * text. The hashes are keyed with the tenant's secret, so all routers agree on them, and nobody else can test a guess. A tenant with a
 * residency rule gets none. A shape takes about 150 bytes, and 4 or 8 for each 512 tokens. The oldest go when the memory is full, or after a day. Pure. */
#ifndef SHOAL_ROUTER_RECORDS_SHAPES_H
#define SHOAL_ROUTER_RECORDS_SHAPES_H

#include "base/list.h"
#include "proto/proto.h"

enum { SHAPE_BLOCK_TOKENS = 512, SHAPE_REPLICAS_MAX = 4096 };

struct request;
struct view;

struct shapes {
    struct list all; /* in the order of their ends */
    size_t bytes, bytes_max;
    uint64_t last; /* the newest one's number */
    uint64_t complete_since_us;
};

void shapes_init(struct shapes *shapes, size_t bytes_max, uint64_t wall_us);
void shapes_free(struct shapes *shapes);
/* The request ends now. Each of its streams counts that a replica has worked on. */
void shapes_add(struct shapes *shapes, const struct request *request, const struct view *view, bool was_left,
                uint64_t now_us);
/* Appends a SHAPES frame with as many as fit. UNSUPPORTED: the record is switched off. */
MUST_CHECK enum status shapes_answer(const struct shapes *shapes, const struct proto_shapes_ask *ask, uint64_t wall_us,
                                     struct buf *out, struct error *error);

#endif
