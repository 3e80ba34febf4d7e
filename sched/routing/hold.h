/* sched/routing/hold: whether a new stream goes to its replica now or waits in the router, and when it is taken back.
 *
 * Prompts wait at their replicas (sched/waiting), so most streams go at once. A router holds a stream only where a replica could not begin it
 * anyway. It can then go to whichever replica is free first.
 *
 *   the stream is       while                                                     at most
 *   held for BACKLOG    its best replica has a few of its holder's streams from   until another replica that is as good takes it, or it has
 *                       this router, and a full batch or no room for its adapter  passed an idle one for as long as that would have needed
 *   held for CACHES     it begins a conversation, is not small, and its key has   as long as the caller allows
 *                       room nowhere (sched/engine/working_set), partly because
 *                       of its own tenant
 *   taken back          it has had no token for far longer than another replica   HOLD_TAKEN_BACK_MAX times
 *                       would need
 *
 * So each router, tenant and tier always has a stream at a full replica, whose account decides between them. So does a key beside a busier one.
 * A key whose clients give up is held as if every batch were full, since only the router knows which of its streams are still worth beginning.
 * The limits in the last column believe the better of the two replicas' ratings, unless a stream has lately confirmed the worse one. A rating that this router's
 * own streams contradict counts only as far as it lies among the other replicas'.
 *
 * The caller walks its queue in order. Each stream that stays held for BACKLOG counts as queued at its best replica for those behind
 * it (hold_plan), so that a popular prefix still spreads. Pure; the streams' parts are embedded in their owner. */
#ifndef SHOAL_SCHED_ROUTING_HOLD_H
#define SHOAL_SCHED_ROUTING_HOLD_H

#include "base/list.h"
#include "sched/engine/working_set.h"
#include "sched/routing/route.h"

enum hold_reason { HOLD_NONE, HOLD_BACKLOG, HOLD_CACHES, HOLD_REASONS };

enum { HOLD_TAKEN_BACK_MAX = 3, HOLD_FORKS = 512, HOLD_CACHES_S = 240 /* by default */ };

/* A stream without a token. */
struct hold_stream {
    /* The owner sets these. */
    struct fair_seat seat; /* in the account of its queue, or in none */
    uint32_t tenant;       /* as the working set has it */
    uint32_t adapter;      /* a hash of it; 0: it has none */
    unsigned tier;         /* the lower the sooner */
    bool is_impatient;     /* sched/routing/patience */
    bool has_unrated_work; /* such as encoding images, so a prediction is only its least time */
    uint64_t came_us;
    uint64_t caches_until_us; /* it is not held for CACHES from then on */

    enum hold_reason reason;
    uint64_t cached_tokens, tokens; /* at its best replica; the second are to be computed */
    double answer_tokens;
    uint64_t passed_us; /* when it first passed an idle replica; 0: never */
    bool is_surplus;    /* a replica has said so of its conversation */
    bool has_forked;    /* it is counted in hold_prefixes */
    struct list node;   /* once it is sent: in hold_replica.sent */
    uint64_t submit, sent_us, look_us;
    double predicted_s;
    double least_s, most_s; /* by the replica's own rating: for its prompt alone, and with all that was queued */
    unsigned taken_back;
};

/* A replica, as one router sees it. */
struct hold_replica {
    const struct route_load *load;
    uint64_t batch_streams;              /* 0: not known */
    uint32_t unbegun[BATCH_UNBEGUN_MAX]; /* submits_waiting of its last report */
    size_t unbegun_count;
    struct working_set_report working_set;
    struct list sent;
    uint64_t served_us; /* when the newest stream was sent that has had its first token */
    enum hold_bias { HOLD_TRUE, HOLD_TOO_FAST, HOLD_TOO_SLOW } bias; /* of its rating, by that stream */
    struct hold_planned {
        uint64_t streams, tokens, kv_tokens;
    } planned; /* zero between two walks */
};

/* What a model's last prompts began with. A newer entry takes the slot of an older one. Zeroed at first. */
struct hold_prefixes {
    /* Where their cached prefixes ended. That is a new place in each turn of a conversation, but new conversations all leave the cache
     * where their system prompt ends. */
    struct hold_fork {
        uint32_t place, count;
    } forks[HOLD_FORKS];
};

/* One choice. The candidates are ready for route_pick, but for what `replicas` adds. */
struct hold_question {
    struct hold_stream *stream;
    const uint32_t *ids;
    size_t ids_count;
    const struct route_need *need;
    struct route_candidate *candidates;
    const struct hold_replica *const *replicas;
    size_t count;
    struct hold_prefixes *prefixes;
    uint64_t now_us;
};

/* As route_pick. Sets the stream's reason and tokens; for one that was sent, it only finds a replica to take it to, an idle one if it can. */
size_t hold_pick(const struct hold_question *question);
/* Whatever is held, the replica is about to run out of prompts, and has a slot for one. */
bool hold_is_idle(const struct hold_replica *replica);
bool hold_has_slot(const struct hold_replica *replica);

/* One walk along a queue. */
struct hold_walk {
    const struct hold_replica *offered; /* whose news caused it; NULL: none's */
    bool is_tick;
    uint64_t now_us;
    unsigned passed;              /* streams that stayed held, */
    unsigned looks[HOLD_REASONS]; /* and of them those that were due */
};
/* Whether a held stream is worth another hold_pick. Only a few in each walk are that will not go. */
bool hold_is_due(const struct hold_walk *walk, const struct hold_stream *stream, const struct hold_replica *best);
/* For each stream that stays held. False: the walk ends here. Only a tick's goes all along a long queue. */
bool hold_plan(struct hold_walk *walk, struct hold_replica *best, const struct hold_stream *stream, bool was_due);

void hold_sent(struct hold_replica *replica, struct hold_stream *stream, uint64_t submit, double predicted_s,
               uint64_t now_us);
void hold_served(struct hold_replica *replica, const struct hold_stream *stream,
                 uint64_t now_us);          /* with its first token */
void hold_left(struct hold_stream *stream); /* after that, or without one */
/* Whether it is time to look for another replica. */
bool hold_looks_elsewhere(struct hold_stream *stream, uint64_t now_us);
/* `there` would need first_s. */
bool hold_takes_back(const struct hold_stream *stream, const struct hold_replica *here,
                     const struct hold_replica *there, double first_s, uint64_t now_us);

#endif
