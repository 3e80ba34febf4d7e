/* worker/proxy/proxy: a foreign inference server as an engine: streams in, HTTP calls out, and back.
 *
 *   ASKING ─────answers─────▶ WARMING ──one token──▶ SERVING
 *      └────────────────────────┴──────────────────────┴──▶ BROKEN
 *
 * A server that shoal's own flags didn't start may not work as its kind. If it says so before it serves, the proxy starts
 * over with the kind's fallback.
 *
 * Loading and warming up take as long as they take. A server that serves is judged by progress, never by its health
 * endpoint: if streams wait for stall_us without an id or a change of its counters, it has hung. So has a server that
 * makes only first tokens (proxy_decoding.c), or has lost a rank (proxy_ranks.c). After a fault of one stream, a request for one token shows whether the
 * fault is the whole server's.
 *
 * Streams wait here while the server has enough prompts to stay busy (sched/engine/intake), or no free slot, or is still to load their
 * LoRA adapter. They go in the order of its account (sched/fair), and one that is paused waits here again (sched/engine/pause).
 * Memory is bounded by the streams that the caller admits. Pure; one thread. */
#ifndef SHOAL_WORKER_PROXY_PROXY_H
#define SHOAL_WORKER_PROXY_PROXY_H

#include "worker/proxy/proxy_adapters.h"
#include "worker/proxy/proxy_costs.h"

struct proxy *proxy_new(const struct proxy_config *config);
void proxy_free(struct proxy *proxy); /* after proxy_stop and its actions */

/* ---- what happens ---- */

void proxy_tick(struct proxy *proxy, uint64_t now_us);          /* every 50 to 100 ms, from the server's start on */
void proxy_note_compiler(struct proxy *proxy, uint64_t now_us); /* one of the server's has used processor time */
void proxy_received(struct proxy *proxy, uint64_t call, unsigned status, struct bytes part, uint64_t now_us);
/* `broken` is NULL after a whole answer. */
void proxy_ended(struct proxy *proxy, uint64_t call, unsigned status, const struct error *broken, uint64_t now_us);
/* A batch of KV events. After one that it can't read, it guesses for good, and `events_fault` says why. */
MUST_CHECK enum status proxy_hear_events(struct proxy *proxy, struct bytes batch);
/* While SERVING. Copies the request and takes its binding, images and body. A refusal is a result. The handle is not 0. */
void proxy_submit(struct proxy *proxy, const struct engine_request *request, const struct request_extras *extras,
                  uint64_t now_us);
void proxy_cancel(struct proxy *proxy, uint64_t handle, uint64_t now_us); /* unknown: ignored */
void proxy_stop(struct proxy *proxy); /* the last event: it drops all streams, and closes all calls */

/* ---- what comes of it ---- */

/* The oldest action; false: there is none. After each event the caller performs all of them in order, and frees their bodies. */
bool proxy_next_action(struct proxy *proxy, struct proxy_action *out);
bool proxy_is_busy(const struct proxy *proxy);      /* it has calls by whose progress the server is judged */
bool proxy_stands_still(const struct proxy *proxy); /* it, or one of its ranks, has work and does not get on */
/* The oldest result, until proxy_result_free; NULL: none. */
struct proxy_result *proxy_result(const struct proxy *proxy);
size_t proxy_results_before_error(const struct proxy *proxy, size_t count_max);

#endif
