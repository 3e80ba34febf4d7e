/* Speculative decoding changes no token and no log-probability: each kind of stream is compared with == against an engine that
 * never drafts. Predictions make sure that there are drafts, right and wrong. Runs on the tiny models, without a clock, so that
 * the machine's speed does not decide what is drafted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "worker/engine/engine.h"

enum { PROMPT = 20, ANSWER = 60, IDS = PROMPT + ANSWER };

static const struct adjust_bias bias = {.id = 17, .bias = 2.5F};

static const struct kind {
    struct plan_sampling sampling;
    struct adjust_rules rules;
    uint32_t scores;
    const char *pattern, *trigger;
} kinds[] = {
    {.sampling = {.top_p = 1}},
    {.sampling = {.temperature = 1.2F, .top_p = 1}, .scores = 4},
    {.sampling = {.temperature = 0.8F, .top_k = 20, .top_p = 0.9F, .min_p = 0.02F, .choice = 1}},
    {.sampling = {.top_p = 1}, .rules = {.presence = 0.5F, .frequency = 0.3F, .repetition = 1.2F}},
    {.sampling = {.temperature = 1, .top_p = 1}, .rules = {.frequency = -0.4F, .biases = &bias, .biases_count = 1}},
    {.sampling = {.temperature = 1, .top_p = 1}, .scores = 3, .pattern = "([a-c]{2}[0-9], ){9}end"},
    {.sampling = {.temperature = 1, .top_p = 1}, .rules = {.min_tokens = 37}, .pattern = "(ab)+"},
    {.sampling = {.temperature = 2, .top_p = 1}, .pattern = "[0-9]{30}", .trigger = "e"},
};
enum { KINDS = COUNT_OF(kinds) };

struct stream {
    uint32_t ids[IDS], count;
    struct plan_scores scores[IDS];
    enum batch_finish finish;
};

static struct model_desc *desc, *other_desc;
static struct stream expected[KINDS], streams[KINDS];
static struct batch_verdicts verdicts[KINDS];

static struct engine *open_engine(struct engine_config config)
{
    struct engine *engine = NULL;
    struct error error = {0};
    config.desc = desc;
    config.threads = 1;
    config.pool_tokens = config.pool_tokens > 0 ? config.pool_tokens : 2048;
    if (engine_open(&config, &engine, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return engine;
}

static void begin(size_t index)
{
    streams[index] = (struct stream){.count = PROMPT};
    verdicts[index] = (struct batch_verdicts){0};
    for (uint32_t i = 0; i < PROMPT; i++)
        streams[index].ids[i] = 3 + (uint32_t)((index * 7 + i * 13UL) % 200);
}

/* With `predicts`, the prediction is the expected answer, but for every 11th token. */
static void submit(struct engine *engine, size_t index, uint8_t tenant, bool predicts)
{
    const struct kind *kind = &kinds[index];
    const struct stream *stream = &streams[index];
    struct error error = {0};
    uint32_t prediction[ANSWER];
    for (uint32_t i = 0; i < ANSWER; i++)
        prediction[i] = expected[index].ids[PROMPT + i] + (i % 11 == 10);
    struct engine_request request = {.stream = {.handle = index,
                                                .ids = stream->ids,
                                                .ids_count = stream->count,
                                                .prompt_tokens = PROMPT,
                                                .max_tokens = ANSWER,
                                                .cache_key = {tenant},
                                                .ignore_eos = kind->pattern == NULL},
                                     .sampling = kind->sampling,
                                     .rules = kind->rules,
                                     .scores = kind->scores,
                                     .prediction = prediction,
                                     .prediction_count = predicts ? ANSWER : 0};
    const struct binding_request binding = {.kind = GRAMMAR_REGEX,
                                            .source = bytes_of_text(kind->pattern != NULL ? kind->pattern : ""),
                                            .trigger = bytes_of_text(kind->trigger != NULL ? kind->trigger : ""),
                                            .ids = stream->ids,
                                            .ids_count = stream->count,
                                            .from = PROMPT};
    if (kind->pattern != NULL)
        assert_int_equal(binding_new(engine_grammars(engine), desc, &binding, &request.binding, &error), STATUS_OK);
    assert_int_equal(engine_submit(engine, &request, &error), STATUS_OK);
}

/* A step that is timed by it is far slower than the tiny draft model's are expected to be. */
static uint64_t ticks_us(void)
{
    static uint64_t now_us;
    return now_us += 100000;
}

static void step(struct engine *engine, uint64_t (*clock_us)(void))
{
    struct engine_step out;
    struct error error = {0};
    size_t next = 0, scored = 0;
    assert_int_equal(engine_step(engine, clock_us, &out, &error), STATUS_OK);
    for (const struct batch_event *event = out.events; event < out.events + out.events_count; event++) {
        struct stream *stream = &streams[event->handle];
        const struct plan_scores *scores = engine_scores_of(out.scores, out.scores_count, event, &next);
        stream->finish = event->finish;
        if (event->kind != BATCH_TOKEN)
            continue;
        assert_int_equal(event->position, stream->count);
        if (scores != NULL) {
            memcpy(stream->scores[stream->count].ids, scores->ids, scores->count * sizeof(*scores->ids));
            memcpy(stream->scores[stream->count].logprobs, scores->logprobs, scores->count * sizeof(float));
            scored++;
        }
        stream->ids[stream->count++] = event->id;
        verdicts[event->handle].accepted += event->drafts.accepted;
        verdicts[event->handle].rejected += event->drafts.rejected;
        verdicts[event->handle].predicted_accepted += event->drafts.predicted_accepted;
    }
    assert_int_equal(scored, out.scores_count);
}

static void finish(struct engine *engine, uint64_t (*clock_us)(void))
{
    while (!engine_idle(engine))
        step(engine, clock_us);
}

static void run_alone(struct engine *engine, size_t index, uint8_t tenant, bool predicts)
{
    begin(index);
    submit(engine, index, tenant, predicts);
    finish(engine, NULL);
    assert_memory_equal(&streams[index], &expected[index], sizeof(*streams));
}

static void test_every_kind_of_stream_is_the_same_in_every_layout(void **state)
{
    (void)state;
    static const struct engine_config layouts[] = {{.streams_max = 1}, {.ranks = 2}, {.ranks = 2, .stages = 2}};
    for (size_t layout = 0; layout < COUNT_OF(layouts); layout++) {
        struct engine *engine = open_engine(layouts[layout]);
        uint32_t rejected = 0;
        for (size_t i = 0; i < KINDS; i++) {
            run_alone(engine, i, (uint8_t)i, true);
            assert_true(verdicts[i].accepted > (expected[i].count - PROMPT) / 3 && verdicts[i].predicted_accepted > 0);
            rejected += verdicts[i].rejected;
        }
        assert_true(rejected > KINDS);
        engine_close(engine);
    }
}

/* The pool holds less than half of them. */
static void test_streams_are_the_same_together_and_after_preemption(void **state)
{
    (void)state;
    struct engine *engine = open_engine((struct engine_config){.pool_tokens = 256});
    uint32_t accepted = 0;
    for (size_t i = 0; i < KINDS; i++) {
        begin(i);
        submit(engine, i, 0, true);
    }
    finish(engine, NULL);
    for (size_t i = 0; i < KINDS; i++)
        accepted += verdicts[i].accepted;
    assert_memory_equal(streams, expected, sizeof(streams));
    assert_true(accepted > KINDS);
    engine_close(engine);
}

static void test_a_stream_goes_on_in_another_engine(void **state)
{
    (void)state;
    struct engine *first = open_engine((struct engine_config){0}), *second = open_engine((struct engine_config){0});
    for (size_t i = 0; i < KINDS; i++) {
        begin(i);
        submit(first, i, 0, true);
        while (streams[i].count < PROMPT + 10)
            step(first, NULL);
        engine_cancel(first, i);
        finish(first, NULL);
        submit(second, i, 0, true);
        finish(second, NULL);
    }
    assert_memory_equal(streams, expected, sizeof(streams));
    engine_close(first);
    engine_close(second);
}

static void test_only_a_tenants_own_answers_are_drafts(void **state)
{
    (void)state;
    struct engine *engine = open_engine((struct engine_config){0});
    run_alone(engine, 1, 1, false);
    run_alone(engine, 1, 2, false);
    assert_true(verdicts[1].accepted < ANSWER / 10);
    run_alone(engine, 1, 1, false);
    assert_true(verdicts[1].accepted > ANSWER / 2);
    engine_close(engine);
}

/* The same weights in another type agree with the model on most tokens, even on sampled ones. */
static void test_a_draft_model_proposes_with_the_streams_random_numbers(void **state)
{
    (void)state;
    struct engine *engine = open_engine((struct engine_config){.draft = other_desc});
    for (size_t i = 0; i < KINDS; i++) {
        begin(i);
        submit(engine, i, (uint8_t)i, false);
        while (i == 0 && streams[i].count < PROMPT + 2)
            step(engine, ticks_us);
        finish(engine, NULL);
    }
    assert_memory_equal(streams, expected, sizeof(streams));
    assert_true(verdicts[2].accepted > ANSWER / 4);
    engine_close(engine);
}

static void test_a_draft_model_needs_the_same_tokenizer(void **state)
{
    (void)state;
    struct engine *engine = NULL;
    struct error error = {0};
    struct model_desc draft = *other_desc;
    struct vocab vocab = *draft.vocab;
    vocab.tokens++;
    vocab.count--;
    draft.vocab = &vocab;
    assert_int_equal(engine_open(&(struct engine_config){.desc = desc, .draft = &draft}, &engine, &error),
                     STATUS_INVALID);
    assert_non_null(strstr(error.text, "another tokenizer"));
}

static struct model_desc *open_tiny(const char *type)
{
    const char *folder = getenv("SHOAL_TINY_MODELS"); /* NOLINT(concurrency-mt-unsafe): before any thread */
    char path[512];
    struct model_desc *model = NULL;
    struct error error = {0};
    (void)snprintf(path, sizeof(path), "%s/tiny-%s.gguf", folder != NULL ? folder : "build/tiny", type);
    if (model_open(path, NULL, &model, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return model;
}

static int setup(void **state)
{
    (void)state;
    desc = open_tiny("Q8_0");
    other_desc = open_tiny("F32");
    struct engine *engine = open_engine((struct engine_config){.never_drafts = true});
    for (size_t i = 0; i < KINDS; i++) {
        begin(i);
        submit(engine, i, 0, true);
        finish(engine, NULL);
        assert_int_equal(verdicts[i].accepted + verdicts[i].rejected, 0);
    }
    memcpy(expected, streams, sizeof(streams));
    engine_close(engine);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    model_close(desc);
    model_close(other_desc);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_kind_of_stream_is_the_same_in_every_layout),
        cmocka_unit_test(test_streams_are_the_same_together_and_after_preemption),
        cmocka_unit_test(test_a_stream_goes_on_in_another_engine),
        cmocka_unit_test(test_only_a_tenants_own_answers_are_drafts),
        cmocka_unit_test(test_a_draft_model_proposes_with_the_streams_random_numbers),
        cmocka_unit_test(test_a_draft_model_needs_the_same_tokenizer),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
