/* base/os/gpu_vendor: one row for each maker of GPUs. Everything above this works with `struct gpu`, and does not ask whose it is. */
#ifndef SHOAL_BASE_OS_GPU_VENDOR_H
#define SHOAL_BASE_OS_GPU_VENDOR_H

#include "base/os/gpu.h"

#define GPU_DEVICE_WORDS "cpu|cuda|cuda-fast|rocm" /* of --device */

struct gpu_vendor {
    void (*look)(struct gpu_driver **driver, struct gpu_survey *survey);
    enum status (*list_visible)(struct gpu_visible *list, unsigned count_max, unsigned *count, struct error *error);
    int (*index_of)(struct bytes uuid); /* NULL: servers take UUIDs */
    const char *variables[3];           /* in which a server gets its GPUs; ends with NULL */
    const char *removed;                /* a variable that would select before those; NULL: none */
    bool runs_own_engine;
};

/* For a --device such as "rocm" or "cuda:0,1". NULL stands for NVIDIA's. */
const struct gpu_vendor *gpu_vendor_of(const char *device);

#endif
