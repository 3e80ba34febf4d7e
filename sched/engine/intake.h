/* sched/engine/intake: how much another project's server has left to do, and whether it wants another prompt.
 *
 * A prompt that has not been sent can still go elsewhere, or let another tenant's pass. So the server gets an allowance of tokens, and
 * its own queue decides how large that is:
 *
 *   after a step, it publishes that                  the allowance
 *   some rank has nothing waiting                    doubles, if more than one prompt for each rank used it up
 *   requests wait for every rank                     halves, but keeps RATING_INTAKE_S of work, one prompt for each rank, and twice
 *                                                    the further ones that it computes at once
 *   our prompts wait for long, and none passes them  is one prompt for each rank
 *
 * Where prompts have steps of their own, each further step wastes a step's fixed time. While the open prompts cost less than that
 * each, the allowance is therefore at least three full steps: one that runs, one that is planned, and one that fills meanwhile.
 *
 * A server that has no room for another adapter defers that adapter's prompts, and lets others pass them. Such prompts count neither as
 * waiting nor against the allowance.
 *
 * If it has other clients, as many of our prompts may wait there as they have requests, or they would shut ours out.
 *
 * The server is taken to compute prompts in their order. The time that decoding doesn't explain counts as the progress of the first
 * one. Pure; the streams' parts are embedded in their owner. */
#ifndef SHOAL_SCHED_ENGINE_INTAKE_H
#define SHOAL_SCHED_ENGINE_INTAKE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "sched/engine/batch.h"
#include "sched/engine/speed.h"

struct intake_stream {
    uint32_t cached_tokens, tokens; /* of its prompt; the second are to be computed */
    bool is_untimed;                /* set by the owner: its first token waits for more than computation */
    bool has_unrated_work;          /* likewise: the server may have to compile a grammar or to encode images */
    uint8_t priority;               /* likewise; the lower the sooner */
    bool has_adapter;               /* likewise */
    bool is_deferred;               /* it is a PROMPT, but in no list */
    bool has_groups;                /* intake_groups */
    enum { INTAKE_OUTSIDE, INTAKE_PROMPT, INTAKE_DECODING } state;
    struct list node; /* PROMPT: in intake.prompts */
    uint64_t sent_us;
    double spent_s; /* on its prompt */
    uint64_t step;  /* of its last id */
};

struct intake {
    uint32_t prefill_step_tokens; /* set by the owner: the most of a step, if prompts have steps of their own */
    struct speed speed;
    struct list prompts;
    struct intake_stream *first; /* the one that is being computed; NULL: none */
    uint32_t streams, decoding_streams, grouped_streams, deferred_streams;
    uint64_t step; /* counted by the ids of its streams */
    uint64_t now_us;
    uint64_t prompted_us;  /* since when it may have worked on the open prompts */
    uint64_t emptied_us;   /* when a first token last left it without a prompt */
    uint64_t passed_us;    /* when the newest prompt was sent that has had its first token */
    uint64_t extra_tokens; /* of the allowance */
    uint32_t most_running; /* at any look */
    uint32_t capped_looks; /* at which requests waited while just so many ran, less those at which fewer did */
    bool is_most_all;      /* that is not by chance, so those are its slots */
    /* Since the last look: */
    bool was_used_up, has_ended_prompt;
    uint32_t left_streams;
    /* At the last look: */
    uint32_t surplus;     /* requests beyond ours, */
    uint32_t others;      /* and as many as it also had at the look before */
    uint32_t paused;      /* streams of ours that it has preempted */
    uint32_t short_looks; /* in a row, at which it had fewer requests than ours */
    bool is_blocked;      /* our prompts stand in its queue */
    bool is_full;         /* requests wait although it computes no prompt: for slots or memory */
};

void intake_init(struct intake *intake);
void intake_tick(struct intake *intake, uint64_t now_us);
/* So much of its prompt is cached now. Once it is sent, only less is believed: its prefix may be evicted while it waits, but what
 * is added is its own work. */
void intake_find(struct intake_stream *stream, uint32_t prompt_tokens, uint32_t cached_tokens);
void intake_sent(struct intake *intake, struct intake_stream *stream, uint64_t now_us);
/* `count` ids have come, the first of them at `position`. */
void intake_ids(struct intake *intake, struct intake_stream *stream, uint32_t position, uint32_t count,
                uint64_t now_us);
/* It has ended, or was taken back. One that is outside is ignored. */
void intake_left(struct intake *intake, struct intake_stream *stream, uint64_t now_us);
/* The ids of a stream that was sent come several at a time. */
void intake_groups(struct intake *intake, struct intake_stream *stream);
/* How long after the last look at the server's load the next one is due; UINT64_MAX: it is idle. */
uint64_t intake_look_us(const struct intake *intake);
/* The server was asked at that time. has_stepped: it has computed since the last look, so the figures are new. */
void intake_published(struct intake *intake, const struct server_load *published, bool has_stepped, uint64_t asked_us);

/* The rating; slower, while a sample is long overdue. */
struct cost_model intake_cost(const struct intake *intake);
double intake_share_left(const struct intake *intake, const struct intake_stream *stream); /* of its prompt */
/* Adds what is left of the stream's prompt, sent or not, to the load's queue. passable_share is as in sched/waiting. */
void intake_count(const struct intake *intake, const struct intake_stream *stream, double passable_share,
                  struct batch_load *load);
uint64_t intake_tokens(const struct intake *intake); /* that keep the server busy */
/* It has fewer, without the less important prompts, which one of this priority passes in its queue. */
bool intake_wants(const struct intake *intake, uint8_t priority);
/* How many of our streams can run at once now, if its slots or its KV memory are about to run out; otherwise 0. */
uint32_t intake_slots(const struct intake *intake);
bool intake_stands(const struct intake *intake, const struct intake_stream *stream); /* in the queue of a full server */
bool intake_has_all_streams(const struct intake *intake);                            /* false if it does not tell */

#endif
