/* optimise/job: what the steps of a quantisation share. Private to quantize.c, calibrate.c, search.c and export.c. */
#ifndef SHOAL_OPTIMISE_JOB_H
#define SHOAL_OPTIMISE_JOB_H

#include "model/gguf_write.h"
#include "optimise/hessian.h"
#include "optimise/quantize.h"
#include "optimise/store.h"

struct job {
    const struct quantize_config *config;
    const struct model_desc *desc;
    struct cores cores;
    struct store store;
    struct mix mix;
    struct gguf_list values; /* the output's metadata, but for its type */
    float *rope_factors;     /* for rope_freqs.weight; NULL: there is none */
    float *held_out_stream;  /* the original's input to its last layer, on the held-out texts */
};

/* calibrate.c: rounds every matrix to each of its rungs, into the store, and fills in their losses. */
MUST_CHECK enum status calibrate_run(struct job *job, struct error *error);
/* The matrix on a rung: from the store, or the original if it has that type. A stack from the store is one matrix of all its rows. *map is to be unmapped. */
MUST_CHECK enum status calibrate_tensor(const struct job *job, const struct mix_matrix *matrix, size_t rung,
                                        struct model_tensor *out, struct file_map *map, struct error *error);

/* search.c: compares a model with the original on the held-out texts, a layer at a time. Fills the result's figures. */
MUST_CHECK enum status search_measure(struct job *job, const struct model_desc *candidate,
                                      const struct progress *progress, struct quantize_result *result,
                                      struct error *error);
/* Chooses the rungs. `bytes_max` is for the matrices alone. */
MUST_CHECK enum status search_run(struct job *job, uint64_t bytes_max, struct error *error);

/* export.c: makes the metadata, and checks with a file at `path` that a GGUF can say what the model computes. */
MUST_CHECK enum status export_prepare(struct job *job, const char *path, struct error *error);
/* Of the file, with the rungs that are chosen. */
uint64_t export_bytes(const struct job *job);
MUST_CHECK enum status export_write(const struct job *job, const char *path, struct error *error);

#endif
