/* kvlayout: where the layers of a stage keep what they remember, in a pool whose blocks all have one size.
 *
 * There are three kinds of entries, and each takes a whole number of blocks:
 *
 *   global   16 tokens of the layers that see all tokens    1 block
 *   window   16 tokens of the layers that have a window     window_blocks
 *   state    the recurrent layers' state after some token   state_blocks
 *
 * So allocation, seals, kept pools, the tier and pulls know blocks only. The two counts follow from the whole model, and
 * block ids are equal on all stages. Each stage's block is as large as its largest share of the three.
 *
 * A model whose layers are all global attention of one shape is *plain*: its blocks are those that kvpool.h describes. Pure. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_KVLAYOUT_H
#define SHOAL_WORKER_ENGINE_COMPUTE_KVLAYOUT_H

#include "model/desc.h"
#include "worker/engine/compute/backend.h"
#include "worker/engine/group/group.h"

struct kvlayout_config {
    const struct model_desc *desc;
    enum decoder_kv_type type;
    bool has_summaries; /* for sparse attention */
    bool windows_apart; /* false: layers with a window count as global ones, and keep all their tokens */
};

/* Of the whole model. */
struct kvlayout_kinds {
    bool is_plain;
    uint32_t window_tokens; /* the widest window */
    uint32_t window_blocks; /* 0: there are no such entries */
    uint32_t state_blocks;  /* likewise */
};

enum kvlayout_kind { KVLAYOUT_GLOBAL, KVLAYOUT_WINDOW, KVLAYOUT_STATE, KVLAYOUT_KINDS };

struct kvlayout_layer {
    enum kvlayout_kind kind;
    size_t units;           /* kv heads; a recurrent layer's key heads */
    size_t unit_bytes;      /* in a window entry, all have the size of the largest */
    size_t at;              /* of its first unit, in the stage's bytes of its kind */
    struct backend_kv view; /* of a unit at the start of a block */
};

struct kvlayout {
    struct kvlayout_kinds kinds;
    struct kvlayout_layer *layer; /* [the stage's]; one that reads another's keys and values equals that one */
    size_t bytes[KVLAYOUT_KINDS]; /* of one entry */
    size_t block_bytes;           /* a multiple of 64 for each layer */
};

struct kvlayout_kinds kvlayout_kinds(const struct kvlayout_config *config);
/* Only for a model that is not plain. */
void kvlayout_open(struct kvlayout *layout, const struct kvlayout_config *config, struct group_slice layers);
void kvlayout_close(struct kvlayout *layout);

/* Which of its entry's blocks has a kv head, and where in it. No head lies across two blocks. */
struct kvlayout_place {
    size_t block, offset;
};
struct kvlayout_place kvlayout_place(const struct kvlayout *layout, size_t layer, size_t kv_head);

/* A unit of a recurrent layer: one key head, with its value heads' matrices and the convolution's last inputs. */
size_t kvlayout_state_floats(const struct model_desc *desc);

#endif
