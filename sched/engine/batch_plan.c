/* batch_plan: makes one step's plan. See batch.h for the policy; in short: blocks for decodes (preempting if need be),
 * decode rows, then the prompts (batch_prefill.c). Rows are made only after all preemptions of the step are done, so no
 * row ever belongs to a stream that lost its blocks. */
#include "sched/engine/batch.h"

#include "base/check.h"
#include "sched/engine/batch_state.h"
#include "sched/engine/pause.h"

static bool is_decode(const struct batch_stream *stream)
{
    return stream->known - stream->planned == 1;
}

bool batch_is_prefill(const struct batch_stream *stream)
{
    return stream->known - stream->planned > 1;
}

static void end_marked(struct batch *batch)
{
    for (struct list *node; (node = list_first(&batch->ending)) != NULL;)
        batch_end(batch, BATCH_STREAM(node), BATCH_STREAM(node)->finish);
}

/* The youngest of the largest holder, but never the oldest of all. NULL: only one stream runs. */
static struct batch_stream *preemption_victim(const struct batch *batch)
{
    const struct batch_stream *oldest = NULL;
    LIST_FOR_EACH (node, &batch->running) {
        if (oldest == NULL || BATCH_STREAM(node)->arrival < oldest->arrival)
            oldest = BATCH_STREAM(node);
    }
    struct batch_stream *victim = NULL;
    LIST_FOR_EACH (node, &batch->running) {
        const struct fair_seat *seat = &BATCH_STREAM(node)->seat;
        if (BATCH_STREAM(node) != oldest &&
            (victim == NULL || fair_share(seat, &victim->seat, true) >= fair_share(&victim->seat, seat, true)))
            victim = BATCH_STREAM(node);
    }
    return victim;
}

void batch_preempt(struct batch *batch, struct batch_stream *stream)
{
    batch_give_back(batch, stream);
    list_remove(&stream->node);
    batch->running_count--;
    batch_wait(batch, stream);
}

/* One stream gets room in a step. */
static void pause_for_blocked(struct batch *batch)
{
    pause_find_urgent(&batch->account);
    for (struct batch_stream *blocked; batch->account.keys > 1 && (blocked = batch_find_blocked(batch)) != NULL;) {
        struct fair_seat *seat = pause_for(&blocked->seat, &batch->step_cost);
        if (seat == NULL)
            return;
        batch_pause(batch, BATCH_STREAM_AT(seat));
    }
}

/* Blocks that streams share count once. */
static void pass_time(struct batch *batch, const struct cost *cost)
{
    struct fair *account = &batch->account;
    const double used = 1 - (double)kv_available(&batch->kv) / batch->kv.count;
    account->is_full = batch->waiting_count > 0 && (batch->free_slots_count == 0 || !batch->admitting);
    account->token_share = used / (double)MAX_OF(account->all.tokens, 1U);
    fair_pass(account, batch->plan.tokens > 0 ? cost_predict(cost, batch->plan.tokens, batch->plan.kv_tokens) : 0);
}

/* Saved states that running streams hold go before any stream does. */
static bool release_a_state(struct batch *batch)
{
    for (struct list *node = batch->running.prev; node != &batch->running; node = node->prev) {
        if (batch_release_saved(batch, BATCH_STREAM(node)))
            return true;
    }
    return false;
}

/* Gives the stream the blocks for its next token. False: it was the one that had to go. */
static bool ensure_block(struct batch *batch, struct batch_stream *stream)
{
    const bool needs_block = stream->planned == stream->table_count * KV_BLOCK_TOKENS;
    const bool needs_window = !batch_window_covers(batch, stream, stream->planned + 1);
    while (kv_available(&batch->kv) < needs_block + needs_window * batch->config.kinds.window_blocks) {
        if (stream->planned > stream->computed) /* its plans in flight will leave a part of its window behind */
            return true;
        if (release_a_state(batch))
            continue;
        struct batch_stream *victim = preemption_victim(batch);
        if (victim == NULL) { /* a stream alone always fits, once nothing is pulled from here or to here */
            CHECK(batch->pulling_count > 0 || batch->lent > 0);
            victim = stream;
        }
        batch_preempt(batch, victim);
        if (victim == stream)
            return false;
    }
    if (needs_block)
        stream->table[stream->table_count++] = kv_take(&batch->kv);
    batch_window_extend(batch, stream, stream->planned + 1);
    return true;
}

/* After a preemption the walk starts again: the list has changed, and who has its block already is passed by. */
static void ensure_blocks(struct batch *batch)
{
    for (bool changed = true; changed;) {
        changed = false;
        for (struct list *node = batch->running.next; node != &batch->running && !changed; node = node->next) {
            struct batch_stream *stream = BATCH_STREAM(node);
            uint32_t running = batch->running_count;
            if (stream->planned < stream->known && (!ensure_block(batch, stream) || running != batch->running_count))
                changed = true;
        }
    }
}

static void add_row(struct batch *batch, struct batch_stream *stream, uint32_t count)
{
    struct batch_flight *flight = batch_next_flight(batch);
    CHECK(flight->rows_count < batch->config.slots && count > 0);
    CHECK(stream->planned + count <= stream->known);
    flight->lives[flight->rows_count] = stream->life;
    flight->rows[flight->rows_count++] = (struct batch_row){
        .handle = stream->handle,
        .stream = (uint32_t)(stream - batch->streams),
        .slot = stream->slot,
        .reset = stream->reset,
        .want_token = stream->planned + count == stream->known,
        .position = stream->planned,
        .count = count,
        .ids = stream->ids + stream->planned,
        .new_blocks = stream->table + stream->table_sent,
        .new_blocks_count = stream->table_count - stream->table_sent,
    };
    batch_kinds_plan(batch, stream, stream->planned, stream->planned + count, &flight->rows[flight->rows_count - 1]);
    batch->plan.tokens += count;
    batch->plan.kv_tokens += cost_kv_tokens(stream->planned, count);
    stream->planned += count;
    stream->seen = batch->plans;
    stream->reset = false;
    stream->passed_over = false;
    stream->table_sent = stream->table_count;
}

void batch_add_row(struct batch *batch, struct batch_stream *stream, uint32_t count)
{
    for (uint32_t i = 0; i < count && stream->apart; i++)
        add_row(batch, stream, 1);
    if (!stream->apart)
        add_row(batch, stream, count);
}

/* With several plans in flight none takes more than its share of the decodes, or the others would find nothing: all of
 * a plan's streams wait for its results. */
static uint32_t decode_share(const struct batch *batch)
{
    uint32_t decoding = 0;
    LIST_FOR_EACH (node, &batch->running)
        decoding += BATCH_STREAM(node)->known - BATCH_STREAM(node)->planned <= 1;
    return (decoding + batch->config.plans_max - 1) / batch->config.plans_max;
}

/* Who was passed over the last time goes first. */
static void add_decodes(struct batch *batch)
{
    const uint32_t share = decode_share(batch);
    for (int turn = 0; turn < 2; turn++) {
        LIST_FOR_EACH (node, &batch->running) {
            struct batch_stream *stream = BATCH_STREAM(node);
            if (is_decode(stream) && (turn == 1 || stream->passed_over) && batch->plan.tokens < share &&
                batch_window_covers(batch, stream, stream->known))
                batch_add_row(batch, stream, 1);
        }
    }
    LIST_FOR_EACH (node, &batch->running)
        BATCH_STREAM(node)->passed_over = is_decode(BATCH_STREAM(node));
}

/* Short steps keep the decodes' pauses short, but a slow processor then takes in prompts so slowly that few streams decode at all.
 * Prompts that could not run anyway, for lack of slots, are no reason for longer ones. */
double batch_budget_s(const struct batch *batch, const struct cost *cost)
{
    enum { QUEUE_PROMPTS = 3, LONG_STEP_TOKENS = 256, LONG_STEP_FACTOR = 10 };
    const double budget_s = batch->config.step_budget_s;
    uint32_t prompts = 0, behind = 0;
    uint64_t kv_tokens = cost_kv_tokens(0, LONG_STEP_TOKENS);
    if (!batch->config.lengthens_steps)
        return budget_s;
    if (batch->waiting_count > 0)
        behind = BATCH_STREAM(batch->waiting.prev)->queued_behind;
    LIST_FOR_EACH (node, &batch->running) {
        const struct batch_stream *stream = BATCH_STREAM(node);
        prompts += batch_is_prefill(stream);
        behind = batch_is_prefill(stream) ? MAX_OF(behind, stream->queued_behind) : behind;
        kv_tokens += stream->planned;
    }
    if (prompts + MIN_OF((uint64_t)batch->waiting_count + behind, (uint64_t)batch->free_slots_count) < QUEUE_PROMPTS)
        return budget_s;
    const double long_s = cost_predict(cost, batch->running_count + LONG_STEP_TOKENS, kv_tokens);
    return MAX_OF(budget_s, MIN_OF(long_s, LONG_STEP_FACTOR * budget_s));
}

bool batch_may_plan(const struct batch *batch)
{
    if (batch->flights_count < batch->config.plans_max)
        return true;
    for (uint32_t i = 0; i < batch->flights_count; i++) {
        const struct batch_flight *flight = &batch->flights[(batch->flights_first + i) % batch->flights_max];
        for (size_t row = 0; row < flight->rows_count; row++) {
            if (flight->rows[row].want_token)
                return false;
        }
    }
    return batch->flights_count < batch->flights_max;
}

void batch_plan(struct batch *batch, const struct cost *cost, struct batch_plan *out)
{
    CHECK(batch_may_plan(batch));
    end_marked(batch);
    struct batch_flight *flight = batch_next_flight(batch);
    flight->rows_count = 0;
    batch->plan = (struct batch_plan){.rows = flight->rows};
    batch->plans++;
    batch->step_cost = cost->model;
    batch->budget_s = batch_budget_s(batch, cost);
    batch->admitting = batch->prefill_open = true;
    batch->prefill_begun = false;

    ensure_blocks(batch);
    pause_for_blocked(batch);
    add_decodes(batch);
    if (batch->plan.tokens == batch->config.step_tokens_max)
        batch->prefill_open = false;
    batch_add_prompts(batch, cost);
    pass_time(batch, cost);
    batch->plan.rows_count = flight->rows_count;
    batch->flights_count += flight->rows_count > 0;
    /* Whoever is alive makes progress, but for those who wait for a pull. */
    CHECK(batch->flights_count > 0 || batch_idle(batch) || batch->pulling_count > 0 || batch->lent > 0);
    *out = batch->plan;
}
