/* types: weights of every type, packed for the kernels and as floats.
 *
 * A quantised type is a file of its own (q6_k.h: its form, and how its file's blocks are read), a line in the list here,
 * and one in MODEL_TYPES (model/desc.h). Everything else follows from the form. Pure; no function fails. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_TYPES_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_TYPES_H

#include "model/desc.h"
#include "worker/engine/compute/types/fp8.h"
#include "worker/engine/compute/types/iq4_nl.h"
#include "worker/engine/compute/types/iq4_xs.h"
#include "worker/engine/compute/types/mxfp4.h"
#include "worker/engine/compute/types/q2_k.h"
#include "worker/engine/compute/types/q3_k.h"
#include "worker/engine/compute/types/q4_0.h"
#include "worker/engine/compute/types/q4_1.h"
#include "worker/engine/compute/types/q4_k.h"
#include "worker/engine/compute/types/q5_0.h"
#include "worker/engine/compute/types/q5_1.h"
#include "worker/engine/compute/types/q5_k.h"
#include "worker/engine/compute/types/q6_k.h"
#include "worker/engine/compute/types/q8_0.h"

/* Those that the kernels know by their form alone: on GPUs, and on CPUs. */
#define TYPES_DEVICE_WIDE(X)                                                                                           \
    X(Q6_K, q6_k)                                                                                                      \
    X(Q5_0, q5_0)                                                                                                      \
    X(Q5_1, q5_1)                                                                                                      \
    X(Q4_K, q4_k)                                                                                                      \
    X(Q5_K, q5_k)
#define TYPES_WIDE(X)                                                                                                  \
    TYPES_DEVICE_WIDE(X)                                                                                               \
    X(MXFP4, mxfp4)                                                                                                    \
    X(IQ4_NL, iq4_nl)                                                                                                  \
    X(IQ4_XS, iq4_xs)                                                                                                  \
    X(Q3_K, q3_k)                                                                                                      \
    X(Q2_K, q2_k)
/* Those with tiles of their own. */
#define TYPES_NARROW(X)                                                                                                \
    X(Q8_0, q8_0)                                                                                                      \
    X(Q4_0, q4_0)                                                                                                      \
    X(Q4_1, q4_1)
#define TYPES_DEVICE(X)    TYPES_NARROW(X) TYPES_DEVICE_WIDE(X)
#define TYPES_QUANTISED(X) TYPES_NARROW(X) TYPES_WIDE(X)

/* The type whose packs are the same. */
TYPE_INLINE enum model_type types_packed_as(const enum model_type type)
{
    return type == MODEL_MXFP4_HF ? MODEL_MXFP4 : type;
}

#define TYPES_BIT(type, name) | 1u << MODEL_##type

TYPE_INLINE bool types_run_on_devices(const enum model_type type)
{
    return type <= MODEL_BF16 || ((0u TYPES_DEVICE(TYPES_BIT)) >> type & 1) != 0;
}

#define TYPES_FORM_CASE(type, name)                                                                                    \
    case MODEL_##type:                                                                                                 \
        return name##_form();

/* bits 0: the weights are floats, pack[k][16 rows] in their own type, or as fp8.h says. */
TYPE_INLINE struct type_form types_form(const enum model_type type)
{
    const struct type_form floats = {1, 0, 0, false, TYPE_SCALES_NONE, 0, TYPE_TABLE_NONE};
    switch (types_packed_as(type)) {
        TYPES_QUANTISED(TYPES_FORM_CASE)
    default:
        return floats;
    }
}

#ifndef __CUDACC__
/* Of 16 rows. */
size_t types_pack_bytes(enum model_type type, size_t columns);
/* rows[o]: where a row of the tensor begins in the file, NULL: `to` keeps its zeros there. */
void types_pack_rows(const struct model_tensor *tensor, const uint8_t *const rows[16], uint8_t *to);
/* Row `row` of a pack as floats, [columns]: what the file's weights are, each rounded once at most. */
void types_unpack(enum model_type type, const uint8_t *pack, size_t row, size_t columns, float *out);
/* The same of a row in the file. */
void types_row(const struct model_tensor *tensor, const uint8_t *row, float *out);
#endif

#endif
