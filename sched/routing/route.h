/* sched/routing/route: which replica a stream goes to.
 *
 *   score = Q + 0.3·P + u + 2·price·u + a
 *
 * All are seconds by the replica's rating, attention included. u is what the stream has to compute there: neither cached, nor quicker
 * fetched from another replica (a token that is fetched counts as the part of its time that this takes). Q is what would go before it
 * (sched/waiting), and its wait for a slot. So Q + u is what the stream waits. P is the queued work that it would pass, and so delay. The
 * fourth term is what it costs the fleet: time that goes into tokens which another replica has already is taken from those who come next.
 * a is how much longer its expected answer takes there than at
 * the quickest replica. The lowest wins. A price moves the score by ROUTE_PRICE_S at most, or long prompts would queue at cheap
 * replicas for seconds (docs/internals/routing.md).
 *
 * Between two reports several routers would all send to the same replica. So what this one has sent there since counts
 * once for each of them, as they will have done the same (Suresh et al., C3, NSDI 2015). Scores within ROUTE_TIE_S
 * are equal. If one of the equal ones has more of the prompt than the rest, the stream goes there, unless that one runs
 * far more streams. Else a hash of router and stream names two of them, and the stream takes the one that has less to
 * do, streams that run counted. Without a report for ROUTE_STALE_US a replica is taken only when no other has
 * one either: then the hash names two, and this router's own streams decide.
 *
 * Replicas of the stream's numerics class come first, whatever the score, because only there its tokens go on bit by
 * bit. route_predict says when the first token will come; whoever needs it by a given time gets the cheapest replica
 * that meets it, or else the soonest. Pure; no memory of its own. */
#ifndef SHOAL_SCHED_ROUTING_ROUTE_H
#define SHOAL_SCHED_ROUTING_ROUTE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "sched/cost.h"
#include "sched/routing/route_load.h"

#define ROUTE_NONE            SIZE_MAX
#define ROUTE_TOKEN_S_UNKNOWN 1e-3
#define ROUTE_TIE_S           0.1
#define ROUTE_PRICE_S         0.1

enum { ROUTE_STALE_US = 300000, ROUTE_OTHERS_MAX = 7 };

struct route_candidate {
    const char *name;
    uint64_t class_id;
    uint64_t capacity_tokens; /* what one stream may have, prompt and new tokens together */
    uint64_t cached_tokens;   /* of this stream's, and */
    uint64_t others_tokens;   /* as far as another has them that it could fetch from; 0: none has more */
    uint64_t queued_tokens;
    uint64_t longer_tokens;   /* of these, those of prompts longer than what it lacks of this one */
    uint64_t presumed_tokens; /* for the choice alone: route_allow_for_others */
    double overtaking;        /* for predictions alone: route_load_overtaking */
    uint64_t streams;
    uint64_t batch_streams;   /* that it runs at once; 0: not known */
    uint64_t own_streams;     /* of this router */
    struct route_report last; /* what else the engine said; its cost.token_s 0: not known */
    double price;             /* of its time, over the mean one; 0: not known, 1 is taken */
    bool stale;               /* the report is too old to be believed */
    bool lags;                /* it has become far slower: sched/routing/checkup */
    bool lacks_adapter;       /* it would have to load the stream's LoRA adapter, */
    double load_s;            /* which counts for so much: route_prefer_holders */
    double answer_s;          /* route_weigh_answers */
    double overdue_s;         /* that streams have waited there beyond their predictions */
    bool is_crowded;          /* it has no room for this stream now: sched/routing/hold */
};

struct route_need {
    uint64_t tokens;          /* to have in the cache before the next token: prompt and those already made */
    uint64_t capacity_tokens; /* prompt and all new tokens */
    uint64_t class_id;        /* 0: any */
    uint64_t seed;            /* a hash of router and stream; 0: equal ones go by what they have to do, then by name */
    double first_s;           /* the first token is wanted within so long; 0: as the score has it */
    double answer_tokens;     /* that the model's answers have on the mean; 0: not known */
};

/* Fills in what other routers will have sent since the reports. They are as many as the candidates have streams for each
 * of this router's, ROUTE_OTHERS_MAX at most. Nothing is presumed of a replica that has more of the prompt than another:
 * a guess shall not tear a chat from its prefix. */
void route_allow_for_others(struct route_candidate *candidates, size_t count);
/* Fills in load_s, for an adapter of that size. Those that lack it get none once all that hold it are full or run far more
 * streams, so that a popular adapter spreads. A full batch costs as much as the prefix saves, if one with room can pull that. */
void route_prefer_holders(struct route_candidate *candidates, size_t count, uint64_t adapter_bytes);
/* For a stream that pins its prompt, a copy elsewhere is a second pin to pay for. So others_tokens count only once all that
 * have the most of it are full or run far more streams. */
void route_prefer_pins(struct route_candidate *candidates, size_t count);
/* Fills in answer_s. Ratings are noisy, so a replica that is nearly as fast as the quickest counts as equal to it. */
void route_weigh_answers(struct route_candidate *candidates, size_t count, const struct route_need *need);
/* Fills in what a prediction for a stream of so many tokens needs beside the report; after cached_tokens. */
void route_look_ahead(struct route_candidate *candidate, const struct route_load *load, uint64_t tokens);

/* The smaller the more wanted, whatever the score: room, then the stream's class, then a report that can be
 * believed. ROUTE_NONE: it does not fit. */
size_t route_kind(const struct route_candidate *candidate, const struct route_need *need);
/* Until its batch has a slot: streams end at the pace of their decoding steps. */
double route_slot_wait_s(const struct route_candidate *candidate, const struct route_need *need);
double route_score(const struct route_candidate *candidate, const struct route_need *need);
/* Seconds until the stream's first token there: the steps that this takes, each with what the running streams cost,
 * and the prompts before it with its own. Shorter prompts go first (sched/waiting), also those that come while it waits. */
double route_predict(const struct route_candidate *candidate, const struct route_need *need);
/* The best candidate's index, or ROUTE_NONE when none has the capacity. */
size_t route_pick(const struct route_candidate *candidates, size_t count, const struct route_need *need);

#endif
