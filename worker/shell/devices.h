/* worker/shell/devices: `shoal-engine devices FILE`: which devices this machine has, for its agent. It takes a new process
 * to see what a new engine would see, and the driver may hang. */
#ifndef SHOAL_WORKER_SHELL_DEVICES_H
#define SHOAL_WORKER_SHELL_DEVICES_H

/* Writes JSON: {"error", "devices": [{"kind", "uuid", "memory_bytes"}, ...]}, in CUDA's order. A device that can't be used has no
 * memory, and the error says why there is no device. Returns the exit status. */
int devices_write(const char *path, const char *device);

#endif
