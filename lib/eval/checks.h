/* eval/checks: what a golden case demands of an answer. Each kind of check is one row of a table in checks.c.
 *
 *   contains, not_contains   a text or a list of texts, compared exactly
 *   pattern                  a regular expression in PCRE's syntax that matches somewhere
 *   schema                   the answer is JSON that follows this schema (eval/json_schema)
 *   call                     a tool's name, or {"name", "arguments"} with the arguments that matter; false: no call
 *   number, tolerance        the last number in the answer
 *
 * A case passes if all of its checks do. Pure; threads may share checks. */
#ifndef SHOAL_EVAL_CHECKS_H
#define SHOAL_EVAL_CHECKS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/bytes.h"
#include "base/json/json.h"
#include "base/status.h"

struct checks;

struct checks_answer {
    struct bytes text;        /* valid UTF-8 */
    const struct json *calls; /* OpenAI's "tool_calls"; NULL: none */
};

/* The name of a kind of check, by its position; NULL after the last. */
const char *checks_name(size_t index);
/* From the members of a case, which outlives them. INVALID: one is malformed, or there is none. */
MUST_CHECK enum status checks_new(const struct json *root, struct checks **out, struct error *error);
void checks_free(struct checks *checks); /* NULL is fine */
/* INVALID: the answer fails a check, and `why` says how. */
MUST_CHECK enum status checks_run(const struct checks *checks, const struct checks_answer *answer, struct error *why);

#endif
