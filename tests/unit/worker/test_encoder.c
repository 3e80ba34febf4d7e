/* Encoders against transformers: tiny models (tests/support/encoders.py) give the vectors that it gave, and the same bits
 * whatever computes them, and beside what. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/arena.h"
#include "model/encoder.h"
#include "model/formats/safetensors.h"
#include "tests/unit/worker/barriers.h"
#include "tests/unit/worker/golden.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/encoder/encoder.h"
#include "worker/engine/engine.h"

enum { TEXTS = 5, TOKENS_MAX = 400, HIDDEN_MAX = 64 };

static const char *const MODELS[] = {"bert", "xlm-roberta", "nomic-bert"};

static const struct {
    enum model_pooling pooling;
    const char *name;
} POOLINGS[] = {{MODEL_POOLING_FIRST, "first"}, {MODEL_POOLING_MEAN, "mean"}, {MODEL_POOLING_LAST, "last"}};

static struct model_desc *open_folder(const char *name)
{
    char path[128];
    snprintf(path, sizeof path, "tests/unit/worker/encoders/%s", name);
    return golden_model(path);
}

static struct model_desc *open_form(const char *name)
{
    char path[512];
    snprintf(path, sizeof path, "%s/%s.gguf", getenv("SHOAL_TINY_MODELS"), name);
    return golden_model(path);
}

/* What transformers was given and said. */
struct expected {
    uint32_t ids[TOKENS_MAX];
    struct encoder_text texts[TEXTS];
    float vectors[COUNT_OF(POOLINGS)][TEXTS * HIDDEN_MAX];
};

static size_t read_floats(const struct tensors *tensors, const char *name, float *out, size_t max)
{
    const struct tensors_entry *entry = tensors_find(tensors, name);
    assert_non_null(entry);
    const size_t count = entry->tensor.rows * entry->tensor.columns;
    assert_true(entry->tensor.type == MODEL_F32 && count <= max);
    memcpy(out, entry->tensor.data, count * sizeof(float));
    return count;
}

static void read_expected(const char *model, struct expected *out)
{
    char path[128];
    struct buf file;
    struct arena arena;
    struct tensors tensors;
    struct error error = {0};
    float numbers[TOKENS_MAX], lengths[TEXTS];
    snprintf(path, sizeof path, "tests/unit/worker/encoders/%s/expected.safetensors", model);
    buf_init(&file, 1 << 20);
    arena_init(&arena, 1 << 20);
    tensors_init(&tensors, &arena);
    if (file_read(path, 1 << 20, &file, &error) != STATUS_OK ||
        safetensors_read(buf_bytes(&file), path, &tensors, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    const size_t count = read_floats(&tensors, "ids", numbers, TOKENS_MAX);
    assert_int_equal(read_floats(&tensors, "lengths", lengths, TEXTS), TEXTS);
    for (size_t i = 0; i < count; i++)
        out->ids[i] = (uint32_t)numbers[i];
    for (size_t i = 0, at = 0; i < TEXTS; at += out->texts[i++].count)
        out->texts[i] = (struct encoder_text){.ids = out->ids + at, .count = (size_t)lengths[i]};
    for (size_t i = 0; i < COUNT_OF(POOLINGS); i++)
        (void)read_floats(&tensors, POOLINGS[i].name, out->vectors[i], TEXTS * HIDDEN_MAX);
    tensors_free(&tensors);
    arena_free(&arena);
    buf_free(&file);
}

/* The texts' vectors, `together` texts a call. */
static void run(const struct model_desc *desc, const char *cpu_path, unsigned threads, size_t together,
                const struct encoder_text *texts, float *vectors)
{
    struct error error = {0};
    struct pool *pool;
    struct encoder *encoder;
    assert_int_equal(pool_open(threads, 0, &pool, &error), STATUS_OK);
    const struct encoder_config config = {.desc = desc, .cpu_path = cpu_path, .pool = pool, .tokens_max = TOKENS_MAX};
    if (encoder_open(&config, &encoder, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    for (size_t i = 0; i < TEXTS; i += together) {
        if (encoder_run(encoder, texts + i, MIN_OF(together, TEXTS - i), vectors + i * desc->hidden, &error) !=
            STATUS_OK)
            fail_msg("%s", error.text);
    }
    encoder_close(encoder);
    pool_close(pool);
}

static void test_vectors_are_those_of_transformers(void **state)
{
    (void)state;
    static struct expected want;
    float got[TEXTS * HIDDEN_MAX];
    for (size_t m = 0; m < COUNT_OF(MODELS); m++) {
        struct model_desc *desc = open_folder(MODELS[m]);
        read_expected(MODELS[m], &want);
        float worst = 0;
        for (size_t p = 0; p < COUNT_OF(POOLINGS); p++) {
            desc->pooling = POOLINGS[p].pooling;
            run(desc, NULL, 1, 1, want.texts, got);
            for (size_t i = 0; i < TEXTS * desc->hidden; i++)
                worst = fmaxf(worst, fabsf(want.vectors[p][i] - got[i]));
            if (!(worst <= 2e-6F))
                fail_msg("%s, %s: off by %g", MODELS[m], POOLINGS[p].name, (double)worst);
        }
        print_message("%s: off by %g at most\n", MODELS[m], (double)worst);
        model_close(desc);
    }
}

static void test_bits_depend_on_the_text_alone(void **state)
{
    (void)state;
    static struct expected text;
    const struct backend *paths[4];
    const size_t paths_count = cpu_backends(paths, COUNT_OF(paths));
    float want[TEXTS * HIDDEN_MAX], got[TEXTS * HIDDEN_MAX];
    for (size_t m = 0; m < COUNT_OF(MODELS); m++) {
        struct model_desc *desc = open_folder(MODELS[m]);
        read_expected(MODELS[m], &text);
        run(desc, "c", 1, 1, text.texts, want);
        for (size_t path = 0; path < paths_count; path++) {
            for (unsigned threads = 1; threads <= 5; threads += 2) {
                for (size_t together = 1; together <= TEXTS; together += 2) {
                    run(desc, paths[path]->name, threads, together, text.texts, got);
                    if (memcmp(want, got, TEXTS * desc->hidden * sizeof(float)) != 0)
                        fail_msg("%s differs on %s with %u threads and %zu texts at once", MODELS[m], paths[path]->name,
                                 threads, together);
                }
            }
        }
        model_close(desc);
    }
}

/* Many texts in one call, of which each thread computes some alone, in its own part of the memory; the long ones and the
 * last are computed by all. */
static void test_threads_that_compute_apart_change_no_bit(void **state)
{
    (void)state;
    enum { TIMES = 10 };
    static struct expected text;
    static float want[TEXTS * HIDDEN_MAX], got[TIMES * TEXTS * HIDDEN_MAX];
    struct encoder_text texts[TIMES * TEXTS];
    struct error error = {0};
    for (size_t m = 0; m < COUNT_OF(MODELS); m++) {
        struct model_desc *desc = open_folder(MODELS[m]);
        read_expected(MODELS[m], &text);
        run(desc, NULL, 1, 1, text.texts, want);
        for (size_t i = 0; i < COUNT_OF(texts); i++)
            texts[i] = text.texts[i % TEXTS];
        for (unsigned threads = 2; threads <= 4; threads++) {
            struct pool *pool;
            struct encoder *encoder;
            assert_int_equal(pool_open(threads, 0, &pool, &error), STATUS_OK);
            const struct encoder_config config = {.desc = desc, .pool = pool, .tokens_max = TIMES * TOKENS_MAX};
            assert_int_equal(encoder_open(&config, &encoder, &error), STATUS_OK);
            assert_int_equal(encoder_run(encoder, texts, COUNT_OF(texts), got, &error), STATUS_OK);
            for (size_t i = 0; i < TIMES; i++)
                assert_memory_equal(got + i * TEXTS * desc->hidden, want, TEXTS * desc->hidden * sizeof(float));
            encoder_close(encoder);
            pool_close(pool);
        }
        model_close(desc);
    }
}

static void test_a_gguf_is_the_same_model(void **state)
{
    (void)state;
    static struct expected text;
    float want[TEXTS * HIDDEN_MAX], got[TEXTS * HIDDEN_MAX];
    for (size_t m = 0; m < COUNT_OF(MODELS); m++) {
        struct model_desc *folder = open_folder(MODELS[m]), *gguf = open_form(MODELS[m]);
        assert_int_equal(gguf->pooling, folder->pooling);
        read_expected(MODELS[m], &text);
        run(folder, NULL, 1, TEXTS, text.texts, want);
        run(gguf, NULL, 1, TEXTS, text.texts, got);
        assert_memory_equal(want, got, TEXTS * folder->hidden * sizeof(float));
        model_close(folder);
        model_close(gguf);
    }
}

static void test_quantised_weights_are_near(void **state)
{
    (void)state;
    static struct expected text;
    float want[TEXTS * HIDDEN_MAX], got[TEXTS * HIDDEN_MAX], again[TEXTS * HIDDEN_MAX];
    struct model_desc *folder = open_folder("xlm-roberta"), *gguf = open_form("xlm-roberta-q8");
    const size_t hidden = folder->hidden;
    assert_int_equal(encoder_tensor(gguf, 0, ENCODER_DOWN)->type, MODEL_Q8_0);
    read_expected("xlm-roberta", &text);
    run(folder, NULL, 1, TEXTS, text.texts, want);
    run(gguf, NULL, 1, TEXTS, text.texts, got);
    run(gguf, "c", 3, 1, text.texts, again);
    assert_memory_equal(got, again, TEXTS * hidden * sizeof(float));
    for (size_t i = 0; i < TEXTS; i++) {
        float cosine = 0;
        for (size_t j = 0; j < hidden; j++)
            cosine += want[i * hidden + j] * got[i * hidden + j];
        assert_true(cosine > 0.999F && cosine < 1.001F);
    }
    model_close(folder);
    model_close(gguf);
}

static void test_texts_beyond_the_limits_are_refused(void **state)
{
    (void)state;
    static uint32_t ids[TOKENS_MAX];
    struct model_desc *desc = open_folder("bert");
    struct error error = {0};
    struct pool *pool;
    struct encoder *encoder;
    float vectors[3 * HIDDEN_MAX];
    assert_int_equal(desc->context_tokens, 310); /* sentence_bert_config.json has less than config.json */
    assert_int_equal(pool_open(1, 0, &pool, &error), STATUS_OK);
    const struct encoder_config config = {.desc = desc, .pool = pool};
    assert_int_equal(encoder_open(&config, &encoder, &error), STATUS_OK);
    static const uint32_t unknown[] = {1, 1000};
    const struct {
        struct encoder_text texts[2];
        size_t count;
        const char *says;
    } rows[] = {
        {{{.ids = ids, .count = 0}}, 1, "no tokens"},
        {{{.ids = ids, .count = 311}}, 1, "311 tokens; the model accepts up to 310"},
        {{{.ids = ids, .count = 310}, {.ids = ids, .count = 1}}, 2, "at most 64 and 310"},
        {{{.ids = unknown, .count = 2}}, 1, "token id 1000"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_int_equal(encoder_run(encoder, rows[i].texts, rows[i].count, vectors, &error), STATUS_INVALID);
        if (strstr(error.text, rows[i].says) == NULL)
            fail_msg("'%s' doesn't say '%s'", error.text, rows[i].says);
    }
    const struct encoder_text whole = {.ids = ids, .count = 310};
    assert_int_equal(encoder_run(encoder, &whole, 1, vectors, &error), STATUS_OK);
    encoder_close(encoder);
    pool_close(pool);
    model_close(desc);
}

enum { COPIES = 30 }; /* of each text, so that there are more than a call takes */

/* An engine's vectors of all copies, which must be those of the text alone. */
static void check_engine(const struct model_desc *desc, struct engine_config config, const struct encoder_text *texts,
                         const float *want)
{
    struct engine *engine;
    struct error error = {0};
    size_t count = 0;
    config.desc = desc;
    config.threads = 2;
    assert_int_equal(engine_open(&config, &engine, &error), STATUS_OK);
    for (uint64_t i = 0; i < COPIES * TEXTS; i++) {
        const uint32_t length = (uint32_t)texts[i % TEXTS].count;
        const struct engine_request request = {.stream = {.handle = i,
                                                          .ids = texts[i % TEXTS].ids,
                                                          .ids_count = length,
                                                          .prompt_tokens = length,
                                                          .max_tokens = 1},
                                               .sampling = {.top_p = 1}};
        assert_int_equal(engine_submit(engine, &request, &error), STATUS_OK);
    }
    while (!engine_idle(engine)) {
        struct engine_step step;
        assert_int_equal(engine_step(engine, NULL, &step, &error), STATUS_OK);
        for (size_t i = 0; i < step.vectors_count; i++, count++)
            assert_memory_equal(step.vectors[i].values, want + step.vectors[i].handle % TEXTS * desc->hidden,
                                desc->hidden * sizeof(float));
    }
    assert_int_equal(count, COPIES * TEXTS);
    engine_close(engine);
}

static void test_engines_give_the_same_vectors(void **state)
{
    (void)state;
    static struct expected text;
    static const struct engine_config configs[] = {
        {.waiting_max = 200},
        {.waiting_max = 200, .streams_max = 4, .step_tokens_max = 24}, /* texts come in parts */
        {.waiting_max = 200, .streams_max = 128, .step_tokens_max = 4096, .pool_tokens = 1 << 14},
    };
    float want[TEXTS * HIDDEN_MAX];
    struct model_desc *desc = open_folder("xlm-roberta");
    struct engine *engine;
    struct error error = {0};
    read_expected("xlm-roberta", &text);
    run(desc, NULL, 1, 1, text.texts, want);
    for (size_t i = 0; i < COUNT_OF(configs); i++)
        check_engine(desc, configs[i], text.texts, want);
    const struct engine_config ranks = {.desc = desc, .ranks = 2};
    assert_int_equal(engine_open(&ranks, &engine, &error), STATUS_UNSUPPORTED);
    assert_non_null(strstr(error.text, "An encoder runs in one process"));
    model_close(desc);
}

static void test_many_threads_encode_short_texts_without_barriers(void **state)
{
    (void)state;
    static const unsigned threads[] = {4, 8, 15, 31, 64};
    struct model_desc *desc = open_folder("bert");
    const uint32_t short_sum = barriers_count(desc, 1, 32, 16, 16).vectors_sum;
    const uint32_t mixed_sum = barriers_count(desc, 1, 20, 1, 140).vectors_sum;
    for (size_t i = 0; i < COUNT_OF(threads); i++) {
        const struct barriers barriers = barriers_count(desc, threads[i], 32, 16, 16);
        assert_int_equal(barriers.count, 0);
        assert_int_equal(barriers.vectors_sum, short_sum);
        assert_int_equal(barriers_count(desc, threads[i], 20, 1, 140).vectors_sum, mixed_sum);
    }
    assert_int_equal(barriers_count(desc, 32, 32, 100, 100).steps, 1);
    assert_int_not_equal(barriers_count(desc, 8, 2, 100, 100).count, 0); /* six threads would be idle */
    model_close(desc);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_vectors_are_those_of_transformers),
        cmocka_unit_test(test_bits_depend_on_the_text_alone),
        cmocka_unit_test(test_threads_that_compute_apart_change_no_bit),
        cmocka_unit_test(test_a_gguf_is_the_same_model),
        cmocka_unit_test(test_quantised_weights_are_near),
        cmocka_unit_test(test_texts_beyond_the_limits_are_refused),
        cmocka_unit_test(test_engines_give_the_same_vectors),
        cmocka_unit_test(test_many_threads_encode_short_texts_without_barriers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
