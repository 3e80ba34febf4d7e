/* However a step's attention is divided, each token gets each of its spans once, within the memory that there is. A long
 * stream fills a GPU whatever else is in the step. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/rng.h"
#include "worker/engine/compute/cuda/attention_plan.h"

enum { TOKENS_MAX = 2048, ROWS_MAX = 256, SCRATCH_ROWS = 4032 /* of a model of 8B */ };

static struct device_row rows[ROWS_MAX];
static uint32_t positions[TOKENS_MAX];
static struct kernels_work works[TOKENS_MAX + ATTENTION_PLAN_SPLITS_MAX];
static struct kernels_merge merges[TOKENS_MAX];

static void add_rows(struct device_step *step, uint32_t streams, uint32_t position, uint32_t count)
{
    step->rows = rows;
    step->positions = positions;
    for (uint32_t i = 0; i < streams; i++, step->rows_count++) {
        rows[step->rows_count] = (struct device_row){(uint32_t)step->rows_count, (uint32_t)step->tokens, count};
        for (uint32_t t = 0; t < count; t++) {
            positions[step->tokens++] = position + t;
        }
    }
}

static uint32_t first_span(const struct attention_plan *plan, uint32_t token)
{
    return KERNELS_FIRST_SEEN(positions[token], plan->window) / BACKEND_SPAN;
}

/* Plays a round with names in the place of numbers, and counts the tokens that it finishes. */
static void play(const struct attention_plan *plan, const struct kernels_round *round, unsigned *finished)
{
    static uint32_t scratch[SCRATCH_ROWS];
    memset(scratch, 0xff, sizeof(scratch));
    for (uint32_t i = 0; i < round->prompts + round->decodes; i++) {
        const struct kernels_work work = works[round->works_first + i];
        assert_in_range(work.count, 1, i < round->prompts ? plan->tile_tokens : 1);
        assert_in_range(work.token, rows[work.slot].token, rows[work.slot].token + rows[work.slot].count - work.count);
        for (uint32_t t = 0, token = work.token; t < work.count; t++, token++) {
            if (work.partial == KERNELS_WHOLE) {
                finished[token] +=
                    work.span_first <= first_span(plan, token) && work.span_last >= positions[token] / BACKEND_SPAN;
                continue;
            }
            assert_true(work.partial + t < plan->scratch_rows && scratch[work.partial + t] == UINT32_MAX);
            scratch[work.partial + t] = work.span_first * TOKENS_MAX + token;
        }
    }
    for (uint32_t i = 0; i < round->merges; i++) {
        const struct kernels_merge merge = merges[round->merges_first + i];
        const uint32_t first = first_span(plan, merge.token);
        for (uint32_t span = 0; span < merge.spans; span++) {
            assert_int_equal(scratch[merge.partial + span * merge.stride], (first + span) * TOKENS_MAX + merge.token);
        }
        finished[merge.token] += first + merge.spans == positions[merge.token] / BACKEND_SPAN + 1;
    }
}

/* Returns the thread blocks of the first stream. */
static size_t check(struct attention_plan *plan, const struct device_step *step)
{
    unsigned finished[TOKENS_MAX] = {0};
    const size_t count = attention_plan_make(plan, step, works, merges);
    size_t blocks = 0;
    assert_true(count <= step->tokens + ATTENTION_PLAN_SPLITS_MAX && plan->rounds_count <= ATTENTION_PLAN_ROUNDS_MAX);
    for (size_t i = 0; i < plan->rounds_count; i++) {
        play(plan, &plan->rounds[i], finished);
    }
    for (size_t token = 0; token < step->tokens; token++) {
        assert_int_equal(finished[token], 1);
    }
    for (size_t i = 0; i < count; i++) {
        blocks += works[i].slot == 0 ? plan->kv_heads : 0;
    }
    return blocks;
}

static void a_long_stream_among_short_ones_fills_a_gpu(void **state)
{
    (void)state;
    for (uint32_t count = 1; count <= 21; count += 20) {
        for (uint32_t others = 0; others < ROWS_MAX; others += 51) {
            struct attention_plan plan = {.tile_tokens = 16, .kv_heads = 8, .scratch_rows = SCRATCH_ROWS};
            struct device_step step = {0};
            add_rows(&step, 1, 130000, count);
            add_rows(&step, others, 1000, 1);
            assert_true(check(&plan, &step) >= 132);
            assert_true(count > 1 || plan.rounds_count == 1);
        }
    }
}

static void a_step_that_fills_a_gpu_is_not_split(void **state)
{
    (void)state;
    for (uint32_t streams = 1; streams <= ROWS_MAX; streams *= ROWS_MAX) {
        struct attention_plan plan = {.tile_tokens = 16, .kv_heads = 8, .scratch_rows = SCRATCH_ROWS};
        struct device_step step = {0};
        add_rows(&step, streams, 30000, streams == 1 ? TOKENS_MAX : 1);
        (void)check(&plan, &step);
        assert_true(plan.rounds_count == 1 && plan.rounds[0].merges == 0);
    }
}

static void each_token_gets_each_span_once(void **state)
{
    (void)state;
    struct rng rng;
    rng_init(&rng, 1);
    for (unsigned i = 0; i < 300; i++) {
        struct attention_plan plan = {.window = i % 3 == 0 ? (uint32_t)rng_below(&rng, 3000) : 0,
                                      .tile_tokens = 1 + (uint32_t)rng_below(&rng, 64),
                                      .kv_heads = 1,
                                      .scratch_rows = (uint32_t)SCRATCH_ROWS >> rng_below(&rng, 13)};
        struct device_step step = {0};
        for (unsigned kind = 0; kind < 4; kind++) {
            const uint32_t position = (uint32_t)rng_below(&rng, 1U << (8 + i % 13));
            const uint32_t some = 1 + (uint32_t)rng_below(&rng, 100);
            add_rows(&step, kind % 2 == 0 ? some : 1, position, kind % 2 == 0 ? 1 : some);
        }
        (void)check(&plan, &step);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_long_stream_among_short_ones_fills_a_gpu),
                                       cmocka_unit_test(a_step_that_fills_a_gpu_is_not_split),
                                       cmocka_unit_test(each_token_gets_each_span_once)};
    return cmocka_run_group_tests_name("worker.cuda_attention_plan", tests, NULL, NULL);
}
