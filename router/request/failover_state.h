/* router/request/failover_state: what a stream remembers of replicas that failed or refused it (router_moves.h). */
#ifndef SHOAL_ROUTER_REQUEST_FAILOVER_STATE_H
#define SHOAL_ROUTER_REQUEST_FAILOVER_STATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    STREAM_REFUSED_MAX = 8,
    STREAM_SUSPECT_DEATHS = 2,   /* engine deaths with little in between: the next try is alone */
    STREAM_PROGRESS_TOKENS = 16, /* so many new ids on one engine clear a stream of the deaths before; and of the alone
                                    in the submit */
    STREAM_FAULTS_MAX = 3
};

struct stream_failover {
    bool resuming;        /* its next submission makes up for a lost or refusing replica */
    const char *left_why; /* resuming: why it left the last one */
    bool is_retry;        /* … which was full or failed before the first token: sched/routing/retry may hold it up */
    bool harmless;        /* it has made progress on its replica */
    unsigned deaths;      /* in a row without progress */
    unsigned faults;
    uint64_t refused_links[STREAM_REFUSED_MAX]; /* since it last ran somewhere */
    size_t refused_count;
};

#endif
