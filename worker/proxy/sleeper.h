/* worker/proxy/sleeper: puts a server without streams to sleep, and wakes it.
 *
 *   AWAKE ──▶ UNLOADING ──▶ NOTING ──probe──▶ FALLING ──200──▶ ASLEEP ──▶ RISING ──200──▶ CHECKING ──the same answer──▶ AWAKE
 *
 * Woken servers have written nonsense, and routers can't judge a lone replica. So the server answers one probe before its sleep and
 * again after it, and every token must be equal: the process is idle, and a false alarm costs only a cold start. LoRA adapters are
 * unloaded before the sleep, so that the server reads them from their files again.
 *
 * A sleeping server passes its health check but never answers, so it is asked nothing. Any failure, and a phase that
 * outlasts the limit, ends in BROKEN. Pure: its calls are among the proxy's actions. */
#ifndef SHOAL_WORKER_PROXY_SLEEPER_H
#define SHOAL_WORKER_PROXY_SLEEPER_H

#include "worker/proxy/passed.h"
#include "worker/proxy/proxy.h"

enum { SLEEPER_PROBE_TOKENS = 16 };

enum sleeper_phase {
    SLEEPER_AWAKE,
    SLEEPER_UNLOADING,
    SLEEPER_NOTING,
    SLEEPER_FALLING,
    SLEEPER_ASLEEP,
    SLEEPER_RISING,
    SLEEPER_CHECKING,
    SLEEPER_BROKEN
};

struct sleeper {
    /* The caller sets this, and zeroes the rest. */
    struct proxy *proxy;

    enum sleeper_phase phase;
    uint64_t phase_us;
    unsigned refusals; /* of this sleep */
    struct error failure;
    uint32_t before[SLEEPER_PROBE_TOKENS], answer[SLEEPER_PROBE_TOKENS]; /* each id + 1, and then zeros */
    struct passed_gist gist_before, gist;                                /* instead, of a passed model */
    size_t answer_tokens;
    float *vector; /* an embedding model's answer before the sleep */
    uint32_t vector_length;
};

void sleeper_sleep(struct sleeper *sleeper, uint64_t now_us); /* while AWAKE */
void sleeper_wake(struct sleeper *sleeper, uint64_t now_us);  /* while ASLEEP */
/* After whatever happens, unless it is AWAKE. It takes all of the proxy's results. */
void sleeper_step(struct sleeper *sleeper, uint64_t now_us);
void sleeper_free(struct sleeper *sleeper);

#endif
