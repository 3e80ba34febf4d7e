/* decoder_plan: checks a plan against the decoder's maxima, then takes it: extends the slots' block tables, and lists the
 * step's tokens. A plan that is refused (INVALID, CONFLICT) has changed nothing. */
#include "worker/engine/compute/decoder/decoder_parts.h"

#include "base/check.h"

static enum status check_blocks(const struct decoder *decoder, struct plan_blocks blocks, struct error *error)
{
    for (uint32_t i = 0; i < blocks.count; i++) {
        if (blocks.ids[i] >= decoder->config.blocks)
            return error_set(error, STATUS_INVALID, "A plan names block %u of %u.", blocks.ids[i],
                             decoder->config.blocks);
    }
    return STATUS_OK;
}

/* The row's windows and states are whole entries of this model. */
static bool has_whole_entries(const struct decoder *decoder, const struct plan_row *row)
{
    const struct kvlayout_kinds *kinds = &decoder->layout.kinds;
    const uint64_t entries = kinds->window_blocks > 0 ? row->window.count / kinds->window_blocks : 0;
    const bool saves = row->save_at > row->position && row->save_at - row->position <= row->count;
    return entries * kinds->window_blocks == row->window.count &&
           row->window_first + entries <= decoder->config.blocks_per_slot_max &&
           (row->load.count == 0 || row->load.count == kinds->state_blocks) &&
           (row->save_at == 0 ? row->save.count == 0 : saves && row->save.count == kinds->state_blocks);
}

/* *blocks: in the slot's table before the row, then with it. */
static enum status check_row(const struct decoder *decoder, const struct plan_row *row, uint64_t *blocks,
                             struct error *error)
{
    const struct decoder_config *config = &decoder->config;
    if (row->slot >= config->slots || row->count == 0)
        return error_set(error, STATUS_INVALID, "A plan's row has slot %u and %u tokens.", row->slot, row->count);
    *blocks = (row->reset ? 0 : *blocks) + row->new_blocks_count;
    const uint64_t end = (uint64_t)row->position + row->count;
    if (*blocks > config->blocks_per_slot_max || end > *blocks * DECODER_BLOCK_TOKENS)
        return error_set(error, STATUS_INVALID, "A plan's row ends at %llu with %llu blocks in its table.",
                         (unsigned long long)end, (unsigned long long)*blocks);
    if (!has_whole_entries(decoder, row))
        return error_set(error, STATUS_INVALID, "A plan's row has windows or states that don't fit the model.");
    const struct plan_blocks named[] = {{row->new_blocks, row->new_blocks_count}, row->window, row->load, row->save};
    for (size_t i = 0; i < COUNT_OF(named); i++) {
        const enum status status = check_blocks(decoder, named[i], error);
        if (status != STATUS_OK)
            return status;
    }
    for (uint32_t i = 0; i < row->count; i++) {
        if (row->ids[i] >= decoder->shape.vocab_size)
            return error_set(error, STATUS_INVALID, "A plan has token id %u of %zu.", row->ids[i],
                             decoder->shape.vocab_size);
    }
    return STATUS_OK;
}

enum status decoder_plan_check(const struct decoder *decoder, const struct plan *plan, struct error *error)
{
    if (decoder->started && plan->epoch == decoder->epoch && plan->step != decoder->step + 1)
        return error_set(error, STATUS_CONFLICT, "Plan %llu follows plan %llu: there is a gap.",
                         (unsigned long long)plan->step, (unsigned long long)decoder->step);
    size_t tokens = 0;
    uint64_t blocks = 0;
    for (size_t i = 0; i < plan->rows_count; i++) {
        const uint32_t slot = plan->rows[i].slot;
        if (slot < decoder->config.slots && (i == 0 || slot != plan->rows[i - 1].slot)) /* else the row goes on */
            blocks = decoder->table_count[slot];
        enum status status = check_row(decoder, &plan->rows[i], &blocks, error);
        if (status != STATUS_OK)
            return status;
        tokens += plan->rows[i].count;
    }
    if (tokens > decoder->config.tokens_max || plan->rows_count > decoder->config.slots)
        return error_set(error, STATUS_INVALID, "A plan has %zu rows and %zu tokens; at most %u and %u are possible.",
                         plan->rows_count, tokens, decoder->config.slots, decoder->config.tokens_max);
    return STATUS_OK;
}

/* The row's token `i`, which is the step's next, joins the last tile or begins one. Drafts are rows of their own. */
static void add_to_tile(struct decoder *decoder, const struct plan *plan, uint32_t row, uint32_t i)
{
    const size_t per_kv = decoder->shape.q_heads / decoder->shape.kv_heads;
    const struct plan_row *own = &plan->rows[row];
    const bool goes_on =
        i > 0 || (row > 0 && own[-1].slot == own->slot && own[-1].position + own[-1].count == own->position);
    if (!goes_on || (decoder->tiles[decoder->tiles_count - 1].count + 1) * per_kv > BACKEND_QUERIES_MAX)
        decoder->tiles[decoder->tiles_count++] = (struct decoder_tile){.row = row, .token = (uint32_t)decoder->tokens};
    struct decoder_tile *tile = &decoder->tiles[decoder->tiles_count - 1];
    tile->count++;
    tile->is_wanted = tile->is_wanted || (own->want_token && i + 1 == own->count);
}

/* The step writes to these blocks. */
static void unseal(struct decoder *decoder, const uint32_t *blocks, size_t count)
{
    for (size_t i = 0; i < count; i++)
        kvpool_unseal(&decoder->kv, blocks[i]);
}

static void take_blocks(struct decoder *decoder, const struct plan_row *row)
{
    const size_t per_entry = decoder->layout.kinds.window_blocks, first = row->position / DECODER_BLOCK_TOKENS;
    const size_t written = (row->position + row->count - 1) / DECODER_BLOCK_TOKENS + 1 - first;
    uint32_t *table = decoder->tables + (size_t)row->slot * decoder->config.blocks_per_slot_max;
    uint32_t *count = &decoder->table_count[row->slot];
    if (row->reset)
        *count = 0;
    for (uint32_t i = 0; i < row->new_blocks_count; i++)
        table[(*count)++] = row->new_blocks[i];
    unseal(decoder, table + first, written);
    for (size_t block = 0; block < per_entry; block++) {
        uint32_t *window = decoder_window_table(decoder, row->slot, block);
        for (size_t i = 0; i < row->window.count / per_entry; i++)
            window[row->window_first + i] = row->window.ids[i * per_entry + block];
        unseal(decoder, window + first, written);
    }
    unseal(decoder, row->save.ids, row->save.count);
}

/* Extends the slots' tables and lists tokens, tiles and wanted rows. */
void decoder_plan_take(struct decoder *decoder, const struct plan *plan)
{
    decoder->started = true;
    decoder->epoch = plan->epoch;
    decoder->step = plan->step;
    decoder->expected_us = plan->expected_us;
    decoder->tokens = decoder->tiles_count = decoder->wanted_count = 0;
    for (uint32_t r = 0; r < plan->rows_count; r++) {
        const struct plan_row *row = &plan->rows[r];
        take_blocks(decoder, row);
        for (uint32_t i = 0; i < row->count; i++, decoder->tokens++) {
            decoder->token_id[decoder->tokens] = row->ids[i];
            decoder->token_position[decoder->tokens] = row->position + i;
            decoder->token_row[decoder->tokens] = r;
            add_to_tile(decoder, plan, r, i);
        }
        if (row->want_token)
            decoder->wanted[decoder->wanted_count++] = r;
    }
}
