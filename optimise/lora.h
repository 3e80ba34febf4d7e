/* optimise/lora: the parameters of a LoRA (Hu et al., 2021) on all seven matrices of every layer, and their PEFT files.
 *
 * The parameters are one array of floats, and so are a gradient and an optimiser's moments; struct lora is their common
 * layout. The outputs of q and k lie in halves, as in a Hugging Face folder, whatever the model's file has. Pure. */
#ifndef SHOAL_OPTIMISE_LORA_H
#define SHOAL_OPTIMISE_LORA_H

#include "base/buf.h"
#include "optimise/matrix.h"

enum { LORA_SCALE = 2 /* alpha / rank */, LORA_RANK_MAX = 128 };

struct lora {
    const struct model_desc *desc;
    size_t rank;
    size_t count, layer_count;   /* of parameters */
    size_t at[ROLE_PLAIN_COUNT]; /* within a layer's */
};

/* A product y = x · Wᵀ gains LORA_SCALE · x · aᵀ · b. */
struct lora_pair {
    struct matrix a, b; /* [rank, inputs] and [rank, outputs] */
};

bool lora_adapts(enum model_role role);
/* Where a row of the model's q or k lies if its heads are in halves. */
size_t lora_row_in_halves(const struct model_desc *desc, size_t row);
void lora_init(struct lora *lora, const struct model_desc *desc, size_t rank);
struct lora_pair lora_pair(const struct lora *lora, float *parameters, size_t layer, enum model_role role);
/* As PEFT begins: a is random and b is zero, so the model is unchanged. */
void lora_start(const struct lora *lora, float *parameters, uint64_t seed);
/* Append adapter_config.json and adapter_model.safetensors. */
void lora_write_config(const struct lora *lora, const char *base_name, struct buf *out);
void lora_write_weights(const struct lora *lora, float *parameters, struct buf *out);

#endif
