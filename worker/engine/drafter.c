/* drafter: see drafter.h. Slot s owns the blocks from s · blocks_per_slot on, so nothing is allocated while it runs. */
#include "worker/engine/drafter.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/engine_state.h"

enum { CHUNK_TOKENS = 128 /* in one call of propose */, NOBODY = -1 };

struct slot {
    int64_t stream; /* or NOBODY */
    uint8_t key[32];
    uint32_t *ids; /* [tokens]: whose keys and values it has */
    uint32_t count;
    uint64_t used; /* the decoder's last step for it */
};

struct drafter_stream {
    struct plan_sampling sampling;
    uint8_t key[32];
};

struct drafter {
    struct decoder *decoder;
    struct slot slots[DRAFTER_SLOTS];
    uint32_t slots_count, blocks_per_slot, tokens;
    uint32_t *blocks; /* [slots_count][blocks_per_slot]: 0, 1, 2 … */
    uint32_t vocab_size;
    struct drafter_stream *streams;
    struct cost cost;
    uint64_t step;
    uint64_t (*clock_us)(void);
    bool has_failed; /* its device; the engine goes on without it */
};

enum status drafter_read(const char *path, struct model_desc **out, struct error *error)
{
    struct error why = {0};
    const enum status status = model_open(path, &(struct model_options){0}, out, &why);
    return status == STATUS_OK ? status : error_set(error, status, "the draft model: %s", why.text);
}

/* Vocabularies of one family may be padded differently, and name their special tokens differently. */
enum status drafter_check(const struct engine_config *config, struct error *error)
{
    const struct model_desc *model = config->desc, *draft = config->draft;
    if (model->pooling != MODEL_POOLING_NONE || draft->pooling != MODEL_POOLING_NONE)
        return error_set(error, STATUS_INVALID, "--draft needs two models that generate text, and %s does not",
                         model->pooling != MODEL_POOLING_NONE ? "the model" : "the draft model");
    if (draft->recurrent.key_heads > 0)
        return error_set(error, STATUS_INVALID,
                         "a model with recurrent layers can't be a draft model; leave out --draft, and the model's own "
                         "prediction head drafts if its files have one");
    if (model->vocab == NULL || draft->vocab == NULL)
        return STATUS_OK;
    for (uint32_t id = 0; id < MIN_OF(model->vocab->count, draft->vocab->count); id++) {
        const struct vocab_token *ours = vocab_token(model->vocab, id), *its = vocab_token(draft->vocab, id);
        if (ours->kind == VOCAB_NORMAL && its->kind == VOCAB_NORMAL && !bytes_equal(ours->bytes, its->bytes))
            return error_set(
                error, STATUS_INVALID,
                "the draft model has another tokenizer than the model (token %u differs); choose a smaller "
                "model of the same family for --draft",
                id);
    }
    return STATUS_OK;
}

static struct decoder_config decoder_of(const struct engine_config *config)
{
    const uint64_t context = config->context_tokens > 0 ? config->context_tokens : config->desc->context_tokens;
    const uint64_t tokens = MIN_OF(MIN_OF(context, config->draft->context_tokens), (uint64_t)DRAFTER_TOKENS);
    const uint32_t blocks = (uint32_t)((tokens + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS);
    const uint32_t slots = config->streams_max > 0 ? MIN_OF(config->streams_max, DRAFTER_SLOTS) : DRAFTER_SLOTS;
    return (struct decoder_config){.desc = config->draft,
                                   .cpu_path = config->cpu_path,
                                   .device = config->device,
                                   .threads = config->threads,
                                   .kv_type = config->kv_type,
                                   .blocks = slots * blocks,
                                   .slots = slots,
                                   .tokens_max = CHUNK_TOKENS,
                                   .blocks_per_slot_max = blocks};
}

uint64_t drafter_bytes(const struct engine_config *config)
{
    const struct decoder_config decoder = decoder_of(config);
    uint64_t fixed, block;
    decoder_estimate(&decoder, &fixed, &block);
    return fixed + decoder.blocks * block;
}

enum status drafter_open(const struct engine_config *config, struct drafter **out, struct error *error)
{
    const struct decoder_config decoder = decoder_of(config);
    struct decoder *opened;
    struct error why = {0};
    const enum status status = decoder_open(&decoder, &opened, &why);
    if (status != STATUS_OK)
        return error_set(error, status, "the draft model: %s", why.text);
    struct drafter *drafter = *out = mem_new(struct drafter);
    *drafter = (struct drafter){.decoder = opened,
                                .slots_count = decoder.slots,
                                .blocks_per_slot = decoder.blocks_per_slot_max,
                                .tokens = decoder.blocks_per_slot_max * DECODER_BLOCK_TOKENS,
                                .blocks = mem_new_array(uint32_t, decoder.blocks),
                                .vocab_size = (uint32_t)config->draft->vocab_size};
    for (uint32_t i = 0; i < decoder.blocks; i++)
        drafter->blocks[i] = i;
    for (uint32_t i = 0; i < drafter->slots_count; i++)
        drafter->slots[i] = (struct slot){.stream = NOBODY, .ids = mem_new_array(uint32_t, drafter->tokens)};
    struct decoder_info info;
    decoder_info(opened, &info);
    cost_init(&drafter->cost, engine_cost_prior(&info));
    return STATUS_OK;
}

void drafter_close(struct drafter *drafter)
{
    if (drafter == NULL)
        return;
    decoder_close(drafter->decoder);
    for (uint32_t i = 0; i < drafter->slots_count; i++)
        mem_free(drafter->slots[i].ids);
    mem_free(drafter->blocks);
    mem_free(drafter->streams);
    mem_free(drafter);
}

void drafter_begin(struct drafter *drafter, uint32_t stream, const struct engine_request *request)
{
    drafter->streams[stream].sampling = request->sampling;
    memcpy(drafter->streams[stream].key, request->stream.cache_key, sizeof(request->stream.cache_key));
}

void drafter_end(struct drafter *drafter, uint32_t stream)
{
    for (uint32_t i = 0; i < drafter->slots_count; i++) {
        if (drafter->slots[i].stream == stream)
            drafter->slots[i].stream = NOBODY;
    }
}

void drafter_set_clock(struct drafter *drafter, uint64_t (*clock_us)(void))
{
    drafter->clock_us = clock_us;
}

/* How many of the ids the slot has for this stream's tenant. The last one is always computed, for its logits. */
static uint32_t held_by(const struct drafter *drafter, const struct slot *slot, uint32_t stream, const uint32_t *ids,
                        uint32_t count)
{
    if (memcmp(slot->key, drafter->streams[stream].key, sizeof(slot->key)) != 0)
        return 0;
    uint32_t held = 0;
    while (held < slot->count && held + 1 < count && slot->ids[held] == ids[held])
        held++;
    return held;
}

/* The stream's own slot; else the free one that holds most of its ids, or was used longest ago. NULL: it can have none. */
static struct slot *slot_for(struct drafter *drafter, uint32_t stream, const uint32_t *ids, uint32_t count,
                             uint32_t *held)
{
    struct slot *best = NULL;
    if (count > drafter->tokens || drafter->has_failed)
        return NULL;
    for (struct slot *slot = drafter->slots; slot < drafter->slots + drafter->slots_count; slot++) {
        if (slot->stream != stream && slot->stream != NOBODY)
            continue;
        const uint32_t its = held_by(drafter, slot, stream, ids, count);
        if (slot->stream == stream || best == NULL || its > *held || (its == *held && slot->used < best->used)) {
            best = slot;
            *held = its;
        }
        if (slot->stream == stream)
            break;
    }
    return best;
}

static double seconds(void *context, uint32_t stream, const uint32_t *ids, uint32_t count, double *token_s)
{
    struct drafter *drafter = context;
    uint32_t held = 0;
    *token_s = cost_predict(&drafter->cost, 1, count);
    return slot_for(drafter, stream, ids, count, &held) != NULL
               ? cost_predict(&drafter->cost, count - held, cost_kv_tokens(held, count - held))
               : INFINITY;
}

/* One timed step. */
static bool run(struct drafter *drafter, const struct plan_row *row, uint32_t *id, struct plan_scores *scores)
{
    const struct plan plan = {.step = ++drafter->step, .rows = row, .rows_count = 1, .tokens = row->count};
    struct plan_result result = {.ids = id, .scores = scores};
    struct error error;
    const uint64_t begin_us = drafter->clock_us != NULL ? drafter->clock_us() : 0;
    drafter->has_failed = decoder_run(drafter->decoder, &plan, &result, &error) != STATUS_OK;
    if (drafter->clock_us != NULL)
        cost_observe(&drafter->cost, row->count, cost_kv_tokens(row->position, row->count),
                     (double)(drafter->clock_us() - begin_us) / 1e6);
    return !drafter->has_failed;
}

static bool propose(void *context, uint32_t stream, const uint32_t *ids, uint32_t count, uint32_t *id,
                    float *probability)
{
    struct drafter *drafter = context;
    uint32_t held = 0, chunk[CHUNK_TOKENS];
    struct slot *slot = slot_for(drafter, stream, ids, count, &held);
    if (slot == NULL)
        return false;
    const uint32_t index = (uint32_t)(slot - drafter->slots), taken = MIN_OF(count - held, (uint32_t)CHUNK_TOKENS);
    for (uint32_t i = 0; i < taken; i++)
        chunk[i] = ids[held + i] < drafter->vocab_size ? ids[held + i] : 0;
    const struct plan_row row = {.slot = index,
                                 .position = held,
                                 .count = taken,
                                 .ids = chunk,
                                 .new_blocks = drafter->blocks + (size_t)index * drafter->blocks_per_slot,
                                 .new_blocks_count = slot->used == 0 ? drafter->blocks_per_slot : 0,
                                 .want_token = held + taken == count,
                                 .sampling = drafter->streams[stream].sampling,
                                 .scores = 1,
                                 .scored = UINT32_MAX};
    struct plan_scores scores = {0};
    if (!run(drafter, &row, id, &scores))
        return false;
    slot->stream = stream;
    slot->used = drafter->step;
    slot->count = held + taken;
    memcpy(slot->key, drafter->streams[stream].key, sizeof(slot->key));
    memcpy(slot->ids + held, ids + held, taken * sizeof(*ids));
    *probability = expf(scores.logprobs[0]);
    return row.want_token && *id != PLAN_NOT_FINITE;
}

struct draft_model drafter_start(struct drafter *drafter, uint32_t streams_max)
{
    drafter->streams = mem_new_array(struct drafter_stream, streams_max);
    return (struct draft_model){.seconds = seconds, .propose = propose, .context = drafter};
}
