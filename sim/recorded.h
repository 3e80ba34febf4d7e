/* sim/recorded: a model's real traffic, as its routers have recorded it: a trace, what each request got, and which requests are turns of
 * one conversation.
 *
 * Hashes show only whole blocks of 512 tokens. A request is taken for another's next turn if it begins with all of that one's blocks, is
 * longer, and came after its answer. A block at which unrelated prompts end, as a system prompt's last one, links nothing. Pure. */
#ifndef SHOAL_SIM_RECORDED_H
#define SHOAL_SIM_RECORDED_H

#include "proto/proto.h"
#include "sim/trace.h"

struct recorded_request {
    double ttft_s, total_s, wake_s;
    uint32_t cached_tokens;
    uint32_t repeated_tokens; /* that an earlier prompt had, too */
    uint32_t follower;        /* the index of its next turn; 0: none */
};

struct recorded {
    struct trace trace;                /* its contents are numbered again, so it has none of the hashes */
    struct recorded_request *requests; /* [trace.count] */
    struct proto_shape *shapes;        /* likewise; the caller's */
};

void recorded_sort(struct proto_shape *shapes, size_t count); /* by arrival */
/* Of sorted shapes. Free the result in any case. */
MUST_CHECK enum status recorded_make(struct proto_shape *shapes, size_t count, struct recorded *out,
                                     struct error *error);
void recorded_free(struct recorded *recorded); /* zeros are fine */

#endif
