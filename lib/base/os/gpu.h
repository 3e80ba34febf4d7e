/* base/os/gpu: what NVIDIA's driver knows of this machine's GPUs, by its management library (libnvidia-ml, which is there
 * wherever the driver is, and is opened with dlopen).
 *
 * Calls take milliseconds, and may never return where a GPU has failed: none belongs on a program's loop. One thread at a time. */
#ifndef SHOAL_BASE_OS_GPU_H
#define SHOAL_BASE_OS_GPU_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"

enum { GPUS_MAX = 16, GPU_UUID_BYTES = 41, GPU_FAULT_BYTES = 64, GPU_DOMAIN_BYTES = 48, GPU_HUNG_S = 30 };

#define GPU_DRIVER_HANGS "NVIDIA's driver does not respond; see dmesg, and reboot the host"

struct gpu_driver;

/* What the driver doesn't tell is 0. */
struct gpu {
    char name[96], uuid[GPU_UUID_BYTES];
    bool responds;               /* if not, the rest is what it told last */
    char fault[GPU_FAULT_BYTES]; /* why it should not be used; "": it is healthy */
    uint64_t ecc_errors;         /* uncorrectable ones since its last reset */
    unsigned xid, fatal_xid;     /* since the first look: the last Xid, and the first that calls for a reset */
    uint64_t memory_bytes, memory_used_bytes;
    double busy; /* share of the last moments in which it computed: 0 to 1 */
    double celsius, watts;
    unsigned pcie_generation, pcie_width;
    unsigned nvlinks;              /* active */
    char domain[GPU_DOMAIN_BYTES]; /* of NVLink, where that spans hosts */
};

struct gpu_survey {
    /* NOT_FOUND: no driver is installed. IO: it is broken, also for CUDA. UNSUPPORTED: it does not start. */
    struct error error;
    char version[96];
    unsigned count;
    struct gpu list[GPUS_MAX]; /* in the order of nvidia-smi */
    bool is_amd;               /* for messages, which name the maker's tools */
};

/* Brings the survey up to date. It is zeroed and *driver is NULL at first; the driver is opened as soon as it works. */
void gpu_look(struct gpu_driver **driver, struct gpu_survey *survey);
void gpu_driver_close(struct gpu_driver *driver); /* NULL: nothing */

/* A GPU as CUDA numbers them, which follows CUDA_VISIBLE_DEVICES and may differ from the order above. */
struct gpu_visible {
    char name[96], uuid[GPU_UUID_BYTES];
    uint64_t memory_bytes; /* 0: it doesn't answer */
    char pci_address[16];  /* as in /sys/bus/pci/devices; "": unknown */
};

/* Asks the driver's other library, libcuda, and takes no memory of a GPU. UNSUPPORTED: there is no driver, or no GPU.
 * IO: the driver is not ready, or does not match its libraries. */
MUST_CHECK enum status gpu_list_visible(struct gpu_visible *list, unsigned count_max, unsigned *count,
                                        struct error *error);

#endif
