/* router/responses/openai_responses_answer: answers of /v1/responses: the response object, and its events.
 *
 * An answer is a list of items: thoughts, text, calls, each in its turn. Streamed, an item is added, grows by deltas and
 * is done; all its texts come once more with their end, and the whole response with the last event:
 *
 *   created, in_progress ─▶ item added ─▶ (part added) ─▶ deltas ─▶ text done ─▶ (part done) ─▶ item done ─▶ … ─▶
 *   completed, incomplete, or at any time failed
 *
 * A whole answer goes the same way without events, so both have the same items under the same ids. Log-probabilities are
 * those of the texts' tokens: they come with the deltas, and once more with the text's end. Owns the texts of the items so
 * far; pure. */
#ifndef SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_ANSWER_H
#define SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_ANSWER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "router/openai/answer/openai_parts.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"
#include "router/responses/openai_responses_offer.h"

struct logprobs;
struct openai_answer;
struct openai_usage;

struct responses {
    struct buf tools;                   /* the request's, as three of a stream's events repeat them */
    const struct openai_request *asked; /* whose settings the answer repeats */
    uint64_t sequence;                  /* of the next event */
    size_t items;                       /* begun */
    bool open;                          /* the last one goes on: */
    enum part_kind kind;                /* CONTENT, REASONING or CALL */
    size_t call;
    struct responses_offer offer;      /* read for the first call */
    const struct json *group;          /* of a call: the name of its namespace, if it has one */
    const struct responses_tool *tool; /* likewise, where it is not a function for the client */
    struct buf name, text;             /* of a call; of all */
    struct buf scores;                 /* of the text's tokens, as JSON, with commas between them */
    struct buf output;                 /* the items that are done, as JSON, with commas between them */
    bool cut;                          /* the answer ended by max_output_tokens */
    size_t parts;                      /* of a compaction: so many have come */
    const char *fault;                 /* likewise: why it has no summary; NULL: it has one */
};

struct responses *responses_new(const struct openai_request *asked);
void responses_free(struct responses *responses); /* NULL is fine */

/* What the answer needs of the client's request, as a JSON object: the members that it repeats, and the items that bring
 * tools. */
void responses_write_repeated(const struct openai_request *asked, struct buf *out);

/* `events` NULL: none are wanted. `scores`: of the tokens since the last part; NULL: nobody asked. */
void responses_begin(struct responses *responses, const struct openai_answer *answer, struct buf *events);
void responses_part(struct responses *responses, const struct openai_answer *answer, enum part_kind kind, size_t call,
                    struct bytes text, struct logprobs *scores, struct buf *events);
/* "stop", "length" or "tool_calls". */
void responses_finish(struct responses *responses, const struct openai_answer *answer, const char *finish,
                      struct buf *events);
/* Behind it: the last event, or the whole answer. */
void responses_write_end(struct responses *responses, const struct openai_answer *answer,
                         const struct openai_usage *usage, struct buf *events);
void responses_write_whole(struct responses *responses, const struct openai_answer *answer,
                           const struct openai_usage *usage, struct buf *out);
/* That of /v1/responses/compact, which has no fault: the input's instructions, and the summary. */
void responses_write_compacted(struct responses *responses, const struct openai_answer *answer,
                               const struct openai_usage *usage, struct buf *out);
void responses_write_usage(struct buf *out, const struct openai_usage *usage);
/* After the head was sent: the last event. */
void responses_write_failed(struct responses *responses, const struct openai_answer *answer,
                            const struct openai_error *error, struct buf *events);

#endif
