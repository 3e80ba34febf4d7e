/* router/openai/answer/passed_state: what a passed stream has got from its server, and not yet delivered (router_passed.h). */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_PASSED_STATE_H
#define SHOAL_ROUTER_OPENAI_ANSWER_PASSED_STATE_H

#include "base/array.h"
#include "router/openai/answer/openai_parts.h"
#include "router/openai/passed/passed_body.h"

struct held_part {
    struct part part;
    bool is_score; /* instead, it is an entry of the log-probabilities */
    uint32_t made; /* tokens of the answer, up to its end */
};

struct stream_passed {
    ARRAY(struct held_part) held;
    struct buf text;  /* of those */
    size_t delivered; /* of those */
    size_t calls;
    int64_t call_index;  /* the server's, of the last one */
    struct bytes stop;   /* of the request's, the one that has ended it */
    const char *end;     /* why its server has finished; NULL: it has not */
    struct json *answer; /* of a class or a transcription */
    bool has_delivered;
    size_t reached_ids; /* the most that an earlier attempt had */
};

struct request_passed {
    struct passed_body *bodies; /* one for each prompt */
    size_t count, counted;
    size_t vector_length; /* of its answers; 0: none has come */
};

#endif
