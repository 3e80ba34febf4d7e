/* worker/shell/own: our own engine as a runner: its thread, and the two bounded rings between it and the loop's thread.
 *
 *   loop thread ──commands──▶ engine thread        submit, cancel, fetch, snapshot, stop
 *   loop thread ◀──reports─── engine thread        ready, failed, step, leaving, refused, snapshot, ended
 *
 * A third party is the link thread (pulls.h): a stream whose prefix another replica holds may be fetched from there
 * while others are computed, and blocks are pinned here for siblings that fetch. The engine's thread decides and never
 * waits for it, but when there is nothing else to do.
 *
 * Elements are allocated by who pushes and freed by who pops. A full command ring is back-pressure for the routers
 * (STATUS_FULL); a full report ring makes the engine's thread wait for the loop. While the engine has nothing to do its
 * thread sleeps. The engine itself is touched by its own thread only. */
#ifndef SHOAL_WORKER_SHELL_OWN_H
#define SHOAL_WORKER_SHELL_OWN_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/ring.h"
#include "net/loop.h"
#include "worker/engine/links/chain.h"
#include "worker/engine/links/pulls.h"
#include "worker/engine/links/tier.h"
#include "worker/engine/replica.h"
#include "worker/runner/options.h"
#include "worker/runner/runner.h"

struct own_runner {
    const struct shell_options *options;
    struct chain chain;          /* the other ranks and stages */
    bool chain_lost;             /* under the mutex */
    struct pulls *_Atomic pulls; /* NULL: not open; made by the engine's thread, ended by runner_join */
    struct error link_failure;   /* why there are none; settled before REPORT_READY */
    bool pulls_ready;            /* under the mutex: it has results */
    /* The engine's thread's: */
    uint32_t fetching;     /* pulls under way */
    uint32_t ahead;        /* of them, those that no stream waits for */
    uint64_t ahead_last;   /* number of the newest */
    struct list put_aside; /* submits whose prefix another pull brings in part: then they look for the rest */
    unsigned stages_asked, stages_lacking; /* for an adapter: those that have not answered; those that have no files */
    bool has_news;                         /* of pulls, that came while it waited for those answers */
    uint64_t due_s;                        /* an idle engine takes a step then, to end pins */
    struct tier *tier;                     /* the engine's thread's; NULL: there is none */
    char *tier_path;                       /* in the job's folder; NULL: the tier is not there */
    struct engine_config config;
    struct loop_wake *wake; /* the loop's: there are reports */
    struct ring commands, reports;
    pthread_mutex_t mutex;
    pthread_cond_t changed; /* a command was pushed, or reports were popped */
    struct pool_thread *thread;
    struct replica replica; /* the engine thread's */
    bool stopping;          /* the engine thread's, like */

    uint64_t handle_last; /* of the submits that it took */
    double pull_token_s;  /* by the last link that it thought of, or as long as there was none, by what to expect */
};

/* Starts the thread. The options must outlive it. */
struct runner own_start(struct own_runner *runner, const struct shell_options *options,
                        const struct engine_config *config, const struct chain_config *chain, struct loop_wake *wake);

#endif
