/* layer: what a layer of the model does, in order: a mixer, then a feed-forward. Each has several kinds.
 *
 *   mixer   norm │ mix GATHER │ o [norm] add GATHER
 *   dense   norm │ gate up, act GATHER │ down [norm] add GATHER
 *   experts norm │ route, gate up, act GATHER │ down [norm] add GATHER
 *
 * The threads of a CPU walk it together (decoder_step.c); for a device its host queues it on a stream
 * (cuda/step_cuda.c). Each has its own way with every part, and the order stands here alone. A part whose tensor the
 * model doesn't have costs nothing. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DECODER_LAYER_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DECODER_LAYER_H

#include <stdbool.h>
#include <stddef.h>

#include "worker/engine/compute/weights.h"
#include "worker/engine/group/group.h"

/* A step's rows, one for each token. */
enum layer_rows {
    LAYER_STREAM,   /* the residual stream */
    LAYER_ATTENDED, /* what the mixer gives */
    LAYER_GATED     /* the feed-forward's middle */
};

struct layer_parts {
    void (*note)(void *walk, size_t layer, enum group_operation next); /* for whoever watches */
    /* These rows are what the next products read: normed if there is a weight, quantised if `integer`. */
    void (*input)(void *walk, enum layer_rows rows, const float *norm, bool integer);
    /* The layer's kind of mixer, from the input to the rank's part of LAYER_ATTENDED. */
    void (*mix)(void *walk, size_t layer);
    void (*gate)(void *walk, size_t layer);
    /* The ranks' parts of the rows come together. False: the ranks are lost. */
    bool (*gather)(void *walk, enum layer_rows rows);
    /* The product with the matrix goes to the residual stream, and there comes together; normed before if there is a
     * weight. */
    bool (*add)(void *walk, const struct backend_matrix *matrix, const float *bias, const float *norm);
    /* From the input to the residual stream. NULL for those that refuse models with experts. */
    void (*experts)(void *walk);
};

static inline bool layer_has_integers(const struct weights_layer *weights, enum model_role first, enum model_role last)
{
    for (enum model_role role = first; role <= last; role++) {
        if (backend_type_is_integer(weights->matrix[role].type))
            return true;
    }
    return false;
}

static inline bool layer_mix(const struct layer_parts *parts, void *walk, const struct weights_layer *weights,
                             size_t layer)
{
    const bool integer =
        weights->mixer == MODEL_ATTENTION
            ? layer_has_integers(weights, ROLE_Q, ROLE_V) || layer_has_integers(weights, ROLE_ATTN_GATE, ROLE_ATTN_GATE)
            : layer_has_integers(weights, ROLE_DELTA_Q, ROLE_LATENT_K_ROT);
    parts->note(walk, layer, GROUP_QKV);
    parts->input(walk, LAYER_STREAM, weights->vector[ROLE_ATTN_NORM], integer);
    parts->mix(walk, layer);
    if (!parts->gather(walk, LAYER_ATTENDED))
        return false;
    parts->note(walk, layer, GROUP_OUT);
    parts->input(walk, LAYER_ATTENDED, NULL, layer_has_integers(weights, ROLE_O, ROLE_O));
    return parts->add(walk, &weights->matrix[ROLE_O], weights->vector[ROLE_O_BIAS],
                      weights->vector[ROLE_ATTN_POST_NORM]);
}

static inline bool layer_feed_forward(const struct layer_parts *parts, void *walk, const struct weights_layer *weights,
                                      size_t layer)
{
    const bool integer = layer_has_integers(weights, ROLE_GATE, ROLE_UP) ||
                         (weights->routed && layer_has_integers(weights, ROLE_ROUTER, ROLE_DENSE_WEIGHT));
    parts->note(walk, layer, GROUP_FFN);
    parts->input(walk, LAYER_STREAM, weights->vector[ROLE_FFN_NORM], integer);
    if (weights->routed) {
        parts->experts(walk);
        return true;
    }
    parts->gate(walk, layer);
    if (!parts->gather(walk, LAYER_GATED))
        return false;
    parts->note(walk, layer, GROUP_DOWN);
    parts->input(walk, LAYER_GATED, NULL, layer_has_integers(weights, ROLE_DOWN, ROLE_DOWN));
    return parts->add(walk, &weights->matrix[ROLE_DOWN], NULL, weights->vector[ROLE_FFN_POST_NORM]);
}

/* False: the ranks are lost. */
static inline bool layer_walk(const struct layer_parts *parts, void *walk, const struct weights_layer *weights,
                              size_t layer)
{
    return layer_mix(parts, walk, weights, layer) && layer_feed_forward(parts, walk, weights, layer);
}

#endif
