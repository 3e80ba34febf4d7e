/* search: measures what each layer and each role costs in KL divergence, and finds the smallest mix that keeps a bound.
 *
 * Predictions only order the steps. Whether a mix keeps the bound is measured, on the held-out texts. */
#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/roles.h"
#include "optimise/job.h"

enum { PROBE_CHUNKS = 4, PROBE_TOKENS = 96, PROBE_SCORED_FROM = 16 };

/* The mean KL divergence must stay this many standard errors below the bound, so that other text of the kind keeps it. */
static const double MARGIN = 2;
static const double SIZE_PRECISION = 1.005;

/* ---- the original with some matrices replaced ---- */

struct variant {
    struct model_desc desc;
    struct file_map *maps;        /* by matrix */
    struct model_tensor **stacks; /* by matrix; NULL: none of its own */
    size_t count;
};

static void variant_init(struct variant *variant, const struct job *job)
{
    *variant = (struct variant){.desc = *job->desc,
                                .maps = mem_new_array(struct file_map, job->mix.count),
                                .stacks = mem_new_array(struct model_tensor *, job->mix.count),
                                .count = job->mix.count};
    variant->desc.layer = mem_dup(job->desc->layer, job->desc->layers * sizeof(struct model_layer));
}

static void variant_free(struct variant *variant)
{
    for (size_t i = 0; i < variant->count; i++) {
        file_unmap(&variant->maps[i]);
        mem_free(variant->stacks[i]);
    }
    mem_free(variant->stacks);
    mem_free(variant->maps);
    mem_free(variant->desc.layer);
}

static enum status variant_replace(struct variant *variant, const struct job *job, size_t index, size_t rung,
                                   struct error *error)
{
    const struct mix_matrix *matrix = &job->mix.matrices[index];
    struct model_desc *desc = &variant->desc;
    struct model_tensor *place = matrix->role == MIX_OUTPUT ? &desc->output : &desc->embedding;
    if (matrix->role < ROLE_COUNT) {
        place = &desc->layer[matrix->layer].tensor[matrix->role];
    }
    const enum status status = calibrate_tensor(job, matrix, rung, place, &variant->maps[index], error);
    const struct model_tensor whole = *place;
    if (matrix->has_gate) {
        desc->layer[matrix->layer].tensor[ROLE_GATE] = view_rows(&whole, 0, whole.rows / 2);
        *place = view_rows(&whole, whole.rows / 2, whole.rows / 2);
    } else if (matrix->source.stack != NULL && whole.stack == NULL) {
        struct model_tensor *stack = variant->stacks[index] = mem_new_array(struct model_tensor, matrix->source.count);
        for (size_t i = 0; i < matrix->source.count; i++) {
            stack[i] = view_rows(&whole, i * matrix->source.rows, matrix->source.rows);
        }
        *place = stack[0];
        place->stack = stack;
        place->count = matrix->source.count;
    }
    if (desc->tied) {
        desc->embedding = desc->output;
    }
    return status;
}

/* ---- measuring ---- */

static struct forward_config layer_config(const struct job *job, const struct model_desc *desc,
                                          const struct corpus *corpus, float *stream, size_t layer)
{
    return (struct forward_config){.desc = desc,
                                   .corpus = corpus,
                                   .kv_type = DECODER_KV_F16,
                                   .threads = job->config->threads,
                                   .stream = stream,
                                   .layer = layer,
                                   .has_head = true};
}

/* Makes *stream the original's input to its last layer. */
static enum status run_original(const struct job *job, const struct corpus *corpus, const struct progress *progress,
                                float **stream, struct error *error)
{
    enum status status = forward_stream(job->desc, corpus, stream, error);
    for (size_t layer = 0; status == STATUS_OK && layer + 1 < job->desc->layers; layer++) {
        const struct forward_config config = layer_config(job, job->desc, corpus, *stream, layer);
        progress_tell(progress, "scoring the original's layer", layer, job->desc->layers);
        status = forward_layers(&config, layer + 1, error);
    }
    return status;
}

/* The candidate runs from config.layer on, and meets the original at the last layer. */
static enum status compare_from(const struct job *job, struct forward_config config, float *original_stream,
                                const struct progress *progress, struct compare_token *tokens, struct error *error)
{
    const size_t last = job->desc->layers - 1;
    const struct forward_config original = layer_config(job, job->desc, config.corpus, original_stream, last);
    enum status status = STATUS_OK;
    for (; status == STATUS_OK && config.layer < last; config.layer++) {
        progress_tell(progress, "scoring the result's layer", config.layer, last + 1);
        status = forward_layers(&config, config.layer + 1, error);
    }
    return status == STATUS_OK ? compare_models(&config, &original, progress, tokens, error) : status;
}

enum status search_measure(struct job *job, const struct model_desc *candidate, const struct progress *progress,
                           struct quantize_result *result, struct error *error)
{
    const struct quantize_config *config = job->config;
    struct compare_token *tokens = mem_new_array(struct compare_token, config->held_out->scored);
    float *stream = NULL;
    enum status status = forward_stream(candidate, config->held_out, &stream, error);
    if (status == STATUS_OK && job->held_out_stream == NULL) {
        status = run_original(job, config->held_out, progress, &job->held_out_stream, error);
    }
    if (status == STATUS_OK) {
        status = compare_from(job, layer_config(job, candidate, config->held_out, stream, 0), job->held_out_stream,
                              progress, tokens, error);
    }
    for (size_t i = 0, first = 0; status == STATUS_OK && i < config->texts_count; first += config->texts_tokens[i++]) {
        result->texts[i] = compare_sum(tokens + first, config->texts_tokens[i]);
        result->all = compare_sum(tokens, config->held_out->scored);
    }
    mem_free(stream);
    mem_free(tokens);
    return status;
}

/* ---- sensitivities ---- */

struct probes {
    struct corpus corpus;
    float *original_last;  /* the original's input to its last layer, */
    float *original_input; /* and to layer `reached` */
    size_t reached;
    float *stream;
    struct compare_token *tokens;
};

static void choose_probe_text(const struct corpus *all, struct corpus *out)
{
    const size_t count = MIN_OF((size_t)PROBE_CHUNKS, all->count);
    for (size_t i = 0; i < count; i++) {
        struct corpus_chunk chunk = all->chunks[i * all->count / count];
        chunk.count = MIN_OF(chunk.count, (uint32_t)PROBE_TOKENS);
        chunk.scored_from = MIN_OF(chunk.count / 2, (uint32_t)PROBE_SCORED_FROM);
        corpus_add(out, all->ids.data, chunk);
    }
}

/* The KL divergence when the matrices of one role, or of one layer, are on their lowest rung. Layers come in order. */
static enum status measure_probe(const struct job *job, struct probes *probes, bool is_role, size_t index, double *kl,
                                 struct error *error)
{
    struct variant variant;
    variant_init(&variant, job);
    enum status status = STATUS_NOT_FOUND;
    for (size_t i = 0; i < job->mix.count && (status == STATUS_OK || status == STATUS_NOT_FOUND); i++) {
        if ((is_role ? job->mix.matrices[i].role : job->mix.matrices[i].layer) == index) {
            status = variant_replace(&variant, job, i, 0, error) == STATUS_OK ? STATUS_OK : STATUS_IO;
        }
    }
    const size_t first = !is_role && index < job->desc->layers ? index : 0; /* that differs from the original */
    if (status == STATUS_OK && first > probes->reached) {
        const struct forward_config config =
            layer_config(job, job->desc, &probes->corpus, probes->original_input, probes->reached);
        status = forward_layers(&config, first, error);
        probes->reached = first;
    }
    if (status == STATUS_OK) {
        memcpy(probes->stream, probes->original_input, probes->corpus.ids.count * job->desc->hidden * sizeof(float));
        status = compare_from(job, layer_config(job, &variant.desc, &probes->corpus, probes->stream, first),
                              probes->original_last, NULL, probes->tokens, error);
    }
    *kl = status == STATUS_OK ? compare_sum(probes->tokens, probes->corpus.scored).kl.value : 0;
    variant_free(&variant);
    return status == STATUS_NOT_FOUND ? STATUS_OK : status; /* there is no such matrix */
}

/* Measures once, and afterwards finds the result in the store. */
static enum status probe(const struct job *job, struct probes *probes, bool is_role, size_t index, double *kl,
                         struct error *error)
{
    char name[32];
    struct file_map map;
    (void)snprintf(name, sizeof(name), "kl.%s.%zu", is_role ? "role" : "layer", index);
    if (store_map(&job->store, name, sizeof(*kl), &map)) {
        memcpy(kl, map.data, sizeof(*kl));
        file_unmap(&map);
        return STATUS_OK;
    }
    const enum status status = measure_probe(job, probes, is_role, index, kl, error);
    return status == STATUS_OK ? store_put(&job->store, name, bytes_of(kl, sizeof(*kl)), error) : status;
}

static enum status fit_sensitivities(struct job *job, struct error *error)
{
    const size_t layers = job->desc->layers + 2;
    double by_role[ROLE_COUNT] = {0}, *by_layer = mem_new_array(double, layers);
    struct probes probes = {0};
    corpus_init(&probes.corpus);
    choose_probe_text(job->config->calibration, &probes.corpus);
    probes.tokens = mem_new_array(struct compare_token, probes.corpus.scored);
    probes.original_input = mem_new_array(float, probes.corpus.ids.count * job->desc->hidden);
    probes.stream = mem_new_array(float, probes.corpus.ids.count * job->desc->hidden);
    enum status status = run_original(job, &probes.corpus, NULL, &probes.original_last, error);
    size_t roles[ROLE_COUNT], roles_count = 0;
    for (enum model_role role = 0; role < ROLE_COUNT; role++) {
        size_t i = 0;
        while (i < job->mix.count && job->mix.matrices[i].role != role) {
            i++;
        }
        if (i < job->mix.count) {
            roles[roles_count++] = role;
        }
    }
    for (size_t i = 0; status == STATUS_OK && i < roles_count + layers; i++) {
        progress_tell(job->config->progress, "measuring sensitivity", i, roles_count + layers);
        status = i < roles_count ? probe(job, &probes, true, roles[i], &by_role[roles[i]], error)
                                 : probe(job, &probes, false, i - roles_count, &by_layer[i - roles_count], error);
    }
    mix_fit(&job->mix, by_layer, by_role);
    corpus_free(&probes.corpus);
    mem_free(probes.original_last);
    mem_free(probes.original_input);
    mem_free(probes.stream);
    mem_free(probes.tokens);
    mem_free(by_layer);
    return status;
}

/* ---- the smallest mix ---- */

/* Chooses the best mix within so many bytes. *kl is that of its worst text, with the margin. */
static enum status try_size(struct job *job, uint64_t bytes, double *kl, struct error *error)
{
    struct variant variant;
    struct quantize_result result = {0};
    enum status status = STATUS_OK;
    mix_choose(&job->mix, bytes);
    variant_init(&variant, job);
    for (size_t i = 0; status == STATUS_OK && i < job->mix.count; i++) {
        status = variant_replace(&variant, job, i, job->mix.matrices[i].chosen, error);
    }
    if (status == STATUS_OK) {
        status = search_measure(job, &variant.desc, NULL, &result, error);
    }
    *kl = 0;
    for (size_t i = 0; i < job->config->texts_count; i++) {
        *kl = fmax(*kl, result.texts[i].kl.value + MARGIN * result.texts[i].kl.error);
    }
    variant_free(&variant);
    return status;
}

/* Bisects between a size that fails and one that passes. The original's own types always pass. */
enum status search_run(struct job *job, uint64_t bytes_max, struct error *error)
{
    const double bound = job->config->max_kl;
    enum status status = fit_sensitivities(job, error);
    mix_choose(&job->mix, 0);
    uint64_t low = mix_bytes(&job->mix);
    mix_choose(&job->mix, bytes_max);
    uint64_t high = mix_bytes(&job->mix);
    if (status != STATUS_OK || bound == 0) {
        return status;
    }
    double kl = 0;
    if (bytes_max < UINT64_MAX && (status = try_size(job, high, &kl, error)) == STATUS_OK && kl > bound) {
        return error_set(error, STATUS_LIMIT,
                         "no file keeps both bounds: within --max-size, the KL divergence is up to %.4g", kl);
    }
    const size_t tries = 1 + (size_t)fmax(ceil(log2(log((double)high / (double)low) / log(SIZE_PRECISION))), 0);
    for (size_t i = 0; status == STATUS_OK && i < tries && low < high; i++) {
        const uint64_t bytes = i == 0 ? low : (uint64_t)sqrt((double)low * (double)high);
        progress_tell(job->config->progress, "trying size", i, tries);
        status = try_size(job, bytes, &kl, error);
        *(kl <= bound ? &high : &low) = bytes;
    }
    mix_choose(&job->mix, high);
    return status;
}
