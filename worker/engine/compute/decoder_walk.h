/* decoder_walk: how the threads of one rank go through a step together: each calls the same functions in the same order,
 * and gets its part of every phase's items. Private to decoder_step.c, decoder_attend.c and decoder_adapt.c. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DECODER_WALK_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DECODER_WALK_H

#include "base/check.h"
#include "worker/engine/compute/decoder_parts.h"
#include "worker/engine/threads/timeline.h"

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
    size_t tokens;          /* all of the step's; behind the last layer's attention those whose logits are wanted */
    size_t layer;           /* of the stage */
    bool is_last_layer;     /* of the model */
    float *x;               /* the residual stream, of those tokens */
    const float *post_norm; /* not NULL: decoder->block, normed by it, is still to be added to the stream */
    struct input input;     /* of the layer's next products */
};

/* One phase's items as this thread gets them. */
struct dealer {
    size_t count, chunk;
    _Atomic size_t *counter; /* NULL: one static share */
    struct pool_range share;
};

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

/* The layer's attention: decoder->q and the pool to this rank's heads in decoder->attended. */
void decoder_attend(struct walk *walk, size_t layer);
/* Partial results that it keeps at its most. */
size_t decoder_attend_partials(const struct decoder_config *config, const struct weights_slices *slices,
                               size_t threads);

/* The adapters' A·x for the layer's products that read walk->input; all threads call it. */
void decoder_adapters_shrink(struct walk *walk, enum model_role first_role, enum model_role last_role);
/* Adds B times that to the outputs of packs [first, last), which begin at y. */
void decoder_adapters_expand(const struct walk *walk, enum model_role role, size_t first, size_t last, float *y,
                             size_t y_stride);

#endif
