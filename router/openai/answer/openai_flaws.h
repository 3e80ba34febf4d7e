/* router/openai/answer/openai_flaws: what is visibly wrong with an answer, as bits of enum quality_signal.
 *
 *   length        it was cut off by max_tokens or the context, and the client did not ask for that with ignore_eos
 *   loop          its text or its reasoning ends in a loop (text/chat/repetition)
 *   empty         it stopped with nothing but white space, and without a call
 *   invalid_call  a call of an unknown tool, arguments that are not a JSON object, a call that was begun but could not be
 *                 read, or no call where one was required
 *   invalid_json  JSON was asked for, and the text is not JSON
 *
 * A streamed answer is not kept, so this reads its parts as they pass. Texts and arguments of more than FLAWS_BYTES_MAX are
 * not checked for JSON. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_FLAWS_H
#define SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_FLAWS_H

#include <stdbool.h>

#include "router/openai/answer/openai_parts.h"
#include "router/openai/openai_request.h"

enum { FLAWS_BYTES_MAX = 64 << 10 };

/* Zeroed at first. */
struct flaws {
    struct buf text;     /* the end of the latest part */
    enum part_kind kind; /* of that part */
    bool is_cut;         /* its beginning was dropped */
    bool has_text, has_call;
    unsigned found; /* complete after flaws_finish */
};

void flaws_free(struct flaws *flaws);
/* The parts that are there now. Each must be shown once. */
void flaws_read(struct flaws *flaws, const struct openai_request *asked, const struct parts *parts);
/* After the last part. `finish`: as clients are told; NULL: it was broken off, by no fault of the model. */
void flaws_finish(struct flaws *flaws, const struct openai_request *asked, const struct parts *parts,
                  const char *finish);

#endif
