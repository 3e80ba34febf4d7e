/* worker/agent/inventory.c: hwloc for cores; /proc for the CPU's name. */
#include "worker/agent/inventory.h"

#include <hwloc.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>

#include "base/os/cgroup.h"
#include "base/os/host_memory.h"
#include "base/os/instructions.h"

static uint64_t usable_cores(void)
{
    hwloc_topology_t topology;
    if (hwloc_topology_init(&topology) != 0) {
        return 0;
    }
    int cores = 0;
    if (hwloc_topology_load(topology) == 0) {
        cores = hwloc_get_nbobjs_by_type(topology, HWLOC_OBJ_CORE);
        if (cores <= 0) {
            cores = hwloc_get_nbobjs_by_type(topology, HWLOC_OBJ_PU);
        }
    }
    hwloc_topology_destroy(topology);
    return cores > 0 ? (uint64_t)cores : 0;
}

static void read_cpu(struct inventory *inventory)
{
    FILE *file = fopen("/proc/cpuinfo", "re");
    char line[256];
    while (file != NULL && fgets(line, sizeof(line), file) != NULL) {
        const char *colon = strchr(line, ':');
        if (strncmp(line, "model name", 10) == 0 && colon != NULL && colon[1] == ' ') {
            snprintf(inventory->cpu, sizeof(inventory->cpu), "%.*s", (int)strcspn(colon + 2, "\n"), colon + 2);
            break;
        }
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    snprintf(inventory->cpu_path, sizeof(inventory->cpu_path), "%s", instructions_name(instructions_best()));
}

void inventory_read_memory(struct inventory *inventory)
{
    struct host_memory memory;
    host_memory_read("", &memory);
    inventory->memory_bytes = memory.total;
    inventory->memory_free_bytes = memory.available;
    struct statvfs shm;
    inventory->shm_bytes = statvfs("/dev/shm", &shm) == 0 ? (uint64_t)shm.f_blocks * shm.f_frsize : 0;
}

void inventory_read(struct inventory *inventory)
{
    memset(inventory, 0, sizeof(*inventory));
    inventory->cores = cgroup_cores("", usable_cores());
    read_cpu(inventory);
    inventory_read_memory(inventory);
}
