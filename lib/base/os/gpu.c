/* gpu: see gpu.h. Names and numbers are those of the reference manuals of NVML and of CUDA's driver API. */
#include "base/os/gpu.h"

#include <dlfcn.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum { NVLINKS_MAX = 18, TEMPERATURE_OF_THE_GPU = 0 };

struct nvml_memory {
    unsigned long long total, available, used;
};

struct nvml_utilization {
    unsigned gpu, memory; /* percent */
};

struct gpu_driver {
    void *library;
    int (*init)(void);
    int (*shutdown)(void);
    int (*version)(char *text, unsigned length);
    int (*count)(unsigned *count);
    int (*handle)(unsigned index, void **device);
    int (*name)(void *device, char *text, unsigned length);
    int (*memory)(void *device, struct nvml_memory *memory);
    int (*utilization)(void *device, struct nvml_utilization *utilization);
    int (*temperature)(void *device, unsigned sensor, unsigned *celsius);
    int (*power)(void *device, unsigned *milliwatts);
    int (*pcie_generation)(void *device, unsigned *generation);
    int (*pcie_width)(void *device, unsigned *width);
    int (*nvlink)(void *device, unsigned link, unsigned *active);
};

static bool find_symbols(struct gpu_driver *driver)
{
    const struct {
        const char *name;
        void **to;
    } symbols[] = {{"nvmlInit_v2", (void **)&driver->init},
                   {"nvmlShutdown", (void **)&driver->shutdown},
                   {"nvmlSystemGetDriverVersion", (void **)&driver->version},
                   {"nvmlDeviceGetCount_v2", (void **)&driver->count},
                   {"nvmlDeviceGetHandleByIndex_v2", (void **)&driver->handle},
                   {"nvmlDeviceGetName", (void **)&driver->name},
                   {"nvmlDeviceGetMemoryInfo", (void **)&driver->memory},
                   {"nvmlDeviceGetUtilizationRates", (void **)&driver->utilization},
                   {"nvmlDeviceGetTemperature", (void **)&driver->temperature},
                   {"nvmlDeviceGetPowerUsage", (void **)&driver->power},
                   {"nvmlDeviceGetMaxPcieLinkGeneration", (void **)&driver->pcie_generation},
                   {"nvmlDeviceGetMaxPcieLinkWidth", (void **)&driver->pcie_width},
                   {"nvmlDeviceGetNvLinkState", (void **)&driver->nvlink}};
    for (size_t i = 0; i < COUNT_OF(symbols); i++) {
        *symbols[i].to = dlsym(driver->library, symbols[i].name);
        if (*symbols[i].to == NULL) {
            return false;
        }
    }
    return true;
}

struct gpu_driver *gpu_driver_open(void)
{
    void *library = dlopen("libnvidia-ml.so.1", RTLD_NOW | RTLD_LOCAL);
    if (library == NULL) {
        return NULL;
    }
    struct gpu_driver *driver = mem_new(struct gpu_driver);
    driver->library = library;
    if (!find_symbols(driver) || driver->init() != 0) {
        (void)dlclose(library);
        mem_free(driver);
        return NULL;
    }
    return driver;
}

void gpu_driver_close(struct gpu_driver *driver)
{
    if (driver != NULL) {
        (void)driver->shutdown();
        (void)dlclose(driver->library);
        mem_free(driver);
    }
}

void gpu_driver_version(const struct gpu_driver *driver, char *out, size_t out_size)
{
    out[0] = '\0';
    (void)driver->version(out, (unsigned)out_size);
}

unsigned gpu_count(const struct gpu_driver *driver)
{
    unsigned count = 0;
    return driver->count(&count) == 0 ? count : 0;
}

bool gpu_read(const struct gpu_driver *driver, unsigned index, struct gpu *out)
{
    void *device = NULL;
    struct nvml_memory memory = {0};
    struct nvml_utilization utilization = {0};
    unsigned celsius = 0, milliwatts = 0;
    memset(out, 0, sizeof(*out));
    if (driver->handle(index, &device) != 0 || driver->memory(device, &memory) != 0) {
        return false;
    }
    out->memory_bytes = memory.total;
    out->memory_used_bytes = memory.used;
    (void)driver->name(device, out->name, sizeof(out->name));
    out->busy = driver->utilization(device, &utilization) == 0 ? (double)utilization.gpu / 100 : 0;
    out->celsius = driver->temperature(device, TEMPERATURE_OF_THE_GPU, &celsius) == 0 ? celsius : 0;
    out->watts = driver->power(device, &milliwatts) == 0 ? milliwatts / 1e3 : 0;
    (void)driver->pcie_generation(device, &out->pcie_generation);
    (void)driver->pcie_width(device, &out->pcie_width);
    for (unsigned link = 0; link < NVLINKS_MAX; link++) {
        unsigned active = 0;
        out->nvlinks += driver->nvlink(device, link, &active) == 0 && active == 1;
    }
    return true;
}

enum status gpu_list_visible(struct gpu_visible *list, unsigned count_max, unsigned *count, struct error *error)
{
    void *library = dlopen("libcuda.so.1", RTLD_NOW | RTLD_LOCAL); /* it stays: it has threads of its own */
    if (library == NULL) {
        return error_set(error, STATUS_UNSUPPORTED, "NVIDIA's driver is not installed (%s)", dlerror());
    }
    int (*init)(unsigned flags);
    int (*get)(int *device, int index);
    int (*name)(char *text, int length, int device);
    int (*memory)(size_t * bytes, int device);
    *(void **)&init = dlsym(library, "cuInit");
    *(void **)&get = dlsym(library, "cuDeviceGet");
    *(void **)&name = dlsym(library, "cuDeviceGetName");
    *(void **)&memory = dlsym(library, "cuDeviceTotalMem_v2");
    const int failure = init != NULL && get != NULL && name != NULL && memory != NULL ? init(0) : -1;
    if (failure != 0) {
        return error_set(error, STATUS_UNSUPPORTED, "NVIDIA's driver has no usable GPU (CUDA error %d); try nvidia-smi",
                         failure);
    }
    int device;
    for (*count = 0; *count < count_max && get(&device, (int)*count) == 0; ++*count) {
        struct gpu_visible *gpu = &list[*count];
        size_t bytes = 0;
        *gpu = (struct gpu_visible){0};
        (void)name(gpu->name, (int)sizeof(gpu->name) - 1, device);
        gpu->memory_bytes = memory(&bytes, device) == 0 ? bytes : 0;
    }
    return STATUS_OK;
}
