/* bench/shell/endpoint: an OpenAI-compatible server under test, and how to ask it.
 *
 * Opening one finds out all that would spoil a run: whether it is up, takes each key, has the model and reports `usage`.
 * A few probes tell how many tokens its tokenizer and chat template make of our words. One thread;
 * endpoint_open blocks. */
#ifndef SHOAL_BENCH_SHELL_ENDPOINT_H
#define SHOAL_BENCH_SHELL_ENDPOINT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/status.h"
#include "net/http/http1_client.h"
#include "sim/workload.h"

/* What it points to must outlive the endpoint. */
struct endpoint_config {
    const char *url;         /* http://host:port/v1 or https:// */
    const char *socket_path; /* a Unix socket, which is dialed instead of that host; NULL: none */
    const char *const *keys; /* requests take turns with them */
    size_t keys_count;
    const char *ca;    /* PEM, trusted besides the system's; NULL: none */
    const char *model; /* NULL: the only one that it serves */
    bool completes;    /* /v1/completions, not /v1/chat/completions */
    const char *extra; /* a JSON object whose members are added to each request, or replace ours; NULL: none */
    double timeout_s;  /* the longest silence within a request; 0: five minutes */
};

struct endpoint_facts {
    const char *url, *model;
    uint32_t context_tokens;  /* 0: it doesn't say */
    uint32_t template_tokens; /* what the chat template adds to a prompt */
    double timeout_s;
};

struct endpoint;

/* UNREACHABLE: it is down; DENIED: it refuses a key; NOT_FOUND: no such model; UNSUPPORTED: no stream or no `usage`. */
MUST_CHECK enum status endpoint_open(const struct endpoint_config *config, struct endpoint **out, struct error *error);
void endpoint_close(struct endpoint *endpoint); /* NULL is fine */
const struct endpoint_facts *endpoint_facts(const struct endpoint *endpoint);
/* The call for a request, whose text depends on `salt`. It is valid until the next one is made. */
struct http1_call_config endpoint_call(struct endpoint *endpoint, const struct workload_request *request,
                                       uint64_t salt);

#endif
