/* router/request/queue_state: the state of the queues of streams that wait for a replica (router_turns.h, router_queue.h). */
#ifndef SHOAL_ROUTER_REQUEST_QUEUE_STATE_H
#define SHOAL_ROUTER_REQUEST_QUEUE_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "sched/fair.h"

/* A model's, from its first waiting stream until a tick finds none in it or on a replica. It may outlast the model. */
struct queue {
    struct list node, due; /* in queues.all, and perhaps in queues.due */
    char model[97];
    struct list streams;   /* those in WAITING, in the order in which they are served */
    size_t admitted;       /* of them: router_holds.h; too many, if some have ended since the last tick */
    uint64_t offered_link; /* since the last walk, this replica has had news, */
    bool has_ticked;       /* or there was a tick */
    bool may_have_suspects;
    struct fair account;
    size_t changes; /* of the account, since the streams were sorted by it */
    uint64_t ticked_us;
};

/* The router's. */
struct queues {
    struct list all;
    struct list due; /* they changed, or their model's places did */
    struct map by_model;
    uint64_t last;     /* the youngest request that was in one */
    bool has_stranded; /* one waits for weights that no replica has: gates_readmit */
};

/* A stream's. */
struct stream_queue {
    struct list node;    /* WAITING: in queue.streams */
    bool is_admitted;    /* it is held, and counts as placed: router_holds.h */
    uint64_t best_link;  /* the replica that it is held for */
    uint64_t queued_us;  /* when it was first ready for a replica */
    uint64_t waited_us;  /* for a replica, since its last id; all its times in WAITING together, */
    uint64_t counted_us; /* until then */
    uint64_t hoped_us;   /* when a replica last served its model, or was to come */
    uint64_t paused_us;  /* by its replica, in all, without the pause that lasts */
    bool is_paused;
    const char *gap_cause; /* why it has had no id since its last one; NULL: its engine has not said */
    uint64_t retry_us;     /* WAITING: not before */
};

#endif
