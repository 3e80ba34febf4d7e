/* predictor: see predictor.h. The head has an *entry* for each position of a stream from `base` on: the hidden state there, with
 * the next token. Slot s owns the blocks from s · blocks_per_slot on, so nothing is allocated while it runs.
 *
 *   base … computed      in the head's KV pool, for good
 *   computed … shown     the model's hidden states wait in the slot until a proposal is wanted or there is no room
 *   computed … guessed   in the pool until the stream's next step, made from the head's own hidden states */
#include "worker/engine/predictor.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/engine_state.h"

enum { WAITING_MAX = 128, NOBODY = -1 };

struct slot {
    int64_t stream;                          /* or NOBODY */
    uint32_t base, computed, shown, guessed; /* positions in the stream */
    float *waiting;                          /* [WAITING_MAX][hidden], from `computed` on */
    uint32_t next_ids[WAITING_MAX];          /* that follow them; the last one's is not known yet */
    float *own;                              /* [hidden]: the head's hidden state of entry guessed − 1 */
    bool has_table;
};

struct predictor_stream {
    struct plan_sampling sampling;
    uint32_t known; /* its ids */
};

struct predictor {
    struct decoder *decoder;
    struct slot slots[PREDICTOR_SLOTS];
    uint32_t slots_count, blocks_per_slot, tokens;
    uint32_t *blocks; /* [slots_count][blocks_per_slot]: 0, 1, 2 … */
    size_t hidden;
    float *given; /* [WAITING_MAX][hidden]: the head's hidden states of a step */
    float *logits;
    struct predictor_stream *streams;
    struct cost cost;
    uint64_t step;
    uint64_t (*clock_us)(void);
};

/* ── opening ─────────────────────────────────────────────────────────────────────────────────────────────────── */

bool predictor_is_wanted(const struct engine_config *config)
{
    return engine_speculates(config) && config->desc->predictors > 0 && config->draft == NULL &&
           config->device == NULL && config->pipe == NULL && config->stages <= 1;
}

/* A single rank has all of the embedding and the output matrix. */
static bool borrows(const struct engine_config *config)
{
    return config->crew == NULL && config->ranks <= 1;
}

/* The head as a model of one layer. */
static struct model_desc desc_of(const struct engine_config *config)
{
    const struct model_desc *model = config->desc;
    struct model_desc head = *model;
    head.layer += model->layers;
    head.layers = 1;
    head.predictors = 0;
    head.recurrent = (struct model_recurrent){0};
    if (head.layer->tensor[ROLE_PREDICT_OUTPUT_NORM].data != NULL)
        head.output_norm = head.layer->tensor[ROLE_PREDICT_OUTPUT_NORM];
    head.hash[0] ^= borrows(config) ? 1 : 2; /* packed weights are shared by it */
    return head;
}

static struct decoder_config decoder_of(const struct engine_config *config, const struct model_desc *head)
{
    const uint64_t context = config->context_tokens > 0 ? config->context_tokens : head->context_tokens;
    const uint64_t tokens = MIN_OF(context + 2UL * WAITING_MAX, (uint64_t)PREDICTOR_TOKENS);
    const uint32_t blocks = (uint32_t)((tokens + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS);
    const uint32_t slots = config->streams_max > 0 ? MIN_OF(config->streams_max, PREDICTOR_SLOTS) : PREDICTOR_SLOTS;
    return (struct decoder_config){.desc = head,
                                   .cpu_path = config->cpu_path,
                                   .threads = config->threads,
                                   .kv_type = config->kv_type,
                                   .blocks = slots * blocks,
                                   .slots = slots,
                                   .tokens_max = WAITING_MAX,
                                   .blocks_per_slot_max = blocks,
                                   .borrows = borrows(config)};
}

uint64_t predictor_bytes(const struct engine_config *config)
{
    const struct model_desc head = desc_of(config);
    const struct decoder_config decoder = decoder_of(config, &head);
    uint64_t fixed, block;
    decoder_estimate(&decoder, &fixed, &block);
    return fixed + decoder.blocks * block + (decoder.slots + 1UL) * WAITING_MAX * head.hidden * sizeof(float);
}

enum status predictor_open(const struct engine_config *config, const struct decoder *model, uint32_t streams_max,
                           struct predictor **out, struct error *error)
{
    const struct model_desc head = desc_of(config);
    const struct decoder_config decoder = decoder_of(config, &head);
    struct decoder *opened;
    struct error why = {0};
    const enum status status = decoder_open(&decoder, &opened, &why);
    if (status != STATUS_OK)
        return error_set(error, status, "the model's prediction head: %s", why.text);
    if (decoder.borrows)
        decoder_borrow(opened, model);
    struct predictor *predictor = *out = mem_new(struct predictor);
    *predictor = (struct predictor){.decoder = opened,
                                    .slots_count = decoder.slots,
                                    .blocks_per_slot = decoder.blocks_per_slot_max,
                                    .tokens = decoder.blocks_per_slot_max * DECODER_BLOCK_TOKENS,
                                    .blocks = mem_new_array(uint32_t, decoder.blocks),
                                    .hidden = head.hidden,
                                    .given = mem_alloc_array(head.hidden, WAITING_MAX * sizeof(float)),
                                    .streams = mem_new_array(struct predictor_stream, streams_max)};
    for (uint32_t i = 0; i < decoder.blocks; i++)
        predictor->blocks[i] = i;
    for (uint32_t i = 0; i < predictor->slots_count; i++)
        predictor->slots[i] = (struct slot){.stream = NOBODY,
                                            .waiting = mem_alloc_array(head.hidden, WAITING_MAX * sizeof(float)),
                                            .own = mem_new_array(float, head.hidden)};
    struct decoder_info info;
    decoder_info(opened, &info);
    cost_init(&predictor->cost, engine_cost_prior(&info));
    return STATUS_OK;
}

void predictor_close(struct predictor *predictor)
{
    if (predictor == NULL)
        return;
    decoder_close(predictor->decoder);
    for (uint32_t i = 0; i < predictor->slots_count; i++) {
        mem_free(predictor->slots[i].waiting);
        mem_free(predictor->slots[i].own);
    }
    mem_free(predictor->blocks);
    mem_free(predictor->given);
    mem_free(predictor->streams);
    mem_free(predictor);
}

void predictor_set_clock(struct predictor *predictor, uint64_t (*clock_us)(void))
{
    predictor->clock_us = clock_us;
}

void predictor_set_logits(struct predictor *predictor, float *logits)
{
    predictor->logits = logits;
}

/* ── streams ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* slots_count: it has none. */
static uint32_t slot_of(const struct predictor *predictor, int64_t stream)
{
    uint32_t index = 0;
    while (index < predictor->slots_count && predictor->slots[index].stream != stream)
        index++;
    return index;
}

void predictor_begin(struct predictor *predictor, uint32_t stream, const struct engine_request *request)
{
    predictor->streams[stream] = (struct predictor_stream){request->sampling, request->stream.ids_count};
}

void predictor_token(struct predictor *predictor, uint32_t stream)
{
    predictor->streams[stream].known++;
}

void predictor_end(struct predictor *predictor, uint32_t stream)
{
    const uint32_t index = slot_of(predictor, stream);
    if (index < predictor->slots_count)
        predictor->slots[index].stream = NOBODY;
}

/* Half of a slot is left for the answer. */
bool predictor_wants(const struct predictor *predictor, uint32_t stream, const struct plan_row *row)
{
    return row->position + row->count + PREDICTOR_TOKENS / 2 > predictor->streams[stream].known &&
           MIN_OF(slot_of(predictor, stream), slot_of(predictor, NOBODY)) < predictor->slots_count;
}

/* `count` entries from `position` on. With `id`, it proposes the token after the last one's. */
static void compute(struct predictor *predictor, struct slot *slot, uint32_t position, uint32_t count,
                    const float *hidden, const uint32_t *ids, uint32_t *id, float *probability)
{
    const uint32_t index = (uint32_t)(slot - predictor->slots);
    const struct plan_row row = {.slot = index,
                                 .position = position - slot->base,
                                 .count = count,
                                 .ids = ids,
                                 .new_blocks = predictor->blocks + (size_t)index * predictor->blocks_per_slot,
                                 .new_blocks_count = slot->has_table ? 0 : predictor->blocks_per_slot,
                                 .want_token = id != NULL,
                                 .sampling = predictor->streams[slot->stream].sampling,
                                 .want_hidden = id != NULL,
                                 .scores = id != NULL,
                                 .scored = UINT32_MAX};
    const struct plan plan = {.step = ++predictor->step,
                              .rows = &row,
                              .rows_count = 1,
                              .tokens = count,
                              .draws_ahead = slot->base + 1,
                              .hidden = hidden};
    uint32_t drawn;
    struct plan_scores scores = {0};
    struct plan_result result = {
        .ids = &drawn, .scores = &scores, .hidden = predictor->given, .logits = &predictor->logits};
    const uint64_t begin_us = predictor->clock_us != NULL ? predictor->clock_us() : 0;
    CHECK(decoder_run(predictor->decoder, &plan, &result, NULL) == STATUS_OK); /* one rank, on the CPU */
    slot->has_table = true;
    if (id == NULL)
        return;
    if (predictor->clock_us != NULL)
        cost_observe(&predictor->cost, count, cost_kv_tokens(row.position, count),
                     (double)(predictor->clock_us() - begin_us) / 1e6);
    memcpy(slot->own, predictor->given + (count - 1) * predictor->hidden, predictor->hidden * sizeof(float));
    slot->guessed = position + count;
    *id = drawn;
    *probability = expf(scores.logprobs[0]);
}

/* All waiting entries but the last are computed for good. */
static void make_room(struct predictor *predictor, struct slot *slot)
{
    const uint32_t count = slot->shown - slot->computed - 1;
    compute(predictor, slot, slot->computed, count, slot->waiting, slot->next_ids, NULL, NULL);
    memcpy(slot->waiting, slot->waiting + count * predictor->hidden, predictor->hidden * sizeof(float));
    slot->computed += count;
}

void predictor_show(struct predictor *predictor, uint32_t stream, const struct plan_row *row, const float *hidden)
{
    if (!predictor_wants(predictor, stream, row))
        return;
    const bool is_new = slot_of(predictor, stream) == predictor->slots_count;
    struct slot *slot = &predictor->slots[slot_of(predictor, is_new ? (int64_t)NOBODY : (int64_t)stream)];
    slot->stream = stream;
    if (is_new || row->position < slot->computed || row->position > slot->shown)
        slot->base = slot->computed = row->position;
    slot->shown = row->position;
    slot->guessed = 0;
    for (uint32_t i = 0; i < row->count; i++, slot->shown++) {
        const bool is_draft = slot->shown >= predictor->streams[stream].known; /* which has room, and must wait */
        if (!is_draft && slot->shown - slot->base + 2 * BATCH_DRAFTS_MAX + 2 > predictor->tokens)
            slot->base = slot->computed = slot->shown;
        if (!is_draft && slot->shown - slot->computed + BATCH_DRAFTS_MAX >= WAITING_MAX)
            make_room(predictor, slot);
        const size_t at = slot->shown - slot->computed;
        if (at > 0)
            slot->next_ids[at - 1] = row->ids[i];
        memcpy(slot->waiting + at * predictor->hidden, hidden + i * predictor->hidden,
               predictor->hidden * sizeof(float));
    }
}

/* ── proposals ───────────────────────────────────────────────────────────────────────────────────────────────── */

/* NULL: it can't propose the token after `count` ids. */
static struct slot *slot_for(struct predictor *predictor, uint32_t stream, uint32_t count)
{
    const uint32_t index = slot_of(predictor, stream), end = predictor->streams[stream].known - 1;
    if (index == predictor->slots_count)
        return NULL;
    struct slot *slot = &predictor->slots[index];
    const bool can = slot->guessed > 0 ? slot->guessed + 1 < count : slot->computed < end && end <= slot->shown;
    return can && slot->computed <= end && count - slot->base <= predictor->tokens ? slot : NULL;
}

static double seconds(void *context, uint32_t stream, const uint32_t *ids, uint32_t count, double *token_s)
{
    struct predictor *predictor = context;
    const struct slot *slot = slot_for(predictor, stream, count);
    const uint32_t end = predictor->streams[stream].known - 1;
    (void)ids;
    *token_s = 0;
    if (slot == NULL)
        return INFINITY;
    const double step_s = cost_predict(&predictor->cost, 1, count - slot->base);
    const uint32_t waiting = end - slot->computed;
    *token_s = step_s * (count - 1 - MAX_OF(slot->guessed, end - 1)); /* each guessed entry takes a step */
    if (waiting == 0)
        return *token_s;
    const uint64_t kv_tokens = cost_kv_tokens(slot->computed - slot->base, waiting);
    return *token_s + fmax(cost_predict(&predictor->cost, waiting, kv_tokens) - step_s, 0);
}

static bool propose(void *context, uint32_t stream, const uint32_t *ids, uint32_t count, uint32_t *id,
                    float *probability)
{
    struct predictor *predictor = context;
    struct slot *slot = slot_for(predictor, stream, count);
    const uint32_t end = predictor->streams[stream].known - 1;
    if (slot == NULL)
        return false;
    if (slot->computed < end) {
        compute(predictor, slot, slot->computed, end - slot->computed, slot->waiting, ids + slot->computed + 1, id,
                probability);
        slot->computed = slot->shown = end;
    }
    while (slot->guessed + 1 < count)
        compute(predictor, slot, slot->guessed, 1, slot->own, ids + slot->guessed + 1, id, probability);
    return *id != PLAN_NOT_FINITE;
}

struct draft_model predictor_model(struct predictor *predictor)
{
    return (struct draft_model){.seconds = seconds, .propose = propose, .context = predictor};
}
