/* sched/engine/server_load: what another project's server publishes of its work, for all of its clients and ranks.
 *
 * A figure that it does not publish is NAN, never zero, so every comparison with it is false. The figures are those at the end of
 * a recent step, and lack the requests that came since. */
#ifndef SHOAL_SCHED_ENGINE_SERVER_LOAD_H
#define SHOAL_SCHED_ENGINE_SERVER_LOAD_H

#include <math.h>
#include <stdbool.h>
#include <stdint.h>

enum { SERVER_RANKS_MAX = 64 }; /* whose steps are followed */

enum server_figure {
    SERVER_RUNNING,
    SERVER_WAITING,  /* preempted requests, too */
    SERVER_KV_USAGE, /* the share of the KV cache that requests hold */
    /* Counters since its start: */
    SERVER_PROMPT_TOKENS,   /* of the prompts that have had their first token */
    SERVER_COMPUTED_TOKENS, /* of prompts, without the cached ones */
    SERVER_OUTPUT_TOKENS,
    SERVER_DRAFT_TOKENS, /* of those, the accepted drafts, which took no step of their own */
    SERVER_PREEMPTIONS,
    SERVER_FIGURES
};

struct server_load {
    double of[SERVER_FIGURES];
    /* The waiting requests that others may pass, such as those without room for their adapter. 0: it does not tell. */
    double deferred;
    double first_tokens;     /* those among SERVER_OUTPUT_TOKENS that began an answer. 0: it does not tell */
    bool lacks_open_prompts; /* one that is being computed neither runs nor waits */
    uint32_t ranks;          /* data-parallel ones; at least 1 */
    double steps[SERVER_RANKS_MAX], busy_s[SERVER_RANKS_MAX]; /* counters of each */
};

static inline struct server_load server_load_unknown(void)
{
    struct server_load load = {.ranks = 1};
    for (int i = 0; i < SERVER_FIGURES; i++) {
        load.of[i] = (double)NAN;
    }
    for (int i = 0; i < SERVER_RANKS_MAX; i++) {
        load.steps[i] = load.busy_s[i] = (double)NAN;
    }
    return load;
}

#endif
