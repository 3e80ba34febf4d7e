/* trace: see trace.h. Each format's reader fills one request from one record, row or line. */
#include "sim/trace.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/input/dataset.h"
#include "base/input/value.h"
#include "base/json/json.h"
#include "base/mem.h"

enum { TOKEN_BYTES = 4 /* of English, roughly */, PARTS_MAX = 1 << 30, LOG_HEAD_BYTES = 64 << 10 };

/* A trace that is shorter or denser than this may have seconds where milliseconds are expected. */
enum { SHORT_S = 10, DENSE_PER_S = 200 };

enum field { TIME, PROMPT, RESPONSE, CACHE_READ, CACHE_WRITTEN, HASHES, HASH_LENGTHS, MARK, FIELDS };

/* The names of a request's fields, as columns of a table or as members of an object. */
static const struct layout {
    const char *name, *time, *prompt, *response;
    const char *mark;  /* a field that tells it from the next layout */
    double per_second; /* units of a time that is a number; 0: unknown */
} layouts[] = {
    {"Azure trace", "TIMESTAMP", "ContextTokens", "GeneratedTokens", NULL, 1},
    {"Bailian trace", "timestamp", "input_length", "output_length", "parent_chat_id", 1},
    {"Mooncake trace", "timestamp", "input_length", "output_length", NULL, 1e3},
    {"BurstGPT trace", "Timestamp", "Request tokens", "Response tokens", NULL, 1},
    {"trace", "timestamp", "prompt_tokens", "completion_tokens", NULL, 0},
    {"LiteLLM spend log", "startTime", "prompt_tokens", "completion_tokens", NULL, 0},
    {"trace", "timestamp", "input_tokens", "output_tokens", NULL, 0},
    {"router's log", "ts", NULL, NULL, NULL, 1},
};
enum { AZURE, BAILIAN, MOONCAKE, BURSTGPT, USUAL, ANTHROPIC = COUNT_OF(layouts) - 2, LOG };

struct reading {
    struct trace *trace;
    struct source *source;
    const struct trace_options *options;
    const struct layout *layout;
    struct tabular_column columns[FIELDS];
    bool has_dates;                     /* its times so far; otherwise they are numbers */
    bool has_blocks;                    /* hash_ids without hash_lengths: parts of 0 tokens, until size_blocks */
    uint32_t misfits;                   /* the powers of two that can't be the block size, or-ed */
    size_t surplus_line;                /* the first with more hash_ids than blocks of the given or the usual size */
    size_t failed, refused, background; /* requests that were left out */
    bool has_many_models;
};

static void use_layout(struct reading *reading, const struct layout *layout)
{
    const struct tabular_column columns[FIELDS] = {
        {layout->time, TABULAR_NUMBER, reading->options->is_lengths ? TABULAR_OPTIONAL : TABULAR_REQUIRED},
        {layout->prompt, TABULAR_COUNT, TABULAR_REQUIRED},
        {layout->response, TABULAR_COUNT, TABULAR_REQUIRED},
        {"cache_read_input_tokens", TABULAR_COUNT, TABULAR_OPTIONAL},
        {"cache_creation_input_tokens", TABULAR_COUNT, TABULAR_OPTIONAL},
        {"hash_ids", TABULAR_WORD, TABULAR_OPTIONAL},
        {"hash_lengths", TABULAR_WORD, TABULAR_OPTIONAL},
        {layout->mark, TABULAR_WORD, TABULAR_REQUIRED}};
    reading->layout = layout;
    memcpy(reading->columns, columns, sizeof(columns));
}

/* ---- one request */

enum status trace_add(struct trace *trace, double at_s, int64_t prompt_tokens, int64_t new_tokens, struct error *error)
{
    if (!isfinite(at_s))
        return error_set(error, STATUS_INVALID, "the time is not a number");
    if (prompt_tokens < 1 || prompt_tokens > TRACE_TOKENS_MAX)
        return error_set(error, STATUS_INVALID, "a prompt must have 1 to %d tokens, not %lld", TRACE_TOKENS_MAX,
                         (long long)prompt_tokens);
    if (new_tokens < 0 || new_tokens > TRACE_TOKENS_MAX)
        return error_set(error, STATUS_INVALID, "a response must have 0 to %d tokens, not %lld", TRACE_TOKENS_MAX,
                         (long long)new_tokens);
    if (trace->count == TRACE_REQUESTS_MAX)
        return error_set(error, STATUS_LIMIT, "a trace may have at most %d requests", TRACE_REQUESTS_MAX);
    ARRAY_RESERVE(trace->requests, trace->capacity, trace->count + 1);
    trace->requests[trace->count++] = (struct trace_request){.at_s = at_s,
                                                             .prompt_tokens = (uint32_t)prompt_tokens,
                                                             .new_tokens = (uint32_t)MAX_OF(new_tokens, 1),
                                                             .parts_first = (uint32_t)trace->parts_count};
    return STATUS_OK;
}

enum status trace_add_part(struct trace *trace, struct trace_part part, struct error *error)
{
    if (trace->parts_count == PARTS_MAX)
        return error_set(error, STATUS_LIMIT, "a trace may have at most %d hash_ids", PARTS_MAX);
    ARRAY_RESERVE(trace->parts, trace->parts_capacity, trace->parts_count + 1);
    trace->parts[trace->parts_count++] = part;
    trace->requests[trace->count - 1].parts_count++;
    return STATUS_OK;
}

/* A time that is a number stays as it is until scale_times. date: NULL where it is one. */
static enum status take_time(struct reading *reading, const char *date, double *time, struct error *error)
{
    const char *name = reading->layout->time;
    struct value_time read;
    if (date != NULL && (!value_time(date, &read) || !read.has_clock))
        return error_set(error, STATUS_INVALID,
                         reading->layout == &layouts[AZURE]
                             ? "%s is neither a number of seconds nor a time such as 2026-05-11 08:00:01: \"%.40s\""
                             : "%s must be a number, or a time such as 2026-05-11 08:00:01, not \"%.40s\"",
                         name, date);
    if (reading->trace->count > 0 && reading->has_dates != (date != NULL))
        return error_set(error, STATUS_INVALID, "%s has both dates and numbers", name);
    reading->has_dates = date != NULL;
    if (date != NULL)
        *time = (double)read.seconds + read.fraction;
    return STATUS_OK;
}

/* A prompt's last block may be partial, and then may have no hash. */
static void note_blocks(struct reading *reading, size_t tokens, size_t count)
{
    const size_t expected = reading->options->block_tokens > 0 ? reading->options->block_tokens : TRACE_CONTENT_TOKENS;
    reading->has_blocks = true;
    if (reading->surplus_line == 0 && (count - 1) * expected >= tokens)
        reading->surplus_line = reading->source->line;
    for (uint32_t size = 1; size < TRACE_CONTENT_TOKENS; size *= 2)
        reading->misfits |= (count - 1) * size >= tokens || (count + 1) * size <= tokens ? size : 0;
}

static enum status take_parts(struct reading *reading, const struct json *hashes, const struct json *lengths,
                              struct error *error)
{
    struct trace *trace = reading->trace;
    if (json_kind(hashes) != JSON_NULL && json_kind(hashes) != JSON_ARRAY)
        return error_set(error, STATUS_INVALID, "hash_ids must be an array");
    const bool has_lengths = json_kind(lengths) != JSON_NULL;
    if (has_lengths && (json_kind(lengths) != JSON_ARRAY || json_count(lengths) != json_count(hashes)))
        return error_set(error, STATUS_INVALID, "hash_lengths must be an array as long as hash_ids");
    uint32_t left = trace->requests[trace->count - 1].prompt_tokens;
    if (!has_lengths && json_count(hashes) > 0)
        note_blocks(reading, left, json_count(hashes));
    enum status status = STATUS_OK;
    for (size_t i = 0; i < json_count(hashes) && status == STATUS_OK; i++) {
        const int64_t hash = json_integer(json_at(hashes, i), -1);
        const int64_t tokens = json_integer(json_at(lengths, i), 0);
        if (hash < 0 || hash > INT32_MAX)
            return error_set(error, STATUS_INVALID, "hash_ids[%zu] is not an integer from 0 to %d", i, INT32_MAX);
        if (has_lengths && (tokens < 1 || tokens > left))
            return error_set(error, STATUS_INVALID,
                             "hash_lengths[%zu] must be from 1 to the prompt's remaining %u tokens", i, left);
        status = trace_add_part(trace, (struct trace_part){(uint32_t)hash, (uint32_t)tokens}, error);
        left -= (uint32_t)tokens;
    }
    return status;
}

/* `counts` is indexed by the fields from PROMPT to CACHE_WRITTEN. Only Anthropic's input_tokens leave out the cache's. */
static enum status take_request(struct reading *reading, double time, const int64_t *counts, const struct json *hashes,
                                const struct json *lengths, struct error *error)
{
    for (enum field field = PROMPT; field <= CACHE_WRITTEN; field++)
        if (counts[field] < 0 || counts[field] > TRACE_TOKENS_MAX)
            return error_set(error, STATUS_INVALID, "%s must be from 0 to %d, not %lld", reading->columns[field].name,
                             TRACE_TOKENS_MAX, (long long)counts[field]);
    const bool has_more = reading->layout == &layouts[ANTHROPIC];
    const int64_t prompt = counts[PROMPT] + (has_more ? counts[CACHE_READ] + counts[CACHE_WRITTEN] : 0);
    if (prompt == 0 && (counts[RESPONSE] == 0 || reading->layout == &layouts[BURSTGPT])) {
        reading->failed++;
        return STATUS_OK;
    }
    const enum status status = trace_add(reading->trace, time, prompt, counts[RESPONSE], error);
    if (status != STATUS_OK || reading->options->is_lengths)
        return status;
    if (counts[CACHE_READ] > 0 && json_kind(hashes) == JSON_NULL)
        return trace_add_part(reading->trace, (struct trace_part){0, (uint32_t)MIN_OF(counts[CACHE_READ], prompt)},
                              error);
    return take_parts(reading, hashes, lengths, error);
}

/* A chat's first answer, and what comes before it. */
static enum status take_chat(void *owner, const struct dataset_item *item, struct error *error)
{
    size_t prompt = item->messages == NULL ? item->text.length : 0, answer = item->completion.length;
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    for (size_t i = 0; i < json_count(item->messages) && answer == 0; i++) {
        buf_clear(&text);
        dataset_content(json_at(item->messages, i), &text);
        *(prompt > 0 && dataset_is_answer(json_at(item->messages, i)) ? &answer : &prompt) += text.length;
    }
    buf_free(&text);
    if (answer == 0)
        return error_set(error, STATUS_UNSUPPORTED, "it has no answer to take a length from");
    return trace_add(owner, 0, (int64_t)(prompt + TOKEN_BYTES - 1) / TOKEN_BYTES,
                     (int64_t)(answer + TOKEN_BYTES - 1) / TOKEN_BYTES, error);
}

/* ---- JSON */

static enum status take_object(struct reading *reading, const struct json *root, struct error *error)
{
    if (json_kind(root) != JSON_OBJECT)
        return error_set(error, STATUS_INVALID, "not a JSON object");
    const struct json *values[FIELDS] = {0};
    int64_t counts[FIELDS] = {0};
    const struct json *prompt = json_get(root, reading->layout->prompt);
    const bool has_failed = prompt != NULL && json_kind(prompt) == JSON_NULL &&
                            json_kind(json_get(root, reading->layout->response)) == JSON_NULL;
    for (enum field field = reading->options->is_lengths ? PROMPT : TIME; field < MARK; field++) {
        const struct tabular_column *column = &reading->columns[field];
        const struct json *value = values[field] = json_get(root, column->name);
        const bool is_left_out = json_kind(value) == JSON_NULL && (has_failed || column->need == TABULAR_OPTIONAL);
        if (column->kind == TABULAR_COUNT && !is_left_out && !json_is_integer(value))
            return error_set(error, STATUS_INVALID, "%s must be an integer", column->name);
        counts[field] = json_integer(value, 0);
        if (field == TIME && !json_is_number(value) && json_kind(value) != JSON_STRING)
            return error_set(error, STATUS_INVALID, "%s must be a number", column->name);
    }
    double time = json_number(values[TIME], 0);
    enum status status = take_time(reading, json_text(values[TIME]), &time, error);
    return status == STATUS_OK ? take_request(reading, time, counts, values[HASHES], values[HASH_LENGTHS], error)
                               : status;
}

/* Of the layouts that have the value's counts, the first that also has its time. NULL: there is none. */
static const struct layout *layout_of(const struct json *value)
{
    const struct layout *first = NULL;
    for (const struct layout *layout = layouts; layout < layouts + LOG; layout++) {
        if (json_get(value, layout->prompt) == NULL || (layout->mark != NULL && json_get(value, layout->mark) == NULL))
            continue;
        if (json_get(value, layout->time) != NULL)
            return layout;
        first = first != NULL ? first : layout;
    }
    return first;
}

/* NOT_FOUND: the first value has none of the layouts. */
static enum status read_json(struct reading *reading, struct error *error)
{
    struct source *source = reading->source;
    enum status status = source_value(source, error);
    source->repeats = true;
    const struct layout *layout = layout_of(source->value);
    if (layout != NULL)
        use_layout(reading, layout);
    if (status == STATUS_OK && reading->layout == NULL)
        return error_set(
            error, STATUS_NOT_FOUND,
            "a request needs timestamp, input_length and output_length; a data set without times goes to --lengths");
    while (status == STATUS_OK && (status = source_value(source, error)) == STATUS_OK)
        status = take_object(reading, source->value, error);
    return status;
}

/* ---- tables */

static enum status read_tokens(const struct tabular *table, enum field field, int64_t *out, struct error *error)
{
    double number = 0;
    const enum status status = tabular_number(table, field, &number, error);
    if (status == STATUS_NOT_FOUND || fabs(number) > (double)VALUE_COUNT_MAX)
        return error_set(error, STATUS_INVALID, "%s is not a token count: \"%.40s\"", table->columns[field].name,
                         tabular_text(table, field));
    *out = (int64_t)number;
    return status;
}

/* A list as pandas writes it into a cell: "[7, 8]". */
static enum status read_list(const struct tabular *table, enum field field, struct json **out, struct error *error)
{
    const char *cell = tabular_text(table, field);
    return cell[0] == '\0' || json_parse(bytes_of_text(cell), out, error) == STATUS_OK
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "%s must be a list such as [7, 8]", table->columns[field].name);
}

static enum status take_row(struct reading *reading, const struct tabular *table, struct error *error)
{
    double time = 0;
    int64_t counts[FIELDS] = {0};
    const bool has_failed =
        !table->is_cut && tabular_text(table, PROMPT)[0] == '\0' && tabular_text(table, RESPONSE)[0] == '\0';
    struct json *hashes = NULL, *lengths = NULL;
    enum status status = reading->options->is_lengths ? STATUS_OK : tabular_number(table, TIME, &time, error);
    if (status != STATUS_INVALID)
        status = take_time(reading, status == STATUS_OK ? NULL : tabular_text(table, TIME), &time, error);
    for (enum field field = PROMPT; field <= CACHE_WRITTEN && status == STATUS_OK; field++)
        if (tabular_text(table, field)[0] != '\0' || (field <= RESPONSE && !has_failed))
            status = read_tokens(table, field, &counts[field], error);
    if (status == STATUS_OK)
        status = read_list(table, HASHES, &hashes, error);
    if (status == STATUS_OK)
        status = read_list(table, HASH_LENGTHS, &lengths, error);
    if (status == STATUS_OK)
        status = take_request(reading, time, counts, hashes, lengths, error);
    json_free(hashes);
    json_free(lengths);
    return status;
}

/* NOT_FOUND: no header has one of the layouts. */
static enum status read_table(struct reading *reading, struct error *error)
{
    struct source *source = reading->source;
    enum status status = STATUS_NOT_FOUND;
    for (const struct layout *layout = layouts; layout < layouts + LOG && status == STATUS_NOT_FOUND; layout++) {
        use_layout(reading, layout);
        status = source_table(source, reading->columns, layout->mark != NULL ? FIELDS : MARK, error);
    }
    if (status == STATUS_NOT_FOUND) { /* once more, for what the usual layout lacks */
        use_layout(reading, &layouts[USUAL]);
        status = source_table(source, reading->columns, MARK, error);
        error_prefix(
            error,
            "a trace must be JSON lines, or CSV with the columns timestamp, prompt_tokens and completion_tokens");
    }
    while (status == STATUS_OK && (status = source_row(source, error)) == STATUS_OK)
        status = take_row(reading, &source->table, error);
    return status;
}

/* ---- a router's log */

/* The value after `key`, which is " name=", without its quotes; no data if the line has none. Clients choose some of
 * the quoted values, so nothing within quotes is taken for a key. */
static struct bytes log_field(struct bytes line, const char *key)
{
    const size_t key_length = strlen(key);
    bool is_quoted = false;
    for (size_t i = 0; i + key_length <= line.length; i++) {
        if (is_quoted && line.data[i] == '\\') {
            i++;
        } else if (line.data[i] == '"') {
            is_quoted = !is_quoted;
        } else if (!is_quoted && line.data[i] == (uint8_t)key[0] && memcmp(line.data + i, key, key_length) == 0) {
            const bool has_quotes = i + key_length < line.length && line.data[i + key_length] == '"';
            const size_t first = i + key_length + has_quotes;
            size_t end = first;
            while (end < line.length && line.data[end] != (has_quotes ? '"' : ' '))
                end++;
            return bytes_of(line.data + first, end - first);
        }
    }
    return (struct bytes){0};
}

/* -1: the line has no such number. */
static int64_t log_count(struct bytes line, const char *key)
{
    const struct bytes value = log_field(line, key);
    int64_t count = value.length > 0 && value.length < 16 ? 0 : -1;
    for (size_t i = 0; i < value.length && count >= 0; i++)
        count = value.data[i] >= '0' && value.data[i] <= '9' ? 10 * count + (value.data[i] - '0') : -1;
    return count;
}

static enum status take_log_line(struct reading *reading, struct bytes line, struct error *error)
{
    const struct bytes stamp = log_field(line, "ts=");
    const int64_t prompt = log_count(line, " prompt="), cached = log_count(line, " cached="),
                  completion = log_count(line, " completion="), total_ms = log_count(line, " total_ms=");
    char date[48];
    double time = 0;
    if (prompt < 0 || cached < 0 || completion < 0 || total_ms < 0 || stamp.length == 0)
        return error_set(error, STATUS_INVALID,
                         "a request's line needs ts, and numbers for prompt, cached, completion and total_ms");
    if (prompt == 0) /* its client left before the prompt was read */
        return STATUS_OK;
    snprintf(date, sizeof(date), "%.*s", (int)MIN_OF(stamp.length, sizeof(date)), stamp.data);
    enum status status = take_time(reading, date, &time, error);
    if (status == STATUS_OK) /* the line is written when the request ends */
        status = trace_add(reading->trace, time - (double)total_ms / 1e3, prompt, completion, error);
    if (status == STATUS_OK && cached > 0)
        status = trace_add_part(reading->trace, (struct trace_part){0, (uint32_t)MIN_OF(cached, prompt)}, error);
    return status;
}

static enum status read_log(struct reading *reading, struct error *error)
{
    const char *wanted = reading->options->model;
    char first_model[256] = "";
    enum status status = STATUS_OK;
    reading->layout = &layouts[LOG];
    for (struct bytes fields;
         status == STATUS_OK && (status = source_line(reading->source, &fields, error)) == STATUS_OK;) {
        if (!bytes_equal(log_field(fields, " event="), bytes_of_text("request")))
            continue;
        const struct bytes model = log_field(fields, " model=");
        const int64_t http_status = log_count(fields, " status=");
        if (model.length == 0 || (wanted != NULL && !bytes_equal(model, bytes_of_text(wanted))))
            continue;
        const struct bytes id = log_field(fields, " req=");
        if (bytes_starts_with(id, BYTES_LITERAL("batch_req_")) || bytes_starts_with(id, BYTES_LITERAL("rollout-"))) {
            reading->background++;
            continue;
        }
        reading->refused += http_status == 429 || http_status == 503;
        if (http_status != 200 && http_status != 499)
            continue;
        if (first_model[0] == '\0')
            (void)bytes_to_text(first_model, sizeof(first_model), model);
        reading->has_many_models |= !bytes_is(model, first_model);
        status = take_log_line(reading, fields, error);
    }
    return status;
}

bool trace_is_log(const struct source *source)
{
    const struct bytes text = source->text;
    const size_t length = MIN_OF(text.length, (size_t)LOG_HEAD_BYTES);
    return length > 0 && !source->is_json && memmem(text.data, length, "Z level=", strlen("Z level=")) != NULL;
}

/* ---- the whole */

static int by_time(const void *a, const void *b)
{
    const struct trace_request *x = a, *y = b;
    if (x->at_s < y->at_s || y->at_s < x->at_s)
        return x->at_s < y->at_s ? -1 : 1;
    return (x->parts_first > y->parts_first) - (x->parts_first < y->parts_first);
}

/* The units in a second of a time since 1970, by its size: 10^9 s is 2001, and 10^11 ms is 1973. 0: it is not one. */
static double unix_unit(double time)
{
    return time >= 1e17 ? 1e9 : time >= 1e14 ? 1e6 : time >= 1e11 ? 1e3 : time >= 1e9 && time < 4e9 ? 1 : 0;
}

/* The requests are in order. */
static enum status scale_times(const struct reading *reading, struct buf *summary, struct error *error)
{
    struct trace *trace = reading->trace;
    const double earliest = trace->requests[0].at_s, given = reading->options->per_second;
    const double known = reading->has_dates ? 1 : given > 0 ? given : unix_unit(earliest);
    const double per_second = known > 0 ? known : reading->layout->per_second;
    bool has_fractions = false;
    for (size_t i = 0; i < trace->count && per_second > 0; i++) {
        has_fractions |= trace->requests[i].at_s != floor(trace->requests[i].at_s);
        trace->requests[i].at_s = (trace->requests[i].at_s - earliest) / per_second;
    }
    /* Others have borrowed Mooncake's names, but not its whole milliseconds and its blocks. */
    const bool assumes_ms = known == 0 && reading->layout == &layouts[MOONCAKE];
    const bool has_other_blocks = reading->surplus_line > 0 || reading->options->block_tokens > 0;
    if (per_second == 0 || (assumes_ms && has_fractions && has_other_blocks))
        return error_set(error, STATUS_INVALID,
                         "the unit of its times is not known: add --trace-unit s or --trace-unit ms");
    const double span_s = trace->requests[trace->count - 1].at_s;
    buf_printf(summary, span_s < 100 ? " in %.3g s" : " in %.0f s", span_s);
    if (!reading->has_dates)
        buf_printf(summary, ", times read as %sseconds",
                   per_second == 1     ? ""
                   : per_second == 1e3 ? "milli"
                   : per_second == 1e6 ? "micro"
                                       : "nano");
    if (assumes_ms && span_s > 0 && (span_s < SHORT_S || (double)trace->count > DENSE_PER_S * span_s))
        buf_append_text(summary, " (if they are seconds, add --trace-unit s)");
    return STATUS_OK;
}

static enum status size_blocks(const struct reading *reading, struct buf *summary, struct error *error)
{
    const struct trace *trace = reading->trace;
    const uint32_t given = reading->options->block_tokens, fitting = ~reading->misfits & (TRACE_CONTENT_TOKENS - 1);
    const uint32_t size = given > 0 ? given : reading->surplus_line > 0 ? fitting : TRACE_CONTENT_TOKENS;
    if (given == 0 && (size == 0 || (size & (size - 1)) != 0))
        return error_set(error, STATUS_INVALID,
                         "line %zu has more hash_ids than blocks of %d tokens, and their size is not clear: add "
                         "--trace-block TOKENS",
                         reading->surplus_line, TRACE_CONTENT_TOKENS);
    for (struct trace_request *request = trace->requests; request < trace->requests + trace->count; request++) {
        struct trace_part *parts = trace->parts + request->parts_first;
        if (request->parts_count == 0 || parts[0].tokens > 0)
            continue;
        request->parts_count = MIN_OF(request->parts_count, (request->prompt_tokens + size - 1) / size);
        for (uint32_t i = 0; i < request->parts_count; i++)
            parts[i].tokens = MIN_OF(size, request->prompt_tokens - i * size);
    }
    buf_printf(summary, ", blocks of %u tokens", size);
    if (given > 0 && reading->surplus_line > 0)
        buf_printf(summary, "; ignored hash_ids beyond a prompt's end (line %zu)", reading->surplus_line);
    return STATUS_OK;
}

static void put_in_order(struct trace *trace)
{
    bool sorted = true; /* and stays as it is, for whoever came at the same time */
    for (size_t i = 1; i < trace->count; i++)
        sorted = sorted && trace->requests[i - 1].at_s <= trace->requests[i].at_s;
    if (!sorted)
        qsort(trace->requests, trace->count, sizeof(*trace->requests), by_time);
}

static enum status finish(const struct reading *reading, struct buf *summary, struct error *error)
{
    const size_t count = reading->trace->count;
    const char *but = reading->background > 0 ? " but those of batches and rollouts" : "";
    if (count == 0 && reading->layout == &layouts[LOG] && reading->options->model != NULL)
        return error_set(error, STATUS_INVALID, "it contains no requests for the model %s%s; see --trace-model",
                         reading->options->model, but);
    if (count == 0)
        return error_set(error, STATUS_INVALID, "it contains no requests%s", but);
    if (reading->layout == NULL) {
        buf_printf(summary, "; lengths estimated at %d bytes a token", TOKEN_BYTES);
        return STATUS_OK;
    }
    put_in_order(reading->trace);
    buf_printf(summary, "%s, %zu request%s", reading->options->is_lengths ? "token counts" : reading->layout->name,
               count, count == 1 ? "" : "s");
    enum status status = reading->options->is_lengths ? STATUS_OK : scale_times(reading, summary, error);
    if (status == STATUS_OK && reading->has_blocks)
        status = size_blocks(reading, summary, error);
    if (reading->failed > 0)
        buf_printf(summary, "; left out %zu failed requests, which have no tokens", reading->failed);
    if (reading->background > 0)
        buf_printf(summary, "; left out %zu requests of batches and rollouts, which only use spare capacity",
                   reading->background);
    if (reading->refused > 0)
        buf_printf(summary, "; left out %zu refused requests (429 or 503); the demand was higher than this trace",
                   reading->refused);
    if (reading->has_many_models)
        buf_append_text(summary, "; took the requests of all models; --trace-model chooses one");
    source_describe(reading->source, summary);
    return status;
}

enum status trace_read(struct trace *trace, struct source *source, const struct trace_options *options,
                       struct buf *summary, struct error *error)
{
    *trace = (struct trace){0};
    struct reading reading = {.trace = trace, .source = source, .options = options};
    const bool is_blank = bytes_trim_start(source->text, BYTES_BLANKS).length == 0;
    enum status status = is_blank ? STATUS_CLOSED
                                  : (source->is_json        ? read_json
                                     : trace_is_log(source) ? read_log
                                                            : read_table)(&reading, error);
    if (status == STATUS_NOT_FOUND && options->is_lengths) {
        reading.layout = NULL;
        source->line = source->is_json ? source->line : 0;
        status =
            dataset_read(source, &(struct dataset_config){DATASET_PROMPTS, true, take_chat, trace}, summary, error);
        if (status != STATUS_OK && trace->count == 0)
            error_prefix(error, "neither input_length and output_length nor a data set with answers");
    }
    if (status != STATUS_OK && status != STATUS_CLOSED)
        error_prefix(error, "%s:%zu", source->name, source->line);
    else if ((status = finish(&reading, summary, error)) != STATUS_OK)
        error_prefix(error, "%s", source->name);
    if (status != STATUS_OK)
        trace_free(trace);
    return status == STATUS_NOT_FOUND ? STATUS_INVALID : status;
}

void trace_free(struct trace *trace)
{
    mem_free(trace->requests);
    mem_free(trace->parts);
    *trace = (struct trace){0};
}

void trace_ids(const struct trace *trace, size_t index, uint32_t *ids)
{
    const struct trace_request *request = &trace->requests[index];
    uint32_t at = 0;
    for (uint32_t i = 0; i < request->parts_count; i++) {
        const struct trace_part *part = &trace->parts[request->parts_first + i];
        for (const uint32_t end = at + part->tokens; at < end; at++)
            ids[at] = part->content;
    }
    for (; at < request->prompt_tokens; at++)
        ids[at] = (uint32_t)INT32_MAX + 1 + (uint32_t)index;
}
