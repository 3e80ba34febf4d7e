/* cli/run/run_batch: OpenAI's batch lines in `shoal run --jsonl`.
 *
 *   {"custom_id", "method", "url", "body"} ──▶ {"id", "custom_id", "response": {"status_code", "request_id", "body"},
 *                                               "error"}
 *
 * The router's core reads the bodies and writes the answers, so a line means here what it means to the API, defaults
 * included, and a field that can't be honoured is refused by name: a response with the API's status and error body. A
 * line that is not a request to an endpoint has an "error" instead, {"code", "message"}, and no response. One thread. */
#ifndef SHOAL_CLI_RUN_RUN_BATCH_H
#define SHOAL_CLI_RUN_RUN_BATCH_H

#include "base/json/json.h"
#include "base/status.h"
#include "cli/run/run.h"

struct request;
struct text_model;

struct run_batch {
    const struct run_options *options;
    const struct run_model *model;
    struct text_model *words; /* the model's, as the router has them: from the first line on */
    bool has_noted_ignored;
};
void run_batch_free(struct run_batch *batch);

struct run_batch_line {
    uint64_t handle;      /* the engine's */
    char number[17];      /* random, of the ids that the answer has */
    struct buf custom_id; /* JSON */
    struct request *request;
    unsigned http_status; /* of the response; 0: there is none yet, or an error */
    struct buf body;      /* the response's */
    struct buf ignored;   /* its header x-shoal-ignored; empty: none */
    const char *error_code;
    char *error; /* a sentence; NULL: none */
};

bool run_batch_is_line(const struct json *root);
/* Hands the line's request to the engine, or is done with it: run_batch_line_done. Not OK: the line is not a request, and
 * the owner says where it stands before run_batch_line_fail takes the error. Either way *out is to be freed. */
MUST_CHECK enum status run_batch_take(struct run_batch *batch, const struct json *root, uint64_t handle,
                                      struct run_batch_line **out, struct error *error);
void run_batch_line_fail(struct run_batch_line *line, const struct error *error);
void run_batch_line_free(struct run_batch_line *line);
bool run_batch_line_done(const struct run_batch_line *line);
bool run_batch_line_failed(const struct run_batch_line *line); /* once it is done */

/* Of the prompt's next token, where the answer begins with the prompt. */
void run_batch_line_scored(struct run_batch_line *line, const struct plan_scores *scores);
/* True: the engine's stream must be cancelled, since the answer is whole or its thinking budget has replaced the token. */
MUST_CHECK bool run_batch_line_token(struct run_batch_line *line, const struct batch_event *event,
                                     const struct plan_scores *scores);
/* After that. True: the line goes on, under a new handle. */
bool run_batch_continue(const struct run_batch *batch, struct run_batch_line *line);
/* `reason`: "stop" or "length"; NULL: the engine could not go on. */
void run_batch_line_finish(struct run_batch_line *line, const char *reason, uint32_t cached_tokens,
                           uint32_t completion_tokens);
void run_batch_line_json(const struct run_batch_line *line, struct buf *out); /* one line */

#endif
