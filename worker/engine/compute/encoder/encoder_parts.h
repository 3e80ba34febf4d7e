/* encoder_parts: what encoder.c (open, close, checks) and encoder_step.c (the arithmetic) share. Private to them. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ENCODER_PARTS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ENCODER_PARTS_H

#include <stdatomic.h>

#include "worker/engine/compute/encoder/encoder.h"
#include "worker/engine/compute/encoder/encoder_weights.h"
#include "worker/engine/group/group.h"

enum { ENCODER_PHASES_PER_LAYER = 5 /* that deal items dynamically */ };

/* Tokens of one text that attend together. */
struct encoder_tile {
    uint32_t text, token, count; /* token: of all texts */
};

/* A text's place among those that are computed together. */
struct encoder_place {
    size_t first_token, first_block;
    size_t second_from; /* the position from which its tokens are of the second type; its length: none is */
};

struct encoder {
    struct model_desc shape; /* the description without its tensors: sizes only */
    const struct backend *backend;
    struct pool *pool;
    struct group_progress *progress;
    struct encoder_weights weights;
    size_t tokens_max, blocks_max;

    /* The running call: texts that each thread computes alone. */
    const struct encoder_text *all;
    float *all_vectors;
    struct pool_range groups[ENCODER_TEXTS_MAX]; /* of `all` */
    size_t groups_count;
    _Atomic size_t *groups_taken;

    /* Texts that are computed together. */
    const struct encoder_text *texts;
    size_t texts_count, tokens, tiles_count;
    float *vectors;
    struct encoder_place places[ENCODER_TEXTS_MAX];
    struct encoder_tile *tiles;  /* [tokens_max] */
    uint32_t *text_of;           /* [tokens_max] */
    _Atomic size_t *counters;    /* [threads]: one per phase that deals dynamically */
    float *x;                    /* [tokens_max][hidden]: the residual stream */
    float *block;                /* [tokens_max][hidden]: what is to be added to it */
    float *q, *k, *v, *attended; /* [tokens_max][hidden] */
    float *middle, *up;          /* [tokens_max][ffn]; up: of models with a gate */
    float *cosines, *sines;      /* [context_tokens][head_dim / 2]: of models that turn heads; NULL: they don't */
    struct backend_act act;      /* [tokens_max][the widest of them] */
    void *tiles_memory;          /* of act.tiles */
    uint8_t *keys;               /* [heads][blocks_max]: keys and values, of 16 tokens each */
    uint32_t *table;             /* [blocks_max]: each is its own number */
};

/* Keys and values of one head. */
struct backend_kv encoder_keys(const struct encoder *encoder, size_t head);
/* Computes an encoder's texts; for all threads of its pool. */
void encoder_forward(void *context, unsigned thread);
/* The same for one thread, while the others have encoders and texts of their own. */
void encoder_forward_alone(struct encoder *encoder);

#endif
