/* worker/shell/own: the engine's thread, and the two bounded rings between it and the loop's thread.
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
 * thread sleeps. The engine itself is touched by its own thread only.
 *
 * foreign.h is a second runner, which takes the same commands and makes the same reports. */
#ifndef SHOAL_WORKER_SHELL_OWN_H
#define SHOAL_WORKER_SHELL_OWN_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "base/ring.h"
#include "base/status.h"
#include "net/loop.h"
#include "worker/engine/links/chain.h"
#include "worker/engine/links/pulls.h"
#include "worker/engine/links/tier.h"
#include "worker/engine/replica.h"

enum command_kind {
    COMMAND_SUBMIT,
    COMMAND_CANCEL,
    COMMAND_FETCH,
    COMMAND_SNAPSHOT,
    COMMAND_STOP,
    COMMAND_SLEEP, /* only to another server, without streams; REPORT_ASLEEP follows */
    COMMAND_WAKE   /* after that; REPORT_READY follows */
};

enum { COMMAND_STOP_IDS_MAX = 64, COMMAND_HOLDERS_MAX = 4 };

/* A replica that holds leading blocks of the stream's ids, as the router believes. */
struct command_holder {
    char replica[PULLS_NAME_MAX + 1];
    uint32_t blocks;
};

struct command {
    enum command_kind kind;
    struct list node;              /* while it is put aside */
    uint64_t handle;               /* SUBMIT, CANCEL; SNAPSHOT: whose channel */
    struct engine_request request; /* SUBMIT; its arrays are below */
    uint32_t stop_ids[COMMAND_STOP_IDS_MAX];
    struct adjust_bias *biases;                         /* of the request's rules */
    struct command_holder holders[COMMAND_HOLDERS_MAX]; /* SUBMIT; FETCH: the first, with the length of hashes */
    uint32_t holders_count;
    uint8_t (*hashes)[16]; /* FETCH */
    uint32_t ids[];        /* SUBMIT: the stream's, then the prediction's */
};
void command_free(struct command *command); /* with its request's binding, images and adapter_path */

enum report_kind {
    REPORT_LISTENING,
    REPORT_READY,
    REPORT_FAILED,
    REPORT_STEP,
    REPORT_LEAVING,
    REPORT_REFUSED,
    REPORT_FAULT, /* one stream can't go on here */
    REPORT_SNAPSHOT,
    REPORT_ASLEEP,
    REPORT_ENDED
};

struct report {
    enum report_kind kind;
    struct engine_info info;        /* READY */
    uint16_t link_port;             /* READY: where siblings come for blocks; 0: nowhere */
    uint32_t slots;                 /* READY: streams that can run at once; 0: as many as it was told */
    struct engine_load load;        /* READY, STEP */
    struct tier_use tier;           /* likewise */
    uint64_t busy_us;               /* STEP: that it took; 0: there was nothing to compute */
    size_t computed_tokens;         /* STEP */
    uint64_t handle_last;           /* STEP: the newest stream that the load has in it */
    double pull_token_s;            /* READY, STEP: a token's share of a pull from a sibling; 0: there are none */
    const struct model_desc *desc;  /* READY: the engine's, like the next */
    struct grammar_maker *grammars; /* READY */
    struct error error;             /* FAILED, REFUSED, FAULT */
    unsigned stage;                 /* LEAVING: which other stage was told to stop */
    uint64_t handle;                /* REFUSED, FAULT; SNAPSHOT: whose channel */
    struct batch_event *events;     /* STEP */
    size_t events_count;
    uint64_t *begun_us;          /* [events_count]: when the engine began with the event's stream */
    uint32_t *image_tokens;      /* likewise, as in stream_tokens; NULL: none */
    struct proxy_piece *pieces;  /* likewise, of a passed model; NULL: it is not */
    struct engine_score *scores; /* STEP */
    size_t scores_count, scores_capacity;
    uint64_t *embedded; /* STEP: streams, and */
    size_t embedded_count, embedded_capacity, vectors_capacity;
    uint8_t *vectors;           /* what they came to, as it goes on the wire */
    struct kv_event *kv_events; /* STEP */
    size_t kv_events_count;
    uint8_t (*hashes)[16]; /* SNAPSHOT */
    size_t hashes_count;
};
struct report *report_new(enum report_kind kind);
void report_free(struct report *report);

/* What the link thread is to be; host NULL: there is none. */
struct runner_link {
    const char *tier_path; /* file of the tier below the pool; NULL: it is the host's memory */
    uint64_t tier_bytes;   /* 0: there is none */
    const char *host, *devices, *replica;
    const char *adapters;       /* the folder in which this stage finds them; NULL: none */
    uint16_t port;              /* 0: a free one */
    const char *fabric_devices; /* fabric.h; NULL: TCP only */
    bool plain;                 /* link.h */
    uint8_t token[PULLS_TOKEN_BYTES];
    uint64_t epoch, incarnation;
};

struct runner;
struct foreign;

struct runner_ops {
    enum status (*send)(struct runner *runner, struct command *command);
    struct report *(*receive)(struct runner *runner);
    void (*join)(struct runner *runner);
};

struct runner {
    const struct runner_ops *ops;
    struct foreign *foreign; /* the second runner's state; of the rest it has only an empty chain */
    const char *model_path, *draft_path;
    struct runner_link link;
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
    int nice; /* of the computing threads only: who moves messages must not wait behind them */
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

MUST_CHECK enum status runner_start(struct runner *runner, const char *model_path, const char *draft_path,
                                    const struct engine_config *config, const struct runner_link *link,
                                    const struct chain_config *chain, int nice, struct loop_wake *wake,
                                    struct error *error);

/* Loop's thread. STATUS_FULL: the command stays the caller's; else it is taken. */
MUST_CHECK static inline enum status runner_send(struct runner *runner, struct command *command)
{
    return runner->ops->send(runner, command);
}

/* Loop's thread. NULL: none. */
static inline struct report *runner_receive(struct runner *runner)
{
    return runner->ops->receive(runner);
}

/* After REPORT_ENDED or REPORT_FAILED came: waits for the thread's end and frees everything. */
static inline void runner_join(struct runner *runner)
{
    runner->ops->join(runner);
}

#endif
