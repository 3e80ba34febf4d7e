/* gpu: see gpu.h. Names and numbers are those of the reference manuals of NVML and of CUDA's driver API. */
#include "base/os/gpu.h"

#include <ctype.h>
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"

enum {
    NVLINKS_MAX = 18,
    TEMPERATURE_OF_THE_GPU = 0,
    ECC_UNCORRECTED = 1,
    ECC_VOLATILE = 0,
    EVENT_XID = 8,
    EVENTS_MAX = 256
};
enum { FIELD_RECOVERY_ACTION = 230, RECOVERY_DRAIN_P2P = 3, RECOVERY_IMEX = 5, FABRIC_COMPLETED = 3 };
enum { NVML_NOT_SUPPORTED = 3, NVML_NO_PERMISSION = 4, NVML_GPU_IS_LOST = 15, NVML_MISMATCH = 18 };
enum { CUDA_NOT_READY = 802, CUDA_MISMATCH = 803, CUDA_COMPAT_MISMATCH = 804, UUID_RAW_BYTES = 16 };

#define MISMATCH "NVIDIA's kernel module and libraries differ in version (%s error %d); reboot the host"

struct nvml_memory {
    unsigned long long total, available, used;
};

struct nvml_utilization {
    unsigned gpu, memory; /* percent */
};

struct nvml_field {
    unsigned id, scope;
    long long time_us, latency_us;
    int type, result;
    unsigned value, rest;
};

struct nvml_fabric {
    unsigned char cluster[UUID_RAW_BYTES];
    int result;
    unsigned clique;
    unsigned char state;
};

struct nvml_event {
    void *device;
    unsigned long long type, data;
    unsigned instances[2];
};

struct gpu_driver {
    void *library, *events, *devices[GPUS_MAX];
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
    int (*uuid)(void *device, char *text, unsigned length);
    int (*ecc)(void *device, int type, int counter, unsigned long long *count);
    int (*remapped)(void *device, unsigned *corrected, unsigned *uncorrected, unsigned *pending, unsigned *failed);
    int (*fields)(void *device, int count, struct nvml_field *fields);
    int (*fabric)(void *device, struct nvml_fabric *fabric);
    int (*events_new)(void **events);
    int (*events_add)(void *device, unsigned long long types, void *events);
    int (*events_wait)(void *events, struct nvml_event *event, unsigned timeout_ms);
    int (*events_free)(void *events);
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
                   {"nvmlDeviceGetNvLinkState", (void **)&driver->nvlink},
                   {"nvmlDeviceGetUUID", (void **)&driver->uuid},
                   {"nvmlDeviceGetTotalEccErrors", (void **)&driver->ecc},
                   {"nvmlDeviceGetFieldValues", (void **)&driver->fields},
                   {"nvmlEventSetCreate", (void **)&driver->events_new},
                   {"nvmlDeviceRegisterEvents", (void **)&driver->events_add},
                   {"nvmlEventSetWait_v2", (void **)&driver->events_wait},
                   {"nvmlEventSetFree", (void **)&driver->events_free}};
    /* Older drivers lack these two. */
    *(void **)&driver->remapped = dlsym(driver->library, "nvmlDeviceGetRemappedRows");
    *(void **)&driver->fabric = dlsym(driver->library, "nvmlDeviceGetGpuFabricInfo");
    for (size_t i = 0; i < COUNT_OF(symbols); i++) {
        *symbols[i].to = dlsym(driver->library, symbols[i].name);
        if (*symbols[i].to == NULL) {
            return false;
        }
    }
    return true;
}

static struct gpu_driver *open_driver(struct error *error)
{
    void *library = dlopen("libnvidia-ml.so.1", RTLD_NOW | RTLD_LOCAL);
    if (library == NULL) {
        (void)error_set(error, STATUS_NOT_FOUND, "NVIDIA's driver is not installed");
        return NULL;
    }
    struct gpu_driver *driver = mem_new(struct gpu_driver);
    driver->library = library;
    const int failure = find_symbols(driver) ? driver->init() : NVML_NOT_SUPPORTED;
    if (failure != 0) {
        (void)(failure == NVML_MISMATCH
                   ? error_set(error, STATUS_IO, MISMATCH, "NVML", failure)
                   : error_set(error, STATUS_UNSUPPORTED,
                               "NVIDIA's driver does not start (NVML error %d); try nvidia-smi", failure));
        (void)dlclose(library);
        mem_free(driver);
        return NULL;
    }
    (void)driver->events_new(&driver->events);
    *error = (struct error){0};
    return driver;
}

void gpu_driver_close(struct gpu_driver *driver)
{
    if (driver != NULL) {
        if (driver->events != NULL) {
            (void)driver->events_free(driver->events);
        }
        (void)driver->shutdown();
        (void)dlclose(driver->library);
        mem_free(driver);
    }
}

/* NULL: it calls for no reset. Programs cause most other Xids, and a bad request must not take GPUs out of service. */
static const char *name_fatal_xid(unsigned xid)
{
    static const char *const names[] = {[48] = "double-bit ECC error",   [62] = "microcontroller halted",
                                        [64] = "row remapping failed",   [74] = "NVLink error",
                                        [79] = "fallen off the bus",     [95] = "uncontained memory error",
                                        [119] = "GSP timeout",           [120] = "GSP error",
                                        [140] = "unrecovered ECC error", [143] = "initialization failed"};
    return xid < COUNT_OF(names) ? names[xid] : NULL;
}

static void take_xids(const struct gpu_driver *driver, struct gpu_survey *survey)
{
    struct nvml_event event;
    for (unsigned n = 0;
         driver->events != NULL && n < EVENTS_MAX && driver->events_wait(driver->events, &event, 0) == 0; n++) {
        for (unsigned i = 0; i < survey->count; i++) {
            struct gpu *gpu = &survey->list[i];
            if (driver->devices[i] == event.device) {
                gpu->xid = (unsigned)event.data;
                gpu->fatal_xid = gpu->fatal_xid == 0 && name_fatal_xid(gpu->xid) != NULL ? gpu->xid : gpu->fatal_xid;
            }
        }
    }
}

/* What does not change is read once. */
static void meet(const struct gpu_driver *driver, void *device, struct gpu *gpu)
{
    char uuid[96] = "";
    (void)driver->uuid(device, uuid, sizeof(uuid));
    snprintf(gpu->uuid, sizeof(gpu->uuid), "%.40s", uuid);
    (void)driver->name(device, gpu->name, sizeof(gpu->name));
    (void)driver->pcie_generation(device, &gpu->pcie_generation);
    (void)driver->pcie_width(device, &gpu->pcie_width);
    gpu->nvlinks = 0;
    for (unsigned link = 0; link < NVLINKS_MAX; link++) {
        unsigned active = 0;
        gpu->nvlinks += driver->nvlink(device, link, &active) == 0 && active == 1;
    }
    if (driver->events != NULL) {
        (void)driver->events_add(device, EVENT_XID, driver->events);
    }
}

/* GPUs reach each other if they agree in both the cluster and the clique. Those of a single host have no cluster. */
static void read_domain(const struct gpu_driver *driver, void *device, struct gpu *gpu)
{
    static const unsigned char none[UUID_RAW_BYTES];
    struct nvml_fabric fabric = {0};
    if (driver->fabric != NULL && driver->fabric(device, &fabric) == 0 && fabric.state == FABRIC_COMPLETED &&
        fabric.result == 0 && memcmp(fabric.cluster, none, sizeof(none)) != 0) {
        crypto_hex(gpu->domain, fabric.cluster, sizeof(fabric.cluster));
        snprintf(gpu->domain + 2 * UUID_RAW_BYTES, sizeof(gpu->domain) - 2 * UUID_RAW_BYTES, ".%u", fabric.clique);
    }
}

static void find_fault(const struct gpu_driver *driver, void *device, struct gpu *gpu)
{
    unsigned rows[2], pending = 0, failed = 0;
    struct nvml_field action = {.id = FIELD_RECOVERY_ACTION};
    struct nvml_fabric fabric = {0};
    if (gpu->fatal_xid != 0) {
        snprintf(gpu->fault, sizeof(gpu->fault), "Xid %u, %s", gpu->fatal_xid, name_fatal_xid(gpu->fatal_xid));
    } else if (gpu->ecc_errors > 0) {
        snprintf(gpu->fault, sizeof(gpu->fault), "uncorrectable ECC errors");
    } else if (driver->remapped != NULL && driver->remapped(device, &rows[0], &rows[1], &pending, &failed) == 0 &&
               (pending || failed)) {
        snprintf(gpu->fault, sizeof(gpu->fault), "row remapping %s", failed ? "failed" : "awaits a reset");
    } else if (driver->fields(device, 1, &action) == 0 && action.result == 0 && action.value != 0 &&
               action.value != RECOVERY_DRAIN_P2P && action.value != RECOVERY_IMEX) {
        snprintf(gpu->fault, sizeof(gpu->fault), "needs a reset or reboot, recovery action %u", action.value);
    } else if (driver->fabric != NULL && driver->fabric(device, &fabric) == 0 && fabric.state == FABRIC_COMPLETED &&
               fabric.result != 0 && fabric.result != NVML_NOT_SUPPORTED) {
        snprintf(gpu->fault, sizeof(gpu->fault), "not in the NVLink fabric, NVML error %d", fabric.result);
    } else {
        gpu->fault[0] = '\0';
    }
}

static void read_gpu(struct gpu_driver *driver, unsigned index, struct gpu *gpu)
{
    struct nvml_memory memory = {0};
    struct nvml_utilization utilization = {0};
    unsigned celsius = 0, milliwatts = 0;
    unsigned long long errors = 0;
    int failure = driver->handle(index, &driver->devices[index]);
    void *device = failure == 0 ? driver->devices[index] : NULL;
    if (device != NULL && gpu->uuid[0] == '\0') {
        meet(driver, device, gpu);
    }
    failure = device != NULL ? driver->memory(device, &memory) : failure;
    /* A GPU that uses the host's memory, or is partitioned or another container's, does not tell its own. */
    gpu->responds = failure == 0 || failure == NVML_NOT_SUPPORTED || failure == NVML_NO_PERMISSION;
    if (!gpu->responds) {
        snprintf(gpu->fault, sizeof(gpu->fault), "%s, NVML error %d",
                 failure == NVML_GPU_IS_LOST ? "fallen off the bus" : "does not respond", failure);
    } else if (device != NULL) {
        gpu->memory_bytes = memory.total;
        gpu->memory_used_bytes = memory.used;
        gpu->busy = driver->utilization(device, &utilization) == 0 ? (double)utilization.gpu / 100 : 0;
        gpu->celsius = driver->temperature(device, TEMPERATURE_OF_THE_GPU, &celsius) == 0 ? celsius : 0;
        gpu->watts = driver->power(device, &milliwatts) == 0 ? milliwatts / 1e3 : 0;
        gpu->ecc_errors = driver->ecc(device, ECC_UNCORRECTED, ECC_VOLATILE, &errors) == 0 ? errors : 0;
        read_domain(driver, device, gpu);
        find_fault(driver, device, gpu);
    }
}

void gpu_look(struct gpu_driver **driver, struct gpu_survey *survey)
{
    unsigned count = 0;
    *driver = *driver != NULL ? *driver : open_driver(&survey->error);
    if (*driver == NULL) {
        return;
    }
    (void)(*driver)->version(survey->version, sizeof(survey->version));
    (void)(*driver)->count(&count);
    survey->count = MAX_OF(survey->count, MIN_OF(count, (unsigned)GPUS_MAX));
    take_xids(*driver, survey);
    for (unsigned i = 0; i < survey->count; i++) {
        read_gpu(*driver, i, &survey->list[i]);
    }
}

/* Of a MIG instance, the first version of the call names the whole GPU, and the second the instance. */
static void read_uuid(void *library, int device, char out[GPU_UUID_BYTES])
{
    int (*of_gpu)(uint8_t * uuid, int device), (*of_instance)(uint8_t * uuid, int device);
    uint8_t whole[UUID_RAW_BYTES], own[UUID_RAW_BYTES];
    *(void **)&of_gpu = dlsym(library, "cuDeviceGetUuid");
    *(void **)&of_instance = dlsym(library, "cuDeviceGetUuid_v2");
    if (of_gpu == NULL || of_instance == NULL || of_gpu(whole, device) != 0 || of_instance(own, device) != 0) {
        return;
    }
    size_t used = (size_t)snprintf(out, GPU_UUID_BYTES, "%s-", memcmp(whole, own, sizeof(own)) == 0 ? "GPU" : "MIG");
    for (size_t i = 0; i < sizeof(own); i++) {
        used += (size_t)snprintf(out + used, GPU_UUID_BYTES - used, "%s%02x",
                                 i >= 4 && i <= 10 && i % 2 == 0 ? "-" : "", own[i]);
    }
}

static void read_pci_address(void *library, int device, struct gpu_visible *gpu)
{
    int (*get)(char *text, int length, int device);
    *(void **)&get = dlsym(library, "cuDeviceGetPCIBusId");
    if (get != NULL) {
        (void)get(gpu->pci_address, (int)sizeof(gpu->pci_address) - 1, device);
    }
    for (char *at = gpu->pci_address; *at != '\0'; at++) {
        *at = (char)tolower((unsigned char)*at);
    }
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
    if (failure == CUDA_NOT_READY) {
        return error_set(
            error, STATUS_IO,
            "NVIDIA's driver is not ready (CUDA error %d); start nvidia-fabricmanager, in the driver's version",
            failure);
    }
    if (failure == CUDA_MISMATCH || failure == CUDA_COMPAT_MISMATCH) {
        return error_set(error, STATUS_IO, MISMATCH, "CUDA", failure);
    }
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
        read_uuid(library, device, gpu->uuid);
        read_pci_address(library, device, gpu);
    }
    return STATUS_OK;
}
