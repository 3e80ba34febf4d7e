/* Promises of the mix: presets give llama-quantize's types, and bytes go to the matrices that were measured to need them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <math.h>

#include "model/roles.h"
#include "optimise/mix.h"

enum { LAYERS = 30 };

/* The shapes of SmolLM2-135M, whose rows of 576 are not whole blocks of a K type. */
static const struct model_desc *small_model(void)
{
    static struct model_layer layers[LAYERS];
    static struct model_desc desc = {.layers = LAYERS,
                                     .hidden = 576,
                                     .ffn = 1536,
                                     .q_heads = 9,
                                     .kv_heads = 3,
                                     .head_dim = 64,
                                     .tied = true,
                                     .output = {.type = MODEL_F16, .rows = 49152, .columns = 576},
                                     .layer = layers};
    for (size_t i = 0; i < LAYERS; i++) {
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            layers[i].tensor[role] = (struct model_tensor){.type = MODEL_F16,
                                                           .rows = model_dim(&desc, model_role(role)->rows),
                                                           .columns = model_dim(&desc, model_role(role)->columns)};
        }
    }
    return &desc;
}

static void a_preset_has_the_types_of_llama_quantize(void **state)
{
    (void)state;
    struct mix mix;
    size_t counts[MODEL_TYPE_COUNT] = {0};
    mix_init(&mix, small_model(), mix_preset_named("q4_k_m"));
    for (size_t i = 0; i < mix.count; i++) {
        counts[mix_type(&mix.matrices[i])]++;
    }
    const size_t expected[MODEL_TYPE_COUNT] = {
        [MODEL_Q5_0] = 166, [MODEL_Q8_0] = 15, [MODEL_Q4_K] = 16, [MODEL_Q6_K] = 14};
    assert_memory_equal(counts, expected, sizeof(counts));
    assert_int_equal(mix_file_type(&mix), 15);
    assert_null(mix_preset_named("Q3_K"));
    mix_free(&mix);
}

static void bytes_go_where_harm_was_measured(void **state)
{
    (void)state;
    struct mix mix;
    double by_layer[LAYERS + 2], by_role[ROLE_COUNT] = {0};
    mix_init(&mix, small_model(), NULL);
    for (struct mix_matrix *matrix = mix.matrices; matrix < mix.matrices + mix.count; matrix++) {
        for (size_t rung = 0; rung + 1 < matrix->rungs_count; rung++) {
            matrix->rungs[rung].loss = pow(3, -(double)rung);
        }
    }
    for (size_t i = 0; i < LAYERS + 2; i++) {
        by_layer[i] = i == 11 ? 100 : 1;
        by_role[i % ROLE_PLAIN_COUNT] = i % ROLE_PLAIN_COUNT == ROLE_V ? 100 : 1;
    }
    mix_fit(&mix, by_layer, by_role);
    const uint64_t least = mix_bytes(&mix);
    mix_choose(&mix, least + 7000); /* one step of a key or value projection */
    for (const struct mix_matrix *matrix = mix.matrices; matrix < mix.matrices + mix.count; matrix++) {
        assert_int_equal(matrix->chosen, matrix->layer == 11 && matrix->role == ROLE_V);
    }
    for (uint64_t bytes = least; bytes < 3 * least; bytes += least / 2) {
        mix_choose(&mix, bytes);
        assert_in_range(mix_bytes(&mix), bytes - bytes / 8, bytes);
    }
    mix_choose(&mix, UINT64_MAX);
    for (size_t i = 0; i < mix.count; i++) {
        assert_int_equal(mix_type(&mix.matrices[i]), MODEL_F16);
    }
    mix_free(&mix);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_preset_has_the_types_of_llama_quantize),
        cmocka_unit_test(bytes_go_where_harm_was_measured),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
