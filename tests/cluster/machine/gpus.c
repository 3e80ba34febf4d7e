/* gpus: in place of NVIDIA's driver. Each GPU has as much memory as its node. */
#include <stdio.h>

#include "base/os/gpu.h"
#include "tests/cluster/machine/os.h"
#include "tests/cluster/machine/wrap.h"
#include "worker/engine/engine.h"
#include "worker/engine/links/affinity.h"

WRAP(enum status, gpu_list_visible, struct gpu_visible *list, unsigned count_max, unsigned *count, struct error *error)
{
    for (*count = 0; *count < OS_GPUS; ++*count) {
        list[*count] = (struct gpu_visible){.name = "simulated", .memory_bytes = UINT64_C(4) << 30};
        snprintf(list[*count].uuid, GPU_UUID_BYTES, "GPU-%u", *count);
    }
    return STATUS_OK;
}

/* NVML's order is not CUDA's. */
WRAP(void, gpu_look, struct gpu_driver **driver, struct gpu_survey *survey)
{
    while (os.current->host->driver_hangs && os_is(os.current, "shoal-worker")) {
        os_wait(NULL, os.now_us + OS_SECOND);
    }
    survey->count = OS_GPUS;
    for (unsigned i = 0; i < OS_GPUS; i++) {
        struct gpu *gpu = &survey->list[OS_GPUS - 1 - i];
        gpu->memory_bytes = UINT64_C(4) << 30;
        snprintf(gpu->uuid, sizeof(gpu->uuid), "GPU-%u", i);
        snprintf(gpu->fault, sizeof(gpu->fault), "%s",
                 os.current->host->sick_gpus >> i & 1 ? "uncorrectable ECC errors" : "");
    }
}

/* The real host's sockets are not the simulated one's. */
WRAP(unsigned, affinity_bind, const struct affinity_rank *rank)
{
    return rank->threads;
}

/* No CUDA module is loaded. */
WRAP(struct engine_defaults, engine_defaults, const char *device)
{
    return __real_engine_defaults(NULL);
}
