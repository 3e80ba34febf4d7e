/* router/streams/router_passed: the path (struct request_path) on which a server gets a body, and answers in pieces (proto/passed.h).
 *
 * Such an answer can go on elsewhere only at some points, so it never leaves its engine to wait. Its parts are held here instead, while its budget
 * does not cover them, while its client does not read, or until its end if it is not streamed. They are paid for when they are delivered.
 * A stream whose server has finished while parts are held is PARKED.
 *
 * Some servers count only at the end. Their parts are delivered while the budget covers the most that the prompt and those parts can be,
 * and are paid for by the least that they can be. The server's count settles the rest.
 *
 * Until something is delivered, a stream that loses its replica forgets its answer and begins again. After that it goes on from its
 * resume point (proto/foreign/resume_point.h), or fails if it has none. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_PASSED_H
#define SHOAL_ROUTER_STREAMS_ROUTER_PASSED_H

#include "router/core/router_internal.h"

extern const struct request_path router_passed_path;

/* Sound replicas may answer a chat in other words. So a probe's answer only says whether its text is empty, one byte repeated, or neither. */
void passed_note_probe(struct checkup_answer *answer, struct bytes piece);

#endif
