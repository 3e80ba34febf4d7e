/* random_model: a small model made in memory from a seed, in any mix of weight types: q heads that share kv heads
 * across ranks (6 on 3), odd vocabulary, more layers than stages. */
#ifndef SHOAL_TESTS_UNIT_WORKER_RANDOM_MODEL_H
#define SHOAL_TESTS_UNIT_WORKER_RANDOM_MODEL_H

#include "tests/unit/worker/kernel_data.h"

enum {
    RANDOM_LAYERS = 3,
    RANDOM_HIDDEN = 96,
    RANDOM_FFN = 160,
    RANDOM_Q_HEADS = 6,
    RANDOM_KV_HEADS = 3,
    RANDOM_HEAD_DIM = 16,
    RANDOM_VOCAB = 101
};

struct random_sizes {
    size_t hidden, ffn, q_heads, kv_heads, head_dim;
};

struct random_model {
    struct model_desc desc;
    struct model_layer layers[RANDOM_LAYERS];
    void *owned[64];
    size_t owned_count;
};

static inline struct model_tensor random_model_tensor(struct random_model *model, struct rng *rng, enum model_type type,
                                                      size_t rows, size_t columns)
{
    struct model_tensor tensor = random_tensor(rng, type, rows, columns);
    CHECK(model->owned_count < COUNT_OF(model->owned));
    model->owned[model->owned_count++] = (void *)tensor.data;
    return tensor;
}

/* A norm's weights around 1, or a bias around 0. */
static inline struct model_tensor random_model_vector(struct random_model *model, struct rng *rng, size_t n,
                                                      float center)
{
    struct model_tensor tensor = random_model_tensor(model, rng, MODEL_F32, 1, n);
    for (size_t i = 0; i < n; i++) {
        const float value = center + random_float(rng, 0.2f);
        memcpy((uint8_t *)tensor.data + 4 * i, &value, 4);
    }
    return tensor;
}

/* At least `width`; more where blocks of 256 need it. */
static inline size_t random_model_width(const enum model_type types[8], size_t width)
{
    for (size_t i = 0; i < 8; i++)
        width = whole_blocks(types[i], width);
    return width;
}

/* types: of q, k, v, o, gate, up, down, output, in turn; embedding has the output's type. */
static inline struct random_model *random_model_sized(uint64_t seed, const enum model_type types[8], bool tied,
                                                      bool biases, struct random_sizes sizes)
{
    struct random_model *model = mem_new(struct random_model);
    struct rng rng;
    rng_init(&rng, seed);
    const size_t hidden = random_model_width(types, sizes.hidden), ffn = random_model_width(types, sizes.ffn);
    const size_t q = sizes.q_heads * sizes.head_dim, kv = sizes.kv_heads * sizes.head_dim;
    model->desc = (struct model_desc){.architecture = "llama",
                                      .layers = RANDOM_LAYERS,
                                      .hidden = hidden,
                                      .ffn = ffn,
                                      .q_heads = sizes.q_heads,
                                      .kv_heads = sizes.kv_heads,
                                      .head_dim = sizes.head_dim,
                                      .vocab_size = RANDOM_VOCAB,
                                      .context_tokens = 1024,
                                      .rms_epsilon = 1e-5f,
                                      .rope = {{.base = 10000.0}},
                                      .rope_dim = sizes.head_dim,
                                      .rope_layout = MODEL_ROPE_HALVES,
                                      .layer = model->layers,
                                      .tied = tied};
    for (size_t i = 0; i < RANDOM_LAYERS; i++) {
        struct model_layer *layer = &model->layers[i];
        layer->tensor[ROLE_ATTN_NORM] = random_model_vector(model, &rng, hidden, 1.0f);
        layer->tensor[ROLE_Q] = random_model_tensor(model, &rng, types[0], q, hidden);
        layer->tensor[ROLE_K] = random_model_tensor(model, &rng, types[1], kv, hidden);
        layer->tensor[ROLE_V] = random_model_tensor(model, &rng, types[2], kv, hidden);
        layer->tensor[ROLE_O] = random_model_tensor(model, &rng, types[3], hidden, q);
        layer->tensor[ROLE_FFN_NORM] = random_model_vector(model, &rng, hidden, 1.0f);
        layer->tensor[ROLE_GATE] = random_model_tensor(model, &rng, types[4], ffn, hidden);
        layer->tensor[ROLE_UP] = random_model_tensor(model, &rng, types[5], ffn, hidden);
        layer->tensor[ROLE_DOWN] = random_model_tensor(model, &rng, types[6], hidden, ffn);
        if (biases) {
            layer->tensor[ROLE_Q_BIAS] = random_model_vector(model, &rng, q, 0.0f);
            layer->tensor[ROLE_K_BIAS] = random_model_vector(model, &rng, kv, 0.0f);
            layer->tensor[ROLE_V_BIAS] = random_model_vector(model, &rng, kv, 0.0f);
        }
    }
    model->desc.embedding = random_model_tensor(model, &rng, types[7], RANDOM_VOCAB, hidden);
    model->desc.output =
        tied ? model->desc.embedding : random_model_tensor(model, &rng, types[7], RANDOM_VOCAB, hidden);
    model->desc.output_norm = random_model_vector(model, &rng, hidden, 1.0f);
    return model;
}

static inline struct random_model *random_model_new(uint64_t seed, const enum model_type types[8], bool tied,
                                                    bool biases)
{
    const struct random_sizes sizes = {RANDOM_HIDDEN, RANDOM_FFN, RANDOM_Q_HEADS, RANDOM_KV_HEADS, RANDOM_HEAD_DIM};
    return random_model_sized(seed, types, tied, biases, sizes);
}

/* Layers with a window (0: without) rotate otherwise. */
static inline void random_model_set_windows(struct random_model *model, const size_t windows[RANDOM_LAYERS])
{
    model->desc.rope[MODEL_ROPE_LOCAL].base = 500;
    for (size_t i = 0; i < RANDOM_LAYERS; i++) {
        model->layers[i].window = windows[i];
        model->layers[i].rope = windows[i] > 0 ? MODEL_ROPE_LOCAL : MODEL_ROPE_GLOBAL;
    }
}

/* A norm for each head of q and k, and a bias behind attention. */
static inline void random_model_norm_heads(struct random_model *model)
{
    struct rng rng;
    rng_init(&rng, 5);
    for (size_t i = 0; i < RANDOM_LAYERS; i++) {
        struct model_tensor *tensor = model->layers[i].tensor;
        tensor[ROLE_Q_NORM] = random_model_vector(model, &rng, RANDOM_HEAD_DIM, 1.0f);
        tensor[ROLE_K_NORM] = random_model_vector(model, &rng, RANDOM_HEAD_DIM, 1.0f);
        tensor[ROLE_O_BIAS] = random_model_vector(model, &rng, RANDOM_HIDDEN, 0.0f);
    }
}

/* A norm behind attention and one behind the feed-forward, and what else Gemma does otherwise. */
static inline void random_model_norm_blocks(struct random_model *model)
{
    struct rng rng;
    rng_init(&rng, 6);
    for (size_t i = 0; i < RANDOM_LAYERS; i++) {
        struct model_tensor *tensor = model->layers[i].tensor;
        tensor[ROLE_ATTN_POST_NORM] = random_model_vector(model, &rng, RANDOM_HIDDEN, 1.0f);
        tensor[ROLE_FFN_POST_NORM] = random_model_vector(model, &rng, RANDOM_HIDDEN, 1.0f);
    }
    model->desc.act = MODEL_ACT_GELU;
    model->desc.embedding_scale = 9.5f;
    model->desc.query_scale = 0.2f;
    model->desc.logit_cap = 5.0f;
}

static inline void random_model_free(struct random_model *model)
{
    for (size_t i = 0; i < model->owned_count; i++)
        mem_free(model->owned[i]);
    mem_free(model);
}

#endif
