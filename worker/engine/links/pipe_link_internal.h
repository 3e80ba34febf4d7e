/* pipe_link_internal: the inside of pipe_link, shared by pipe_link.c (the pipe's operations, its life),
 * pipe_link_peers.c (who the others are, what comes from them, why they are lost), pipe_link_pump.c and pipe_link_fabric.c. */
#ifndef SHOAL_WORKER_ENGINE_LINKS_PIPE_LINK_INTERNAL_H
#define SHOAL_WORKER_ENGINE_LINKS_PIPE_LINK_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/buf.h"
#include "base/list.h"
#include "worker/engine/group/pipe_codec.h"
#include "worker/engine/links/pipe_link.h"
#include "worker/engine/threads/pool.h"

enum {
    KIND_SETUP = LINK_KIND_USER,
    KIND_READY,
    KIND_PLAN,
    KIND_ACTIVATIONS,
    KIND_RESULT,
    KIND_END,
    KIND_ENDED,
    KIND_FAILED,  /* on the beat link: tag: the stage, data: its reason */
    KIND_ORDER,   /* at: its kind */
    KIND_REPORT,  /* on the beat link */
    KIND_ADDRESS, /* this and the next two: pipe_link_fabric.c. at: 1 for the fabric, 0 for TCP */
    KIND_TRIAL_SEEN,
    KIND_PATH,
    GRACE_US = 100000,
    END_US = 2000000,
    BEAT_US = 100000,
    SILENCE_US = 600000,
    JOIN_US = 60000000,
    PATIENCE_US = 60000000,
    REDIAL_US = 50000,
    TURN_US = 100000, /* the longest sleep on the data link */
    FLUSH_US = 2000,
    MESSAGE_MAX = PIPE_SEND_BYTES_MAX,
    PLAN_BYTES_MAX = 64 << 20,
    PIPE_LINK_HOST_BYTES = 64,
    SETUP_BYTES = 100,
    LISTEN_TRIES = 50,
    ORDERS_MAX = 16384, /* that wait for a stage to have computed its plan: some for each stream that waits */
    REPORTS_MAX = 16384
};

/* A copy of a message that is still to be sent, or that nobody has asked for yet. */
struct pipe_parcel {
    struct list node;
    struct pipe_link *owner;
    unsigned stage; /* that it goes to, or came from */
    struct link_message message;
    size_t capacity;
    uint8_t room[]; /* [capacity], for the message's data */
};

/* A queue, under the pipe's mutex. */
struct pipe_parcels {
    struct list list;
    size_t count;
};

struct pipe_pump {
    struct pool_thread *thread;
    pthread_cond_t started, turned;
    bool is_on, expects_bulk, ends; /* under the mutex */
    struct pipe_parcel *refused;    /* by a full link; it goes before the outbox */
};

/* One of the two links of this stage. */
struct pipe_side {
    struct pipe_link *owner;
    struct link *link;
    struct link_peer *peers[PIPE_LINK_STAGES_MAX];
    struct link_peer *dialling[PIPE_LINK_STAGES_MAX];
    uint64_t redial_us[PIPE_LINK_STAGES_MAX];
    bool beats;
};

struct pipe_neighbour {
    struct fabric_peer *peer; /* NULL: TCP, or not connected yet */
    bool is_chosen;           /* the path between us */
};

struct pipe_fabric {
    const struct fabric_ops *ops;
    struct fabric *is;    /* NULL: none */
    struct error absence; /* why not */
    struct pipe_neighbour before, next;
    uint64_t trial_us;       /* until when we wait for it to arrive */
    unsigned sendings;       /* under way */
    struct fabric_path path; /* to the next stage; under the mutex */
};

struct pipe_link {
    struct pipe pipe;
    struct pipe_link_config config;
    struct pipe_link_stage addresses[PIPE_LINK_STAGES_MAX];
    char hosts[PIPE_LINK_STAGES_MAX][PIPE_LINK_HOST_BYTES];
    struct pipe_side data, beat;
    struct pipe_fabric fabric;
    struct pipe_pump pump;
    struct pool_thread *beat_thread;
    _Atomic bool stopping;       /* the beat thread's order to end */
    _Atomic bool ending, failed; /* ending: losses are expected */
    _Atomic bool beat_joined;
    _Atomic uint64_t step; /* ours, for the heartbeats */
    _Atomic uint64_t heard_step[PIPE_LINK_STAGES_MAX];
    pthread_mutex_t mutex; /* of what follows, up to told */
    struct error failure;
    unsigned failed_stage;
    struct error suspicion; /* of suspect_stage, whose connection broke at suspect_us (0: none) */
    unsigned suspect_stage;
    uint64_t suspect_us;
    bool told;                            /* the others know of the failure; the beat thread's */
    bool has_ended[PIPE_LINK_STAGES_MAX]; /* the head's */
    struct pipe_parcels reports;          /* the head's: to be taken; another stage's: to be sent */
    struct pipe_parcels setups, plans, activations, results, outbox, spares;
    struct pipe_parcel *order; /* the one that was taken last */
    struct pipe_setup ready[PIPE_LINK_STAGES_MAX];
    _Atomic bool is_ready[PIPE_LINK_STAGES_MAX];
    struct bytes kept[PIPE_LINK_STAGES_MAX]; /* what each said with it */
    bool set_up;
    struct pipe_plan plan;
    struct buf buf;
};

/* pipe_link_peers.c */
MUST_CHECK enum status pipe_link_open_side(struct pipe_link *self, struct pipe_side *side, bool beats,
                                           struct error *error);
MUST_CHECK enum status pipe_link_admit_all(struct pipe_link *self, struct error *error);
MUST_CHECK enum status pipe_link_join_all(struct pipe_link *self, struct error *error);
void pipe_link_beat_loop(void *self); /* the beat thread */
void pipe_link_fail(struct pipe_link *self, unsigned stage, enum status status, const char *reason);
/* Its connection broke: perhaps it died, perhaps another did and it has gone after it. */
void pipe_link_suspect(struct pipe_link *self, unsigned stage, enum status status, const char *reason);
void pipe_link_take_activations(struct pipe_link *self, const struct link_message *message);
enum status pipe_link_take_failure(struct pipe_link *self, struct error *error);
bool pipe_link_setup_read(struct bytes bytes, struct pipe_setup *out);
void pipe_link_setup_write(uint8_t out[SETUP_BYTES], const struct pipe_setup *setup);
/* Queues a copy of the message; false: `most` wait already. */
bool pipe_link_keep(struct pipe_link *self, struct pipe_parcels *parcels, size_t most, unsigned stage,
                    const struct link_message *message);

/* pipe_link_pump.c. These four are for any thread, and take the mutex. */
struct pipe_parcel *pipe_parcel_new(struct pipe_link *self, unsigned stage, const struct link_message *message);
void pipe_parcel_free(struct pipe_parcel *parcel);                                             /* NULL is fine */
bool pipe_parcels_push(struct pipe_parcels *parcels, size_t most, struct pipe_parcel *parcel); /* false: it is full */
struct pipe_parcel *pipe_parcels_pop(struct pipe_link *self, struct pipe_parcels *parcels);    /* NULL: it is empty */
void pipe_pump_loop(void *argument);                                                           /* the pump's thread */
/* The message is copied. It arrives without any further call, or the pipe fails. */
enum status pipe_pump_send(struct pipe_link *self, unsigned stage, const struct link_message *message,
                           struct error *error);
/* With the mutex held: waits until something may have arrived. While the pump is on, any timeout but 0 means TURN_US. */
void pipe_pump_wait(struct pipe_link *self, uint64_t timeout_us);
void pipe_pump_expect(struct pipe_link *self, size_t bytes); /* the likely size of the next activations */
void pipe_pump_stop(struct pipe_link *self);                 /* the link is the caller's from now on */

/* pipe_link_fabric.c */
void pipe_fabric_open(struct pipe_link *self); /* what fails means TCP */
void pipe_fabric_joined(struct pipe_link *self, unsigned stage);
bool pipe_fabric_hear(struct pipe_link *self, unsigned stage, const struct link_message *message); /* false: not its */
bool pipe_fabric_is_chosen(struct pipe_link *self);                        /* the paths to both neighbours */
void pipe_fabric_send(struct pipe_link *self, struct pipe_parcel *parcel); /* and frees it when it has gone */
void pipe_fabric_close(struct pipe_link *self);

#endif
