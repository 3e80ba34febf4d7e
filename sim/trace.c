/* trace: see trace.h. Each format's reader fills one request from one record, row or line. */
#include "sim/trace.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/input/records.h"
#include "base/input/tabular.h"
#include "base/input/value.h"
#include "base/json/json.h"
#include "base/mem.h"

enum { RECORD_BYTES_MAX = 16 << 20, FEED_BYTES = 64 << 10, PARTS_MAX = 1 << 30, LOG_HEAD_BYTES = 64 << 10 };

enum field { TIME, PROMPT, RESPONSE, HASHES, HASH_LENGTHS, FIELDS };

/* The names of a request's fields, as columns of a table or as members of an object. */
static const struct layout {
    struct tabular_column columns[FIELDS];
    double per_second; /* units of a time that is a number */
} layouts[] = {
    {{{"timestamp", TABULAR_NUMBER, false},
      {"input_length", TABULAR_COUNT, false},
      {"output_length", TABULAR_COUNT, false},
      {"hash_ids", TABULAR_TEXT, true},
      {"hash_lengths", TABULAR_TEXT, true}},
     1e3},
    {{{"TIMESTAMP", TABULAR_NUMBER, false},
      {"ContextTokens", TABULAR_COUNT, false},
      {"GeneratedTokens", TABULAR_COUNT, false},
      {"hash_ids", TABULAR_TEXT, true},
      {"hash_lengths", TABULAR_TEXT, true}},
     1},
    {{{"ts", TABULAR_TEXT, false}}, 1},
};
enum { MOONCAKE, AZURE, LOG };

struct reading {
    struct trace *trace;
    const struct layout *layout;
    bool has_dates; /* its times so far; otherwise they are numbers */
    size_t line;
};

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
    const char *name = reading->layout->columns[TIME].name;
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

static enum status take_parts(struct trace *trace, const struct json *hashes, const struct json *lengths,
                              struct error *error)
{
    if (json_kind(hashes) != JSON_NULL && json_kind(hashes) != JSON_ARRAY)
        return error_set(error, STATUS_INVALID, "hash_ids must be an array");
    const bool has_lengths = json_kind(lengths) != JSON_NULL;
    if (has_lengths && (json_kind(lengths) != JSON_ARRAY || json_count(lengths) != json_count(hashes)))
        return error_set(error, STATUS_INVALID, "hash_lengths must be an array as long as hash_ids");
    uint32_t left = trace->requests[trace->count - 1].prompt_tokens;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < json_count(hashes) && status == STATUS_OK; i++) {
        const int64_t hash = json_integer(json_at(hashes, i), -1);
        const int64_t tokens =
            has_lengths ? json_integer(json_at(lengths, i), 0) : MIN_OF(left, (uint32_t)TRACE_CONTENT_TOKENS);
        if (hash < 0 || hash > INT32_MAX)
            return error_set(error, STATUS_INVALID, "hash_ids[%zu] is not an integer from 0 to %d", i, INT32_MAX);
        if (has_lengths && (tokens < 1 || tokens > left))
            return error_set(error, STATUS_INVALID,
                             "hash_lengths[%zu] must be from 1 to the prompt's remaining %u tokens", i, left);
        if (tokens > 0)
            status = trace_add_part(trace, (struct trace_part){(uint32_t)hash, (uint32_t)tokens}, error);
        left -= (uint32_t)tokens;
    }
    return status;
}

/* ---- JSON */

static enum status take_object(struct reading *reading, const struct json *root, struct error *error)
{
    if (json_kind(root) != JSON_OBJECT)
        return error_set(error, STATUS_INVALID, "not a JSON object");
    if (reading->layout == NULL)
        reading->layout = &layouts[json_get(root, layouts[AZURE].columns[PROMPT].name) != NULL ? AZURE : MOONCAKE];
    const struct json *values[FIELDS];
    for (enum field field = 0; field < FIELDS; field++) {
        const struct tabular_column *column = &reading->layout->columns[field];
        const struct json *value = values[field] = json_get(root, column->name);
        if (column->kind == TABULAR_COUNT && !json_is_integer(value))
            return error_set(error, STATUS_INVALID, "%s must be an integer", column->name);
        if (field == TIME && !json_is_number(value) && json_kind(value) != JSON_STRING)
            return error_set(error, STATUS_INVALID, "%s must be a number", column->name);
    }
    double time = json_number(values[TIME], 0);
    enum status status = take_time(reading, json_text(values[TIME]), &time, error);
    if (status == STATUS_OK)
        status =
            trace_add(reading->trace, time, json_integer(values[PROMPT], 0), json_integer(values[RESPONSE], 0), error);
    return status == STATUS_OK ? take_parts(reading->trace, values[HASHES], values[HASH_LENGTHS], error) : status;
}

static enum status feed(struct records *records, struct bytes *text, struct error *error)
{
    const size_t length = MIN_OF(text->length, (size_t)FEED_BYTES);
    uint8_t *room = records_room(records, FEED_BYTES);
    if (room == NULL)
        return error_set(error, STATUS_LIMIT, "a request after this one has more than %d bytes", RECORD_BYTES_MAX);
    memcpy(room, text->data, length);
    *text = bytes_of(text->data + length, text->length - length);
    return records_took(records, length, error);
}

static enum status read_json(struct reading *reading, struct bytes text, struct error *error)
{
    struct records records;
    struct bytes record;
    enum status status = STATUS_OK;
    records_init(&records, RECORD_BYTES_MAX);
    while (status == STATUS_OK) {
        struct json *root = NULL;
        status = records_next(&records, &record);
        if (status == STATUS_AGAIN)
            status = feed(&records, &text, error);
        else if (status == STATUS_OK && (status = records_json(&records, record, &root, error)) == STATUS_OK)
            status = take_object(reading, root, error);
        json_free(root);
    }
    static const char first_line[] = "line 1, "; /* of the record, in a syntax error */
    if (status == STATUS_INVALID && strncmp(error->text, first_line, strlen(first_line)) == 0)
        memmove(error->text, error->text + strlen(first_line), strlen(error->text) - strlen(first_line) + 1);
    reading->line = MAX_OF(records.line, 1U);
    records_free(&records);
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

static enum status read_parts(struct trace *trace, const struct tabular *table, struct error *error)
{
    struct json *hashes = NULL, *lengths = NULL;
    enum status status = read_list(table, HASHES, &hashes, error);
    if (status == STATUS_OK)
        status = read_list(table, HASH_LENGTHS, &lengths, error);
    if (status == STATUS_OK)
        status = take_parts(trace, hashes, lengths, error);
    json_free(hashes);
    json_free(lengths);
    return status;
}

static enum status take_row(struct reading *reading, const struct tabular *table, struct error *error)
{
    double time = 0;
    int64_t prompt = 0, response = 0;
    enum status status = tabular_number(table, TIME, &time, error);
    if (status != STATUS_INVALID)
        status = take_time(reading, status == STATUS_OK ? NULL : tabular_text(table, TIME), &time, error);
    if (status == STATUS_OK)
        status = read_tokens(table, PROMPT, &prompt, error);
    if (status == STATUS_OK)
        status = read_tokens(table, RESPONSE, &response, error);
    if (status == STATUS_OK)
        status = trace_add(reading->trace, time, prompt, response, error);
    return status == STATUS_OK ? read_parts(reading->trace, table, error) : status;
}

static enum status read_table(struct reading *reading, struct bytes text, struct error *error)
{
    struct tabular table;
    struct error why = {0};
    reading->layout = &layouts[AZURE];
    enum status status = tabular_open(&table, text, reading->layout->columns, FIELDS, error);
    reading->line = table.line;
    if (status == STATUS_NOT_FOUND) {
        why = *error;
        tabular_close(&table);
        reading->layout = &layouts[MOONCAKE];
        status = tabular_open(&table, text, reading->layout->columns, FIELDS, error);
    }
    while (status == STATUS_OK && (status = tabular_next(&table, error)) == STATUS_OK)
        status = take_row(reading, &table, error);
    if (status == STATUS_NOT_FOUND)
        status = error_set(
            error, STATUS_INVALID,
            "a trace must be JSON lines, or CSV with the columns TIMESTAMP, ContextTokens and GeneratedTokens; %.100s",
            why.text);
    else
        reading->line = table.line;
    tabular_close(&table);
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
            while (end < line.length && line.data[end] != (has_quotes ? '"' : ' ') && line.data[end] != '\r')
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

static enum status read_log(struct reading *reading, struct bytes text, const char *wanted, struct trace_log *log,
                            struct error *error)
{
    struct bytes first_model = {0};
    enum status status = STATUS_OK;
    while (text.length > 0 && status == STATUS_OK) {
        const uint8_t *end = memchr(text.data, '\n', text.length);
        const struct bytes line = bytes_of(text.data, end != NULL ? (size_t)(end - text.data) + 1 : text.length);
        const struct bytes fields = bytes_of(line.data, line.length - (end != NULL));
        text = bytes_of(text.data + line.length, text.length - line.length);
        reading->line++;
        if (!bytes_equal(log_field(fields, " event="), bytes_of_text("request")))
            continue;
        const struct bytes model = log_field(fields, " model=");
        const int64_t http_status = log_count(fields, " status=");
        if (model.length == 0 || (wanted != NULL && !bytes_equal(model, bytes_of_text(wanted))))
            continue;
        log->refused += http_status == 429 || http_status == 503;
        if (http_status != 200 && http_status != 499)
            continue;
        first_model = first_model.length > 0 ? first_model : model;
        log->has_many_models |= !bytes_equal(model, first_model);
        status = take_log_line(reading, fields, error);
    }
    return status == STATUS_OK ? STATUS_CLOSED : status;
}

bool trace_is_log(struct bytes text)
{
    const size_t length = MIN_OF(text.length, (size_t)LOG_HEAD_BYTES);
    return length > 0 && text.data[0] != '{' && memmem(text.data, length, "Z level=", strlen("Z level=")) != NULL;
}

/* ---- the whole */

static int by_time(const void *a, const void *b)
{
    const struct trace_request *x = a, *y = b;
    if (x->at_s < y->at_s || y->at_s < x->at_s)
        return x->at_s < y->at_s ? -1 : 1;
    return (x->parts_first > y->parts_first) - (x->parts_first < y->parts_first);
}

/* Times since 1970 tell their unit by their size: 10^11 is the year 5138 in seconds, and 1973 in milliseconds. */
static void scale_times(const struct reading *reading)
{
    struct trace *trace = reading->trace;
    double earliest = INFINITY;
    for (size_t i = 0; i < trace->count; i++)
        earliest = fmin(earliest, trace->requests[i].at_s);
    const double per_second = reading->has_dates ? 1
                              : earliest >= 1e17 ? 1e9
                              : earliest >= 1e14 ? 1e6
                              : earliest >= 1e11 ? 1e3
                                                 : reading->layout->per_second;
    for (size_t i = 0; i < trace->count; i++)
        trace->requests[i].at_s = (trace->requests[i].at_s - earliest) / per_second;
}

static void put_in_order(struct trace *trace)
{
    bool sorted = true; /* and stays as it is, for whoever came at the same time */
    for (size_t i = 1; i < trace->count; i++)
        sorted = sorted && trace->requests[i - 1].at_s <= trace->requests[i].at_s;
    if (!sorted)
        qsort(trace->requests, trace->count, sizeof(*trace->requests), by_time);
}

/* `status` is the reader's, and CLOSED if it came to the end. */
static enum status finish(const struct reading *reading, enum status status, const char *name, struct error *error)
{
    if (status == STATUS_CLOSED && reading->trace->count > 0) {
        scale_times(reading);
        put_in_order(reading->trace);
        return STATUS_OK;
    }
    trace_free(reading->trace);
    if (status == STATUS_CLOSED)
        return error_set(error, STATUS_INVALID, "%s: it contains no requests", name);
    error_prefix(error, "%s:%zu", name, reading->line);
    return status;
}

enum status trace_read(struct trace *trace, struct bytes text, const char *name, struct error *error)
{
    *trace = (struct trace){0};
    struct reading reading = {.trace = trace};
    const struct bytes start = bytes_trim_start(text, BYTES_BLANKS "[");
    const bool is_blank = start.length == 0, is_json = !is_blank && start.data[0] == '{';
    const enum status status = is_blank ? STATUS_CLOSED : (is_json ? read_json : read_table)(&reading, text, error);
    return finish(&reading, status, name, error);
}

enum status trace_read_log(struct trace *trace, struct bytes text, const char *name, const char *model,
                           struct trace_log *log, struct error *error)
{
    *trace = (struct trace){0};
    *log = (struct trace_log){0};
    struct reading reading = {.trace = trace, .layout = &layouts[LOG]};
    const enum status status = read_log(&reading, text, model, log, error);
    if (status == STATUS_CLOSED && trace->count == 0 && model != NULL)
        return error_set(error, STATUS_INVALID, "%s: it contains no requests for the model %s; see --trace-model", name,
                         model);
    return finish(&reading, status, name, error);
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
