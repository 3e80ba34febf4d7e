/* optimise/student: a model with a LoRA in float32: its loss on an example, and the gradient of that loss.
 *
 * The loss is KL(teacher ‖ student), summed over the answer's tokens. The teacher's likeliest tokens count one by one, and
 * all others together as one more outcome, which makes it a lower bound of the divergence over the whole vocabulary.
 *
 * A student is immutable and shared by threads. Each thread has a pass of its own, and computes whole examples alone, so
 * results do not depend on the number of threads. student.c has the weights, and student_pass.c the arithmetic. */
#ifndef SHOAL_OPTIMISE_STUDENT_H
#define SHOAL_OPTIMISE_STUDENT_H

#include "optimise/example.h"
#include "optimise/lora.h"
#include "optimise/progress.h"

/* A frozen matrix W. Like the LoRA's, the outputs of q and k lie in halves. */
struct student_matrix {
    struct matrix_packed forward, backward; /* Wᵀ and W */
};

struct student_layer {
    struct student_matrix matrix[ROLE_PLAIN_COUNT];
    float *vector[ROLE_PLAIN_COUNT]; /* NULL: the model has none */
};

struct student {
    const struct model_desc *desc;
    const struct backend *backend;
    struct lora lora;
    size_t tokens_max; /* inputs of one example */
    struct student_layer *layers;
    float *output_norm;
    struct student_matrix output;
    float *angles[MODEL_ROPES]; /* [tokens_max][3][rope_dim / 2]: cosines, sines, and negated sines */
};

struct student_score {
    double kl;             /* summed over the tokens */
    size_t tokens, agreed; /* `agreed`: both models have the same likeliest token */
};

/* UNSUPPORTED: the trainer does not compute this family. */
MUST_CHECK enum status student_check(const struct model_desc *desc, struct error *error);
/* The memory of a student, and of each of its passes. */
uint64_t student_bytes(const struct model_desc *desc);
uint64_t student_pass_bytes(const struct lora *lora, size_t tokens_max);

/* Of a model that has passed the check. */
struct student *student_new(const struct lora *lora, const struct backend *backend, size_t tokens_max,
                            const struct progress *progress);
void student_free(struct student *student); /* NULL is fine */

struct student_pass;
struct student_pass *student_pass_new(const struct student *student);
void student_pass_free(struct student_pass *pass); /* NULL is fine */
/* Reads the parameters, and sets `gradient` unless that is NULL. A token that the student lacks is read as zeros. */
struct student_score student_pass_run(struct student_pass *pass, const struct example *example, float *parameters,
                                      float *gradient);

#endif
