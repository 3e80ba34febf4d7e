/* Latent attention with quantised matrices, which the families' tiny models are too narrow for: the logits are near those of the
 * same weights as floats, and equal for every chunking and layout. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/roles.h"
#include "tests/unit/worker/random_model.h"
#include "tests/unit/worker/runner.h"

enum { TOKENS = 70 /* more than pass a head's matrix at once */, OWNED_MAX = 256 };

static void *owned[OWNED_MAX];
static size_t owned_count;

/* The same numbers in Q8_0 or F32. */
static struct model_tensor new_matrix(struct rng *rng, enum model_type type, size_t rows, size_t columns)
{
    const size_t block_bytes = model_type_block_bytes(MODEL_Q8_0);
    const uint16_t scale = half_from_float(0x1p-9f);
    uint8_t *blocks = owned[owned_count++] = mem_alloc(rows * columns / 32 * block_bytes);
    float *floats = owned[owned_count++] = mem_alloc_array(rows * columns, sizeof(float));
    for (size_t i = 0; i < rows * columns; i++) {
        const int q = (int)rng_below(rng, 255) - 127;
        memcpy(blocks + i / 32 * block_bytes, &scale, sizeof scale);
        blocks[i / 32 * block_bytes + sizeof scale + i % 32] = (uint8_t)q;
        floats[i] = (float)q * 0x1p-9f;
    }
    return (struct model_tensor){
        .data = type == MODEL_F32 ? (uint8_t *)floats : blocks, .type = type, .rows = rows, .columns = columns};
}

static struct random_model *new_model(enum model_type type)
{
    static const enum model_type floats[8] = {MODEL_F32};
    static struct model_tensor stacks[2][RANDOM_Q_HEADS];
    struct random_model *model = random_model_new(3, floats, false, false);
    struct model_desc *desc = &model->desc;
    struct model_layer *layer = &desc->layer[0];
    struct rng rng;
    rng_init(&rng, 4);
    desc->latent = (struct model_latent){.rank = 64, .q_rank = 128, .key_dim = 32, .value_dim = RANDOM_HEAD_DIM};
    desc->layers = desc->kv_heads = 1;
    desc->head_dim = desc->latent.key_dim + desc->rope_dim;
    layer->mixer = MODEL_LATENT;
    layer->tensor[ROLE_Q] = layer->tensor[ROLE_K] = layer->tensor[ROLE_V] = (struct model_tensor){0};
    for (enum model_role role = ROLE_LATENT_Q_DOWN; role <= ROLE_LATENT_V_UP; role++) {
        const struct model_role_row *row = model_role(role);
        const size_t rows = model_layer_dim(desc, layer, row->rows),
                     columns = model_layer_dim(desc, layer, row->columns);
        layer->tensor[role] =
            row->norm ? random_model_vector(model, &rng, columns, 1.0f) : new_matrix(&rng, type, rows, columns);
        if (row->stack == DIM_ONE)
            continue;
        struct model_tensor *stack = stacks[role == ROLE_LATENT_V_UP];
        for (size_t head = 0; head < RANDOM_Q_HEADS; head++)
            stack[head] = head == 0 ? layer->tensor[role] : new_matrix(&rng, type, rows, columns);
        layer->tensor[role].stack = stack;
        layer->tensor[role].count = RANDOM_Q_HEADS;
    }
    return model;
}

static void last_logits(enum model_type type, unsigned ranks, uint32_t chunk, float *out)
{
    struct random_model *model = new_model(type);
    const struct runner_options options = {
        .threads = 2, .ranks = ranks, .stages = 1, .slots = 1, .context = TOKENS, .tokens_max = TOKENS};
    struct runner runner = runner_open(&model->desc, &options);
    uint32_t ids[TOKENS];
    for (uint32_t i = 0; i < TOKENS; i++)
        ids[i] = i * i % RANDOM_VOCAB;
    for (uint32_t at = 0; at < TOKENS; at += chunk)
        runner_step(&runner, &(struct runner_row){.ids = ids + at, .count = chunk, .logits = out}, 1);
    runner_close(&runner);
    random_model_free(model);
    while (owned_count > 0)
        mem_free(owned[--owned_count]);
}

static void test_quantised_latents_are_near_floats_and_equal_in_all_layouts(void **state)
{
    (void)state;
    float exact[RANDOM_VOCAB], want[RANDOM_VOCAB], got[RANDOM_VOCAB], largest = 0, error = 0;
    last_logits(MODEL_F32, 1, TOKENS, exact);
    last_logits(MODEL_Q8_0, 1, 1, want);
    for (size_t v = 0; v < RANDOM_VOCAB; v++) {
        largest = fmaxf(largest, fabsf(exact[v]));
        error = fmaxf(error, fabsf(exact[v] - want[v]));
    }
    print_message("off by %g of the largest logit\n", (double)(error / largest));
    assert_true(error > 0 && error < 0.05f * largest);
    for (unsigned ranks = 1; ranks <= 4; ranks += 3) {
        last_logits(MODEL_Q8_0, ranks, TOKENS, got);
        assert_memory_equal(want, got, sizeof want);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_quantised_latents_are_near_floats_and_equal_in_all_layouts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
