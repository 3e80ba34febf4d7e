/* chain: this process's place in its replica: the crew of its stage (crew_link.h) and the pipe to the other stages
 * (pipe_link.h), opened and closed as one.
 *
 *   CLOSED ─▶ LISTENING ──told where all stages are──▶ JOINING ─▶ OPEN ──a rank or a stage lost──▶ LOST
 *                 └── stopped: CANCELLED
 *
 * The crew is there at once; the pipe has to wait until the agent knows all stages' links. What happens to a rank
 * happens to its stage, and what happens to a stage to the chain: a lost rank is told to the other stages by name. One
 * rank and one stage is the simplest chain: nothing is opened, nothing can be lost. */
#ifndef SHOAL_WORKER_ENGINE_LINKS_CHAIN_H
#define SHOAL_WORKER_ENGINE_LINKS_CHAIN_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"
#include "worker/engine/group/group.h"
#include "worker/engine/links/crew_link.h"
#include "worker/engine/links/pipe_link.h"
#include "worker/engine/links/pulls.h"

/* Blocks travel at this distance from the port that a stage of several reports: behind data and heartbeats. */
enum { CHAIN_HOST_BYTES = 64, CHAIN_BLOCKS_PORT = 2 };

struct chain_config {
    struct crew_link_config crew; /* but for its callbacks */
    unsigned stage, stages;
    const char *host, *devices;       /* ours, numeric; NULL: the pipe can't be */
    uint16_t port;                    /* 0: a free one, and the next two */
    const char *fabric_devices;       /* fabric.h; NULL: TCP only */
    bool plain;                       /* link.h */
    uint8_t token[PULLS_TOKEN_BYTES]; /* the whole session token; the pipe uses its beginning */
    bool has_token;
    uint64_t incarnation;
    /* From chain_open. BUSY: what must lie beside the port does not fit; then another one is tried. */
    enum status (*listening)(void *context, uint16_t port, struct error *error);
    void (*reported)(void *context); /* the head's: chain_hear; from any thread */
    void (*lost)(void *context);     /* from any thread, perhaps more than once */
    void *context;
};

struct chain_stage {
    char host[CHAIN_HOST_BYTES];
    uint16_t port; /* 0: it doesn't listen yet */
};

struct chain {
    struct chain_config config;
    struct group_progress progress; /* of a stage of one rank */
    struct crew_dates dates;        /* its; the loop's thread's */
    struct crew_link *_Atomic crew; /* NULL: one rank, or not open */
    struct pipe_link *_Atomic pipe; /* NULL: one stage, or not open */
    pthread_mutex_t mutex;          /* of what follows */
    pthread_cond_t changed;
    struct chain_stage stages[PIPE_LINK_STAGES_MAX];
    size_t stages_count; /* 0: nobody has told */
    bool stopped;
};

void chain_init(struct chain *chain, const struct chain_config *config);
/* The engine's thread, which alone may use the crew and the pipe. CANCELLED: stopped. */
MUST_CHECK enum status chain_open(struct chain *chain, struct error *error);
/* The loop's thread. All stages' links in order; incomplete ones are not taken. */
void chain_tell(struct chain *chain, const struct chain_stage *stages, size_t count);
void chain_stop(struct chain *chain);
/* Any thread: we can't go on; the other stages learn why. */
void chain_give_up(struct chain *chain, const char *why);
/* The head's, the engine's thread: to another stage, in order with plans (pipe.h: PIPE_ORDER_TRAVEL). */
void chain_order(struct chain *chain, unsigned stage, struct bytes note);
/* Another stage's, any thread: to the head; and the head's: what came; *data is the caller's. An empty note says that
 * the stage was told to stop, and asks the head to end the chain in good order. */
void chain_say(struct chain *chain, struct bytes note);
bool chain_hear(struct chain *chain, unsigned *stage, uint8_t **data, size_t *length);
/* The engine's thread: why nothing can be computed any more; OK: all are there. */
enum status chain_failure(struct chain *chain, struct error *error);
/* Any thread: another stage was lost, and what ends here ends because of that. */
bool chain_followed(const struct chain *chain);
/* The loop's thread: what the ranks of this stage did last; the count. */
size_t chain_report(struct chain *chain, struct crew_report *out, size_t out_count);
void chain_close(struct chain *chain);

#endif
