/* worker/shell/devices.c: see devices.h. */
#include "worker/shell/devices.h"

#include <stdio.h>

#include "base/buf.h"
#include "base/json/writer.h"
#include "base/os/gpu_vendor.h"
#include "worker/engine/compute/device.h"

enum { DEVICES_MAX = 64, TEXT_MAX = 64 << 10 };

/* For a module that brings its own devices, as the emulator does. */
static unsigned ask_module(struct gpu_visible list[DEVICES_MAX])
{
    const struct device_ops *ops;
    struct error error = {0};
    unsigned count = 0, first;
    uint64_t free_bytes;
    const bool has_module = device_find("cuda", 0, &ops, &first, &error) == STATUS_OK;
    while (has_module && count < DEVICES_MAX &&
           ops->memory(count, &free_bytes, &list[count].memory_bytes, &error) == STATUS_OK) {
        count++;
    }
    return count;
}

int devices_write(const char *path, const char *device)
{
    struct gpu_visible list[DEVICES_MAX] = {0};
    struct error error = {0};
    unsigned count = 0;
    const struct gpu_vendor *vendor = gpu_vendor_of(device);
    if (vendor->list_visible(list, DEVICES_MAX, &count, &error) == STATUS_UNSUPPORTED && vendor->runs_own_engine) {
        count = ask_module(list);
    }
    struct buf text;
    buf_init(&text, TEXT_MAX);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "error", count == 0 ? error.text : "");
    json_begin_array(&json, "devices");
    for (unsigned i = 0; i < count; i++) {
        json_begin_object(&json, NULL);
        json_add_text(&json, "kind", list[i].name);
        json_add_text(&json, "uuid", list[i].uuid);
        json_add_count(&json, "memory_bytes", list[i].memory_bytes);
        json_end(&json);
    }
    json_end(&json);
    json_end(&json);
    buf_append_u8(&text, '\n');
    FILE *file = fopen(path, "we");
    const bool written = file != NULL && fwrite(text.data, 1, text.length, file) == text.length;
    const bool closed = file != NULL && fclose(file) == 0;
    buf_free(&text);
    return written && closed ? 0 : 1;
}
