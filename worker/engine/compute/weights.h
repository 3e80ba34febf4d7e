/* weights: one rank's slices of one stage's layers, packed for the kernels and kept in their own types.
 *
 * weights_slices says what a member of a group holds: q heads are dealt (9 on 4 ranks: 3, 2, 2, 2) with the kv heads
 * that they need, most other matrices, each expert's too, by packs of 16 outputs; layers are dealt to the stages.
 * weights_open copies these rows out of the description's mappings into one slab, rows of q and k permuted to halves
 * layout, in parallel on the pool. Nothing points into the description afterwards. Refuses by name what the kernels
 * can't do (UNSUPPORTED), fails with NO_MEMORY. Immutable once open.
 *
 * Processes that want the same slices of the same files share the slab (weights_shared.h): the first one packs it. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_WEIGHTS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_WEIGHTS_H

#include "base/status.h"
#include "model/desc.h"
#include "worker/engine/compute/backend.h"
#include "worker/engine/compute/weights_shared.h"
#include "worker/engine/group/group.h"
#include "worker/engine/threads/pool.h"

/* Where layers differ, kv_heads and ffn are those of the largest. */
struct weights_slices {
    unsigned rank, ranks;
    struct group_slice layers;
    struct group_slice q_heads;
    struct group_slice kv_heads;
    struct group_slice hidden; /* rows of o and down */
    struct group_slice ffn;    /* rows of gate and up */
    struct group_slice vocab;  /* rows of output; none but on the last stage */
    bool embedding;            /* whole, on rank 0: of the first stage, or of all for per-layer embeddings */
    bool borrowed;             /* the embedding and the output matrix are left out: they are another decoder's */
};

/* What a rank has of a role's tensor. */
struct weights_part {
    struct group_slice stack; /* {0, 1} of a single tensor */
    struct group_slice rows;  /* or a vector's elements */
};

/* By role, the rank's parts. Of a stack the first tensor is named, and the others follow it (weights_stacked). */
struct weights_layer {
    struct backend_matrix matrix[ROLE_COUNT]; /* no columns: the layer has none */
    const float *vector[ROLE_COUNT];          /* NULL: likewise */
    size_t first_row[ROLE_COUNT];
    struct group_slice kv_heads;
    size_t per_kv; /* q heads */
    size_t head_dim, rope_dim;
    size_t ffn, attended; /* the whole widths of the dense part, and of what the mixer gives */
    /* As in struct model_layer. */
    size_t window, kv_back;
    unsigned rope;
    enum model_mixer mixer;
    bool routed;
    float output_scale;
};

struct weights {
    struct weights_slices slices;
    struct weights_layer *layer; /* [slices.layers.count] */
    struct backend_matrix embedding, output;
    const float *output_norm;
    uint8_t *slab;
    size_t slab_bytes;
    struct weights_shared shared; /* has the slab where it has a file */
    bool found;                   /* somebody else packed them */
};

/* Of the model's layers those that a stage has, where there are `stages`; one at least each. */
struct group_slice weights_layers(const struct model_desc *desc, unsigned stages, unsigned stage);
MUST_CHECK enum status weights_slices(const struct model_desc *desc, const struct group *group,
                                      struct weights_slices *out, struct error *error);
struct group_slice weights_kv_heads(const struct model_desc *desc, const struct weights_slices *slices,
                                    const struct model_layer *layer);
struct weights_part weights_part(const struct model_desc *desc, const struct weights_slices *slices,
                                 const struct model_layer *layer, enum model_role role);
/* Whether the kernels multiply by it: a single row may be packed, too. */
bool weights_is_matrix(enum model_role role);
size_t weights_bytes(const struct model_desc *desc, const struct weights_slices *slices);
/* Of them, what processes of this machine have packed already, and weights_open would share. *shareable: what the first
 * of them takes, and others don't; 0 where each has its own. */
uint64_t weights_present(const struct model_desc *desc, const struct weights_slices *slices, uint64_t *shareable);
MUST_CHECK enum status weights_open(struct weights *weights, const struct model_desc *desc,
                                    const struct weights_slices *slices, struct pool *pool, struct error *error);
/* They lie at `to` from now on, where a device has a copy of the slab; the host's is given back. Pointers are the
 * device's then. */
void weights_move(struct weights *weights, uint8_t *to);
void weights_close(struct weights *weights);

/* Packs one matrix, as of an adapter. `data` must hold weights_matrix_bytes and be aligned to 64. */
size_t weights_matrix_bytes(enum model_type type, size_t rows, size_t columns);
void weights_pack(const struct model_tensor *tensor, uint8_t *data, struct backend_matrix *out);
/* The same for the rows that a member has of that role's matrix; those of q and k lie as `layout` says. */
void weights_pack_slice(const struct model_desc *desc, const struct weights_slices *slices,
                        const struct model_layer *layer, enum model_role role, const struct model_tensor *tensor,
                        enum model_rope_layout layout, uint8_t *data, struct backend_matrix *out);

static inline bool weights_has(const struct weights_layer *layer, enum model_role role)
{
    return layer->matrix[role].columns > 0 || layer->vector[role] != NULL;
}

/* Matrix `i` of the rank's part of a stack. Each begins at a line of 64 bytes. */
static inline struct backend_matrix weights_stacked(const struct backend_matrix *first, size_t i)
{
    struct backend_matrix matrix = *first;
    matrix.data += i * ((first->packs * first->pack_bytes + 63) / 64 * 64);
    return matrix;
}

#endif
