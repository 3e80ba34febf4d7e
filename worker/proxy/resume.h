/* worker/proxy/resume: lets a passed chat go on in a new call, from its resume point (proto/foreign/resume_point.h). Only vLLM can do that.
 *
 *   FOLLOWING ──▶ LOCATING ──▶ RENDERING ──▶ READY ──▶ CHECKING ──▶ FOLLOWING
 *
 *   LOCATING    The server detokenizes the last tokens, one fewer each time, until they end where the client's text does. That is always
 *               after a whole character. If it is inside a token, the old parser held back that token's rest. The search passes over
 *               special tokens, which a stream leaves out.
 *   RENDERING   A call for one token tells the prompt's IDs.
 *   CHECKING    The chat is repeated with those IDs and the answer's, in a field that is meant for disaggregation. Its parser starts afresh,
 *               so it may drop white space, or take thoughts for text. Its first output is therefore compared with its tokens' own text,
 *               which log-probabilities tell. White space is put back, and any other difference ends the stream.
 *
 * Pure. */
#ifndef SHOAL_WORKER_PROXY_RESUME_H
#define SHOAL_WORKER_PROXY_RESUME_H

#include "base/json/writer.h"
#include "proto/foreign/resume_point.h"

#define RESUME_LOCATE_PATH "/detokenize"
#define RESUME_IDS_IGNORED "the server does not take a prompt's tokens"

enum resume_step { RESUME_FOLLOWING, RESUME_LOCATING, RESUME_RENDERING, RESUME_READY, RESUME_CHECKING };

/* Zeroed at first. */
struct resume {
    enum resume_step step;
    struct resume_point point;
    enum resume_part part; /* in which it was cut */
    size_t kept;           /* of the answer's tokens, those in the call's prompt */
    size_t tail_end;       /* in the text of the last tokens; 0: not found yet */
    struct buf held;       /* what those kept have after that */
    struct buf raw;        /* the text of the new call's tokens, until its first output */
    struct json *prompt;   /* its IDs */
    bool has_event;        /* of the chat's current call */
};

/* Before each call of a stream that has a point. A step that was interrupted is repeated. */
void resume_begin_call(struct resume *resume);
/* Adds the step's members to the call. `left` tokens are wanted at most; 0: there is no limit. */
void resume_write(struct resume *resume, uint32_t left, uint32_t context_tokens, struct json_writer *json);
/* These return NULL, or why the stream can't go on. Takes the answer of a call before READY. */
const char *resume_prepare(struct resume *resume, const struct json *answer);
/* Takes a choice of the chat. It may first add choices of its own to `piece`, each followed by a comma. */
const char *resume_follow(struct resume *resume, unsigned proven_parts, const struct json *choice, struct buf *piece);
void resume_release(struct resume *resume);

#endif
