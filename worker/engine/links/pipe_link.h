/* worker/engine/links/pipe_link: the pipe between stages in different processes, over net/link.
 *
 *   OPENING ──every neighbour joined──▶ JOINED ──setup answered by all──▶ RUNNING ──end──▶ ENDED
 *                     └── deadline ────────┴── a stage lost, silent, or out of step ──▶ FAILED (once, with its reason)
 *
 * A stage has two links. The *data* link belongs to the thread that computes: setup, plans, activations, results. It
 * has no heartbeats, for while that thread computes it says nothing. The *beat* link belongs to a little thread of its
 * own and says every 100 ms which step this stage works on; who stays silent for silence_us is lost, whether killed,
 * stopped or cut off. A failure wakes the computing thread wherever it waits; its reason reads "stage 1 on HOST:
 * silent for 0.6 s, last heard at step N".
 *
 * While activations are large, or something waits to go out, a third thread, the *pump*, has the data link instead. It checksums,
 * encrypts, sends and receives while the stage computes.
 *
 * Who fails tells the others why over the beat link before it closes, and a connection that merely breaks is believed
 * to be its peer's own death only after GRACE_US, in which another's reason may come: so the first cause is named, and
 * not the neighbour that fell over it. In good order the head says end, all answer, and only then does anybody close.
 *
 * Besides plans, which only a stage that computes takes, another stage can tell the head something at any time: reports
 * go over the beat link.
 *
 * With a fabric, activations go to the next stage as active messages, if a trial message arrives while the pipe joins.
 *
 * Each stage is joined to the head and to its neighbours; the later dials the earlier, again and again until join_us.
 * Data at the port given for a stage, heartbeats at the next one. Who doesn't know the others so far listens first and
 * joins when it does. */
#ifndef SHOAL_WORKER_ENGINE_LINKS_PIPE_LINK_H
#define SHOAL_WORKER_ENGINE_LINKS_PIPE_LINK_H

#include "fabric/fabric.h"
#include "net/link/link.h"
#include "worker/engine/group/pipe.h"

enum { PIPE_LINK_STAGES_MAX = 32, PIPE_LINK_REPORT_MAX = 2 << 20 };

struct pipe_link_stage {
    const char *host; /* a numeric address */
    uint16_t port;    /* and port + 1 */
};

struct pipe_link_config {
    unsigned stage, stages;
    const struct pipe_link_stage *addresses; /* [stages]; pipe_link_listen: our own alone counts */
    const char *devices;                     /* link.h */
    const char *fabric_devices;              /* fabric.h; NULL: TCP only */
    bool plain;                              /* link.h */
    uint8_t token[LINK_TOKEN_BYTES];
    uint64_t epoch, incarnation;
    uint8_t build[32];   /* of this program; a stage of another one is refused */
    uint64_t join_us;    /* 0: a minute */
    uint32_t silence_us; /* 0: 600,000 */
    uint32_t spin_us;    /* how long a wait spins before it sleeps */
    uint32_t bulk_bytes; /* from this size on, the pump moves a message; 0: 256 KiB */
    /* The pipe has failed: from any thread, once; NULL: nobody wants to know before its next call. */
    void (*lost)(void *context);
    void (*reported)(void *context); /* head: there is a report; from any thread; NULL: there will be none */
    void *context;
};

struct pipe_link;

/* Returns when all neighbours have joined; the calling thread is the one that may use the pipe. */
MUST_CHECK enum status pipe_link_open(const struct pipe_link_config *config, struct pipe_link **out,
                                      struct error *error);
/* The same in two steps: our own port 0 takes a pair of free ones. Nobody else is admitted before the join. */
MUST_CHECK enum status pipe_link_listen(const struct pipe_link_config *config, struct pipe_link **out,
                                        struct error *error);
uint16_t pipe_link_port(const struct pipe_link *self);
MUST_CHECK enum status pipe_link_join(struct pipe_link *self, const struct pipe_link_stage *addresses,
                                      struct error *error);
struct pipe *pipe_link_pipe(struct pipe_link *link);
/* Any thread: how activations go to the next stage. False: there is no fabric, no next stage, or no choice yet. */
bool pipe_link_path(struct pipe_link *self, struct fabric_path *out);
/* Any thread: we can't go on, and all stages learn why: "stage 1 on HOST: WHY, last heard at step N". */
void pipe_link_give_up(struct pipe_link *self, const char *why);
/* Any thread: the pipe has failed, and not because of this stage. */
bool pipe_link_followed(struct pipe_link *self);
/* Another stage's, any thread: to the head, at most PIPE_LINK_REPORT_MAX bytes, which are copied. It arrives, or the
 * pipe fails. */
void pipe_link_report(struct pipe_link *self, struct bytes report);
/* The head's, any thread: the oldest report that nobody took; false: there is none. *data is the caller's. */
bool pipe_link_take_report(struct pipe_link *self, unsigned *stage, uint8_t **data, size_t *length);
/* The head's: lets the other stages end in good order. Everybody's: closes. NULL is fine. */
void pipe_link_close(struct pipe_link *self);

#endif
