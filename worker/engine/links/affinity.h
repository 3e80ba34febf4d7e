/* worker/engine/links/affinity: binds a rank to a CPU socket before it loads, so that its weights are in that socket's memory.
 *
 * Only the cores that the process inherited count, and sockets that share their memory count as one. Each rank decides alone, and
 * all come to the same result. Binding must cost no cores, so a rank on CPUs is bound only if the ranks divide evenly among sockets
 * of about one size. A rank on a GPU is bound beside that GPU. Whatever fails leaves the rank as it was. */
#ifndef SHOAL_WORKER_ENGINE_LINKS_AFFINITY_H
#define SHOAL_WORKER_ENGINE_LINKS_AFFINITY_H

#include <sched.h>
#include <stdbool.h>

struct affinity_rank {
    unsigned rank, ranks;
    unsigned threads;   /* as configured; 0: its share of the cores */
    unsigned cores;     /* that all ranks may use together: pool_cores() */
    const char *device; /* as --device; NULL: the CPU */
    const char *root;   /* of /sys: "" except in tests */
};

struct affinity {
    unsigned socket, threads;
    cpu_set_t cores;
};

/* Where the rank belongs, among the `allowed` cores of hwloc's topology. False: it is better left unbound. */
bool affinity_choose(const struct affinity_rank *rank, const cpu_set_t *allowed, struct affinity *out);
/* Binds all threads of this process by that choice. Returns the rank's threads, as configured if it stays unbound. */
unsigned affinity_bind(const struct affinity_rank *rank);

#endif
