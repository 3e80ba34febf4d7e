/* cli/cluster/ticket: a join token as the text that people carry to the new host: who the coordinators are, and the secret half of the
 * key that they let in.
 *
 * One line: "shoal-join-", then the encoded TICKET and 4 bytes of its hash in the letters of base64url (RFC 4648), which no shell
 * treats in its own way. Blanks and line ends between them don't matter. */
#ifndef SHOAL_CLI_CLUSTER_TICKET_H
#define SHOAL_CLI_CLUSTER_TICKET_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/status.h"
#include "proto/proto.h"

enum { TICKET_TEXT_MAX = 16384 };

void ticket_write(const struct proto_ticket *ticket, struct buf *out);
/* The ticket points into `frame` and the arena, both opened by the caller. INVALID: it is not a token, or not a whole one. */
MUST_CHECK enum status ticket_read(const char *text, struct buf *frame, struct arena *arena, struct proto_ticket *out,
                                   struct error *error);

#endif
