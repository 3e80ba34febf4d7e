/* cli/optimise/distill: the parts of `shoal distill`.
 *
 *   check ──▶ read the prompts ──▶ the teacher answers ──┬──▶ train ──▶ write the adapter
 *                                                        └──▶ export
 *
 * All that can be refused is refused before any weights are loaded, and only one model is in memory at a time. */
#ifndef SHOAL_CLI_OPTIMISE_DISTILL_H
#define SHOAL_CLI_OPTIMISE_DISTILL_H

#include "base/options/opts.h"
#include "cli/optimise/prompts.h"
#include "optimise/teacher.h"
#include "router/openai/text_model.h"

struct distill_options {
    const char *student, *teacher, *output, *export;
    struct opts_list prompts;
    const char *tenant, *model, *dir, *device;
    int64_t max_prompts, max_tokens, context, rank, epochs, batch, seed, threads;
    double temperature, learning_rate;
    bool keep, json;
};

/* What is learnt from. The arrays have the same order, with the held-out prompts first. */
struct distill_data {
    struct text_model *words; /* the teacher's */
    struct prompts prompts;
    struct corpus ids;
    struct example *examples;
    size_t held_out;
};

/* distill_data.c: fills all but the examples, and says on standard error what was left out. `output` names the store. */
MUST_CHECK enum status distill_data_read(const struct distill_options *options, const char *output, uint32_t context,
                                         struct distill_data *data, struct error *error);
/* A tenant's recordings change all the time, so a run keeps a copy of those that it began with. */
MUST_CHECK enum status distill_data_keep(const struct distill_options *options, const struct distill_data *data,
                                         const struct store *store, struct error *error);
/* Whether that model's template and tokenizer make the same IDs of the first prompt. */
bool distill_data_reads_alike(const struct distill_data *data, const char *model_path);
void distill_data_free(struct distill_data *data);

/* distill_export.c: writes the prompts and answers into the folder, for TRL and for DeepSpeed-Chat. An answer that was
 * cut off is left out, since a trainer would teach it as a whole one. */
struct distill_counts {
    size_t training, held_out, cut_off;
};
MUST_CHECK enum status distill_export(const struct distill_data *data, const char *folder,
                                      struct distill_counts *counts, struct error *error);

#endif
