/* sim/advice: what limits a model under its recorded traffic, and which single change would make it cheaper or faster.
 *
 * The traffic is first played as it was (sim/replay). The replicas' rated speed is then corrected until requests take as long as they
 * really did. Then each lever that the evidence speaks for is moved, and the traffic is played again:
 *
 *   lever        it is tried if                                         with
 *   cache        a sixth of the prompt work repeated earlier prefixes   2 to 16 times the cache, in host memory
 *   slots        streams waited for slots                               2 to 16 times as many
 *   step tokens  prompts waited for steps that were full                2 to 16 times as many
 *   replicas     always                                                 the fewest that are enough
 *   keeping warm requests waited for a wake                             no play: a wake takes an eighth of a start
 *
 * Replicas are enough if, under a fifth more load, 99 % of the requests are in time and answers take at most a quarter longer than
 * with today's number. Two always stay where there are two. A change counts if it saves 15 % of the replicas or of a request's time.
 * Pure; the same question always has the same answer. */
#ifndef SHOAL_SIM_ADVICE_H
#define SHOAL_SIM_ADVICE_H

#include "sim/replay.h"

enum { ADVICE_REQUESTS_LEAST = 60, ADVICE_SPAN_LEAST_S = 30 };

enum advice_lever { ADVICE_CACHE, ADVICE_SLOTS, ADVICE_STEP, ADVICE_REPLICAS, ADVICE_WARM, ADVICE_LEVERS };
enum advice_limit { LIMIT_NONE, LIMIT_CACHE, LIMIT_SLOTS, LIMIT_MEMORY, LIMIT_PREFILL, LIMIT_DECODE, LIMIT_WAKES };
enum advice_verdict { ADVICE_GIVEN, ADVICE_TOO_LITTLE, ADVICE_UNLIKE /* the play is too unlike what was measured */ };

struct advice_question {
    const struct recorded *recorded;
    struct replay_fleet fleet;           /* with no replicas, only keeping warm is judged */
    uint32_t replicas_min, replicas_max; /* of a model that scales; 0 and 0 otherwise */
    bool has_lever[ADVICE_LEVERS];       /* the model's engine does */
    uint64_t host_tokens_most;           /* that the nodes have memory for; 0: not known */
    bool may_shrink;                     /* the record has all of its traffic */
    bool may_grow;                       /* it has no waste to cure first */
    double ttft_s;
    void (*on_play)(void *context); /* before each; may be NULL */
    void *context;
};

struct advice_change {
    enum advice_lever lever;
    uint64_t value;    /* tokens, slots or replicas */
    uint32_t replicas; /* that are then enough */
    double mean_s;     /* with today's replicas, or those of ADVICE_REPLICAS */
};

struct advice {
    enum advice_verdict verdict;
    enum advice_limit limit;
    double span_s;
    struct replay_outcome measured;
    double repeated;         /* the share of the computed prompt tokens that earlier prompts had */
    double waits[SIM_WAITS]; /* shares of the requests' time, in the play */
    double prefill_share;    /* of the replicas' time, likewise */
    double woken, wake_s;    /* the share of requests that waited for a wake, and for how long on the mean */
    double all_mean_s;       /* of all recorded requests, with those waits */
    struct advice_change changes[ADVICE_LEVERS]; /* the best first */
    size_t changes_count;
};

void advice_find(const struct advice_question *question, struct advice *out);

#endif
