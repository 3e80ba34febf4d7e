/* Embedding models that are decoders: a text's vector is what its logits would have been made of, and has the same bits
 * alone, among others, in pieces, behind a cached beginning, and over ranks and stages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/worker/random_model.h"
#include "tests/unit/worker/runner.h"
#include "worker/engine/engine.h"

enum { TEXTS = 6, LENGTH_MAX = 100, HIDDEN = RANDOM_HIDDEN };

static const uint32_t lengths[TEXTS] = {1, 16, 17, 60, LENGTH_MAX, 40};
static uint32_t ids[TEXTS][LENGTH_MAX];

static struct random_model *embedding_model(enum model_type type)
{
    const enum model_type types[8] = {type, type, type, type, type, type, type, type};
    struct random_model *model = random_model_new(3, types, false, false);
    model->desc.pooling = MODEL_POOLING_LAST;
    return model;
}

static void make_texts(void)
{
    struct rng rng;
    rng_init(&rng, 4);
    for (size_t i = 0; i < TEXTS; i++) {
        for (size_t at = 0; at < lengths[i]; at++) /* two begin alike */
            ids[i][at] = i == 5 && at < 33 ? ids[4][at] : (uint32_t)rng_below(&rng, RANDOM_VOCAB);
    }
}

static struct engine *open_engine(const struct model_desc *desc, struct engine_config config)
{
    struct engine *engine;
    struct error error = {0};
    config.desc = desc;
    config.threads = config.ranks > 1 ? 3 : 2;
    config.pool_tokens = 1024;
    if (engine_open(&config, &engine, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return engine;
}

static enum status submit(struct engine *engine, size_t text, uint32_t max_tokens, struct error *error)
{
    const struct engine_request request = {.stream = {.handle = text,
                                                      .ids = ids[text],
                                                      .ids_count = lengths[text],
                                                      .prompt_tokens = lengths[text],
                                                      .max_tokens = max_tokens},
                                           .sampling = {.top_p = 1}};
    return engine_submit(engine, &request, error);
}

/* All that were submitted; returns how many came. */
static size_t collect(struct engine *engine, float out[TEXTS][HIDDEN])
{
    size_t count = 0;
    while (!engine_idle(engine)) {
        struct engine_step step;
        struct error error = {0};
        if (engine_step(engine, NULL, &step, &error) != STATUS_OK)
            fail_msg("%s", error.text);
        for (size_t i = 0; i < step.vectors_count; i++, count++)
            memcpy(out[step.vectors[i].handle], step.vectors[i].values, sizeof(out[0]));
    }
    return count;
}

static void a_vector_is_what_logits_are_made_of(void **state)
{
    (void)state;
    struct random_model *model = embedding_model(MODEL_F32);
    static float vectors[TEXTS][HIDDEN];
    struct error error = {0};
    struct engine *engine = open_engine(&model->desc, (struct engine_config){0});
    for (size_t i = 0; i < TEXTS; i++)
        assert_int_equal(submit(engine, i, 1, &error), STATUS_OK);
    assert_int_equal(collect(engine, vectors), TEXTS);
    engine_close(engine);
    model->desc.pooling = MODEL_POOLING_NONE;
    const struct runner_options options = {
        .threads = 1, .ranks = 1, .stages = 1, .slots = 1, .context = LENGTH_MAX, .tokens_max = LENGTH_MAX};
    for (size_t i = 0; i < TEXTS; i++) {
        float logits[RANDOM_VOCAB];
        double length = 0, dot = 0, made_length = 0;
        struct runner runner = runner_open(&model->desc, &options);
        struct runner_row row = {.ids = ids[i], .count = lengths[i], .logits = logits};
        runner_step(&runner, &row, 1);
        runner_close(&runner);
        for (size_t v = 0; v < RANDOM_VOCAB; v++) {
            double made = 0;
            for (size_t h = 0; h < HIDDEN; h++)
                made += tensor_weight(&model->desc.output, v, h) * (double)vectors[i][h];
            dot += made * (double)logits[v];
            length += (double)logits[v] * (double)logits[v];
            made_length += made * made;
        }
        assert_true(dot > (1 - 1e-9) * sqrt(length * made_length));
        double norm = 0;
        for (size_t h = 0; h < HIDDEN; h++)
            norm += (double)vectors[i][h] * (double)vectors[i][h];
        assert_true(fabs(norm - 1) < 1e-6);
    }
    random_model_free(model);
}

static bool are_equal(const float *a, const float *b)
{
    size_t i = 0;
    while (i < HIDDEN && a[i] == b[i])
        i++;
    return i == HIDDEN;
}

static void a_vector_has_the_same_bits_in_any_company(void **state)
{
    (void)state;
    struct random_model *model = embedding_model(MODEL_Q8_0);
    static float alone[TEXTS][HIDDEN], got[TEXTS][HIDDEN];
    struct error error = {0};
    for (size_t i = 0; i < TEXTS; i++) {
        struct engine *engine = open_engine(&model->desc, (struct engine_config){0});
        assert_int_equal(submit(engine, i, 1, &error), STATUS_OK);
        assert_int_equal(collect(engine, alone), 1);
        engine_close(engine);
    }
    static const struct engine_config layouts[] = {
        {0}, {.step_tokens_max = 24, .streams_max = 4}, {.ranks = 3}, {.stages = 3}, {.ranks = 2, .stages = 2}};
    for (size_t l = 0; l < COUNT_OF(layouts); l++) {
        struct engine *engine = open_engine(&model->desc, layouts[l]);
        for (unsigned round = 0; round < 2; round++) { /* the second finds its beginnings */
            memset(got, 0, sizeof(got));
            for (size_t i = 0; i < TEXTS; i++)
                assert_int_equal(submit(engine, i, 1, &error), STATUS_OK);
            assert_int_equal(collect(engine, got), TEXTS);
            for (size_t i = 0; i < TEXTS; i++) {
                if (!are_equal(got[i], alone[i]))
                    fail_msg("layout %zu, round %u: text %zu has another vector", l, round, i);
            }
        }
        engine_close(engine);
    }
    random_model_free(model);
}

static void no_text_is_written(void **state)
{
    (void)state;
    struct random_model *model = embedding_model(MODEL_Q8_0);
    struct error error = {0};
    struct engine *engine = open_engine(&model->desc, (struct engine_config){0});
    assert_int_equal(submit(engine, 2, 5, &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "produces embeddings"));
    engine_close(engine);
    random_model_free(model);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_vector_is_what_logits_are_made_of),
        cmocka_unit_test(a_vector_has_the_same_bits_in_any_company),
        cmocka_unit_test(no_text_is_written),
    };
    make_texts();
    return cmocka_run_group_tests_name("worker.vectors", tests, NULL, NULL);
}
