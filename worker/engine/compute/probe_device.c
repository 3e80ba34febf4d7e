/* probe_device: see probe_device.h. */
#include "worker/engine/compute/probe_device.h"

#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"
#include "worker/engine/compute/decoder.h"
#include "worker/engine/compute/probe.h"

/* Most rows are divided by every type's blocks; other sizes end within packs, spans and tiles. */
enum {
    HIDDEN = 256,
    FFN = 96,
    Q_HEADS = 2,
    KV_HEADS = 1,
    HEAD_DIM = 32,
    VOCAB = 39,
    PROMPT = 260,
    BLOCKS = (PROMPT + 1 + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS,
    TENSORS = 12
};

struct sample {
    struct model_desc desc;
    struct model_layer layer;
    struct rng rng;
    uint8_t *data[TENSORS];
    size_t count;
    unsigned next_type; /* of weights */
};

static struct model_tensor tensor(struct sample *sample, enum model_type type, size_t rows, size_t columns)
{
    const size_t bytes = rows * columns / model_type_block(type) * model_type_block_bytes(type);
    CHECK(sample->count < TENSORS);
    uint8_t *data = sample->data[sample->count++] = mem_alloc(bytes);
    probe_weights(&sample->rng, type, data, bytes);
    return (struct model_tensor){.data = data, .type = type, .rows = rows, .columns = columns};
}

/* The types take turns, also from one sample to the next: two have all of them. */
static struct model_tensor matrix(struct sample *sample, size_t rows, size_t columns)
{
    enum model_type type;
    do
        type = (enum model_type)(sample->next_type++ % MODEL_TYPE_COUNT);
    while (columns % model_type_block(type) != 0);
    return tensor(sample, type, rows, columns);
}

static void make_sample(struct sample *sample, unsigned next_type)
{
    *sample = (struct sample){.next_type = next_type,
                              .desc = {.architecture = "llama",
                                       .layers = 1,
                                       .hidden = HIDDEN,
                                       .ffn = FFN,
                                       .q_heads = Q_HEADS,
                                       .kv_heads = KV_HEADS,
                                       .head_dim = HEAD_DIM,
                                       .vocab_size = VOCAB,
                                       .context_tokens = 1024,
                                       .rms_epsilon = 1e-5f,
                                       .rope = {{.base = 10000}},
                                       .rope_dim = HEAD_DIM,
                                       .rope_layout = MODEL_ROPE_HALVES}};
    rng_init(&sample->rng, 0x646576696365);
    struct model_tensor *to = sample->layer.tensor;
    to[ROLE_ATTN_NORM] = tensor(sample, MODEL_F32, 1, HIDDEN);
    to[ROLE_Q] = matrix(sample, Q_HEADS * HEAD_DIM, HIDDEN);
    to[ROLE_K] = matrix(sample, KV_HEADS * HEAD_DIM, HIDDEN);
    to[ROLE_V] = matrix(sample, KV_HEADS * HEAD_DIM, HIDDEN);
    to[ROLE_O] = matrix(sample, HIDDEN, Q_HEADS * HEAD_DIM);
    to[ROLE_FFN_NORM] = tensor(sample, MODEL_F32, 1, HIDDEN);
    to[ROLE_GATE] = matrix(sample, FFN, HIDDEN);
    to[ROLE_UP] = matrix(sample, FFN, HIDDEN);
    to[ROLE_DOWN] = matrix(sample, HIDDEN, FFN);
    sample->desc.layer = &sample->layer;
    sample->desc.output_norm = tensor(sample, MODEL_F32, 1, HIDDEN);
    sample->desc.embedding = matrix(sample, VOCAB, HIDDEN);
    sample->desc.output = matrix(sample, VOCAB, HIDDEN);
}

/* Logits behind a prompt, and behind one token more. */
static enum status compute(const struct decoder_config *config, float logits[2][VOCAB], struct error *error)
{
    uint32_t ids[PROMPT + 1], blocks[BLOCKS], drawn;
    struct decoder *decoder = NULL;
    enum status status = decoder_open(config, &decoder, error);
    for (uint32_t i = 0; i < PROMPT + 1; i++)
        ids[i] = i * 7 % VOCAB;
    for (uint32_t i = 0; i < BLOCKS; i++)
        blocks[i] = BLOCKS - 1 - i;
    for (uint32_t i = 0; i < 2 && status == STATUS_OK; i++) {
        const struct plan_row row = {.reset = i == 0,
                                     .position = i * PROMPT,
                                     .count = i == 0 ? PROMPT : 1,
                                     .ids = ids + (size_t)i * PROMPT,
                                     .new_blocks = blocks,
                                     .new_blocks_count = i == 0 ? BLOCKS : 0,
                                     .want_token = true};
        const struct plan plan = {.epoch = 1, .step = i + 1, .rows = &row, .rows_count = 1, .tokens = row.count};
        struct plan_result result = {.ids = &drawn, .logits = (float *[]){logits[i]}};
        status = decoder_run(decoder, &plan, &result, error);
    }
    decoder_close(decoder);
    return status;
}

/* One type of keys and values. A device whose logits differ puts them into the class. */
static enum status compare(struct decoder_config *config, const char *name, unsigned next, uint64_t *class_id,
                           struct error *error)
{
    float want[2][VOCAB], got[2][VOCAB];
    enum status status = compute(config, want, error);
    config->device = name;
    config->device_next = next;
    config->device_trusted = true;
    if (status == STATUS_OK)
        status = compute(config, got, error);
    if (status == STATUS_OK && memcmp(want, got, sizeof(want)) != 0)
        *class_id = hash_xx64(got, sizeof(got), *class_id);
    return status;
}

enum status probe_device(const char *name, unsigned next, uint64_t *class_id, struct error *error)
{
    const uint64_t cpu_class = *class_id;
    struct sample sample = {.next_type = 0};
    enum status status = STATUS_OK;
    for (int type = DECODER_KV_F32; type <= DECODER_KV_INT8 && status == STATUS_OK; type++) {
        make_sample(&sample, sample.next_type);
        struct decoder_config config = {.desc = &sample.desc,
                                        .threads = 1,
                                        .kv_type = (enum decoder_kv_type)type,
                                        .blocks = BLOCKS,
                                        .slots = 1,
                                        .tokens_max = PROMPT,
                                        .blocks_per_slot_max = BLOCKS};
        status = compare(&config, name, next, class_id, error);
        for (size_t i = 0; i < sample.count; i++)
            mem_free(sample.data[i]);
    }
    if (status == STATUS_OK && *class_id != cpu_class)
        LOG_W("engine", "device_class",
              "device=%s detail=\"its results differ from the CPU's: streams can't migrate between the two\"", name);
    return status;
}
