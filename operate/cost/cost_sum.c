/* operate/cost/cost_sum.c: see cost_sum.h. */
#include "operate/cost/cost_sum.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"

enum { HOUR_S = 3600, DAY_S = 86400, ARENA_MAX = 512 << 20, KEY_MAX = 512 };

static const char *const names[COST_COLUMNS] = {"hour", "day", "month", "tenant", "key", "node", "model", "alias"};

const char *cost_column_name(enum cost_column column)
{
    return names[column];
}

bool cost_by_has(const struct cost_by *by, enum cost_column column)
{
    for (size_t i = 0; i < by->count; i++) {
        if (by->columns[i] == column) {
            return true;
        }
    }
    return false;
}

enum cost_column cost_by_time(const struct cost_by *by)
{
    enum cost_column finest = COST_TENANT;
    for (size_t i = 0; i < by->count; i++) {
        finest = MIN_OF(finest, by->columns[i]);
    }
    return finest;
}

static enum status complete(struct cost_by *by, struct cost_by *out, struct error *error)
{
    const bool is_by_node = cost_by_has(by, COST_NODE);
    if (is_by_node && (cost_by_has(by, COST_TENANT) || cost_by_has(by, COST_KEY) || cost_by_has(by, COST_ALIAS))) {
        return error_set(
            error, STATUS_INVALID,
            "--by node only combines with hour, day, month and model: node time is not attributed to tenants or keys");
    }
    if (is_by_node && !cost_by_has(by, COST_MODEL)) {
        by->columns[by->count++] = COST_MODEL;
    }
    *out = *by;
    return STATUS_OK;
}

enum status cost_by_read(const char *text, struct cost_by *out, struct error *error)
{
    struct cost_by by = {0};
    for (const char *at = text;; at++) {
        const size_t length = strcspn(at, ",");
        enum cost_column column = COST_HOUR;
        while (column < COST_COLUMNS && (strlen(names[column]) != length || strncmp(names[column], at, length) != 0)) {
            column++;
        }
        if (column == COST_COLUMNS) {
            return error_set(error, STATUS_INVALID,
                             "--by must be a comma-separated list of hour, day, month, tenant, key, alias, model or "
                             "node, not '%.*s'",
                             (int)MIN_OF(length, (size_t)64), at);
        }
        if (cost_by_has(&by, column)) {
            return error_set(error, STATUS_INVALID, "--by has %s twice", names[column]);
        }
        by.columns[by.count++] = column;
        at += length;
        if (*at == '\0') {
            return complete(&by, out, error);
        }
    }
}

static uint64_t month_begin(uint64_t seconds, int months_later)
{
    const time_t when = (time_t)seconds;
    struct tm parts;
    CHECK(gmtime_r(&when, &parts) != NULL); /* hours have 32 bits */
    struct tm first = {.tm_year = parts.tm_year, .tm_mon = parts.tm_mon + months_later, .tm_mday = 1};
    return (uint64_t)timegm(&first);
}

uint64_t cost_begin(enum cost_column time, uint64_t seconds)
{
    switch (time) {
    case COST_HOUR:
        return seconds - seconds % HOUR_S;
    case COST_DAY:
        return seconds - seconds % DAY_S;
    case COST_MONTH:
        return month_begin(seconds, 0);
    default:
        return 0;
    }
}

uint64_t cost_next(enum cost_column time, uint64_t seconds)
{
    return time == COST_MONTH ? month_begin(seconds, 1)
                              : cost_begin(time, seconds) + (uint64_t)(time == COST_HOUR ? HOUR_S : DAY_S);
}

void cost_sum_init(struct cost_sum *sum, const struct cost_by *by)
{
    *sum = (struct cost_sum){.by = *by};
    map_init(&sum->rows, COST_ROWS_MAX);
    arena_init(&sum->arena, ARENA_MAX);
}

void cost_sum_free(struct cost_sum *sum)
{
    map_free(&sum->rows);
    arena_free(&sum->arena);
}

static enum status add_one(uint64_t *to, uint64_t more, enum status before)
{
    return __builtin_add_overflow(*to, more, to) ? STATUS_LIMIT : before;
}

enum status cost_numbers_add(struct cost_numbers *to, const struct cost_numbers *more, struct error *error)
{
    struct cost_numbers sum = *to;
    enum status status = add_one(&sum.requests, more->requests, STATUS_OK);
    status = add_one(&sum.input_tokens, more->input_tokens, status);
    status = add_one(&sum.cached_tokens, more->cached_tokens, status);
    status = add_one(&sum.output_tokens, more->output_tokens, status);
    status = add_one(&sum.pinned_token_hours, more->pinned_token_hours, status);
    status = add_one(&sum.amount, more->amount, status);
    status = add_one(&sum.node_us, more->node_us, status);
    status = add_one(&sum.idle_amount, more->idle_amount, status);
    if (status != STATUS_OK) {
        return error_set(error, status, "a total exceeds 64 bits: choose a shorter period with --since and --until");
    }
    *to = sum;
    return STATUS_OK;
}

/* A new one, found by its time and names from here on. */
static struct cost_row *new_row(struct cost_sum *sum, struct bytes key, const struct cost_row *like)
{
    struct cost_row *row = arena_alloc(&sum->arena, sizeof(*row));
    if (row == NULL || map_put(&sum->rows, key, row) != STATUS_OK) {
        return NULL;
    }
    row->begin_s = like->begin_s;
    row->price = like->price;
    for (size_t i = COST_TENANT; i < COST_COLUMNS; i++) {
        const struct bytes name = like->names[i];
        const void *copy = name.length > 0 ? arena_dup(&sum->arena, name.data, name.length) : NULL;
        if (copy == NULL && name.length > 0) {
            return NULL;
        }
        row->names[i] = bytes_of(copy, name.length);
    }
    return row;
}

enum status cost_sum_add(struct cost_sum *sum, const struct proto_usage_row *row, struct error *error)
{
    const struct bytes all[COST_COLUMNS] = {[COST_TENANT] = row->tenant,
                                            [COST_KEY] = row->key,
                                            [COST_NODE] = row->node,
                                            [COST_MODEL] = row->model,
                                            [COST_ALIAS] = row->alias};
    struct cost_row like = {.begin_s = cost_begin(cost_by_time(&sum->by), row->hour * HOUR_S)};
    uint8_t room[KEY_MAX];
    like.price = sum->prices != NULL ? cost_prices_find(sum->prices, row) : NULL;
    const uint64_t head[] = {like.begin_s, (uintptr_t)like.price};
    size_t used = sizeof(head);
    memcpy(room, head, used);
    for (size_t i = COST_TENANT; i < COST_COLUMNS; i++) {
        like.names[i] = cost_by_has(&sum->by, (enum cost_column)i) ? all[i] : (struct bytes){0};
        CHECK(used + 1 + like.names[i].length <= sizeof(room)); /* proto/messages.def bounds them */
        room[used++] = (uint8_t)like.names[i].length;
        if (like.names[i].length > 0) {
            memcpy(room + used, like.names[i].data, like.names[i].length);
        }
        used += like.names[i].length;
    }
    struct cost_row *to = map_get(&sum->rows, bytes_of(room, used));
    if (to == NULL && (to = new_row(sum, bytes_of(room, used), &like)) == NULL) {
        return error_set(error, STATUS_LIMIT,
                         "the report has more than %d rows: group by less in --by, or choose a shorter period with "
                         "--since and --until",
                         COST_ROWS_MAX);
    }
    const bool is_idle = row->node.length > 0 && (row->model.length == 0 || row->key.length > 0);
    const struct cost_numbers more = {.requests = row->requests,
                                      .input_tokens = row->input_tokens,
                                      .cached_tokens = row->cached_tokens,
                                      .output_tokens = row->output_tokens,
                                      .pinned_token_hours = row->pinned_token_hours,
                                      .amount = row->amount,
                                      .node_us = row->node_us,
                                      .idle_amount = is_idle ? row->amount : 0};
    return cost_numbers_add(&to->sum, &more, error);
}

static int compare_rows(const void *left, const void *right, void *context)
{
    const struct cost_row *a = *(const struct cost_row *const *)left, *b = *(const struct cost_row *const *)right;
    const struct cost_by *by = context;
    int order = (a->begin_s > b->begin_s) - (a->begin_s < b->begin_s);
    for (size_t i = 0; i < by->count && order == 0; i++) {
        order = bytes_compare(a->names[by->columns[i]], b->names[by->columns[i]]);
    }
    if (order != 0 || a->price == NULL || b->price == NULL) {
        return order != 0 ? order : (a->price == NULL) - (b->price == NULL);
    }
    return memcmp(a->price, b->price, offsetof(struct cost_price, earlier));
}

const struct cost_row **cost_sum_sorted(const struct cost_sum *sum, size_t *count)
{
    const struct cost_row **rows = mem_new_array(const struct cost_row *, MAX_OF(sum->rows.count, (size_t)1));
    struct cost_by by = sum->by;
    struct bytes key;
    void *value;
    *count = 0;
    for (size_t at = 0; map_next(&sum->rows, &at, &key, &value);) {
        rows[(*count)++] = value;
    }
    qsort_r(rows, *count, sizeof(const struct cost_row *), compare_rows, &by);
    return rows;
}
