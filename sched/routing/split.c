/* sched/routing/split.c: see split.h. */
#include "sched/routing/split.h"

bool split_is_worth(const struct split_question *question)
{
    if (question->uncached_tokens < SPLIT_TOKENS_LEAST || question->new_tokens_max < 2)
        return false;
    const double patience = question->decode_streams > 0 ? SPLIT_PATIENCE : 1.0;
    return question->prefill_s <= patience * question->decode_s;
}
