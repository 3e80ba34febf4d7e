/* stepper: runs a decoder's plans for the benches, each row with blocks of its own. A failure ends the program. */
#ifndef SHOAL_TESTS_BENCH_STEPPER_H
#define SHOAL_TESTS_BENCH_STEPPER_H

#include <stdio.h>
#include <stdlib.h>

#include "worker/engine/compute/decoder/decoder.h"

enum { STEPPER_STREAMS_MAX = 64, STEPPER_BLOCKS_MAX = 600 /* of a stream and step */ };

struct stepper {
    struct decoder *decoder;
    uint32_t per_slot; /* blocks */
    uint64_t step;
};

static inline void stepper_die(const struct error *error)
{
    (void)fprintf(stderr, "%s\n", error->text);
    exit(1); /* NOLINT(concurrency-mt-unsafe): a bench has no other thread that could */
}

static inline int stepper_compare(const void *a, const void *b)
{
    const double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static inline double stepper_median(double *values, size_t count)
{
    qsort(values, count, sizeof(*values), stepper_compare);
    return values[count / 2];
}

/* One plan: `streams` streams of `count` tokens each at `position`; the next token of each is in `ids` behind it. */
static inline void stepper_run(struct stepper *stepper, uint32_t *ids, uint32_t streams, uint32_t position,
                               uint32_t count)
{
    struct plan_row rows[STEPPER_STREAMS_MAX] = {0};
    uint32_t blocks[STEPPER_STREAMS_MAX][STEPPER_BLOCKS_MAX], out[STEPPER_STREAMS_MAX];
    struct error error = {0};
    for (uint32_t s = 0; s < streams; s++) {
        rows[s] = (struct plan_row){.slot = s,
                                    .reset = position == 0,
                                    .position = position,
                                    .count = count,
                                    .ids = ids + (size_t)s * count,
                                    .new_blocks = blocks[s],
                                    .want_token = true};
        for (uint32_t b = (position + 15) / 16; b < (position + count + 15) / 16; b++) {
            blocks[s][rows[s].new_blocks_count++] = s * stepper->per_slot + b;
        }
    }
    const struct plan plan = {
        .epoch = 1, .step = ++stepper->step, .rows = rows, .rows_count = streams, .tokens = (size_t)streams * count};
    struct plan_result result = {.ids = out};
    if (decoder_run(stepper->decoder, &plan, &result, &error) != STATUS_OK) {
        stepper_die(&error);
    }
    for (uint32_t s = 0; s < streams; s++) {
        ids[s] = out[s];
    }
}

#endif
