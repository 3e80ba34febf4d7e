/* optimise/quantize: from a model in floats to a smaller GGUF, with a measure of what was lost.
 *
 *   check ──▶ calibrate and round, layer by layer ──▶ [choose types by measured effect] ──▶ write ──▶ measure ──▶ rename
 *
 * All that can be refused is refused first. Memory holds one layer at a time, with its statistics and the texts'
 * activations. Finished work is kept beside the output (optimise/store), and the same call resumes from it. The output
 * appears whole or not at all, and has the same bytes with any number of threads. */
#ifndef SHOAL_OPTIMISE_QUANTIZE_H
#define SHOAL_OPTIMISE_QUANTIZE_H

#include "optimise/compare.h"
#include "optimise/mix.h"

enum { QUANTIZE_TEXTS_MAX = 2 };

struct quantize_config {
    const struct model_desc *desc;
    const char *output;
    const struct mix_preset *preset;  /* NULL: types are chosen within these bounds: */
    double max_kl;                    /* on each held-out text; 0: none */
    uint64_t max_bytes;               /* 0: none */
    const struct corpus *calibration; /* chunks of CORPUS_CONTEXT at most */
    bool is_quick;                    /* rounds without it */
    /* Texts that are not calibrated on, one after the other, and how many scored tokens each has. */
    const struct corpus *held_out;
    size_t texts_tokens[QUANTIZE_TEXTS_MAX], texts_count;
    unsigned threads; /* 0: all cores */
    const struct progress *progress;
};

struct quantize_result {
    uint64_t bytes, weights;
    size_t matrices[MODEL_TYPE_COUNT]; /* by type */
    struct compare_figures all, texts[QUANTIZE_TEXTS_MAX];
    bool is_resumed;
};

/* What quantize_run would say about the model and the output; it needs no texts. */
MUST_CHECK enum status quantize_check(const struct quantize_config *config, struct error *error);
MUST_CHECK enum status quantize_run(const struct quantize_config *config, struct quantize_result *out,
                                    struct error *error);

#endif
