/* decoder_parts: what decoder.c (open, close, plans), decoder_step.c and decoder_attend.c (the arithmetic of one step)
 * and decoder_device.c (the same where a device does it) share. Private to them. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DECODER_DECODER_PARTS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DECODER_DECODER_PARTS_H

#include <stdatomic.h>

#include "worker/engine/compute/backend.h"
#include "worker/engine/compute/decoder/decoder.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/compute/encoder/encoder.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/compute/rope.h"
#include "worker/engine/compute/sampler.h"
#include "worker/engine/compute/weights.h"
#include "worker/engine/group/group.h"
#include "worker/engine/threads/pool.h"

enum {
    DECODER_PRIVATE_TOKENS = 4,   /* up to this many, every thread prepares inputs for itself instead of meeting */
    DECODER_GATING_PACKS = 4,     /* of gate and up that a thread holds for a step's most tokens */
    DECODER_PHASES_PER_LAYER = 16 /* at most, that deal items dynamically */
};

/* Tokens of one slot, one after the other, that attend together: each brings the q heads of one kv head. */
struct decoder_tile {
    uint32_t row;
    uint32_t token; /* index in the step */
    uint32_t count;
    bool is_wanted; /* the logits of one of them are */
};

/* One thread's own memory. */
struct decoder_thread {
    float *normed;            /* [DECODER_PRIVATE_TOKENS][the widest input] */
    float *sum;               /* [hidden] */
    float *gating;            /* [2][tokens_max][DECODER_GATING_PACKS][BACKEND_PACK] */
    struct backend_act act;   /* [DECODER_PRIVATE_TOKENS][the widest input] */
    struct backend_act input; /* what the next products read, as wide as they are: its own or the step's */
    struct sampler sampler;
};

/* What the ranks of a stage tell each other when their devices meet. */
struct decoder_meeting {
    uint8_t id[DEVICE_ID_BYTES]; /* the name by which the devices find each other */
    struct device_warning warning;
};

/* Of a decoder whose layers a device computes. */
struct decoder_device {
    const struct device_ops *ops;
    unsigned index;
    struct device *device;
    struct device_products products;
    struct decoder_meeting *meeting; /* shared */
    struct saver *saver;
    size_t positions;
    float *cosines, *sines; /* [ropes][positions][rope_dim / 2] */
    uint64_t *arrivals;     /* [blocks]: kvpool_arrivals of the content that the device has */
    /* Of one step, at their most. */
    uint32_t *loads, *saves, *wanted;
    size_t loads_count, saves_count;
    struct device_entries *entries;
    struct device_row *rows;
    struct device_draw *draws;
};

/* Of sparse attention, for one layer of a step. */
struct decoder_sparse {
    float *queries;   /* shared [tokens_max][q_heads · head_dim] */
    uint32_t *tables; /* [tokens_max][kv heads of the slice][the most blocks that a token reads] */
    float *scratch;   /* [threads][thread_floats] */
    size_t thread_floats;
};

/* Bytes that decoder_take was asked for. */
struct decoder_counted {
    uint64_t all, shared;
};

struct decoder {
    struct decoder_config config;
    struct model_desc shape; /* the description, with layers of its own; its tensors' data must not be read */
    const struct backend *backend;
    struct pool *pool;
    unsigned threads;
    struct group self;
    struct group *group;
    struct group_progress *progress; /* NULL: nobody watches */
    uint64_t expected_us;            /* the plan's */
    struct weights weights;
    struct kvpool kv;
    struct kvlayout layout;           /* of a plain model, only its kinds */
    uint8_t *states;                  /* [slots][layout.bytes[KVLAYOUT_STATE]]: the live ones */
    size_t first_place, other_places; /* in the pool: of kv head 0 of the slice; of head h > 0, less h */
    bool kv_is_gathered;              /* some rank reads keys and values that another stores */
    struct decoder_device *device;    /* NULL: the pool's threads compute */
    struct encoder *encoder;          /* NULL: the model is a decoder, or the next computes it */
    struct onnx_encoder *onnx;
    struct decoder_adapters *adapters; /* NULL: it never had one */
    struct decoder_info info;
    size_t ropes;        /* the model's rotations: one, or MODEL_ROPES */
    double *frequencies; /* [ropes][rope_dim / 2] */
    float query_scale;

    /* Slots: the block tables. */
    uint32_t *tables;        /* [slots][blocks_per_slot_max] */
    uint32_t *table_count;   /* [slots] */
    uint32_t *window_tables; /* [slots][window_blocks][blocks_per_slot_max]; stale behind the window */
    bool started;
    uint64_t epoch, step;

    /* The running step. */
    const struct plan *plan;
    struct plan_result *result;
    size_t tokens;
    uint32_t *token_id; /* [tokens_max] */
    uint32_t *token_position;
    uint32_t *token_row;
    struct decoder_tile *tiles; /* [tokens_max] */
    size_t tiles_count;
    uint32_t *wanted; /* [slots]: rows that want a token */
    size_t wanted_count;
    uint32_t *text_ids;       /* an encoder's: of the texts that are computed together */
    _Atomic size_t *counters; /* one per phase that deals dynamically */
    size_t counters_count;
    _Atomic int failed; /* the first enum status of a lost group */

    /* Activations of a step; shared ones are seen by all ranks of the stage. */
    float *x;               /* shared [tokens_max][hidden] */
    float *x_other, *block; /* shared [tokens_max][hidden]; of models that norm what a block gives */
    float *attended;        /* shared [tokens_max][the columns of o] */
    float *gate;            /* shared [tokens_max][ffn] */
    float *logits;          /* shared [slots][vocab]; last stage, without a device */
    float *normed;          /* shared [tokens_max][hidden] */
    struct backend_act act; /* shared [tokens_max][the widest input] */
    float *ple;             /* shared [layers][tokens_max][ple_dim] */
    struct decoder_experts *experts;
    struct decoder_recurrent *recurrent;
    struct decoder_latent *latent;
    float *joined;                    /* [tokens_max][2 · hidden]; NULL: it is not a prediction head */
    float *q, *k, *v, *q_gate;        /* [tokens_max][rows of the slice] */
    float *ones;                      /* [head_dim]: the weights of a norm that has none */
    struct backend_partial *partials; /* of attention, where spans are dealt one by one */
    size_t partials_count;
    struct decoder_sparse sparse;
    float *cosines, *sines; /* [ropes][tokens_max][rope_dim / 2] */
    struct decoder_thread *thread;
    struct decoder_taken *taken;     /* what the decoder itself allocated, to be freed */
    struct decoder_counted *counted; /* not NULL: it is no real decoder, and only counts its memory */
};

/* Where the pool has kv head `kv_head` of the slice. */
static inline size_t decoder_place(const struct decoder *decoder, size_t kv_head)
{
    return kv_head == 0 ? decoder->first_place : decoder->other_places + kv_head;
}

/* Fills in what follows from the configuration alone. */
void decoder_describe(struct decoder *decoder, const struct decoder_config *config);

/* decoder_memory.c. Zeroed memory: from the stage's ranks where `shared`, else the decoder's own, which begins at a line.
 * NULL: the decoder only counts. */
void *decoder_take(struct decoder *decoder, size_t count, size_t size, bool shared);
struct backend_act decoder_take_act(struct decoder *decoder, size_t rows, size_t tiled_rows, size_t columns,
                                    bool shared);
/* The most columns that the role's tensor has in the stage's layers; 0: none has it. */
size_t decoder_widest(const struct decoder *decoder, enum model_role role);
void decoder_memory_open(struct decoder *decoder);
void decoder_memory_close(struct decoder *decoder);
struct decoder_counted decoder_memory_count(const struct decoder_config *config, const struct weights_slices *slices);

/* decoder_pool.c. Layers are the stage's, and kv heads those of this rank's slice of the layer. */
uint64_t decoder_pool_block_bytes(const struct decoder_config *config, const struct weights_slices *slices);
MUST_CHECK enum status decoder_pool_open(struct decoder *decoder, const struct decoder_config *config,
                                         const struct weights_slices *slices, struct error *error);
void decoder_pool_close(struct decoder *decoder);
/* Where a kv head's keys and values lie in a block, and the blocks that a token's stream has for them, by position. A layer
 * that reads another's gets that one's. */
struct backend_kv decoder_view(const struct decoder *decoder, size_t layer, size_t kv_head);
const uint32_t *decoder_table(const struct decoder *decoder, size_t layer, size_t token, size_t kv_head);
/* False: another rank stores this kv head, and this one reads it after a gather (decoder->kv_is_gathered). */
bool decoder_stores(const struct decoder *decoder, size_t layer, size_t kv_head);
/* A unit of the live state of the row's stream (kvlayout_state_floats), to be called before the row's first token: it is
 * emptied at position 0, and loaded if the row says so. Units are the model's key heads. */
float *decoder_state_open(const struct decoder *decoder, const struct plan_row *row, size_t layer, size_t unit);
/* `state` is that unit after the token before row->save_at. */
void decoder_state_save(const struct decoder *decoder, const struct plan_row *row, size_t layer, size_t unit,
                        const float *state);
static inline uint32_t *decoder_window_table(const struct decoder *decoder, uint32_t slot, size_t block)
{
    return decoder->window_tables +
           ((size_t)slot * decoder->layout.kinds.window_blocks + block) * decoder->config.blocks_per_slot_max;
}

/* decoder_plan.c */
MUST_CHECK enum status decoder_plan_check(const struct decoder *decoder, const struct plan *plan, struct error *error);
void decoder_plan_take(struct decoder *decoder, const struct plan *plan);

/* Runs the plan in decoder->plan on all threads of the pool. */
void decoder_forward(void *decoder, unsigned thread);
/* Draws the tokens of the rows that want one, unless a device has; rank 0 of the last stage. */
void decoder_sample(void *decoder, unsigned thread);
/* Tells who watches what this rank is at, and in which of its stage's layers. */
void decoder_note(const struct decoder *decoder, size_t layer, enum group_operation operation);

/* decoder_recurrent.c: checks the plan's drafts, and finds how many of each stream's last ones were accepted. */
MUST_CHECK enum status decoder_recurrent_plan(struct decoder *decoder, const struct plan *plan, struct error *error);

/* decoder_adapt.c. `plan` loads what the plan says, and finds each token's adapter. */
MUST_CHECK enum status decoder_adapters_plan(struct decoder *decoder, const struct plan *plan, struct error *error);
void decoder_adapters_close(struct decoder_adapters *adapters); /* NULL is fine */

/* decoder_sparse.c: the numerics class of a sparse decoder, and the elements of struct decoder_sparse; none if it is dense. */
uint64_t decoder_sparse_class(const struct decoder *decoder, uint64_t dense_class);
struct decoder_sparse_sizes {
    size_t queries, tables, thread_floats;
};
struct decoder_sparse_sizes decoder_sparse_sizes(const struct decoder_config *config, const struct model_desc *desc,
                                                 size_t kv_heads);

/* decoder_texts.c: of encoders. `run` takes the plan in decoder->plan. */
struct kvpool_shape decoder_texts_shape(void);
uint64_t decoder_texts_bytes(const struct decoder_config *config);
MUST_CHECK enum status decoder_texts_open(struct decoder *decoder, const struct decoder_config *config,
                                          struct error *error);
MUST_CHECK enum status decoder_texts_run(struct decoder *decoder, struct error *error);

/* decoder_device.c. Behind `open` the weights are the device's. `run` takes the plan in decoder->plan. */
MUST_CHECK enum status decoder_device_open(struct decoder *decoder, const struct model_desc *desc, struct error *error);
void decoder_device_close(struct decoder_device *device); /* NULL is fine */
MUST_CHECK enum status decoder_device_run(struct decoder *decoder, struct error *error);

#endif
