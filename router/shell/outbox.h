/* router/shell/outbox: what leaves the router, and must not get ahead of its usage journal.
 *
 * The ledger is committed before anything goes to a client, to the leader or into a batch's record, and before a call to a provider.
 * While its disk does not respond,
 * the output of requests that spend from a budget waits here, in order, and so do the commits of batches. The leader hears nothing
 * of usage and leases. All other output goes on. Beyond OUTBOX_BYTES_MAX, a request that would have to wait is aborted.
 *
 * A commit or a write costs more than making a token's event. So a busy router holds what its engines send until the loop's turn ends,
 * and a very busy one writes to a stream only once a tick. Its first and last events never wait for that. */
#ifndef SHOAL_ROUTER_SHELL_OUTBOX_H
#define SHOAL_ROUTER_SHELL_OUTBOX_H

#include "router/fleet/actions.h"

enum { OUTBOX_BYTES_MAX = 256 << 20 };

struct outbox;
struct shell;

struct outbox *outbox_open(struct shell *shell);
void outbox_close(struct outbox *outbox);
/* After each step of the core: takes the spendings from its actions. */
void outbox_note_step(struct outbox *outbox);
/* These three may step the core. The action is a client's, STORE or ASK_LEADER. */
void outbox_perform(struct outbox *outbox, const struct router_action *action, struct bytes payload, bool may_wait);
void outbox_end_turn(struct outbox *outbox);
void outbox_tick(struct outbox *outbox);
/* The disk has not responded for so long that new requests under a budget should go elsewhere. */
bool outbox_is_stalled(const struct outbox *outbox);

#endif
