/* A server on virtual time for the tests of bench/: requests wait in order for one of its slots. */
#ifndef SHOAL_TESTS_UNIT_BENCH_QUEUE_H
#define SHOAL_TESTS_UNIT_BENCH_QUEUE_H

#include <math.h>

#include "base/check.h"
#include "base/rng.h"
#include "bench/samples.h"

/* Unlike assert_float_equal, it fails for NAN. */
#define assert_near(value, expected, within) assert_true(fabs((value) - (expected)) <= (within))

enum { QUEUE_SLOTS_MAX = 256, QUEUE_PROMPT_TOKENS = 100, QUEUE_ANSWER_TOKENS = 11 };

struct queue {
    double rate, for_s;
    uint64_t arrivals_seed; /* 0: even arrivals */
    double ttft_ms, tpot_ms;
    size_t slots;
    double jitter; /* each request's times vary by up to this share */
    uint64_t jitter_seed;
    double stall_from_s, stall_s; /* no request starts meanwhile */
    double refusals;              /* a share */
};

static inline struct samples queue_play(const struct queue *queue)
{
    struct samples samples = {.span_us = (uint64_t)(queue->for_s * 1e6)};
    double free_s[QUEUE_SLOTS_MAX] = {0};
    struct rng arrivals;
    struct rng rng;
    rng_init(&arrivals, queue->arrivals_seed);
    rng_init(&rng, ~queue->jitter_seed);
    for (double at_s = 0; at_s < queue->for_s - 1e-9;) {
        double *slot = free_s;
        for (size_t i = 1; i < queue->slots; i++) {
            slot = free_s[i] < *slot ? &free_s[i] : slot;
        }
        double start_s = fmax(at_s, *slot);
        start_s = start_s >= queue->stall_from_s ? fmax(start_s, queue->stall_from_s + queue->stall_s) : start_s;
        const double factor = (1 + queue->jitter * (2 * rng_unit(&rng) - 1)) / 1e3;
        const double first_s = start_s + queue->ttft_ms * factor;
        *slot = first_s + (QUEUE_ANSWER_TOKENS - 1) * queue->tpot_ms * factor;
        *samples_add(&samples) = (struct sample){.due_us = (uint64_t)llround(at_s * 1e6),
                                                 .sent_us = (uint64_t)llround(at_s * 1e6),
                                                 .first_us = (uint64_t)llround(first_s * 1e6),
                                                 .last_us = (uint64_t)llround(*slot * 1e6),
                                                 .end_us = (uint64_t)llround(*slot * 1e6),
                                                 .events = 2,
                                                 .asked_prompt_tokens = QUEUE_PROMPT_TOKENS,
                                                 .prompt_tokens = QUEUE_PROMPT_TOKENS,
                                                 .asked_answer_tokens = QUEUE_ANSWER_TOKENS,
                                                 .answer_tokens = QUEUE_ANSWER_TOKENS,
                                                 .end = rng_unit(&rng) < queue->refusals ? SAMPLE_REFUSED : SAMPLE_OK};
        at_s += (queue->arrivals_seed != 0 ? -log(1 - rng_unit(&arrivals)) : 1) / queue->rate;
    }
    return samples;
}

#endif
