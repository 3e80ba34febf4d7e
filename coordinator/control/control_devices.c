/* coordinator/control/control_devices.c: the devices that agents tell of, on their way to the log. */
#include <string.h>

#include "base/check.h"
#include "coordinator/control/control.h"
#include "coordinator/state/fsm_table.h"
#include "proto/levels.h"

void control_take_devices(struct control_node *node, const struct proto_inventory *inventory)
{
    node->seeks_devices = inventory->seeks_devices;
    node->devices_count = MIN_OF(inventory->devices_count, (size_t)FSM_DEVICES_MAX);
    for (size_t i = 0; i < node->devices_count; i++) {
        FSM_SET(node->devices[i].kind, inventory->devices[i].kind);
        node->devices[i].memory_bytes = inventory->devices[i].memory_bytes;
    }
}

/* Whether the log has them as the agent tells: not before all can read that, and not while it looks for them. */
static bool is_news(const struct fsm *fsm, const struct control_node *heard)
{
    return fsm->level >= proto_level_of_field("view_node", 17) && !heard->seeks_devices;
}

void control_tell_devices(const struct fsm *fsm, const struct fsm_node *known, const struct control_node *heard,
                          struct proto_device list[FSM_DEVICES_MAX], struct proto_view_node *to)
{
    const bool news = heard != NULL && is_news(fsm, heard);
    const struct fsm_device *from = news ? heard->devices : known != NULL ? known->devices : NULL;
    to->devices = list;
    to->devices_count = news ? heard->devices_count : known != NULL ? known->devices_count : 0;
    for (size_t i = 0; i < to->devices_count; i++) {
        list[i] = (struct proto_device){.kind = bytes_of_text(from[i].kind), .memory_bytes = from[i].memory_bytes};
    }
}

bool control_devices_differ(const struct fsm *fsm, const struct fsm_node *known, const struct control_node *heard)
{
    if (!is_news(fsm, heard)) {
        return false;
    }
    bool differ = known->devices_count != heard->devices_count;
    for (size_t i = 0; !differ && i < known->devices_count; i++) {
        differ = known->devices[i].memory_bytes != heard->devices[i].memory_bytes ||
                 strcmp(known->devices[i].kind, heard->devices[i].kind) != 0;
    }
    return differ;
}
