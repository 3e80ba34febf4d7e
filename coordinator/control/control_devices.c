/* coordinator/control/control_devices.c: passes the devices that agents report on to the log and to operators. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/utf8.h"
#include "coordinator/control/control.h"
#include "coordinator/state/fsm_table.h"

enum { TROUBLE_BYTES = 128, TROUBLES_BYTES_MAX = 4096 };

void control_take_devices(struct control_node *node, const struct proto_inventory *inventory)
{
    node->seeks_devices = inventory->seeks_devices;
    node->devices_count = MIN_OF(inventory->devices_count, (size_t)FSM_DEVICES_MAX);
    FSM_SET(node->driver_fault, inventory->driver_fault);
    for (size_t i = 0; i < node->devices_count; i++) {
        (void)fsm_device_take(&node->devices[i], &inventory->devices[i]);
    }
    node->loads_count = MIN_OF(inventory->device_loads_count, node->devices_count);
    for (size_t i = 0; i < node->loads_count; i++) {
        node->loads[i] = inventory->device_loads[i];
    }
}

/* Whether the log has them as the agent tells: not while it can't list them. */
static bool is_news(const struct control_node *heard)
{
    return !heard->seeks_devices && (heard->devices_count > 0 || heard->driver_fault[0] == '\0');
}

void control_tell_devices(const struct fsm_node *known, const struct control_node *heard,
                          struct proto_device list[FSM_DEVICES_MAX], struct proto_view_node *to)
{
    const bool news = heard != NULL && is_news(heard);
    const struct fsm_device *from = news ? heard->devices : known != NULL ? known->devices : NULL;
    to->devices = list;
    to->devices_count = news ? heard->devices_count : known != NULL ? known->devices_count : 0;
    for (size_t i = 0; i < to->devices_count; i++) {
        list[i] = fsm_device_told(&from[i]);
    }
}

bool control_devices_differ(const struct fsm_node *known, const struct control_node *heard)
{
    if (!is_news(heard)) {
        return false;
    }
    bool differ = known->devices_count != heard->devices_count;
    for (size_t i = 0; !differ && i < known->devices_count; i++) {
        const struct proto_device told = fsm_device_told(&heard->devices[i]);
        struct fsm_device copy = known->devices[i];
        differ = fsm_device_take(&copy, &told);
    }
    return differ;
}

void control_name_devices(uint64_t devices, struct buf *out)
{
    buf_append_text(out, __builtin_popcountll(devices) > 1 ? "GPUs" : "GPU");
    for (uint64_t left = devices; left != 0; left &= left - 1) {
        buf_printf(out, "%s %d", left != devices ? "," : "", __builtin_ctzll(left));
    }
}

static void describe(const struct fsm_device *device, char out[TROUBLE_BYTES])
{
    static const char *const cordons[] = {"", "held out after failed starts, until `shoal node uncordon --gpu`",
                                          "cordoned"};
    if (device->fault[0] != '\0') {
        snprintf(out, TROUBLE_BYTES, "unhealthy (%s)", device->fault);
    } else if (device->cordon == PROTO_CORDON_NONE && device->foreign_bytes > 0) {
        snprintf(out, TROUBLE_BYTES, "other processes hold %.1f GiB", (double)device->foreign_bytes / (1 << 30));
    } else {
        snprintf(out, TROUBLE_BYTES, "%s", cordons[device->cordon]);
    }
}

struct bytes control_gpu_trouble(const struct fsm_node *node, const struct control_node *heard, struct arena *arena)
{
    char troubles[FSM_DEVICES_MAX][TROUBLE_BYTES];
    struct buf text;
    buf_init(&text, TROUBLES_BYTES_MAX);
    buf_append_text(&text, heard != NULL ? heard->driver_fault : "");
    for (size_t i = 0; i < node->devices_count; i++) {
        const bool is_unlogged = node->devices[i].memory_bytes == 0 && heard != NULL && i < heard->devices_count;
        describe(is_unlogged ? &heard->devices[i] : &node->devices[i], troubles[i]);
    }
    for (size_t i = 0; i < node->devices_count; i++) {
        uint64_t alike = 0;
        for (size_t j = 0; troubles[i][0] != '\0' && j < node->devices_count; j++) {
            alike |= (uint64_t)(strcmp(troubles[i], troubles[j]) == 0) << j;
        }
        if (alike != 0 && (size_t)__builtin_ctzll(alike) == i) {
            buf_append_text(&text, text.length > 0 ? "; " : "");
            control_name_devices(alike, &text);
            buf_printf(&text, ": %s", troubles[i]);
        }
    }
    const size_t length = utf8_valid_prefix(bytes_of(text.data, MIN_OF(text.length, (size_t)PLACE_REASON_MAX)));
    char *copy = length > 0 ? arena_alloc(arena, length + 1) : NULL;
    if (copy != NULL) {
        snprintf(copy, length + 1, "%s", buf_text(&text));
    }
    buf_free(&text);
    return bytes_of_text(copy != NULL ? copy : "");
}
