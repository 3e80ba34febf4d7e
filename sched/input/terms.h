/* sched/input/terms: a rating's work or prices, to and from the form that messages have. */
#ifndef SHOAL_SCHED_INPUT_TERMS_H
#define SHOAL_SCHED_INPUT_TERMS_H

#include "proto/proto.h"
#include "sched/rating.h"

static inline struct proto_work_terms terms_told(const struct rating_work *work)
{
    return (struct proto_work_terms){.steps = work->of[RATING_STEPS],
                                     .prompt_tokens = work->of[RATING_PREFILL_TOKENS],
                                     .prompt_kv_tokens = work->of[RATING_PREFILL_KV],
                                     .decode_tokens = work->of[RATING_DECODE_TOKENS],
                                     .decode_kv_tokens = work->of[RATING_DECODE_KV]};
}

static inline struct rating_work terms_taken(const struct proto_work_terms *told)
{
    return (struct rating_work){.of = {[RATING_STEPS] = told->steps,
                                       [RATING_PREFILL_TOKENS] = told->prompt_tokens,
                                       [RATING_PREFILL_KV] = told->prompt_kv_tokens,
                                       [RATING_DECODE_TOKENS] = told->decode_tokens,
                                       [RATING_DECODE_KV] = told->decode_kv_tokens}};
}

#endif
