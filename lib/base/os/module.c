/* module: see module.h. */
#include "base/os/module.h"

#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"

bool module_beside(const char *name, char *out, size_t out_size)
{
    char self[PATH_MAX];
    const ssize_t length = readlink("/proc/self/exe", self, sizeof(self));
    const char *slash = length > 0 ? memrchr(self, '/', (size_t)length) : NULL;
    return slash != NULL && (size_t)snprintf(out, out_size, "%.*s/%s", (int)(slash - self), self, name) < out_size &&
           access(out, R_OK) == 0;
}

/* SHOAL_MODULES is for tests, whose modules need no device. */
static void *open_module(const char *name)
{
    char path[PATH_MAX];
    const char *folder = getenv("SHOAL_MODULES");
    if (folder != NULL)
        (void)snprintf(path, sizeof(path), "%s/%s", folder, name);
    return dlopen(folder != NULL || module_beside(name, path, sizeof(path)) ? path : name, RTLD_NOW | RTLD_LOCAL);
}

char *module_program(const char *name)
{
    char path[PATH_MAX] = "";
    (void)module_beside(name, path, sizeof(path));
    return mem_strdup(path[0] != 0 ? path : name);
}

void *module_symbol(const char *name, const char *symbol, const char **why)
{
    void *opened = open_module(name);
    void *found = opened != NULL ? dlsym(opened, symbol) : NULL;
    const char *said = found == NULL ? dlerror() : NULL;
    *why = said != NULL ? said : name;
    return found;
}
