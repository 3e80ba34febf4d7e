/* spans: see spans.h. */
#include "router/request/spans.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/input/money.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "router/request/request.h"
#include "router/request/stream.h"

/* Of opentelemetry/proto/trace/v1: enum SpanKind and StatusCode. */
enum { KIND_INTERNAL = 1, KIND_SERVER = 2, STATUS_CODE_ERROR = 2 };

struct trace_span {
    size_t choice;
    enum span_part part;
    char replica[129];         /* "": none */
    uint64_t begin_us, end_us; /* 0: it runs */
};

struct move {
    size_t choice;
    const char *why; /* a literal */
    char replica[129];
    size_t ids_count;
    uint64_t at_us;
};

struct spans {
    uint64_t now_us, wall_us; /* the same moment, by two clocks: when the request came */
    ARRAY(struct trace_span) list;
    ARRAY(struct move) moves;
    size_t left_out;
    /* What was asked. */
    bool stream, has_seed;
    uint32_t n, max_tokens;
    double temperature, top_p;
};

struct spans *spans_new(uint64_t now_us, uint64_t wall_us)
{
    struct spans *spans = mem_new(struct spans);
    spans->now_us = now_us;
    spans->wall_us = wall_us;
    spans_enter(spans, 0, SPAN_ACCEPT, NULL, now_us);
    return spans;
}

void spans_free(struct spans *spans)
{
    if (spans != NULL) {
        mem_free(spans->list.items);
        mem_free(spans->moves.items);
        mem_free(spans);
    }
}

void spans_take(struct spans *spans, const struct openai_request *asked)
{
    if (spans != NULL) {
        spans->stream = asked->stream;
        spans->has_seed = asked->sampling.has_seed;
        spans->n = asked->n;
        spans->max_tokens = asked->max_tokens;
        spans->temperature = asked->sampling.temperature;
        spans->top_p = asked->sampling.top_p;
    }
}

/* At this place of the list. */
static void insert(struct spans *spans, size_t at, const struct trace_span *span)
{
    if (ARRAY_ADD(&spans->list, SPANS_MAX) == NULL) {
        spans->left_out++;
        return;
    }
    struct trace_span *list = spans->list.items;
    memmove(list + at + 1, list + at, (spans->list.count - 1 - at) * sizeof(*list));
    list[at] = *span;
}

/* The one that runs; NULL: none does. */
static struct trace_span *find(const struct spans *spans, size_t choice)
{
    for (size_t i = spans->list.count; i-- > 0;) {
        if (spans->list.items[i].choice == choice) {
            return spans->list.items[i].end_us == 0 ? &spans->list.items[i] : NULL;
        }
    }
    return NULL;
}

void spans_enter(struct spans *spans, size_t choice, enum span_part part, const char *replica, uint64_t now_us)
{
    if (spans == NULL) {
        return;
    }
    struct trace_span *last = find(spans, choice);
    if (last != NULL && last->part == part) {
        return;
    }
    if (last != NULL) {
        last->end_us = now_us;
    }
    if (part != SPAN_END) {
        struct trace_span span = {.choice = choice, .part = part, .begin_us = now_us};
        (void)snprintf(span.replica, sizeof(span.replica), "%s", replica != NULL ? replica : "");
        insert(spans, spans->list.count, &span);
    }
}

void spans_waited(struct spans *spans, size_t choice, uint64_t waited_us, uint64_t now_us)
{
    struct trace_span *prefill = spans != NULL ? find(spans, choice) : NULL;
    if (prefill == NULL || prefill->part != SPAN_PREFILL) {
        return;
    }
    struct trace_span queue = *prefill;
    queue.part = SPAN_QUEUE;
    queue.end_us = prefill->begin_us += MIN_OF(waited_us, now_us - prefill->begin_us);
    insert(spans, (size_t)(prefill - spans->list.items), &queue);
}

void spans_move(struct spans *spans, size_t choice, const char *why, size_t ids_count, uint64_t now_us)
{
    const struct trace_span *last = spans != NULL ? find(spans, choice) : NULL;
    if (spans == NULL) {
        return;
    }
    struct move *move = ARRAY_ADD(&spans->moves, SPANS_MAX);
    spans->left_out += move == NULL;
    if (move != NULL) {
        *move = (struct move){.choice = choice, .why = why, .ids_count = ids_count, .at_us = now_us};
        (void)snprintf(move->replica, sizeof(move->replica), "%s", last != NULL ? last->replica : "");
    }
}

/* ---- JSON: 64-bit numbers are strings there */

static void begin_attribute(struct json_writer *json, const char *key)
{
    json_begin_object(json, NULL);
    json_add_text(json, "key", key);
    json_begin_object(json, "value");
}

static void end_both(struct json_writer *json)
{
    json_end(json);
    json_end(json);
}

static void write_text(struct json_writer *json, const char *key, const char *text)
{
    begin_attribute(json, key);
    json_add_text(json, "stringValue", text);
    end_both(json);
}

static void write_integer(struct json_writer *json, const char *key, uint64_t value)
{
    begin_attribute(json, key);
    json_add_printf(json, "intValue", "%" PRId64, (int64_t)value);
    end_both(json);
}

static void write_real(struct json_writer *json, const char *key, double value)
{
    begin_attribute(json, key);
    json_add_number(json, "doubleValue", value);
    end_both(json);
}

static uint64_t nanoseconds(const struct spans *spans, uint64_t at_us)
{
    return (spans->wall_us + (at_us - spans->now_us)) * 1000;
}

/* Opens the span. */
static void write_head(struct json_writer *json, const struct trace_context *trace, struct bytes span,
                       struct bytes parent, int kind)
{
    json_begin_object(json, NULL);
    json_add_bytes(json, "traceId", trace_context_id(trace));
    json_add_bytes(json, "spanId", span);
    json_add_integer(json, "kind", kind);
    if (parent.length > 0) {
        json_add_bytes(json, "parentSpanId", parent);
    }
}

static void write_times(struct json_writer *json, const struct spans *spans, uint64_t begin_us, uint64_t end_us)
{
    json_add_printf(json, "startTimeUnixNano", "%" PRIu64, nanoseconds(spans, begin_us));
    json_add_printf(json, "endTimeUnixNano", "%" PRIu64, nanoseconds(spans, MAX_OF(end_us, begin_us)));
    json_begin_array(json, "attributes");
}

/* Where there are several answers, which it is of. */
static void write_choice(struct json_writer *json, const struct request *request, size_t choice)
{
    if (request->streams_count > 1) {
        write_integer(json, "shoal.choice", choice);
    }
}

static void write_part(struct json_writer *json, const struct spans *spans, const struct request *request, size_t index,
                       uint64_t now_us)
{
    static const char *const names[] = {"accept",  "admit",  "encode", "route", "queue",
                                        "prefill", "decode", "park",   "follow"};
    const struct trace_context *trace = &request->access.trace;
    const struct trace_span *span = &spans->list.items[index];
    char id[TRACE_SPAN_DIGITS + 1];
    (void)snprintf(id, sizeof(id), "%016" PRIx64, hash_xx64(trace->own, sizeof(trace->own), index) | 1);
    write_head(json, trace, bytes_of_text(id), trace_context_span(trace), KIND_INTERNAL);
    json_add_text(json, "name", names[span->part]);
    write_times(json, spans, span->begin_us, span->end_us != 0 ? span->end_us : now_us);
    if (span->part >= SPAN_ROUTE) { /* those before are the request's */
        write_choice(json, request, span->choice);
    }
    if (span->replica[0] != '\0') {
        write_text(json, "shoal.replica", span->replica);
    }
    end_both(json);
}

static void write_moves(struct json_writer *json, const struct spans *spans, const struct request *request)
{
    for (size_t i = 0; i < spans->moves.count; i++) {
        const struct move *move = &spans->moves.items[i];
        json_begin_object(json, NULL);
        json_add_text(json, "name", "move");
        json_add_printf(json, "timeUnixNano", "%" PRIu64, nanoseconds(spans, move->at_us));
        json_begin_array(json, "attributes");
        write_text(json, "shoal.why", move->why);
        write_text(json, "shoal.replica", move->replica);
        write_integer(json, "shoal.position", move->ids_count);
        write_choice(json, request, move->choice);
        end_both(json);
    }
}

static void write_finishes(struct json_writer *json, const struct request *request)
{
    size_t count = 0;
    for (size_t i = 0; i < request->streams_count; i++) {
        const char *const finish = request->streams[i]->finish;
        if (finish != NULL && count++ == 0) {
            begin_attribute(json, "gen_ai.response.finish_reasons");
            json_begin_object(json, "arrayValue");
            json_begin_array(json, "values");
        }
        if (finish != NULL) {
            json_begin_object(json, NULL);
            json_add_text(json, "stringValue", finish);
            json_end(json);
        }
    }
    if (count > 0) {
        end_both(json); /* the values and arrayValue */
        end_both(json);
    }
}

static void write_asked(struct json_writer *json, const struct spans *spans)
{
    begin_attribute(json, "gen_ai.request.stream");
    json_add_bool(json, "boolValue", spans->stream);
    end_both(json);
    if (spans->max_tokens > 0) {
        write_integer(json, "gen_ai.request.max_tokens", spans->max_tokens);
    }
    if (spans->n > 1) {
        write_integer(json, "gen_ai.request.choice.count", spans->n);
    }
    write_real(json, "gen_ai.request.temperature", spans->temperature);
    write_real(json, "gen_ai.request.top_p", spans->top_p);
}

static void write_usage(struct json_writer *json, const struct openai_usage *usage)
{
    write_integer(json, "gen_ai.usage.input_tokens", usage->prompt_tokens);
    write_integer(json, "gen_ai.usage.output_tokens", usage->completion_tokens);
    if (usage->cached_tokens > 0) {
        write_integer(json, "gen_ai.usage.cache_read.input_tokens", usage->cached_tokens);
    }
    if (usage->reasoning_tokens > 0) {
        write_integer(json, "gen_ai.usage.reasoning.output_tokens", usage->reasoning_tokens);
    }
}

static const char *operation_of(const struct request *request)
{
    static const char *const names[] = {[OPENAI_CHAT] = "chat",
                                        [OPENAI_COMPLETION] = "text_completion",
                                        [OPENAI_EMBEDDING] = "embeddings",
                                        [OPENAI_TOKENIZE] = "tokenize",
                                        [OPENAI_DETOKENIZE] = "detokenize"};
    CHECK((size_t)request->answer.kind < COUNT_OF(names));
    return names[request->answer.kind];
}

static void write_facts(struct json_writer *json, const struct spans *spans, const struct request *request,
                        const struct openai_usage *usage, unsigned http_status)
{
    const struct access *access = &request->access;
    write_text(json, "gen_ai.operation.name", operation_of(request));
    write_text(json, "gen_ai.provider.name", "shoal");
    write_text(json, "gen_ai.response.id", request->answer_id);
    if (request->model[0] != '\0') { /* else the client named none that there is */
        write_text(json, "gen_ai.request.model", request->model);
        write_text(json, "gen_ai.response.model", request->model);
    }
    if (request->streams_count > 0) {
        write_asked(json, spans);
        write_usage(json, usage);
        write_finishes(json, request);
    }
    if (spans->has_seed && request->streams_count > 0) {
        write_integer(json, "gen_ai.request.seed", request->seed);
    }
    if (request->account.amount > 0) {
        write_real(json, "shoal.cost", (double)request->account.amount / MONEY_UNIT);
        write_real(json, "llm.cost.total", (double)request->account.amount / MONEY_UNIT); /* OpenInference's name */
    }
    if (access->user[0] != '\0') {
        write_text(json, "user.id", access->user);
    }
    if (access->first_us != 0 && spans->stream) {
        write_real(json, "gen_ai.response.time_to_first_chunk", (double)(access->first_us - spans->now_us) / 1e6);
    }
    write_integer(json, "http.response.status_code", http_status);
    write_text(json, "url.path", access->path);
    write_text(json, "shoal.request", access->id);
    write_text(json, "shoal.tenant", access->tenant);
    if (spans->left_out > 0) {
        write_integer(json, "shoal.left_out", spans->left_out);
    }
    if (http_status >= 400) {
        char type[16];
        (void)snprintf(type, sizeof(type), "%u", http_status);
        write_text(json, "error.type", type);
    }
}

size_t spans_write(const struct spans *spans, const struct request *request, const struct openai_usage *usage,
                   unsigned http_status, uint64_t now_us, struct buf *out)
{
    const struct trace_context *trace = &request->access.trace;
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    write_head(&json, trace, trace_context_span(trace), bytes_of_text(trace->caller), KIND_SERVER);
    json_add_printf(&json, "name", "%s%s%s", operation_of(request), request->model[0] != '\0' ? " " : "",
                    request->model);
    if (trace->state[0] != '\0') {
        json_add_text(&json, "traceState", trace->state);
    }
    write_times(&json, spans, spans->now_us, now_us);
    write_facts(&json, spans, request, usage, http_status);
    json_end(&json);
    json_begin_array(&json, "events");
    write_moves(&json, spans, request);
    json_end(&json);
    if (http_status >= 400) {
        buf_printf(json_add_raw(&json, "status"), "{\"code\":%d}", STATUS_CODE_ERROR);
    }
    json_end(&json);
    for (size_t i = 0; i < spans->list.count; i++) {
        write_part(&json, spans, request, i, now_us);
    }
    return 1 + spans->list.count;
}
