/* Random schedules over seeds: whatever arrives, is cancelled, shared, preempted or resumed, every token that comes out
 * is the undisturbed stream's (batch_support checks each), no block is lost, important and old streams go first, and
 * everything ends. */
#include "tests/unit/sched/support.h"

#include "base/crypto.h"
#include "tests/support/seeds.h"
#include "tests/unit/sched/batch_support.h"

enum { SEEDS = 300, ROUNDS = 400, PROMPTS = 5 };

static struct batch_config random_config(struct rng *rng)
{
    struct batch_config config = {.vocab_size = VOCAB};
    config.slots = 1 + (uint32_t)rng_below(rng, 6);
    config.streams_max = config.slots + (uint32_t)rng_below(rng, 8);
    config.blocks = 4 + (uint32_t)rng_below(rng, 20);
    config.context_tokens = 64 + (uint32_t)rng_below(rng, 200);
    config.step_tokens_max = config.slots + (uint32_t)rng_below(rng, 80);
    config.step_budget_s = rng_below(rng, 2) == 0 ? 0 : 0.002 + 0.05 * rng_unit(rng);
    return config;
}

static uint64_t spare_handle(const struct driver *driver)
{
    for (uint64_t handle = 1; handle < DRIVER_STREAMS; handle++)
        if (!driver->streams[handle].alive)
            return handle;
    return 0;
}

/* A fresh stream over one of a few prompts, so that prefixes meet, or one that was begun elsewhere. */
static void arrive(struct driver *driver, struct rng *rng)
{
    uint64_t handle = spare_handle(driver);
    uint64_t room = driver->config.blocks * KV_BLOCK_TOKENS;
    if (room > driver->config.context_tokens)
        room = driver->config.context_tokens;
    uint32_t prompt_tokens = 1 + (uint32_t)rng_below(rng, room - 1);
    uint32_t max_tokens = 1 + (uint32_t)rng_below(rng, room - prompt_tokens);
    uint32_t produced = rng_below(rng, 3) == 0 ? (uint32_t)rng_below(rng, max_tokens + 1) : 0;
    uint32_t ids[DRIVER_IDS];
    driver_ids(ids, (uint32_t)rng_below(rng, PROMPTS), prompt_tokens);
    driver_continue(ids, prompt_tokens, produced);
    struct batch_request request = {.handle = handle,
                                    .ids = ids,
                                    .ids_count = prompt_tokens + produced,
                                    .prompt_tokens = prompt_tokens,
                                    .max_tokens = max_tokens,
                                    .cache_key = {(uint8_t)rng_below(rng, 2)},
                                    .priority = (uint8_t)rng_below(rng, 3)};
    struct batch_load load;
    batch_load(driver->batch, &load);
    enum status status = driver_request(driver, &request);
    assert_true(status == STATUS_OK || status == STATUS_FULL);
}

static void cancel_someone(struct driver *driver, struct rng *rng)
{
    uint64_t handle = 1 + rng_below(rng, DRIVER_STREAMS - 1);
    assert_int_equal(batch_cancel(driver->batch, handle), driver->streams[handle].alive);
}

/* Every kv event since the start, replayed, must give what is findable now. */
struct findable {
    uint8_t hashes[256][16];
    size_t count;
};

static void replay(struct findable *findable, const struct batch *batch)
{
    size_t count;
    const struct kv_event *events = batch_kv_events(batch, &count);
    for (size_t i = 0; i < count; i++) {
        size_t at = 0;
        while (at < findable->count && memcmp(findable->hashes[at], events[i].hash, 16) != 0)
            at++;
        assert_int_equal(at == findable->count, events[i].stored); /* never stored twice, never removed unstored */
        if (events[i].stored)
            memcpy(findable->hashes[findable->count++], events[i].hash, 16);
        else
            memcpy(findable->hashes[at], findable->hashes[--findable->count], 16);
    }
}

static void still_there(void *context, const uint8_t hash[16])
{
    struct findable *findable = context;
    for (size_t i = 0; i < findable->count; i++)
        if (memcmp(findable->hashes[i], hash, 16) == 0) {
            memcpy(findable->hashes[i], findable->hashes[--findable->count], 16);
            return;
        }
    fail_msg("a findable block that no event told of");
}

enum { CHAIN = 12, AHEAD = 1 << 20 };

/* Pulls that are under way, and chains that are pinned for others. */
struct transfers {
    struct pull {
        uint64_t handle; /* 0: none */
        uint32_t behind; /* plans must be complete before anybody writes to its blocks */
        struct batch_pull run;
        uint32_t ahead[CHAIN * KV_BLOCK_TOKENS]; /* the ids, of a pull without a stream */
    } pulls[4];
    struct pin {
        uint32_t count; /* 0: none */
        uint32_t blocks[32], ids[32 * KV_BLOCK_TOKENS];
    } pins[3];
    uint32_t completed; /* plans, while several are in flight */
};

static void begin_pull(struct driver *driver, struct rng *rng, struct transfers *transfers)
{
    struct pull *pull = &transfers->pulls[rng_below(rng, COUNT_OF(transfers->pulls))];
    uint64_t handle = 1 + rng_below(rng, DRIVER_STREAMS - 1);
    uint32_t missing = batch_pull_missing(driver->batch, handle, 1 + (uint32_t)rng_below(rng, 12));
    if (pull->handle != 0 || missing == 0)
        return;
    pull->handle = handle;
    pull->behind = transfers->completed + (uint32_t)driver->flights_count;
    batch_pull_begin(driver->batch, handle, 1 + (uint32_t)rng_below(rng, missing), &pull->run);
}

/* Some leading blocks are good, in the others there is anything. */
static void end_pull(struct driver *driver, struct rng *rng, struct pull *pull)
{
    if (pull->handle == 0)
        return;
    const struct batch_pull *run = &pull->run;
    const uint32_t *ids = pull->handle >= AHEAD ? pull->ahead : driver->streams[pull->handle].ids;
    uint32_t good = (uint32_t)rng_below(rng, run->count + 1);
    for (uint32_t i = 0; i < run->count; i++) {
        uint32_t *to = driver->pool + (size_t)run->blocks[i] * KV_BLOCK_TOKENS;
        for (uint32_t j = 0; j < KV_BLOCK_TOKENS; j++)
            to[j] = i < good ? ids[(run->first + i) * KV_BLOCK_TOKENS + j] : 999;
    }
    batch_pull_end(driver->batch, pull->handle, good);
    pull->handle = 0;
}

/* Of some prompt. */
static void make_chain(const struct driver *driver, struct rng *rng, uint32_t ids[CHAIN * KV_BLOCK_TOKENS],
                       uint8_t hashes[CHAIN][16])
{
    static const uint8_t no_parent[16];
    const uint8_t key[32] = {(uint8_t)rng_below(rng, 2)};
    driver_ids(ids, (uint32_t)rng_below(rng, PROMPTS), CHAIN * KV_BLOCK_TOKENS);
    for (int i = 0; i < CHAIN; i++)
        prefix_hash_next(hashes[i], i == 0 ? no_parent : hashes[i - 1], key, driver->config.cache_salt,
                         ids + i * KV_BLOCK_TOKENS);
}

static void begin_ahead(struct driver *driver, struct rng *rng, struct transfers *transfers)
{
    const size_t at = rng_below(rng, COUNT_OF(transfers->pulls));
    struct pull *pull = &transfers->pulls[at];
    uint8_t hashes[CHAIN][16];
    if (pull->handle != 0)
        return;
    make_chain(driver, rng, pull->ahead, hashes);
    if (batch_pull_ahead(driver->batch, AHEAD + at, (const uint8_t(*)[16])hashes, 1 + (uint32_t)rng_below(rng, CHAIN),
                         &pull->run)) {
        pull->handle = AHEAD + at;
        pull->behind = transfers->completed + (uint32_t)driver->flights_count;
    }
}

static void end_some_pull(struct driver *driver, struct rng *rng, struct transfers *transfers)
{
    struct pull *pull = &transfers->pulls[rng_below(rng, COUNT_OF(transfers->pulls))];
    if (transfers->completed >= pull->behind)
        end_pull(driver, rng, pull);
}

static void begin_pin(struct driver *driver, struct rng *rng, struct transfers *transfers)
{
    struct pin *pin = &transfers->pins[rng_below(rng, COUNT_OF(transfers->pins))];
    uint8_t hashes[CHAIN][16];
    if (pin->count > 0)
        return;
    make_chain(driver, rng, pin->ids, hashes);
    pin->count = batch_lend(driver->batch, (const uint8_t(*)[16])hashes, CHAIN, pin->blocks);
}

/* What was pinned is still what its hashes say. */
static void end_pin(struct driver *driver, struct pin *pin)
{
    for (uint32_t i = 0; i < pin->count; i++)
        assert_memory_equal(driver->pool + (size_t)pin->blocks[i] * KV_BLOCK_TOKENS, pin->ids + i * KV_BLOCK_TOKENS,
                            KV_BLOCK_TOKENS * sizeof(uint32_t));
    if (pin->count > 0)
        batch_unlend(driver->batch, pin->blocks, pin->count);
    pin->count = 0;
}

static void disturb(struct driver *driver, struct rng *rng, struct transfers *transfers)
{
    if (driver->faults != NULL && rng_below(rng, 60) == 0)
        batch_revoke_all(driver->batch);
    if (rng_below(rng, 4) == 0)
        begin_pull(driver, rng, transfers);
    if (rng_below(rng, 8) == 0)
        begin_ahead(driver, rng, transfers);
    if (rng_below(rng, 6) == 0)
        end_some_pull(driver, rng, transfers);
    if (rng_below(rng, 8) == 0)
        begin_pin(driver, rng, transfers);
    if (rng_below(rng, 6) == 0)
        end_pin(driver, &transfers->pins[rng_below(rng, COUNT_OF(transfers->pins))]);
}

static void end_transfers(struct driver *driver, struct rng *rng, struct transfers *transfers)
{
    for (size_t i = 0; i < COUNT_OF(transfers->pulls); i++)
        end_pull(driver, rng, &transfers->pulls[i]);
    for (size_t i = 0; i < COUNT_OF(transfers->pins); i++)
        end_pin(driver, &transfers->pins[i]);
}

static void one_schedule(uint64_t seed, bool drafts)
{
    struct rng rng;
    rng_init(&rng, seed);
    struct batch_config config = random_config(&rng);
    config.rows_max = drafts ? config.step_tokens_max : 0;
    struct driver driver;
    driver_open(&driver, &config);
    driver.drafts = drafts ? &rng : NULL;
    driver.faults = seed > SEEDS ? &rng : NULL;
    struct findable findable = {0};
    struct transfers transfers = {0};
    bool pulls = seed % 2 == 0;
    unsigned rate = 1 + (unsigned)rng_below(&rng, 6);
    for (int round = 0; round < ROUNDS; round++) {
        batch_events_clear(driver.batch);
        if (rng_below(&rng, rate) == 0)
            arrive(&driver, &rng);
        if (rng_below(&rng, 20) == 0)
            cancel_someone(&driver, &rng);
        if (pulls)
            disturb(&driver, &rng, &transfers);
        replay(&findable, driver.batch); /* before the next plan clears it */
        driver_plan(&driver);
        if (rng_below(&rng, 20) == 0)
            cancel_someone(&driver, &rng); /* while the step is computed */
        driver_complete(&driver);
        replay(&findable, driver.batch);
    }
    batch_events_clear(driver.batch);
    end_transfers(&driver, &rng, &transfers);
    /* At most 22 streams of at most 263 tokens are left: each step computes a token at least, preemptions repeat some.
     */
    driver_run(&driver, 22 * 263 * 4);
    struct batch_load load;
    batch_load(driver.batch, &load);
    assert_int_equal(load.blocks_used, 0);
    assert_int_equal(load.running + load.waiting + load.queued_tokens, 0);
    driver_close(&driver);
}

/* The same with up to five plans in flight, launched and completed at random moments. */
static void one_pipelined_schedule(uint64_t seed, bool drafts)
{
    struct rng rng;
    rng_init(&rng, seed);
    struct batch_config config = random_config(&rng);
    config.plans_max = 2 + (uint32_t)rng_below(&rng, DRIVER_PLANS - 1);
    config.plans_ahead = 1;
    config.rows_max = drafts ? config.step_tokens_max : 0;
    struct driver driver;
    driver_open(&driver, &config);
    driver.drafts = drafts ? &rng : NULL;
    driver.faults = seed > SEEDS ? &rng : NULL;
    struct findable findable = {0};
    struct transfers transfers = {0};
    unsigned rate = 1 + (unsigned)rng_below(&rng, 6);
    for (int round = 0; round < ROUNDS; round++) {
        if (rng_below(&rng, rate) == 0)
            arrive(&driver, &rng);
        if (rng_below(&rng, 20) == 0)
            cancel_someone(&driver, &rng);
        batch_events_clear(driver.batch);
        if (seed % 2 == 0)
            disturb(&driver, &rng, &transfers);
        if (batch_may_plan(driver.batch))
            driver_plan(&driver);
        if (rng_below(&rng, 20) == 0)
            cancel_someone(&driver, &rng);
        if (rng_below(&rng, 3) > 0) {
            transfers.completed += driver.flights_count > 0;
            driver_complete(&driver);
        }
        batch_check(driver.batch);
        replay(&findable, driver.batch);
    }
    while (driver.flights_count > 0)
        driver_complete(&driver);
    batch_events_clear(driver.batch);
    end_transfers(&driver, &rng, &transfers);
    driver_run(&driver, 22 * 263 * 8);
    struct batch_load load;
    batch_load(driver.batch, &load);
    assert_int_equal(load.blocks_used, 0);
    assert_int_equal(load.running + load.waiting + load.queued_tokens, 0);
    driver_close(&driver);
}

static void test_random_schedules_with_plans_in_flight(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, SEEDS)
        one_pipelined_schedule(seed, false);
}

/* Seeds beyond SEEDS have them. */
static void test_random_schedules_with_faults(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, SEEDS + 1, SEEDS / 3) {
        one_schedule(seed, seed % 3 == 0);
        one_pipelined_schedule(seed, seed % 3 == 0);
    }
}

/* Eight streams that decode, four plans: in each plan two of them, every stage always has one, and nobody starves. */
static void test_decodes_are_dealt_to_the_plans_in_flight(void **state)
{
    (void)state;
    struct batch_config config = {
        .blocks = 64, .slots = 8, .streams_max = 8, .step_tokens_max = 64, .context_tokens = 128, .plans_max = 4};
    struct driver driver;
    driver_open(&driver, &config);
    for (uint64_t handle = 1; handle <= 8; handle++)
        driver_submit(&driver, handle, (uint32_t)handle, 3, 60, 0);
    for (int step = 0; step < 20; step++) /* all are under way */
        driver_pipelined_step(&driver);
    uint32_t before[9];
    for (uint64_t handle = 1; handle <= 8; handle++)
        before[handle] = driver.streams[handle].tokens;
    for (int step = 0; step < 40; step++) {
        driver_pipelined_step(&driver);
        assert_int_equal(driver.flights_count, 3); /* and the one that was just taken */
        for (size_t i = 0; i < driver.flights_count; i++)
            assert_int_equal(driver.flights[i].rows_count, 2);
    }
    for (uint64_t handle = 1; handle <= 8; handle++)
        assert_in_range(driver.streams[handle].tokens - before[handle], 9, 11);
    driver_run(&driver, 1000);
    driver_close(&driver);
}

static void test_a_plan_ahead_delays_no_token(void **state)
{
    (void)state;
    struct batch_config config = {.blocks = 64,
                                  .slots = 8,
                                  .streams_max = 8,
                                  .step_tokens_max = 32,
                                  .context_tokens = 512,
                                  .plans_max = 2,
                                  .plans_ahead = 1};
    struct driver driver;
    driver_open(&driver, &config);
    driver_submit(&driver, 1, 1, 200, 60, 0);
    driver_pipelined_step(&driver);
    assert_int_equal(driver.flights_count, 2); /* and the one that was just taken */
    while (driver.streams[1].tokens == 0)
        driver_pipelined_step(&driver);
    driver_submit(&driver, 2, 2, 400, 1, 0);
    for (int step = 0; step < 12; step++)
        driver_pipelined_step(&driver);
    assert_int_equal(driver.streams[1].tokens, 1 + 12 / 2);
    driver_run(&driver, 1000);
    driver_close(&driver);
}

static void test_random_schedules_keep_every_promise(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, SEEDS)
        one_schedule(seed, false);
}

static void test_drafts_change_no_token_in_any_schedule(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, SEEDS / 3) {
        one_schedule(seed, true);
        one_pipelined_schedule(seed, true);
    }
}

/* Every draft gets one verdict, and none passes an end id or max_tokens. */
static void test_drafts_save_steps_and_stop_at_the_end(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 20) {
        const struct batch_config config = {
            .blocks = 16, .slots = 1, .streams_max = 1, .step_tokens_max = 16, .rows_max = 16, .context_tokens = 128};
        uint32_t ids[DRIVER_IDS];
        struct rng rng;
        struct driver driver;
        rng_init(&rng, seed);
        driver_open(&driver, &config);
        driver.drafts = &rng;
        driver_ids(ids, 1, 10);
        driver_continue(ids, 10, 60);
        const bool stops = seed % 2 == 0;
        const struct batch_request request = {.handle = 1,
                                              .ids = ids,
                                              .ids_count = 10,
                                              .prompt_tokens = 10,
                                              .max_tokens = 60,
                                              .stop_ids = &ids[10 + 49],
                                              .stop_ids_count = stops};
        assert_int_equal(driver_request(&driver, &request), STATUS_OK);
        driver_run(&driver, 40);
        assert_int_equal(driver.streams[1].completion_tokens, stops ? 50 : 60);
        assert_int_equal(driver_finish_of(&driver, 1), stops ? BATCH_FINISH_STOP : BATCH_FINISH_LENGTH);
        assert_int_equal(driver.verdicts.accepted + driver.verdicts.rejected, driver.drafted);
        driver_close(&driver);
    }
}

static void test_events_replayed_give_what_is_findable(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 50) {
        struct rng rng;
        rng_init(&rng, seed);
        struct batch_config config = random_config(&rng);
        struct driver driver;
        driver_open(&driver, &config);
        struct findable findable = {0};
        for (int round = 0; round < 100; round++) {
            if (rng_below(&rng, 3) == 0)
                arrive(&driver, &rng);
            driver_step(&driver);
            replay(&findable, driver.batch);
        }
        kv_each_findable(batch_kv(driver.batch), &findable, still_there);
        assert_int_equal(findable.count, 0);
        driver_close(&driver);
    }
}

/* Whoever went before more important ones had waited longest of those who are not. */
static bool was_raised(const uint64_t *order, size_t at, const uint8_t *priorities)
{
    for (size_t later = at + 2; later < 19; later++)
        if (priorities[order[later]] > priorities[order[at + 1]] && order[later] < order[at])
            return false;
    return priorities[order[at]] > priorities[order[at + 1]];
}

/* Within one priority only shorter prompts overtake older ones, and those that wait for another's prefix are overtaken:
 * with prompts that share nothing, streams of one size are first computed in the order of (priority, arrival). */
static void test_ages_are_respected(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 100) {
        struct rng rng;
        rng_init(&rng, seed);
        struct batch_config config = random_config(&rng);
        config.streams_max = config.slots + 20;
        config.blocks = 24;
        struct driver driver;
        driver_open(&driver, &config);
        uint8_t priorities[20];
        uint32_t tokens[20];
        for (uint64_t handle = 1; handle < 20; handle++) {
            priorities[handle] = (uint8_t)rng_below(&rng, 3);
            tokens[handle] = 1 + (uint32_t)rng_below(&rng, 50);
            driver_submit(&driver, handle, 100 + (uint32_t)handle, tokens[handle], 5, priorities[handle]);
        }
        uint64_t order[20], begun = 0;
        bool seen[20] = {false};
        while (!batch_idle(driver.batch)) {
            driver_plan(&driver);
            for (size_t i = 0; i < driver.plan.rows_count; i++) {
                uint64_t handle = driver.plan.rows[i].handle;
                if (!seen[handle])
                    order[begun++] = handle;
                seen[handle] = true;
            }
            driver_complete(&driver);
        }
        assert_int_equal(begun, 19);
        for (uint64_t i = 1; i < begun; i++) {
            uint64_t a = order[i - 1], b = order[i];
            assert_true(priorities[a] < priorities[b] ||
                        (priorities[a] == priorities[b] && (a < b || tokens[a] < tokens[b])) ||
                        was_raised(order, i - 1, priorities));
        }
        driver_close(&driver);
    }
}

int main(void)
{
    if (crypto_init() != STATUS_OK)
        return 1;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_random_schedules_keep_every_promise),
        cmocka_unit_test(test_random_schedules_with_plans_in_flight),
        cmocka_unit_test(test_random_schedules_with_faults),
        cmocka_unit_test(test_a_plan_ahead_delays_no_token),
        cmocka_unit_test(test_decodes_are_dealt_to_the_plans_in_flight),
        cmocka_unit_test(test_drafts_change_no_token_in_any_schedule),
        cmocka_unit_test(test_drafts_save_steps_and_stop_at_the_end),
        cmocka_unit_test(test_events_replayed_give_what_is_findable),
        cmocka_unit_test(test_ages_are_respected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
