/* forward: see forward.h. A chunk is one stream in slot 0. Only a row's last token returns logits, so each token whose
 * logits are wanted is a row of its own. */
#include "optimise/forward.h"

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/group/group.h"
#include "worker/engine/ranks.h"

enum { STEP_TOKENS = 512 };

struct forward {
    struct group group; /* first, so that its operations find the rest */
    struct group_ops ops;
    struct forward_config config;
    struct ranks *ranks;     /* the whole model, */
    struct decoder *decoder; /* or one layer */
    uint32_t *blocks;
    uint32_t blocks_count;
    uint64_t step;
    float *rows; /* of the stream: those of the running step */
};

static enum status stream_receive(struct group *group, float *x, size_t count)
{
    memcpy(x, ((struct forward *)group)->rows, count * sizeof(float));
    return STATUS_OK;
}

static enum status stream_send(struct group *group, const float *x, size_t count)
{
    memcpy(((struct forward *)group)->rows, x, count * sizeof(float));
    return STATUS_OK;
}

/* With as many stages as layers, each stage has one. Without the head, the model gets a further layer that never runs. */
static enum status open_layer(struct forward *forward, struct decoder_config decoder, struct error *error)
{
    const struct model_desc *whole = forward->config.desc;
    struct model_desc *desc = mem_dup(whole, sizeof(*whole));
    desc->owner = NULL; /* its weights are not those of a file that other processes could share */
    desc->layers += !forward->config.has_head;
    desc->layer = mem_new_array(struct model_layer, desc->layers);
    for (size_t i = 0; i < desc->layers; i++) {
        desc->layer[i] = whole->layer[MIN_OF(i, whole->layers - 1)];
    }
    forward->group = group_self();
    forward->ops = *forward->group.ops;
    forward->ops.receive = stream_receive;
    forward->ops.send = stream_send;
    forward->group.ops = &forward->ops;
    forward->group.stage = (unsigned)forward->config.layer;
    forward->group.stages = (unsigned)desc->layers;
    decoder.desc = desc;
    decoder.group = &forward->group;
    decoder.tap = forward->config.tap;
    const enum status status = decoder_open(&decoder, &forward->decoder, error);
    model_release(whole, NULL, 0);
    mem_free(desc->layer);
    mem_free(desc);
    return status;
}

enum status forward_open(const struct forward_config *config, struct forward **out, struct error *error)
{
    if (config->desc->pooling != MODEL_POOLING_NONE) {
        return error_set(error, STATUS_UNSUPPORTED, "%s does not generate text, so it has no logits",
                         config->desc->path);
    }
    struct forward *forward = mem_new(struct forward);
    forward->config = *config;
    forward->blocks_count = (config->corpus->longest + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS;
    forward->blocks = mem_new_array(uint32_t, forward->blocks_count);
    for (uint32_t i = 0; i < forward->blocks_count; i++) {
        forward->blocks[i] = i;
    }
    const struct decoder_config decoder = {.desc = config->desc,
                                           .device = config->device,
                                           .threads = config->threads,
                                           .kv_type = config->kv_type,
                                           .attention = config->attention,
                                           .blocks = forward->blocks_count,
                                           .blocks_per_slot_max = forward->blocks_count,
                                           .slots = FORWARD_LOGITS_MAX,
                                           .tokens_max = STEP_TOKENS};
    const enum status status = config->stream != NULL ? open_layer(forward, decoder, error)
                                                      : ranks_open(&decoder, MAX_OF(config->ranks, 1U),
                                                                   MAX_OF(config->stages, 1U), &forward->ranks, error);
    if (status != STATUS_OK) {
        forward_close(forward);
        return status;
    }
    *out = forward;
    return STATUS_OK;
}

void forward_close(struct forward *forward)
{
    if (forward == NULL) {
        return;
    }
    if (forward->ranks != NULL) {
        ranks_close(forward->ranks);
    }
    decoder_close(forward->decoder);
    mem_free(forward->blocks);
    mem_free(forward);
}

static enum status run_step(struct forward *forward, const struct corpus_chunk *chunk, uint32_t from, uint32_t count,
                            float *logits, struct error *error)
{
    const struct forward_config *config = &forward->config;
    const uint32_t rows_count = logits != NULL ? count : 1;
    struct plan_row rows[FORWARD_LOGITS_MAX];
    float *places[FORWARD_LOGITS_MAX];
    uint32_t drawn[FORWARD_LOGITS_MAX];
    CHECK(rows_count <= FORWARD_LOGITS_MAX);
    for (uint32_t i = 0; i < rows_count; i++) {
        rows[i] = (struct plan_row){.reset = from + i == 0,
                                    .position = from + i,
                                    .count = count / rows_count,
                                    .ids = config->corpus->ids.data + chunk->at + from + i,
                                    .new_blocks = forward->blocks,
                                    .new_blocks_count = from + i == 0 ? forward->blocks_count : 0,
                                    .want_token = logits != NULL,
                                    .sampling = {.top_p = 1},
                                    .adapter = config->adapter_path != NULL};
        places[i] = logits != NULL ? logits + i * config->desc->vocab_size : NULL;
    }
    struct plan_adapter adapter = {.number = 1, .path = config->adapter_path};
    const bool loads = adapter.path != NULL && forward->step == 0;
    if (loads) {
        memcpy(adapter.digest, config->adapter_digest, sizeof(adapter.digest));
    }
    const struct plan plan = {.step = ++forward->step,
                              .rows = rows,
                              .rows_count = rows_count,
                              .tokens = count,
                              .adapters = &adapter,
                              .adapters_count = loads};
    struct plan_result result = {.ids = drawn, .logits = places};
    if (forward->ranks != NULL) {
        return ranks_run(forward->ranks, &plan, &result, error);
    }
    forward->rows = config->stream + (chunk->at + from) * config->desc->hidden;
    return decoder_run(forward->decoder, &plan, &result, error);
}

enum status forward_run(struct forward *forward, const struct corpus_chunk *chunk, uint32_t from, uint32_t to,
                        float *logits, struct error *error)
{
    CHECK(forward != NULL);
    enum status status = STATUS_OK;
    for (; status == STATUS_OK && from < to; from += STEP_TOKENS) {
        status = run_step(forward, chunk, from, MIN_OF(to - from, (uint32_t)STEP_TOKENS), logits, error);
    }
    return status;
}

enum status forward_layers(const struct forward_config *config, size_t end, struct error *error)
{
    enum status status = STATUS_OK;
    struct forward_config one = *config;
    for (one.has_head = false; status == STATUS_OK && one.layer < end; one.layer++) {
        struct forward *forward = NULL;
        status = forward_open(&one, &forward, error);
        for (size_t i = 0; status == STATUS_OK && i < one.corpus->count; i++) {
            status = forward_run(forward, &one.corpus->chunks[i], 0, one.corpus->chunks[i].count, NULL, error);
        }
        forward_close(forward);
    }
    return status;
}

enum status forward_stream(const struct model_desc *desc, const struct corpus *corpus, float **out, struct error *error)
{
    *out = mem_try_alloc_array(corpus->ids.count, desc->hidden * sizeof(float));
    return *out != NULL ? STATUS_OK
                        : error_set(error, STATUS_NO_MEMORY, "not enough memory for the activations of %zu tokens",
                                    corpus->ids.count);
}
