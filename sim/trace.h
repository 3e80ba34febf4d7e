/* sim/trace: requests as a service recorded them: when each came, how long its prompt and its answer were, and what its
 * prompt had in common with others'.
 *
 * A trace is JSON (base/input/records) or a table (base/input/tabular), with either of two sets of fields: timestamp (ms), input_length,
 * output_length and hash_ids, one for the content of each 512 tokens (Mooncake's traces); or TIMESTAMP (s), ContextTokens
 * and GeneratedTokens (Azure's), whose prompts have nothing in common. A time may also be a date, or count from 1970 in
 * ms, µs or ns. hash_lengths, if present, has the tokens of each of hash_ids. A line that is none of this is INVALID, and
 * the error names it. Requests are in the order of their times. Memory is bounded by TRACE_REQUESTS_MAX.
 *
 * A router's log is a trace, too. It tells how many tokens were cached, but not whose they were, so all cached prefixes
 * count as one content. */
#ifndef SHOAL_SIM_TRACE_H
#define SHOAL_SIM_TRACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"

enum { TRACE_CONTENT_TOKENS = 512, TRACE_TOKENS_MAX = 1 << 24, TRACE_REQUESTS_MAX = 1 << 26 };

struct trace_request {
    double at_s; /* since the first one */
    uint32_t prompt_tokens, new_tokens;
    uint32_t parts_first, parts_count; /* in the trace's parts; a prompt's later tokens are like no other's */
};

/* A shorter part of the same content is a prefix of a longer one. */
struct trace_part {
    uint32_t content; /* up to INT32_MAX */
    uint32_t tokens;
};

struct trace {
    struct trace_request *requests;
    size_t count, capacity;
    struct trace_part *parts;
    size_t parts_count, parts_capacity;
};

/* What a router's log has besides the requests that were taken. */
struct trace_log {
    size_t refused;       /* with status 429 or 503: demand whose lengths are unknown */
    bool has_many_models; /* among those taken */
};

/* `name` is what errors call the text. The text is decoded (base/input/input.h). */
MUST_CHECK enum status trace_read(struct trace *trace, struct bytes text, const char *name, struct error *error);
bool trace_is_log(struct bytes text);
/* Takes the requests that were answered, in whole or until the client left. `model`: NULL for those of all models. */
MUST_CHECK enum status trace_read_log(struct trace *trace, struct bytes text, const char *name, const char *model,
                                      struct trace_log *log, struct error *error);
void trace_free(struct trace *trace);

/* Appends a request; an answer has one token at least. */
MUST_CHECK enum status trace_add(struct trace *trace, double at_s, int64_t prompt_tokens, int64_t new_tokens,
                                 struct error *error);
/* Appends a part to the last request. Its parts must not have more tokens than its prompt. */
MUST_CHECK enum status trace_add_part(struct trace *trace, struct trace_part part, struct error *error);
/* The ids of request number `index`, as many as its prompt has tokens: a stand-in for each content. */
void trace_ids(const struct trace *trace, size_t index, uint32_t *ids);

#endif
