/* router/request/usage_state: how much of a stream has been counted (router_usage.h). */
#ifndef SHOAL_ROUTER_REQUEST_USAGE_STATE_H
#define SHOAL_ROUTER_REQUEST_USAGE_STATE_H

#include <stdbool.h>
#include <stdint.h>

struct stream_usage {
    size_t shared_ids;       /* of a decision's later question: so many begin the first one's prompt, too */
    uint64_t output_counted; /* by the meter */
    uint32_t guess_attempt; /* its cached tokens are a guess, which the end of that attempt corrects; 0: they are not */
    uint64_t tokenized_input;  /* of a passed chat, by its server's /tokenize; 0: not known */
    uint64_t counted_input;    /* by its answer, before a budget may have lowered its bill; 0: not known */
    uint64_t cached_stand_ins; /* its guess, if that came before the prompt's true length */
    /* Of a prompt's first answer: the meter has it, since an id of any of its answers came. */
    bool prompt_counted;
    bool prompt_known;      /* that answer's engine said what was cached, */
    uint64_t prompt_cached; /* and it was so much */
    bool is_unsettled;      /* that is a guess: usage_settle */
    /* What its engine said with the first id. The prompt's first answer has that of the one that was counted. */
    uint64_t pinned_tokens, pinned_token_hours;
};

#endif
