/* sched/routing/split: whether a prompt is computed on a replica of its own (prefill) before another one (decode) goes on with
 * it.
 *
 * A long prompt lengthens every step of the streams that it shares a replica with; computed elsewhere and pulled, it
 * costs them next to nothing, and itself one transfer. So it is worth it for prompts of more than a step or two, unless
 * the prefill replicas' queue would hold up its first token: SPLIT_PATIENCE times what the decode replica itself would
 * take, where that has streams to disturb, and not at all where it is idle. Pure. */
#ifndef SHOAL_SCHED_ROUTING_SPLIT_H
#define SHOAL_SCHED_ROUTING_SPLIT_H

#include <stdbool.h>
#include <stdint.h>

enum { SPLIT_TOKENS_LEAST = 128 };

#define SPLIT_PATIENCE 4.0

struct split_question {
    uint64_t uncached_tokens; /* of the prompt, that the decode replica neither has nor could pull */
    uint64_t new_tokens_max;  /* that are wanted behind it */
    uint64_t decode_streams;  /* running on the decode replica */
    double decode_s;          /* until the first token there; by sched/routing/route */
    double prefill_s;         /* until the first token on the best prefill replica */
};

bool split_is_worth(const struct split_question *question);

#endif
