/* decoder_device: a decoder's half of a device (device.h): which KV blocks go where, and the steps' ends.
 *
 * The device has the blocks that its own layers wrote. Others (fetched, from the tier, an earlier engine's) are loaded
 * when a stream first reads them; kvpool_arrivals tells which those are. A block that becomes full can be read on the
 * device at once, and is saved beside the next steps (saver.h). */
#include "worker/engine/compute/decoder/decoder_parts.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/compute/decoder/saver.h"

enum { LOADED_AT_ONCE = 16, UNSAVED_STEPS_MAX = 2, HASHERS_MAX = 4 };

/* Which of the places in the pool are this rank's. */
static void set_places(const struct decoder *decoder, struct device_config *out)
{
    const struct weights_slices *own = &decoder->weights.slices;
    out->places = (struct group_slice){decoder->config.pool_shared ? own->kv_heads.first : 0, own->kv_heads.count};
    out->saved = out->places;
    if (decoder->config.pool_shared && out->rank > 0) {
        const struct group_slice before = out->slices[out->rank - 1].kv_heads;
        if (before.first + before.count > own->kv_heads.first)
            out->saved = (struct group_slice){out->places.first + 1, out->places.count - 1};
    }
}

static enum status set_slices(const struct decoder *decoder, const struct model_desc *desc, struct device_config *out,
                              struct error *error)
{
    struct group other = *decoder->group;
    enum status status = STATUS_OK;
    if (other.ranks > DEVICE_RANKS_MAX)
        return error_set(error, STATUS_LIMIT, "A stage can have at most %u ranks on GPUs.", DEVICE_RANKS_MAX);
    for (other.rank = 0; other.rank < other.ranks && status == STATUS_OK; other.rank++)
        status = weights_slices(desc, &other, &out->slices[other.rank], error);
    return status;
}

/* The angles of every position: a step's tokens copy theirs. */
static void fill_angles(void *context, unsigned thread)
{
    struct decoder *decoder = context;
    struct decoder_device *own = decoder->device;
    const size_t half = decoder->shape.rope_dim / 2;
    const struct pool_range share = pool_share(own->positions, thread, pool_threads(decoder->pool));
    for (size_t rope = 0; rope < decoder->ropes; rope++) {
        const double magnitude = rope_magnitude(&decoder->shape.rope[rope]);
        for (size_t position = share.first; position < share.last; position++) {
            const size_t at = (rope * own->positions + position) * half;
            rope_angles(decoder->frequencies + rope * half, half, magnitude, (uint32_t)position, own->cosines + at,
                        own->sines + at);
        }
    }
}

/* Of one step. */
static size_t saves_max(const struct decoder_config *config)
{
    return config->tokens_max / DECODER_BLOCK_TOKENS + config->slots;
}

static void take_lists(struct decoder *decoder)
{
    struct decoder_device *own = decoder->device;
    const struct decoder_config *config = &decoder->config;
    const size_t half = decoder->shape.rope_dim / 2;
    own->positions = (size_t)config->blocks_per_slot_max * DECODER_BLOCK_TOKENS;
    const size_t angles = decoder->ropes * half * own->positions;
    own->cosines = mem_new_array(float, angles);
    own->sines = mem_new_array(float, angles);
    own->arrivals = mem_new_array(uint64_t, config->blocks);
    own->loads = mem_new_array(uint32_t, config->blocks);
    own->saves = mem_new_array(uint32_t, saves_max(config));
    own->entries = mem_new_array(struct device_entries, config->slots);
    own->rows = mem_new_array(struct device_row, config->slots);
    own->wanted = mem_new_array(uint32_t, config->slots);
    own->draws = mem_new_array(struct device_draw, config->slots);
    /* Whatever is in the pool, the device has it not. The pool itself may not be looked at yet: see kvpool.h, `joined`.
     */
    for (uint32_t block = 0; block < config->blocks; block++)
        own->arrivals[block] = UINT64_MAX;
    pool_run(decoder->pool, fill_angles, decoder);
}

/* Quantised weights count as slow as floats: their blocks' scales go through the float lanes. */
static enum status set_times(struct decoder *decoder, struct error *error)
{
    const struct decoder_device *own = decoder->device;
    struct device_facts facts;
    const enum status status = own->ops->facts(own->index, &facts, error);
    if (status != STATUS_OK)
        return status;
    decoder->info.byte_s = 1 / facts.bytes_per_s;
    for (size_t layer = 0; layer < decoder->weights.slices.layers.count; layer++) {
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            const struct backend_matrix *matrix = &decoder->weights.layer[layer].matrix[role];
            const bool is_fast = own->products.rung != DEVICE_RUNG_EXACT && device_type_is_half(matrix->type);
            decoder->info.token_s +=
                2 * (double)(matrix->rows * matrix->columns) / (is_fast ? facts.half_ops_per_s : facts.float_ops_per_s);
        }
    }
    return STATUS_OK;
}

static enum status await_ranks(struct decoder *decoder, struct error *error)
{
    struct group *group = decoder->group;
    const enum status status = group->ranks > 1 ? group->ops->gather(group) : STATUS_OK;
    return status == STATUS_OK ? STATUS_OK : error_set(error, status, "The group is lost.");
}

/* Only when rank 0 has opened the pool: it may empty the file, and a device would go on writing to the pages that it pinned
 * before. Nothing falls back after this, so the ranks then take turns to tell their warnings. */
static enum status pin_pool(struct decoder *decoder, struct error *error)
{
    struct decoder_device *own = decoder->device;
    const char *warning = own->products.warning.text;
    enum status status = STATUS_OK;
    own->ops->pin(own->device);
    if (warning[0] != '\0' && decoder->config.device_probed == NULL)
        LOG_W("engine", "device_fallback", "device=%u detail=%s", own->index, log_quoted(warning));
    for (unsigned rank = 0; rank < decoder->group->ranks && status == STATUS_OK; rank++) {
        if (rank == decoder->group->rank)
            device_warn(&own->meeting->warning, "%s", warning);
        status = await_ranks(decoder, error);
    }
    decoder->info.warning = own->meeting->warning;
    return status;
}

enum status decoder_device_open(struct decoder *decoder, const struct model_desc *desc, struct error *error)
{
    struct decoder_device *own = decoder->device;
    const struct model_desc *shape = &decoder->shape;
    struct device_config config = {.index = own->index,
                                   .rank = decoder->group->rank,
                                   .ranks = decoder->group->ranks,
                                   .layers = decoder->weights.slices.layers.count,
                                   .hidden = shape->hidden,
                                   .ffn = shape->ffn,
                                   .q_heads = shape->q_heads,
                                   .kv_heads = shape->kv_heads,
                                   .head_dim = shape->head_dim,
                                   .rope_dim = shape->rope_dim,
                                   .vocab = shape->vocab_size,
                                   .ropes = decoder->ropes,
                                   .act = shape->act,
                                   .post_norms = desc->layer[0].tensor[ROLE_ATTN_POST_NORM].data != NULL,
                                   .epsilon = shape->rms_epsilon,
                                   .query_scale = decoder->query_scale,
                                   .embedding_scale = shape->embedding_scale,
                                   .logit_cap = shape->logit_cap,
                                   .weights = &decoder->weights,
                                   .pool = &decoder->kv,
                                   .products = &own->products,
                                   .warning = &own->products.warning,
                                   .tokens_max = decoder->config.tokens_max,
                                   .slots = decoder->config.slots,
                                   .blocks_per_slot_max = decoder->config.blocks_per_slot_max};
    uint8_t *weights;
    enum status status = set_slices(decoder, desc, &config, error);
    if (status != STATUS_OK)
        return status;
    set_places(decoder, &config);
    status = own->ops->open(&config, &own->device, &weights, error);
    if (status != STATUS_OK)
        return status;
    weights_move(&decoder->weights, weights);
    take_lists(decoder);
    const struct saver_config saver = {.ops = own->ops,
                                       .device = own->device,
                                       .pool = &decoder->kv,
                                       .heads = config.saved,
                                       .blocks_max = UNSAVED_STEPS_MAX * saves_max(&decoder->config),
                                       .threads = MIN_OF(decoder->threads, (unsigned)HASHERS_MAX)};
    status = saver_open(&saver, &own->saver, error);
    if (status == STATUS_OK && config.ranks == 1)
        status = pin_pool(decoder, error);
    return status == STATUS_OK ? set_times(decoder, error) : status;
}

enum status decoder_meet(struct decoder *decoder, struct error *error)
{
    struct decoder_device *own = decoder->device;
    if (own == NULL || decoder->group->ranks == 1)
        return STATUS_OK;
    enum status status = decoder->group->rank == 0 ? own->ops->name(own->device, own->meeting->id, error) : STATUS_OK;
    if (status == STATUS_OK)
        status = await_ranks(decoder, error);
    if (status == STATUS_OK)
        status = own->ops->join(own->device, own->meeting->id, error);
    return status == STATUS_OK ? pin_pool(decoder, error) : status;
}

void decoder_device_close(struct decoder_device *own)
{
    if (own == NULL)
        return;
    saver_close(own->saver);
    if (own->device != NULL)
        own->ops->close(own->device);
    mem_free(own->cosines);
    mem_free(own->sines);
    mem_free(own->arrivals);
    mem_free(own->loads);
    mem_free(own->saves);
    mem_free(own->entries);
    mem_free(own->rows);
    mem_free(own->wanted);
    mem_free(own->draws);
    mem_free(own);
}

/* ── a step ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* What the row reads, writes and fills. */
static void list_blocks(struct decoder *decoder, const struct plan_row *row, struct device_step *step)
{
    struct decoder_device *own = decoder->device;
    const uint32_t *table = decoder->tables + (size_t)row->slot * decoder->config.blocks_per_slot_max;
    const uint32_t count = decoder->table_count[row->slot], end = row->position + row->count;
    const uint32_t first_written = row->position / DECODER_BLOCK_TOKENS;
    for (uint32_t i = count - row->new_blocks_count; i < first_written; i++) {
        const uint64_t arrivals = kvpool_arrivals(&decoder->kv, table[i]);
        if (own->arrivals[table[i]] != arrivals)
            own->loads[own->loads_count++] = table[i];
        own->arrivals[table[i]] = arrivals;
    }
    for (uint32_t i = first_written; i * DECODER_BLOCK_TOKENS < end; i++) {
        own->arrivals[table[i]] = kvpool_arrivals(&decoder->kv, table[i]);
        if ((i + 1) * DECODER_BLOCK_TOKENS <= end)
            own->saves[own->saves_count++] = table[i];
    }
    if (row->new_blocks_count > 0)
        own->entries[step->entries_count++] =
            (struct device_entries){row->slot, count - row->new_blocks_count, row->new_blocks_count, row->new_blocks};
}

static void list_step(struct decoder *decoder, struct device_step *step)
{
    struct decoder_device *own = decoder->device;
    const struct plan *plan = decoder->plan;
    const size_t half = decoder->shape.rope_dim / 2;
    uint32_t token = 0;
    own->loads_count = own->saves_count = 0;
    for (size_t i = 0; i < plan->rows_count; i++) {
        const struct plan_row *row = &plan->rows[i];
        list_blocks(decoder, row, step);
        own->rows[i] = (struct device_row){row->slot, token, row->count};
        token += row->count;
        if (!row->want_token)
            continue;
        const bool is_scored = decoder->result->logits != NULL && decoder->result->logits[i] != NULL;
        own->draws[step->wanted_count] =
            (struct device_draw){.row = row,
                                 .random = sampler_random(&row->sampling, row->position + row->count, 0),
                                 .wants_logits = is_scored || row->scores > 0};
        own->wanted[step->wanted_count++] = token - 1;
    }
    for (size_t rope = 0; rope < decoder->ropes; rope++) {
        float *cosines = decoder->cosines + rope * decoder->config.tokens_max * half;
        float *sines = decoder->sines + rope * decoder->config.tokens_max * half;
        for (size_t i = 0; i < decoder->tokens; i++) {
            const size_t from = (rope * own->positions + decoder->token_position[i]) * half;
            memcpy(cosines + i * half, own->cosines + from, half * sizeof(float));
            memcpy(sines + i * half, own->sines + from, half * sizeof(float));
        }
        step->cosines[rope] = cosines;
        step->sines[rope] = sines;
    }
}

static void at_layer(void *context, size_t layer)
{
    decoder_note(context, layer, GROUP_DEVICE);
}

/* A whole pool takes seconds, which must not look like a hang: neither on this rank, nor on a quicker one that would wait for it
 * in the first layer. All ranks load the same blocks. */
static enum status load_blocks(struct decoder *decoder, struct error *error)
{
    struct decoder_device *own = decoder->device;
    enum status status = STATUS_OK;
    for (size_t done = 0; done < own->loads_count && status == STATUS_OK; done += LOADED_AT_ONCE) {
        status = own->ops->load(own->device, own->loads + done, MIN_OF(own->loads_count - done, (size_t)LOADED_AT_ONCE),
                                error);
        if (status == STATUS_OK)
            status = await_ranks(decoder, error);
        decoder_note(decoder, 0, GROUP_ENTER);
    }
    return status;
}

/* One by one, because each block for which the saver has found room is progress. */
static enum status save_blocks(struct decoder *decoder, struct error *error)
{
    struct decoder_device *own = decoder->device;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < own->saves_count && status == STATUS_OK; i++) {
        status = saver_add(own->saver, own->saves[i], error);
        decoder_note(decoder, decoder->weights.slices.layers.count - 1, GROUP_DEVICE);
    }
    return status;
}

/* What the stage before has sent, for all ranks. */
static enum status receive(struct decoder *decoder)
{
    struct group *group = decoder->group;
    enum status status = STATUS_OK;
    if (group->rank == 0) {
        decoder_note(decoder, 0, GROUP_RECEIVE);
        status = group->ops->receive(group, decoder->x, decoder->tokens * decoder->shape.hidden);
    }
    return status == STATUS_OK && group->ranks > 1 ? group->ops->gather(group) : status;
}

/* Behind the layers: tokens, or the next stage. Who seals the blocks that the step filled must find all ranks' parts announced.
 */
static enum status finish(struct decoder *decoder, bool has_saved)
{
    struct group *group = decoder->group;
    const size_t layers = decoder->weights.slices.layers.count;
    enum status status = has_saved && group->ranks > 1 ? group->ops->gather(group) : STATUS_OK;
    if (status != STATUS_OK)
        return status;
    if (!group_is_last_stage(group)) {
        decoder_note(decoder, layers, GROUP_SEND);
        return group->rank == 0 ? group->ops->send(group, decoder->x, decoder->tokens * decoder->shape.hidden) : status;
    }
    decoder_note(decoder, layers, GROUP_SAMPLE);
    if (group->rank == 0 && decoder->wanted_count > 0)
        pool_run(decoder->pool, decoder_sample, decoder);
    return status;
}

enum status decoder_device_run(struct decoder *decoder, struct error *error)
{
    struct decoder_device *own = decoder->device;
    const bool last = group_is_last_stage(decoder->group);
    struct device_step step = {.entries = own->entries,
                               .rows = own->rows,
                               .rows_count = decoder->plan->rows_count,
                               .tokens = decoder->tokens,
                               .ids = decoder->token_id,
                               .positions = decoder->token_position,
                               .x_in = decoder->group->stage > 0 ? decoder->x : NULL,
                               .x_out = !last && decoder->group->rank == 0 ? decoder->x : NULL,
                               .wanted = own->wanted,
                               .draws = own->draws,
                               .at = at_layer,
                               .context = decoder};
    decoder_note(decoder, 0, GROUP_ENTER);
    list_step(decoder, &step);
    enum status status = load_blocks(decoder, error);
    if (status != STATUS_OK)
        return status;
    if (!last)
        step.wanted_count = 0;
    status = decoder->group->stage > 0 ? receive(decoder) : STATUS_OK;
    if (status == STATUS_OK) {
        status = own->ops->run(own->device, &decoder->weights, &step, error);
        if (status == STATUS_OK)
            status = save_blocks(decoder, error);
        if (status != STATUS_OK)
            return status;
        status = finish(decoder, own->saves_count > 0);
    }
    decoder_note(decoder, decoder->weights.slices.layers.count, GROUP_IDLE);
    return status == STATUS_OK ? STATUS_OK : error_set(error, status, "The group is lost.");
}
