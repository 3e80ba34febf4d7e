/* router/openai/answer/openai_answer: answers in OpenAI's shapes: whole completions, the chunks of a stream, the list of models.
 *
 * Written by hand into a buf, without a tree. A stream is, for each choice: begin (chat only: the role), a chunk a
 * part, finish; then usage when it was asked for, and done; each is one or more server-sent events ("data: {...}\n\n"). Pure; never fails (a full
 * buf sets its overflow). */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_ANSWER_H
#define SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_ANSWER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "proto/proto.h"
#include "router/openai/answer/openai_logprobs.h"
#include "router/openai/answer/openai_parts.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"

struct openai_usage {
    uint64_t prompt_tokens;
    uint64_t completion_tokens;
    uint64_t cached_tokens;       /* of the prompt */
    uint64_t written_tokens;      /* of the rest, those that were pinned, */
    uint64_t written_long_tokens; /* and of these, for longer than five minutes */
    uint64_t reasoning_tokens;
    struct proto_draft_verdicts drafts;
};

void openai_drafts_add(struct proto_draft_verdicts *sum, const struct proto_draft_verdicts *more);

struct dialect;

/* What every part of one answer repeats. */
struct openai_answer {
    const struct dialect *dialect; /* that writes it, */
    void *state;                   /* and what that keeps meanwhile; NULL: nothing */
    enum openai_kind kind;
    const char *id;                  /* "chatcmpl-..." or "cmpl-..." */
    struct bytes model;              /* as it is called */
    uint64_t created_s, completed_s; /* the second is 0 until then */
    uint64_t fingerprint;            /* system_fingerprint; 0: not known */
    const char *tier;                /* that it is served in; NULL: nobody wants to know */
    bool include_usage;              /* streams: every chunk has "usage": null, and one more has the usage */
    bool hides_thoughts;             /* include_reasoning is false */
    bool may_call;                   /* tools are there: the content may turn out to be null */
    struct openai_usage begun;       /* streams: what was known when the first choice began */
    bool is_stored;                  /* later requests can refer to it; until its end, that is only the intention */
    bool short_ids;                  /* calls' ids have nine letters and digits, as Mistral's templates demand */
    struct json *call_ids;           /* a passed chat's, which some models must get back; NULL: none */
};

/* For return_token_ids. */
struct openai_ids {
    const uint32_t *all; /* the prompt's, then the answer's; NULL: nobody asked */
    size_t prompt_count, count;
    size_t *written; /* so many of them the client has */
};

struct openai_choice {
    size_t index;
    const struct parts *parts;
    struct logprobs *logprobs; /* NULL: nobody asked */
    const char *finish;        /* "stop", "length" or "tool_calls"; NULL: it goes on */
    struct bytes stop;         /* the stop string that ended it; empty: none did */
    bool is_full;              /* "length" is that of the context, which ends before max_tokens */
    struct openai_ids ids;
};

void openai_write_completion(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choices,
                             size_t count, const struct openai_usage *usage);

/* The messages that the chat's next turn adds, as a JSON array: the answer, as clients send it back, and behind it an
 * empty question, or empty results of its calls. */
void openai_write_next_turn(struct buf *out, const struct openai_answer *answer, const struct parts *parts);

/* Of one choice: */
void openai_write_begin(struct buf *out, const struct openai_answer *answer, size_t index); /* chat only */
void openai_write_part(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choice,
                       const struct part *part);
void openai_write_finish(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choice);
/* Behind all choices, if it was asked for. */
void openai_write_usage(struct buf *out, const struct openai_answer *answer, const struct openai_usage *usage);
/* A failure after the head was sent: an event with the error's body; done follows. */
void openai_write_failed(struct buf *out, const struct openai_error *error);
void openai_write_done(struct buf *out);
/* A call's id: of the answer's random part and the numbers of choice and call, so that a resumed stream goes on with the
 * same. */
void openai_write_call_id(struct buf *out, const struct openai_answer *answer, size_t index, size_t call);
void openai_keep_call_id(struct openai_answer *answer, size_t index, size_t call,
                         const struct json *id); /* in place of that */

/* {"object": "list", "data": [...]}: begin, one model after the other, end. */
void openai_write_models_begin(struct buf *out);
struct dialect_model;
void openai_write_model(struct buf *out, bool first, const struct dialect_model *model);
void openai_write_offer(struct buf *out,
                        const struct dialect_model *model); /* further members: abilities, prices, end */
void openai_write_models_end(struct buf *out);

/* Of an engine's cache salt, which covers its weights, KV type and numerics class, and of the model's list of files; 0: it has
 * none. Never 0. */
uint64_t openai_fingerprint(const uint8_t cache_salt[32], uint64_t files_mark);

#endif
