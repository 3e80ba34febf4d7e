/* compare: see compare.h. */
#include "optimise/compare.h"

#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/cpu/cpu.h"

struct side {
    const struct forward_config *config;
    struct forward *forward;
    float *logits; /* [FORWARD_LOGITS_MAX][its own vocab_size] */
};

struct comparison {
    const struct backend *backend;
    struct side sides[2]; /* the candidate, then the reference if there is one */
    size_t sides_count;
    size_t vocab;   /* that both have: one may be padded further */
    float *weights; /* [vocab]: scratch */
};

enum status compare_check(const struct model_desc *candidate, const struct model_desc *reference, struct error *error)
{
    if (candidate->vocab == NULL || reference->vocab == NULL) {
        return error_set(error, STATUS_INVALID, "%s has no tokenizer",
                         (candidate->vocab == NULL ? candidate : reference)->path);
    }
    for (uint32_t id = 0; id < MAX_OF(candidate->vocab->count, reference->vocab->count); id++) {
        const struct vocab_token *a = vocab_token(candidate->vocab, id), *b = vocab_token(reference->vocab, id);
        const bool is_word = (a != NULL && a->kind == VOCAB_NORMAL) || (b != NULL && b->kind == VOCAB_NORMAL);
        if (is_word &&
            (a == NULL || b == NULL || !(bytes_equal(a->piece, b->piece) || bytes_equal(a->bytes, b->bytes)))) {
            return error_set(error, STATUS_INVALID,
                             "the models have different vocabularies (at token %u), so their predictions cannot be "
                             "compared; a golden set compares their answers",
                             id);
        }
    }
    return STATUS_OK;
}

/* Scores the token `actual` by the logits in `row`. */
static enum status score(const struct comparison *comparison, size_t row, uint32_t actual, struct compare_token *out,
                         struct error *error)
{
    const float *logits[2] = {NULL, NULL};
    size_t best[2] = {0, 0};
    double log_total[2] = {0, 0}, total = 0;
    for (size_t i = 0; i < 2; i++) {
        const struct side *side = &comparison->sides[MIN_OF(i, comparison->sides_count - 1)];
        logits[i] = side->logits + row * side->config->desc->vocab_size;
        int is_finite = 1;
        for (size_t id = 0; id < comparison->vocab; id++) {
            is_finite &= fabsf(logits[i][id]) < INFINITY;
        }
        if (!is_finite) {
            return error_set(error, STATUS_CORRUPT, "%s computes logits that are not numbers: its weights are damaged",
                             side->config->desc->path);
        }
        best[i] = comparison->backend->argmax(logits[i], comparison->vocab);
        total = comparison->backend->softmax_weights(logits[i], comparison->vocab, logits[i][best[i]], 1,
                                                     comparison->weights);
        log_total[i] = logits[i][best[i]] + log(total);
    }
    /* The weights are the reference's now. The shift keeps the terms small, and makes equal logits give exactly 0. */
    const double shift = log_total[1] - log_total[0];
    double kl = 0;
    for (size_t id = 0; id < comparison->vocab; id++) {
        kl += comparison->weights[id] * ((double)logits[1][id] - logits[0][id] - shift);
    }
    *out = (struct compare_token){.loss = (float)(log_total[0] - logits[0][actual]),
                                  .reference_loss = (float)(log_total[1] - logits[1][actual]),
                                  .kl = (float)fmax(kl / total, 0),
                                  .agrees = best[0] == best[1]};
    return STATUS_OK;
}

static enum status run_sides(const struct comparison *comparison, const struct corpus_chunk *chunk, uint32_t from,
                             uint32_t to, bool wants_logits, struct error *error)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && i < comparison->sides_count; i++) {
        const struct side *side = &comparison->sides[i];
        status = forward_run(side->forward, chunk, from, to, wants_logits ? side->logits : NULL, error);
    }
    return status;
}

static enum status run_chunk(const struct comparison *comparison, const struct corpus_chunk *chunk,
                             struct compare_token *tokens, struct error *error)
{
    const uint32_t *ids = comparison->sides[0].config->corpus->ids.data + chunk->at;
    const uint32_t first = chunk->scored_from - 1, end = chunk->count - 1; /* each position predicts the next token */
    enum status status = first < end ? run_sides(comparison, chunk, 0, first, false, error) : STATUS_OK;
    for (uint32_t from = first; status == STATUS_OK && from < end; from += FORWARD_LOGITS_MAX) {
        const uint32_t to = MIN_OF(from + FORWARD_LOGITS_MAX, end);
        status = run_sides(comparison, chunk, from, to, true, error);
        for (uint32_t at = from; status == STATUS_OK && at < to; at++) {
            status = ids[at + 1] < comparison->vocab
                         ? score(comparison, at - from, ids[at + 1], &tokens[at - first], error)
                         : error_set(error, STATUS_INVALID, "the text has token %u, which only one model knows",
                                     ids[at + 1]);
        }
    }
    return status;
}

enum status compare_models(const struct forward_config *candidate, const struct forward_config *reference,
                           const struct progress *progress, struct compare_token *tokens, struct error *error)
{
    const struct corpus *corpus = candidate->corpus;
    struct comparison comparison = {.sides = {{.config = candidate}, {.config = reference}},
                                    .sides_count = reference != NULL ? 2 : 1,
                                    .vocab = candidate->desc->vocab_size,
                                    .weights = mem_new_array(float, candidate->desc->vocab_size)};
    enum status status = cpu_backend(NULL, &comparison.backend, error);
    for (size_t i = 0; status == STATUS_OK && i < comparison.sides_count; i++) {
        struct side *side = &comparison.sides[i];
        CHECK(side->config->corpus == corpus);
        comparison.vocab = MIN_OF(comparison.vocab, side->config->desc->vocab_size);
        side->logits = mem_new_array(float, FORWARD_LOGITS_MAX * side->config->desc->vocab_size);
        status = forward_open(side->config, &side->forward, error);
    }
    for (size_t i = 0; status == STATUS_OK && i < corpus->count; i++) {
        progress_tell(progress, "scoring chunk", i, corpus->count);
        status = run_chunk(&comparison, &corpus->chunks[i], tokens, error);
        tokens += corpus->chunks[i].count - corpus->chunks[i].scored_from;
    }
    for (size_t i = 0; i < comparison.sides_count; i++) {
        forward_close(comparison.sides[i].forward);
        mem_free(comparison.sides[i].logits);
    }
    mem_free(comparison.weights);
    return status;
}

/* ---- figures ---- */

static struct compare_mean mean_of(const float *values, size_t count)
{
    double sum = 0, squares = 0;
    for (size_t i = 0; i < count; i++) {
        sum += values[i];
    }
    const double mean = sum / (double)count;
    for (size_t i = 0; i < count; i++) {
        squares += (values[i] - mean) * (values[i] - mean);
    }
    return (struct compare_mean){mean, count > 1 ? sqrt(squares / (double)(count - 1) / (double)count) : 0};
}

static struct compare_mean perplexity_of(const float *losses, size_t count)
{
    const struct compare_mean loss = mean_of(losses, count);
    const double value = exp(fmin(loss.value, 300)); /* stays a number, however bad the model is */
    return (struct compare_mean){value, value * loss.error};
}

static int by_size(const void *a, const void *b)
{
    return (*(const float *)a > *(const float *)b) - (*(const float *)a < *(const float *)b);
}

struct compare_figures compare_sum(const struct compare_token *tokens, size_t count)
{
    CHECK(count > 0);
    float *losses = mem_new_array(float, 4 * count), *reference_losses = losses + count;
    float *kls = losses + 2 * count, *agreements = losses + 3 * count;
    for (size_t i = 0; i < count; i++) {
        losses[i] = tokens[i].loss;
        reference_losses[i] = tokens[i].reference_loss;
        kls[i] = tokens[i].kl;
        agreements[i] = tokens[i].agrees;
    }
    struct compare_figures figures = {.tokens = count,
                                      .perplexity = perplexity_of(losses, count),
                                      .reference_perplexity = perplexity_of(reference_losses, count),
                                      .kl = mean_of(kls, count),
                                      .top1 = mean_of(agreements, count)};
    qsort(kls, count, sizeof(float), by_size);
    figures.kl_p99 = kls[(99 * count + 99) / 100 - 1];
    mem_free(losses);
    return figures;
}
