/* cli/models/forecast_disks: copies what a forecast needs out of the nodes' reports, which last only until the leader's next
 * answer. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "cli/models/forecast.h"
#include "proto/files.h"
#include "proto/servers.h"
#include "proto/settings.h"
#include "worker/kinds/kind.h"

void forecast_disks_take(struct forecast_disks *disks, const struct proto_nodes *nodes)
{
    disks->demands = mem_new_array(struct forecast_demand, nodes->demands_count);
    for (size_t i = 0; i < nodes->demands_count; i++) {
        struct forecast_demand *demand = &disks->demands[disks->demands_count++];
        bytes_to_text(demand->tenant, sizeof(demand->tenant), nodes->demands[i].tenant);
        bytes_to_text(demand->model, sizeof(demand->model), nodes->demands[i].model);
        demand->is_active = nodes->demands[i].active_ms > 0;
    }
    disks->list = mem_new_array(struct forecast_disk, nodes->nodes_count);
    for (size_t i = 0; i < nodes->nodes_count; i++) {
        const struct proto_node_report *node = &nodes->nodes[i];
        struct forecast_disk *disk = &disks->list[disks->count++];
        snprintf(disk->name, sizeof(disk->name), "%.*s", (int)node->name.length, (const char *)node->name.data);
        snprintf(disk->dials, sizeof(disk->dials), "%.*s", (int)node->inventory.dials.length,
                 node->inventory.dials.length > 0 ? (const char *)node->inventory.dials.data : "");
        bytes_to_text(disk->policy, sizeof(disk->policy), node->inventory.policy);
        disk->is_heard = node->inventory.cores > 0;
        disk->free_bytes = node->inventory.models_free_bytes;
        buf_init(&disk->lists, node->inventory.models.length);
        buf_init(&disk->missing, node->inventory.models_missing.length);
        buf_append_bytes(&disk->lists, node->inventory.models);
        buf_append_bytes(&disk->missing, node->inventory.models_missing);
        for (size_t kind = 0, count = 0; kind < MIN_OF(servers_count(&node->inventory), (size_t)PLACE_KINDS_MAX);
             kind++) {
            const struct bytes name = servers_at(&node->inventory, kind)->name;
            if (!kind_is_too_old(name, servers_at(&node->inventory, kind)->version, NULL)) {
                bytes_to_text(disk->kinds[count++], PLACE_KIND_BYTES, name);
            }
        }
    }
}

void forecast_disks_free(struct forecast_disks *disks)
{
    for (size_t i = 0; i < disks->count; i++) {
        buf_free(&disks->list[i].lists);
        buf_free(&disks->list[i].missing);
    }
    mem_free(disks->list);
    mem_free(disks->demands);
    *disks = (struct forecast_disks){0};
}

const struct forecast_disk *forecast_disk_of(const struct forecast_disks *disks, const char *node)
{
    size_t i = 0;
    while (i < disks->count && strcmp(disks->list[i].name, node) != 0) {
        i++;
    }
    return i < disks->count ? &disks->list[i] : NULL;
}

enum status forecast_check_allowed(const struct forecast_disks *disks, const struct proto_view_model *model,
                                   struct error *error)
{
    const char *refuser = NULL;
    struct error refusal = {0};
    char server[SETTING_SERVER_BYTES];
    (void)settings_server(model->engine, model->engine_build, server);
    for (size_t i = disks->count; model->on_count == 0 && i-- > 0;) {
        const struct forecast_disk *disk = &disks->list[i];
        bool has_kind = false;
        for (size_t kind = 0; kind < PLACE_KINDS_MAX; kind++) {
            has_kind = has_kind || strcmp(server, disk->kinds[kind]) == 0;
        }
        if (!disk->is_heard || (has_kind && allowed_check_policy(disk->policy, model, &refusal) == STATUS_OK)) {
            return STATUS_OK;
        }
        refuser = has_kind ? disk->name : refuser;
    }
    return refuser != NULL ? error_set(error, STATUS_LIMIT, "node %s %s", refuser, refusal.text) : STATUS_OK;
}

/* As coordinator/control/control_place.c has it. */
enum place_files forecast_files_on(const struct forecast_disk *disk, const char *id, uint64_t bytes, bool is_given)
{
    return disk == NULL                                                     ? PLACE_FILES_COME
           : proto_files_listed(buf_bytes(&disk->lists), id)                ? PLACE_FILES_THERE
           : !is_given && proto_files_listed(buf_bytes(&disk->missing), id) ? PLACE_FILES_MISSING
           : disk->free_bytes < bytes                                       ? PLACE_FILES_LACK_ROOM
                                                                            : PLACE_FILES_COME;
}
