/* base/os/gpu: what NVIDIA's driver knows of this machine's GPUs, by its management library (libnvidia-ml, which is there
 * wherever the driver is, and is opened with dlopen).
 *
 * Calls take milliseconds, and seconds where a GPU has come to harm: none belongs on a program's loop. One thread at a time. */
#ifndef SHOAL_BASE_OS_GPU_H
#define SHOAL_BASE_OS_GPU_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"

struct gpu_driver;

/* What the driver doesn't tell is 0. */
struct gpu {
    char name[96];
    uint64_t memory_bytes, memory_used_bytes;
    double busy; /* share of the last moments in which it computed: 0 to 1 */
    double celsius, watts;
    unsigned pcie_generation, pcie_width;
    unsigned nvlinks; /* active */
};

struct gpu_driver *gpu_driver_open(void);         /* NULL: there is none */
void gpu_driver_close(struct gpu_driver *driver); /* NULL: nothing */
void gpu_driver_version(const struct gpu_driver *driver, char *out, size_t out_size);
unsigned gpu_count(const struct gpu_driver *driver);
/* False: it is not there any more, or doesn't answer; *out is empty. */
bool gpu_read(const struct gpu_driver *driver, unsigned index, struct gpu *out);

/* A GPU as CUDA numbers them, which follows CUDA_VISIBLE_DEVICES and may differ from the order above. */
struct gpu_visible {
    char name[96];
    uint64_t memory_bytes; /* 0: it doesn't answer */
};

/* Asks the driver's other library, libcuda, and takes no memory of a GPU. UNSUPPORTED: there is no driver, or no GPU. */
MUST_CHECK enum status gpu_list_visible(struct gpu_visible *list, unsigned count_max, unsigned *count,
                                        struct error *error);

#endif
