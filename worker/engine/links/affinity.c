/* affinity: the sockets by hwloc, and a GPU's place by its PCI address. See affinity.h. */
#include "worker/engine/links/affinity.h"

#include <errno.h>
#include <hwloc.h>
#include <hwloc/glibc-sched.h>
#include <hwloc/linux.h>
#include <limits.h>
#include <stdio.h>

#include "base/check.h"
#include "base/log.h"
#include "base/os/gpu.h"
#include "worker/engine/compute/device.h"
#include "worker/engine/threads/pool.h"

enum { SOCKETS_MAX = 32, NO_SOCKET = SOCKETS_MAX };

struct host {
    hwloc_topology_t topology;
    hwloc_bitmap_t scratch;
    cpu_set_t sockets[SOCKETS_MAX]; /* the allowed cores of each that has any */
    unsigned sockets_count;
};

/* Which of `among` are in the scratch bitmap. */
static cpu_set_t scratch_within(const struct host *host, const cpu_set_t *among)
{
    cpu_set_t cores;
    (void)hwloc_cpuset_to_glibc_sched_affinity(host->topology, host->scratch, &cores, sizeof(cores));
    CPU_AND(&cores, &cores, among);
    return cores;
}

/* A topology that can't be read has no sockets. */
static void host_open(struct host *host, cpu_set_t left)
{
    *host = (struct host){.scratch = hwloc_bitmap_alloc()};
    CHECK(host->scratch != NULL && hwloc_topology_init(&host->topology) == 0);
    if (hwloc_topology_load(host->topology) != 0)
        return;
    for (hwloc_obj_t package = hwloc_get_obj_by_type(host->topology, HWLOC_OBJ_PACKAGE, 0);
         package != NULL && host->sockets_count < SOCKETS_MAX; package = package->next_cousin) {
        (void)hwloc_cpuset_from_nodeset(host->topology, host->scratch, package->nodeset);
        const cpu_set_t cores = scratch_within(host, &left);
        CPU_XOR(&left, &left, &cores);
        if (CPU_COUNT(&cores) > 0)
            host->sockets[host->sockets_count++] = cores;
    }
    if (CPU_COUNT(&left) > 0) /* no rank would get these */
        host->sockets_count = 0;
}

static void host_close(struct host *host)
{
    hwloc_bitmap_free(host->scratch);
    hwloc_topology_destroy(host->topology);
}

static unsigned socket_beside_gpu(const struct host *host, const struct affinity_rank *rank, unsigned member)
{
    struct gpu_visible gpus[GPUS_MAX];
    unsigned index, count, found = NO_SOCKET;
    char path[PATH_MAX];
    if (device_find(rank->device, member, NULL, &index, NULL) != STATUS_OK ||
        gpu_list_visible(gpus, GPUS_MAX, &count, NULL) != STATUS_OK || index >= count)
        return NO_SOCKET;
    (void)snprintf(path, sizeof(path), "%s/sys/bus/pci/devices/%s/local_cpus", rank->root, gpus[index].pci_address);
    if (hwloc_linux_read_path_as_cpumask(path, host->scratch) != 0)
        return NO_SOCKET;
    for (unsigned i = 0; i < host->sockets_count; i++) {
        const cpu_set_t near = scratch_within(host, &host->sockets[i]);
        if (CPU_COUNT(&near) == 0)
            continue;
        if (found != NO_SOCKET) /* the kernel names all cores if it does not know */
            return NO_SOCKET;
        found = i;
    }
    return found;
}

/* Ranks have equal work, so the smallest socket would set the pace. */
static unsigned socket_in_turn(const struct host *host, const struct affinity_rank *rank, unsigned member)
{
    int least = INT_MAX, most = 0;
    for (unsigned i = 0; i < host->sockets_count; i++) {
        least = MIN_OF(least, CPU_COUNT(&host->sockets[i]));
        most = MAX_OF(most, CPU_COUNT(&host->sockets[i]));
    }
    const unsigned each = rank->ranks / host->sockets_count;
    const bool is_even = rank->ranks % host->sockets_count == 0 && 4 * least >= 3 * most;
    return is_even && each * MAX_OF(rank->threads, 1U) <= (unsigned)least ? member / each : NO_SOCKET;
}

static unsigned socket_of(const struct host *host, const struct affinity_rank *rank, unsigned member)
{
    if (host->sockets_count < 2)
        return NO_SOCKET;
    return rank->device != NULL ? socket_beside_gpu(host, rank, member) : socket_in_turn(host, rank, member);
}

static bool choose(const struct host *host, const struct affinity_rank *rank, struct affinity *out)
{
    const unsigned socket = socket_of(host, rank, rank->rank);
    if (socket == NO_SOCKET)
        return false;
    unsigned sharers = 1;
    for (unsigned i = 0; i < rank->ranks; i++)
        sharers += i != rank->rank && socket_of(host, rank, i) == socket;
    const unsigned room = (unsigned)CPU_COUNT(&host->sockets[socket]) / sharers;
    const unsigned share = MAX_OF(MIN_OF(room, rank->cores / MAX_OF(rank->ranks, 1U)), 1U);
    *out = (struct affinity){socket, rank->threads != 0 ? rank->threads : share, host->sockets[socket]};
    return out->threads <= room;
}

bool affinity_choose(const struct affinity_rank *rank, const cpu_set_t *allowed, struct affinity *out)
{
    struct host host;
    host_open(&host, *allowed);
    const bool binds = choose(&host, rank, out);
    host_close(&host);
    return binds;
}

/* Threads that start later inherit this. Pages are remote only when the socket's memory is full. An operator's policy stays. */
static void prefer_local_memory(const struct host *host)
{
    hwloc_membind_policy_t policy;
    const int flags = HWLOC_MEMBIND_THREAD | HWLOC_MEMBIND_BYNODESET;
    if (hwloc_get_membind(host->topology, host->scratch, &policy, flags) == 0 && policy == HWLOC_MEMBIND_FIRSTTOUCH)
        (void)hwloc_set_membind(host->topology, hwloc_topology_get_complete_nodeset(host->topology), policy, flags);
}

static bool bind_to(const struct host *host, unsigned rank, const struct affinity *chosen)
{
    (void)hwloc_cpuset_from_glibc_sched_affinity(host->topology, host->scratch, &chosen->cores, sizeof(chosen->cores));
    pool_keep_cores();
    if (hwloc_set_cpubind(host->topology, host->scratch, HWLOC_CPUBIND_PROCESS) != 0) {
        LOG_W("engine", "binding_refused", "rank=%u socket=%u errno=%d", rank, chosen->socket, errno);
        return false;
    }
    prefer_local_memory(host);
    LOG_I("engine", "rank_bound", "rank=%u socket=%u threads=%u", rank, chosen->socket, chosen->threads);
    return true;
}

unsigned affinity_bind(const struct affinity_rank *rank)
{
    struct host host;
    struct affinity chosen;
    cpu_set_t allowed;
    if ((rank->ranks == 1 && rank->device == NULL) || sched_getaffinity(0, sizeof(allowed), &allowed) != 0)
        return rank->threads;
    host_open(&host, allowed);
    const bool is_bound = choose(&host, rank, &chosen) && bind_to(&host, rank->rank, &chosen);
    host_close(&host);
    return is_bound ? chosen.threads : rank->threads;
}
