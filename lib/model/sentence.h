/* model/sentence: the pipeline around an embedding model or a reranker, as sentence-transformers saves it.
 *
 *   prompt, lower case, length │ the model, pooling, Dense and Normalize steps │ dimensions, a reranker's activation
 *           router             │                    engine                     │               router
 *
 * Releases up to 0.3.0 knew only the pooling and an encoder's max_seq_length, and models that they deployed must keep their
 * vectors. So the rest changes nothing else in a description, and routers choose for each model whether to follow it. */
#ifndef SHOAL_MODEL_SENTENCE_H
#define SHOAL_MODEL_SENTENCE_H

#include "model/desc.h"

enum { SENTENCE_STEPS_MAX = 8, SENTENCE_PROMPTS_MAX = 1024, SENTENCE_WIDTH_MAX = 65535 };

/* The last two are not monotonic, so rerankers don't have them. */
enum sentence_activation {
    SENTENCE_SIGMOID,
    SENTENCE_IDENTITY,
    SENTENCE_TANH,
    SENTENCE_RELU,
    SENTENCE_GELU,
    SENTENCE_SILU
};

/* A Dense step: activation(weight · x + bias), plus x with a residual. The tensors have no data with vocab_only. */
struct sentence_step {
    size_t inputs, outputs;
    bool normalizes_input, has_residual;
    enum sentence_activation activation;
    struct model_tensor weight, bias;
    struct model_tensor residual; /* projects that x, if the sizes differ */
};

struct sentence_prompt {
    const char *name, *text;
};

struct sentence {
    struct sentence_step steps[SENTENCE_STEPS_MAX];
    size_t steps_count;
    bool normalizes;    /* the last step is Normalize */
    bool names_pooling; /* otherwise the description has a guess */
    /* The rest is empty with model_options.is_legacy. */
    struct sentence_prompt *prompts;
    size_t prompts_count;
    const struct sentence_prompt *default_prompt; /* NULL: none */
    bool skips_prompt;                            /* pooling leaves its tokens out */
    bool lowers;                                  /* the tokenizer begins by lowering the case */
    bool truncates_left;
    size_t tokens_max;                   /* of a text; 0: the model's context */
    size_t dimensions;                   /* that a vector keeps; 0: all */
    enum sentence_activation activation; /* of a reranker's score */
    const char *fault, *own_fault;       /* read them with sentence_fault */
};

/* An empty one for a model that has none. */
const struct sentence *sentence_of(const struct model_desc *desc);
/* Why shoal can't follow the pipeline; NULL: it can. `is_foreign`: another server or a graph computes the model. */
const char *sentence_fault(const struct model_desc *desc, bool is_foreign);
/* An ONNX graph's folder may lack the files of the model that it was exported from. */
static inline bool sentence_guesses_pooling(const struct model_desc *desc)
{
    return desc->is_onnx && desc->pooling == MODEL_POOLING_MEAN && !sentence_of(desc)->names_pooling;
}
#define SENTENCE_POOLING_CURE                                                                                          \
    "no modules.json says how its vectors are pooled: give --engine-arg=--pooling=mean, cls or last, as its card says"
/* NULL: there is none of that name. */
const struct sentence_prompt *sentence_find_prompt(const struct sentence *sentence, struct bytes name);
double sentence_activate(enum sentence_activation activation, double x);

#endif
