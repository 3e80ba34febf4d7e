/* student: see student.h. Each matrix is kept twice, since the kernels multiply in one orientation only. */
#include "optimise/student.h"

#include "base/check.h"
#include "base/mem.h"
#include "model/family.h"
#include "model/features.h"
#include "model/roles.h"
#include "optimise/rounding.h"
#include "worker/engine/compute/rope.h"

enum status student_check(const struct model_desc *desc, struct error *error)
{
    if (desc->pooling != MODEL_POOLING_NONE) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s is an embedding model or a reranker; a student must generate text", desc->path);
    }
    const unsigned known = FAMILY_WINDOWED | FAMILY_SWITCHED | FAMILY_QK_NORM | FAMILY_TIED;
    const char *lack = model_features(desc) != 0              ? model_feature_beyond(desc, 0)
                       : (desc->family->traits & ~known) != 0 ? "its layers"
                       : desc->act != MODEL_ACT_SILU          ? "its activation function"
                       : desc->logit_cap != 0                 ? "its cap on logits"
                                                              : NULL;
    return lack == NULL
               ? STATUS_OK
               : error_set(error, STATUS_UNSUPPORTED,
                           "cannot train %s (%s): the trainer does not compute %s. It supports llama, mistral, "
                           "qwen2, qwen3 and smollm3; --export writes the data for another trainer",
                           desc->path, desc->architecture, lack);
}

uint64_t student_bytes(const struct model_desc *desc)
{
    uint64_t weights = 0;
    for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
        weights += (uint64_t)model_dim(desc, model_role(role)->rows) * model_dim(desc, model_role(role)->columns);
    }
    return 2 * sizeof(float) * (desc->layers * weights + (uint64_t)desc->vocab_size * desc->hidden);
}

/* mem_free. */
static float *read_tensor(const struct model_desc *desc, const struct model_tensor *tensor, bool is_rotated)
{
    float *values = mem_new_array(float, tensor->rows * tensor->columns);
    for (size_t row = 0; row < tensor->rows; row++) {
        rounding_read_row(tensor, row, values + row * tensor->columns);
    }
    model_release(desc, NULL, 0);
    if (is_rotated) {
        const bool is_vector = tensor->rows == 1;
        const size_t count = is_vector ? tensor->columns : tensor->rows, width = is_vector ? 1 : tensor->columns;
        float *unsorted = mem_dup(values, count * width * sizeof(float));
        for (size_t i = 0; i < count; i++) {
            memcpy(values + lora_row_in_halves(desc, i) * width, unsorted + i * width, width * sizeof(float));
        }
        mem_free(unsorted);
    }
    return values;
}

static void read_matrix(const struct model_desc *desc, const struct model_tensor *tensor, bool is_rotated,
                        struct student_matrix *out)
{
    const struct matrix weights = matrix_of(read_tensor(desc, tensor, is_rotated), tensor->rows, tensor->columns);
    matrix_pack(&out->forward, matrix_transposed(weights));
    matrix_pack(&out->backward, weights);
    mem_free(weights.data);
}

static float *make_angles(const struct model_desc *desc, unsigned rope, size_t tokens)
{
    const size_t half = desc->rope_dim / 2;
    double frequencies[BACKEND_HEAD_DIM_MAX];
    float *angles = mem_new_array(float, tokens * 3 * half);
    CHECK(half <= BACKEND_HEAD_DIM_MAX);
    rope_frequencies(desc, rope, frequencies);
    for (size_t token = 0; token < tokens; token++) {
        float *own = angles + token * 3 * half;
        rope_angles(frequencies, half, rope_magnitude(&desc->rope[rope]), (uint32_t)token, own, own + half);
        for (size_t i = 0; i < half; i++) {
            own[2 * half + i] = -own[half + i];
        }
    }
    return angles;
}

struct student *student_new(const struct lora *lora, const struct backend *backend, size_t tokens_max,
                            const struct progress *progress)
{
    const struct model_desc *desc = lora->desc;
    struct student *student = mem_new(struct student);
    *student = (struct student){.desc = desc,
                                .backend = backend,
                                .lora = *lora,
                                .tokens_max = tokens_max,
                                .layers = mem_new_array(struct student_layer, desc->layers),
                                .output_norm = read_tensor(desc, &desc->output_norm, false)};
    read_matrix(desc, &desc->output, false, &student->output);
    for (size_t layer = 0; layer < desc->layers; layer++) {
        const struct model_layer *from = &desc->layer[layer];
        struct student_layer *to = &student->layers[layer];
        progress_tell(progress, "loading the student's layer", layer, desc->layers);
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            if (lora_adapts(role)) {
                read_matrix(desc, &from->tensor[role], model_role(role)->rotated, &to->matrix[role]);
            } else if (from->tensor[role].data != NULL) {
                to->vector[role] = read_tensor(desc, &from->tensor[role], model_role(role)->rotated);
            }
        }
        if (student->angles[from->rope] == NULL) {
            student->angles[from->rope] = make_angles(desc, from->rope, tokens_max);
        }
    }
    return student;
}

static void free_matrix(struct student_matrix *matrix)
{
    matrix_packed_free(&matrix->forward);
    matrix_packed_free(&matrix->backward);
}

void student_free(struct student *student)
{
    if (student == NULL) {
        return;
    }
    for (size_t layer = 0; layer < student->desc->layers; layer++) {
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            free_matrix(&student->layers[layer].matrix[role]);
            mem_free(student->layers[layer].vector[role]);
        }
    }
    for (size_t rope = 0; rope < MODEL_ROPES; rope++) {
        mem_free(student->angles[rope]);
    }
    free_matrix(&student->output);
    mem_free(student->output_norm);
    mem_free(student->layers);
    mem_free(student);
}
