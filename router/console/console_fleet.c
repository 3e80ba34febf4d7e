/* router/console/console_fleet.c: see console_fleet.h. */
#include "router/console/console_fleet.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/mem.h"
#include "proto/json.h"
#include "proto/settings.h"

static bool has(struct bytes text, const char *part)
{
    const size_t length = strlen(part);
    for (size_t at = 0; length > 0 && at + length <= text.length; at++) {
        if (strncasecmp((const char *)text.data + at, part, length) == 0) {
            return true;
        }
    }
    return length == 0;
}

static int compare_nodes(const void *name, const void *node)
{
    return bytes_compare(*(const struct bytes *)name, ((const struct proto_node_report *)node)->name);
}

/* What a node has; a node that has just joined has nothing yet. */
static const struct proto_node_report *report_of(const struct console_fleet *fleet, struct bytes name)
{
    static const struct proto_node_report none;
    const struct proto_nodes *nodes = fleet->nodes;
    const struct proto_node_report *found =
        nodes->nodes_count > 0 ? bsearch(&name, nodes->nodes, nodes->nodes_count, sizeof(none), compare_nodes) : NULL;
    return found != NULL ? found : &none;
}

/* ---- sums -------------------------------------------------------------------------------------------------------- */

/* Serving, idle, out of service on purpose, or faulty. */
static char health_of(const struct proto_status_row *row, const struct proto_node_report *node)
{
    static const char *const resting[] = {"cordoned", "draining", "drained", "stopped", "resting", "asleep", "waking"};
    for (size_t i = 0; i < COUNT_OF(resting); i++) {
        if (bytes_is(row->state, resting[i])) {
            return 'o';
        }
    }
    if (!bytes_is(row->state, "up")) {
        return 'f';
    }
    return node->replicas > 0 ? 's' : 'i';
}

/* The map has a letter for each node, in the order of their list. */
static void write_node_sums(const struct console_fleet *fleet, struct json_writer *json)
{
    uint64_t devices = 0, devices_used = 0, cores = 0;
    struct buf *out = json_add_raw(json, "node_map");
    buf_append_u8(out, '"');
    for (size_t i = 0; i < fleet->status->rows_count; i++) {
        const struct proto_status_row *row = &fleet->status->rows[i];
        if (bytes_is(row->role, "node")) {
            const struct proto_node_report *node = report_of(fleet, row->name);
            buf_append_u8(out, (uint8_t)health_of(row, node));
            devices += node->inventory.devices_count;
            devices_used += node->devices_used;
            cores += node->inventory.cores;
        }
    }
    buf_append_u8(out, '"');
    json_add_count(json, "devices", devices);
    json_add_count(json, "devices_used", devices_used);
    json_add_count(json, "cores", cores);
}

struct model_sums {
    uint64_t placed, ready, requests, kv_permille;
    double tokens_per_s;
    const struct proto_latency_sum *minute;
};

/* NULL: the view has no such model. */
static struct model_sums *sums_of(const struct console_fleet *fleet, struct model_sums *all, struct bytes name)
{
    const struct proto_view_model *model = name.length > 0 ? view_model(fleet->view, name) : NULL;
    return model != NULL ? &all[model - fleet->view->now.models] : NULL;
}

static void write_model(const struct proto_view_model *model, const struct model_sums *sums, struct json_writer *json)
{
    json_begin_object(json, NULL);
    json_add_bytes(json, "name", model->name);
    json_add_bytes(json, "engine", model->engine.length > 0 ? model->engine : BYTES_LITERAL("shoal"));
    json_add_bytes(json, "base", model->base);
    proto_json_list(json_add_raw(json, "aliases"), "name", model->aliases, model->aliases_count);
    json_add_count(json, "wanted", settings_replicas_wanted(model));
    json_add_count(json, "ttft_ms", settings_ttft_ms(model));
    json_add_count(json, "price_input", model->price_input);
    json_add_count(json, "price_output", model->price_output);
    json_add_count(json, "price_pinned", model->price_pinned);
    json_add_count(json, "placed", sums->placed);
    json_add_count(json, "ready", sums->ready);
    json_add_count(json, "requests", sums->requests);
    json_add_count(json, "kv_permille", sums->kv_permille / MAX_OF(sums->ready, (uint64_t)1));
    json_add_number(json, "tokens_per_s", sums->tokens_per_s);
    proto_json(json_add_raw(json, "minute"), "latency_sum",
               sums->minute != NULL ? sums->minute : &(struct proto_latency_sum){0});
    json_end(json);
}

static void write_models(const struct console_fleet *fleet, struct json_writer *json)
{
    const struct proto_view *view = &fleet->view->now;
    struct model_sums *all = mem_new_array(struct model_sums, view->models_count + 1);
    for (size_t i = 0; i < fleet->status->rows_count; i++) {
        const struct proto_status_row *row = &fleet->status->rows[i];
        struct model_sums *sums = bytes_is(row->role, "replica") ? sums_of(fleet, all, row->model) : NULL;
        if (sums != NULL) {
            sums->placed++;
            sums->ready += bytes_is(row->state, "ready");
            sums->requests += row->requests;
            sums->kv_permille += bytes_is(row->state, "ready") ? row->kv_permille : 0;
            sums->tokens_per_s += row->tokens_per_s;
        }
    }
    for (size_t i = 0; i < fleet->latency->series_count; i++) {
        struct model_sums *sums = sums_of(fleet, all, fleet->latency->series[i].model);
        if (sums != NULL) {
            sums->minute = &fleet->latency->series[i].minute;
        }
    }
    json_begin_array(json, "models");
    for (size_t i = 0; i < view->models_count; i++) {
        write_model(&view->models[i], &all[i], json);
    }
    json_end(json);
    mem_free(all);
}

static void write_latency(const struct proto_latency *latency, const char *model, struct json_writer *json)
{
    const struct proto_latency_series none = {0}, *series = &none;
    for (size_t i = 0; i < latency->series_count; i++) {
        series = bytes_is(latency->series[i].model, model) ? &latency->series[i] : series;
    }
    json_add_count(json, "step_ms", latency->step_ms);
    proto_json(json_add_raw(json, "latency"), "latency_series", series);
}

/* ---- lists ------------------------------------------------------------------------------------------------------- */

typedef bool row_filter(const struct console_fleet *fleet, const struct console_query *query,
                        const struct proto_status_row *row);

static bool is_member(const struct console_fleet *fleet, const struct console_query *query,
                      const struct proto_status_row *row)
{
    (void)fleet, (void)query;
    return bytes_is(row->role, "coordinator") || bytes_is(row->role, "router");
}

static bool is_problem(const struct console_fleet *fleet, const struct console_query *query,
                       const struct proto_status_row *row)
{
    if (is_member(fleet, query, row)) {
        return bytes_is(row->state, "silent") || row->reason.length > 0;
    }
    if (bytes_is(row->role, "node")) {
        return health_of(row, report_of(fleet, row->name)) == 'f' || row->reason.length > 0;
    }
    return bytes_is(row->role, "replica") &&
           (bytes_is(row->state, "pending") || bytes_is(row->state, "failed") || bytes_is(row->state, "lost"));
}

static bool is_listed_node(const struct console_fleet *fleet, const struct console_query *query,
                           const struct proto_status_row *row)
{
    if (!bytes_is(row->role, "node")) {
        return false;
    }
    const struct proto_node_report *node = report_of(fleet, row->name);
    bool matches = has(row->name, query->find) || has(row->state, query->find);
    for (size_t i = 0; i < node->labels_count && !matches; i++) {
        matches = has(node->labels[i].name, query->find);
    }
    return matches;
}

static bool is_listed_replica(const struct console_fleet *fleet, const struct console_query *query,
                              const struct proto_status_row *row)
{
    (void)fleet;
    return (bytes_is(row->role, "replica") || bytes_is(row->role, "stage")) &&
           (query->model[0] == '\0' || bytes_is(row->model, query->model)) &&
           (has(row->name, query->find) || has(row->state, query->find) || has(row->node, query->find));
}

struct page {
    const char *name;
    row_filter *filter;
    uint64_t from, rows_max;
    bool has_reports; /* each row is followed by its node's report */
};

static void write_page(const struct console_fleet *fleet, const struct console_query *query, struct page page,
                       struct json_writer *json)
{
    uint64_t count = 0;
    json_begin_object(json, page.name);
    json_begin_array(json, "rows");
    for (size_t i = 0; i < fleet->status->rows_count; i++) {
        const struct proto_status_row *row = &fleet->status->rows[i];
        if (!page.filter(fleet, query, row) || count++ < page.from || count - page.from > page.rows_max) {
            continue;
        }
        if (page.has_reports) {
            json_begin_array(json, NULL);
        }
        proto_json(json_add_raw(json, NULL), "status_row", row);
        if (page.has_reports) {
            proto_json(json_add_raw(json, NULL), "node_report", report_of(fleet, row->name));
            json_end(json);
        }
    }
    json_end(json);
    json_add_count(json, "count", count);
    json_end(json);
}

void console_fleet_write(const struct console_fleet *fleet, const struct console_query *query, struct json_writer *json)
{
    const struct proto_status *status = fleet->status;
    json_add_bytes(json, "leader", status->leader);
    json_add_bytes(json, "lacks_spare", status->lacks_spare);
    write_node_sums(fleet, json);
    write_models(fleet, json);
    write_latency(fleet->latency, query->model, json);
    proto_json_list(json_add_raw(json, "scalings"), "scaling", status->scalings, status->scalings_count);
    proto_json_list(json_add_raw(json, "restings"), "resting", status->restings, status->restings_count);
    proto_json_list(json_add_raw(json, "rollouts"), "rollout", status->rollouts, status->rollouts_count);
    proto_json_list(json_add_raw(json, "withdrawals"), "withdrawal", status->withdrawals, status->withdrawals_count);
    proto_json_list(json_add_raw(json, "demotions"), "demotion", status->demotions, status->demotions_count);
    proto_json_list(json_add_raw(json, "adapters"), "adapter_status", status->adapters, status->adapters_count);
    proto_json_list(json_add_raw(json, "changes"), "change_summary", fleet->changes->changes,
                    fleet->changes->changes_count);
    proto_json_list(json_add_raw(json, "budgets"), "budget_report", fleet->budgets->budgets,
                    fleet->budgets->budgets_count);
    write_page(fleet, query, (struct page){"members", is_member, 0, UINT64_MAX, false}, json);
    write_page(fleet, query, (struct page){"problems", is_problem, 0, CONSOLE_PROBLEMS_MAX, false}, json);
    if (strcmp(query->list, "nodes") == 0) {
        write_page(fleet, query, (struct page){"nodes", is_listed_node, query->from, CONSOLE_PAGE_ROWS, true}, json);
    } else if (strcmp(query->list, "replicas") == 0) {
        write_page(fleet, query, (struct page){"replicas", is_listed_replica, query->from, CONSOLE_PAGE_ROWS, false},
                   json);
    }
}
