/* tracer: see tracer.h. */
#include "router/shell/tracer.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/input/url.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "hub/http.h"
#include "net/background.h"
#include "router/otlp/otlp.h"

enum {
    SOON_BYTES = 256 << 10, /* so much is sent at once */
    GATHER_US = 1000000,
    PAUSE_S_MAX = 4,   /* 1, 2, then 4 s: so often it is tried again */
    ASKED_S_MAX = 300, /* of a Retry-After */
    HEADERS_MAX = OPTS_LIST_MAX,
    HEADER_BYTES_MAX = 8192,
    SILENCE_S = 10,
    CLOSE_US = 2000000,
    URL_MAX = 1000,
    ANSWER_BYTES_MAX = 64 << 10
};

struct queued_spans {
    struct list node;
    size_t count, length;
    uint8_t json[];
};

struct tracer {
    struct tracer_config config;
    char *url;
    char *headers[HEADERS_MAX + 1]; /* ends with NULL */
    struct json *resource;          /* its attributes, by key */
    bool is_protobuf;               /* the thread's */
    bool has_arrived;               /* the thread's: `url` is known to be right */
    struct hub_http *http;          /* the thread's */
    bool is_down;                   /* the thread's: the last ones did not arrive */
    struct metric *sent, *full, *unreachable, *refused;
    struct background *thread;
    atomic_size_t waiting_bytes; /* queued or gathered, each with a comma */
    atomic_ullong closing_us;    /* since when it is being closed; 0: it is not */
    /* The thread's: */
    struct buf gathered; /* objects with commas between */
    size_t spans;        /* in it */
    uint64_t due_us;
};

/* To OpenTelemetry, an empty variable is one that is not set. */
static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value != NULL ? value : "";
}

#define EXPORTER(name)                                                                                                 \
    variable(*variable("OTEL_EXPORTER_OTLP_TRACES_" name) != '\0' ? "OTEL_EXPORTER_OTLP_TRACES_" name                  \
                                                                  : "OTEL_EXPORTER_OTLP_" name)

/* The variables may be meant for other programs, so what we can't follow is not an error. */
const char *tracer_default_url(void)
{
    const char *exporters = variable("OTEL_TRACES_EXPORTER"), *url = EXPORTER("ENDPOINT");
    const bool is_off = strcasecmp(variable("OTEL_SDK_DISABLED"), "true") == 0 ||
                        strcmp(variable("OTEL_TRACES_SAMPLER"), "always_off") == 0 ||
                        (*exporters != '\0' && strstr(exporters, "otlp") == NULL) ||
                        strcmp(EXPORTER("PROTOCOL"), "grpc") == 0;
    return !is_off && tracer_check(url, &(struct opts_list){0}, NULL) == STATUS_OK ? url : NULL;
}

double tracer_default_share(void)
{
    const char *sampler = variable("OTEL_TRACES_SAMPLER"), *argument = variable("OTEL_TRACES_SAMPLER_ARG");
    char *end;
    const double ratio = strtod(argument, &end);
    if (strstr(sampler, "traceidratio") != NULL) {
        return end != argument && ratio >= 0 && ratio <= 1 ? ratio : 1;
    }
    return strstr(sampler, "always_") != NULL ? strstr(sampler, "always_on") != NULL : 0.01;
}

/* Adds "Name: value". */
static enum status add_header(char **headers, const char *line, const char *source, struct error *error)
{
    size_t count = 0, plain = 0;
    while (headers[count] != NULL) {
        count++;
    }
    while ((unsigned char)line[plain] >= ' ' && line[plain] != 0x7F) {
        plain++;
    }
    const size_t name = strspn(line, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");
    if (name == 0 || line[name] != ':' || line[plain] != '\0') {
        return error_set(error, STATUS_INVALID, "%s, without control characters", source);
    }
    if (count == HEADERS_MAX) {
        return error_set(error, STATUS_INVALID, "there are more than %d headers for --traces", HEADERS_MAX);
    }
    headers[count] = mem_strdup(line);
    return STATUS_OK;
}

/* One NAME=VALUE of OpenTelemetry's variable, whose values are percent-encoded, as a header's line. */
static void decode_pair(struct bytes pair, struct buf *line)
{
    bool is_value = false;
    for (size_t at = 0; at < pair.length; at++) {
        const uint8_t *here = pair.data + at;
        if (is_value && *here == '%' && at + 2 < pair.length && bytes_hex_digit(here[1]) >= 0 &&
            bytes_hex_digit(here[2]) >= 0) {
            const int byte = 16 * bytes_hex_digit(here[1]) + bytes_hex_digit(here[2]);
            buf_append_u8(line, byte > 0 ? (uint8_t)byte : '\n'); /* a zero is refused as well */
            at += 2;
        } else if (!is_value && *here == '=') {
            buf_append_text(line, ": ");
            is_value = true;
        } else if (is_value || *here != ' ') {
            buf_append_u8(line, *here);
        }
    }
}

/* Those of the option, or else of the environment. The caller frees them, whatever the status. */
static enum status read_headers(const struct opts_list *given, char **headers, struct error *error)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; i < given->count && status == STATUS_OK; i++) {
        status = add_header(headers, given->items[i], "--traces-header must be 'Name: value'", error);
    }
    const char *pairs = EXPORTER("HEADERS");
    while (given->count == 0 && *pairs != '\0' && status == STATUS_OK) {
        struct buf line;
        const size_t length = strcspn(pairs, ",");
        buf_init(&line, HEADER_BYTES_MAX);
        decode_pair(bytes_of(pairs, length), &line);
        status = add_header(headers, line.overflow ? "" : buf_text(&line),
                            "OTEL_EXPORTER_OTLP_HEADERS must be name=value,name=value", error);
        buf_free(&line);
        pairs += length + strspn(pairs + length, ", ");
    }
    return status;
}

static void free_headers(char **headers)
{
    for (size_t i = 0; headers[i] != NULL; i++) {
        mem_free(headers[i]);
    }
}

enum status tracer_check(const char *url, const struct opts_list *headers, struct error *error)
{
    char *lines[HEADERS_MAX + 1] = {0};
    const enum status status = read_headers(headers, lines, error);
    free_headers(lines);
    if (status != STATUS_OK) {
        return status;
    }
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

/* As with OTEL_EXPORTER_OTLP_ENDPOINT, the standard's path follows the one that is named. */
static char *whole_url(const char *url)
{
    static const char path[] = "/v1/traces";
    struct buf whole;
    const size_t length = strlen(url) - (url[strlen(url) - 1] == '/');
    const bool has_path = bytes_ends_with(bytes_of(url, length), BYTES_LITERAL(path)) ||
                          strcmp(url, variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")) == 0;
    buf_init(&whole, URL_MAX + 16);
    buf_printf(&whole, "%.*s%s", (int)(has_path ? strlen(url) : length), url, has_path ? "" : path);
    char *const text = mem_strdup(buf_text(&whole));
    buf_free(&whole);
    return text;
}

/* ---- the thread -------------------------------------------------------------------------------------------------- */

/* It replaces an earlier value of the key, unless it is empty or not UTF-8. */
static void put_fact(struct json *resource, struct bytes key, const char *text)
{
    const struct bytes value = bytes_trim(bytes_of_text(text), " ");
    if (value.length > 0 && utf8_valid_prefix(key) == key.length && utf8_valid_prefix(value) == value.length) {
        json_put(resource, key, json_new_text(value));
    }
}

static struct json *read_resource(const struct tracer_config *config)
{
    const char *const facts[][2] = {
        {"service.name", "shoal-router"}, {"service.instance.id", config->name}, {"service.version", config->version}};
    struct json *resource = json_new_object();
    for (size_t i = 0; i < COUNT_OF(facts); i++) {
        put_fact(resource, bytes_of_text(facts[i][0]), facts[i][1]);
    }
    for (const char *pairs = variable("OTEL_RESOURCE_ATTRIBUTES"); *pairs != '\0'; pairs += strspn(pairs, ", ")) {
        struct buf line;
        buf_init(&line, HEADER_BYTES_MAX);
        decode_pair(bytes_of(pairs, strcspn(pairs, ",")), &line);
        const char *key = buf_text(&line), *end = strstr(key, ": ");
        if (end != NULL) {
            put_fact(resource, bytes_of(key, (size_t)(end - key)), end + 2);
        }
        buf_free(&line);
        pairs += strcspn(pairs, ",");
    }
    put_fact(resource, BYTES_LITERAL("service.name"), variable("OTEL_SERVICE_NAME"));
    return resource;
}

static void write_resource(const struct tracer *tracer, struct buf *out)
{
    struct bytes key;
    const struct json *value;
    buf_append_text(out, "{\"resourceSpans\":[{\"resource\":{\"attributes\":[");
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    for (void *at = NULL; json_next(tracer->resource, &at, &key, &value);) {
        json_begin_object(&json, NULL);
        json_add_bytes(&json, "key", key);
        json_begin_object(&json, "value");
        json_add_bytes(&json, "stringValue", json_string(value));
        json_end(&json);
        json_end(&json);
    }
    buf_append_text(out, "]},\"scopeSpans\":[{\"scope\":{\"name\":\"shoal\"},\"spans\":[");
}

static bool take_answer(void *context, struct bytes data)
{
    buf_append_bytes(context, data); /* an overflow only leaves it unread */
    return true;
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

/* Posts ask.posted, which is JSON, in the encoding that the collector takes. */
static enum status post_encoded(struct tracer *tracer, struct hub_ask ask, struct hub_head *head, struct error *error)
{
    enum status status = tracer->is_protobuf ? STATUS_OK : hub_http_ask(tracer->http, &ask, head, error);
    if (tracer->is_protobuf || (status == STATUS_OK && head->code == 415)) {
        struct buf binary;
        buf_init(&binary, ask.posted.length);
        if (otlp_encode(ask.posted, &binary)) {
            ask.posted = buf_bytes(&binary);
            ask.posted_type = "application/x-protobuf";
        }
        status = hub_http_ask(tracer->http, &ask, head, error);
        tracer->is_protobuf |= status == STATUS_OK && head->code / 100 == 2;
        buf_free(&binary);
    }
    return status;
}

/* UNREACHABLE: it may go better later; *asked_s: not before then, says the collector. */
static enum status post(struct tracer *tracer, struct bytes body, size_t count, int64_t *asked_s, struct error *error)
{
    struct buf answer;
    struct hub_head head;
    buf_init(&answer, ANSWER_BYTES_MAX);
    struct hub_ask ask = {.url = tracer->url,
                          .headers = (const char *const *)tracer->headers,
                          .posted = body,
                          .context = &answer,
                          .received = take_answer};
    enum status status = post_encoded(tracer, ask, &head, error);
    if (status == STATUS_OK && head.code / 100 == 4 && head.code != 429 && !tracer->has_arrived &&
        strcmp(tracer->url, tracer->config.url) != 0) {
        struct hub_head other; /* the address may be that of a collector with a path of its own */
        ask.url = tracer->config.url;
        if (post_encoded(tracer, ask, &other, error) == STATUS_OK && other.code / 100 == 2) {
            head = other;
            mem_free(tracer->url);
            tracer->url = mem_strdup(tracer->config.url);
        }
    }
    *asked_s = (int64_t)MIN_OF(head.wait_s, (uint64_t)ASKED_S_MAX);
    if (status == STATUS_OK && head.code / 100 == 2) {
        const size_t rejected = MIN_OF((size_t)otlp_rejected(buf_bytes(&answer)), count);
        tracer->has_arrived = true;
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

/* A collector that restarts gets them all the same. */
static void send_all(struct tracer *tracer, struct bytes spans, size_t count)
{
    struct buf body;
    struct error error = {0};
    int64_t asked_s = 0;
    buf_init(&body, TRACER_BYTES_MAX + (64 << 10));
    write_resource(tracer, &body);
    buf_append_bytes(&body, spans);
    buf_append_text(&body, "]}]}]}");
    enum status status = post(tracer, buf_bytes(&body), count, &asked_s, &error);
    for (int64_t pause_s = 1; status == STATUS_UNREACHABLE && pause_s <= PAUSE_S_MAX && tracer->closing_us == 0;
         pause_s *= 2) {
        background_pause(tracer->thread, (uint64_t)MAX_OF(pause_s, asked_s) * 1000000);
        status = post(tracer, buf_bytes(&body), count, &asked_s, &error);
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

static void gather(void *context, struct list *job)
{
    struct tracer *tracer = context;
    struct queued_spans *queued = LIST_ENTRY(job, struct queued_spans, node);
    tracer->due_us = tracer->spans > 0 ? tracer->due_us : clock_mono_us() + GATHER_US;
    buf_append_text(&tracer->gathered, tracer->spans > 0 ? "," : "");
    buf_append(&tracer->gathered, queued->json, queued->length);
    tracer->spans += queued->count;
    mem_free(queued);
}

static uint64_t send_when_due(void *context)
{
    struct tracer *tracer = context;
    const uint64_t now_us = clock_mono_us();
    if (tracer->spans == 0) {
        return BACKGROUND_NEVER;
    }
    if (now_us < tracer->due_us && tracer->gathered.length < SOON_BYTES && tracer->closing_us == 0) {
        return tracer->due_us - now_us;
    }
    tracer->waiting_bytes -= tracer->gathered.length + 1;
    send_all(tracer, buf_bytes(&tracer->gathered), tracer->spans);
    buf_clear(&tracer->gathered);
    tracer->spans = 0;
    return BACKGROUND_NEVER;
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
    const unsigned long timeout_ms = MIN_OF(strtoul(EXPORTER("TIMEOUT"), NULL, 10), 1000UL * ASKED_S_MAX);
    const char *certificates = EXPORTER("CERTIFICATE");
    const struct hub_http_config http = {.certificates = *certificates != '\0' ? certificates : NULL,
                                         .silence_s = timeout_ms > 0 ? (unsigned)(timeout_ms + 999) / 1000 : SILENCE_S,
                                         .head_silence_s = SILENCE_S,
                                         .context = tracer,
                                         .cancelled = must_end};
    enum status status = read_headers(config->headers, tracer->headers, error);
    if (status != STATUS_OK || (status = hub_http_new(&http, &tracer->http, error)) != STATUS_OK) {
        free_headers(tracer->headers);
        mem_free(tracer);
        return status;
    }
    tracer->config = *config;
    tracer->resource = read_resource(config);
    tracer->is_protobuf = strcmp(EXPORTER("PROTOCOL"), "http/protobuf") == 0;
    tracer->url = whole_url(config->url);
    tracer->sent =
        metrics_counter(config->metrics, "shoal_spans_sent_total", "spans accepted by the collector", NULL, NULL);
    tracer->full = dropped(config->metrics, "full");
    tracer->unreachable = dropped(config->metrics, "unreachable");
    tracer->refused = dropped(config->metrics, "refused");
    buf_init(&tracer->gathered, TRACER_BYTES_MAX);
    tracer->thread =
        background_open(&(struct background_config){.context = tracer, .run = gather, .tick = send_when_due});
    *out = tracer;
    return STATUS_OK;
}

void tracer_take(struct tracer *tracer, struct bytes json, size_t spans)
{
    if (tracer->waiting_bytes + json.length + 1 > TRACER_BYTES_MAX) {
        metric_add(tracer->full, (double)spans);
        return;
    }
    struct queued_spans *copy = mem_alloc(sizeof(*copy) + json.length);
    *copy = (struct queued_spans){.count = spans, .length = json.length};
    memcpy(copy->json, json.data, json.length);
    tracer->waiting_bytes += json.length + 1;
    background_add(tracer->thread, &copy->node);
}

void tracer_close(struct tracer *tracer)
{
    if (tracer == NULL) {
        return;
    }
    tracer->closing_us = clock_mono_us();
    background_close(tracer->thread);
    hub_http_free(tracer->http);
    json_free(tracer->resource);
    buf_free(&tracer->gathered);
    free_headers(tracer->headers);
    mem_free(tracer->url);
    mem_free(tracer);
}
