/* worker/proxy/proxy_decoding: finds a server that still computes prompts, but no longer decodes.
 *
 * Each new request gets a first token from such a server, which counts as progress. So a second clock runs while requests get their
 * first tokens and none gets another. That alone proves nothing, because a healthy server may hold tokens back: its parser may buffer a
 * long tool call, for example. So after a quarter of the stall limit the proxy sends a canary for two tokens. The server hangs if the
 * canary gets the first one, and then no stream advances for the whole limit.
 *
 * A transcription comes whole, so there the server's counters take the place of the streams. Nothing is held back from them, and no
 * canary is needed. A server that works for minutes on one recording counts tokens all the time.
 *
 * A parser may hold back first tokens too, and the streams then look like open prompts. If the server publishes the time of its steps,
 * as SGLang does, its counter of computed prompts also starts the clock, and only that time excuses it.
 *
 * The clock stops while the server has a reason not to decode. SGLang, for example, computes all waiting prompts first. */
#ifndef SHOAL_WORKER_PROXY_PROXY_DECODING_H
#define SHOAL_WORKER_PROXY_PROXY_DECODING_H

#include "worker/proxy/proxy_state.h"

void proxy_decoding_note_ids(struct proxy *proxy, const struct entry *entry); /* it has got some */
void proxy_decoding_note_load(struct proxy *proxy);                           /* the server has published it */
bool proxy_decoding_watch(struct proxy *proxy, uint64_t passed_us);           /* false: the server hangs */

#endif
