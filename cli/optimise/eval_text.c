/* eval_text: scores both sides on each text, and holds each text's figures against the gates. */
#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "cli/optimise/eval.h"
#include "cli/optimise/figures.h"
#include "cli/optimise/texts.h"

/* Appends the text's chunks. A NULL path is the built-in text. */
static enum status read_text(const struct eval_options *options, const char *path, const struct model_desc *desc,
                             struct corpus *corpus, struct error *error)
{
    const size_t scored = corpus->scored, chunks_max = options->chunks > 0 ? (size_t)options->chunks : SIZE_MAX;
    const enum status status =
        texts_read(path, corpus_held_out(), desc, (uint32_t)options->context, chunks_max, corpus, error);
    if (status == STATUS_OK && corpus->scored == scored) {
        return error_set(error, STATUS_INVALID,
                         "%s: there is nothing to score: a chat must end with an assistant's message",
                         path != NULL ? path : "the built-in text");
    }
    return status;
}

static enum status score(const struct eval_side *sides, const struct corpus *corpus, struct eval_report *report,
                         struct compare_token *tokens, struct error *error)
{
    struct forward_config configs[EVAL_SIDES];
    for (size_t i = 0; i < EVAL_SIDES; i++) {
        const struct run_options *run = &sides[i].run;
        const struct model_desc *desc = sides[i].model.desc;
        if (desc != NULL && corpus->longest > desc->context_tokens) {
            return error_set(error, STATUS_INVALID, "%s has a context of only %zu tokens: lower --context",
                             sides[i].name, desc->context_tokens);
        }
        if (run->attention != DECODER_DENSE && corpus->longest <= DECODER_DENSE_TOKENS + 1) {
            return error_set(error, STATUS_INVALID,
                             "attention is sparse only after %d tokens, and the longest chunk has %u: give a longer "
                             "--text and a --context such as 8192",
                             DECODER_DENSE_TOKENS, corpus->longest);
        }
        configs[i] = (struct forward_config){.desc = desc,
                                             .corpus = corpus,
                                             .kv_type = (enum decoder_kv_type)run->kv_type,
                                             .attention = (enum decoder_attention)run->attention,
                                             .threads = (unsigned)run->threads,
                                             .device = run->device,
                                             .adapter_path = sides[i].model.adapter_path,
                                             .adapter_digest = sides[i].model.adapter,
                                             .ranks = run->ranks,
                                             .stages = run->stages};
    }
    const struct forward_config *reference = sides[EVAL_REFERENCE].name != NULL ? &configs[EVAL_REFERENCE] : NULL;
    return compare_models(&configs[EVAL_MODEL], reference, &report->meter.progress, tokens, error);
}

static void apply_gates(const struct eval_options *options, const struct figures_row *row, struct eval_report *report)
{
    report->has_gate |= !isnan(options->max_kl) || !isnan(options->min_top1);
    if (row->figures.kl.value > options->max_kl) {
        buf_printf(&report->failures, "KL divergence on %s is %.4g, above --max-kl %g\n", row->name,
                   row->figures.kl.value, options->max_kl);
    }
    if (row->figures.top1.value < options->min_top1) {
        buf_printf(&report->failures, "top-1 agreement on %s is %.4g, below --min-top1 %g\n", row->name,
                   row->figures.top1.value, options->min_top1);
    }
}

enum status eval_text_run(const struct eval_options *options, const struct eval_side *sides, struct eval_report *report,
                          struct error *error)
{
    const struct model_desc *model = sides[EVAL_MODEL].model.desc, *reference = sides[EVAL_REFERENCE].model.desc;
    const size_t count = MAX_OF(options->texts.count, (size_t)1);
    struct figures_row rows[OPTS_LIST_MAX];
    size_t begins[OPTS_LIST_MAX + 1] = {0}; /* of each text's scored tokens */
    struct corpus corpus;
    corpus_init(&corpus);
    enum status status = reference != NULL ? compare_check(model, reference, error) : STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && i < count; i++) {
        const char *path = options->texts.count > 0 ? options->texts.items[i] : NULL;
        rows[i].name = path != NULL ? path : "built-in";
        status = read_text(options, path, reference != NULL ? reference : model, &corpus, error);
        begins[i + 1] = corpus.scored;
    }
    struct compare_token *tokens = mem_new_array(struct compare_token, corpus.scored);
    if (status == STATUS_OK) {
        status = score(sides, &corpus, report, tokens, error);
    }
    for (size_t i = 0; status == STATUS_OK && i < count; i++) {
        rows[i].figures = compare_sum(tokens + begins[i], begins[i + 1] - begins[i]);
        apply_gates(options, &rows[i], report);
    }
    progress_line_erase(&report->meter.line);
    if (status == STATUS_OK && report->is_json) {
        const struct compare_figures all = compare_sum(tokens, corpus.scored);
        figures_write(&all, rows, count, reference != NULL, &report->json);
    } else if (status == STATUS_OK) {
        figures_print(rows, count, reference != NULL);
        (void)fputs(options->golden != NULL ? "\n" : "", stdout);
    }
    mem_free(tokens);
    corpus_free(&corpus);
    return status;
}
