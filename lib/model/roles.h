/* model/roles: what a layer's tensors are: one table for all who walk over them.
 *
 * Readers find tensors by these names and check them against these shapes; the engine cuts, packs and moves them by the
 * same rows (worker/engine/compute/weights.c). A tensor more is a role in desc.h, a row here, and a line where the step
 * uses it. */
#ifndef SHOAL_MODEL_ROLES_H
#define SHOAL_MODEL_ROLES_H

#include "model/desc.h"

enum model_dim {
    DIM_ONE, /* rows of a vector */
    DIM_HIDDEN,
    DIM_FFN,
    DIM_Q,  /* query heads · head size */
    DIM_KV, /* key-value heads · head size */
    DIM_HEAD,
    DIM_VOCAB,
    DIM_ATTENDED, /* what a mixer of any kind gives */
    DIM_Q_HEADS,
    DIM_EXPERTS,
    DIM_EXPERT_FFN,
    DIM_DELTA_KEYS,       /* key heads · their size */
    DIM_DELTA_VALUES,     /* value heads · their size */
    DIM_DELTA_KEY_TAPS,   /* DIM_DELTA_KEYS · taps */
    DIM_DELTA_VALUE_TAPS, /* DIM_DELTA_VALUES · taps */
    DIM_DELTA_HEADS,      /* value heads */
    DIM_DELTA_HEAD,       /* a value head's size */
    DIM_RANK,
    DIM_Q_RANK,  /* or the stream's width, where there is none */
    DIM_Q_STILL, /* query heads · latent.key_dim */
    DIM_Q_ROT,   /* query heads · rope_dim */
    DIM_ROT,
    DIM_KEY_HEAD,
    DIM_VALUE_HEAD,
    DIM_PLE,
    DIM_JOINED, /* twice the stream's width */
    DIM_ANY     /* rows of a table, as many as it has */
};

/* The part of a layer that a tensor belongs to. Layers without the part don't have it. */
enum model_part {
    PART_ALL,
    PART_ATTENTION,
    PART_KV, /* of attention with keys and values of its own */
    PART_DENSE,
    PART_EXPERTS,
    PART_CHOICE, /* of experts that are scored by a sigmoid */
    PART_RECURRENT,
    PART_LATENT,
    PART_Q_RANK, /* of latent attention whose queries have a latent, too */
    PART_PLE,
    PART_PREDICTOR,
    PART_COUNT
};

struct model_role_row {
    /* Names, which follow a layer's number; # is an expert's. Files may also use those of model/layouts.c, and must
     * where this is NULL. */
    const char *gguf, *hf;
    enum model_part part;
    enum model_dim rows, columns;
    enum model_dim stack; /* how many tensors it has; DIM_ONE: it is not a stack */
    bool optional;
    unsigned trait; /* enum family_trait: the tensor is in models of families that have it; 0: in all */
    bool norm;
    bool rotated; /* its rows, or a vector's elements, are heads that rope turns: laid out as model_rope_layout says */
};

const struct model_role_row *model_role(enum model_role role);
size_t model_layer_dim(const struct model_desc *desc, const struct model_layer *layer, enum model_dim dim);
/* The same for a layer of plain attention with the model's own sizes. */
size_t model_dim(const struct model_desc *desc, enum model_dim dim);

#endif
