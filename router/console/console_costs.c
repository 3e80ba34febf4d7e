/* router/console/console_costs.c: see console_costs.h. */
#include "router/console/console_costs.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "proto/json.h"

struct cost_name {
    uint64_t hour;
    char tenant[72], key[16], model[104]; /* without padding, since it is a map's key */
};

struct console_cost {
    struct cost_name name;
    struct proto_usage_row row; /* its texts are in the name */
};

static int compare(const void *left, const void *right)
{
    const struct proto_usage_row *a = left, *b = right;
    if (a->hour != b->hour) {
        return a->hour < b->hour ? -1 : 1;
    }
    int order = bytes_compare(a->tenant, b->tenant);
    order = order != 0 ? order : bytes_compare(a->key, b->key);
    return order != 0 ? order : bytes_compare(a->model, b->model);
}

static void add(struct proto_usage_row *sum, const struct proto_usage_row *row)
{
    sum->requests += row->requests;
    sum->input_tokens += row->input_tokens;
    sum->cached_tokens += row->cached_tokens;
    sum->output_tokens += row->output_tokens;
    sum->pinned_token_hours += row->pinned_token_hours;
    sum->amount += row->amount;
    sum->node_us += row->node_us;
}

static struct proto_usage_row *sum_of(struct console_costs *costs, const struct cost_name *name)
{
    if (costs->sums.count == 0) {
        map_init(&costs->by_name, SIZE_MAX);
    }
    struct console_cost *sum = map_get(&costs->by_name, bytes_of(name, sizeof(*name)));
    if (sum == NULL) {
        sum = *ARRAY_PUSH(&costs->sums) = mem_new(struct console_cost);
        sum->name = *name;
        sum->row = (struct proto_usage_row){.hour = name->hour,
                                            .tenant = bytes_of_text(sum->name.tenant),
                                            .key = bytes_of_text(sum->name.key),
                                            .model = bytes_of_text(sum->name.model)};
        CHECK(map_put(&costs->by_name, bytes_of(name, sizeof(*name)), sum) == STATUS_OK);
    }
    return &sum->row;
}

void console_costs_add(struct console_costs *costs, const struct proto_usage *usage, const char *tenant)
{
    for (size_t i = 0; i < usage->rows_count; i++) {
        const struct proto_usage_row *row = &usage->rows[i];
        if (tenant[0] != '\0' && !bytes_is(row->tenant, tenant)) {
            continue;
        }
        struct cost_name name = {.hour = row->hour < costs->daily_until_s / 3600 ? row->hour / 24 * 24 : row->hour};
        (void)bytes_to_text(name.tenant, sizeof(name.tenant), row->tenant);
        (void)bytes_to_text(name.model, sizeof(name.model), row->model);
        if (tenant[0] != '\0' || row->node.length > 0) { /* a node's key tells idle time from work */
            (void)bytes_to_text(name.key, sizeof(name.key), row->key);
        }
        add(sum_of(costs, &name), row);
    }
    if (costs->missing[0] == '\0') {
        (void)bytes_to_text(costs->missing, sizeof(costs->missing), usage->missing);
    }
}

void console_costs_write(const struct console_costs *costs, uint64_t next, struct buf *out)
{
    const size_t count = costs->sums.count;
    struct proto_usage_row *rows = mem_new_array(struct proto_usage_row, count + 1);
    for (size_t i = 0; i < count; i++) {
        rows[i] = costs->sums.items[i]->row;
    }
    qsort(rows, count, sizeof(*rows), compare);
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    proto_json_list(json_add_raw(&json, "rows"), "usage_row", rows, count);
    json_add_count(&json, "next", next);
    json_add_text(&json, "missing", costs->missing);
    json_end(&json);
    mem_free(rows);
}

void console_costs_free(struct console_costs *costs)
{
    for (size_t i = 0; i < costs->sums.count; i++) {
        mem_free(costs->sums.items[i]);
    }
    ARRAY_FREE(&costs->sums);
    map_free(&costs->by_name);
}
