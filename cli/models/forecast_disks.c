/* cli/models/forecast_disks: copies what a forecast needs out of the nodes' reports, which last only until the leader's next
 * answer. */
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "cli/models/forecast.h"

void forecast_disks_take(struct forecast_disks *disks, const struct proto_nodes *nodes)
{
    disks->list = mem_new_array(struct forecast_disk, nodes->nodes_count);
    for (size_t i = 0; i < nodes->nodes_count; i++) {
        const struct proto_node_report *node = &nodes->nodes[i];
        struct forecast_disk *disk = &disks->list[disks->count++];
        snprintf(disk->name, sizeof(disk->name), "%.*s", (int)node->name.length, (const char *)node->name.data);
        snprintf(disk->dials, sizeof(disk->dials), "%.*s", (int)node->inventory.dials.length,
                 node->inventory.dials.length > 0 ? (const char *)node->inventory.dials.data : "");
        disk->free_bytes = node->inventory.models_free_bytes;
        buf_init(&disk->lists, node->inventory.models.length);
        buf_init(&disk->missing, node->inventory.models_missing.length);
        buf_append_bytes(&disk->lists, node->inventory.models);
        buf_append_bytes(&disk->missing, node->inventory.models_missing);
        for (size_t kind = 0; kind < MIN_OF(node->inventory.kinds_count, (size_t)PLACE_KINDS_MAX); kind++) {
            const struct bytes name = node->inventory.kinds[kind].name;
            snprintf(disk->kinds[kind], PLACE_KIND_BYTES, "%.*s", (int)name.length, (const char *)name.data);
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
    *disks = (struct forecast_disks){0};
}
