/* optimise/compare: how far a candidate's predictions are from a reference's, token by token.
 *
 * Both models run side by side, a few tokens at a time, so no logits are kept. The figures are the same with any threads
 * and layout. Their standard errors treat tokens as independent, as llama-perplexity's do. */
#ifndef SHOAL_OPTIMISE_COMPARE_H
#define SHOAL_OPTIMISE_COMPARE_H

#include "optimise/forward.h"
#include "optimise/progress.h"

/* One scored token. Logarithms are natural. */
struct compare_token {
    float loss, reference_loss; /* the negative log-probability of the text's own token */
    float kl;                   /* KL(reference ‖ candidate) */
    bool agrees;                /* both have the same likeliest token */
};

struct compare_mean {
    double value, error;
};

struct compare_figures {
    size_t tokens;
    struct compare_mean perplexity, reference_perplexity, kl, top1;
    double kl_p99;
};

/* INVALID: their logits are not comparable, since an ID means another token in each. */
MUST_CHECK enum status compare_check(const struct model_desc *candidate, const struct model_desc *reference,
                                     struct error *error);
/* Runs both on their corpus, which is the same, and fills tokens[corpus->scored]. Without a reference, the candidate is
 * its own. CORRUPT: a model's logits are not numbers. */
MUST_CHECK enum status compare_models(const struct forward_config *candidate, const struct forward_config *reference,
                                      const struct progress *progress, struct compare_token *tokens,
                                      struct error *error);
/* Of at least one token. */
struct compare_figures compare_sum(const struct compare_token *tokens, size_t count);

#endif
