/* batch: the life of a stream: submit, cancel, what a computed step means, the end. See batch.h; batch_plan.c makes
 * the plans. */
#include "sched/engine/batch.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "sched/engine/batch_state.h"
#include "sched/waiting.h"

#define TOKEN_S_UNKNOWN 1e-3 /* before the first plan */

uint32_t batch_blocks_of(uint64_t tokens)
{
    return (uint32_t)((tokens + KV_BLOCK_TOKENS - 1) / KV_BLOCK_TOKENS);
}

static size_t events_max(const struct batch *batch)
{
    return 2 * (size_t)batch->config.rows_max + 2 * (size_t)batch->config.streams_max;
}

struct batch *batch_new(const struct batch_config *config)
{
    CHECK(config->blocks > 0 && config->slots > 0 && config->streams_max >= config->slots);
    CHECK(config->step_tokens_max >= config->slots && config->context_tokens > 0);
    struct batch *batch = mem_new(struct batch);
    batch->config = *config;
    if (config->plans_max == 0)
        batch->config.plans_max = 1;
    batch->flights_max = batch->config.plans_max + config->plans_ahead;
    batch->config.rows_max = MAX_OF(config->rows_max, config->slots);
    CHECK(batch->config.rows_max <= config->step_tokens_max);
    batch->end_ids = mem_dup(config->end_ids, config->end_ids_count * sizeof(*config->end_ids));
    batch->config.end_ids = batch->end_ids;
    kv_init(&batch->kv, config->blocks);
    batch->pins = pins_new(&batch->kv);
    batch->streams = mem_new_array(struct batch_stream, config->streams_max);
    batch->free_slots = mem_new_array(uint32_t, config->slots);
    batch->flights = mem_new_array(struct batch_flight, batch->flights_max);
    for (uint32_t i = 0; i < batch->flights_max; i++) {
        batch->flights[i].rows = mem_new_array(struct batch_row, config->slots);
        batch->flights[i].lives = mem_new_array(uint64_t, config->slots);
    }
    batch->events = mem_new_array(struct batch_event, events_max(batch));
    fair_init(&batch->account);
    batch->step_cost.token_s = TOKEN_S_UNKNOWN;
    batch->account.slot_share = 1.0 / config->slots;
    list_init(&batch->spare);
    list_init(&batch->waiting);
    list_init(&batch->running);
    list_init(&batch->ending);
    list_init(&batch->pulling);
    map_init(&batch->by_handle, config->streams_max);
    for (uint32_t i = 0; i < config->streams_max; i++)
        list_push_back(&batch->spare, &batch->streams[i].node);
    while (batch->free_slots_count < config->slots) {
        batch->free_slots[batch->free_slots_count] = config->slots - 1 - batch->free_slots_count;
        batch->free_slots_count++;
    }
    return batch;
}

static void free_arrays(struct batch_stream *stream)
{
    mem_free(stream->ids);
    mem_free(stream->hashes);
    mem_free(stream->table);
    mem_free(stream->window);
    mem_free(stream->pulled);
}

void batch_free(struct batch *batch)
{
    if (batch == NULL)
        return;
    for (uint32_t i = 0; i < batch->config.streams_max; i++)
        free_arrays(&batch->streams[i]);
    fair_free(&batch->account);
    map_free(&batch->by_handle);
    pins_free(batch->pins);
    kv_free(&batch->kv);
    mem_free(batch->streams);
    mem_free(batch->free_slots);
    for (uint32_t i = 0; i < batch->flights_max; i++) {
        mem_free(batch->flights[i].rows);
        mem_free(batch->flights[i].lives);
    }
    mem_free(batch->flights);
    mem_free(batch->events);
    mem_free(batch->end_ids);
    mem_free(batch);
}

static bool goes_before(const struct batch_stream *a, const struct batch_stream *b)
{
    return a->seat.came_rank < b->seat.came_rank;
}

double batch_seconds(const struct batch *batch, uint32_t position, uint32_t count)
{
    const struct cost_model *cost = &batch->step_cost;
    return (cost->base_s / batch->config.step_tokens_max + cost->token_s) * count +
           cost->kv_token_s * (double)cost_kv_tokens(position, count);
}

void batch_insert_sorted(struct list *list, struct batch_stream *stream)
{
    struct list *at = list; /* from the end: new streams usually belong there */
    while (at->prev != list && goes_before(stream, BATCH_STREAM(at->prev)))
        at = at->prev;
    list_insert_before(at, &stream->node);
}

uint32_t batch_size_of(uint32_t tokens)
{
    uint32_t size = 0;
    for (uint32_t blocks = tokens / KV_BLOCK_TOKENS; blocks > 0; blocks /= 2)
        size++;
    return size;
}

void batch_set_prefill(const struct batch *batch, struct batch_stream *stream, uint32_t position)
{
    const double left_s = batch_seconds(batch, position, stream->known - position);
    waiting_set_prefill(&stream->seat, batch->config.is_in_order ? 0 : left_s);
}

void batch_resize(struct batch *batch, struct batch_stream *stream)
{
    const uint32_t covered = kv_covered(&batch->kv, (const uint8_t(*)[PREFIX_HASH_BYTES])stream->hashes,
                                        (stream->known - 1) / KV_BLOCK_TOKENS);
    stream->left = stream->known - covered * KV_BLOCK_TOKENS;
    stream->seat.cost_s = batch_seconds(batch, stream->known - stream->left, stream->left);
    batch_set_prefill(batch, stream, stream->known - stream->left);
}

void batch_stop_waiting(struct batch *batch, struct batch_stream *stream)
{
    list_remove(&stream->node);
    batch->waiting_count--;
}

void batch_wait(struct batch *batch, struct batch_stream *stream)
{
    stream->state = BATCH_WAITING;
    batch->waiting_count++;
    fair_set(&stream->seat, FAIR_WAITS, stream->known);
    batch_resize(batch, stream);
    batch_insert_sorted(&batch->waiting, stream);
    if (stream->tail_tokens > 0) /* it comes back from a pull */
        return;
    stream->wanted_blocks = (stream->known - 1) / KV_BLOCK_TOKENS;
    stream->tail_tokens = stream->known - stream->wanted_blocks * KV_BLOCK_TOKENS;
    kv_want(&batch->kv, (const uint8_t(*)[PREFIX_HASH_BYTES])stream->hashes, stream->wanted_blocks);
    batch->tail_tokens += stream->tail_tokens;
}

void batch_unqueue(struct batch *batch, struct batch_stream *stream)
{
    kv_unwant(&batch->kv, (const uint8_t(*)[PREFIX_HASH_BYTES])stream->hashes, stream->wanted_blocks);
    batch->tail_tokens -= stream->tail_tokens;
    stream->wanted_blocks = stream->tail_tokens = 0;
}

static enum status check_request(const struct batch *batch, const struct batch_request *request, struct error *error)
{
    if (request->prompt_tokens == 0 || request->ids_count < request->prompt_tokens)
        return error_set(error, STATUS_INVALID, "a prompt needs at least one token (%u of %u ids are the prompt)",
                         request->prompt_tokens, request->ids_count);
    if (request->max_tokens == 0)
        return error_set(error, STATUS_INVALID, "max_tokens must be at least 1");
    uint64_t total = (uint64_t)request->prompt_tokens + request->max_tokens;
    uint64_t pool_tokens = (uint64_t)batch->config.blocks * KV_BLOCK_TOKENS;
    if (total > batch->config.context_tokens)
        return error_set(error, STATUS_LIMIT, "%u prompt tokens and max_tokens %u exceed the context of %u tokens",
                         request->prompt_tokens, request->max_tokens, batch->config.context_tokens);
    if (batch_blocks_needed(&batch->config.kinds, total, 0) > batch->config.blocks)
        return error_set(error, STATUS_LIMIT, "%u prompt tokens and max_tokens %u exceed the KV pool of %llu tokens",
                         request->prompt_tokens, request->max_tokens, (unsigned long long)pool_tokens);
    if (request->ids_count > total)
        return error_set(error, STATUS_INVALID, "%u ids exceed the prompt plus max_tokens", request->ids_count);
    if (request->stop_ids_count > BATCH_STOP_IDS_MAX)
        return error_set(error, STATUS_LIMIT, "%u stop ids; at most %d", request->stop_ids_count, BATCH_STOP_IDS_MAX);
    for (uint32_t i = 0; batch->config.vocab_size > 0 && i < request->ids_count; i++)
        if (request->ids[i] >= batch->config.vocab_size)
            return error_set(error, STATUS_INVALID, "id %u at position %u is outside the vocabulary of %u",
                             request->ids[i], i, batch->config.vocab_size);
    return STATUS_OK;
}

/* Hashes of all full blocks of the known ids, as far as they are not there yet. */
static void hash_known(const struct batch *batch, struct batch_stream *stream)
{
    static const uint8_t no_parent[PREFIX_HASH_BYTES];
    for (; (stream->hashes_count + 1) * KV_BLOCK_TOKENS <= stream->known; stream->hashes_count++) {
        uint32_t at = stream->hashes_count;
        prefix_hash_next(stream->hashes[at], at == 0 ? no_parent : stream->hashes[at - 1], stream->cache_key,
                         batch->config.cache_salt, stream->ids + (size_t)at * KV_BLOCK_TOKENS);
    }
}

static bool contains(const uint32_t *ids, size_t count, uint32_t id)
{
    for (size_t i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}

bool batch_is_end(const struct batch *batch, const struct batch_stream *stream, uint32_t id)
{
    return contains(stream->stop_ids, stream->stop_ids_count, id) ||
           (!stream->ignore_eos && contains(batch->end_ids, batch->config.end_ids_count, id));
}

/* True when the stream's last id is produced and ends it. */
static bool reached_end(const struct batch *batch, const struct batch_stream *stream, enum batch_finish *finish)
{
    uint32_t produced = stream->known - stream->prompt_tokens;
    if (produced == 0)
        return false;
    if (batch_is_end(batch, stream, stream->ids[stream->known - 1])) {
        *finish = BATCH_FINISH_STOP;
        return true;
    }
    *finish = BATCH_FINISH_LENGTH;
    return produced == stream->max_tokens;
}

static void fill_stream(struct batch *batch, struct batch_stream *stream, const struct batch_request *request)
{
    uint32_t total = request->prompt_tokens + request->max_tokens;
    *stream = (struct batch_stream){
        .handle = request->handle,
        .arrival = batch->arrivals++,
        .priority = request->priority,
        .queued_behind = request->queued_behind,
        .ignore_eos = request->ignore_eos,
        .apart = request->apart,
        .known = request->ids_count,
        .prompt_tokens = request->prompt_tokens,
        .max_tokens = request->max_tokens,
        .stop_ids_count = request->stop_ids_count,
    };
    list_init(&stream->node);
    stream->seat = (struct fair_seat){.claim = request->claim};
    waiting_enter(&batch->account, &stream->seat, request->priority, stream->arrival);
    stream->ids = mem_new_array(uint32_t, total);
    memcpy(stream->ids, request->ids, sizeof(*stream->ids) * request->ids_count);
    stream->table = mem_new_array(uint32_t, batch_blocks_needed(&batch->config.kinds, total, 0)); /* for pulls, too */
    stream->hashes = mem_alloc_array(batch_blocks_of(total), sizeof(*stream->hashes));
    for (uint32_t i = 0; i < request->stop_ids_count; i++)
        stream->stop_ids[i] = request->stop_ids[i];
    memcpy(stream->cache_key, request->cache_key, sizeof(stream->cache_key));
    hash_known(batch, stream);
    batch_kinds_open(batch, stream);
    batch_pins_open(batch, stream, request);
}

enum status batch_submit(struct batch *batch, const struct batch_request *request, uint32_t *index, struct error *error)
{
    enum status status = check_request(batch, request, error);
    if (status != STATUS_OK)
        return status;
    if (map_get_u64(&batch->by_handle, request->handle) != NULL)
        return error_set(error, STATUS_EXISTS, "a stream with this name is already running");
    struct list *node = list_first(&batch->spare);
    if (node == NULL)
        return error_set(error, STATUS_FULL, "all %u streams are in use", batch->config.streams_max);
    struct batch_stream *stream = BATCH_STREAM(node);
    status = map_put_u64(&batch->by_handle, request->handle, stream);
    CHECK(status == STATUS_OK); /* the map holds streams_max */
    list_remove(node);
    fill_stream(batch, stream, request);
    if (reached_end(batch, stream, &stream->finish)) { /* resumed at its very end: only the end is left to say */
        stream->state = BATCH_ENDING;
        list_push_back(&batch->ending, node);
    } else {
        batch_wait(batch, stream);
    }
    if (index != NULL)
        *index = (uint32_t)(stream - batch->streams);
    return STATUS_OK;
}

bool batch_cancel(struct batch *batch, uint64_t handle)
{
    struct batch_stream *stream = map_get_u64(&batch->by_handle, handle);
    if (stream == NULL)
        return false;
    if (stream->state == BATCH_ENDING)
        return true;
    if (stream->state == BATCH_PULLING) { /* somebody may write to its blocks until the pull has ended */
        stream->cancelled = true;
        return true;
    }
    if (stream->state == BATCH_WAITING) {
        batch_stop_waiting(batch, stream);
    } else {
        list_remove(&stream->node);
        batch->running_count--;
    }
    stream->state = BATCH_ENDING;
    stream->finish = BATCH_FINISH_CANCELLED;
    list_push_back(&batch->ending, &stream->node);
    return true;
}

bool batch_idle(const struct batch *batch)
{
    return batch->by_handle.count == 0;
}

void batch_give_back(struct batch *batch, struct batch_stream *stream)
{
    if (stream->table_count == 0)
        return;
    batch_kinds_give_back(batch, stream);
    kv_drop(&batch->kv, stream->table, stream->table_count);
    batch->free_slots[batch->free_slots_count++] = stream->slot;
    stream->table_count = stream->table_sent = stream->published = stream->planned = stream->computed = 0;
    stream->life = 0;
    stream->passed_over = false;
}

static struct batch_event *event_add(struct batch *batch, enum batch_event_kind kind, const struct batch_stream *stream)
{
    CHECK(batch->events_count < events_max(batch));
    struct batch_event *event = &batch->events[batch->events_count++];
    *event = (struct batch_event){.kind = kind,
                                  .handle = stream->handle,
                                  .stream = (uint32_t)(stream - batch->streams),
                                  .cached_tokens = stream->cached_tokens};
    return event;
}

void batch_forget(struct batch *batch, struct batch_stream *stream)
{
    CHECK(stream->table_count == 0);
    batch_unqueue(batch, stream);
    fair_leave(&stream->seat);
    CHECK(map_remove_u64(&batch->by_handle, stream->handle) == stream);
    list_remove(&stream->node);
    free_arrays(stream);
    *stream = (struct batch_stream){.state = BATCH_SPARE};
    list_init(&stream->node);
    list_push_front(&batch->spare, &stream->node);
}

void batch_pause(struct batch *batch, struct batch_stream *stream)
{
    if (stream->seat.is_paused)
        (void)event_add(batch, BATCH_PAUSED, stream);
    batch_preempt(batch, stream);
}

void batch_end(struct batch *batch, struct batch_stream *stream, enum batch_finish finish)
{
    struct batch_event *event = event_add(batch, BATCH_FINISHED, stream);
    event->finish = finish;
    event->completion_tokens = stream->known - stream->prompt_tokens;
    batch_give_back(batch, stream);
    batch_forget(batch, stream);
}

/* Blocks that the step filled become findable; a twin that another stream published first replaces ours, and the
 * slot's table is sent anew. */
static void publish_full(struct batch *batch, struct batch_stream *stream)
{
    hash_known(batch, stream);
    while ((stream->published + 1) * KV_BLOCK_TOKENS <= stream->computed) {
        uint32_t at = stream->published;
        uint32_t parent = at == 0 ? KV_NONE : stream->table[at - 1];
        uint32_t block = kv_publish(&batch->kv, stream->table[at], parent, stream->hashes[at]);
        if (block != stream->table[at]) {
            stream->table[at] = block;
            stream->table_sent = 0;
            stream->reset = true;
        }
        batch_window_publish(batch, stream, at);
        stream->published++;
    }
    batch_kinds_advance(batch, stream);
}

/* The token after `accepted` of the row's drafts. True: it confirms the next one. */
static bool add_token(struct batch *batch, struct batch_stream *stream, const struct batch_row *row, uint32_t accepted,
                      uint32_t id)
{
    const uint32_t left = row->drafts - accepted, predicted = row->predicted >> accepted & ((1U << left) - 1);
    const bool confirms = left > 0 && stream->ids[stream->known] == id;
    struct batch_event *event = event_add(batch, BATCH_TOKEN, stream);
    event->position = stream->known;
    event->id = id;
    batch_pins_settle(batch, stream, event);
    event->drafts = confirms ? (struct batch_verdicts){.accepted = 1, .predicted_accepted = predicted & 1}
                             : (struct batch_verdicts){.rejected = left,
                                                       .predicted_rejected = (uint32_t)__builtin_popcount(predicted)};
    stream->ids[stream->known++] = id;
    stream->is_awaited = false;
    fair_note_token(&stream->seat, stream->known);
    return confirms;
}

static bool begins_with(const struct batch_stream *stream, const uint8_t *first)
{
    return first == NULL || (stream->hashes_count > 0 && memcmp(stream->hashes[0], first, PREFIX_HASH_BYTES) == 0);
}

/* The chains that begin with this block, or all, with their windows and states. */
static void revoke_chains(struct batch *batch, const uint8_t *first)
{
    LIST_FOR_EACH (node, &batch->running) {
        if (begins_with(BATCH_STREAM(node), first))
            batch_preempt(batch, BATCH_STREAM(node));
    }
    LIST_FOR_EACH (node, &batch->ending)
        batch_give_back(batch, BATCH_STREAM(node));
    const size_t from = batch->kv.events_count;
    kv_revoke(&batch->kv, first);
    for (size_t i = from, end = batch->kv.events_count; i < end && first != NULL; i++) {
        for (uint32_t n = 0; n < batch->config.kinds.state_blocks + batch->config.kinds.window_blocks; n++) {
            uint8_t name[PREFIX_HASH_BYTES];
            prefix_name(name, batch->kv.events[i].hash, n);
            kv_revoke(&batch->kv, name);
        }
    }
}

void batch_revoke_all(struct batch *batch)
{
    revoke_chains(batch, NULL);
}

/* A draft that will be rejected does not count. */
static bool is_finite(const struct batch_row *row, const uint32_t *ids)
{
    uint32_t at = 0;
    while (at < row->drafts && ids[at] == row->ids[row->count + at])
        at++;
    return ids[at] != BATCH_NOT_FINITE;
}

/* After all rows of a plan, so that no other stream loses its token. */
static void end_faulty(struct batch *batch)
{
    LIST_FOR_EACH (node, &batch->ending) {
        struct batch_stream *stream = BATCH_STREAM(node);
        if (stream->finish != BATCH_FINISH_FAULT)
            continue;
        if (stream->hashes_count > 0)
            revoke_chains(batch, stream->hashes[0]);
        batch_end(batch, stream, BATCH_FINISH_FAULT);
    }
}

static void complete_row(struct batch *batch, const struct batch_row *row, uint64_t life, const uint32_t *ids)
{
    struct batch_stream *stream = &batch->streams[row->stream];
    if (stream->life != life) /* ended or preempted meanwhile: what it held may be another's by now */
        return;
    CHECK(stream->computed == row->position && stream->handle == row->handle);
    if (!is_finite(row, ids)) {
        (void)batch_cancel(batch, stream->handle);
        stream->finish = BATCH_FINISH_FAULT;
        stream->life = 0; /* it may have further rows */
        return;
    }
    stream->computed += row->count;
    publish_full(batch, stream);
    if (!row->want_token || stream->state != BATCH_RUNNING) /* cancelled meanwhile */
        return;
    for (uint32_t accepted = 0; add_token(batch, stream, row, accepted, ids[accepted]); accepted++)
        stream->planned = ++stream->computed; /* no draft ends its stream: batch_draft */
    publish_full(batch, stream);
    enum batch_finish finish;
    if (!reached_end(batch, stream, &finish))
        return;
    batch->running_count--;
    batch_end(batch, stream, finish);
}

struct batch_flight *batch_next_flight(const struct batch *batch)
{
    return &batch->flights[(batch->flights_first + batch->flights_count) % batch->flights_max];
}

struct batch_flight *batch_last_flight(const struct batch *batch)
{
    CHECK(batch->flights_count > 0);
    return &batch->flights[(batch->flights_first + batch->flights_count - 1) % batch->flights_max];
}

void batch_complete(struct batch *batch, const uint32_t *ids)
{
    CHECK(batch->flights_count > 0);
    const struct batch_flight *flight = &batch->flights[batch->flights_first];
    batch->flights_first = (batch->flights_first + 1) % batch->flights_max;
    batch->flights_count--;
    for (size_t i = 0; i < flight->rows_count; ids += 1 + flight->rows[i++].drafts)
        complete_row(batch, &flight->rows[i], flight->lives[i], ids);
    end_faulty(batch);
}

void batch_events_clear(struct batch *batch)
{
    batch->events_count = 0;
    kv_events_clear(&batch->kv);
}

const struct batch_event *batch_events(const struct batch *batch, size_t *count)
{
    *count = batch->events_count;
    return batch->events;
}

const struct kv_event *batch_kv_events(const struct batch *batch, size_t *count)
{
    *count = batch->kv.events_count;
    return batch->kv.events;
}

uint32_t batch_adopt(struct batch *batch, const struct kv_kept *kept, uint32_t count)
{
    return kv_adopt(&batch->kv, kept, count);
}

const struct kv *batch_kv(const struct batch *batch)
{
    return &batch->kv;
}

void batch_load_add_unbegun(struct batch_load *load, uint64_t handle)
{
    if (load->unbegun_count < BATCH_UNBEGUN_MAX)
        load->unbegun[load->unbegun_count++] = handle;
}

static uint32_t passable_size(const struct batch_stream *stream, uint32_t left)
{
    return batch_size_of((uint32_t)(waiting_passable_share(&stream->seat) * left));
}

/* Each stream knows what it had left to compute on its own; what several want alike is queued once. */
static void add_waiting(const struct batch *batch, struct batch_load *out)
{
    uint64_t left = 0, kv_tokens = 0, by_size[BATCH_SIZES] = {0};
    LIST_FOR_EACH (node, &batch->waiting) {
        const struct batch_stream *stream = BATCH_STREAM(node);
        if (!stream->admitted)
            batch_load_add_unbegun(out, stream->handle);
        left += stream->left;
        by_size[passable_size(stream, stream->left)] += stream->left;
        kv_tokens += cost_kv_tokens(stream->known - stream->left, stream->left);
    }
    const double share = left > 0 ? (double)MIN_OF(out->queued_tokens, left) / (double)left : 0;
    out->queued_kv_tokens = (uint64_t)(share * (double)kv_tokens);
    for (int size = 0; size < BATCH_SIZES; size++)
        out->queued_by_size[size] = (uint32_t)(share * (double)by_size[size]);
}

void batch_load(const struct batch *batch, struct batch_load *out)
{
    *out = (struct batch_load){
        .running = batch->running_count,
        .waiting = batch->waiting_count,
        .is_full = batch->account.is_full && batch->waiting_count > 0,
        .blocks_total = batch->kv.count,
        .blocks_used = batch->kv.count - kv_available(&batch->kv),
        .blocks_cached = batch->kv.idle_count,
        .queued_tokens = (uint64_t)batch->kv.missing * KV_BLOCK_TOKENS + batch->tail_tokens,
        .pins = pins_counts(batch->pins),
        .tick_due_s = pins_due_s(batch->pins),
    };
    LIST_FOR_EACH (node, &batch->pulling)
        out->waiting += !BATCH_STREAM(node)->ahead;
    add_waiting(batch, out);
    LIST_FOR_EACH (node, &batch->running) {
        const struct batch_stream *stream = BATCH_STREAM(node);
        const uint32_t left = stream->known - stream->computed;
        if (left > 1) {
            out->queued_tokens += left;
            out->queued_by_size[passable_size(stream, left)] += left;
            out->queued_kv_tokens += cost_kv_tokens(stream->computed, left);
        } else {
            out->decode_kv_tokens += stream->known;
        }
    }
}

uint32_t batch_prompt_room(const struct batch *batch, const struct cost *cost, const struct batch_load *load)
{
    const uint32_t decodes = MIN_OF(load->running, batch->config.step_tokens_max);
    const uint64_t position = load->queued_tokens > 0 ? load->queued_kv_tokens / load->queued_tokens : 0;
    const uint32_t room = cost_chunk_within(cost, decodes, load->decode_kv_tokens, (uint32_t)position,
                                            batch->config.step_tokens_max - decodes, batch_budget_s(batch, cost));
    return MAX_OF(room, (uint32_t)KV_BLOCK_TOKENS);
}

/* Tokens of the stream in plans that are not computed yet. */
static uint32_t in_flight_of(const struct batch *batch, const struct batch_stream *stream)
{
    uint32_t tokens = 0;
    for (uint32_t i = 0; i < batch->flights_count; i++) {
        const struct batch_flight *flight = &batch->flights[(batch->flights_first + i) % batch->flights_max];
        for (size_t row = 0; row < flight->rows_count; row++)
            tokens += flight->lives[row] == stream->life ? flight->rows[row].count : 0;
    }
    return tokens;
}

static void check_stream(const struct batch *batch, const struct batch_stream *stream, uint32_t *holders)
{
    CHECK(map_get_u64(&batch->by_handle, stream->handle) == stream);
    CHECK(stream->known <= stream->prompt_tokens + stream->max_tokens);
    CHECK(stream->computed <= stream->planned && stream->planned <= stream->known);
    CHECK(stream->state != BATCH_WAITING || (stream->table_count == 0 && stream->planned == 0 && stream->life == 0));
    CHECK(stream->state != BATCH_RUNNING || stream->planned - stream->computed == in_flight_of(batch, stream));
    CHECK(stream->state != BATCH_WAITING || stream->tail_tokens > 0);
    CHECK(stream->state != BATCH_RUNNING || (stream->computed < stream->known && stream->tail_tokens == 0));
    CHECK(stream->published == stream->computed / KV_BLOCK_TOKENS);
    CHECK(stream->planned <= stream->table_count * KV_BLOCK_TOKENS);
    for (uint32_t i = 0; i < stream->table_count; i++) {
        const struct kv_block *block = &batch->kv.blocks[stream->table[i]];
        holders[stream->table[i]]++;
        CHECK((block->state == KV_FINDABLE) == (i < stream->published));
    }
    batch_kinds_check(batch, stream, holders);
}

void batch_check(const struct batch *batch)
{
    CHECK(batch->flights_count <= batch->flights_max);
    kv_check(&batch->kv);
    pins_check(batch->pins);
    uint32_t *holders = mem_new_array(uint32_t, batch->kv.count);
    uint32_t counts[5] = {0}, with_slot = 0, lent = 0;
    uint64_t tail_tokens = 0;
    for (uint32_t i = 0; i < batch->config.streams_max; i++) {
        const struct batch_stream *stream = &batch->streams[i];
        counts[stream->state]++;
        tail_tokens += stream->tail_tokens;
        with_slot += stream->table_count > 0 && stream->state != BATCH_PULLING;
        if (stream->state != BATCH_SPARE)
            check_stream(batch, stream, holders);
    }
    for (uint32_t i = 0; i < batch->kv.count; i++)
        lent += batch->kv.blocks[i].holders - holders[i];
    CHECK(lent == batch->lent);
    CHECK(tail_tokens == batch->tail_tokens);
    CHECK(counts[BATCH_WAITING] == batch->waiting_count && counts[BATCH_RUNNING] == batch->running_count);
    CHECK(counts[BATCH_PULLING] == batch->pulling_count);
    CHECK(with_slot + batch->free_slots_count == batch->config.slots);
    CHECK(batch->by_handle.count + counts[BATCH_SPARE] == batch->config.streams_max);
    mem_free(holders);
}
