/* optimise/example: what a student learns from: a prompt, the teacher's answer, and the teacher's prediction for each token
 * of that answer. */
#ifndef SHOAL_OPTIMISE_EXAMPLE_H
#define SHOAL_OPTIMISE_EXAMPLE_H

#include "worker/engine/group/plan.h"

enum { EXAMPLE_TOP = PLAN_TOP_MAX };

struct example_token {
    uint32_t id;               /* that the teacher wrote */
    uint32_t top[EXAMPLE_TOP]; /* its likeliest tokens, the best first; UINT32_MAX: none */
    float probabilities[EXAMPLE_TOP];
};

struct example {
    const uint32_t *prompt;
    struct example_token *answer;
    uint32_t prompt_count, answer_count; /* at least 1 each */
};

/* The tokens that a model reads: all but the last. */
static inline size_t example_inputs(const struct example *example)
{
    return (size_t)example->prompt_count + example->answer_count - 1;
}

#endif
