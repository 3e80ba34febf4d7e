/* batch_support: drives a batch with a pretended model whose KV pool is real: each block holds the ids that were
 * computed into it, a row's "attention" reads them back through the slot's block table, and the next token is a hash
 * of all it read. So a wrong block, a stale table, a freed block that was written again or a wrong position each change
 * tokens, and every token is compared with the undisturbed stream's. Header-only: two tests use it. */
#ifndef SHOAL_TESTS_UNIT_SCHED_BATCH_SUPPORT_H
#define SHOAL_TESTS_UNIT_SCHED_BATCH_SUPPORT_H

#include "base/hash.h"
#include "base/mem.h"
#include "sched/engine/batch.h"
#include "tests/unit/sched/support.h"

enum { VOCAB = 1000, DRIVER_STREAMS = 64, DRIVER_IDS = 512 };

struct driver_stream {
    bool alive, finished;
    uint32_t ids[DRIVER_IDS]; /* what the router would hold */
    uint32_t count;
    uint32_t tokens; /* that came out at this attempt */
    enum batch_finish finish;
    uint32_t cached_tokens, completion_tokens;
    uint32_t restarts; /* rows that began its table anew at or before position 0 of the uncached part */
};

enum { DRIVER_PLANS = 4 };

/* A plan in flight: a copy, for its pointers live until the batch's next call. */
struct driver_flight {
    struct batch_row rows[32];
    size_t rows_count;
    uint32_t tokens;
};

struct driver {
    struct batch *batch;
    struct batch_config config;
    struct cost cost;
    struct batch_plan plan; /* the last one */
    struct driver_flight flights[DRIVER_PLANS + 1];
    size_t flights_count;
    uint8_t tenant;
    struct rng *drafts; /* draws chains that are right up to some token; NULL: there are none */
    struct rng *faults; /* draws rows that compute a NaN; NULL: there are none */
    struct batch_verdicts verdicts;
    uint64_t drafted;
    uint32_t *pool;   /* [blocks][16] ids */
    uint32_t *tables; /* [slots][blocks] */
    uint32_t *tables_count;
    uint64_t tokens_computed;
    struct driver_stream *streams; /* by handle */
};

/* The first `count` ids of the prompt called `which`. */
static inline void driver_ids(uint32_t *ids, uint32_t which, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        ids[i] = (uint32_t)(hash_xx64(&i, sizeof(i), which) % (VOCAB - 10));
}

static inline uint32_t driver_next_id(const uint32_t *ids, uint32_t count)
{
    return (uint32_t)(hash_xx64(ids, sizeof(*ids) * count, 77) % (VOCAB - 10));
}

static inline void driver_continue(uint32_t *ids, uint32_t count, uint32_t more)
{
    for (uint32_t i = 0; i < more; i++, count++)
        ids[count] = driver_next_id(ids, count);
}

static inline void driver_open(struct driver *driver, const struct batch_config *config)
{
    *driver = (struct driver){.config = *config, .batch = batch_new(config)};
    driver->pool = mem_new_array(uint32_t, (size_t)config->blocks * KV_BLOCK_TOKENS);
    driver->tables = mem_new_array(uint32_t, (size_t)config->slots * config->blocks);
    driver->tables_count = mem_new_array(uint32_t, config->slots);
    driver->streams = mem_new_array(struct driver_stream, DRIVER_STREAMS);
    cost_init(&driver->cost, (struct cost_model){.base_s = 0.001, .token_s = 0.001, .kv_token_s = 1e-6});
}

static inline void driver_close(struct driver *driver)
{
    batch_free(driver->batch);
    mem_free(driver->pool);
    mem_free(driver->tables);
    mem_free(driver->tables_count);
    mem_free(driver->streams);
}

static inline enum status driver_request(struct driver *driver, const struct batch_request *request)
{
    struct error error = {0};
    enum status status = batch_submit(driver->batch, request, NULL, &error);
    if (status != STATUS_OK) {
        assert_int_not_equal(error.text[0], 0);
        return status;
    }
    struct driver_stream *stream = &driver->streams[request->handle];
    *stream = (struct driver_stream){.alive = true, .count = request->ids_count};
    memcpy(stream->ids, request->ids, sizeof(*request->ids) * request->ids_count);
    return status;
}

static inline void driver_submit(struct driver *driver, uint64_t handle, uint32_t prompt, uint32_t prompt_tokens,
                                 uint32_t max_tokens, uint8_t priority)
{
    uint32_t ids[DRIVER_IDS];
    driver_ids(ids, prompt, prompt_tokens);
    struct batch_request request = {.handle = handle,
                                    .ids = ids,
                                    .ids_count = prompt_tokens,
                                    .prompt_tokens = prompt_tokens,
                                    .max_tokens = max_tokens,
                                    .cache_key = {driver->tenant},
                                    .priority = priority};
    assert_int_equal(driver_request(driver, &request), STATUS_OK);
}

/* Reads finished streams off the events, and checks each token. */
static inline void driver_take_events(struct driver *driver, size_t from)
{
    size_t count;
    const struct batch_event *events = batch_events(driver->batch, &count);
    for (size_t i = from; i < count; i++) {
        struct driver_stream *stream = &driver->streams[events[i].handle];
        assert_true(stream->alive);
        if (events[i].kind == BATCH_TOKEN) {
            assert_int_equal(events[i].position, stream->count);
            assert_int_equal(events[i].id, driver_next_id(stream->ids, stream->count));
            stream->ids[stream->count++] = events[i].id;
            stream->tokens++;
            driver->verdicts.accepted += events[i].drafts.accepted;
            driver->verdicts.rejected += events[i].drafts.rejected;
            continue;
        }
        stream->alive = false;
        stream->finished = true;
        stream->finish = events[i].finish;
        stream->cached_tokens = events[i].cached_tokens;
        stream->completion_tokens = events[i].completion_tokens;
    }
}

static inline uint32_t driver_plans_max(const struct driver *driver)
{
    return driver->config.plans_max > 0 ? driver->config.plans_max : 1;
}

static inline void driver_launch(struct driver *driver)
{
    struct driver_flight *flight = &driver->flights[driver->flights_count++];
    flight->rows_count = driver->plan.rows_count;
    flight->tokens = driver->plan.tokens;
    for (size_t i = 0; i < driver->plan.rows_count; i++) {
        struct batch_row *row = &flight->rows[i];
        *row = driver->plan.rows[i];
        row->ids = mem_dup(row->ids, (row->count + row->drafts) * sizeof(*row->ids));
        row->new_blocks = mem_dup(row->new_blocks, row->new_blocks_count * sizeof(*row->new_blocks));
    }
}

static inline void driver_draft(struct driver *driver)
{
    for (size_t i = 0; i < driver->plan.rows_count && batch_draft_room(driver->batch) > 0; i++) {
        const struct driver_stream *stream = &driver->streams[driver->plan.rows[i].handle];
        const uint32_t room = MIN_OF(batch_draft_room(driver->batch), (uint32_t)BATCH_DRAFTS_MAX);
        struct batch_drafts drafts = {.count = (uint32_t)rng_below(driver->drafts, room + 1)};
        uint32_t ids[DRIVER_IDS + BATCH_DRAFTS_MAX];
        memcpy(ids, stream->ids, stream->count * sizeof(*ids));
        for (uint32_t j = 0; j < drafts.count; j++) {
            const bool is_wrong = rng_below(driver->drafts, 6) == 0;
            drafts.ids[j] = ids[stream->count + j] = driver_next_id(ids, stream->count + j) + is_wrong;
        }
        batch_draft(driver->batch, i, &drafts, &driver->plan);
    }
    driver->drafted += driver->plan.drafts;
}

/* Where several plans may be in flight, the caller clears the events. */
static inline void driver_plan(struct driver *driver)
{
    size_t before = 0;
    if (driver_plans_max(driver) == 1)
        batch_events_clear(driver->batch);
    batch_events(driver->batch, &before);
    batch_plan(driver->batch, &driver->cost, &driver->plan);
    if (driver->drafts != NULL)
        driver_draft(driver);
    assert_true(driver->plan.tokens + driver->plan.drafts <= driver->config.step_tokens_max);
    driver_take_events(driver, before);
    if (driver->plan.rows_count > 0)
        driver_launch(driver);
}

static inline uint32_t driver_compute_row(struct driver *driver, const struct batch_row *row)
{
    uint32_t *table = driver->tables + (size_t)row->slot * driver->config.blocks;
    uint32_t *table_count = &driver->tables_count[row->slot];
    if (row->reset)
        *table_count = 0;
    driver->streams[row->handle].restarts += row->reset;
    for (uint32_t i = 0; i < row->new_blocks_count; i++) {
        assert_true(*table_count < driver->config.blocks);
        table[(*table_count)++] = row->new_blocks[i];
    }
    assert_true(row->position + row->count + row->drafts <= *table_count * KV_BLOCK_TOKENS);
    for (uint32_t i = 0; i < row->count + row->drafts; i++) {
        uint32_t at = row->position + i;
        driver->pool[table[at / KV_BLOCK_TOKENS] * KV_BLOCK_TOKENS + at % KV_BLOCK_TOKENS] = row->ids[i];
    }
    driver->tokens_computed += row->count;
    return row->position + row->count;
}

/* Computes and completes the oldest plan in flight, if there is one. */
static inline void driver_complete(struct driver *driver)
{
    uint32_t ids[DRIVER_IDS], read[DRIVER_IDS], ends[DRIVER_IDS];
    uint32_t tokens = 0, drawn = 0;
    const struct driver_flight flight = driver->flights[0];
    if (driver->flights_count == 0)
        return;
    driver->flights_count--;
    memmove(driver->flights, driver->flights + 1, driver->flights_count * sizeof(flight));
    for (size_t i = 0; i < flight.rows_count; i++) {
        ends[i] = driver_compute_row(driver, &flight.rows[i]);
        tokens += flight.rows[i].count;
    }
    assert_int_equal(tokens, flight.tokens);
    for (size_t i = 0; i < flight.rows_count; i++) { /* after all writes: a shared mistake shows */
        const uint32_t *table = driver->tables + (size_t)flight.rows[i].slot * driver->config.blocks;
        for (uint32_t at = 0; at < ends[i] + flight.rows[i].drafts; at++)
            read[at] = driver->pool[table[at / KV_BLOCK_TOKENS] * KV_BLOCK_TOKENS + at % KV_BLOCK_TOKENS];
        for (uint32_t j = 0; j <= flight.rows[i].drafts; j++)
            ids[drawn++] = flight.rows[i].want_token ? driver_next_id(read, ends[i] + j) : UINT32_MAX;
        if (driver->faults != NULL && rng_below(driver->faults, 60) == 0)
            ids[drawn - 1] = BATCH_NOT_FINITE;
        mem_free((void *)flight.rows[i].ids);
        mem_free((void *)flight.rows[i].new_blocks);
    }
    size_t before;
    batch_events(driver->batch, &before);
    batch_complete(driver->batch, ids);
    driver_take_events(driver, before);
    batch_check(driver->batch);
}

static inline void driver_step(struct driver *driver)
{
    driver_plan(driver);
    driver_complete(driver);
}

/* As the engine does: launch while there is room and work, then take the oldest result. */
static inline void driver_pipelined_step(struct driver *driver)
{
    batch_events_clear(driver->batch);
    while (batch_may_plan(driver->batch)) {
        driver_plan(driver);
        if (driver->plan.rows_count == 0)
            break;
    }
    driver_complete(driver);
}

static inline void driver_run(struct driver *driver, int steps_max)
{
    while (!batch_idle(driver->batch) || driver->flights_count > 0) {
        assert_true(steps_max-- > 0);
        driver_pipelined_step(driver);
    }
}

static inline int driver_finish_of(const struct driver *driver, uint64_t handle)
{
    assert_true(driver->streams[handle].finished);
    return (int)driver->streams[handle].finish;
}

#endif
