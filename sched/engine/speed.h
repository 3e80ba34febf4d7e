/* sched/engine/speed: how fast another project's server works, as samples for sched/rating.
 *
 * The time to one first token says little, since the prompt may have queued. So a sample is all that the server finished between two
 * moments at which next to nothing was half done. There are two sources of samples:
 *
 *   source            a sample ends                                 it is used
 *   the ids           with a first token, or with any token while   while the ids show all of the server's work, and for a server
 *                     no prompt is open                             without counters
 *   its counters      with a look at its load, soon after such a    while ids come in groups, as with speculation; while streams are
 *                     moment                                        preempted; and while it has other clients
 *
 * The ids are timed exactly, whereas the counters are seen a few times a second.
 *
 * What the counters have beyond our own work is that of other clients. Routers are told prices that include the time which those take.
 * Nobody knows how long their contexts are, so such a server has no slowdown. A sample with work that has no price can only show that
 * the server is faster than rated, unless there are no other samples. Pure. */
#ifndef SHOAL_SCHED_ENGINE_SPEED_H
#define SHOAL_SCHED_ENGINE_SPEED_H

#include <stdbool.h>

#include "sched/engine/server_load.h"
#include "sched/rating.h"

struct speed_sample {
    struct rating_work work; /* by the ids */
    bool is_void, has_unrated_work;
    bool has_decoders; /* other streams were decoding when its prompt ended */
};

struct speed {
    struct rating rating;
    uint64_t prompt_samples;
    uint64_t unrated_samples; /* since the last one whose prompts had no such work */
    bool uses_counters;
    bool prefills_first; /* the last prompt that was timed beside decoding streams has stopped them */
    /* The open sample of the ids. */
    struct speed_sample timed;
    uint64_t since_us, heard_us, stepped_us;
    uint64_t whole_us; /* when it could first be ended; 0: not yet */
    /* The open sample of the counters. */
    struct speed_sample counted;
    struct server_load begun;
    double busy_s, idle_s; /* with streams of ours, and without */
    double context_tokens; /* of a stream that decodes */
    /* The looks. */
    struct server_load last;
    uint64_t looked_us;
    uint64_t doubted_until_us;                       /* after a counter has fallen */
    double all[SERVER_FIGURES], own[SERVER_FIGURES]; /* fading sums of the counters' growth */
    double others_shares[2];                         /* of its time, at the last two looks */
    bool is_shared;
    bool is_private; /* set by the owner: nobody else can reach it */
};

/* What the owner knows at a look. */
struct speed_look {
    bool is_idle;       /* it has no stream of ours */
    bool hides_steps;   /* ids come in groups, or streams are preempted */
    bool has_others;    /* it has more requests than ours */
    double half_done_s; /* at most so long it has worked on prompts that are still open */
    double open_tokens; /* that those have to compute */
};

void speed_init(struct speed *speed);
void speed_pass(struct speed *speed, double seconds, bool is_idle, uint64_t now_us);
void speed_wake(struct speed *speed, uint64_t now_us); /* an idle server gets a stream */
void speed_rest(struct speed *speed);                  /* its last stream has left */
/* Ids have shown this work. prompt_tokens, with the cached ones, is 0 but for a stream's first ids. is_whole: nothing is half done. */
void speed_hear(struct speed *speed, const struct speed_sample *shown, uint32_t prompt_tokens, bool is_whole,
                uint64_t now_us);
void speed_void(struct speed *speed);       /* an unknown amount of work was thrown away */
void speed_doubt_ids(struct speed *speed);  /* their sample has a prompt whose cached part was guessed wrongly */
void speed_hide_steps(struct speed *speed); /* ids come in groups from now on */
void speed_published(struct speed *speed, const struct server_load *load, const struct speed_look *look,
                     uint64_t now_us);

bool speed_has_counters(const struct speed *speed);
bool speed_has_few_samples(const struct speed *speed);
double speed_slowdown(const struct speed *speed); /* 0: not known */
/* One of the rating's models, as our streams experience it: beside other clients, and with several tokens in a step. */
struct cost_model speed_for_streams(const struct speed *speed, struct cost_model rated);

#endif
