/* model/encoder: the tensors of encoders like BERT, which are others than a decoder's.
 *
 * A layer is attention and a feed-forward without a gate, each with biases, and each normed after its sum with what it
 * read. Positions and token types are tables of vectors. The embedding is in desc.h.
 *
 * A reranker (a cross-encoder) has a head besides: score = out · tanh(dense · class token), each with a bias.
 *
 * NomicBERT has a gate and no biases but those of the norms, and turns heads by their positions instead of the table. */
#ifndef SHOAL_MODEL_ENCODER_H
#define SHOAL_MODEL_ENCODER_H

#include "base/json/json.h"
#include "base/status.h"
#include "model/desc.h"
#include "model/tensors.h"

enum encoder_role {
    /* of the whole model */
    ENCODER_POSITIONS, /* [first_position + context_tokens or more, hidden] */
    ENCODER_TYPES,     /* [types, hidden] */
    ENCODER_NORM,
    ENCODER_NORM_BIAS,
    /* of a layer */
    ENCODER_LAYER,
    ENCODER_Q = ENCODER_LAYER,
    ENCODER_K,
    ENCODER_V,
    ENCODER_O,
    ENCODER_GATE,
    ENCODER_UP,
    ENCODER_DOWN,
    ENCODER_Q_BIAS,
    ENCODER_K_BIAS,
    ENCODER_V_BIAS,
    ENCODER_O_BIAS,
    ENCODER_UP_BIAS,
    ENCODER_DOWN_BIAS,
    ENCODER_ATTN_NORM,
    ENCODER_ATTN_NORM_BIAS,
    ENCODER_FFN_NORM,
    ENCODER_FFN_NORM_BIAS,
    ENCODER_ROLES
};

enum encoder_head_role { ENCODER_DENSE, ENCODER_DENSE_BIAS, ENCODER_OUT, ENCODER_OUT_BIAS, ENCODER_HEAD_ROLES };

/* `layer` counts for a layer's tensors only. What the model doesn't have is without data. */
const struct model_tensor *encoder_tensor(const struct model_desc *desc, size_t layer, enum encoder_role role);
/* Of a reranker. */
const struct model_tensor *encoder_head_tensor(const struct model_desc *desc, enum encoder_head_role role);

/* config.json of a sequence classifier of that class, which is a reranker if it has one label. */
MUST_CHECK enum status encoder_read_reranker(const struct json *config, const char *class, struct model_desc *desc,
                                             struct error *error);
/* What config.json of an encoder's folder says besides its sizes; the context loses the positions that no text has. */
MUST_CHECK enum status encoder_config(const struct json *config, struct model_desc *desc, struct error *error);
/* As tensors_bind, which calls it. */
MUST_CHECK enum status encoder_bind(struct tensors *tensors, enum tensors_dialect dialect, struct model_desc *desc,
                                    struct error *error);

#endif
