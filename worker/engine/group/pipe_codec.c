/* pipe_codec: see pipe_codec.h. */
#include "worker/engine/group/pipe_codec.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum { FLAG_RESET = 1, FLAG_WANT_TOKEN = 2, FLAG_MASK = 4, FLAG_ADJUSTS = 8, FLAG_ADAPTER = 16, FLAG_ENTRIES = 32 };
enum { FLAG_WANT_HIDDEN = 64, FLAG_KEEPS_NORM = 128, SCORES_SHIFT = 8 };

void pipe_plan_open(struct pipe_plan *plan, const struct pipe_limits *limits)
{
    *plan = (struct pipe_plan){.limits = *limits};
    buf_init(&plan->paths, (size_t)PLAN_ADAPTERS_MAX * (PLAN_ADAPTER_PATH_MAX + 64));
    plan->rows = mem_new_array(struct plan_row, limits->rows);
    plan->ids = mem_new_array(uint32_t, limits->tokens);
    plan->blocks = mem_new_array(uint32_t, (size_t)limits->rows * limits->blocks_per_row);
    plan->masks = mem_new_array(uint32_t, (size_t)limits->rows * limits->mask_words);
}

void pipe_plan_close(struct pipe_plan *plan)
{
    mem_free(plan->rows);
    mem_free(plan->ids);
    mem_free(plan->blocks);
    mem_free(plan->masks);
    mem_free(plan->adjusts);
    mem_free(plan->entries);
    buf_free(&plan->paths);
    *plan = (struct pipe_plan){0};
}

static void append_float(struct buf *out, float value)
{
    uint32_t bits;
    memcpy(&bits, &value, sizeof(bits));
    buf_append_u32le(out, bits);
}

static float read_float(struct cursor *cursor)
{
    const uint32_t bits = cursor_u32le(cursor);
    float value;
    memcpy(&value, &bits, sizeof(value));
    return value;
}

static void write_adjusts(struct buf *out, const struct plan_row *row)
{
    buf_append_u32le(out, row->adjusts_count);
    for (uint32_t i = 0; i < row->adjusts_count; i++) {
        buf_append_u32le(out, row->adjusts[i].id);
        append_float(out, row->adjusts[i].bias);
        append_float(out, row->adjusts[i].repetition);
        append_float(out, row->adjusts[i].less);
    }
}

static void write_entries(struct buf *out, const struct plan_row *row)
{
    const struct plan_blocks lists[] = {row->window, row->load, row->save};
    buf_append_u32le(out, row->window_first);
    buf_append_u32le(out, row->save_at);
    buf_append_u32le(out, row->journal);
    for (size_t list = 0; list < COUNT_OF(lists); list++) {
        buf_append_u32le(out, lists[list].count);
        for (uint32_t i = 0; i < lists[list].count; i++)
            buf_append_u32le(out, lists[list].ids[i]);
    }
}

static void write_row(struct buf *out, const struct plan_row *row, uint32_t mask_words)
{
    const bool masked = row->mask != NULL && mask_words > 0, adjusted = row->adjusts_count > 0 && mask_words > 0;
    const bool has_entries = row->window.count > 0 || row->load.count > 0 || row->save_at > 0 || row->journal > 0;
    buf_append_u32le(out, row->slot);
    buf_append_u32le(out, (row->reset ? FLAG_RESET : 0) | (row->want_token ? FLAG_WANT_TOKEN : 0) |
                              (masked ? FLAG_MASK : 0) | (adjusted ? FLAG_ADJUSTS : 0) |
                              (row->adapter != 0 ? FLAG_ADAPTER : 0) | (has_entries ? FLAG_ENTRIES : 0) |
                              (row->want_hidden ? FLAG_WANT_HIDDEN : 0) |
                              (row->pooling.keeps_norm ? FLAG_KEEPS_NORM : 0) | row->scores << SCORES_SHIFT);
    buf_append_u32le(out, row->position);
    buf_append_u32le(out, row->count);
    buf_append_u32le(out, row->new_blocks_count);
    append_float(out, row->sampling.temperature);
    buf_append_u32le(out, row->sampling.top_k);
    append_float(out, row->sampling.top_p);
    append_float(out, row->sampling.min_p);
    buf_append_u32le(out, row->sampling.choice);
    buf_append_u64le(out, row->sampling.seed);
    for (uint32_t i = 0; i < row->count; i++)
        buf_append_u32le(out, row->ids[i]);
    for (uint32_t i = 0; i < row->new_blocks_count; i++)
        buf_append_u32le(out, row->new_blocks[i]);
    for (uint32_t i = 0; masked && i < mask_words; i++)
        buf_append_u32le(out, row->mask[i]);
    if (adjusted)
        write_adjusts(out, row);
    if (row->scores > 0)
        buf_append_u32le(out, row->scored);
    if (row->adapter != 0)
        buf_append_u32le(out, row->adapter);
    if (has_entries)
        write_entries(out, row);
}

void pipe_plan_write(struct buf *out, const struct plan *plan, uint32_t mask_words)
{
    buf_append_u64le(out, plan->epoch);
    buf_append_u64le(out, plan->step);
    buf_append_u64le(out, plan->expected_us);
    buf_append_u32le(out, (uint32_t)plan->rows_count);
    buf_append_u32le(out, (uint32_t)plan->tokens);
    for (size_t i = 0; i < plan->rows_count; i++)
        write_row(out, &plan->rows[i], mask_words);
    for (size_t i = 0; i < plan->adapters_count; i++) {
        const struct plan_adapter *adapter = &plan->adapters[i];
        const size_t length = strlen(adapter->path) + 1;
        buf_append_u32le(out, adapter->number);
        buf_append(out, adapter->digest, sizeof(adapter->digest));
        buf_append_u32le(out, (uint32_t)length);
        buf_append(out, adapter->path, length);
    }
}

/* Room for a row's arrays behind those of the rows before it. */
static void place_row(struct pipe_plan *plan, size_t index, size_t tokens, struct plan_row *row)
{
    row->ids = plan->ids + tokens;
    row->new_blocks = plan->blocks + index * plan->limits.blocks_per_row;
}

/* The row's pointer follows when all rows are read: the array moves as it grows. */
static enum status read_adjusts(struct cursor *cursor, struct pipe_plan *out, struct plan_row *row, struct error *error)
{
    enum { ADJUST_BYTES = 16 };
    row->adjusts_count = cursor_u32le(cursor);
    if (cursor->bad || row->adjusts_count > cursor_left(cursor) / ADJUST_BYTES)
        return error_set(error, STATUS_INVALID, "%u adjustments of a plan are cut short", row->adjusts_count);
    const size_t count = out->adjusts_count + row->adjusts_count;
    ARRAY_RESERVE(out->adjusts, out->adjusts_capacity, count);
    for (; out->adjusts_count < count; out->adjusts_count++) {
        struct plan_adjust *adjust = &out->adjusts[out->adjusts_count];
        *adjust = (struct plan_adjust){.id = cursor_u32le(cursor)};
        adjust->bias = read_float(cursor);
        adjust->repetition = read_float(cursor);
        adjust->less = read_float(cursor);
    }
    return STATUS_OK;
}

static void place_adjusts(struct pipe_plan *plan, uint32_t rows)
{
    const struct plan_adjust *next = plan->adjusts;
    for (uint32_t i = 0; i < rows; i++) {
        plan->rows[i].adjusts = NULL;
        if (plan->rows[i].adjusts_count > 0) {
            plan->rows[i].adjusts = next;
            next += plan->rows[i].adjusts_count;
        }
    }
}

/* As with adjustments, the row's pointers follow later. */
static void read_entries(struct cursor *cursor, struct pipe_plan *out, struct plan_row *row)
{
    struct plan_blocks *lists[] = {&row->window, &row->load, &row->save};
    row->window_first = cursor_u32le(cursor);
    row->save_at = cursor_u32le(cursor);
    row->journal = cursor_u32le(cursor);
    for (size_t list = 0; list < COUNT_OF(lists); list++) {
        const struct bytes ids = cursor_take(cursor, 4 * (size_t)cursor_u32le(cursor));
        lists[list]->count = (uint32_t)(ids.length / 4);
        ARRAY_RESERVE(out->entries, out->entries_capacity, out->entries_count + lists[list]->count);
        for (size_t at = 0; at < ids.length; at += 4)
            out->entries[out->entries_count++] = load_u32le(ids.data + at);
    }
}

static void place_entries(struct pipe_plan *plan, uint32_t rows)
{
    size_t at = 0;
    for (struct plan_row *row = plan->rows; row < plan->rows + rows; row++) {
        struct plan_blocks *lists[] = {&row->window, &row->load, &row->save};
        for (size_t list = 0; list < COUNT_OF(lists); at += lists[list++]->count)
            lists[list]->ids = lists[list]->count > 0 ? plan->entries + at : NULL;
    }
}

static enum status read_row(struct cursor *cursor, struct pipe_plan *out, size_t index, size_t *tokens,
                            struct error *error)
{
    struct plan_row *row = &out->rows[index];
    *row = (struct plan_row){.slot = cursor_u32le(cursor)};
    const uint32_t word = cursor_u32le(cursor), flags = word & 0xff;
    row->scores = word >> SCORES_SHIFT;
    row->reset = (flags & FLAG_RESET) != 0;
    row->want_token = (flags & FLAG_WANT_TOKEN) != 0;
    row->want_hidden = (flags & FLAG_WANT_HIDDEN) != 0;
    row->pooling.keeps_norm = (flags & FLAG_KEEPS_NORM) != 0;
    row->position = cursor_u32le(cursor);
    row->count = cursor_u32le(cursor);
    row->new_blocks_count = cursor_u32le(cursor);
    row->sampling.temperature = read_float(cursor);
    row->sampling.top_k = cursor_u32le(cursor);
    row->sampling.top_p = read_float(cursor);
    row->sampling.min_p = read_float(cursor);
    row->sampling.choice = cursor_u32le(cursor);
    row->sampling.seed = cursor_u64le(cursor);
    if (cursor->bad || row->scores > 1 + PLAN_TOP_MAX ||
        ((flags & (FLAG_MASK | FLAG_ADJUSTS)) != 0 && out->limits.mask_words == 0))
        return error_set(error, STATUS_INVALID, "row %zu of a plan is cut short or has unknown flags", index);
    if (row->count > out->limits.tokens - *tokens || row->new_blocks_count > out->limits.blocks_per_row)
        return error_set(error, STATUS_LIMIT, "row %zu of a plan has %u tokens and %u blocks", index, row->count,
                         row->new_blocks_count);
    place_row(out, index, *tokens, row);
    for (uint32_t i = 0; i < row->count; i++)
        out->ids[*tokens + i] = cursor_u32le(cursor);
    for (uint32_t i = 0; i < row->new_blocks_count; i++)
        ((uint32_t *)row->new_blocks)[i] = cursor_u32le(cursor);
    if ((flags & FLAG_MASK) != 0) {
        uint32_t *mask = out->masks + index * out->limits.mask_words;
        for (uint32_t i = 0; i < out->limits.mask_words; i++)
            mask[i] = cursor_u32le(cursor);
        row->mask = mask;
    }
    if ((flags & FLAG_ADJUSTS) != 0) {
        enum status status = read_adjusts(cursor, out, row, error);
        if (status != STATUS_OK)
            return status;
    }
    row->scored = row->scores > 0 ? cursor_u32le(cursor) : UINT32_MAX;
    row->adapter = (flags & FLAG_ADAPTER) != 0 ? cursor_u32le(cursor) : 0;
    if ((flags & FLAG_ADAPTER) != 0 && (row->adapter == 0 || row->adapter > PLAN_ADAPTERS_MAX))
        return error_set(error, STATUS_INVALID, "row %zu of a plan has adapter %u", index, row->adapter);
    if ((flags & FLAG_ENTRIES) != 0)
        read_entries(cursor, out, row);
    *tokens += row->count;
    return cursor->bad ? error_set(error, STATUS_INVALID, "row %zu of a plan is cut short", index) : STATUS_OK;
}

void pipe_result_write(struct buf *out, const struct plan_result *result, size_t rows)
{
    for (size_t i = 0; i < rows; i++)
        buf_append_u32le(out, result->ids[i]);
    for (size_t i = 0; i < rows && result->vectors != NULL; i++) {
        for (size_t j = 0; j < result->vector_length && result->ids[i] != UINT32_MAX; j++)
            append_float(out, result->vectors[i * result->vector_length + j]);
    }
    for (size_t i = 0; i < rows && result->scores != NULL; i++) {
        const struct plan_scores *scores = &result->scores[i];
        if (scores->count == 0)
            continue;
        buf_append_u32le(out, (uint32_t)i);
        buf_append_u32le(out, scores->count);
        for (uint32_t j = 0; j < scores->count; j++) {
            buf_append_u32le(out, scores->ids[j]);
            append_float(out, scores->logprobs[j]);
        }
    }
}

bool pipe_result_read(struct bytes bytes, struct plan_result *out, size_t rows)
{
    struct cursor cursor = cursor_of(bytes);
    for (size_t i = 0; i < rows; i++) {
        out->ids[i] = cursor_u32le(&cursor);
        if (out->scores != NULL)
            out->scores[i].count = 0;
    }
    for (size_t i = 0; i < rows && out->vectors != NULL && !cursor.bad; i++) {
        for (size_t j = 0; j < out->vector_length && out->ids[i] != UINT32_MAX; j++)
            out->vectors[i * out->vector_length + j] = read_float(&cursor);
    }
    while (!cursor.bad && cursor_left(&cursor) > 0) {
        const uint32_t row = cursor_u32le(&cursor), count = cursor_u32le(&cursor);
        if (cursor.bad || out->scores == NULL || row >= rows || count > 1 + PLAN_TOP_MAX)
            return false;
        out->scores[row].count = count;
        for (uint32_t i = 0; i < count; i++) {
            out->scores[row].ids[i] = cursor_u32le(&cursor);
            out->scores[row].logprobs[i] = read_float(&cursor);
        }
    }
    return !cursor.bad;
}

void pipe_seal_write(struct buf *out, const struct pipe_seal *seal)
{
    buf_append_u32le(out, seal->block);
    buf_append(out, seal->hash, sizeof(seal->hash));
    buf_append(out, seal->parent, sizeof(seal->parent));
}

bool pipe_seal_read(struct cursor *cursor, uint32_t blocks, struct pipe_seal *out)
{
    out->block = cursor_u32le(cursor);
    const struct bytes hash = cursor_take(cursor, sizeof(out->hash)), parent = cursor_take(cursor, sizeof(out->parent));
    if (cursor->bad || out->block >= blocks)
        return false;
    memcpy(out->hash, hash.data, sizeof(out->hash));
    memcpy(out->parent, parent.data, sizeof(out->parent));
    return true;
}

/* All that is left of a plan's bytes. */
static bool read_adapters(struct cursor *rest, struct pipe_plan *out, size_t *count)
{
    buf_clear(&out->paths);
    if (cursor_left(rest) == 0)
        return true;
    buf_append_bytes(&out->paths, cursor_take(rest, cursor_left(rest)));
    struct cursor cursor = cursor_of(buf_bytes(&out->paths));
    while (cursor_left(&cursor) > 0 && *count < PLAN_ADAPTERS_MAX) {
        struct plan_adapter *adapter = &out->adapters[(*count)++];
        adapter->number = cursor_u32le(&cursor);
        const struct bytes digest = cursor_take(&cursor, sizeof(adapter->digest));
        const struct bytes path = cursor_take(&cursor, cursor_u32le(&cursor));
        if (cursor.bad || adapter->number == 0 || adapter->number > PLAN_ADAPTERS_MAX || path.length == 0 ||
            memchr(path.data, 0, path.length) != path.data + path.length - 1)
            return false;
        memcpy(adapter->digest, digest.data, digest.length);
        adapter->path = (const char *)path.data;
    }
    return !out->paths.overflow && cursor_left(&cursor) == 0;
}

enum status pipe_plan_read(struct bytes bytes, struct pipe_plan *out, struct error *error)
{
    struct cursor cursor = cursor_of(bytes);
    out->plan = (struct plan){.epoch = cursor_u64le(&cursor)};
    out->plan.step = cursor_u64le(&cursor);
    out->plan.expected_us = cursor_u64le(&cursor);
    const uint32_t rows = cursor_u32le(&cursor), tokens = cursor_u32le(&cursor);
    if (cursor.bad)
        return error_set(error, STATUS_INVALID, "a plan is cut short");
    if (rows > out->limits.rows || tokens > out->limits.tokens)
        return error_set(error, STATUS_LIMIT, "a plan has %u rows and %u tokens", rows, tokens);
    size_t seen = 0;
    out->adjusts_count = out->entries_count = 0;
    for (uint32_t i = 0; i < rows; i++) {
        enum status status = read_row(&cursor, out, i, &seen, error);
        if (status != STATUS_OK)
            return status;
    }
    size_t adapters = 0;
    if (seen != tokens || !read_adapters(&cursor, out, &adapters))
        return error_set(error, STATUS_INVALID, "a plan's rows don't add up to what it says");
    place_adjusts(out, rows);
    place_entries(out, rows);
    out->plan.rows = out->rows;
    out->plan.rows_count = rows;
    out->plan.tokens = tokens;
    out->plan.adapters = out->adapters;
    out->plan.adapters_count = adapters;
    return STATUS_OK;
}
