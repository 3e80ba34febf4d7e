/* optimise/mix: which type each matrix of a model gets: by a preset, or the least harmful mix within a size.
 *
 * Presets follow llama-quantize's, so that a name means the same size. Otherwise each matrix has a ladder of types. The
 * harm of a rung is predicted as the matrix's sensitivity times the error of its outputs, and bytes go where they remove
 * the most harm. Pure. */
#ifndef SHOAL_OPTIMISE_MIX_H
#define SHOAL_OPTIMISE_MIX_H

#include "model/view.h"

enum { MIX_RUNGS_MAX = 8 };

/* Roles beside those of a layer. A tied embedding is the output. */
enum { MIX_EMBEDDING = ROLE_COUNT, MIX_OUTPUT, MIX_ROLES };

struct mix_rung {
    enum model_type type;
    uint64_t bytes; /* in the file, with padding */
    double loss;    /* optimise/rounding's */
};

struct mix_matrix {
    char name[48];              /* in a GGUF */
    size_t layer;               /* the model's number of layers for the embedding, and one more for the output */
    unsigned role;              /* enum model_role, or one of the above */
    struct model_tensor source; /* a stack counts as one matrix */
    bool has_gate;              /* its first half is ROLE_GATE, in families whose GGUFs have it so */
    struct mix_rung rungs[MIX_RUNGS_MAX]; /* by size; a preset has one */
    size_t rungs_count, chosen;
    double sensitivity; /* KL divergence for a loss of 1 */
};

struct mix {
    struct mix_matrix *matrices; /* in the order of the layers, the embedding first and the output last */
    size_t count, layers;
    uint32_t file_type; /* general.file_type of the preset; UINT32_MAX: there is none */
};

struct mix_preset;
/* In any case; NULL: there is no such preset. */
const struct mix_preset *mix_preset_named(const char *name);
#define MIX_PRESET_NAMES "Q4_0, Q4_1, Q4_K_S, Q4_K_M, Q5_0, Q5_1, Q5_K_S, Q5_K_M, Q6_K, Q8_0, F16, BF16 or F32"

/* Without a preset, each matrix gets its whole ladder, which ends with its own type, and stands on the lowest rung. */
void mix_init(struct mix *mix, const struct model_desc *desc, const struct mix_preset *preset);
void mix_free(struct mix *mix);
static inline enum model_type mix_type(const struct mix_matrix *matrix)
{
    return matrix->rungs[matrix->chosen].type;
}
/* Of all tensors of its stack. */
static inline size_t mix_rows(const struct mix_matrix *matrix)
{
    return model_stack_count(&matrix->source) * matrix->source.rows;
}
uint64_t mix_bytes(const struct mix *mix);
/* For general.file_type: the preset's, or that of the type with the most bytes. */
uint32_t mix_file_type(const struct mix *mix);

/* Sets the sensitivities from measurements: the KL divergence when only the matrices of one layer are on their lowest rung,
 * [layers + 2], and when only those of one role are, [ROLE_COUNT]. */
void mix_fit(struct mix *mix, const double *by_layer, const double *by_role);
/* Chooses the rungs. If `bytes_max` is less than the lowest ones take, those stay. */
void mix_choose(struct mix *mix, uint64_t bytes_max);

#endif
