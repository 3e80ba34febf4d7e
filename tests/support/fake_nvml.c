/* A stand-in for NVIDIA's management library, where there is no driver. Programs find it by LD_LIBRARY_PATH. Without $FAKE_GPUS
 * (fake_driver.h) it has two GPUs, of which the second has fallen off the bus. */
#include <glob.h>
#include <signal.h>
#include <sys/stat.h>

#include "tests/support/fake_driver.h"

struct nvml_memory {
    unsigned long long total, available, used;
};

struct nvml_utilization {
    unsigned gpu, memory;
};

struct nvml_field {
    unsigned id, scope;
    long long time, latency;
    int type, result;
    unsigned long long value;
};

struct nvml_fabric {
    char cluster[16];
    int result;
    unsigned clique;
    char state;
};

struct nvml_event {
    void *device;
    unsigned long long type, data;
    unsigned instances[2];
};

enum { NOT_SUPPORTED = 3, TIMEOUT = 10, GPU_IS_LOST = 15, MISMATCH = 18, XID_EVENT = 8, RECOVERY_ACTION = 230 };

static struct device {
    bool has_events;
    unsigned xid; /* that was reported last */
} devices[FAKE_GPUS_MAX];

static unsigned value_of(const struct device *device, const char *key)
{
    return fake_value((int)(device - devices), key);
}

int nvmlInit_v2(void)
{
    return fake_value(FAKE_DRIVER, "mismatch") ? MISMATCH : 0;
}

int nvmlShutdown(void)
{
    return 0;
}

int nvmlSystemGetDriverVersion(char *text, unsigned length)
{
    return snprintf(text, length, "1.2.3") < 0;
}

int nvmlDeviceGetCount_v2(unsigned *count)
{
    fake_hang();
    *count = fake_is_scripted() ? (unsigned)fake_count() : 2;
    return 0;
}

int nvmlDeviceGetHandleByIndex_v2(unsigned index, void **device)
{
    *device = &devices[index];
    return value_of(*device, "lost") || (index == 1 && !fake_is_scripted()) ? GPU_IS_LOST : 0;
}

int nvmlDeviceGetName(void *device, char *text, unsigned length)
{
    (void)device;
    return snprintf(text, length, "Stand-in") < 0;
}

/* A living process books a GiB for each byte of its file booked.GPU.PID. */
static unsigned long long booked_gib(const struct device *device)
{
    char pattern[4096];
    glob_t found;
    struct stat info;
    unsigned long long gib = 0;
    if (!fake_is_scripted()) {
        return 0;
    }
    snprintf(pattern, sizeof(pattern), "%s/booked.%d.*", getenv("FAKE_GPUS"), (int)(device - devices));
    const size_t count = glob(pattern, 0, NULL, &found) == 0 ? found.gl_pathc : 0;
    for (size_t i = 0; i < count; i++) {
        const int pid = (int)strtol(strrchr(found.gl_pathv[i], '.') + 1, NULL, 10);
        gib += kill(pid, 0) == 0 && stat(found.gl_pathv[i], &info) == 0 ? (unsigned long long)info.st_size : 0;
    }
    globfree(&found);
    return gib;
}

int nvmlDeviceGetMemoryInfo(void *device, struct nvml_memory *memory)
{
    const unsigned long long used = (value_of(device, "used_gib") + booked_gib(device)) << 30;
    *memory = (struct nvml_memory){.total = fake_bytes, .available = fake_bytes - used, .used = used};
    return value_of(device, "unified") ? NOT_SUPPORTED : 0;
}

int nvmlDeviceGetUtilizationRates(void *device, struct nvml_utilization *utilization)
{
    (void)device;
    *utilization = (struct nvml_utilization){.gpu = 25, .memory = 10};
    return 0;
}

int nvmlDeviceGetTemperature(void *device, unsigned sensor, unsigned *celsius)
{
    (void)device;
    *celsius = 61;
    return sensor != 0;
}

int nvmlDeviceGetPowerUsage(void *device, unsigned *milliwatts)
{
    (void)device;
    *milliwatts = 350500;
    return 0;
}

int nvmlDeviceGetMaxPcieLinkGeneration(void *device, unsigned *generation)
{
    (void)device;
    *generation = 5;
    return 0;
}

int nvmlDeviceGetMaxPcieLinkWidth(void *device, unsigned *width)
{
    (void)device;
    *width = 16;
    return 0;
}

int nvmlDeviceGetNvLinkState(void *device, unsigned link, unsigned *active)
{
    (void)device;
    *active = link < 4;
    return 0;
}

int nvmlDeviceGetUUID(void *device, char *text, unsigned length)
{
    return snprintf(text, length, "GPU-abababab-abab-abab-abab-ababababab%02x",
                    (unsigned)((struct device *)device - devices)) < 0;
}

int nvmlDeviceGetTotalEccErrors(void *device, int type, int counter, unsigned long long *count)
{
    *count = value_of(device, "ecc");
    return type != 1 || counter != 0;
}

int nvmlDeviceGetRemappedRows(void *device, unsigned *corrected, unsigned *uncorrected, unsigned *pending,
                              unsigned *failed)
{
    *corrected = *uncorrected = 1;
    *pending = value_of(device, "remap");
    *failed = 0;
    return 0;
}

int nvmlDeviceGetFieldValues(void *device, int count, struct nvml_field *fields)
{
    fields->value = value_of(device, "action");
    fields->result = fields->id == RECOVERY_ACTION ? 0 : NOT_SUPPORTED;
    return count != 1;
}

int nvmlDeviceGetGpuFabricInfo(void *device, struct nvml_fabric *fabric)
{
    *fabric = (struct nvml_fabric){.result = (int)value_of(device, "fabric"), .state = 3};
    return 0;
}

int nvmlEventSetCreate(void **events)
{
    *events = devices;
    return 0;
}

int nvmlEventSetFree(void *events)
{
    return events != devices;
}

int nvmlDeviceRegisterEvents(void *device, unsigned long long types, void *events)
{
    *(struct device *)device = (struct device){.has_events = (types & XID_EVENT) != 0, .xid = value_of(device, "xid")};
    return events != devices;
}

int nvmlEventSetWait_v2(void *events, struct nvml_event *event, unsigned timeout_ms)
{
    (void)timeout_ms;
    for (struct device *device = events; device < devices + FAKE_GPUS_MAX; device++) {
        const unsigned before = device->xid;
        device->xid = device->has_events ? value_of(device, "xid") : 0;
        if (device->xid != before && device->xid != 0) {
            *event = (struct nvml_event){.device = device, .type = XID_EVENT, .data = device->xid};
            return 0;
        }
    }
    return TIMEOUT;
}
