/* coordinator/control/control_warm.c: see control_warm.h. */
#include "coordinator/control/control_warm.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_table.h"

enum { TOLD_MAX = 4096 }; /* as in status */

void control_warm_take(struct control_node *node, const struct proto_heartbeat *heartbeat)
{
    const size_t count = node->warm_servers_count = heartbeat->warm_servers_count;
    mem_free(node->warm_servers);
    node->warm_servers = count > 0 ? mem_new_array(struct control_warm_server, count) : NULL;
    for (size_t i = 0; i < count; i++) {
        struct control_warm_server *server = &node->warm_servers[i];
        server->told = heartbeat->warm_servers[i];
        FSM_SET(server->model, server->told.model);
        server->told.model = bytes_of_text(server->model);
        server->told.node = bytes_of_text(node->name);
    }
}

bool control_warm_is_useful(const struct fsm *fsm, const char *node, const char *model, uint64_t version,
                            uint64_t devices)
{
    const struct fsm_node *host = fsm_node(fsm, node);
    const struct fsm_model *known = fsm_model(fsm, model);
    if (host == NULL || known == NULL || known->spec->keep_warm_s == 0 || known->spec->version != version) {
        return false;
    }
    bool is =
        host->wish != PROTO_WISH_DRAINING && host->wish != PROTO_WISH_RESTING && labels_have(&host->labels, &known->on);
    for (size_t i = 0; i < host->devices_count; i++) {
        const struct fsm_device *device = &host->devices[i];
        is = is && ((devices >> i & 1) == 0 || (device->fault[0] == '\0' && device->cordon != PROTO_CORDON_OPERATOR));
    }
    const struct fsm_table replicas = fsm_replicas_of(fsm, model);
    for (size_t i = 0; i < replicas.count; i++) { /* the operator wants new processes */
        is = is && !FSM_AT(replicas, fsm_replica, i)->restarts;
    }
    return is;
}

size_t control_warm_unwanted(const struct control *control, const struct fsm *fsm, const char *node,
                             uint32_t pids[PLACE_NODE_REPLICAS_MAX])
{
    const struct control_node *heard = control_node(control, node);
    size_t count = 0;
    for (size_t i = 0; heard != NULL && i < heard->warm_servers_count; i++) {
        const struct control_warm_server *server = &heard->warm_servers[i];
        if (!control_warm_is_useful(fsm, node, server->model, server->told.version, server->told.devices)) {
            pids[count++] = (uint32_t)server->told.pid;
        }
    }
    return count;
}

uint64_t control_warm_devices(const struct control_node *node, const char *model)
{
    uint64_t devices = 0;
    for (size_t i = 0; node != NULL && i < node->warm_servers_count; i++) {
        const struct control_warm_server *server = &node->warm_servers[i];
        devices |= model == NULL || strcmp(server->model, model) == 0 ? MAX_OF(server->told.devices, (uint64_t)1) : 0;
    }
    return devices;
}

bool control_warm_was_woken(const struct control *control, const struct fsm_replica *replica)
{
    const struct control_engine *engine = control_engine(control, replica, 0);
    const uint64_t warm = control_warm_devices(control_node(control, fsm_replica_node(replica)), replica->model);
    return engine != NULL ? engine->was_warm : (warm & MAX_OF(replica->stages[0].devices, (uint64_t)1)) != 0;
}

void control_warm_tell(const struct control *control, struct arena *arena, struct proto_status *status)
{
    size_t room = 1;
    for (size_t i = 0; i < control->nodes.count; i++) {
        room = MIN_OF(room + FSM_AT(control->nodes, control_node, i)->warm_servers_count, (size_t)TOLD_MAX);
    }
    status->warm_servers = arena_alloc_array(arena, room, sizeof(*status->warm_servers));
    for (size_t i = 0; status->warm_servers != NULL && i < control->nodes.count; i++) {
        const struct control_node *node = FSM_AT(control->nodes, control_node, i);
        for (size_t j = 0;
             node->health == HEALTH_UP && j < node->warm_servers_count && status->warm_servers_count < room; j++) {
            status->warm_servers[status->warm_servers_count++] = node->warm_servers[j].told;
        }
    }
}
