/* Windows and states in the batch, with a pretended model whose pool is real. Every word of a block is a hash of the ids
 * that it depends on and of its kind, and every read is compared with what it should be: a block that is freed too early,
 * a stale table or a state of the wrong position fails at once. */
#include "tests/unit/sched/support.h"

#include "base/crypto.h"
#include "base/hash.h"
#include "base/mem.h"
#include "sched/engine/batch.h"
#include "tests/support/seeds.h"

enum { IDS = 320, STREAMS = 12, SLOTS = 4, PLANS = 3, KINDS = 4, TURN_END = 7, B = KV_BLOCK_TOKENS };

struct text {
    uint32_t ids[IDS + B];
    uint32_t count, cached;
    uint32_t mark, pinned; /* tokens */
    bool alive;
};

struct flight {
    struct batch_row rows[16];
    uint32_t (*ids)[IDS + B]; /* [rows]: each one's, from position 0 */
    size_t count;
};

struct model {
    struct batch_config config;
    struct batch *batch;
    struct cost cost;
    uint64_t (*pool)[B];
    uint32_t tables[SLOTS][1 + KINDS][IDS / B + 2], tables_count[SLOTS];
    uint64_t states[SLOTS][B + 1]; /* after the last row, and after each of its drafts */
    uint32_t states_at[SLOTS];
    struct text texts[STREAMS];
    struct flight flights[PLANS];
    size_t flights_count;
    struct rng *drafts;
    uint32_t used_most;
};

static uint64_t word(const uint32_t *ids, uint32_t count, uint32_t kind)
{
    return hash_xx64(ids, count * sizeof(*ids), kind);
}

static uint32_t next_id(const uint32_t *ids, uint32_t count)
{
    return 10 + (uint32_t)(word(ids, count, 99) % 900);
}

static struct model *model_new(struct prefix_kinds kinds, uint32_t blocks, uint32_t step_tokens, uint32_t plans)
{
    static const uint32_t end_ids[] = {TURN_END};
    struct model *model = mem_new(struct model);
    model->config = (struct batch_config){.blocks = blocks,
                                          .slots = SLOTS,
                                          .streams_max = STREAMS + 1,
                                          .step_tokens_max = step_tokens,
                                          .rows_max = 16,
                                          .plans_max = plans,
                                          .context_tokens = IDS,
                                          .kinds = kinds,
                                          .end_ids = end_ids,
                                          .end_ids_count = 1};
    model->batch = batch_new(&model->config);
    model->pool = mem_alloc_array(blocks, sizeof(*model->pool));
    cost_init(&model->cost, (struct cost_model){.base_s = 0.001, .token_s = 0.001, .kv_token_s = 1e-6});
    return model;
}

static void model_free(struct model *model)
{
    struct batch_load load;
    batch_load(model->batch, &load);
    assert_int_equal(load.blocks_used, 0);
    batch_free(model->batch);
    mem_free(model->pool);
    mem_free(model);
}

/* The first `shared` ids are those of every prompt. */
static void write_prompt(struct text *text, uint32_t shared, uint32_t which, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        text->ids[i] = 10 + (uint32_t)(word(&i, 1, i < shared ? 0 : which) % 900);
    text->count = count;
    text->mark = text->pinned = 0;
}

static void submit(struct model *model, uint32_t handle, uint32_t max_tokens)
{
    struct text *text = &model->texts[handle];
    const struct batch_request request = {.handle = handle,
                                          .ids = text->ids,
                                          .ids_count = text->count,
                                          .prompt_tokens = text->count,
                                          .max_tokens = max_tokens,
                                          .priority = handle % 2,
                                          .marks = {{text->mark / 2, 100}, {text->mark, 50}},
                                          .marks_count = text->mark > 0 ? 2 : 0,
                                          .pins_permille = 250};
    struct error error;
    assert_int_equal(batch_submit(model->batch, &request, NULL, &error), STATUS_OK);
    text->alive = true;
}

static void take_events(struct model *model)
{
    size_t count;
    const struct batch_event *events = batch_events(model->batch, &count);
    for (size_t i = 0; i < count; i++) {
        struct text *text = &model->texts[events[i].handle];
        text->cached = events[i].cached_tokens;
        text->pinned = MAX_OF(text->pinned, events[i].pinned_tokens);
        text->alive = events[i].kind == BATCH_TOKEN;
        if (!text->alive)
            continue;
        assert_int_equal(events[i].id, next_id(text->ids, text->count));
        text->ids[text->count++] = events[i].id;
    }
    batch_events_clear(model->batch);
    batch_check(model->batch);
}

static void add_drafts(struct model *model, struct batch_plan *plan)
{
    for (size_t i = 0; model->drafts != NULL && i < plan->rows_count && batch_draft_room(model->batch) > 0; i++) {
        struct text text = model->texts[plan->rows[i].handle];
        struct batch_drafts drafts = {.count = (uint32_t)rng_below(model->drafts, batch_draft_room(model->batch) + 1)};
        for (uint32_t j = 0; j < drafts.count; j++, text.count++)
            drafts.ids[j] = text.ids[text.count] = next_id(text.ids, text.count) + (rng_below(model->drafts, 6) == 0);
        batch_draft(model->batch, i, &drafts, plan);
    }
}

static void keep(struct batch_blocks *blocks)
{
    blocks->ids = mem_dup(blocks->ids, blocks->count * sizeof(*blocks->ids));
}

static bool launch(struct model *model)
{
    struct batch_plan plan;
    batch_plan(model->batch, &model->cost, &plan);
    add_drafts(model, &plan);
    struct flight *flight = &model->flights[model->flights_count];
    if (plan.rows_count > 0)
        *flight =
            (struct flight){.count = plan.rows_count, .ids = mem_alloc_array(plan.rows_count, sizeof(*flight->ids))};
    for (size_t i = 0; i < plan.rows_count; i++) {
        struct batch_row *row = &flight->rows[i];
        *row = plan.rows[i];
        memcpy(flight->ids[i], row->ids - row->position,
               (row->position + row->count + row->drafts) * sizeof(*row->ids));
        row->new_blocks = mem_dup(row->new_blocks, row->new_blocks_count * sizeof(*row->new_blocks));
        keep(&row->window);
        keep(&row->load);
        keep(&row->save);
    }
    model->flights_count += plan.rows_count > 0;
    model->used_most = MAX_OF(model->used_most, model->config.blocks - kv_available(batch_kv(model->batch)));
    take_events(model);
    return plan.rows_count > 0;
}

static void write_row(struct model *model, const struct batch_row *row, const uint32_t *ids)
{
    const uint32_t per_entry = model->config.kinds.window_blocks;
    uint32_t(*tables)[IDS / B + 2] = model->tables[row->slot], *count = &model->tables_count[row->slot];
    *count = row->reset ? 0 : *count;
    for (uint32_t i = 0; i < row->new_blocks_count; i++)
        tables[0][(*count)++] = row->new_blocks[i];
    for (uint32_t i = 0; i < row->window.count; i++)
        tables[1 + i % per_entry][row->window_first + i / per_entry] = row->window.ids[i];
    for (uint32_t at = row->position; at < row->position + row->count + row->drafts; at++) {
        for (uint32_t kind = 0; kind <= per_entry; kind++)
            model->pool[tables[kind][at / B]][at % B] = word(ids, at + 1, kind);
    }
    assert_true(row->save_at == 0 ||
                (row->save_at > row->position && row->save_at <= row->position + row->count + row->drafts));
    for (uint32_t i = 0; i < row->save.count; i++)
        model->pool[row->save.ids[i]][0] = word(ids, row->save_at, 10 + i);
}

static void read_row(struct model *model, const struct batch_row *row, const uint32_t *ids)
{
    const struct prefix_kinds *kinds = &model->config.kinds;
    const uint32_t end = row->position + row->count;
    for (uint32_t at = 0; at < end + row->drafts; at++) {
        const uint32_t seen = at + kinds->window_tokens > row->position ? kinds->window_blocks : 0;
        for (uint32_t kind = 0; kind <= seen; kind++)
            assert_true(model->pool[model->tables[row->slot][kind][at / B]][at % B] == word(ids, at + 1, kind));
    }
    for (uint32_t i = 0; i < row->load.count; i++)
        assert_true(model->pool[row->load.ids[i]][0] == word(ids, row->position, 10 + i));
    if (kinds->state_blocks > 0 && row->position > 0 && row->load.count == 0) {
        assert_in_range(row->position - model->states_at[row->slot], 0, B);
        assert_true(model->states[row->slot][row->position - model->states_at[row->slot]] ==
                    word(ids, row->position, 10));
    }
    model->states_at[row->slot] = end;
    for (uint32_t i = 0; i <= row->drafts; i++)
        model->states[row->slot][i] = word(ids, end + i, 10);
}

static void land(struct model *model)
{
    const struct flight flight = model->flights[0];
    uint32_t drawn[64], count = 0;
    memmove(model->flights, model->flights + 1, --model->flights_count * sizeof(flight));
    for (size_t i = 0; i < flight.count; i++)
        write_row(model, &flight.rows[i], flight.ids[i]);
    for (size_t i = 0; i < flight.count; i++) { /* after all writes: a block with two owners shows */
        const struct batch_row *row = &flight.rows[i];
        read_row(model, row, flight.ids[i]);
        for (uint32_t j = 0; j <= row->drafts; j++)
            drawn[count++] = next_id(flight.ids[i], row->position + row->count + j);
        mem_free((void *)row->new_blocks);
        mem_free((void *)row->window.ids);
        mem_free((void *)row->load.ids);
        mem_free((void *)row->save.ids);
    }
    mem_free(flight.ids);
    batch_complete(model->batch, drawn);
    take_events(model);
}

static void step(struct model *model)
{
    while (model->flights_count < model->config.plans_max && launch(model))
        ;
    if (model->flights_count > 0)
        land(model);
}

static void finish(struct model *model)
{
    for (int steps = 0; !batch_idle(model->batch) || model->flights_count > 0; steps++) {
        assert_true(steps < 20000);
        step(model);
    }
}

static uint32_t cached_of(struct model *model, uint32_t shared, uint32_t which, uint32_t count)
{
    write_prompt(&model->texts[0], shared, which, count);
    submit(model, 0, 2);
    finish(model);
    return model->texts[0].cached;
}

/* The waiting stream gets its first `there` blocks from the other model, as far as that has them. */
static void pull(struct model *to, struct model *from, uint32_t handle, uint32_t there)
{
    const uint32_t missing = batch_pull_missing(to->batch, handle, there);
    uint32_t lent[IDS / B * (2 + KINDS)];
    struct batch_pull run;
    if (missing == 0)
        return;
    batch_pull_begin(to->batch, handle, missing, &run);
    while (to->flights_count > 0)
        land(to);
    const uint32_t count = batch_lend(from->batch, run.hashes, run.first + run.count, lent);
    for (uint32_t i = run.first; i < count; i++)
        memcpy(to->pool[run.blocks[i - run.first]], from->pool[lent[i]], sizeof(*to->pool));
    batch_unlend(from->batch, lent, count);
    batch_pull_end(to->batch, handle, count - MIN_OF(count, run.first));
}

static const struct prefix_kinds WINDOWS = {.window_tokens = 32, .window_blocks = 4}, STATES = {.state_blocks = 3};

static void a_long_stream_holds_only_its_window_and_chunk(void **state)
{
    (void)state;
    struct model *model = model_new(WINDOWS, 200, 16, 1);
    assert_int_equal(cached_of(model, 0, 1, 300), 0);
    assert_int_equal(model->used_most, 19 + 3 * 4); /* of 19 · 5 */
    model_free(model);
    model = model_new(WINDOWS, batch_blocks_needed(&WINDOWS, 302, 0), 64, 1);
    assert_int_equal(cached_of(model, 0, 1, 300), 0);
    assert_int_equal(cached_of(model, 0, 1, 300), 288);
    model_free(model);
}

static void with_windows_a_shared_opening_is_a_hit_at_once(void **state)
{
    (void)state;
    struct model *model = model_new(WINDOWS, 200, 64, 1);
    assert_int_equal(cached_of(model, 100, 1, 250), 0);
    assert_int_equal(cached_of(model, 100, 2, 250), 96);
    model_free(model);
}

static void a_state_is_saved_where_a_request_left_a_cached_chain(void **state)
{
    (void)state;
    struct model *model = model_new(STATES, 200, 64, 1);
    assert_int_equal(cached_of(model, 100, 1, 150), 0);
    assert_int_equal(cached_of(model, 100, 2, 150), 0);
    assert_int_equal(cached_of(model, 100, 3, 150), 96);
    model_free(model);
}

static void a_state_is_saved_where_a_waiting_stream_branches(void **state)
{
    (void)state;
    struct model *model = model_new(STATES, 200, 64, 1);
    for (uint32_t i = 0; i < 3; i++) { /* the last repeats the first, like a second choice */
        write_prompt(&model->texts[2 * i], 100, 1 + i % 2, 150);
        submit(model, 2 * i, 2);
    }
    finish(model);
    assert_int_equal(model->texts[2].cached, 96);
    assert_int_equal(model->texts[4].cached, 144);
    model_free(model);
}

static void a_next_turn_resumes_at_the_answers_end_or_before_the_header(void **state)
{
    (void)state;
    struct model *model = model_new(STATES, 200, 64, 1);
    struct text *text = &model->texts[0];
    write_prompt(text, 0, 1, 100);
    text->ids[92] = TURN_END;
    submit(model, 0, 50);
    finish(model);
    submit(model, 0, 2);
    finish(model);
    assert_int_equal(text->cached, 144);
    text->ids[95]++; /* the template has rewritten the header */
    submit(model, 0, 2);
    finish(model);
    assert_int_equal(text->cached, 80);
    model_free(model);
}

static void a_running_stream_moves_with_its_window_and_state(void **state)
{
    (void)state;
    const struct prefix_kinds both = {32, 2, 3};
    struct model *from = model_new(both, 200, 64, 1), *to = model_new(both, 200, 64, 1);
    write_prompt(&from->texts[0], 0, 1, 70);
    submit(from, 0, 200);
    while (from->texts[0].count < 131)
        step(from);
    to->texts[0] = from->texts[0];
    submit(to, 0, 20);
    pull(to, from, 0, 8);
    finish(to);
    assert_int_equal(to->texts[0].cached, 128);
    finish(from);
    model_free(from);
    model_free(to);
}

static uint32_t pin_prompt(struct model *model, uint32_t which, uint32_t count, uint32_t mark)
{
    write_prompt(&model->texts[0], 100, which, count);
    model->texts[0].mark = mark;
    submit(model, 0, 2);
    finish(model);
    return model->texts[0].pinned;
}

/* Ten pools of other prompts, in more streams at once than the pool has room for. */
static void flood(struct model *model)
{
    for (uint32_t i = 0; i < 10 * model->config.blocks / (280 / B); i++) {
        write_prompt(&model->texts[i % STREAMS], 0, 1000 + i, 280);
        submit(model, i % STREAMS, 24);
        if (i % STREAMS == STREAMS - 1)
            finish(model);
    }
    finish(model);
}

static void a_pinned_opening_of_any_kind_survives_a_flood_until_its_time_is_over(void **state)
{
    (void)state;
    const struct prefix_kinds kinds[] = {{0}, {16, 1, 0}, {0, 0, 2}, {16, 1, 2}};
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        struct model *model = model_new(kinds[i], 56, 64, 1 + i % 2);
        assert_int_equal(pin_prompt(model, 1, 150, 100), 96);
        flood(model);
        assert_int_equal(cached_of(model, 100, 2, 150), 96);
        batch_tick(model->batch, 50);
        flood(model);
        assert_int_equal(cached_of(model, 100, 3, 150), 48);
        batch_tick(model->batch, 100);
        flood(model);
        assert_int_equal(cached_of(model, 100, 4, 150), 0);
        model_free(model);
    }
}

static void a_cached_prompt_is_computed_again_for_the_state_at_its_mark_if_that_can_be_pinned(void **state)
{
    (void)state;
    struct model *model = model_new(STATES, 60, 64, 1);
    assert_int_equal(cached_of(model, 100, 1, 300), 0);
    assert_int_equal(pin_prompt(model, 1, 300, 260), 0); /* beyond the share */
    assert_int_equal(model->texts[0].cached, 288);
    assert_int_equal(pin_prompt(model, 1, 300, 100), 96);
    model_free(model);
}

static void a_stream_that_needs_the_whole_pool_takes_the_pins(void **state)
{
    (void)state;
    struct model *model = model_new((struct prefix_kinds){0}, 19, 64, 1);
    struct batch_load load;
    assert_int_equal(pin_prompt(model, 1, 150, 100), 64);
    assert_int_equal(cached_of(model, 0, 2, 300), 0);
    batch_load(model->batch, &load);
    assert_int_equal(load.pins.evicted, 4);
    model_free(model);
}

static void arrive(struct model *model, struct model *other, struct rng *rng, uint32_t room)
{
    const uint32_t handle = (uint32_t)rng_below(rng, STREAMS);
    struct text *text = &model->texts[handle];
    if (text->alive) {
        if (rng_below(rng, 4) == 0)
            assert_true(batch_cancel(model->batch, handle));
        return;
    }
    *text = other->texts[rng_below(rng, STREAMS)]; /* a next turn, or a stream that moves */
    if (text->count == 0 || text->count >= room || rng_below(rng, 2) == 0)
        write_prompt(text, 40 * (uint32_t)rng_below(rng, 3), 1 + (uint32_t)rng_below(rng, 3),
                     1 + (uint32_t)rng_below(rng, room - 1));
    text->mark = rng_below(rng, 3) == 0 ? (uint32_t)rng_below(rng, text->count + 1) : 0;
    submit(model, handle, 1 + (uint32_t)rng_below(rng, MIN_OF(room - text->count, 60u)));
    if (rng_below(rng, 2) == 0)
        pull(model, other, handle, text->count / B);
}

/* From pools that hold just one stream to roomy ones. */
static void run_seed(uint64_t seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    const struct prefix_kinds kinds = {.window_tokens = 2 + (uint32_t)rng_below(&rng, 70),
                                       .window_blocks = seed % 3 > 0 ? 1 + (uint32_t)rng_below(&rng, KINDS) : 0,
                                       .state_blocks = seed % 3 < 2 ? 1 + (uint32_t)rng_below(&rng, KINDS) : 0};
    const uint32_t room = 40 + (uint32_t)rng_below(&rng, 160);
    struct model *models[2];
    for (int i = 0; i < 2; i++) {
        const uint32_t more = (uint32_t)rng_below(&rng, 3) * (uint32_t)rng_below(&rng, 30);
        models[i] = model_new(kinds, batch_blocks_needed(&kinds, room, 0) + more, 16 + (uint32_t)rng_below(&rng, 80),
                              1 + (uint32_t)rng_below(&rng, PLANS));
        models[i]->drafts = rng_below(&rng, 2) == 0 ? &rng : NULL;
    }
    for (int round = 0; round < 300; round++) {
        if (rng_below(&rng, 6) == 0)
            arrive(models[round % 2], models[1 - round % 2], &rng, room);
        batch_tick(models[round % 2]->batch, (uint64_t)round);
        step(models[round % 2]);
    }
    for (int i = 0; i < 2; i++) {
        finish(models[i]);
        model_free(models[i]);
    }
}

static void whatever_happens_every_read_is_right_and_everything_ends(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 150)
        run_seed(seed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_long_stream_holds_only_its_window_and_chunk),
        cmocka_unit_test(with_windows_a_shared_opening_is_a_hit_at_once),
        cmocka_unit_test(a_state_is_saved_where_a_request_left_a_cached_chain),
        cmocka_unit_test(a_state_is_saved_where_a_waiting_stream_branches),
        cmocka_unit_test(a_next_turn_resumes_at_the_answers_end_or_before_the_header),
        cmocka_unit_test(a_running_stream_moves_with_its_window_and_state),
        cmocka_unit_test(a_pinned_opening_of_any_kind_survives_a_flood_until_its_time_is_over),
        cmocka_unit_test(a_cached_prompt_is_computed_again_for_the_state_at_its_mark_if_that_can_be_pinned),
        cmocka_unit_test(a_stream_that_needs_the_whole_pool_takes_the_pins),
        cmocka_unit_test(whatever_happens_every_read_is_right_and_everything_ends),
    };
    if (crypto_init() != STATUS_OK)
        return 1;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
