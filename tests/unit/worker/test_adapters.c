/* LoRA adapters in the engine: a stream's bits are its adapter's alone, and adapters come and go within a budget. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tests/unit/worker/random_adapter.h"
#include "worker/engine/engine.h"

enum { ADAPTERS = 100, STREAMS = 18, PROMPT = 37, IDS_MAX = PROMPT + 12 };

struct stream {
    const struct random_adapter *adapter; /* NULL: the base alone */
    uint32_t ids[IDS_MAX], count, cached_tokens;
    float logprobs[IDS_MAX];
};

static struct model_desc *desc;
static char folder[] = "/tmp/shoal-adapters-XXXXXX";
static struct random_adapter adapters[ADAPTERS];
static struct stream alone[STREAMS];

static struct engine *open_engine(struct engine_config config)
{
    struct engine *engine = NULL;
    config.desc = desc;
    config.threads = config.threads != 0 ? config.threads : 1;
    config.pool_tokens = config.pool_tokens != 0 ? config.pool_tokens : 4096;
    assert_int_equal(engine_open(&config, &engine, NULL), STATUS_OK);
    return engine;
}

/* All have one prompt and one cache key. */
static struct stream stream_of(const struct random_adapter *adapter)
{
    struct stream stream = {.adapter = adapter, .count = PROMPT};
    for (uint32_t i = 0; i < PROMPT; i++)
        stream.ids[i] = 5 + i * i % 200;
    return stream;
}

static enum status submit(struct engine *engine, const struct stream *streams, uint64_t handle, struct error *error)
{
    const struct stream *stream = &streams[handle];
    struct engine_request request = {.stream = {.handle = handle,
                                                .ids = stream->ids,
                                                .ids_count = stream->count,
                                                .prompt_tokens = PROMPT,
                                                .max_tokens = IDS_MAX - PROMPT,
                                                .ignore_eos = true},
                                     .sampling = {.top_p = 1, .temperature = 0.8F},
                                     .scores = 1,
                                     .prediction = alone[handle].ids,
                                     .prediction_count = alone[handle].count};
    if (stream->adapter != NULL) {
        request.adapter_path = stream->adapter->path;
        memcpy(request.adapter, stream->adapter->digest, sizeof(request.adapter));
    }
    return engine_submit(engine, &request, error);
}

/* Returns how many drafts were accepted. */
static size_t finish(struct engine *engine, struct stream *streams)
{
    size_t accepted = 0;
    while (!engine_idle(engine)) {
        struct engine_step out;
        assert_int_equal(engine_step(engine, NULL, &out, NULL), STATUS_OK);
        for (const struct batch_event *event = out.events; event < out.events + out.events_count; event++) {
            struct stream *stream = &streams[event->handle];
            if (event->kind == BATCH_TOKEN)
                stream->ids[stream->count++] = event->id;
            stream->cached_tokens = event->cached_tokens;
            accepted += event->drafts.accepted;
        }
        for (size_t i = 0; i < out.scores_count; i++)
            streams[out.scores[i].handle].logprobs[out.scores[i].position] = out.scores[i].scores.logprobs[0];
    }
    return accepted;
}

static void assert_as_alone(const struct stream *streams, size_t i)
{
    assert_memory_equal(streams[i].ids, alone[i].ids, sizeof(alone[i].ids));
    assert_memory_equal(streams[i].logprobs, alone[i].logprobs, sizeof(alone[i].logprobs));
}

static void run_together(struct engine *engine, struct stream *streams)
{
    for (uint64_t i = 0; i < STREAMS; i++) {
        streams[i] = stream_of(alone[i].adapter);
        assert_int_equal(submit(engine, streams, i, NULL), STATUS_OK);
    }
    finish(engine, streams);
    for (size_t i = 0; i < STREAMS; i++)
        assert_as_alone(streams, i);
}

static void test_each_adapter_has_an_effect_of_its_own(void **state)
{
    (void)state;
    for (size_t i = 1; i + 1 < STREAMS; i++)
        assert_memory_not_equal(alone[i].logprobs, alone[i - 1].logprobs, sizeof(alone[i].logprobs));
}

static void test_sixteen_in_one_batch_in_any_layout(void **state)
{
    (void)state;
    const struct engine_config configs[] = {
        {.streams_max = STREAMS, .threads = 3},
        {.streams_max = 4, .waiting_max = STREAMS, .step_tokens_max = 7, .cpu_path = "c"},
        {.streams_max = STREAMS, .pool_tokens = 160},
        {.streams_max = STREAMS, .ranks = 3, .threads = 3},
        {.streams_max = STREAMS, .ranks = 2, .stages = 2, .threads = 4}};
    for (size_t i = 0; i < COUNT_OF(configs); i++) {
        struct stream streams[STREAMS];
        struct engine *engine = open_engine(configs[i]);
        run_together(engine, streams);
        engine_close(engine);
    }
}

static void test_cached_blocks_are_of_one_adapter(void **state)
{
    (void)state;
    struct stream streams[STREAMS];
    struct engine *engine = open_engine((struct engine_config){.streams_max = STREAMS});
    for (int round = 0; round < 2; round++) {
        run_together(engine, streams);
        for (size_t i = 0; i + 1 < STREAMS; i++)
            assert_int_equal(streams[i].cached_tokens, round == 0 ? 0 : PROMPT / 16 * 16);
    }
    engine_close(engine);
}

static void test_resumed_elsewhere_with_drafts(void **state)
{
    (void)state;
    struct stream streams[STREAMS];
    struct engine *engine = open_engine((struct engine_config){0});
    size_t accepted = 0;
    for (uint32_t i = 0; i < 6; i++) {
        streams[i] = alone[i];
        streams[i].count = PROMPT + i;
        assert_int_equal(submit(engine, streams, i, NULL), STATUS_OK);
        accepted += finish(engine, streams);
        assert_as_alone(streams, i);
    }
    assert_true(accepted > 0);
    engine_close(engine);
}

static void test_a_hundred_take_turns(void **state)
{
    (void)state;
    struct stream streams[STREAMS];
    struct engine_load load;
    struct engine *engine = open_engine((struct engine_config){.streams_max = STREAMS, .ranks = 2, .threads = 3});
    for (size_t i = 0; i < ADAPTERS; i++) {
        streams[i % 10] = stream_of(&adapters[i]);
        streams[i % 10].count = IDS_MAX - 1;
        assert_int_equal(submit(engine, streams, i % 10, NULL), STATUS_OK);
        if (i % 10 == 9)
            finish(engine, streams);
    }
    engine_load(engine, &load);
    assert_int_equal(load.adapters_count, PLAN_ADAPTERS_MAX);
    run_together(engine, streams);
    engine_close(engine);
}

static void test_the_budget_spares_adapters_in_use(void **state)
{
    (void)state;
    struct stream streams[] = {stream_of(&adapters[20]), stream_of(&adapters[21]), stream_of(&adapters[22]),
                               stream_of(&adapters[15])};
    struct engine *engine = open_engine((struct engine_config){.adapter_bytes = 2 * adapters[20].bytes});
    struct engine_load load;
    assert_int_equal(submit(engine, streams, 3, NULL), STATUS_LIMIT);
    assert_int_equal(submit(engine, streams, 0, NULL), STATUS_OK);
    assert_int_equal(submit(engine, streams, 1, NULL), STATUS_OK);
    assert_int_equal(submit(engine, streams, 2, NULL), STATUS_BUSY);
    finish(engine, streams);
    streams[0] = stream_of(&adapters[20]);
    assert_int_equal(submit(engine, streams, 0, NULL), STATUS_OK);
    finish(engine, streams);
    assert_int_equal(submit(engine, streams, 2, NULL), STATUS_OK);
    engine_load(engine, &load);
    assert_int_equal(load.adapters_count, 2);
    assert_int_equal(load.adapters[0], load_u32le(adapters[20].digest));
    assert_int_equal(load.adapters[1], load_u32le(adapters[22].digest));
    engine_close(engine);
}

static void test_other_files_fail_one_request(void **state)
{
    (void)state;
    struct random_adapter changed = adapters[0];
    changed.digest[31] ^= 1;
    struct stream streams[STREAMS] = {stream_of(&changed)};
    struct error error = {0};
    struct engine *engine = open_engine((struct engine_config){.streams_max = STREAMS});
    assert_int_equal(submit(engine, streams, 0, &error), STATUS_CORRUPT);
    assert_non_null(strstr(error.text, "has changed"));
    run_together(engine, streams);
    engine_close(engine);
}

/* Stream 0 has no adapter, and the last two have the same. */
static int set_up(void **state)
{
    (void)state;
    const char *models = getenv("SHOAL_TINY_MODELS");
    char *path = file_join(models != NULL ? models : "build/tiny", "tiny-Q4_1.gguf");
    assert_int_equal(model_open(path, NULL, &desc, NULL), STATUS_OK);
    mem_free(path);
    assert_non_null(mkdtemp(folder));
    for (unsigned i = 0; i < ADAPTERS; i++)
        adapters[i] = random_adapter(folder, desc, i, i < 16 ? 1 + 2 * i : 2);
    for (uint64_t i = 0; i < STREAMS; i++) {
        struct engine *engine = open_engine((struct engine_config){.never_drafts = true});
        alone[i] = stream_of(i > 0 ? &adapters[MIN_OF(i - 1, (uint64_t)15)] : NULL);
        assert_int_equal(submit(engine, alone, i, NULL), STATUS_OK);
        finish(engine, alone);
        engine_close(engine);
    }
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    model_close(desc);
    return file_remove_tree(folder, NULL) != STATUS_OK;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_adapter_has_an_effect_of_its_own),
        cmocka_unit_test(test_sixteen_in_one_batch_in_any_layout),
        cmocka_unit_test(test_cached_blocks_are_of_one_adapter),
        cmocka_unit_test(test_resumed_elsewhere_with_drafts),
        cmocka_unit_test(test_a_hundred_take_turns),
        cmocka_unit_test(test_the_budget_spares_adapters_in_use),
        cmocka_unit_test(test_other_files_fail_one_request),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
