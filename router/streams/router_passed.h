/* router/streams/router_passed: a passed stream's answer, from its server's pieces to its client (proto/passed.h).
 *
 * Such an answer can go on elsewhere only at some points, so it never leaves its engine to wait. Its parts are held here instead, while its budget
 * does not cover them, while its client does not read, or until its end if it is not streamed. They are paid for when they are delivered.
 * A stream whose server has finished while parts are held is PARKED.
 *
 * Some servers count only at the end. Their parts are delivered while the budget covers the most that the prompt and those parts can be,
 * and are paid for by the least that they can be. The server's count settles the rest.
 *
 * Until something is delivered, a stream that loses its replica forgets its answer and begins again. After that it goes on from its
 * resume point (proto/resume_point.h), or fails if it has none. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_PASSED_H
#define SHOAL_ROUTER_STREAMS_ROUTER_PASSED_H

#include "router/core/router_internal.h"

enum passed_took {
    PASSED_TOOK,
    PASSED_MALFORMED, /* another replica may do better */
    PASSED_ENDED      /* any replica would answer alike, so the request has failed */
};

/* Adds the piece's stand-ins and holds its parts. */
enum passed_took passed_take(struct router *router, struct stream *stream, const struct proto_stream_tokens *tokens);
/* Its server has finished, with the reason "stop" or "length". */
void passed_finish(struct router *router, struct stream *stream, const char *reason);
/* Fails the request for an answer that shoal can't carry. No replica is blamed, and no other is asked. */
void passed_reject(struct router *router, struct stream *stream, struct bytes why);
/* Delivers what it may, and ends the stream if that was all. */
void passed_deliver(struct router *router, struct stream *stream);
/* Its budget has no more. It ends with what is covered, or with `error` if even its prompt is not. */
void passed_cut(struct router *router, struct stream *stream, const struct openai_error *error);
/* It has begun, and has lost its replica for that reason. False: it can neither restart nor resume, so its request has failed. */
bool passed_go_on(struct router *router, struct stream *stream, struct bytes why);
/* Sound replicas may answer a chat in other words. So a probe's answer only says whether its text is empty, one byte repeated, or neither. */
void passed_note_probe(struct checkup_answer *answer, struct bytes piece);

#endif
