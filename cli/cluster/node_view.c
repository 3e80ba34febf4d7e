/* cli/cluster/node_view.c: see node_view.h. */
#include "cli/cluster/node_view.h"

#include <inttypes.h>

#include "base/amounts.h"
#include "base/buf.h"
#include "base/os/terminal.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "operate/money.h"
#include "proto/servers.h"
#include "proto/settings.h"

enum { OUTPUT_MAX = 16 << 20, TEXT_BYTES = 129 };

/* Up to its "=". */
static size_t label_key_length(struct bytes label)
{
    size_t length = 0;
    while (length + 1 < label.length && label.data[length] != '=') {
        length++;
    }
    return length;
}

struct bytes node_view_state(struct bytes state)
{
    return bytes_is(state, "resting") ? BYTES_LITERAL("maintenance") : state;
}

void node_view_write_labels(struct json_writer *json, const struct proto_name *labels, size_t count)
{
    json_begin_object(json, "labels");
    for (size_t i = 0; i < count; i++) {
        const struct bytes label = labels[i].name;
        const size_t key = label_key_length(label);
        json_add_key(json, bytes_of(label.data, key));
        json_add_bytes(json, NULL, bytes_of(label.data + key + 1, label.length - key - 1));
    }
    json_end(json);
}

static const char *state_of(const struct proto_device *device)
{
    static const char *const cordons[] = {"ok", "held", "cordoned"};
    return device->fault.length > 0 && device->cordon != PROTO_CORDON_OPERATOR ? "unhealthy" : cordons[device->cordon];
}

static void write_json(struct json_writer *json, const struct proto_node_report *node)
{
    char price[MONEY_BYTES];
    json_begin_object(json, NULL);
    json_add_optional(json, "name", node->name);
    json_add_optional(json, "state", node->state);
    json_add_optional(json, "host", node->host);
    json_output_nonzero(json, "cores", node->inventory.cores);
    json_output_nonzero(json, "memory_bytes", node->inventory.memory_bytes);
    json_add_count(json, "replicas", node->replicas);
    json_add_text(json, "price", node->price_hour > 0 ? money_write(node->price_hour, 0, price) : NULL);
    node_view_write_labels(json, node->labels, node->labels_count);
    json_add_count(json, "copies", node->copies);
    json_add_count(json, "devices_used", node->devices_used);
    json_begin_array(json, "devices");
    for (size_t i = 0; i < node->inventory.devices_count; i++) {
        json_begin_object(json, NULL);
        json_add_optional(json, "kind", node->inventory.devices[i].kind);
        json_add_count(json, "memory_bytes", node->inventory.devices[i].memory_bytes);
        json_add_optional(json, "uuid", node->inventory.devices[i].uuid);
        json_add_text(json, "state", state_of(&node->inventory.devices[i]));
        json_add_optional(json, "fault", node->inventory.devices[i].fault);
        json_add_count(json, "foreign_bytes", node->inventory.devices[i].foreign_bytes);
        json_end(json);
    }
    json_end(json);
    json_output_if_any(json, "nvlink", node->inventory.nvlink);
    if (node->gpu_trouble.length > 0) {
        json_add_bytes(json, "gpu_trouble", node->gpu_trouble);
    }
    json_begin_array(json, "engines");
    for (size_t i = 0; i < servers_count(&node->inventory); i++) {
        json_begin_object(json, NULL);
        struct bytes kind = servers_at(&node->inventory, i)->name;
        const struct bytes build = settings_cut_build(&kind);
        json_add_optional(json, "kind", kind);
        if (build.length > 0) {
            json_add_bytes(json, "build", build);
        }
        json_add_optional(json, "version", servers_at(&node->inventory, i)->version);
        json_end(json);
    }
    json_end(json);
    json_add_text(json, "power", node->power == PROTO_POWER_AUTO ? "auto" : "manual");
    json_end(json);
}

/* "vllm 0.35.0, llama.cpp 9222": the servers that it has besides shoal's own engine. */
static void describe_engines(const struct proto_inventory *inventory, struct buf *out)
{
    for (size_t i = 0; i < servers_count(inventory); i++) {
        buf_append_text(out, i > 0 ? ", " : "");
        buf_append_bytes(out, servers_at(inventory, i)->name);
        buf_append_text(out, servers_at(inventory, i)->version.length > 0 ? " " : "");
        buf_append_bytes(out, servers_at(inventory, i)->version);
    }
    buf_append_text(out, servers_count(inventory) == 0 ? "-" : "");
}

/* "2 of 4 NVIDIA H100"; of different ones, the first's kind. */
static void describe_devices(const struct proto_node_report *node, char out[TEXT_BYTES])
{
    const struct proto_inventory *inventory = &node->inventory;
    size_t count = 0;
    for (size_t i = 0; i < inventory->devices_count; i++) {
        count += inventory->devices[i].memory_bytes > 0;
    }
    const struct bytes kind = count > 0 ? inventory->devices[0].kind : (struct bytes){0};
    snprintf(out, TEXT_BYTES, "%" PRIu64 " of %zu%s%.*s", node->devices_used, count, kind.length > 0 ? " " : "",
             (int)kind.length, kind.length > 0 ? (const char *)kind.data : "");
    if (inventory->devices_count == 0) {
        snprintf(out, TEXT_BYTES, "-");
    }
}

/* Columns that are empty for all nodes are left out. */
static void add_node(struct table *table, const struct proto_node_report *node, bool with_devices, bool with_engines,
                     bool with_power)
{
    char devices[TEXT_BYTES], memory[32], price[MONEY_BYTES];
    const bool is_known = node->inventory.cores > 0;
    struct buf labels, engines;
    buf_init(&engines, OUTPUT_MAX);
    buf_init(&labels, OUTPUT_MAX);
    for (size_t i = 0; i < node->labels_count; i++) {
        buf_append_text(&labels, i > 0 ? " " : "");
        buf_append_bytes(&labels, node->labels[i].name);
    }
    if (node->inventory.nvlink.length > 0) { /* the agent's own label */
        buf_append_text(&labels, labels.length > 0 ? " nvlink=" : "nvlink=");
        buf_append_bytes(&labels, node->inventory.nvlink);
    }
    describe_devices(node, devices);
    describe_engines(&node->inventory, &engines);
    const char *power = node->power == PROTO_POWER_AUTO ? "auto" : "manual";
    TABLE_ROW(table, table_bytes(table, node->name, ""), table_bytes(table, node_view_state(node->state), ""),
              table_bytes(table, node->host, ""), is_known ? table_cell(table, "%" PRIu64, node->inventory.cores) : "-",
              is_known ? amounts_memory(node->inventory.memory_bytes, memory) : "-",
              table_cell(table, "%" PRIu64, node->replicas),
              node->price_hour > 0 ? money_write(node->price_hour, 4, price) : "-", with_power ? power : "",
              with_devices ? devices : "", with_engines ? buf_text(&engines) : "", buf_text(&labels));
    table_note(table, table_bytes(table, node->gpu_trouble, ""));
    buf_free(&labels);
    buf_free(&engines);
}

const struct proto_node_report *node_view_find(const struct proto_nodes *nodes, const char *name)
{
    for (size_t i = 0; i < nodes->nodes_count; i++) {
        if (bytes_equal(nodes->nodes[i].name, bytes_of_text(name))) {
            return &nodes->nodes[i];
        }
    }
    return NULL;
}

void node_view_list(const struct proto_nodes *nodes, bool as_json, size_t columns, FILE *to)
{
    if (as_json) {
        struct json_writer *json = json_output_list();
        for (size_t i = 0; i < nodes->nodes_count; i++) {
            json_output_line(json);
            write_json(json, &nodes->nodes[i]);
        }
        json_output_print(json, to);
        return;
    }
    bool any_labels = false, any_devices = false, any_engines = false, any_power = false;
    for (size_t i = 0; i < nodes->nodes_count; i++) {
        any_power = any_power || nodes->nodes[i].power == PROTO_POWER_AUTO;
        any_labels = any_labels || nodes->nodes[i].labels_count + nodes->nodes[i].inventory.nvlink.length > 0;
        any_devices = any_devices || nodes->nodes[i].inventory.devices_count > 0;
        any_engines = any_engines || servers_count(&nodes->nodes[i].inventory) > 0;
    }
    struct table *table = table_new(11); /* empty columns take no room */
    table->is_whole[1] = true;
    table->is_number[3] = table->is_number[4] = table->is_number[5] = table->is_number[6] = true;
    TABLE_ROW(table, "NODE", "STATE", "HOST", "CORES", "MEMORY", "REPLICAS", "PRICE/HOUR", any_power ? "POWER" : "",
              any_devices ? "GPUS" : "", any_engines ? "ENGINES" : "", any_labels ? "LABELS" : "");
    for (size_t i = 0; i < nodes->nodes_count; i++) {
        add_node(table, &nodes->nodes[i], any_devices, any_engines, any_power);
    }
    const struct table_look look = {.width = columns, .all_give_way = true};
    table_print_as(table, &look, to);
    table_free(table);
}

void node_view_one(const struct proto_node_report *node, bool as_json, size_t columns, FILE *to)
{
    if (as_json) {
        struct json_writer *json = json_output_new(JSON_SPACED);
        write_json(json, node);
        json_output_print(json, to);
        return;
    }
    struct proto_node_report copy = *node;
    node_view_list(&(struct proto_nodes){.nodes = &copy, .nodes_count = 1}, false, columns, to);
    struct table *table = table_headed("GPU|KIND|MEMORY|IN USE|BUSY|TEMP|STATE|UUID");
    for (size_t i = 0; i < node->inventory.devices_count; i++) {
        const struct proto_device *device = &node->inventory.devices[i];
        const struct proto_device_load *load =
            i < node->inventory.device_loads_count ? &node->inventory.device_loads[i] : NULL;
        TABLE_ROW(table, table_cell(table, "%zu", i), table_bytes(table, device->kind, ""),
                  amounts_memory(device->memory_bytes, (char[32]){0}),
                  load != NULL ? amounts_memory(load->used_bytes, (char[32]){0}) : "-",
                  load != NULL ? table_cell(table, "%u%%", (unsigned)load->busy_percent) : "-",
                  load != NULL && load->celsius > 0 ? table_cell(table, "%u C", (unsigned)load->celsius) : "-",
                  state_of(device), table_bytes(table, device->uuid, ""));
    }
    if (table->rows > 1) {
        fputc('\n', to);
        table_print_as(table, &(struct table_look){.width = columns, .all_give_way = true}, to);
    }
    table_free(table);
}
