/* sim/trace: requests as a service recorded them: when each came, how long its prompt and its answer were, and what its
 * prompt had in common with others'.
 *
 * A trace is JSON or a table (base/input/source), with the fields of Mooncake's, Azure's or another layout in trace.c. A time is
 * a date, a Unix time in any unit, or a number in the layout's unit. hash_ids has a number for the content of each block of the
 * prompt: of 512 tokens, of the one size that fits every request, or as hash_lengths says. What the file does not tell is asked
 * for in an error. Requests are in the order of their times. Memory is bounded by TRACE_REQUESTS_MAX.
 *
 * A router's log is a trace, too. Like a gateway's, it tells how many tokens were cached, but not whose they were, so all
 * cached prefixes count as one content. A request without any tokens has failed, and is left out. */
#ifndef SHOAL_SIM_TRACE_H
#define SHOAL_SIM_TRACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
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

struct source;

/* Zero is the default of each. */
struct trace_options {
    double per_second;     /* units of a time that is a number */
    uint32_t block_tokens; /* of each of hash_ids */
    const char *model;     /* whose requests to take from a log */
    bool is_lengths;       /* times and hashes are not read, and a data set of chats will do */
};

/* Appends to `summary` what it found, assumed and left out. An error names the file and the line. From a log it takes the requests
 * that were answered, in whole or until the client left. */
MUST_CHECK enum status trace_read(struct trace *trace, struct source *source, const struct trace_options *options,
                                  struct buf *summary, struct error *error);
bool trace_is_log(const struct source *source);
void trace_free(struct trace *trace);

/* Appends a request; an answer has one token at least. */
MUST_CHECK enum status trace_add(struct trace *trace, double at_s, int64_t prompt_tokens, int64_t new_tokens,
                                 struct error *error);
/* Appends a part to the last request. Its parts must not have more tokens than its prompt. */
MUST_CHECK enum status trace_add_part(struct trace *trace, struct trace_part part, struct error *error);
/* The ids of request number `index`, as many as its prompt has tokens: a stand-in for each content. */
void trace_ids(const struct trace *trace, size_t index, uint32_t *ids);

#endif
