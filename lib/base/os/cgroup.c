/* cgroup: see cgroup.h. */
#include "base/os/cgroup.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"

enum { TEXT_BYTES_MAX = 64 << 10 };

static bool append_file(const char *folder, const char *name, struct buf *out)
{
    char path[PATH_MAX];
    (void)format_into(path, sizeof(path), "%s/%s", folder, name);
    return file_read(path, TEXT_BYTES_MAX, out, NULL) == STATUS_OK && out->length > 0;
}

static bool is_listed(char *controllers, const char *controller)
{
    bool is = false;
    while (controllers != NULL && !is) {
        is = strcmp(strsep(&controllers, ","), controller) == 0;
    }
    return is;
}

void cgroup_walk(const char *root, const char *controller,
                 void (*visit)(void *context, const char *folder, int version), void *context)
{
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    for (char *rest = append_file(root, "proc/self/cgroup", &text) ? (char *)text.data : NULL; rest != NULL;) {
        char *group = strsep(&rest, "\n"); /* NUMBER:CONTROLLERS:GROUP */
        (void)strsep(&group, ":");
        char *controllers = strsep(&group, ":");
        const int version = controllers != NULL && controllers[0] == '\0' ? 2 : 1;
        if (group == NULL || (version == 1 && !is_listed(controllers, controller))) {
            continue;
        }
        for (char *end = group + strlen(group); end != NULL; end = strrchr(group, '/')) {
            char folder[PATH_MAX];
            *end = '\0';
            (void)format_into(folder, sizeof(folder), "%s/sys/fs/cgroup/%s%s", root, version == 1 ? controller : ".",
                              group);
            visit(context, folder, version);
        }
    }
    buf_free(&text);
}

/* The quota is "max" or -1 where there is none. */
static void apply_quota(void *context, const char *folder, int version)
{
    uint64_t *cores = context;
    struct buf text;
    char *end;
    buf_init(&text, TEXT_BYTES_MAX);
    if (append_file(folder, version == 2 ? "cpu.max" : "cpu.cfs_quota_us", &text) && version == 1) {
        (void)append_file(folder, "cpu.cfs_period_us", &text);
    }
    const long long quota_us = strtoll(buf_text(&text), &end, 10), period_us = strtoll(end, NULL, 10);
    if (quota_us > 0 && period_us > 0) {
        const uint64_t whole = quota_us < period_us ? 1 : (uint64_t)(quota_us / period_us);
        *cores = MIN_OF(*cores, whole);
    }
    buf_free(&text);
}

uint64_t cgroup_cores(const char *root, uint64_t cores)
{
    cgroup_walk(root, "cpu", apply_quota, &cores);
    return cores;
}
