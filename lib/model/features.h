/* model/features: what a model computes beyond plain attention and a dense feed-forward.
 *
 * Not everything that takes a description can do all of it: a device, a trainer, an adapter. Each says which features it
 * has and refuses the others by name, so that none is silently left out. */
#ifndef SHOAL_MODEL_FEATURES_H
#define SHOAL_MODEL_FEATURES_H

#include "model/desc.h"

/* Name, and the words for it in "the model has ...". */
#define MODEL_FEATURES(X)                                                                                              \
    X(RECURRENT, "recurrent layers")                                                                                   \
    X(LATENT, "latent attention")                                                                                      \
    X(EXPERTS, "experts")                                                                                              \
    X(LAYER_SIZES, "layers of different sizes")                                                                        \
    X(SHARED_KV, "layers that share keys and values")                                                                  \
    X(PLE, "per-layer embeddings")                                                                                     \
    X(VALUE_NORM, "normed values")                                                                                     \
    X(OUTPUT_SCALE, "a scale for each layer")                                                                          \
    X(SINKS, "attention sinks")                                                                                        \
    X(ATTN_GATE, "gated attention")                                                                                    \
    X(CLAMPED_ACT, "a clamped activation")                                                                             \
    X(SCALES, "scaled residuals or logits")                                                                            \
    X(QUERY_GROWTH, "queries scaled by position")                                                                      \
    X(LONG_ROPE, "LongRoPE")

#define MODEL_FEATURE_PLACE(name, words) MODEL_FEATURE_##name,
enum { MODEL_FEATURES(MODEL_FEATURE_PLACE) MODEL_FEATURE_COUNT };
#define MODEL_FEATURE_BIT(name, words) MODEL_HAS_##name = 1 << MODEL_FEATURE_##name,
enum { MODEL_FEATURES(MODEL_FEATURE_BIT) MODEL_HAS_ALL = (1 << MODEL_FEATURE_COUNT) - 1 };

/* The MODEL_HAS_ bits of a model that was opened with its weights. Prediction heads don't count: it runs without them. */
unsigned model_features(const struct model_desc *desc);
/* The words for the first feature of the model that is not among `supported`; NULL: there is none. */
const char *model_feature_beyond(const struct model_desc *desc, unsigned supported);

#endif
