/* Promises of a provider's prices: each kind of token has its rate, and no call costs more than the most that was reserved for it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/rng.h"
#include "proto/provider_price.h"

static void a_long_prompt_pays_the_high_rates_for_all_tokens(void **state)
{
    (void)state;
    const struct provider_price price = provider_price_of(&(struct proto_view_model){.price_input = 100,
                                                                                     .price_cached = 10,
                                                                                     .price_write = 125,
                                                                                     .price_output = 400,
                                                                                     .long_tokens = 10,
                                                                                     .long_input = 200});
    assert_int_equal(provider_cost(&price, (struct provider_count){10, 3, 2, 1}), 5 * 100 + 3 * 10 + 2 * 125 + 400);
    assert_int_equal(provider_cost(&price, (struct provider_count){11, 3, 2, 1}), 6 * 200 + 3 * 20 + 2 * 250 + 400);
    assert_int_equal(provider_cost(&price, (struct provider_count){.output = UINT64_MAX / 2}), UINT64_MAX);
}

/* Also if long prompts are cheaper, or cached tokens dearer. */
static void no_count_within_the_bounds_costs_more_than_the_most(void **state)
{
    struct rng rng;
    (void)state;
    rng_init(&rng, 1);
    for (int i = 0; i < 100000; i++) {
        struct proto_view_model model = {0};
        uint64_t *const settings[] = {&model.price_input, &model.price_cached, &model.price_write, &model.price_output,
                                      &model.long_tokens, &model.long_input,   &model.long_output};
        for (size_t j = 0; j < sizeof(settings) / sizeof(*settings); j++) {
            *settings[j] = rng_below(&rng, 20);
        }
        const struct provider_price price = provider_price_of(&model);
        const uint64_t input = rng_below(&rng, 30), output = rng_below(&rng, 30);
        struct provider_count count = {.input = rng_below(&rng, input + 1)};
        count.cached = rng_below(&rng, 30);
        count.written = rng_below(&rng, 30);
        count.output = rng_below(&rng, output + 1);
        assert_true(provider_cost(&price, count) <= provider_cost_max(&price, input, output));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_long_prompt_pays_the_high_rates_for_all_tokens),
        cmocka_unit_test(no_count_within_the_bounds_costs_more_than_the_most),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
