/* base/os/cgroup: the limits that this process's control groups, of version 1 or 2, put on it. What can't be read limits nothing.
 *
 * `root` stands in front of /proc and /sys; it is "" except in tests. */
#ifndef SHOAL_BASE_OS_CGROUP_H
#define SHOAL_BASE_OS_CGROUP_H

#include <stdint.h>

/* Visits the folder of the process's group for that controller, and of all groups above it: each may have a limit. */
void cgroup_walk(const char *root, const char *controller,
                 void (*visit)(void *context, const char *folder, int version), void *context);
/* At most `cores`: the CPU quota, rounded down and at least 1. More threads than that would be throttled. */
uint64_t cgroup_cores(const char *root, uint64_t cores);

#endif
