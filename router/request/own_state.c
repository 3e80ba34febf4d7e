/* own_state: see own_state.h. */
#include "router/request/own_state.h"

#include <math.h>
#include <string.h>

void token_notes_take(struct token_notes *notes, const struct proto_stream_tokens *tokens)
{
    for (size_t i = 0; i < tokens->scores_count; i++) {
        const struct proto_token_scores *scores = &tokens->scores[i];
        const uint64_t position = tokens->position + i;
        if (position < notes->from || position - notes->from >= TOKEN_NOTES_MAX || scores->ids_count < 2 ||
            scores->logprobs.length < sizeof(float)) {
            continue;
        }
        struct token_note *note = &notes->list[position - notes->from];
        const uint32_t bits = load_u32le(scores->logprobs.data);
        memcpy(&note->logprob, &bits, sizeof(bits));
        note->first_choice = scores->ids[1];
        note->is_known = isfinite(note->logprob);
    }
}
