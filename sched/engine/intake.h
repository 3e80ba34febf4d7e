/* sched/engine/intake: how fast another project's server works and how much it has left to do, judged from outside.
 *
 * A proxy sees only when it sent a prompt and when ids came. The time to one first token says little, since the prompt may have
 * queued. So a sample for sched/rating is all that the server finished between two moments at which next to nothing was half done:
 * when a first token came, or any token while no prompt was open. That also measures a server that always has a queue.
 * A sample with work that has no price can only show that the server is faster than rated, unless there are no other samples.
 *
 * The server is taken to compute prompts in their order. The time that decoding doesn't explain counts as the progress of the first
 * one. A server that works on several at once, by data parallelism or in large steps, shows that by publishing that fewer requests
 * wait than it was sent. It then wants twice as much, until some do wait. It wants nothing while they wait for long.
 * Pure; the streams' parts are embedded in their owner. */
#ifndef SHOAL_SCHED_ENGINE_INTAKE_H
#define SHOAL_SCHED_ENGINE_INTAKE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "sched/engine/batch.h"
#include "sched/rating.h"

struct intake_stream {
    uint32_t cached_tokens, tokens; /* of its prompt; the second are to be computed */
    bool is_untimed;                /* set by the owner: its first token waits for more than computation */
    bool has_unrated_work;          /* likewise: the server may have to compile a grammar or to encode images */
    enum { INTAKE_OUTSIDE, INTAKE_PROMPT, INTAKE_DECODING } state;
    struct list node; /* PROMPT: in intake.prompts */
    uint64_t sent_us;
    double spent_s; /* on its prompt */
    uint64_t step;  /* of its last id */
};

struct intake {
    struct rating rating;
    struct list prompts;
    struct intake_stream *first; /* the one that is being computed; NULL: none */
    uint32_t streams;
    uint64_t seen_tokens; /* of the prompts that the server had begun beside the longest, at the last look */
    uint64_t
        at_once_tokens; /* at the last two: any server's step may have the end of one prompt and the start of the next */
    uint64_t step;      /* counted by the ids of its streams */
    bool is_blocked;    /* requests stand in its queue, as for slots or memory */
    uint64_t now_us, heard_us;
    struct intake_sample {
        struct rating_work work;
        uint64_t since_us;
        uint64_t whole_us; /* when it could first be ended; 0: not yet */
        bool is_void, has_unrated_work;
    } sample;
    uint64_t unrated_samples; /* since the last one whose prompts had no such work */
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
/* Whether it is worth asking the server how many requests wait. */
bool intake_wonders(const struct intake *intake);
/* The server was asked at that time, and says that so many requests wait. */
void intake_published(struct intake *intake, uint32_t waiting, uint64_t asked_us);

/* The rating; slower, while a sample is long overdue. */
struct cost_model intake_cost(const struct intake *intake);
/* Adds what is left of the stream's prompt, sent or not, to queued_tokens and queued_kv_tokens. */
void intake_count(const struct intake *intake, const struct intake_stream *stream, struct batch_load *load);
uint64_t intake_tokens(const struct intake *intake); /* that keep the server busy */
bool intake_wants(const struct intake *intake);      /* it has fewer */

#endif
