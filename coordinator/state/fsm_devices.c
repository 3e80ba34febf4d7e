/* coordinator/state/fsm_devices.c: what nodes compute on, and how many replicas of a model may share one. */
#include <string.h>

#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_view.h"
#include "proto/settings.h"

struct proto_device fsm_device_told(const struct fsm_device *device)
{
    return (struct proto_device){.kind = bytes_of_text(device->kind),
                                 .memory_bytes = device->memory_bytes,
                                 .uuid = bytes_of_text(device->uuid),
                                 .fault = bytes_of_text(device->fault),
                                 .foreign_bytes = device->foreign_bytes,
                                 .cordon = device->cordon};
}

bool fsm_device_take(struct fsm_device *device, const struct proto_device *from)
{
    bool differs = FSM_TAKE_TEXT(device->kind, from->kind);
    differs |= FSM_TAKE_TEXT(device->uuid, from->uuid);
    differs |= FSM_TAKE_TEXT(device->fault, from->fault);
    differs |= fsm_take(&device->memory_bytes, from->memory_bytes);
    differs |= fsm_take(&device->foreign_bytes, from->foreign_bytes);
    return differs;
}

struct proto_device *fsm_devices_told(const struct fsm_node *node, struct arena *arena)
{
    struct proto_device *devices = fsm_view_room(arena, node->devices_count, sizeof(*devices));
    for (size_t i = 0; i < node->devices_count; i++) {
        devices[i] = fsm_device_told(&node->devices[i]);
    }
    return devices;
}

/* A cordon follows its GPU's UUID, so a replacement has none. A GPU that is new here may come from a snapshot. */
static uint64_t cordon_of(const struct fsm_node *node, const struct proto_device *device, size_t index)
{
    for (size_t i = 0; i < node->devices_count; i++) {
        const struct fsm_device *known = &node->devices[i];
        if (device->uuid.length > 0 && known->uuid[0] != '\0' ? bytes_is(device->uuid, known->uuid) : i == index) {
            return known->cordon;
        }
    }
    return device->cordon;
}

bool fsm_take_devices(struct fsm_node *node, const struct proto_device *from, size_t count)
{
    uint64_t cordons[FSM_DEVICES_MAX] = {0};
    bool differs = node->devices_count != count;
    for (size_t i = 0; i < count; i++) {
        cordons[i] = cordon_of(node, &from[i], i);
    }
    for (size_t i = 0; i < FSM_DEVICES_MAX; i++) {
        differs |= fsm_device_take(&node->devices[i], i < count ? &from[i] : &(struct proto_device){0});
        differs |= fsm_take(&node->devices[i].cordon, cordons[i]);
    }
    node->devices_count = count;
    return differs;
}

void fsm_apply_gpu_cordon(struct fsm *fsm, const struct proto_cmd_gpu_cordon *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_node *node = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->nodes, name) : NULL;
    if (node == NULL || command->devices >> node->devices_count != 0) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such %s", node == NULL ? "node" : "GPU");
        return;
    }
    for (size_t i = 0; i < node->devices_count; i++) {
        uint64_t *cordon = &node->devices[i].cordon;
        const bool is_kept = command->is_automatic && *cordon == PROTO_CORDON_OPERATOR;
        if ((command->devices >> i & 1) != 0 && !is_kept && fsm_take(cordon, command->cordon)) {
            fsm_touch(fsm);
        }
    }
}

void fsm_apply_node_copies(struct fsm *fsm, const struct proto_cmd_node_copies *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_node *node = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->nodes, name) : NULL;
    if (node == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such node");
    } else if (fsm_take(&node->copies, command->copies)) {
        fsm_touch(fsm);
    }
}

/* Of the node's devices, those that the replica has. */
static uint64_t devices_on(const struct fsm_replica *replica, const char *node)
{
    uint64_t devices = 0;
    for (size_t i = 0; i < replica->stages_count; i++) {
        devices |= strcmp(replica->stages[i].node, node) == 0 ? replica->stages[i].devices : 0;
    }
    return devices;
}

/* Copies are counted per version. A leaving replica's devices may be reassigned: the agent waits until it has
 * exited. */
bool fsm_node_has_place(const struct fsm *fsm, const struct fsm_node *node, const char *name,
                        const struct fsm_model *model, uint64_t devices, struct fsm_outcome *outcome)
{
    if (settings_are_attached(model->spec)) {
        return true; /* it computes elsewhere */
    }
    const uint64_t most = node->copies > 0 ? node->copies : node->devices_count > 0 ? UINT64_MAX : 1;
    uint64_t copies = 0;
    const struct fsm_table replicas = fsm_replicas_on(fsm, node->name);
    for (size_t i = 0; i < replicas.count; i++) {
        const struct fsm_replica *other = FSM_AT(replicas, fsm_replica, i);
        if (strcmp(other->name, name) == 0 || other->url[0] != '\0') {
            continue;
        }
        const struct fsm_model *its = fsm_replica_model(fsm, other);
        const bool both_share = model->spec->gpu_memory_mib > 0 && (its == NULL || its->spec->gpu_memory_mib > 0);
        if (its == model && ++copies >= most) {
            fsm_refuse(outcome, STATUS_CONFLICT, "node %s runs %s already", node->name, other->name);
            return false;
        }
        if (!other->leaving && !both_share && (devices_on(other, node->name) & devices) != 0) {
            fsm_refuse(outcome, STATUS_CONFLICT, "%s has a device of node %s that %s would take", other->name,
                       node->name, name);
            return false;
        }
    }
    return true;
}
