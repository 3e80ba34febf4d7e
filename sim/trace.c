/* trace: see trace.h. Either form's reader fills one request from one line. */
#include "sim/trace.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/json.h"
#include "base/mem.h"

enum { CELL_MAX = 64, COLUMNS_MAX = 64 };

/* ---- one request */

static enum status add(struct trace *trace, double at_s, int64_t prompt_tokens, int64_t new_tokens, struct error *error)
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
    if (trace->count == trace->capacity) {
        trace->capacity = MAX_OF(2 * trace->capacity, (size_t)1024);
        trace->requests = mem_realloc_array(trace->requests, trace->capacity, sizeof(*trace->requests));
    }
    trace->requests[trace->count++] = (struct trace_request){.at_s = at_s,
                                                             .prompt_tokens = (uint32_t)prompt_tokens,
                                                             .new_tokens = (uint32_t)MAX_OF(new_tokens, 1),
                                                             .contents_first = trace->contents_count};
    return STATUS_OK;
}

/* ---- JSON lines */

static enum status take_contents(struct trace *trace, const struct json *hashes, struct error *error)
{
    const size_t count = json_count(hashes);
    struct trace_request *request = &trace->requests[trace->count - 1];
    if (trace->contents_count + count > trace->contents_capacity) {
        trace->contents_capacity = MAX_OF(2 * trace->contents_capacity, trace->contents_count + count);
        trace->contents = mem_realloc_array(trace->contents, trace->contents_capacity, sizeof(*trace->contents));
    }
    for (size_t i = 0; i < count; i++) {
        const int64_t hash = json_integer(json_at(hashes, i), -1);
        if (hash < 0 || hash > INT32_MAX)
            return error_set(error, STATUS_INVALID, "hash_ids[%zu] is not an integer from 0 to %d", i, INT32_MAX);
        trace->contents[trace->contents_count++] = (uint32_t)hash;
    }
    request->contents_count = (uint32_t)count;
    return STATUS_OK;
}

static enum status read_json(struct trace *trace, struct bytes line, struct error *error)
{
    struct json *root = NULL;
    enum status status = json_parse(line, &root, error);
    if (status == STATUS_OK && json_kind(root) != JSON_OBJECT)
        status = error_set(error, STATUS_INVALID, "not a JSON object");
    static const char *const needed[] = {"timestamp", "input_length", "output_length"};
    for (size_t i = 0; i < COUNT_OF(needed) && status == STATUS_OK; i++) {
        const struct json *value = json_get(root, needed[i]);
        if (i == 0 ? !json_is_number(value) : !json_is_integer(value))
            status = error_set(error, STATUS_INVALID, "%s must be %s", needed[i], i == 0 ? "a number" : "an integer");
    }
    const struct json *hashes = json_get(root, "hash_ids");
    if (status == STATUS_OK && hashes != NULL && json_kind(hashes) != JSON_ARRAY)
        status = error_set(error, STATUS_INVALID, "hash_ids must be an array");
    if (status == STATUS_OK)
        status = add(trace, json_number(json_get(root, "timestamp"), 0) / 1e3,
                     json_integer(json_get(root, "input_length"), 0), json_integer(json_get(root, "output_length"), 0),
                     error);
    if (status == STATUS_OK)
        status = take_contents(trace, hashes, error);
    json_free(root);
    return status;
}

/* ---- CSV */

struct columns {
    int time, prompt, answer;
};

/* The cell's text without the quotes that some programs put around it. False: there is none, or it is too long. */
static bool cell_of(struct bytes line, int column, char out[CELL_MAX])
{
    size_t from = 0, to = 0;
    for (int at = 0;; at++, from = to + 1) {
        to = from;
        while (to < line.length && line.data[to] != ',' && line.data[to] != ';' && line.data[to] != '\t')
            to++;
        if (at == column)
            break;
        if (to >= line.length)
            return false;
    }
    if (to - from >= 2 && line.data[from] == '"' && line.data[to - 1] == '"') {
        from++;
        to--;
    }
    if (to - from >= CELL_MAX)
        return false;
    memcpy(out, line.data + from, to - from);
    out[to - from] = '\0';
    return to > from;
}

static enum status read_header(struct columns *columns, struct bytes line, struct error *error)
{
    *columns = (struct columns){-1, -1, -1};
    char cell[CELL_MAX];
    for (int i = 0; i < COLUMNS_MAX && cell_of(line, i, cell); i++) {
        if (strcasecmp(cell, "timestamp") == 0)
            columns->time = i;
        else if (strcasecmp(cell, "ContextTokens") == 0)
            columns->prompt = i;
        else if (strcasecmp(cell, "GeneratedTokens") == 0)
            columns->answer = i;
    }
    if (columns->time < 0 || columns->prompt < 0 || columns->answer < 0)
        return error_set(
            error, STATUS_INVALID,
            "a trace must be JSON lines, or CSV with the columns TIMESTAMP, ContextTokens and GeneratedTokens");
    return STATUS_OK;
}

static bool read_number(const char *text, double *out)
{
    char *end;
    *out = strtod(text, &end);
    return end != text && *end == '\0' && isfinite(*out);
}

/* Days since 0000-03-01, by H. Hinnant's "chrono-compatible low-level date algorithms". */
static long days_of(long year, long month, long day)
{
    const long shifted = month > 2 ? year : year - 1, month_from_march = (month + 9) % 12;
    return 365 * shifted + shifted / 4 - shifted / 100 + shifted / 400 + (153 * month_from_march + 2) / 5 + day - 1;
}

/* Seconds, or 2023-11-16 18:17:03.9799600 with a T or a space. */
static bool read_time(const char *text, double *out)
{
    if (read_number(text, out))
        return true;
    long parts[5];
    static const char behind[] = "--\1::";
    static const long most[] = {9999, 12, 31, 23, 59};
    char *end;
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        parts[i] = strtol(text, &end, 10);
        const bool ends_well = behind[i] == '\1' ? *end == ' ' || *end == 'T' : *end == behind[i];
        if (end == text || !ends_well || parts[i] < 0 || parts[i] > most[i])
            return false;
        text = end + 1;
    }
    double seconds;
    if (!read_number(text, &seconds) || seconds < 0 || seconds >= 61)
        return false;
    *out = (double)days_of(parts[0], parts[1], parts[2]) * 86400 + (double)(parts[3] * 3600 + parts[4] * 60) + seconds;
    return true;
}

static enum status read_row(struct trace *trace, const struct columns *columns, struct bytes line, struct error *error)
{
    char cell[CELL_MAX] = "";
    double at_s, prompt, answer;
    if (!cell_of(line, columns->time, cell) || !read_time(cell, &at_s))
        return error_set(error, STATUS_INVALID, "TIMESTAMP is neither a date and time nor a number of seconds");
    if (!cell_of(line, columns->prompt, cell) || !read_number(cell, &prompt) || fabs(prompt) > TRACE_TOKENS_MAX)
        return error_set(error, STATUS_INVALID, "ContextTokens is not a token count");
    if (!cell_of(line, columns->answer, cell) || !read_number(cell, &answer) || fabs(answer) > TRACE_TOKENS_MAX)
        return error_set(error, STATUS_INVALID, "GeneratedTokens is not a token count");
    return add(trace, at_s, (int64_t)prompt, (int64_t)answer, error);
}

/* ---- the whole */

static int by_time(const void *a, const void *b)
{
    const struct trace_request *x = a, *y = b;
    if (x->at_s < y->at_s || y->at_s < x->at_s)
        return x->at_s < y->at_s ? -1 : 1;
    return (x->contents_first > y->contents_first) - (x->contents_first < y->contents_first);
}

static void put_in_order(struct trace *trace)
{
    bool sorted = true; /* and stays as it is, for whoever came at the same time */
    for (size_t i = 1; i < trace->count; i++)
        sorted = sorted && trace->requests[i - 1].at_s <= trace->requests[i].at_s;
    if (!sorted)
        qsort(trace->requests, trace->count, sizeof(*trace->requests), by_time);
    const double first_s = trace->requests[0].at_s;
    for (size_t i = 0; i < trace->count; i++)
        trace->requests[i].at_s -= first_s;
}

enum status trace_read(struct trace *trace, struct bytes text, const char *name, struct error *error)
{
    *trace = (struct trace){0};
    struct columns columns = {0};
    bool is_csv = false;
    size_t number = 0;
    enum status status = STATUS_OK;
    for (size_t at = 0; at < text.length && status == STATUS_OK;) {
        const uint8_t *end = memchr(text.data + at, '\n', text.length - at);
        struct bytes line = {text.data + at, end != NULL ? (size_t)(end - text.data) - at : text.length - at};
        at += line.length + 1;
        number++;
        while (line.length > 0 && strchr(" \t\r", line.data[line.length - 1]) != NULL)
            line.length--;
        if (line.length == 0)
            continue;
        if (!is_csv && trace->count == 0 && line.data[0] != '{') {
            is_csv = true;
            status = read_header(&columns, line, error);
        } else {
            status = is_csv ? read_row(trace, &columns, line, error) : read_json(trace, line, error);
        }
    }
    if (status != STATUS_OK)
        error_prefix(error, "%s:%zu", name, number);
    else if (trace->count == 0)
        status = error_set(error, STATUS_INVALID, "%s: it contains no requests", name);
    if (status == STATUS_OK)
        put_in_order(trace);
    else
        trace_free(trace);
    return status;
}

void trace_free(struct trace *trace)
{
    mem_free(trace->requests);
    mem_free(trace->contents);
    *trace = (struct trace){0};
}

void trace_ids(const struct trace *trace, size_t index, uint32_t *ids)
{
    const struct trace_request *request = &trace->requests[index];
    for (uint32_t i = 0; i < request->prompt_tokens; i++) {
        const uint32_t content = i / TRACE_CONTENT_TOKENS;
        ids[i] = content < request->contents_count ? trace->contents[request->contents_first + content]
                                                   : (uint32_t)INT32_MAX + 1 + (uint32_t)index;
    }
}
