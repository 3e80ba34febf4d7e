/* engine: streams and steps: sched's batch tied to the ranks that compute. See engine.h. Every scheduling decision is
 * the batch's, every number the ranks'. Kept here beside the batch, which knows none of it, are the streams' sampling
 * and what shapes their tokens, and how long steps take. */
#include "worker/engine/engine.h"

#include <math.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "worker/engine/engine_state.h"

enum { PATIENCE_LEAST_US = 5000000 };

_Static_assert(PLAN_NOT_FINITE == BATCH_NOT_FINITE, "a result's ids go to the batch as they are");

static struct adjust *new_adjust(const struct engine *engine, const struct engine_request *request)
{
    const struct batch_request *stream = &request->stream;
    const struct adjust_stream of = {.ids = stream->ids,
                                     .ids_count = stream->ids_count,
                                     .prompt_tokens = stream->prompt_tokens,
                                     .end_ids = {engine->desc->eos_ids, stream->stop_ids},
                                     .end_ids_count = {engine->desc->eos_count, stream->stop_ids_count},
                                     .vocab = engine->info.vocab_size};
    return adjust_is_wanted(&request->rules) ? adjust_new(&request->rules, &of) : NULL;
}

static void keep_shaped(struct engine *engine, const struct engine_request *request)
{
    struct adjust *adjust = new_adjust(engine, request);
    if (adjust == NULL && request->binding == NULL)
        return;
    struct engine_shaped *shaped = mem_new(struct engine_shaped);
    *shaped = (struct engine_shaped){.binding = request->binding, .adjust = adjust};
    CHECK(map_put_u64(&engine->shaped, request->stream.handle, shaped) == STATUS_OK); /* streams_max fit */
}

void engine_free_shaped(struct engine_shaped *shaped)
{
    if (shaped == NULL)
        return;
    binding_free(shaped->binding);
    adjust_free(shaped->adjust);
    mem_free(shaped);
}

enum status engine_submit(struct engine *engine, const struct engine_request *request, struct error *error)
{
    enum status status = engine_check_request(request, error);
    if (status == STATUS_OK)
        status = engine_vectors_check(engine, request, error);
    uint32_t stream, adapter = 0;
    if (status == STATUS_OK)
        status = engine_adapters_take(engine, request, &adapter, error);
    if (status != STATUS_OK)
        return status;
    struct batch_request for_batch = request->stream;
    if (adapter != 0)
        prefix_adapt_key(for_batch.cache_key, request->adapter);
    for_batch.apart = request->scores > 0 && request->scores_prompt;
    if (for_batch.apart || engine->desc->encoder) { /* a key that nobody else has: nothing of it is cached */
        crypto_random(for_batch.cache_key, sizeof for_batch.cache_key);
        for_batch.marks_count = 0;
    }
    status = batch_submit(engine->batch, &for_batch, &stream, error);
    if (status != STATUS_OK) {
        engine_adapters_release(engine, adapter);
        return status;
    }
    engine->adapters.of_stream[stream] = adapter;
    engine->sampling[stream] = request->sampling;
    engine->pooling[stream] = request->pooling;
    engine->scores[stream] = request->scores;
    engine->scores_prompt[stream] = for_batch.apart;
    engine->scores_told[stream] = 0;
    engine->begun_us[stream] = 0;
    keep_shaped(engine, request);
    engine_drafts_begin(engine, stream, request);
    return STATUS_OK;
}

void engine_cancel(struct engine *engine, uint64_t handle)
{
    (void)batch_cancel(engine->batch, handle);
}

bool engine_idle(const struct engine *engine)
{
    return batch_idle(engine->batch) && engine->flights_count == 0;
}

struct engine_shaped *engine_shaped_of(const struct engine *engine, uint64_t handle)
{
    return engine->shaped.count > 0 ? map_get_u64(&engine->shaped, handle) : NULL;
}

/* What a row says of its token, besides how it is drawn. */
static void shape_row(const struct engine *engine, uint64_t handle, struct plan_row *row)
{
    const struct engine_shaped *shaped = row->want_token ? engine_shaped_of(engine, handle) : NULL;
    if (shaped != NULL && shaped->binding != NULL)
        row->mask = binding_mask(shaped->binding);
    if (shaped != NULL && shaped->adjust != NULL)
        row->adjusts = adjust_entries(shaped->adjust, &row->adjusts_count);
}

/* Shapes and drafts go on by their streams' tokens, and end with them. */
static void follow_events(struct engine *engine)
{
    size_t count;
    const struct batch_event *events = batch_events(engine->batch, &count);
    for (size_t i = engine->events_followed; i < count; i++) {
        if (events[i].kind == BATCH_PAUSED)
            continue;
        engine_drafts_note(engine, &events[i]);
        if (events[i].kind == BATCH_FINISHED) {
            engine_free_shaped(map_remove_u64(&engine->shaped, events[i].handle));
            engine_adapters_release(engine, engine->adapters.of_stream[events[i].stream]);
            continue;
        }
        struct engine_shaped *shaped = engine_shaped_of(engine, events[i].handle);
        if (shaped != NULL && shaped->binding != NULL)
            CHECK(binding_advance(shaped->binding, events[i].id) == STATUS_OK); /* drawn under its mask */
        if (shaped != NULL && shaped->adjust != NULL)
            adjust_advance(shaped->adjust, events[i].id);
    }
    engine->events_followed = count;
}

/* A prompt's token whose successor is known wants that one's score. */
static void ask_scores(const struct engine *engine, const struct batch_row *from, struct plan_row *row)
{
    const uint32_t position = from->position + from->count;
    row->scored = UINT32_MAX;
    if (from->want_token) {
        row->scores = engine->scores[from->stream];
    } else if (engine->scores_prompt[from->stream] && position > engine->scores_told[from->stream]) {
        row->want_token = true;
        row->scores = engine->scores[from->stream];
        row->scored = from->ids[from->count];
    }
    engine->scores_told[from->stream] = MAX_OF(position, engine->scores_told[from->stream]);
}

/* The state is saved by whichever of the stream's rows has the token before `save_at`: its own, or a draft's. */
static void place_save(const struct batch_row *from, struct plan_row *rows)
{
    const uint32_t end = from->position + from->count;
    struct plan_row *row = rows + (from->save_at > end ? from->save_at - end : 0);
    row->save = (struct plan_blocks){from->save.ids, from->save.count};
    row->save_at = from->save_at;
}

/* A plan's row is not the batch's: it goes to every rank and stage, and says how its token is drawn. */
static void fill_rows(struct engine *engine, const struct batch_plan *plan)
{
    struct plan_row *to = engine->rows;
    for (const struct batch_row *row = plan->rows; row < plan->rows + plan->rows_count; to += 1 + row++->drafts) {
        *to = (struct plan_row){.slot = row->slot,
                                .reset = row->reset,
                                .position = row->position,
                                .count = row->count,
                                .ids = row->ids,
                                .new_blocks = row->new_blocks,
                                .new_blocks_count = row->new_blocks_count,
                                .window = {row->window.ids, row->window.count},
                                .window_first = row->window_first,
                                .load = {row->load.ids, row->load.count},
                                .want_token = row->want_token,
                                .sampling = engine->sampling[row->stream],
                                .pooling = engine->pooling[row->stream],
                                .adapter = engine->adapters.of_stream[row->stream]};
        to->pooling.keeps_norm |= engine->dense != NULL;
        shape_row(engine, row->handle, to);
        ask_scores(engine, row, to);
        engine_drafts_fill(engine, row, to);
        place_save(row, to);
    }
}

static struct plan_result result_of(const struct engine *engine, const struct engine_flight *flight)
{
    return (struct plan_result){.ids = flight->ids,
                                .scores = flight->asked_count > 0 ? flight->scores : NULL,
                                .vectors = flight->vectors,
                                .hidden = engine->hidden,
                                .vector_length = engine->pooled_length};
}

/* Whose tokens' scores the plan's result will have. */
static void note_asked(const struct engine *engine, const struct batch_plan *plan, struct engine_flight *flight)
{
    uint32_t at = 0;
    flight->asked_count = 0;
    for (size_t i = 0; i < plan->rows_count; i++) {
        for (const uint32_t end = at + 1 + plan->rows[i].drafts; at < end; at++) {
            const struct plan_row *row = &engine->rows[at];
            if (row->scores == 0)
                continue;
            flight->scores[at].count = 0;
            flight->asked[flight->asked_count++] = (struct engine_score){.handle = plan->rows[i].handle,
                                                                         .position = row->position + row->count,
                                                                         .in_prompt = row->scored != UINT32_MAX,
                                                                         .scores = {.count = at}};
        }
    }
}

static bool has_token(const struct engine *engine, const struct engine_score *asked)
{
    size_t count;
    const struct batch_event *events = batch_events(engine->batch, &count);
    for (size_t i = 0; i < count; i++) {
        if (events[i].kind == BATCH_TOKEN && events[i].handle == asked->handle && events[i].position == asked->position)
            return true;
    }
    return false;
}

/* Without those that were drawn after a rejected draft. */
static void take_scores(struct engine *engine, const struct engine_flight *flight)
{
    for (size_t i = 0; i < flight->asked_count; i++) {
        if (flight->ids[flight->asked[i].scores.count] == PLAN_NOT_FINITE ||
            (flight->drafts > 0 && !has_token(engine, &flight->asked[i])))
            continue;
        struct engine_score *scored = &engine->scored[engine->scored_count++];
        *scored = flight->asked[i];
        scored->scores = flight->scores[flight->asked[i].scores.count];
    }
}

static enum status launch(struct engine *engine, const struct batch_plan *batch_plan, bool may_draft,
                          uint64_t (*clock_us)(void), struct error *error)
{
    struct engine_flight *flight =
        &engine->flights[(engine->flights_first + engine->flights_count++) % engine->flights_max];
    fill_rows(engine, batch_plan);
    flight->step = ++engine->step;
    flight->begin_us = clock_us != NULL ? clock_us() : 0;
    flight->may_draft = may_draft;
    flight->drafts = batch_plan->drafts;
    flight->rows_count = batch_plan->rows_count + flight->drafts;
    flight->tokens = batch_plan->tokens + flight->drafts;
    flight->kv_tokens = batch_plan->kv_tokens;
    flight->work = (struct rating_work){.of[RATING_STEPS] = 1};
    for (const struct batch_row *row = batch_plan->rows; row < batch_plan->rows + batch_plan->rows_count; row++) {
        uint64_t *begun_us = &engine->begun_us[row->stream];
        *begun_us = *begun_us != 0 ? *begun_us : flight->begin_us;
        engine->begun_handle = MAX_OF(engine->begun_handle, row->handle);
        rating_count(&flight->work, row->count > 1 ? RATING_PREFILL_TOKENS : RATING_DECODE_TOKENS, row->position,
                     row->count + row->drafts);
        flight->kv_tokens += cost_kv_tokens(row->position + row->count, row->drafts);
    }
    struct plan_adapter news[PLAN_ADAPTERS_MAX];
    struct plan plan = {.step = flight->step,
                        .rows = engine->rows,
                        .rows_count = flight->rows_count,
                        .tokens = flight->tokens,
                        .expected_us =
                            (uint64_t)(1e6 * cost_predict(&engine->cost, flight->tokens, flight->kv_tokens))};
    engine_adapters_tell(engine, news, &plan);
    note_asked(engine, batch_plan, flight);
    engine_vectors_note(engine, batch_plan, flight);
    struct plan_result result = result_of(engine, flight);
    const enum status status = ranks_launch(engine->ranks, &plan, &result, error);
    if (status == STATUS_OK)
        engine_drafts_show(engine, batch_plan);
    return status;
}

/* A stage that hangs is given eight times what its steps should take. */
static void set_patience(struct engine *engine, const struct engine_flight *flight)
{
    if (engine->pipe == NULL)
        return;
    const double predicted_s = cost_predict(&engine->cost, flight->tokens, flight->kv_tokens);
    const double patience_s = 8 * predicted_s * engine->stages;
    engine->pipe->patience_us = MAX_OF((uint64_t)(patience_s * 1e6), (uint64_t)PATIENCE_LEAST_US);
}

/* The step's result has come: when none is under way any more, or many have come, their mean is an observation. */
static void keep_pace(struct engine *engine, const struct engine_flight *flight, uint64_t now_us)
{
    struct engine_pace *pace = &engine->pace;
    if (flight->may_draft)
        draft_observe(engine->draft, flight->tokens - flight->drafts, flight->drafts,
                      (double)(now_us - flight->begin_us) / 1e6);
    pace->has_drafts = pace->has_drafts || flight->drafts > 0;
    if (pace->steps == 0)
        pace->since_us = MAX_OF(pace->since_us, flight->begin_us);
    pace->steps++;
    rating_add(&pace->work, &flight->work);
    pace->tokens += flight->tokens;
    pace->kv_tokens += flight->kv_tokens;
    if (engine->flights_count > 0 && pace->steps < 4 * engine->stages)
        return;
    rating_observe(&engine->rating, &pace->work, (double)(now_us - pace->since_us) / 1e6);
    if (!pace->has_drafts)
        cost_observe(&engine->cost, pace->tokens / pace->steps, pace->kv_tokens / pace->steps,
                     (double)(now_us - pace->since_us) / 1e6 / pace->steps);
    *pace = (struct engine_pace){.since_us = now_us};
}

static uint32_t count_accepted(const struct engine *engine)
{
    size_t count;
    uint32_t accepted = 0;
    const struct batch_event *events = batch_events(engine->batch, &count);
    for (size_t i = 0; i < count; i++)
        accepted += events[i].drafts.accepted;
    return accepted;
}

/* The oldest plan's result: what it means, and how long a step takes. */
static enum status land(struct engine *engine, uint64_t (*clock_us)(void), size_t *tokens, struct error *error)
{
    const struct engine_flight *flight = &engine->flights[engine->flights_first];
    struct plan_result result = result_of(engine, flight);
    set_patience(engine, flight);
    enum status status = ranks_result(engine->ranks, flight->step, &result, flight->rows_count, error);
    if (status != STATUS_OK)
        return status;
    engine->flights_first = (engine->flights_first + 1) % engine->flights_max;
    engine->flights_count--;
    if (clock_us != NULL)
        keep_pace(engine, flight, clock_us());
    engine_vectors_take(engine, flight);
    batch_complete(engine->batch, flight->ids);
    take_scores(engine, flight);
    follow_events(engine);
    *tokens = flight->tokens - flight->drafts + count_accepted(engine);
    engine_seal_published(engine, false);
    return STATUS_OK;
}

enum status engine_step(struct engine *engine, uint64_t (*clock_us)(void), struct engine_step *out, struct error *error)
{
    size_t tokens = 0;
    enum status status = STATUS_OK;
    engine->scored_count = engine->vectors_count = 0;
    if (clock_us != NULL)
        batch_tick(engine->batch, clock_us() / 1000000);
    while (status == STATUS_OK && batch_may_plan(engine->batch)) {
        struct batch_plan plan;
        batch_plan(engine->batch, &engine->cost, &plan);
        const bool may_draft = engine_drafts_add(engine, &plan, clock_us);
        engine_seal_published(engine, false); /* states of streams that ended or were preempted, before any write */
        engine_tell_evicted(engine);
        if (plan.rows_count == 0)
            break;
        status = launch(engine, &plan, may_draft, clock_us, error);
    }
    if (status == STATUS_OK && engine->flights_count > 0)
        status = land(engine, clock_us, &tokens, error);
    if (status != STATUS_OK)
        return status;
    follow_events(engine); /* what was cancelled has ended without a result */
    *out = (struct engine_step){.tokens = tokens, .scores = engine->scored, .scores_count = engine->scored_count};
    out->begun_us = engine->begun_us;
    out->vectors = engine->vectors;
    out->vectors_count = engine->vectors_count;
    out->events = batch_events(engine->batch, &out->events_count);
    out->kv_events = batch_kv_events(engine->batch, &out->kv_events_count);
    batch_events_clear(engine->batch); /* what happens between steps belongs to the next one */
    engine->kv_events_sealed = engine->kv_events_told = 0;
    engine->events_followed = 0;
    for (size_t i = 0; i < out->events_count && !engine->fails_over; i++) {
        if (out->events[i].finish == BATCH_FINISH_FAULT)
            return error_set(error, STATUS_CORRUPT, ENGINE_NOT_FINITE);
    }
    return STATUS_OK;
}

const struct plan_scores *engine_scores_of(const struct engine_score *scores, size_t count,
                                           const struct batch_event *event, size_t *next)
{
    for (size_t i = *next; i < count && event->kind == BATCH_TOKEN; i++) {
        if (!scores[i].in_prompt && scores[i].handle == event->handle && scores[i].position == event->position &&
            scores[i].scores.count > 0) {
            *next = i + 1;
            return &scores[i].scores;
        }
    }
    return NULL;
}

void engine_load(const struct engine *engine, struct engine_load *out)
{
    *out = (struct engine_load){.step = engine->step,
                                .cost = rating_model(&engine->rating, 1),
                                .rested = rating_rested(&engine->rating),
                                .slowdown = rating_slowdown(&engine->rating),
                                .record = rating_record(&engine->rating),
                                .begun_handle = engine->begun_handle};
    batch_load(engine->batch, &out->batch);
    engine_adapters_list(engine, out);
    out->prompt_room = batch_prompt_room(engine->batch, &engine->cost, &out->batch);
    out->intake_tokens = rating_intake(&out->cost, (uint64_t)out->prompt_room * engine->stages);
}
