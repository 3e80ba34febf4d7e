/* optimise/merge: a model with a LoRA adapter added into its weights, for where no adapter can go, as in a draft model. */
#ifndef SHOAL_OPTIMISE_MERGE_H
#define SHOAL_OPTIMISE_MERGE_H

#include "model/formats/adapter.h"

struct merge {
    struct model_desc
        desc; /* the adapted matrices are in memory, in F32; all else is the base's. Not for model_close */
    float *weights;
    struct adapter_fit fit;
};

/* The base must outlive it. To be freed in any case. */
MUST_CHECK enum status merge_init(struct merge *merge, const struct model_desc *base, const struct adapter *adapter,
                                  struct error *error);
void merge_free(struct merge *merge); /* a zeroed one is fine */

#endif
