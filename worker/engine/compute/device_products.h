/* device_products: how a device multiplies by BF16 and F16 weights, and how it attends. Plain data, chosen once at start
 * (probe_device). */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DEVICE_PRODUCTS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DEVICE_PRODUCTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "model/desc.h"
#include "worker/engine/compute/kv_format.h"
#include "worker/runner/device_warning.h"

/* From the slowest to the fastest. On each, a row's bits don't depend on its batch; the upper two have the same bits. */
enum device_rung {
    DEVICE_RUNG_EXACT, /* the CPU's arithmetic */
    DEVICE_RUNG_FIXED, /* tensor cores, always with DEVICE_SIZE_FIXED */
    DEVICE_RUNG_TUNED  /* tensor cores, with an algorithm for each size */
};

enum {
    DEVICE_SIZES = 9,      /* token counts that products are padded to */
    DEVICE_SIZE_FIXED = 2, /* an index of them */
    DEVICE_SIZE_MAX = 2048,
    DEVICE_SHAPES_MAX = 64
};

struct device_algorithm {
    uint64_t opaque[8];
};

struct device_shape {
    enum model_type type;
    size_t rows, columns; /* rows: whole packs, of all matrices that are multiplied as one */
    size_t tokens_max;    /* larger sizes than this needs are not tested */
    struct device_algorithm algorithm[DEVICE_SIZES];
    double seconds[DEVICE_SIZES]; /* of one product; 0: the size has no algorithm */
};

struct device_products {
    enum device_rung rung;
    char why[200]; /* it is not on the highest one */
    bool tensor_attention;
    uint64_t version, hash; /* the library's, and of its results */
    size_t shapes_count;
    struct device_shape shapes[DEVICE_SHAPES_MAX];
    struct device_warning warning;
};

static inline const char *device_rung_name(enum device_rung rung)
{
    return rung == DEVICE_RUNG_TUNED ? "tuned" : rung == DEVICE_RUNG_FIXED ? "fixed" : "exact";
}

static inline size_t device_size(size_t index)
{
    static const size_t sizes[DEVICE_SIZES] = {16, 64, 128, 256, 512, 768, 1024, 1536, DEVICE_SIZE_MAX};
    return sizes[index];
}

/* The index of the smallest size that holds so many tokens, or else of the largest. */
static inline size_t device_size_for(size_t tokens)
{
    size_t size = 0;
    while (size + 1 < DEVICE_SIZES && device_size(size) < tokens) {
        size++;
    }
    return size;
}

/* Whether attention on tensor cores has a kernel for the model. */
static inline bool device_attention_fits(const struct model_desc *desc, enum decoder_kv_type kv_type)
{
    return (desc->head_dim == 64 || desc->head_dim == 128) && desc->q_heads <= 64 * desc->kv_heads &&
           (kv_type == DECODER_KV_F16 || kv_type == DECODER_KV_BF16);
}

static inline bool device_type_is_half(enum model_type type)
{
    return type == MODEL_BF16 || type == MODEL_F16;
}

/* NULL: it is not listed. */
static inline const struct device_shape *device_shape_of(const struct device_products *products, enum model_type type,
                                                         size_t rows, size_t columns)
{
    for (size_t i = 0; i < products->shapes_count; i++) {
        const struct device_shape *shape = &products->shapes[i];
        if (shape->type == type && shape->rows == rows && shape->columns == columns) {
            return shape;
        }
    }
    return NULL;
}

#endif
