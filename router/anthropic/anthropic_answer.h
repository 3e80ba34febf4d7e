/* router/anthropic/anthropic_answer: answers of /v1/messages: the message object, and its events.
 *
 * An answer is a list of blocks: thoughts, text, calls, each in its turn:
 *
 *   message_start ─▶ block start ─▶ deltas ─▶ block stop ─▶ … ─▶ message_delta (why it ended, usage) ─▶ message_stop
 *
 * with pings wherever nothing else comes for a while, and at any time an error instead of the rest. A whole answer goes
 * the same way without events, so both have the same blocks. Input tokens are told without those that the prefix cache
 * gave. Owns the texts that are told at the end of their block, and a whole answer's blocks; pure. */
#ifndef SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_ANSWER_H
#define SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_ANSWER_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "router/openai/answer/openai_answer.h"
#include "router/openai/answer/openai_parts.h"

struct anthropic {
    const struct openai_request *asked;
    const char *request_id;
    size_t blocks;       /* begun */
    bool open;           /* the last one goes on: */
    enum part_kind kind; /* CONTENT, REASONING or CALL */
    size_t call;
    bool called;           /* there was one */
    bool has_input;        /* the open call has more than blanks */
    bool has_broken_call;  /* whose arguments are not an object */
    struct buf name, text; /* of a call; of what isn't told as it comes */
    struct buf content;    /* a whole answer's blocks that are done, as JSON, with commas between them */
    const char *reason;    /* why it ended */
    struct bytes stop;     /* by which stop string; empty: by none */
};

struct anthropic *anthropic_new(const struct openai_request *asked, const char *request_id);
void anthropic_free(struct anthropic *anthropic); /* NULL is fine */

/* `events` NULL: none are wanted. */
void anthropic_begin(struct anthropic *anthropic, const struct openai_answer *answer, struct buf *events);
void anthropic_part(struct anthropic *anthropic, const struct openai_answer *answer, enum part_kind kind, size_t call,
                    struct bytes text, struct buf *events);
void anthropic_finish(struct anthropic *anthropic, const struct openai_answer *answer,
                      const struct openai_choice *choice, struct buf *events);
/* Behind it: the last events, or the whole answer. */
void anthropic_write_end(const struct anthropic *anthropic, const struct openai_usage *usage, struct buf *events);
void anthropic_write_whole(const struct anthropic *anthropic, const struct openai_answer *answer,
                           const struct openai_usage *usage, struct buf *out);
/* After the head was sent: the last event. */
void anthropic_write_failed(const struct anthropic *anthropic, const struct openai_error *error, struct buf *events);
void anthropic_write_ping(struct buf *events);

#endif
