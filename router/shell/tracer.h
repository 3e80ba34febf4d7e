/* router/shell/tracer: sends spans to a collector: OTLP over HTTP, through libcurl (hub/http). They go as JSON,
 * unless OpenTelemetry's variables ask for protobuf, or the collector answers 415.
 *
 * A thread of its own takes what has gathered in a second, or earlier when that is much, and sends it as one request; if
 * nobody answers, again for some seconds, or when its Retry-After says. What comes while TRACER_BYTES_MAX wait is dropped, as is what the collector
 * refuses or can't be reached for: all of that is counted, and nobody waits for it. */
#ifndef SHOAL_ROUTER_SHELL_TRACER_H
#define SHOAL_ROUTER_SHELL_TRACER_H

#include <stddef.h>

#include "base/bytes.h"
#include "base/metrics/metrics.h"
#include "base/options/opts.h"
#include "base/status.h"

enum { TRACER_BYTES_MAX = 8 << 20 };

struct tracer;

struct tracer_config {
    const char *url;                 /* of the collector; /v1/traces is added unless it ends so */
    const struct opts_list *headers; /* "Name: value" */
    const char *name;                /* the router's */
    const char *version;             /* shoal's */
    struct metrics *metrics;
};

/* The defaults of --traces (NULL: none) and --trace-share, by OpenTelemetry's variables. */
const char *tracer_default_url(void);
double tracer_default_share(void);
/* What --traces, --traces-header and $OTEL_EXPORTER_OTLP_HEADERS take. No error quotes a header's value. */
MUST_CHECK enum status tracer_check(const char *url, const struct opts_list *headers, struct error *error);
/* UNSUPPORTED: there is no libcurl. */
MUST_CHECK enum status tracer_open(const struct tracer_config *config, struct tracer **out, struct error *error);
void tracer_close(struct tracer *tracer); /* sends what waits, if that takes no longer than 2 s; NULL is fine */
/* `spans` of them, as router/request/spans writes them. Never waits. */
void tracer_take(struct tracer *tracer, struct bytes json, size_t spans);

#endif
