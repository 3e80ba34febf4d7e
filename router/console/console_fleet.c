/* router/console/console_fleet.c: see console_fleet.h. */
#include "router/console/console_fleet.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "proto/json.h"
#include "proto/settings.h"

static bool is(struct bytes text, const char *word)
{
    return bytes_equal(text, bytes_of_text(word));
}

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

static void write_text(struct buf *out, const char *name, struct bytes text)
{
    buf_printf(out, ",\"%s\":", name);
    json_write_string(out, text);
}

static void write_count(struct buf *out, const char *name, uint64_t count)
{
    buf_printf(out, ",\"%s\":%" PRIu64, name, count);
}

static void write_list(struct buf *out, const char *name, const char *record, const void *objects, size_t count)
{
    buf_printf(out, ",\"%s\":", name);
    proto_json_list(out, record, objects, count);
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
        if (is(row->state, resting[i])) {
            return 'o';
        }
    }
    if (!is(row->state, "up")) {
        return 'f';
    }
    return node->replicas > 0 ? 's' : 'i';
}

/* The map has a letter for each node, in the order of their list. */
static void write_node_sums(const struct console_fleet *fleet, struct buf *out)
{
    uint64_t devices = 0, devices_used = 0, cores = 0;
    buf_append_text(out, ",\"node_map\":\"");
    for (size_t i = 0; i < fleet->status->rows_count; i++) {
        const struct proto_status_row *row = &fleet->status->rows[i];
        if (is(row->role, "node")) {
            const struct proto_node_report *node = report_of(fleet, row->name);
            buf_append_u8(out, (uint8_t)health_of(row, node));
            devices += node->inventory.devices_count;
            devices_used += node->devices_used;
            cores += node->inventory.cores;
        }
    }
    buf_append_u8(out, '"');
    write_count(out, "devices", devices);
    write_count(out, "devices_used", devices_used);
    write_count(out, "cores", cores);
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

static void write_model(const struct proto_view_model *model, const struct model_sums *sums, struct buf *out)
{
    buf_append_text(out, "{\"name\":");
    json_write_string(out, model->name);
    write_text(out, "engine", model->engine.length > 0 ? model->engine : BYTES_LITERAL("shoal"));
    write_text(out, "base", model->base);
    write_list(out, "aliases", "name", model->aliases, model->aliases_count);
    write_count(out, "wanted", settings_replicas_wanted(model));
    write_count(out, "ttft_ms", settings_ttft_ms(model));
    write_count(out, "price_input", model->price_input);
    write_count(out, "price_output", model->price_output);
    write_count(out, "price_pinned", model->price_pinned);
    write_count(out, "placed", sums->placed);
    write_count(out, "ready", sums->ready);
    write_count(out, "requests", sums->requests);
    write_count(out, "kv_permille", sums->kv_permille / MAX_OF(sums->ready, (uint64_t)1));
    buf_append_text(out, ",\"tokens_per_s\":");
    json_write_number(out, sums->tokens_per_s);
    buf_append_text(out, ",\"minute\":");
    proto_json(out, "latency_sum", sums->minute != NULL ? sums->minute : &(struct proto_latency_sum){0});
    buf_append_u8(out, '}');
}

static void write_models(const struct console_fleet *fleet, struct buf *out)
{
    const struct proto_view *view = &fleet->view->now;
    struct model_sums *all = mem_new_array(struct model_sums, view->models_count + 1);
    for (size_t i = 0; i < fleet->status->rows_count; i++) {
        const struct proto_status_row *row = &fleet->status->rows[i];
        struct model_sums *sums = is(row->role, "replica") ? sums_of(fleet, all, row->model) : NULL;
        if (sums != NULL) {
            sums->placed++;
            sums->ready += is(row->state, "ready");
            sums->requests += row->requests;
            sums->kv_permille += is(row->state, "ready") ? row->kv_permille : 0;
            sums->tokens_per_s += row->tokens_per_s;
        }
    }
    for (size_t i = 0; i < fleet->latency->series_count; i++) {
        struct model_sums *sums = sums_of(fleet, all, fleet->latency->series[i].model);
        if (sums != NULL) {
            sums->minute = &fleet->latency->series[i].minute;
        }
    }
    buf_append_text(out, ",\"models\":[");
    for (size_t i = 0; i < view->models_count; i++) {
        buf_append_text(out, i > 0 ? "," : "");
        write_model(&view->models[i], &all[i], out);
    }
    buf_append_u8(out, ']');
    mem_free(all);
}

static void write_latency(const struct proto_latency *latency, const char *model, struct buf *out)
{
    const struct proto_latency_series none = {0}, *series = &none;
    for (size_t i = 0; i < latency->series_count; i++) {
        series = is(latency->series[i].model, model) ? &latency->series[i] : series;
    }
    write_count(out, "step_ms", latency->step_ms);
    buf_append_text(out, ",\"latency\":");
    proto_json(out, "latency_series", series);
}

/* ---- lists ------------------------------------------------------------------------------------------------------- */

typedef bool row_filter(const struct console_fleet *fleet, const struct console_query *query,
                        const struct proto_status_row *row);

static bool is_member(const struct console_fleet *fleet, const struct console_query *query,
                      const struct proto_status_row *row)
{
    (void)fleet, (void)query;
    return is(row->role, "coordinator") || is(row->role, "router");
}

static bool is_problem(const struct console_fleet *fleet, const struct console_query *query,
                       const struct proto_status_row *row)
{
    if (is_member(fleet, query, row)) {
        return is(row->state, "silent") || row->reason.length > 0;
    }
    if (is(row->role, "node")) {
        return health_of(row, report_of(fleet, row->name)) == 'f' || row->reason.length > 0;
    }
    return is(row->role, "replica") &&
           (is(row->state, "pending") || is(row->state, "failed") || is(row->state, "lost"));
}

static bool is_listed_node(const struct console_fleet *fleet, const struct console_query *query,
                           const struct proto_status_row *row)
{
    if (!is(row->role, "node")) {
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
    return (is(row->role, "replica") || is(row->role, "stage")) &&
           (query->model[0] == '\0' || is(row->model, query->model)) &&
           (has(row->name, query->find) || has(row->state, query->find) || has(row->node, query->find));
}

struct page {
    const char *name;
    row_filter *filter;
    uint64_t from, rows_max;
    bool has_reports; /* each row is followed by its node's report */
};

static void write_page(const struct console_fleet *fleet, const struct console_query *query, struct page page,
                       struct buf *out)
{
    uint64_t count = 0;
    buf_printf(out, ",\"%s\":{\"rows\":[", page.name);
    for (size_t i = 0; i < fleet->status->rows_count; i++) {
        const struct proto_status_row *row = &fleet->status->rows[i];
        if (!page.filter(fleet, query, row) || count++ < page.from || count - page.from > page.rows_max) {
            continue;
        }
        buf_append_text(out, count - page.from > 1 ? "," : "");
        buf_append_text(out, page.has_reports ? "[" : "");
        proto_json(out, "status_row", row);
        if (page.has_reports) {
            buf_append_u8(out, ',');
            proto_json(out, "node_report", report_of(fleet, row->name));
            buf_append_u8(out, ']');
        }
    }
    buf_printf(out, "],\"count\":%" PRIu64 "}", count);
}

void console_fleet_write(const struct console_fleet *fleet, const struct console_query *query, struct buf *out)
{
    const struct proto_status *status = fleet->status;
    write_text(out, "leader", status->leader);
    write_text(out, "lacks_spare", status->lacks_spare);
    write_node_sums(fleet, out);
    write_models(fleet, out);
    write_latency(fleet->latency, query->model, out);
    write_list(out, "scalings", "scaling", status->scalings, status->scalings_count);
    write_list(out, "restings", "resting", status->restings, status->restings_count);
    write_list(out, "rollouts", "rollout", status->rollouts, status->rollouts_count);
    write_list(out, "withdrawals", "withdrawal", status->withdrawals, status->withdrawals_count);
    write_list(out, "demotions", "demotion", status->demotions, status->demotions_count);
    write_list(out, "adapters", "adapter_status", status->adapters, status->adapters_count);
    write_list(out, "changes", "change_summary", fleet->changes->changes, fleet->changes->changes_count);
    write_list(out, "budgets", "budget_report", fleet->budgets->budgets, fleet->budgets->budgets_count);
    write_page(fleet, query, (struct page){"members", is_member, 0, UINT64_MAX, false}, out);
    write_page(fleet, query, (struct page){"problems", is_problem, 0, CONSOLE_PROBLEMS_MAX, false}, out);
    if (strcmp(query->list, "nodes") == 0) {
        write_page(fleet, query, (struct page){"nodes", is_listed_node, query->from, CONSOLE_PAGE_ROWS, true}, out);
    } else if (strcmp(query->list, "replicas") == 0) {
        write_page(fleet, query, (struct page){"replicas", is_listed_replica, query->from, CONSOLE_PAGE_ROWS, false},
                   out);
    }
}
