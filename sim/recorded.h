/* sim/recorded: a model's real traffic, as its routers have recorded it: a trace, and what each request got. Pure. */
#ifndef SHOAL_SIM_RECORDED_H
#define SHOAL_SIM_RECORDED_H

#include "proto/proto.h"
#include "sim/trace.h"

struct recorded_request {
    double ttft_s, total_s, wake_s;
    uint32_t cached_tokens;
    uint32_t repeated_tokens; /* as in traffic/repeats, like the next */
    uint32_t follower;
};

struct recorded {
    struct trace trace;                /* its contents are numbered again, so it has none of the hashes */
    struct recorded_request *requests; /* [trace.count] */
};

/* Of shapes in the order of their arrival. Free the result in any case. */
MUST_CHECK enum status recorded_make(const struct proto_shape *shapes, size_t count, struct recorded *out,
                                     struct error *error);
void recorded_free(struct recorded *recorded); /* zeros are fine */

#endif
