/* model/family: the model families that shoal runs: a row for each says what it computes otherwise than Llama.
 *
 * The readers of both formats go by these rows; the engine sees only what they made of them (desc.h). A family more is
 * a row: docs/internals/models.md says how. */
#ifndef SHOAL_MODEL_FAMILY_H
#define SHOAL_MODEL_FAMILY_H

#include "base/bytes.h"
#include "model/desc.h"

/* For a message that refuses a family. */
#define FAMILY_LISTED "docs/reference/models.md lists those that are"

enum family_trait {
    FAMILY_WINDOWED = 1 << 0,         /* config.json's sliding_window counts, */
    FAMILY_SWITCHED = 1 << 1,         /* but only with use_sliding_window, and from layer max_window_layers on */
    FAMILY_QK_NORM = 1 << 2,          /* each head of q and k is normed before it is rotated */
    FAMILY_POST_NORMS = 1 << 3,       /* what attention and feed-forward give is normed before it is added */
    FAMILY_NORMS_LESS_ONE = 1 << 4,   /* a folder's norms are stored less 1 */
    FAMILY_EMBEDDING_SCALED = 1 << 5, /* by √hidden */
    FAMILY_TIED = 1 << 6,             /* where config.json doesn't say tie_word_embeddings */
    FAMILY_ENCODER = 1 << 7,          /* its tensors are those of model/encoder.h */
    FAMILY_PADDED_POSITIONS = 1 << 8, /* a folder's positions begin behind that of the padding id */
    FAMILY_GATED_ENCODER = 1 << 9,    /* an encoder as NomicBERT is one */
    FAMILY_UNSCALED = 1 << 10,        /* scores are not divided by √head_dim, unless the file gives a scale */
    FAMILY_SCALES = 1 << 11,          /* constants multiply the embedding, the residuals and the logits */
    FAMILY_QUERY_GROWTH = 1 << 12,    /* queries grow with their position */
    FAMILY_NAMES_ROPE = 1 << 13,      /* its rotation is never the plain one, so config.json has to describe it */
    FAMILY_FUSED_UP = 1 << 14,        /* gate and up are one matrix, in GGUFs too */
    FAMILY_EXPERTS = 1 << 15,         /* a layer with a router has experts, */
    FAMILY_WEIGHTED_SHARED = 1 << 16, /* and a shared one with a gate of its own, */
    FAMILY_BESIDE = 1 << 17,          /* or its dense part as well, each with norms of its own */
    FAMILY_CLAMPED_EXPERTS = 1 << 18, /* with biases; a folder stores them transposed, gate and up alternating */
    FAMILY_SINKS = 1 << 19,
    FAMILY_GATED_ATTENTION = 1 << 20,
    FAMILY_RECURRENT = 1 << 21,  /* some layers are */
    FAMILY_LATENT = 1 << 22,     /* all layers are */
    FAMILY_PREDICTS = 1 << 23,   /* shoal reads its first prediction head */
    FAMILY_THREE_AXES = 1 << 24, /* positions have three, for pictures; in text they are equal */
    /* Gemma 4's layers: sizes by their kind, shared keys and values, normed values, embeddings and a scale of their own. */
    FAMILY_VARIED_LAYERS = 1 << 25,
};

/* The sizes that config.json has. */
enum family_size {
    SIZE_LAYERS,
    SIZE_HIDDEN,
    SIZE_FFN,
    SIZE_Q_HEADS,
    SIZE_KV_HEADS,
    SIZE_HEAD_DIM,
    SIZE_VOCAB,
    SIZE_CONTEXT,
    SIZE_WINDOW,
    SIZE_COUNT
};

struct family {
    const char *gguf;                 /* general.architecture; NULL: its GGUF files call themselves another's */
    const char *hf_type, *hf_class;   /* model_type, and what `architectures` names */
    const char *hf_other;             /* a decoder without its output, an encoder with one: embeddings need none */
    const char *hf_reranker;          /* an encoder with a head that scores pairs of texts */
    enum model_rope_layout gguf_rows; /* of q and k; a folder's lie in halves */
    unsigned traits;                  /* enum family_trait */
    enum model_act act;
    size_t window_period;         /* the last of so many layers has no window; 0: all have */
    size_t still_period;          /* the last of so many layers knows no positions; 0: all do */
    double local_rope_base;       /* of layers with a window; 0: that of the others */
    double rope_base;             /* where the file has none; 0: 10,000 */
    double query_scalar;          /* where config.json leaves query_pre_attn_scalar out; 0: the head's size */
    double epsilon;               /* where config.json has none; 0: 1e-6 */
    double rotated;               /* where config.json has no partial_rotary_factor; 0: 1 */
    struct model_experts experts; /* how they are chosen, where config.json doesn't say it */
    /* What no column says; mostly NULL. `sees`: the file has a tower for pictures, too. */
    void (*finish_gguf)(struct model_desc *desc, bool sees);
    size_t sizes[SIZE_COUNT]; /* where config.json leaves them out; 0: it mustn't, or they follow from others */
};

/* Whether it has all of these traits. */
static inline bool family_has(const struct family *family, unsigned traits)
{
    return (family->traits & traits) == traits;
}
double family_rope_base(const struct family *family); /* NULL is fine */
/* By the name in either format; NULL: shoal doesn't run it. */
const struct family *family_of_gguf(const char *architecture);
const struct family *family_of_folder(const char *model_type);
/* The family with experts whose GGUFs have the same name as this one's; itself where there is none. */
const struct family *family_with_experts(const struct family *family);

#endif
