/* sched/routing/route_load: how much a replica has to compute, as one router knows it.
 *
 * A report says it for everybody's streams, at the moment when the engine made it. What this router has sent since is
 * missing there, and would be for 100 ms; so the router keeps its newest submits, and adds them until a report names a
 * later one. Bounded: of more than ROUTE_SENT_MAX submits the oldest count as one.
 *
 * For predictions it also keeps how long this router's last prompts there were. Pure. */
#ifndef SHOAL_SCHED_ROUTING_ROUTE_LOAD_H
#define SHOAL_SCHED_ROUTING_ROUTE_LOAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "sched/engine/batch.h"

/* What an engine says of its work. */
struct route_report {
    uint64_t queued_tokens;               /* prompt tokens that it has yet to compute, those in its cache left out */
    uint64_t queued_kv_tokens;            /* what attention will read for them, as sched/cost counts it */
    uint32_t queued_by_size[BATCH_SIZES]; /* by the size below which a new prompt passes them; zeros: not told */
    uint64_t streams;                     /* in the batch or waiting */
    uint64_t decode_streams;              /* of them, in the batch */
    uint64_t decode_kv_tokens;            /* what one step of these reads */
    uint64_t step_tokens;                 /* prompt tokens that a step takes besides; 0: not told */
    uint64_t submits_end;                 /* the first of the router's submits that is not counted above */
    uint64_t submits_unbegun; /* none of the router's submits from this one on is being computed yet; 0: not told */
    uint64_t intake_tokens;   /* so many queued_tokens keep it busy; 0: nobody knows how many do */
    struct cost_model cost;
    double pull_token_s; /* a token's time, if it is fetched from another replica; 0: not known */
    bool has_all_streams, has_few_samples, is_closed; /* as in the message */
};

/* Another project's server takes prompts in their order, and a shorter one passes none. */
bool route_is_in_order(const struct route_report *report);
double route_step_s(const struct route_report *report); /* of a step without prompts */

enum { ROUTE_SENT_MAX = 64, ROUTE_MIX_SUBMITS = 32 };

struct route_load {
    struct route_report report;
    struct route_sent {
        uint64_t submit; /* its number since the router attached, from 1 */
        uint64_t tokens; /* to compute for it */
        uint64_t merged; /* so many submits before it count with it */
    } sent[ROUTE_SENT_MAX];
    size_t sent_count;
    double mix[BATCH_SIZES]; /* tokens of about the last ROUTE_MIX_SUBMITS submits, by the size of their prompts */
};

void route_load_reported(struct route_load *load, const struct route_report *report);
/* Submits go out in the order of their numbers. */
void route_load_sent(struct route_load *load, uint64_t submit, uint64_t tokens);
/* Its prompt is computed, or it has left. */
void route_load_done(struct route_load *load, uint64_t submit, uint64_t tokens);
/* Prompt tokens that are to be computed before those of a stream that is sent at this moment. */
uint64_t route_load_queued(const struct route_load *load);
/* What attention will read for them. Of the submits that no report has counted, only the new tokens are known. */
uint64_t route_load_queued_kv(const struct route_load *load);
/* Of the queued tokens, those of prompts that lack more than `tokens`, which such a stream need not wait for. */
uint64_t route_load_longer(const struct route_load *load, uint64_t tokens);
/* Of the prompt tokens that will come later, the share in prompts that are two sizes shorter than such a stream's, or
 * more: those go before it, and before its equals in the queue. 0 to 1. */
double route_load_overtaking(const struct route_load *load, uint64_t tokens);
/* Streams there, those under way included. */
uint64_t route_load_streams(const struct route_load *load);

#endif
