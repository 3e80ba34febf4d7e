/* plan: what one step computes, as data: made by the head, executed alike by every rank of every stage.
 *
 * A plan is (epoch, step, rows), strictly in order; a gap aborts the group. Block ids are equal on all
 * ranks and stages. Ranks keep one block table per slot, which plans extend; where the model has them, also the
 * blocks of its window and a live state (compute/kvlayout.h). Nothing else about a stream is known to
 * them. Rank 0 of the last stage samples. Plans are owned by the head's batch and live until the step's result came. */
#ifndef SHOAL_WORKER_ENGINE_GROUP_PLAN_H
#define SHOAL_WORKER_ENGINE_GROUP_PLAN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "worker/runner/sampling.h"

/* What is done to one id's logit x before anything else but the mask (engine/adjust.h): x + bias; divided by `repetition`,
 * or multiplied where it is negative; − less. */
struct plan_adjust {
    uint32_t id;
    uint32_t times; /* in the output; for who keeps the entry */
    float bias, repetition, less;
};

enum { PLAN_DRAFTS_MAX = 15 /* of a stream */, PLAN_JOURNALS_MAX = 8 /* streams with states and drafts at once */ };

struct plan_blocks {
    const uint32_t *ids;
    uint32_t count;
};

/* One stream's part in the step, or one of several that follow each other: `count` tokens at absolute positions position .. position + count − 1. */
struct plan_row {
    uint32_t slot;
    bool reset; /* the slot's block table starts empty (before new_blocks are added) */
    uint32_t position;
    uint32_t count;
    const uint32_t *ids;        /* [count] */
    const uint32_t *new_blocks; /* appended to the slot's table before the row is computed */
    uint32_t new_blocks_count;
    /* Window entries for the 16 tokens from 16 · window_first on, and for those that follow, one entry after the other. */
    struct plan_blocks window;
    uint32_t window_first;
    /* The slot's state is empty at position 0. Elsewhere it is the one in `load`, or without blocks what the slot's last row
     * left. The state after the token before position `save_at` is written to `save`; 0: none is. */
    struct plan_blocks load, save;
    uint32_t save_at;
    uint32_t journal; /* not 0: a draft of a model with states, which leaves the live one as it is */
    bool want_token;  /* the last token's logits are sampled: the row reaches the end of what is known */
    bool want_hidden; /* the result has the last hidden states of all tokens of the plan; with one stage only */
    struct plan_sampling sampling;
    struct plan_pooling pooling;
    const uint32_t *mask; /* ids that may be drawn, ⌈vocab / 32⌉ words (sampler.h), until the step's result came; NULL:
                             all */
    const struct plan_adjust *adjusts; /* [adjusts_count], each id once; as long */
    uint32_t adjusts_count;
    uint32_t scores;  /* 0: none wanted; else 1, for one token, + how many of the likeliest */
    uint32_t scored;  /* that token, if it is known: of a prompt; UINT32_MAX: the drawn one */
    uint32_t adapter; /* its number, as in struct plan_adapter; 0: the base model alone */
};

enum { PLAN_ADAPTER_PATH_MAX = 4096 };

/* From this plan on, every member holds that LoRA adapter under this number. */
struct plan_adapter {
    uint32_t number;    /* from 1 to PLAN_ADAPTERS_MAX */
    uint8_t digest[32]; /* model/formats/adapter.h */
    const char *path;   /* "": none any more */
};

struct plan {
    uint64_t epoch;
    uint64_t step;
    const struct plan_row *rows;
    size_t rows_count;
    size_t tokens;                       /* sum of counts, at most the decoder's tokens_max */
    uint64_t expected_us;                /* what the step is predicted to take, for who watches; 0: unknown */
    const struct plan_adapter *adapters; /* changes since the last plan */
    size_t adapters_count;
    /* Only for a prediction head, whose plans don't travel. */
    const float *hidden;  /* [tokens][hidden]: the hidden state before each token */
    uint32_t draws_ahead; /* tokens are drawn as for a position so much later */
};

/* In place of a row's token, wanted or not: the row has computed a NaN or an infinity. */
#define PLAN_NOT_FINITE (UINT32_MAX - 1)

struct plan_result {
    uint32_t *ids; /* [rows_count]; UINT32_MAX where the row wanted none */
    struct plan_scores
        *scores;    /* [rows_count], filled for rows that want some, so cleared by the caller; NULL: none does */
    float *vectors; /* [rows_count][vector_length]: an embedding model's, where the row wanted a token; NULL: none */
    size_t vector_length;
    float *hidden;  /* [tokens][hidden], where a row wants them: normed, as the output matrix reads them */
    float **logits; /* tests and scoring only: NULL, or [rows_count] pointers to [vocab] of the last token (or NULL) */
};

#endif
