/* router/openai/answer/passed_state: what a passed stream has got from its server, and not yet delivered (router_passed.h). */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_PASSED_STATE_H
#define SHOAL_ROUTER_OPENAI_ANSWER_PASSED_STATE_H

#include "base/array.h"
#include "proto/foreign/resume_point.h"
#include "router/openai/answer/deltas.h"
#include "router/openai/passed/passed_body.h"

struct held_part {
    struct part part;
    bool is_score; /* instead, it is an entry of the log-probabilities */
    uint32_t made; /* tokens of the answer, up to its end: at least, */
    uint32_t most; /* and at most */
};

struct stream_passed {
    ARRAY(struct held_part) held;
    struct buf text;  /* of those */
    size_t delivered; /* of those */
    struct deltas deltas;
    /* The answer's tokens and bytes at the server's last count. */
    size_t counted_tokens, counted_bytes;
    struct bytes stop;               /* of the request's, the one that has ended it */
    const char *end;                 /* why its server has finished; NULL: it has not */
    bool ends_in_calls, is_filtered; /* by the server's finish reason */
    struct resume_point point;
    /* Reasoning tokens: at that point, and before the server's current call. */
    uint64_t point_thoughts, earlier_thoughts;
};

struct request_passed {
    struct passed_body *bodies; /* one for each prompt */
    size_t count, counted;
};

static inline void passed_state_free(struct stream_passed *passed)
{
    ARRAY_FREE(&passed->held);
    buf_free(&passed->text);
    resume_point_free(&passed->point);
    deltas_free(&passed->deltas);
}

#endif
