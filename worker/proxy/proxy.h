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
 * makes only first tokens (proxy_decoding.c). After a fault of one stream, a request for one token shows whether the
 * fault is the whole server's.
 *
 * Streams wait here while the server has enough prompts to stay busy (sched/engine/intake), or no free slot, or is still to load their
 * LoRA adapter. They go in the order of its account (sched/fair), and one that is paused waits here again (sched/engine/pause).
 * Memory is bounded by the streams that the caller admits. Pure; one thread. */
#ifndef SHOAL_WORKER_PROXY_PROXY_H
#define SHOAL_WORKER_PROXY_PROXY_H

#include "worker/proxy/mirror/mirror.h"
#include "worker/proxy/peers.h"
#include "worker/proxy/proxy_stream.h"

enum { PROXY_CONTEXT_MAX = 1 << 20 }; /* the ids of one submit */
enum { PROXY_ANY_RANK = -1 };         /* the server chooses the data-parallel rank for a call */

enum proxy_phase { PROXY_ASKING, PROXY_WARMING, PROXY_SERVING, PROXY_BROKEN };

struct proxy;

struct proxy_config {
    struct target *target;   /* must outlive the proxy */
    struct peers *peers;     /* likewise; NULL: the server pulls no KV blocks */
    uint64_t settings_hash;  /* of whatever else decides the server's numbers: devices, ranks, arguments */
    uint32_t context_tokens; /* at most; 0: the server's */
    uint64_t stall_us;
    bool lacks_events;   /* it was started without KV events */
    uint32_t data_ranks; /* each has a pool of the size that the server tells; 0 means 1 */
    uint32_t streams;    /* that all ranks run at once, by the server's flag or by assumption */
    bool is_attached;    /* somebody else started the server: it sends no KV events, and may lack our flags */
    /* An HTTP request, by a number that is never used again; without a body it is a GET. Each is closed once, also
     * after proxy_ended. Neither function may call the proxy. */
    void *context;
    void (*open)(void *context, uint64_t call, const char *path, struct bytes body, int data_rank);
    void (*close)(void *context, uint64_t call, bool is_finished); /* true: the server need not be stopped */
};

struct proxy *proxy_new(const struct proxy_config *config);
void proxy_free(struct proxy *proxy); /* closes the calls; NULL is fine */

/* ---- what happens ---- */

void proxy_tick(struct proxy *proxy, uint64_t now_us); /* every 50 to 100 ms, from the server's start on */
void proxy_received(struct proxy *proxy, uint64_t call, unsigned status, struct bytes part, uint64_t now_us);
/* `broken` is NULL after a whole answer. */
void proxy_ended(struct proxy *proxy, uint64_t call, unsigned status, const struct error *broken, uint64_t now_us);
/* While SERVING. Copies the request and takes its binding and images. A refusal is a result. The handle is not 0. */
void proxy_submit(struct proxy *proxy, const struct engine_request *request, uint64_t now_us);
void proxy_cancel(struct proxy *proxy, uint64_t handle, uint64_t now_us); /* unknown: ignored */
/* While it has no streams. STATUS_AGAIN: call it again when a call has ended. STATUS_IO: the server may have kept an adapter. */
MUST_CHECK enum status proxy_unload_adapters(struct proxy *proxy);

/* ---- what comes of it ---- */

enum proxy_phase proxy_phase(const struct proxy *proxy);
const struct error *proxy_failure(const struct proxy *proxy);    /* BROKEN */
const struct engine_info *proxy_info(const struct proxy *proxy); /* SERVING */
uint32_t proxy_slots(const struct proxy *proxy);        /* SERVING: those streams, by what the server has told */
bool proxy_is_busy(const struct proxy *proxy);          /* it has calls by whose progress the server is judged */
bool proxy_has_kv_events(const struct proxy *proxy);    /* otherwise it guesses what the server has cached */
struct mirror *proxy_mirror(const struct proxy *proxy); /* NULL while ASKING */
/* SERVING: what an attached server lacks, and how to start it instead. NULL: nothing. */
const char *proxy_advice(const struct proxy *proxy);
/* The oldest result, until proxy_result_free; NULL: none. */
struct proxy_result *proxy_result(const struct proxy *proxy);
size_t proxy_results_before_error(const struct proxy *proxy, size_t count_max);
void proxy_load(const struct proxy *proxy, struct engine_load *out);

#endif
