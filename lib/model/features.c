/* features: see features.h. */
#include "model/features.h"

static unsigned bit_if(bool condition, unsigned bit)
{
    return condition ? bit : 0;
}

static unsigned layer_features(const struct model_desc *desc, const struct model_layer *layer)
{
    const struct model_sizes sizes = model_layer_sizes(desc, layer);
    const bool differs = sizes.head_dim != desc->head_dim || sizes.kv_heads != desc->kv_heads ||
                         sizes.ffn != desc->ffn || model_rope_dim(desc, layer->rope) != desc->rope_dim;
    return bit_if(layer->mixer == MODEL_RECURRENT, MODEL_HAS_RECURRENT) |
           bit_if(layer->mixer == MODEL_LATENT, MODEL_HAS_LATENT) | bit_if(layer->routed, MODEL_HAS_EXPERTS) |
           bit_if(differs, MODEL_HAS_LAYER_SIZES) | bit_if(layer->kv_back != 0, MODEL_HAS_SHARED_KV) |
           bit_if(layer->output_scale != 0, MODEL_HAS_OUTPUT_SCALE) |
           bit_if(layer->tensor[ROLE_SINKS].data != NULL, MODEL_HAS_SINKS) |
           bit_if(layer->tensor[ROLE_ATTN_GATE].data != NULL, MODEL_HAS_ATTN_GATE);
}

unsigned model_features(const struct model_desc *desc)
{
    unsigned features = bit_if(desc->ple_dim != 0, MODEL_HAS_PLE) | bit_if(desc->values_normed, MODEL_HAS_VALUE_NORM) |
                        bit_if(desc->act == MODEL_ACT_CLAMPED, MODEL_HAS_CLAMPED_ACT) |
                        bit_if(desc->residual_scale != 0 || desc->logit_scale != 0, MODEL_HAS_SCALES) |
                        bit_if(desc->query_growth != 0, MODEL_HAS_QUERY_GROWTH) |
                        bit_if(desc->rope[MODEL_ROPE_GLOBAL].scaling == MODEL_ROPE_LONG, MODEL_HAS_LONG_ROPE);
    for (size_t l = 0; desc->layer != NULL && l < desc->layers; l++)
        features |= layer_features(desc, &desc->layer[l]);
    return features;
}

const char *model_feature_beyond(const struct model_desc *desc, unsigned supported)
{
#define FEATURE_WORDS(name, words) words,
    static const char *const words[] = {MODEL_FEATURES(FEATURE_WORDS)};
    const unsigned beyond = model_features(desc) & ~supported;
    return beyond == 0 ? NULL : words[__builtin_ctz(beyond)];
}
