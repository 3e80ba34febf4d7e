/* decoder_walk: how the threads of one rank go through a step together: each calls the same functions in the same order,
 * and gets its part of every phase's items. Private to decoder_*.c. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DECODER_DECODER_WALK_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DECODER_DECODER_WALK_H

#include "base/check.h"
#include "worker/engine/compute/decoder/decoder_parts.h"
#include "worker/engine/compute/decoder/layer.h"
#include "worker/engine/compute/routing.h"
#include "worker/engine/threads/timeline.h"

enum { WALK_MANY_TOKENS = 16 /* from so many on, products take longer than reading their weights */ };

/* What a product reads. */
struct input {
    const struct backend_act *act;
    const float *x;
    size_t x_stride;
};

struct walk {
    struct decoder *decoder;
    unsigned thread, threads;
    size_t counter;         /* the next dynamic counter; the same on all threads */
    size_t tokens;          /* all of the step's; once narrowed, those whose logits are wanted */
    size_t layer;           /* of the stage */
    bool narrows;           /* the layer is the last one that keeps anything of a token */
    float *x;               /* the residual stream, of those tokens */
    const float *post_norm; /* not NULL: decoder->block, normed by it, is still to be added to the stream */
    float scale;            /* not 0: that sum is then multiplied by it */
    struct input input;     /* of the layer's next products */
};

/* One phase's items as this thread gets them. */
struct dealer {
    size_t count, chunk;
    _Atomic size_t *counter; /* NULL: one static share */
    struct pool_range share;
};

static inline const struct weights_layer *walk_weights(const struct walk *walk)
{
    return &walk->decoder->weights.layer[walk->layer];
}

static inline void walk_meet(struct walk *walk)
{
    const bool is_told = walk->threads > 1 && timeline_is_on();
    if (is_told)
        timeline_wait(walk->thread);
    pool_meet(walk->decoder->pool);
    if (is_told)
        timeline_go_on(walk->thread);
}

/* A dealt range is done, by whichever thread. */
static inline void walk_beat(struct walk *walk)
{
    struct group_progress *progress = walk->decoder->progress;
    if (progress != NULL)
        atomic_fetch_add_explicit(&progress->beats, 1, memory_order_relaxed);
}

/* Few items per thread, or a step that streams weights once: static shares, which keep each thread's reads in one
 * stream. Otherwise chunks from a counter, so that a thread that was held up doesn't hold up the others. */
static inline struct dealer walk_deal(struct walk *walk, size_t count, size_t chunk, bool dynamic)
{
    struct dealer dealer = {.count = count, .chunk = chunk};
    if (dynamic && walk->threads > 1) {
        CHECK(walk->counter < walk->decoder->counters_count);
        dealer.counter = &walk->decoder->counters[walk->counter++];
    } else {
        dealer.share = pool_share(count, walk->thread, walk->threads);
    }
    return dealer;
}

static inline bool walk_next(struct dealer *dealer, struct pool_range *range)
{
    if (dealer->counter != NULL) {
        *range = pool_take(dealer->counter, dealer->count, dealer->chunk);
    } else {
        *range = dealer->share;
        dealer->share.first = dealer->share.last;
    }
    return range->first < range->last;
}

/* ── decoder_walk.c ──────────────────────────────────────────────────────────────────────────────────────────── */

void walk_note(struct walk *walk, size_t layer, enum group_operation operation);
/* Keeps the first status other than OK: the group is lost. */
void walk_fail(struct walk *walk, enum status status);
/* A meeting of all threads of all ranks of the stage. */
void walk_gather(struct walk *walk);
/* This thread's part of rows that all ranks of the stage share out. */
struct pool_range walk_share_of_stage(const struct walk *walk, size_t rows);
/* The step's tokens' scaled embeddings, to shared rows. Ends with a gather. */
void walk_embed(struct walk *walk, float *rows);
/* Prepares rows [0, tokens) of x (NULL: the residual stream) for products: the norm if there is a weight, quantised if
 * `integer`. Ends with a gather unless the rows are few. Nobody may still be reading the input before. */
struct input walk_prepare(struct walk *walk, const float *x, size_t columns, size_t tokens, const float *norm,
                          bool integer);
/* Adds to the residual stream what is still to be added. */
void walk_settle(struct walk *walk);

struct product {
    const struct backend_matrix *matrix;
    float *y;
    size_t y_stride;
    const float *bias;    /* [rows] or NULL */
    enum model_role role; /* ROLE_COUNT: it is not of a layer */
};

/* With the layer's matrix of that role. `bias`: a vector that is dealt as the matrix is, or ROLE_COUNT. */
static inline struct product walk_product(const struct walk *walk, enum model_role role, enum model_role bias, float *y,
                                          size_t y_stride)
{
    const struct weights_layer *weights = walk_weights(walk);
    return (struct product){&weights->matrix[role], y, y_stride, bias < ROLE_COUNT ? weights->vector[bias] : NULL,
                            role};
}

/* The caller says for which tokens. */
static inline struct backend_matmul walk_call(const struct input *input, const struct backend_matrix *matrix, float *y,
                                              size_t y_stride)
{
    return (struct backend_matmul){
        .matrix = matrix, .act = input->act, .x = input->x, .x_stride = input->x_stride, .y = y, .y_stride = y_stride};
}

/* To `n` outputs of each token; NULL is fine. */
void walk_add_bias(float *y, size_t y_stride, size_t tokens, const float *bias, size_t n);
/* The packs of several matrices with one input, dealt as if they were one matrix. No meeting follows. */
void walk_multiply(struct walk *walk, const struct input *input, size_t tokens, const struct product *products,
                   size_t products_count, bool add);
/* The product of walk->input goes to the residual stream; normed before if there is a weight. Ends with a gather. */
void walk_add(struct walk *walk, enum model_role role, const float *bias, const float *norm);

/* y = act(gate · x + its bias) ⊙ (up · x + its bias) */
struct gating {
    struct input input;
    size_t tokens;
    struct backend_matrix gate, up;
    const float *gate_bias, *up_bias;     /* [rows] or NULL */
    const struct routing_choice *members; /* an expert's tokens in walk->input; NULL: it is the dense part */
    size_t expert;
    float *y;
    size_t y_stride;
};
void walk_activate(const struct walk *walk, float *gate, const float *up, size_t n);
/* By this thread alone. */
void walk_gate_packs(struct walk *walk, const struct gating *gating, struct pool_range packs);
/* The layer's dense part, from walk->input to the rank's columns of decoder->gate. No meeting follows. */
void walk_gate(struct walk *walk);

/* ── the parts of a layer ────────────────────────────────────────────────────────────────────────────────────── */

struct decoder_mixer {
    void (*take)(struct decoder *decoder); /* its memory, by decoder_take, if the stage has such a layer */
    /* From walk->input, the normed stream, to this rank's columns of decoder->attended. A gather follows. */
    void (*mix)(struct walk *walk, size_t layer);
};
extern const struct decoder_mixer decoder_mixers[]; /* by enum model_mixer */

/* decoder_experts.c: from walk->input to the residual stream. */
void decoder_experts_take(struct decoder *decoder);
void decoder_experts(struct walk *walk);

/* decoder_ple.c: makes the embeddings of all the stage's layers; adds the layer's to the stream. */
void decoder_ple_enter(struct walk *walk);
void decoder_ple(struct walk *walk);
static inline float *decoder_ple_rows(const struct decoder *decoder, size_t layer)
{
    return decoder->ple + layer * decoder->config.tokens_max * decoder->shape.ple_dim;
}

/* decoder_heads.c: the mixer MODEL_ATTENTION. */
void decoder_heads_take(struct decoder *decoder);
void decoder_heads(struct walk *walk, size_t layer);

/* decoder_recurrent.c and decoder_latent.c: the mixers MODEL_RECURRENT and MODEL_LATENT. */
void decoder_recurrent_take(struct decoder *decoder);
void decoder_recurrent(struct walk *walk, size_t layer);
void decoder_latent_take(struct decoder *decoder);
void decoder_latent(struct walk *walk, size_t layer);

/* decoder_predict.c. `join` turns the embeddings in the stream into a prediction head's input. `show` writes the result's
 * hidden states. Both end with a meeting. */
void decoder_predict_join(struct walk *walk);
void decoder_predict_show(struct walk *walk);

/* What a token attends to in a layer, for a kv head: a block table, and the token's position in it. */
struct decoder_context {
    const uint32_t *table;
    uint32_t position;
};
struct decoder_context decoder_context_of(const struct decoder *decoder, size_t layer, size_t token, size_t kv_head);
/* Summarises the blocks that the step completes. True, on all ranks alike: some tokens read only a part of their streams, and
 * after a gather decoder_sparse_choose must make their contexts. That ends with a meeting. */
bool decoder_sparse_prepare(struct walk *walk, size_t layer);
void decoder_sparse_choose(struct walk *walk, size_t layer);

/* Queries of the rank's heads, rotated and scaled, and where their results go. */
struct attending {
    const float *q; /* [tokens][the rank's q heads][q_dim] */
    size_t q_dim;
    float *out; /* [tokens][out_stride], from the rank's first head on, out_dim for each */
    size_t out_dim, out_stride;
    const float *sinks; /* [the rank's q heads] or NULL */
    const float *gates; /* [tokens][the rank's q heads][out_dim] or NULL: their sigmoids multiply the results */
};
/* decoder_attend.c: attention over the keys and values that the pool has for walk->layer. `take` is for results up to that
 * size. */
void decoder_attend_take(struct decoder *decoder, size_t out_dim);
void decoder_attend(struct walk *walk, const struct attending *attending);

/* Whether any of the step's adapters changes that matrix of the layer. */
bool decoder_adapters_change(const struct walk *walk, enum model_role role);
/* The adapters' A·x for the roles of these products; all threads call it. */
void decoder_adapters_shrink(struct walk *walk, const struct input *input, const struct product *products,
                             size_t count);
/* Adds B times that to the outputs of packs [first, last), which begin at y. */
void decoder_adapters_expand(const struct walk *walk, enum model_role role, size_t first, size_t last, float *y,
                             size_t y_stride);
/* Both at once, for one token and by this thread alone. `index` is in the rank's part of the role's stack. */
void decoder_adapters_add(const struct walk *walk, enum model_role role, size_t index, size_t token, const float *x,
                          struct pool_range packs, float *y);

#endif
