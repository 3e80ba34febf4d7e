/* servegen: see servegen.h. */
#include "sim/servegen.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "sim/trace.h"

#define PERIOD_S    600.0 /* of a file's only row */
#define START_S_MAX 1e10
#define RATE_MAX    1e6
#define CV_MAX      1e3

static size_t count_of(const char *text, char wanted)
{
    size_t count = 0;
    for (; *text != '\0'; text++)
        count += *text == wanted;
    return count;
}

/* Reads a number from 0 to `max`, and goes past the separator after it. An empty cell is 0. */
static bool take_number(const char **at, const char *separators, double max, double *out)
{
    char *end;
    *out = strtod(*at, &end);
    const bool is_whole = strchr(separators, *end) != NULL;
    *at = end + (*end != '\0');
    return is_whole && *out >= 0 && *out <= max;
}

static bool take_period(struct servegen_client *client, const char *row)
{
    struct servegen_period period, *before = client->periods + client->periods_count - (client->periods_count > 0);
    if (count_of(row, ',') < 2 || !take_number(&row, ",", START_S_MAX, &period.from_s) ||
        !take_number(&row, ",", RATE_MAX, &period.rate) || !take_number(&row, ",\r", CV_MAX, &period.cv) ||
        (client->periods_count > 0 && period.from_s <= before->from_s))
        return false;
    period.until_s = period.from_s + (client->periods_count > 0 ? period.from_s - before->from_s : PERIOD_S);
    before->until_s = period.from_s;
    client->periods[client->periods_count++] = period;
    return true;
}

enum status servegen_add(struct servegen *all, struct bytes text, const char *name, struct error *error)
{
    if (all->count == SERVEGEN_CLIENTS_MAX)
        return error_set(error, STATUS_LIMIT, "%s: there may be at most %d clients", name, SERVEGEN_CLIENTS_MAX);
    char *copy = mem_strndup(text.length > 0 ? (const char *)text.data : "", text.length), *rest = copy;
    ARRAY_RESERVE(all->clients, all->capacity, all->count + 1);
    struct servegen_client *client = &all->clients[all->count++];
    *client = (struct servegen_client){.periods = mem_new_array(struct servegen_period, count_of(copy, '\n') + 1)};
    enum status status = STATUS_OK;
    for (size_t line = 1; rest != NULL && status == STATUS_OK; line++) {
        const char *row = strsep(&rest, "\n");
        if (row[strspn(row, " \r")] != '\0' && !take_period(client, row))
            status = error_set(error, STATUS_INVALID,
                               "%s:%zu: a row must have a start in seconds after the previous row's, a rate and a "
                               "coefficient of variation",
                               name, line);
    }
    mem_free(copy);
    return status;
}

/* A dictionary as Python prints it: "{34: 0.25, 35: 0.75}". */
static bool take_lengths(const char *text, struct servegen_lengths *out)
{
    if (text == NULL || text[0] != '{' || text[strlen(text) - 1] != '}')
        return false;
    const size_t count = count_of(text, ':');
    out->items = mem_new_array(struct servegen_length, count);
    double sum = 0;
    text++;
    for (size_t i = 0; i < count; i++) {
        double tokens, weight;
        if (!take_number(&text, ":", TRACE_TOKENS_MAX, &tokens) || !take_number(&text, ",}", 1e15, &weight))
            return false;
        sum += weight;
        if (weight > 0)
            out->items[out->count++] = (struct servegen_length){(uint32_t)fmax(tokens, 1), sum};
    }
    return true;
}

static void free_window(struct servegen_window *window)
{
    mem_free(window->prompts.items);
    mem_free(window->answers.items);
}

static int by_time(const void *a, const void *b)
{
    const struct servegen_window *x = a, *y = b;
    return (x->from_s > y->from_s) - (x->from_s < y->from_s);
}

static enum status take_windows(struct servegen_client *client, const struct json *root, struct error *error)
{
    if (json_kind(root) != JSON_OBJECT)
        return error_set(error, STATUS_INVALID, "not a JSON object");
    client->windows = mem_new_array(struct servegen_window, json_count(root));
    struct bytes key;
    const struct json *value;
    for (void *iterator = NULL; json_next(root, &iterator, &key, &value);) {
        struct servegen_window window = {0};
        const char *start = (const char *)key.data;
        const bool is_valid = take_number(&start, "", START_S_MAX, &window.from_s) &&
                              take_lengths(json_text(json_get(value, "input_tokens")), &window.prompts) &&
                              take_lengths(json_text(json_get(value, "output_tokens")), &window.answers);
        if (is_valid && window.prompts.count > 0 && window.answers.count > 0)
            client->windows[client->windows_count++] = window;
        else
            free_window(&window);
        if (!is_valid)
            return error_set(error, STATUS_INVALID,
                             "\"%.20s\" must be a second, with input_tokens and output_tokens such as \"{34: 0.25, 35: "
                             "0.75}\"",
                             (const char *)key.data);
    }
    qsort(client->windows, client->windows_count, sizeof(*client->windows), by_time);
    return STATUS_OK;
}

enum status servegen_add_lengths(struct servegen *all, struct bytes text, const char *name, struct error *error)
{
    CHECK(all->count > 0 && all->clients[all->count - 1].windows == NULL);
    struct json *root = NULL;
    enum status status = json_parse(text, &root, error);
    if (status == STATUS_OK)
        status = take_windows(&all->clients[all->count - 1], root, error);
    if (status != STATUS_OK)
        error_prefix(error, "%s", name);
    json_free(root);
    return status;
}

void servegen_free(struct servegen *all)
{
    for (size_t i = 0; i < all->count; i++) {
        for (size_t j = 0; j < all->clients[i].windows_count; j++)
            free_window(&all->clients[i].windows[j]);
        mem_free(all->clients[i].windows);
        mem_free(all->clients[i].periods);
    }
    mem_free(all->clients);
    *all = (struct servegen){0};
}

uint32_t servegen_length_at(const struct servegen_lengths *lengths, double quantile)
{
    const double weight = quantile * lengths->items[lengths->count - 1].weight_sum;
    size_t low = 0;
    for (size_t high = lengths->count - 1; low < high;) {
        const size_t middle = (low + high) / 2;
        if (lengths->items[middle].weight_sum > weight)
            high = middle;
        else
            low = middle + 1;
    }
    return lengths->items[low].tokens;
}
