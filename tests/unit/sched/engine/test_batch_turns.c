/* How long prompts of different lengths wait for each other, on a virtual clock: a step takes what the cost model says,
 * 200 tokens a second. */
#include "tests/unit/sched/support.h"

#include "base/crypto.h"
#include "base/mem.h"
#include "sched/engine/batch.h"

enum { LONG = 16000, SHORT = 50, STREAMS = 4096 };

static const struct batch_config serving = {.blocks = 4096,
                                            .slots = 64,
                                            .streams_max = 320,
                                            .step_tokens_max = 512,
                                            .context_tokens = 16384,
                                            .step_budget_s = 0.1};

struct engine {
    struct batch *batch;
    struct cost cost;
    double now_s;
    double first_s[STREAMS]; /* by handle: when its first token came; 0: not yet */
    uint32_t largest_step;
    uint32_t plans_max;
    double flights_s[4]; /* what the plans in flight take */
    uint32_t flights_count;
    uint64_t handles;
};

static void engine_open(struct engine *engine, const struct batch_config *config)
{
    *engine = (struct engine){.batch = batch_new(config), .handles = 1, .plans_max = MAX_OF(config->plans_max, 1u)};
    cost_init(&engine->cost, (struct cost_model){.base_s = 0.002, .token_s = 0.005});
}

/* Prompts of one text have the longest common prefix that their lengths allow. */
static uint64_t submit_text(struct engine *engine, uint32_t text, uint32_t tokens, uint32_t max_tokens,
                            uint8_t priority)
{
    const uint64_t handle = engine->handles++;
    uint32_t *ids = mem_new_array(uint32_t, tokens);
    for (uint32_t i = 0; i < tokens; i++)
        ids[i] = text;
    const struct batch_request request = {.handle = handle,
                                          .ids = ids,
                                          .ids_count = tokens,
                                          .prompt_tokens = tokens,
                                          .max_tokens = max_tokens,
                                          .priority = priority};
    struct error error;
    assert_true(handle < STREAMS);
    assert_int_equal(batch_submit(engine->batch, &request, NULL, &error), STATUS_OK);
    mem_free(ids);
    return handle;
}

static uint64_t submit(struct engine *engine, uint32_t tokens, uint32_t max_tokens, uint8_t priority)
{
    return submit_text(engine, (uint32_t)engine->handles, tokens, max_tokens, priority);
}

static bool launch(struct engine *engine)
{
    struct batch_plan plan;
    batch_plan(engine->batch, &engine->cost, &plan);
    for (size_t i = 0; i < plan.rows_count; i++) /* whole blocks, for the kernels' sake, but at a prompt's end */
        assert_true(plan.rows[i].want_token || (plan.rows[i].position + plan.rows[i].count) % KV_BLOCK_TOKENS == 0);
    if (plan.rows_count > 0)
        engine->flights_s[engine->flights_count++] = cost_predict(&engine->cost, plan.tokens, plan.kv_tokens);
    engine->largest_step = MAX_OF(engine->largest_step, plan.tokens);
    return plan.rows_count > 0;
}

/* Each of several stages takes its part of a plan's time, while the others work on other plans. */
static void step(struct engine *engine)
{
    static const uint32_t ids[64];
    while (engine->flights_count < engine->plans_max && launch(engine))
        continue;
    assert_true(engine->flights_count > 0);
    engine->now_s += engine->flights_s[0] / engine->plans_max;
    memmove(engine->flights_s, engine->flights_s + 1, --engine->flights_count * sizeof(engine->flights_s[0]));
    batch_complete(engine->batch, ids);
    size_t count;
    const struct batch_event *events = batch_events(engine->batch, &count);
    for (size_t i = 0; i < count; i++)
        if (events[i].kind == BATCH_TOKEN && engine->first_s[events[i].handle] == 0)
            engine->first_s[events[i].handle] = engine->now_s;
    batch_events_clear(engine->batch);
}

static double first_token_s(struct engine *engine, uint64_t handle)
{
    while (engine->first_s[handle] == 0)
        step(engine);
    return engine->first_s[handle];
}

static void test_a_short_prompt_does_not_wait_for_a_long_one(void **state)
{
    (void)state;
    struct engine engine;
    engine_open(&engine, &serving);
    submit(&engine, LONG, 100, 0);
    const uint64_t at_once = submit(&engine, SHORT, 100, 0);
    assert_true(first_token_s(&engine, at_once) < 1);
    for (int i = 0; i < 20; i++) {
        step(&engine);
        const double from_s = engine.now_s;
        const uint64_t later = submit(&engine, SHORT, 5, 0);
        assert_true(first_token_s(&engine, later) - from_s < 1);
    }
    assert_true(engine.largest_step <= 20); /* those who decode wait no longer than the budget says */
    batch_free(engine.batch);
}

/* A second long one and one of middle length are in nobody's way either. */
static void test_the_shortest_goes_first(void **state)
{
    (void)state;
    struct engine engine;
    engine_open(&engine, &serving);
    const uint64_t first = submit(&engine, LONG, 1, 0), second = submit(&engine, LONG, 1, 0);
    const uint64_t middle = submit(&engine, 2000, 1, 0);
    for (int i = 0; i < 10; i++)
        step(&engine);
    const double from_s = engine.now_s;
    const uint64_t last = submit(&engine, SHORT, 1, 0);
    assert_true(first_token_s(&engine, last) - from_s < 1);
    assert_true(first_token_s(&engine, middle) < 25);
    /* Two of one size are not computed side by side: the first would gain nothing and the second lose nothing. */
    assert_true(first_token_s(&engine, first) < 110);
    assert_true(first_token_s(&engine, second) < 210);
    batch_free(engine.batch);
}

static double long_s(const struct batch_config *config, uint32_t flood)
{
    struct engine engine;
    engine_open(&engine, config);
    const uint64_t handle = submit(&engine, LONG, 1, 0);
    while (engine.first_s[handle] == 0) {
        struct batch_load load;
        batch_load(engine.batch, &load);
        while (load.running + load.waiting < 1 + flood) {
            submit(&engine, SHORT, 1, 0);
            batch_load(engine.batch, &load);
        }
        step(&engine);
    }
    batch_check(engine.batch);
    batch_free(engine.batch);
    return engine.now_s;
}

static void test_a_flood_of_short_prompts_delays_a_long_one_by_three_of_its_prefills(void **state)
{
    (void)state;
    struct batch_config config = serving;
    const double budgets_s[] = {0.001, 0.1, 0.2, 0.25, 0.4, 1, 0};
    for (size_t i = 0; i < 2 * COUNT_OF(budgets_s); i++) {
        config.step_budget_s = budgets_s[i / 2];
        config.plans_max = 1 + i % 2; /* stages */
        const double alone_s = long_s(&config, 0), flood_s = long_s(&config, 30);
        assert_true(flood_s > 2 * alone_s);   /* it is a flood */
        assert_true(flood_s < 4.2 * alone_s); /* with its own, and the 30 prompts that are open by then */
    }
}

/* Each prompt that comes is shorter than all before it, yet few are begun and put aside, for they hold memory. */
static void test_few_prompts_are_half_computed(void **state)
{
    (void)state;
    struct engine engine;
    engine_open(&engine, &serving);
    for (uint32_t tokens = 15000; tokens >= 100; tokens -= 100) {
        struct batch_load load;
        submit(&engine, tokens, 1, 0);
        step(&engine);
        batch_load(engine.batch, &load);
        assert_in_range(load.running, 1, 11);
    }
    while (!batch_idle(engine.batch))
        step(&engine);
    batch_free(engine.batch);
}

static void test_a_more_important_prompt_shares_with_nobody(void **state)
{
    (void)state;
    struct engine engine;
    engine_open(&engine, &serving);
    submit(&engine, LONG, 1, 5);
    step(&engine);
    const uint64_t important = submit(&engine, 2000, 1, 1), shorter = submit(&engine, SHORT, 1, 5);
    const double from_s = engine.now_s;
    assert_true(first_token_s(&engine, important) - from_s < 13);
    assert_true(engine.first_s[shorter] == 0);
    first_token_s(&engine, shorter);
    batch_free(engine.batch);
}

/* An important prompt waits for a prefix that an unimportant one computes, while more important ones keep coming. */
static void test_who_is_waited_for_is_as_important(void **state)
{
    (void)state;
    struct engine engine;
    engine_open(&engine, &serving);
    submit_text(&engine, 0, 2000, 1, 5);
    step(&engine);
    const uint64_t waits = submit_text(&engine, 0, 2100, 1, 1);
    while (engine.first_s[waits] == 0) {
        assert_true(engine.now_s < 25);
        submit(&engine, 20, 1, 1);
        step(&engine);
    }
    batch_free(engine.batch);
}

/* A prompt that waits for memory is not overtaken for ever. */
static void test_a_long_prompt_gets_its_memory(void **state)
{
    (void)state;
    struct batch_config config = serving;
    config.blocks = 1024; /* one context */
    struct engine engine;
    engine_open(&engine, &config);
    for (int i = 0; i < 40; i++)
        submit(&engine, SHORT, 200, 0);
    const uint64_t handle = submit(&engine, LONG, 100, 0);
    while (engine.first_s[handle] == 0) {
        struct batch_load load;
        batch_load(engine.batch, &load);
        if (load.running + load.waiting < 60)
            submit(&engine, SHORT, 200, 0);
        step(&engine);
    }
    assert_true(engine.now_s < 400);
    batch_check(engine.batch);
    batch_free(engine.batch);
}

int main(void)
{
    if (crypto_init() != STATUS_OK)
        return 1;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_short_prompt_does_not_wait_for_a_long_one),
        cmocka_unit_test(test_the_shortest_goes_first),
        cmocka_unit_test(test_a_flood_of_short_prompts_delays_a_long_one_by_three_of_its_prefills),
        cmocka_unit_test(test_few_prompts_are_half_computed),
        cmocka_unit_test(test_a_more_important_prompt_shares_with_nobody),
        cmocka_unit_test(test_who_is_waited_for_is_as_important),
        cmocka_unit_test(test_a_long_prompt_gets_its_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
