/* pulls_internal: the inside of pulls: pulls.c (thread, queues, life), pulls_siblings.c (who they are, and the way to
 * them), pulls_chain.c (the stages of one replica among themselves), pulls_fetch.c, pulls_lend.c, pulls_fabric.c. All of it is the link
 * thread's, but for what stands under the mutex. */
#ifndef SHOAL_WORKER_ENGINE_LINKS_PULLS_INTERNAL_H
#define SHOAL_WORKER_ENGINE_LINKS_PULLS_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/list.h"
#include "fabric/reader.h"
#include "worker/engine/group/group.h"
#include "worker/engine/links/pull_wire.h"
#include "worker/engine/links/pulls.h"
#include "worker/engine/threads/pool.h"

enum {
    FETCH_WINDOW_BYTES = 8 << 20, /* of blocks that are under way at once, from each stage of the owner */
    LENDS_MAX = 64,
    MESSAGE_MAX = PULL_MESSAGE_MAX,
    PEERS_MAX = 1024,
    SILENCE_US = 600000,
    BEAT_US = 100000
};

struct sibling;

/* A stage of a sibling that has layers which this stage has, too. */
struct source {
    struct sibling *sibling;
    struct pulls_stage is;
    unsigned stage;
    struct reader_peer *reader; /* NULL: we have no fabric, or it has not joined */
    struct fabric_path path;    /* the reader's, under the mutex */
    struct group_slice layers;  /* of the model: those that both have */
    struct link_peer *peer;     /* NULL: not dialled */
    bool joined;
    uint32_t member;           /* as whom it dials us */
    struct link_peer *visitor; /* it has; NULL: it is expected */
    uint64_t retry_us;         /* not dialled again before */
    uint64_t dialled_us;       /* when it was dialled last */
    unsigned failures;         /* dials in a row that led nowhere */
};

struct sibling {
    struct list node;
    struct pulls_sibling is;
    struct source *sources; /* [sources_count]: all our layers, in order */
    unsigned sources_count;
    bool gone; /* no sibling any more: freed once its peers have closed and no fetch knows it */
    uint32_t fetches;
    struct pull_link seen; /* under the mutex */
};

enum task_kind { TASK_FETCH, TASK_CANCEL, TASK_PINNED };

/* From the engine's thread. */
struct task {
    struct task *next;
    enum task_kind kind;
    uint64_t id; /* the stream's handle, or the lend's number */
    char replica[PULLS_NAME_MAX + 1];
    uint32_t first, count;
    uint8_t (*hashes)[16]; /* [first + count] */
    uint32_t *blocks;      /* [count] */
};

/* The head's: a pull until every stage has said how much of it is good. */
struct pulling {
    struct list node;
    uint64_t handle;
    char replica[PULLS_NAME_MAX + 1];
    uint32_t count, good;
    unsigned awaited;           /* stages */
    uint64_t begin_us, flow_us; /* flow_us: when the first byte could come; 0: it did not get so far */
};

enum part_state { PART_ASKING, PART_FETCHING, PART_OVER };

struct part;
struct part_block {
    struct part *part;
    uint32_t at;
    bool damaged;
    struct link_get *get;     /* under way */
    struct reader_read *read; /* or over the fabric */
    uint64_t key, place;      /* as offered */
    uint64_t came;            /* bytes from the begin on, whose whole units have been compared */
};

/* What one source has of a fetch. It comes in rounds of one offer each. */
struct part {
    struct fetch *fetch;
    struct source *source;
    enum part_state state;
    const char *why; /* it is not whole; NULL: nothing is known of that */
    uint64_t number;
    bool asked; /* the question is out: the owner must be told when it is over */
    bool saw_damage;
    bool *good;     /* [count] */
    uint32_t limit; /* blocks that are worth getting: all offered before the first bad one */
    uint32_t next, under_way;
    uint32_t round_end;        /* where a full offer would end */
    struct part_block *blocks; /* [count] */
    uint64_t flow_us;          /* how long the offered blocks may take */
    uint64_t deadline_us;
};

/* This stage's layers of a run of blocks, from one sibling. */
struct fetch {
    struct list node;
    struct pulls *pulls;
    struct sibling *sibling;
    uint64_t handle;
    uint32_t first, count;
    uint8_t (*hashes)[16];
    uint32_t *blocks;
    uint32_t good; /* at most: the fewest of the parts that are over */
    struct part *parts;
    unsigned parts_count, parts_left;
    uint64_t begin_us, flow_us;
};

enum lend_state { LEND_PINNING, LEND_SAVING, LEND_OFFERED, LEND_RELEASING };

struct lend {
    struct list node;
    struct pulls *pulls;
    enum lend_state state;
    uint64_t number;        /* ours */
    uint64_t tag;           /* the puller's */
    struct link_peer *peer; /* NULL: lost */
    bool over;              /* PINNING: release as soon as it is pinned */
    bool is_damaged;
    struct group_slice layers; /* of ours, from 0 */
    uint32_t first;
    uint32_t *blocks;
    uint32_t count; /* pinned, from the chain's begin */
    uint64_t *keys; /* [shared] */
    uint32_t shared, reading;
    uint64_t deadline_us;
};

struct pulls {
    struct pulls_config config;
    struct pulls_memory memory;
    char host[64], replica[PULLS_NAME_MAX + 1];
    struct link *link;
    struct pool_thread *thread; /* NULL: not started */
    struct list siblings, fetches, lends;
    struct reader *reader; /* NULL: TCP only */
    struct link_peer *visitors[PEERS_MAX];
    size_t visitors_count;
    bool told; /* of siblings, or that there are none: until then whoever is on this host may knock */
    uint32_t lends_count;
    uint64_t numbers;
    struct pulls_counters counters;
    _Atomic uint64_t step_us; /* of the engine's last step */
    pthread_mutex_t mutex;    /* what follows, and the siblings' list and estimates */
    struct task *tasks, **tasks_end;
    struct pulls_result *results, **results_end;
    struct list pullings;
    struct pulls_sibling *fresh; /* a new list of siblings, not taken over yet; NULL: none */
    size_t fresh_count;
    struct link *waking; /* the link while it can be woken; NULL: it is being closed */
    bool stopping;
};

void pulls_wake(struct pulls *pulls); /* under the mutex */
void pulls_push_task(struct pulls *pulls, struct task *task);
void pulls_free_task(struct task *task);
/* For the engine: into its queue, or to the head. */
void pulls_report(struct pulls *pulls, struct pulls_result *result);
struct pulls_result *pulls_result_new(enum pulls_result_kind kind, uint64_t id);

/* pulls_siblings.c */
struct sibling *pulls_find_sibling(const struct pulls *pulls, const char *replica);
void pulls_take_siblings(struct pulls *pulls); /* under the mutex */
void pulls_tend_siblings(struct pulls *pulls, uint64_t now_us);
void pulls_forget_siblings(struct pulls *pulls);
uint32_t pulls_member(const char *replica, unsigned stage); /* who that stage is to others' links */
/* The link's token, derived from the session token: whoever sees the one does not know the other. */
void pulls_link_token(const uint8_t session[PULLS_TOKEN_BYTES], uint8_t out[LINK_TOKEN_BYTES]);
struct link_calls pulls_link_calls(struct pulls *pulls);

/* pulls_fabric.c */
void pulls_fabric_open(struct pulls *pulls);
void pulls_fabric_close(struct pulls *pulls);
void pulls_fabric_visited(struct pulls *pulls, struct link_peer *visitor, bool is_lost);
void pulls_fabric_told(struct pulls *pulls, struct source *source, const struct link_message *message);
void pulls_fabric_lost(struct pulls *pulls, struct source *source);

/* pulls_chain.c */
/* This stage has `good` leading blocks of the pull, and writes to none any more. */
void pulls_settle(struct pulls *pulls, uint64_t handle, uint32_t good, uint64_t flow_us);
void pulls_send_report(struct pulls *pulls, const struct pulls_result *result);

/* pulls_fetch.c */
void fetch_begin(struct pulls *pulls, const struct task *task);
void fetch_cancel(struct pulls *pulls, uint64_t handle);
void fetch_joined(struct pulls *pulls, struct source *source);
void fetch_lost(struct pulls *pulls, struct source *source);
bool fetch_offered(struct pulls *pulls, struct source *source,
                   const struct link_message *message); /* false: a breach */
void fetch_tick(struct pulls *pulls, uint64_t now_us);
void fetch_forget(struct pulls *pulls); /* the link is closed: those that waited for a way to their sibling */

/* pulls_lend.c */
void lend_visited(struct pulls *pulls, struct link_peer *peer);
bool lend_asked(struct pulls *pulls, struct link_peer *peer, const struct link_message *message);
void lend_pinned(struct pulls *pulls, const struct task *task);
void lend_done(struct pulls *pulls, struct link_peer *peer, const struct link_message *done);
void lend_lost(struct pulls *pulls, struct link_peer *peer);
bool lend_tick(struct pulls *pulls, uint64_t now_us); /* true: an offer waits for a device to save its blocks */

#endif
