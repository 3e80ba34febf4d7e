/* base/os/host_memory: how much memory this process may use: the machine's, or less where a cgroup limits it.
 *
 * Read from /proc and from the cgroup's files, of version 1 or 2. What cannot be read limits nothing. */
#ifndef SHOAL_BASE_OS_HOST_MEMORY_H
#define SHOAL_BASE_OS_HOST_MEMORY_H

#include <stdint.h>

struct host_memory {
    uint64_t total;     /* the least of the machine's and all limits; 0: not known */
    uint64_t available; /* of it, without anybody being ended or swapped: what is free, and files' pages */
};

/* root: "" but in tests: what stands in front of /proc and /sys. */
void host_memory_read(const char *root, struct host_memory *out);

#endif
