/* model/desc: one description of a model, whatever files it came in.
 *
 * model_open reads a Hugging Face folder (config.json, safetensors in one file or sharded with an index,
 * tokenizer.json, tokenizer_config.json, generation_config.json) or a GGUF file (v2, v3), checks every length, offset,
 * type and shape against the file before anything is allocated by it, and refuses by name what shoal does not run.
 * Weights are not read: tensors point into read-only mappings that the description owns. Engine and text take what
 * they need from here and know no file format. Immutable after model_open; may be shared by threads. */
#ifndef SHOAL_MODEL_DESC_H
#define SHOAL_MODEL_DESC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/json/json.h"
#include "base/status.h"
#include "model/vocab.h"

/* Types of weights: name, number in GGUF files, weights and bytes of a block. New ones go to the end: models' hashes have
 * the places. What is in the blocks: worker/engine/compute/types. */
#define MODEL_TYPES(X)                                                                                                 \
    X(F32, 0, 1, 4)                                                                                                    \
    X(F16, 1, 1, 2)                                                                                                    \
    X(BF16, 30, 1, 2)                                                                                                  \
    X(Q8_0, 8, 32, 34)                                                                                                 \
    X(Q4_0, 2, 32, 18)                                                                                                 \
    X(Q4_1, 3, 32, 20)                                                                                                 \
    X(Q6_K, 14, 256, 210)                                                                                              \
    X(Q5_0, 6, 32, 22)                                                                                                 \
    X(Q5_1, 7, 32, 24)                                                                                                 \
    X(Q4_K, 12, 256, 144)                                                                                              \
    X(Q5_K, 13, 256, 176)                                                                                              \
    X(MXFP4, 39, 32, 17)                                                                                               \
    X(IQ4_NL, 20, 32, 18)                                                                                              \
    X(IQ4_XS, 23, 256, 136)                                                                                            \
    X(Q3_K, 11, 256, 110)                                                                                              \
    X(Q2_K, 10, 256, 84)                                                                                               \
    X(MXFP4_HF, MODEL_NOT_IN_GGUF, 32, 16)                                                                             \
    X(FP8, MODEL_NOT_IN_GGUF, 32, 32)
#define MODEL_NOT_IN_GGUF UINT32_MAX /* a folder's type, whose scales are kept apart */

#define MODEL_TYPE_ENUM(name, number, block, block_bytes) MODEL_##name,
enum model_type { MODEL_TYPES(MODEL_TYPE_ENUM) MODEL_TYPE_COUNT };

const char *model_type_name(enum model_type type);
size_t model_type_block(enum model_type type);       /* weights per block: 1, 32 or 256 */
size_t model_type_block_bytes(enum model_type type); /* bytes per block */

/* A matrix [rows, columns]: `rows` outputs, `columns` inputs; vectors have rows = 1. Blocks run along columns.
 *
 * Files fuse, interleave and transpose matrices, so a matrix is a view: read it with model_tensor_row (model/view.h).
 * With all strides 0 it is row-major and contiguous, as vectors always are. */
struct model_tensor {
    const uint8_t *data; /* in the mapping, perhaps not aligned; NULL: absent (no bias, vocab_only) */
    enum model_type type;
    size_t rows;
    size_t columns;
    size_t row_stride;                 /* bytes from a row to the next; 0: a row's length */
    size_t run, run_stride;            /* rows lie in runs of so many, which begin so many bytes apart; 0: in one */
    size_t column_stride;              /* bytes from an element to the next, in types without blocks; 0: its size */
    const struct model_scales *scales; /* kept apart from the numbers, and found by a row's place; NULL: none */
    /* A stack has one tensor for each expert or head, all of the type and shape above; `data` is the first one's. */
    size_t count;
    const struct model_tensor *stack; /* [count]; NULL: it is a single tensor */
};

/* How the rows of q and k are laid out in the file: pairs (0,1),(2,3)… (GGUF of the llama architecture) or halves
 * (i, i + d/2) (Hugging Face). The engine permutes whole rows at load, so that one kernel exists. */
enum model_rope_layout { MODEL_ROPE_PAIRS, MODEL_ROPE_HALVES };
enum model_rope_scaling {
    MODEL_ROPE_NONE,
    MODEL_ROPE_LINEAR,
    MODEL_ROPE_LLAMA3,
    MODEL_ROPE_YARN,
    MODEL_ROPE_STILL, /* positions turn nothing */
    MODEL_ROPE_LONG   /* LongRoPE: model_rope_factors divide the frequencies, attention_factor lengthens heads */
};

/* How far a position turns a head. Some layers, as those with a window, may have a rotation of their own: the local one.
 */
struct model_rope {
    double base;
    enum model_rope_scaling scaling;
    double factor;
    size_t original_context;
    double low_freq_factor, high_freq_factor;                      /* Llama 3 */
    double beta_fast, beta_slow;                                   /* YaRN: turns in the original context */
    double attention_factor, magnitude_scale, magnitude_scale_all; /* YaRN: how much longer heads get; 0: unsaid */
    bool unrounded;                                                /* YaRN: between whole dimensions, too */
    size_t dim; /* the rotated part of its layers' heads; 0: desc->rope_dim */
};
enum { MODEL_ROPE_GLOBAL, MODEL_ROPE_LOCAL, MODEL_ROPES };

enum model_act {
    MODEL_ACT_SILU,
    MODEL_ACT_GELU, /* in its tanh form */
    MODEL_ACT_GELU_ERF,
    MODEL_ACT_CLAMPED /* g = min(gate, act_limit), u = up within ±act_limit: (u + 1) · g · sigmoid(act_alpha · g) */
};

/* A layer's tensors by what they do; model/roles.h has the table of what each is called, and its shape. A layer has
 * only some: whatever reads an absent one is left out. New ones go to the end: models' hashes have the places. */
enum model_role {
    ROLE_ATTN_NORM, /* before a mixer of any kind, as ROLE_O is after it */
    ROLE_Q,
    ROLE_K,
    ROLE_V, /* may be the same matrix as ROLE_K */
    ROLE_O,
    ROLE_Q_BIAS,
    ROLE_K_BIAS,
    ROLE_V_BIAS,
    ROLE_Q_NORM,
    ROLE_K_NORM,
    ROLE_O_BIAS,
    ROLE_ATTN_POST_NORM,
    ROLE_FFN_NORM,
    ROLE_GATE, /* the dense feed-forward; beside experts it is the shared one, and is added last */
    ROLE_UP,
    ROLE_DOWN,
    ROLE_FFN_POST_NORM, /* of the sum of the dense part and the experts */
    ROLE_PLAIN_COUNT,   /* a layer of plain attention and a dense feed-forward has no others */

    ROLE_ATTN_GATE = ROLE_PLAIN_COUNT, /* its sigmoid multiplies what the heads found */
    ROLE_SINKS,                        /* a score for each head that has no value */

    /* Experts: struct model_experts. */
    ROLE_ROUTER,
    ROLE_ROUTER_BIAS,  /* added to the router's logits */
    ROLE_ROUTER_NORM,  /* the router reads the stream normed by this, not by ROLE_FFN_NORM */
    ROLE_CHOICE_BIAS,  /* added to the scores for choosing, but not for weighting */
    ROLE_EXPERT_SCALE, /* multiplies each expert's final weight */
    ROLE_EXPERTS_NORM, /* the experts read the stream normed by this, not by ROLE_FFN_NORM */
    ROLE_EXPERT_GATE,  /* this and the next five are stacks */
    ROLE_EXPERT_UP,
    ROLE_EXPERT_DOWN,
    ROLE_EXPERT_GATE_BIAS,
    ROLE_EXPERT_UP_BIAS,
    ROLE_EXPERT_DOWN_BIAS,
    ROLE_EXPERTS_POST_NORM, /* of the experts' sum alone */
    ROLE_DENSE_POST_NORM,   /* of the dense part alone */
    ROLE_DENSE_WEIGHT,      /* the sigmoid of this vector times the dense part's input multiplies its output */

    /* A recurrent mixer: struct model_recurrent. */
    ROLE_DELTA_Q,
    ROLE_DELTA_K,
    ROLE_DELTA_V,
    ROLE_DELTA_Z,
    ROLE_DELTA_ALPHA,
    ROLE_DELTA_BETA,
    ROLE_DELTA_Q_CONV, /* vectors of [channels][taps]; the last tap is the token's own */
    ROLE_DELTA_K_CONV,
    ROLE_DELTA_V_CONV,
    ROLE_DELTA_DECAY, /* −exp(A_log) */
    ROLE_DELTA_STEP_BIAS,
    ROLE_DELTA_NORM, /* never stored less 1 */

    /* Latent attention: struct model_latent. */
    ROLE_LATENT_Q_DOWN,
    ROLE_LATENT_Q_NORM,
    ROLE_LATENT_Q,     /* the part of each head that is not rotated */
    ROLE_LATENT_Q_ROT, /* heads of rope_dim */
    ROLE_LATENT_KV,
    ROLE_LATENT_KV_NORM,
    ROLE_LATENT_K_ROT, /* one head of rope_dim */
    ROLE_LATENT_K_UP,  /* a stack by head, [rank, key_dim]: takes a query into the latent space */
    ROLE_LATENT_V_UP,  /* a stack by head, [value_dim, rank] */

    /* A per-layer embedding of n = ple_dim numbers. With x the model's scaled embedding of the token:
     *   e = (norm(PROJECT · x / √hidden) + √n · TABLE[token]) / √2
     * and after the feed-forward, stream += post_norm(OUT · (act(GATE · stream) ⊙ e)). */
    ROLE_PLE_TABLE,
    ROLE_PLE_PROJECT,
    ROLE_PLE_NORM,
    ROLE_PLE_GATE,
    ROLE_PLE_OUT,
    ROLE_PLE_POST_NORM,

    /* A prediction head is a layer whose stream begins as JOIN · [norm(the next token's embedding), norm(the model's
     * last hidden state)], and ends in OUTPUT_NORM and the model's output matrix. */
    ROLE_PREDICT_EMBEDDING_NORM,
    ROLE_PREDICT_HIDDEN_NORM,
    ROLE_PREDICT_JOIN,
    ROLE_PREDICT_OUTPUT_NORM,
    ROLE_COUNT
};

/* How a layer mixes tokens, and so what it keeps of them. */
enum model_mixer {
    MODEL_ATTENTION, /* keys and values for each token */
    MODEL_RECURRENT, /* a state of fixed size */
    MODEL_LATENT     /* latent.rank + rope_dim numbers for each token, for all heads */
};

/* What may differ from layer to layer. */
struct model_sizes {
    size_t head_dim, kv_heads;
    size_t ffn; /* of the dense part */
};

struct model_layer {
    struct model_tensor tensor[ROLE_COUNT]; /* data NULL: the layer has none */
    size_t window;                          /* tokens that one sees, itself and those before it; 0: all */
    unsigned rope;                          /* of desc->rope */
    enum model_mixer mixer;
    struct model_sizes own; /* 0: the model's; read them with model_layer_sizes */
    bool routed;            /* it has experts */
    size_t kv_back;         /* it reads the keys and values of the layer so many before it; 0: it has its own */
    float output_scale;     /* multiplies the stream at the layer's end; 0: nothing does */
};

/* The router's logits become scores: by a softmax over all experts, or each by a sigmoid. The `used` best are chosen,
 * the lower id in a tie. Their scores are their weights: divided by their sum if `normalised`, then times `scale`. */
struct model_experts {
    size_t count; /* 0: the model has none */
    size_t used;
    size_t ffn; /* of each */
    bool sigmoid, normalised;
    float scale;
    /* Experts are in groups of consecutive ids, and only the groups_used best are chosen from; a group counts as the sum
     * of its two best. 1 and 1: no groups. */
    size_t groups, groups_used;
    float input_scale; /* multiplies what ROLE_ROUTER_NORM gives */
};

/* The gated delta rule (Yang et al., 2024): a state of key_dim × value_dim for each value head. */
struct model_recurrent {
    size_t key_heads, value_heads; /* 0: the model has no such layers */
    size_t key_dim, value_dim;
    size_t taps; /* tokens that the convolution of q, k and v sees */
    bool tiled;  /* the order of the value heads: read it with model_key_head */
};

/* Multi-head latent attention (DeepSeek-V2). head_dim is key_dim + rope_dim, kv_heads is 1, and query_scale is set. */
struct model_latent {
    size_t rank;   /* 0: the model has no such layers */
    size_t q_rank; /* 0: queries come straight from the stream */
    size_t key_dim, value_dim;
};

/* What an embedding model makes of its tokens' last hidden states: one vector, as its files say. */
enum model_pooling {
    MODEL_POOLING_NONE, /* it isn't one: it writes text */
    MODEL_POOLING_LAST, /* the last token's */
    MODEL_POOLING_MEAN,
    MODEL_POOLING_FIRST, /* that of the class token in front */
    MODEL_POOLING_SCORE, /* a reranker: a head turns the class token of a query and a document into one number */
    MODEL_POOLING_MAX,
    MODEL_POOLING_ROOT,    /* the sum over the square root of the count */
    MODEL_POOLING_WEIGHTED /* a mean in which the nth token counts n times */
};

/* How tokens are drawn where a request doesn't say it, as the model's files have it; below 0: they don't. */
struct model_sampling {
    double temperature, top_p, min_p, top_k, repetition_penalty;
};

enum { MODEL_NAMED_TOKENS_MAX = 24 };

/* A special token that chat templates know by a name, such as sep_token. A list ends with an empty name. */
struct model_named_token {
    char name[32], text[64];
};

struct model_desc {
    char id[96];                 /* lower-case file stem without the quantisation: smollm2-135m-instruct */
    char architecture[32];       /* "llama" */
    const struct family *family; /* model/family.h; NULL with vocab_only */
    char path[4096];
    size_t layers, hidden, q_heads;
    size_t ffn, kv_heads, head_dim; /* the largest of any layer; ffn is experts.ffn where no layer has a dense part */
    size_t predictors;              /* prediction heads, for drafting: layer[layers] and on */
    size_t ple_dim;                 /* of a per-layer embedding; 0: none */
    struct model_experts experts;
    struct model_recurrent recurrent;
    struct model_latent latent;
    size_t vocab_size; /* of embedding and output: may exceed the tokenizer's */
    size_t context_tokens;
    float rms_epsilon;   /* of the norms of any kind */
    bool norms_less_one; /* the file has the norms' weights less 1 */
    enum model_act act;
    float act_limit, act_alpha; /* of MODEL_ACT_CLAMPED */
    float embedding_scale;      /* 0: none */
    float query_scale;          /* 0: head_dim ^ −½ */
    float query_growth; /* β: queries are also multiplied by 1 + β · ln(1 + ⌊position / query_growth_tokens⌋) */
    size_t query_growth_tokens;
    float residual_scale;            /* multiplies what mixer and feed-forward add to the stream; 0: none */
    float logit_scale;               /* multiplies the logits, before any cap; 0: none */
    bool values_normed;              /* each head of v is normed, without weights */
    const struct sentence *sentence; /* model/sentence.h; NULL unless it is an embedding or reranking folder */
    enum model_pooling pooling;
    bool scores_are_logits; /* a reranker's files ask for no sigmoid */
    bool encoder;           /* each token sees those behind it, too: whole inputs at once, no cache */
    bool
        is_onnx; /* `path` is a graph (model/onnx.h): an encoder without tensors, whose sizes but `hidden` mean nothing */
    size_t first_position;                /* an encoder's first token has this row of its table of positions */
    struct model_tensor *encoder_tensors; /* instead of the layers': model/encoder.h */
    size_t encoder_tensors_count;         /* 0: a decoder, or vocab_only */
    float logit_cap;                      /* c: logits x become c · tanh(x / c); 0: they don't */
    size_t rope_dim;                      /* rotated part of head_dim; the largest: see model_rope_dim */
    enum model_rope_layout rope_layout;
    struct model_rope rope[MODEL_ROPES]; /* base 0: the model has no such layers */
    const float *rope_freq_factors;      /* a divisor for each global frequency, infinite where it is 0; NULL: none */
    const float *rope_long_factors;      /* MODEL_ROPE_LONG: those for a longer context than the original */
    struct model_tensor embedding;       /* [vocab_size, hidden] */
    struct model_tensor output_norm;
    struct model_tensor output; /* [vocab_size, hidden]; data equals embedding's when tied */
    bool tied;
    struct model_layer *layer; /* [layers + predictors] */
    size_t weights_bytes;      /* of all tensors, each once, but for the prediction heads */
    uint8_t hash[32];          /* BLAKE2b over the hyper-parameters and every tensor's type, shape and a fixed
                                * sample of its bytes: cheap, tells models apart; not a file digest. With
                                * vocab_only it covers the hyper-parameters alone */
    /* Special ids. */
    int32_t bos_id;       /* -1: none */
    bool add_bos;         /* a raw prompt gets it in front */
    uint32_t eos_ids[16]; /* the set that ends generation; the first is the templates' eos_token */
    size_t eos_count;
    bool lists_ends;                                                   /* its folder's eos_token_id has several ids */
    struct model_named_token named_tokens[MODEL_NAMED_TOKENS_MAX + 1]; /* other than bos_token and eos_token */
    struct model_sampling sampling;
    struct vocab *vocab;              /* NULL when the folder has no tokenizer */
    struct vocab_tokenizer tokenizer; /* how to tokenise; kind NONE when there is none */
    const char *chat_template;        /* Jinja source, NULL: none */
    size_t chat_template_length;
    const char *tool_template; /* the template named tool_use: for chats that bring tools; NULL: none of its own */
    size_t tool_template_length;
    void *owner; /* mappings and texts, private to model/ */
};

struct model_options {
    bool vocab_only;    /* for routers: no weights are needed, tensors stay absent */
    bool samples_files; /* the hash covers the weights even so (model/sample.h) */
    bool takes_onnx;    /* ONNX Runtime computes, so the model must be a graph; else only vocab_only opens one */
    bool is_legacy;     /* an embedding model's or reranker's texts get the ids that 0.3.0 gave them */
};

static inline struct model_sizes model_layer_sizes(const struct model_desc *desc, const struct model_layer *layer)
{
    return (struct model_sizes){.head_dim = layer->own.head_dim != 0 ? layer->own.head_dim : desc->head_dim,
                                .kv_heads = layer->own.kv_heads != 0 ? layer->own.kv_heads : desc->kv_heads,
                                .ffn = layer->own.ffn != 0 ? layer->own.ffn : desc->ffn};
}

/* The rotated part of the heads of layers with that rotation. */
static inline size_t model_rope_dim(const struct model_desc *desc, unsigned rope)
{
    return desc->rope[rope].dim != 0 ? desc->rope[rope].dim : desc->rope_dim;
}

/* The divisors of the global frequencies in an engine with that context; NULL: none. They are chosen once, not when a
 * text outgrows the original context, so that a token's keys never change. Caches must tell the two choices apart. */
static inline const float *model_rope_factors(const struct model_desc *desc, size_t context_tokens)
{
    const bool is_long = context_tokens > desc->rope[MODEL_ROPE_GLOBAL].original_context;
    return desc->rope_long_factors != NULL && is_long ? desc->rope_long_factors : desc->rope_freq_factors;
}

/* The head of q and k that a recurrent layer's value head uses. Formats differ in it, and the columns of a quantised
 * ROLE_O can't be reordered. */
static inline size_t model_key_head(const struct model_recurrent *recurrent, size_t value_head)
{
    return recurrent->tiled ? value_head % recurrent->key_heads
                            : value_head / (recurrent->value_heads / recurrent->key_heads);
}

/* Numbers that an embedding model or a reranker gives for a text; 0: it generates text. */
size_t model_vector_length(const struct model_desc *desc);
/* The types of its weights: bit 1 << type for each. */
uint32_t model_types(const struct model_desc *desc);

MUST_CHECK enum status model_open(const char *path, const struct model_options *options, struct model_desc **out,
                                  struct error *error);
/* What a folder's configuration says without its weights: an error is what model_open would say. */
MUST_CHECK enum status model_check_folder(const char *path, struct error *error);
/* How many of a GGUF's first bytes say all but the weights: vocab_only reads no others. `begin` has them at least. */
MUST_CHECK enum status model_head_bytes(struct bytes begin, uint64_t *bytes, struct error *error);
void model_close(struct model_desc *desc);
/* These bytes of a tensor, or all with NULL, won't be needed soon: their pages are given back, and read again if they
 * are. For data that is no file's it does nothing. */
void model_release(const struct model_desc *desc, const uint8_t *data, size_t length);
/* Tells the model's files, as they were when it was opened, from all others and from what a change makes of them. False:
 * it isn't of files. */
bool model_files_id(const struct model_desc *desc, uint8_t out[32]);
/* The id that model_open would give the path, from its name alone. */
void model_id_of_path(const char *path, char *out, size_t out_length);

#endif
