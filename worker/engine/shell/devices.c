/* worker/engine/shell/devices.c: see devices.h. */
#include "worker/engine/shell/devices.h"

#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/file.h"
#include "base/json/writer.h"
#include "base/os/gpu.h"
#include "worker/engine/compute/device.h"

enum { DEVICES_MAX = 64, TEXT_MAX = 64 << 10 };

static uint64_t distance(uint64_t a, uint64_t b)
{
    return a > b ? a - b : b - a;
}

/* The driver may number them otherwise than CUDA does: the one whose memory is most alike is of the same kind. */
static void find_kind(const struct gpu_driver *driver, uint64_t memory_bytes, char *kind, size_t kind_size)
{
    uint64_t nearest = UINT64_MAX;
    kind[0] = '\0';
    for (unsigned i = 0; driver != NULL && i < gpu_count(driver); i++) {
        struct gpu gpu;
        if (gpu_read(driver, i, &gpu) && distance(gpu.memory_bytes, memory_bytes) < nearest) {
            nearest = distance(gpu.memory_bytes, memory_bytes);
            (void)snprintf(kind, kind_size, "%s", gpu.name);
        }
    }
}

static unsigned ask_module(const struct device_ops *ops, struct gpu_visible list[DEVICES_MAX])
{
    struct gpu_driver *driver = gpu_driver_open();
    unsigned count = 0;
    for (; count < DEVICES_MAX; count++) {
        struct gpu_visible *gpu = &list[count];
        struct error error = {0};
        uint64_t free_bytes = 0;
        const enum status status = ops->memory(count, &free_bytes, &gpu->memory_bytes, &error);
        if (status == STATUS_NOT_FOUND) {
            break;
        }
        if (status != STATUS_OK) {
            fprintf(stderr, "shoal-engine: device %u: %s\n", count, error.text);
            gpu->memory_bytes = 0;
        }
        find_kind(driver, gpu->memory_bytes, gpu->name, sizeof(gpu->name));
    }
    gpu_driver_close(driver);
    return count;
}

int devices_write(const char *path)
{
    const struct device_ops *ops;
    struct gpu_visible list[DEVICES_MAX] = {0};
    struct error error = {0};
    unsigned count;
    if (device_find("cuda", 0, &ops, &count, &error) == STATUS_OK) {
        count = ask_module(ops, list);
    } else if (gpu_list_visible(list, DEVICES_MAX, &count, &error) != STATUS_OK) { /* other servers need no module */
        fprintf(stderr, "shoal-engine: %s\n", error.text);
        return 1;
    }
    struct buf text;
    buf_init(&text, TEXT_MAX);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_begin_array(&json, "devices");
    for (unsigned i = 0; i < count; i++) {
        json_begin_object(&json, NULL);
        json_add_text(&json, "kind", list[i].name);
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
