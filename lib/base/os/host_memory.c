/* host_memory: see host_memory.h. */
#include "base/os/host_memory.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/os/cgroup.h"

enum { PATH_BYTES_MAX = 4096 };

/* The number behind `key` in a file of lines, or its first one without a key. False: it isn't there ("max" is none). */
static bool read_number(const char *path, const char *key, uint64_t *out)
{
    char line[256];
    bool found = false;
    FILE *file = fopen(path, "re");
    while (file != NULL && !found && fgets(line, sizeof(line), file) != NULL) {
        const char *value = line + strlen(key);
        char *end;
        if (strncmp(line, key, strlen(key)) != 0)
            continue;
        const unsigned long long number = strtoull(value, &end, 10);
        found = end != value;
        *out = found ? number : *out;
    }
    if (file != NULL)
        (void)fclose(file);
    return found;
}

struct version {
    const char *limit, *used, *cache; /* files, and the pages of files in memory.stat */
};

static const struct version versions[] = {
    [2] = {"memory.max", "memory.current", "inactive_file "},
    [1] = {"memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file "},
};

/* One cgroup's limit, if it has one. */
static void apply(void *context, const char *folder, int number)
{
    struct host_memory *memory = context;
    const struct version *version = &versions[number];
    char path[PATH_BYTES_MAX + 64];
    uint64_t limit, used = 0, cache = 0;
    (void)snprintf(path, sizeof(path), "%s/%s", folder, version->limit);
    if (!read_number(path, "", &limit) || limit >= memory->total) /* version 1 has a huge number for none */
        return;
    (void)snprintf(path, sizeof(path), "%s/%s", folder, version->used);
    (void)read_number(path, "", &used);
    (void)snprintf(path, sizeof(path), "%s/memory.stat", folder);
    (void)read_number(path, version->cache, &cache);
    used -= MIN_OF(cache, used);
    memory->total = limit;
    memory->available = MIN_OF(memory->available, limit - MIN_OF(used, limit));
}

void host_memory_read(const char *root, struct host_memory *out)
{
    char path[PATH_BYTES_MAX];
    uint64_t total = 0, available = 0;
    (void)snprintf(path, sizeof(path), "%s/proc/meminfo", root);
    (void)read_number(path, "MemTotal:", &total);
    (void)read_number(path, "MemAvailable:", &available);
    *out = (struct host_memory){.total = total << 10, .available = available << 10};
    cgroup_walk(root, "memory", apply, out);
}
