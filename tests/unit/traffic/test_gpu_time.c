/* Where GPU time went, on made-up shapes. tests/e2e/test_wastes.py plants each waste on real processes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <math.h>

#include "base/check.h"
#include "traffic/gpu_time.h"

enum { SECOND_US = 1000000 };

/* Two replicas are held for three hours. In the first, one of them has a request of 10 s every 20 s, of which a prompt takes 1 s. */
static void the_parts_add_up_and_a_night_is_quiet(void **state)
{
    (void)state;
    static struct proto_shape shapes[180];
    struct gpu_time time;
    for (size_t i = 0; i < COUNT_OF(shapes); i++) {
        shapes[i] =
            (struct proto_shape){.came_us = 20 * i * SECOND_US,
                                 .prompt_tokens = 500,
                                 .output_tokens = 100,
                                 .total_ms = 10000,
                                 .replicas = 2,
                                 .was_left = i % 3 == 0,
                                 .answer = i % 3 == 1 ? 7 : 0,
                                 .tenant = i % 3 == 0 || i % 2 == 0 ? BYTES_LITERAL("shop") : BYTES_LITERAL("bank")};
    }
    gpu_time_find(
        &(struct gpu_holder){.prices_s.of[RATING_PREFILL_TOKENS] = 0.002, .replicas_least = 2, .rests_after_s = 1800},
        &(struct period){.until_us = UINT64_C(10800) * SECOND_US,
                         .served = {.items = shapes, .count = COUNT_OF(shapes)}},
        &time);
    static const double expected_s[PARTS] = {
        [PART_IDLE] = 19800, [PART_ANSWERED] = 590, [PART_LEFT] = 600, [PART_USEFUL] = 610};
    for (enum gpu_part part = 0; part < PARTS; part++) {
        assert_true(fabs(time.parts[part].seconds - expected_s[part]) < 0.01);
    }
    assert_true(fabs(time.held_s - 21600) < 0.01);
    assert_true(fabs(time.quiet_s - 2 * (10800 - 3580 - 1800)) < 0.01);
    assert_string_equal(time.parts[PART_LEFT].tenant, "shop");
    assert_string_equal(time.parts[PART_USEFUL].key, "");
}

/* No cache has the prompts, which begin alike. They are rated at 1 s, and take 1.2 s. */
static void prompts_count_as_they_were_timed(void **state)
{
    (void)state;
    static uint32_t hashes[] = {7};
    static struct proto_shape shapes[11];
    struct gpu_time time;
    for (size_t i = 0; i < COUNT_OF(shapes); i++) {
        shapes[i] = (struct proto_shape){.came_us = 10 * i * SECOND_US,
                                         .prompt_tokens = 1000,
                                         .output_tokens = 10,
                                         .ttft_ms = 1300,
                                         .total_ms = 2200,
                                         .replicas = 1,
                                         .hashes = hashes,
                                         .hashes_count = 1};
    }
    gpu_time_find(
        &(struct gpu_holder){.prices_s.of = {[RATING_STEPS] = 0.1, [RATING_PREFILL_TOKENS] = 0.001},
                             .replicas_least = 1},
        &(struct period){.until_us = UINT64_C(110) * SECOND_US, .served = {.items = shapes, .count = COUNT_OF(shapes)}},
        &time);
    assert_true(fabs(time.parts[PART_COMPUTED].seconds - 10 * 1.2 * (512 + 488 / 2.0) / 1000) < 0.01);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(prompts_count_as_they_were_timed),
                                       cmocka_unit_test(the_parts_add_up_and_a_night_is_quiet)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
