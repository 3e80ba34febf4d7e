/* worker/proxy/proxy_turns: which stream goes to the server next, and which leaves it again.
 *
 * A server's queue can't be reordered. So while several keys share the server, it gets only the streams that it has room for, and a few
 * *spare* ones, which keep its batch full. The others wait here, in the order of the account. A server that has other clients would give
 * that room to them, so it is not limited. */
#ifndef SHOAL_WORKER_PROXY_PROXY_TURNS_H
#define SHOAL_WORKER_PROXY_PROXY_TURNS_H

#include "worker/proxy/proxy_state.h"

void proxy_note_room(struct proxy *proxy);          /* the server has published its load */
struct entry *proxy_take_turn(struct proxy *proxy); /* the stream to send now; NULL: none */
bool proxy_make_room(struct proxy *proxy);          /* for the next one; false: no stream has left the server */
/* `ahead` has got its first id. A stream that higher tiers have passed for too long is sent again, with their priority. */
void proxy_note_overtaken(struct proxy *proxy, const struct entry *ahead);

#endif
