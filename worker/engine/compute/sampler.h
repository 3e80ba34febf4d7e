/* sampler: one token from one row of logits.
 *
 * temperature 0: the largest logit, ties by lower id. Otherwise, in the order of Hugging Face's processors:
 * temperature → top_k → top_p → min_p, then one draw. The random number is Philox4x32-10 of key (seed) and counter
 * (absolute position, draw, choice): a pure function, so a resumed stream draws what it would have drawn. Candidates
 * stand in the order (logit descending, id ascending) and are summed in it; only as much of that order is made as the
 * draw needs. Without top_k the softmax's total is summed in id order instead, which is as fixed.
 * Logits that are NaN are never drawn while a number is there; of −inf, none but the one that is all there is.
 *
 * A mask (bit id % 32 of word id / 32) is a cut before everything else: what it leaves out counts as −inf, so a mask
 * that leaves all in changes nothing. Where one id is in, that is the token, whatever the logits. Adjustments of single ids (plan.h) come
 * behind the mask and before the rest; one of −inf excludes its id, unless the mask leaves nothing else. Fails never; not
 * thread-safe per scratch.
 *
 * cuda/kernels_sample.cu draws the same tokens on a GPU: a change of these rules is made in both. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_SAMPLER_H
#define SHOAL_WORKER_ENGINE_COMPUTE_SAMPLER_H

#include <stddef.h>
#include <stdint.h>

#include "worker/engine/compute/backend.h"
#include "worker/engine/group/plan.h"

struct sampler {
    size_t vocab;
    float *weights;       /* [vocab] */
    uint64_t *candidates; /* [vocab + 1]: keys that sort as (logit descending, id ascending) */
    uint64_t *spare;      /* [vocab]: while they are sorted */
    float *masked;        /* [vocab]: logits under a mask, or adjusted */
};

void sampler_open(struct sampler *sampler, size_t vocab);
void sampler_close(struct sampler *sampler);
bool sampler_are_finite(const float *values, size_t count);
/* None is NaN or +inf, and one is finite. The decoder draws only from such logits. */
bool sampler_can_draw(const float *logits, size_t count);
/* position: absolute, of the token that is drawn. */
uint32_t sampler_draw(struct sampler *sampler, const struct backend *backend, const float *logits,
                      const struct plan_sampling *sampling, uint32_t position);
/* The same among the ids of `mask`, ⌈vocab / 32⌉ words of which at least one bit is set; NULL: all. */
uint32_t sampler_draw_masked(struct sampler *sampler, const struct backend *backend, const float *logits,
                             const uint32_t *mask, const struct plan_sampling *sampling, uint32_t position);
/* The token that the row wants: its mask, its adjustments, its sampling. */
uint32_t sampler_draw_row(struct sampler *sampler, const struct backend *backend, const float *logits,
                          const struct plan_row *row);
/* What the row wants to know of `id`, which was drawn, and of the likeliest: log-softmax of the logits under the mask,
 * before any adjustment; −inf for what is impossible. */
void sampler_score(struct sampler *sampler, const struct backend *backend, const float *logits,
                   const struct plan_row *row, uint32_t id, struct plan_scores *out);
/* Uniform in [0, 1), 53 bits. */
double sampler_random(const struct plan_sampling *sampling, uint32_t position, uint32_t draw);

#endif
