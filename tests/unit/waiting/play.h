/* play: plays a load twice, through shoal and directly at the same servers in turn.
 *
 * Each client draws the same requests in both runs. A request that shoal has shed is not sent in the direct run either: its client
 * only waits for as long as the refusal took. */
#ifndef SHOAL_TESTS_UNIT_WAITING_PLAY_H
#define SHOAL_TESTS_UNIT_WAITING_PLAY_H

#include "tests/unit/waiting/load.h"

/* Times count from the start of the run. */
struct play_request {
    unsigned client, kind, key;
    enum play_end { PLAY_OPEN, PLAY_FINISHED, PLAY_GIVEN_UP, PLAY_SHED } end;
    double asked_s, first_s, last_s; /* without a token, the last two are when it ended */
    double gap_s;                    /* the longest between two tokens */
    uint32_t prompt_tokens, answer_tokens, tokens;
    uint32_t new_tokens;    /* of its prompt, beyond its conversation's last turn or its system prompt */
    uint32_t timely_tokens; /* that came while clients still asked */
    /* Only through shoal: */
    unsigned calls;         /* that brought tokens; a pause or a move adds one */
    uint32_t cached_tokens; /* that the first of them really found */
    uint32_t billed_tokens; /* of input and output, without the cached ones */
};

struct play_run {
    ARRAY(struct play_request) requests; /* in order of arrival; the caller frees them */
    bool has_held;                       /* as in `world` */
};

void play_both(const struct load *load, struct play_run *shoal, struct play_run *direct);

#endif
