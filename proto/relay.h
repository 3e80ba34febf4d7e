/* relay: how a member answers an operator's question.
 *
 *   operator ──relay_ask──▶ leader ──relay_ask──▶ agent or router, on the connection that it has dialled
 *            ◀────relay────        ◀────relay────
 *
 * The question and its answer are frames inside these. The leader checks the operator's access by the question's opcode, and refuses
 * for a member that is silent or too old. A coordinator answers for itself, also without a leader. Nobody keeps anything for the
 * operator, who repeats a lost question and asks for one bounded part at a time: so a slow reader holds nothing up.
 *
 * A router may take the operator's place for two questions to a router: requests_ask and shapes_ask.
 *
 * A new question needs its two messages, a branch in the member's relay_respond, and perhaps a row in fsm_rights.c. */
#ifndef SHOAL_PROTO_RELAY_H
#define SHOAL_PROTO_RELAY_H

#include "proto/proto.h"

enum { RELAY_ANSWER_BYTES_MAX = 128 << 10, RELAY_LOG_PART_BYTES = 64 << 10 };

/* Appends the answer's frame, or says why there is none. */
typedef enum status relay_respond(void *context, const struct proto_message *question, struct buf *answer,
                                  struct error *error);

/* The RELAY frame for the way back: buf_free. */
struct buf relay_answer(const struct proto_relay_ask *ask, relay_respond *respond, void *context);
/* What every member can answer: log_ask, from base/log_tail. Anything else is UNSUPPORTED. */
relay_respond relay_own_log;
/* The part that is asked for of a log of `end` bytes, within its last LOG_TAIL_BYTES. Of its data, only the length is set. */
struct proto_log_part relay_log_part(const struct proto_log_ask *ask, uint64_t log, uint64_t end);

#endif
