/* optimise/train: trains a student's LoRA on examples, with Adam (Kingma and Ba, 2015).
 *
 * The learning rate rises over the first twentieth of the steps and then falls to zero; gradients are clipped to a norm of
 * 1. Threads take whole examples, whose gradients are added in the batch's order. The state goes into a store now and then,
 * and a call with the same settings goes on from there. So the result has the same bytes with any number of threads and
 * after any interruption. */
#ifndef SHOAL_OPTIMISE_TRAIN_H
#define SHOAL_OPTIMISE_TRAIN_H

#include "optimise/store.h"
#include "optimise/student.h"

enum { TRAIN_BATCH_MAX = 64 };

/* The student's figures at one point of its training. KL divergences are means over tokens. */
struct train_report {
    uint64_t step, steps;
    double training_kl; /* since the report before; 0 at step 0 */
    double kl, agreement;
    uint64_t tokens; /* that those two were measured on: the answers to the held-out prompts */
};

struct train_config {
    struct lora lora;
    size_t epochs, batch;
    double learning_rate;
    uint64_t seed;
    unsigned threads; /* 0: all cores. No more than `batch` work, nor more than have memory */
    const struct progress *progress;
    /* Called before the first step, after the last, and in between. A run that resumes repeats its first and latest. */
    void (*report)(void *context, const struct train_report *report);
    void *context;
};

struct train_result {
    float *parameters; /* mem_free */
    struct train_report before, after;
    uint64_t resumed_step; /* 0: it began afresh */
};

/* NO_MEMORY: not even one thread can train on examples of so many tokens. */
MUST_CHECK enum status train_check(const struct train_config *config, size_t tokens_max, struct error *error);
/* The first `held_out` examples are only measured; there is at least one of each kind. The store's key stands for the
 * examples. INVALID: the training has diverged. */
MUST_CHECK enum status train_run(const struct train_config *config, const struct example *examples, size_t count,
                                 size_t held_out, const struct store *store, struct train_result *out,
                                 struct error *error);

#endif
