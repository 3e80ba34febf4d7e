/* The GPU's sampler draws the host's token or says that it leaves the row to the host, and it rarely does that. Like
 * test_cuda_kernels.c on the host's stand-in for a GPU. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/worker/kernel_data.h"
#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/sampler.h"
#include "worker/engine/threads/float_mode.h"

enum { ADJUSTS_MAX = 600 };

#define ONE_OF(rng, values) ((values)[rng_below(rng, COUNT_OF(values))])

static const struct backend *cpu;

enum shape { BELL, PEAKED, TIES, ZEROS, FLAT, NEIGHBOURS, HOLES, SHAPES };

static float logit_of(struct rng *rng, enum shape shape)
{
    static const float zeros[] = {0.0f, -0.0f, 1e-42f, -1e-42f, -1.0f};
    const float bell = random_float(rng, 3.0f) + random_float(rng, 3.0f) + random_float(rng, 3.0f);
    switch (shape) {
    case PEAKED:
        return bell * bell * bell / 8;
    case TIES:
        return roundf(bell);
    case ZEROS:
        return ONE_OF(rng, zeros);
    case FLAT:
        return -2.5f;
    case NEIGHBOURS:
        return half_bits_float(half_float_bits(7.0f) + (uint32_t)rng_below(rng, 3000));
    case HOLES:
        return rng_below(rng, 10) > 0 ? -INFINITY : bell;
    default:
        return bell;
    }
}

static float *logits_new(struct rng *rng, enum shape shape, size_t vocab)
{
    float *logits = mem_new_array(float, vocab);
    for (size_t i = 0; i < vocab; i++)
        logits[i] = logit_of(rng, shape);
    return logits;
}

/* No top_p here is a share that equal weights add up to exactly. */
static struct plan_sampling sampling_of(struct rng *rng, size_t vocab)
{
    static const float temperatures[] = {0, 1e-30f, 0.01f, 0.3f, 0.7f, 1, 1, 1, 1.3f, 2, 100};
    static const float top_ps[] = {1, 1, 1, 0, 1e-6f, 0.3f, 0.9f, 0.95f, 0.9999f};
    static const float min_ps[] = {0, 0, 0, 0, 1e-7f, 0.05f, 0.5f, 1, 1.5f};
    const uint32_t all = (uint32_t)vocab, top_ks[] = {0, 0, 0, 0, 1, 2, 40, 1000, all / 2, all - 1, all, UINT32_MAX};
    struct plan_sampling sampling = {.seed = rng_u64(rng)};
    sampling.temperature = ONE_OF(rng, temperatures);
    sampling.top_k = ONE_OF(rng, top_ks);
    sampling.top_p = ONE_OF(rng, top_ps);
    sampling.min_p = ONE_OF(rng, min_ps);
    return sampling;
}

/* The device's answer for this random number. It leaves the logits capped, and otherwise as they were. */
static uint32_t device_draw(float *logits, size_t vocab, float cap, const struct plan_row *row, double random)
{
    struct kernels_adjust adjusts[ADJUSTS_MAX];
    for (size_t i = 0; i < row->adjusts_count; i++) {
        const struct plan_adjust *entry = &row->adjusts[i];
        adjusts[i] = (struct kernels_adjust){entry->id, entry->bias, entry->repetition, entry->less, 0};
    }
    const struct kernels_draw draw = {.random = random,
                                      .temperature = row->sampling.temperature,
                                      .top_p = row->sampling.top_p,
                                      .min_p = row->sampling.min_p,
                                      .top_k = row->sampling.top_k,
                                      .adjusts_count = row->adjusts_count};
    float *copy = mem_dup(logits, vocab * sizeof(float));
    uint32_t id = 0;
    kernels_sample(NULL, &(struct kernels_sampling){.logits = {copy, vocab},
                                                    .rows = 1,
                                                    .vocab = vocab,
                                                    .cap = cap,
                                                    .draws = &draw,
                                                    .adjusts = adjusts,
                                                    .ids = &id});
    if (cap != 0)
        cpu->softcap(logits, vocab, cap);
    assert_int_equal(memcmp((void *)logits, (void *)copy, vocab * sizeof(float)), 0);
    mem_free(copy);
    return id;
}

/* Whether the device drew, where a token can be drawn; if so, it drew the host's. */
static bool check_draw(float *logits, size_t vocab, float cap, const struct plan_row *row)
{
    const struct plan_sampling *sampling = &row->sampling;
    struct sampler sampler;
    sampler_open(&sampler, vocab);
    const uint32_t got = device_draw(logits, vocab, cap, row, sampler_random(sampling, row->position + row->count, 0));
    const uint32_t want = sampler_draw_row(&sampler, cpu, logits, row);
    sampler_close(&sampler);
    if (!sampler_can_draw(logits, vocab)) {
        assert_int_equal(got, KERNELS_UNDRAWN);
        return true;
    }
    if (got != want && got != KERNELS_UNDRAWN)
        fail_msg("vocab %zu, temperature %g, top_k %u, top_p %g, min_p %g: %u, not %u", vocab,
                 (double)sampling->temperature, sampling->top_k, (double)sampling->top_p, (double)sampling->min_p, got,
                 want);
    return got != KERNELS_UNDRAWN;
}

static void check_vocab(struct rng *rng, size_t vocab, unsigned draws)
{
    for (enum shape shape = 0; shape < SHAPES; shape++) {
        float *logits = logits_new(rng, shape, vocab);
        for (unsigned i = 0; i < draws; i++)
            assert_true(
                check_draw(logits, vocab, 0, &(struct plan_row){.position = i, .sampling = sampling_of(rng, vocab)}));
        mem_free(logits);
    }
}

static void every_setting_draws_the_hosts_token(void **state)
{
    (void)state;
    static const size_t vocabs[] = {1, 2, 17, 256, 1031, 8193};
    struct rng rng;
    rng_init(&rng, 1);
    for (size_t i = 0; i < COUNT_OF(vocabs); i++)
        check_vocab(&rng, vocabs[i], 25);
}

static void so_do_large_vocabularies(void **state)
{
    (void)state;
    struct rng rng;
    rng_init(&rng, 2);
    check_vocab(&rng, 50257, 6);
    check_vocab(&rng, 151936, 3);
    check_vocab(&rng, 262144, 2);
}

static void caps_and_adjustments_come_first(void **state)
{
    (void)state;
    enum { VOCAB = 1500 };
    static const float biases[] = {0, 0, 5, -5, -INFINITY}, repetitions[] = {1, 1.3f, 0.8f}, caps[] = {0, 1, 30};
    struct plan_adjust adjusts[ADJUSTS_MAX];
    struct rng rng;
    rng_init(&rng, 3);
    for (unsigned round = 0; round < 100; round++) {
        float *logits = logits_new(&rng, (enum shape)(round % SHAPES), VOCAB);
        for (uint32_t i = 0; i < ADJUSTS_MAX; i++) { /* the last ids are beyond the vocabulary */
            adjusts[i] = (struct plan_adjust){.id = 3 * i + round % 3, .less = random_float(&rng, 1)};
            adjusts[i].bias = ONE_OF(&rng, biases);
            adjusts[i].repetition = ONE_OF(&rng, repetitions);
        }
        const struct plan_row row = {
            .sampling = sampling_of(&rng, VOCAB), .adjusts = adjusts, .adjusts_count = round * 6};
        assert_true(check_draw(logits, VOCAB, ONE_OF(&rng, caps), &row));
        mem_free(logits);
    }
}

static void logits_that_are_not_finite_give_no_other_token(void **state)
{
    (void)state;
    enum { VOCAB = 300 };
    static const float ends[] = {NAN, INFINITY, -INFINITY, 3e38f, -3e38f}, temperatures[] = {0, 1e-42f, 1, 1, 3e38f};
    struct rng rng;
    rng_init(&rng, 4);
    for (unsigned round = 0; round < 150; round++) {
        float *logits = logits_new(&rng, BELL, VOCAB);
        for (size_t i = 0; i < (round % 2 == 0 ? 3 : 10 * VOCAB); i++)
            logits[rng_below(&rng, VOCAB)] = ends[round % COUNT_OF(ends)];
        struct plan_row row = {.sampling = sampling_of(&rng, VOCAB)};
        row.sampling.temperature = ONE_OF(&rng, temperatures);
        assert_true(check_draw(logits, VOCAB, 0, &row) || row.sampling.temperature >= 1);
        mem_free(logits);
    }
}

/* The host's running sum loses every weight of the tail here, and ours loses none. */
static void a_draw_that_the_hosts_rounding_decides_is_left_to_it(void **state)
{
    (void)state;
    enum { VOCAB = 4000 };
    float logits[VOCAB] = {0};
    for (size_t i = 4; i < VOCAB; i++)
        logits[i] = -36;
    struct plan_row row = {.sampling = {.temperature = 1, .top_k = VOCAB - 1, .top_p = 1}};
    assert_int_equal(device_draw(logits, VOCAB, 0, &row, 0), 0);
    assert_int_equal(device_draw(logits, VOCAB, 0, &row, 0.5 - 1e-10), 1);
    assert_int_equal(device_draw(logits, VOCAB, 0, &row, 0.5 - 1e-14), KERNELS_UNDRAWN); /* 1 there, 2 by exact sums */
    assert_int_equal(device_draw(logits, VOCAB, 0, &row, 0.5 - 1e-12), KERNELS_UNDRAWN);
    assert_int_equal(device_draw(logits, VOCAB, 0, &row, 0.5 + 1e-10), 2);
    assert_int_equal(device_draw(logits, VOCAB, 0, &row, 1 - 0x1p-53), KERNELS_UNDRAWN);
    row.sampling.top_p = 0.5f; /* two candidates there, three by exact sums */
    assert_int_equal(device_draw(logits, VOCAB, 0, &row, 0.9), KERNELS_UNDRAWN);
}

static int setup(void **state)
{
    (void)state;
    const struct backend *paths[PATHS_MAX];
    (void)cpu_backends(paths, PATHS_MAX);
    cpu = paths[0];
    (void)float_mode_enter();
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_setting_draws_the_hosts_token),
        cmocka_unit_test(so_do_large_vocabularies),
        cmocka_unit_test(caps_and_adjustments_come_first),
        cmocka_unit_test(logits_that_are_not_finite_give_no_other_token),
        cmocka_unit_test(a_draw_that_the_hosts_rounding_decides_is_left_to_it),
    };
    return cmocka_run_group_tests(tests, setup, NULL);
}
