/* worker/proxy/proxy_turns: which stream goes to the server next, and which leaves it again.
 *
 * A server's queue can't be reordered. So while several keys share the server, it gets only the streams that it has room for, and a few
 * *spare* ones, which keep its batch full. The others wait here, in the order of the account. A server that has other clients would give
 * that room to them, so it is not limited.
 *
 * The server never gets more prompts than keep it busy (sched/engine/intake). A long one that it computes makes way for one that goes
 * before it (sched/waiting): the proxy closes its request, and sends it again in its turn. The server then finds the computed part in its prefix cache. */
#ifndef SHOAL_WORKER_PROXY_PROXY_TURNS_H
#define SHOAL_WORKER_PROXY_PROXY_TURNS_H

#include "worker/proxy/proxy_state.h"

void proxy_note_room(struct proxy *proxy);          /* the server has published its load */
struct entry *proxy_take_turn(struct proxy *proxy); /* the stream to send now; NULL: none */
void proxy_note_progress(struct proxy *proxy); /* gives the prompts in the server the places of what is left of them */
void proxy_make_way(struct proxy *proxy);      /* for the next one, if the server has enough prompts without it */
bool proxy_make_room(struct proxy *proxy);     /* for the next one; false: no stream has left the server */

#endif
