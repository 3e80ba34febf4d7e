/* Which experts a token goes to, and with what weights. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <math.h>

#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/routing.h"

enum { COUNT = 8 };

static void choose(struct model_experts experts, const float *bias, const float logits[COUNT],
                   struct routing_choice *out)
{
    float scores[2 * COUNT];
    struct routing_choice groups[COUNT];
    struct routing routing = {.experts = &experts, .choice_bias = bias, .scores = scores, .groups = groups};
    experts.count = COUNT;
    assert_int_equal(cpu_backend("c", &routing.backend, NULL), STATUS_OK);
    routing_choose(&routing, logits, out);
}

static void test_ties_go_to_the_lower_id(void **state)
{
    (void)state;
    struct routing_choice out[3];
    choose((struct model_experts){.used = 3}, NULL, (float[COUNT]){0, 1, 0, 1, 2, 1, 0, 1}, out);
    assert_true(out[0].id == 4 && out[1].id == 1 && out[2].id == 3);
    assert_float_equal(out[0].weight, expf(2) / (3 + 4 * expf(1) + expf(2)), 1e-6);
}

static void test_scores_that_round_to_zero_keep_their_order(void **state)
{
    (void)state;
    struct routing_choice out[2];
    choose((struct model_experts){.used = 2, .normalised = true}, NULL, (float[COUNT]){0, 200, 0, 0, 0, 0, 5, 0}, out);
    assert_true(out[0].id == 1 && out[0].weight == 1 && out[1].id == 6 && out[1].weight == 0);
}

static void test_the_bias_counts_for_choosing_only(void **state)
{
    (void)state;
    struct routing_choice out[2];
    choose((struct model_experts){.used = 2, .sigmoid = true, .scale = 2}, (float[COUNT]){[5] = 9},
           (float[COUNT]){1, 3, 2, 0, 0, 0, 0, 0}, out);
    assert_true(out[0].id == 5 && out[0].weight == 1 && out[1].id == 1);
}

/* The best expert is in a group that loses, and the biases make all keys negative. */
static void test_only_the_best_groups_are_chosen_from(void **state)
{
    (void)state;
    struct routing_choice out[3];
    choose((struct model_experts){.used = 3, .sigmoid = true, .groups = 4, .groups_used = 2},
           (float[COUNT]){-2, -2, -2, -2, -2, -2, -2, -2}, (float[COUNT]){9, -9, 1, 2, -1, -1, 3, 0}, out);
    assert_true(out[0].id == 6 && out[1].id == 3 && out[2].id == 2);
}

static void test_logits_that_are_no_numbers_give_distinct_experts(void **state)
{
    (void)state;
    const float logits[COUNT] = {NAN, NAN, INFINITY, NAN, -INFINITY, NAN, NAN, NAN};
    for (size_t groups = 1; groups <= 2; groups++) {
        struct routing_choice out[4];
        unsigned chosen = 0;
        choose((struct model_experts){.used = 4, .groups = groups, .groups_used = 1}, NULL, logits, out);
        for (size_t i = 0; i < 4; i++)
            chosen |= 1U << out[i].id;
        assert_true(__builtin_popcount(chosen) == 4 && chosen < 1U << COUNT);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ties_go_to_the_lower_id),
        cmocka_unit_test(test_scores_that_round_to_zero_keep_their_order),
        cmocka_unit_test(test_the_bias_counts_for_choosing_only),
        cmocka_unit_test(test_only_the_best_groups_are_chosen_from),
        cmocka_unit_test(test_logits_that_are_no_numbers_give_distinct_experts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
