/* tracer: see tracer.h. */
#include "router/shell/tracer.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/json.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/url.h"
#include "hub/http.h"

enum {
    SOON_BYTES = 256 << 10, /* so much is sent at once */
    GATHER_S = 1,
    PAUSE_S_MAX = 4, /* 1, 2, then 4 s: so often it is tried again */
    SILENCE_S = 10,
    CLOSE_US = 2000000,
    URL_MAX = 1000,
    ANSWER_BYTES_MAX = 64 << 10
};

struct tracer {
    struct tracer_config config;
    char *url;
    struct hub_http *http; /* the thread's */
    bool is_down;          /* the thread's: the last ones did not arrive */
    struct metric *sent, *full, *unreachable, *refused;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    atomic_ullong closing_us; /* since when it is being closed; 0: it is not */
    /* Under the lock: */
    struct buf waiting; /* objects with commas between */
    size_t spans;       /* in it */
};

enum status tracer_check(const char *url, struct error *error)
{
    const char *fault = url_fault(bytes_of_text(url));
    if (fault == NULL && strpbrk(url, "?#") != NULL) {
        fault = "contains a ? or a #";
    } else if (fault == NULL && strlen(url) > URL_MAX) {
        fault = "is too long";
    }
    return fault == NULL
               ? STATUS_OK
               : error_set(error, STATUS_INVALID,
                           "--traces must be a collector URL, such as http://127.0.0.1:4318: %.200s %s", url, fault);
}

/* Where nothing but a host is named, the path is the standard's. */
static char *whole_url(const char *url)
{
    struct buf whole;
    const char *const path = strchr(strstr(url, "://") + 3, '/');
    buf_init(&whole, URL_MAX + 16);
    buf_append_text(&whole, url);
    if (path == NULL || path[1] == '\0') {
        buf_append_text(&whole, path == NULL ? "/v1/traces" : "v1/traces");
    }
    char *const text = mem_strdup(buf_text(&whole));
    buf_free(&whole);
    return text;
}

/* ---- the thread -------------------------------------------------------------------------------------------------- */

static void write_resource(const struct tracer *tracer, struct buf *out)
{
    const char *const facts[][2] = {{"service.name", "shoal-router"},
                                    {"service.instance.id", tracer->config.name},
                                    {"service.version", tracer->config.version}};
    buf_append_text(out, "{\"resourceSpans\":[{\"resource\":{\"attributes\":[");
    for (size_t i = 0; i < COUNT_OF(facts); i++) {
        buf_printf(out, "%s{\"key\":\"%s\",\"value\":{\"stringValue\":", i > 0 ? "," : "", facts[i][0]);
        json_write_text(out, facts[i][1]);
        buf_append_text(out, "}}");
    }
    buf_append_text(out, "]},\"scopeSpans\":[{\"scope\":{\"name\":\"shoal\"},\"spans\":[");
}

static bool take_answer(void *context, struct bytes data)
{
    buf_append_bytes(context, data); /* an overflow only leaves it unread */
    return true;
}

/* Spans that the collector did not want, of those that it took. */
static size_t count_rejected(const struct buf *answer, size_t spans)
{
    struct json *root = NULL;
    struct error error;
    if (answer->length == 0 || json_parse(buf_bytes(answer), &root, &error) != STATUS_OK) {
        return 0;
    }
    const struct json *const rejected = json_get(json_get(root, "partialSuccess"), "rejectedSpans");
    const char *const text = json_text(rejected); /* 64-bit numbers may be either */
    const int64_t count = text != NULL ? (int64_t)strtoull(text, NULL, 10) : json_integer(rejected, 0);
    json_free(root);
    return count > 0 ? MIN_OF((size_t)count, spans) : 0;
}

/* A change is told once. */
static void note(struct tracer *tracer, bool is_down, const char *why)
{
    if (is_down && !tracer->is_down) {
        LOG_W("router", "traces_lost", "detail=%s", log_quoted(why));
    } else if (!is_down && tracer->is_down) {
        LOG_I("router", "traces_arrive", "url=%s", log_quoted(tracer->url));
    }
    tracer->is_down = is_down;
}

/* UNREACHABLE: it may go better later. */
static enum status post(struct tracer *tracer, struct bytes body, size_t count, struct error *error)
{
    struct buf answer;
    struct hub_head head;
    buf_init(&answer, ANSWER_BYTES_MAX);
    const struct hub_ask ask = {.url = tracer->url, .posted = body, .context = &answer, .received = take_answer};
    enum status status = hub_http_ask(tracer->http, &ask, &head, error);
    if (status == STATUS_OK && head.code / 100 == 2) {
        const size_t rejected = count_rejected(&answer, count);
        metric_add(tracer->refused, (double)rejected);
        metric_add(tracer->sent, (double)(count - rejected));
    } else if (status == STATUS_OK) {
        const bool is_busy = head.code == 429 || (head.code >= 502 && head.code <= 504);
        status =
            error_set(error, is_busy ? STATUS_UNREACHABLE : STATUS_DENIED, "%s returned %u", tracer->url, head.code);
    } else {
        status = STATUS_UNREACHABLE;
    }
    buf_free(&answer);
    return status;
}

/* Until so many seconds from now, or as long as `wait` says and the end is not near: under the lock. */
static void sleep_while(struct tracer *tracer, int64_t seconds, bool (*wait)(const struct tracer *tracer))
{
    struct timespec until;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &until) == 0);
    until.tv_sec += seconds;
    for (int result = 0; result == 0 && tracer->closing_us == 0 && wait(tracer);) {
        result = pthread_cond_timedwait(&tracer->changed, &tracer->lock, &until);
    }
}

static bool has_little(const struct tracer *tracer)
{
    return tracer->waiting.length < SOON_BYTES;
}

static bool always(const struct tracer *tracer)
{
    (void)tracer;
    return true;
}

/* A collector that restarts gets them all the same. */
static void send_all(struct tracer *tracer, struct bytes spans, size_t count)
{
    struct buf body;
    struct error error = {0};
    buf_init(&body, TRACER_BYTES_MAX + (64 << 10));
    write_resource(tracer, &body);
    buf_append_bytes(&body, spans);
    buf_append_text(&body, "]}]}]}");
    enum status status = post(tracer, buf_bytes(&body), count, &error);
    for (int64_t pause_s = 1; status == STATUS_UNREACHABLE && pause_s <= PAUSE_S_MAX && tracer->closing_us == 0;
         pause_s *= 2) {
        pthread_mutex_lock(&tracer->lock);
        sleep_while(tracer, pause_s, always);
        pthread_mutex_unlock(&tracer->lock);
        status = post(tracer, buf_bytes(&body), count, &error);
    }
    if (status != STATUS_OK) {
        metric_add(status == STATUS_UNREACHABLE ? tracer->unreachable : tracer->refused, (double)count);
    }
    note(tracer, status != STATUS_OK, error.text);
    buf_free(&body);
}

static bool must_end(void *context)
{
    const struct tracer *tracer = context;
    const uint64_t since_us = tracer->closing_us;
    return since_us != 0 && clock_mono_us() - since_us >= CLOSE_US;
}

static void *run(void *context)
{
    struct tracer *tracer = context;
    pthread_mutex_lock(&tracer->lock);
    while (tracer->spans > 0 || tracer->closing_us == 0) {
        if (tracer->spans == 0) {
            pthread_cond_wait(&tracer->changed, &tracer->lock);
            continue;
        }
        sleep_while(tracer, GATHER_S, has_little);
        struct buf taken = tracer->waiting;
        const size_t spans = tracer->spans;
        buf_init(&tracer->waiting, TRACER_BYTES_MAX);
        tracer->spans = 0;
        pthread_mutex_unlock(&tracer->lock);
        send_all(tracer, buf_bytes(&taken), spans);
        buf_free(&taken);
        pthread_mutex_lock(&tracer->lock);
    }
    pthread_mutex_unlock(&tracer->lock);
    return NULL;
}

/* ---- the loop's side --------------------------------------------------------------------------------------------- */

static struct metric *dropped(struct metrics *metrics, const char *why)
{
    return metrics_counter(metrics, "shoal_spans_dropped_total", "spans dropped, by reason: full, unreachable, refused",
                           "why", why);
}

enum status tracer_open(const struct tracer_config *config, struct tracer **out, struct error *error)
{
    struct tracer *tracer = mem_new(struct tracer);
    const struct hub_http_config http = {
        .silence_s = SILENCE_S, .head_silence_s = SILENCE_S, .context = tracer, .cancelled = must_end};
    const enum status status = hub_http_new(&http, &tracer->http, error);
    if (status != STATUS_OK) {
        mem_free(tracer);
        return status;
    }
    tracer->config = *config;
    tracer->url = whole_url(config->url);
    tracer->sent =
        metrics_counter(config->metrics, "shoal_spans_sent_total", "spans accepted by the collector", NULL, NULL);
    tracer->full = dropped(config->metrics, "full");
    tracer->unreachable = dropped(config->metrics, "unreachable");
    tracer->refused = dropped(config->metrics, "refused");
    buf_init(&tracer->waiting, TRACER_BYTES_MAX);
    pthread_condattr_t monotonic;
    CHECK(pthread_condattr_init(&monotonic) == 0 && pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_mutex_init(&tracer->lock, NULL) == 0 && pthread_cond_init(&tracer->changed, &monotonic) == 0);
    CHECK(pthread_create(&tracer->thread, NULL, run, tracer) == 0);
    pthread_condattr_destroy(&monotonic);
    *out = tracer;
    return STATUS_OK;
}

void tracer_take(struct tracer *tracer, struct bytes json, size_t spans)
{
    pthread_mutex_lock(&tracer->lock);
    if (tracer->waiting.length + json.length + 1 > TRACER_BYTES_MAX) {
        metric_add(tracer->full, (double)spans);
    } else {
        buf_append_text(&tracer->waiting, tracer->spans > 0 ? "," : "");
        buf_append_bytes(&tracer->waiting, json);
        tracer->spans += spans;
        pthread_cond_signal(&tracer->changed);
    }
    pthread_mutex_unlock(&tracer->lock);
}

void tracer_close(struct tracer *tracer)
{
    if (tracer == NULL) {
        return;
    }
    pthread_mutex_lock(&tracer->lock);
    tracer->closing_us = clock_mono_us();
    pthread_cond_signal(&tracer->changed);
    pthread_mutex_unlock(&tracer->lock);
    CHECK(pthread_join(tracer->thread, NULL) == 0);
    pthread_cond_destroy(&tracer->changed);
    pthread_mutex_destroy(&tracer->lock);
    hub_http_free(tracer->http);
    buf_free(&tracer->waiting);
    mem_free(tracer->url);
    mem_free(tracer);
}
