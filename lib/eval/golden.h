/* eval/golden: a golden set, which is a list of requests, each with checks on its answer.
 *
 *   {"messages": […], "max_tokens": 32, "contains": "Paris", "must": true}
 *
 * A set is JSON lines, a JSON array or CSV, as base/input/source reads them. The caller sends each case's request
 * to a model and brings the response back to be judged; sched/release/paired compares the verdicts of two models. A set does not
 * change once it is read, so threads may share it. Pure. */
#ifndef SHOAL_EVAL_GOLDEN_H
#define SHOAL_EVAL_GOLDEN_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/json/json.h"
#include "base/status.h"

enum { GOLDEN_BYTES_MAX = 64 << 20, GOLDEN_CASES_MAX = 100000, GOLDEN_TOKENS_DEFAULT = 256, GOLDEN_WHY_BYTES = 160 };

struct golden_case {
    size_t line;           /* where it begins in the file, from 1 */
    bool must;             /* failing it fails the gate, whatever the other cases say */
    struct json *root;     /* the line; a row of CSV is converted */
    struct checks *checks; /* eval/checks.h */
};

struct golden_set {
    struct golden_case *cases;
    size_t count; /* at least 1 */
    size_t capacity;
    struct buf note; /* for people: what was ignored, or could have been meant otherwise; mostly empty */
};

/* Reads and checks a whole file. An error begins with "line N: " where it is about one case. */
MUST_CHECK enum status golden_read(struct bytes file, struct golden_set *out, struct error *error);
void golden_free(struct golden_set *set); /* a zeroed set is fine */

/* Appends the body of the case's request to `model`, and returns the path of its endpoint in the OpenAI API. The request
 * is not streamed, and is greedy unless the case has a temperature. A "prompt" is a user's message if the model
 * `has_template`, and otherwise a text to continue. */
const char *golden_request(const struct golden_case *item, const char *model, bool has_template, struct buf *out);

/* Whether `response`, the body of the answer to that request, passes the case's checks. If not, `why` says what is
 * wrong, and may quote the answer. An error's body, or NULL, fails. */
bool golden_judge(const struct golden_case *item, const struct json *response, char why[GOLDEN_WHY_BYTES]);

/* For people: appends the case's last message or its prompt, and a response's text and tool calls. */
void golden_question(const struct golden_case *item, struct buf *out);
void golden_answer(const struct json *response, struct buf *out);

#endif
