/* fabric: finds the module. See fabric.h. */
#include "fabric/fabric.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/os/module.h"

void fabric_path_fall_back(struct fabric_path *path, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(path->why, sizeof(path->why), format, args);
    va_end(args);
    path->transport[0] = '\0';
}

/* Signals and the allocator stay ours. An operator's own values win. */
void fabric_prepare(void)
{
    static const char *const settings[][2] = {{"UCX_ERROR_SIGNALS", ""},  {"UCX_HANDLE_ERRORS", "none"},
                                              {"UCX_DEBUG_SIGNO", "0"},   {"UCX_MEM_EVENTS", "n"},
                                              {"UCX_MEMTYPE_CACHE", "n"}, {"UCX_WARN_UNUSED_ENV_VARS", "n"},
                                              {"UCX_MODULES", "ib,mlx5"}};
    for (size_t i = 0; i < COUNT_OF(settings); i++)
        CHECK(setenv(settings[i][0], settings[i][1], 0) == 0);
}

enum status fabric_load(const struct fabric_ops **out, struct error *error)
{
    const char *why = NULL;
    const struct fabric_ops *ops = module_symbol("shoal-ucx.so", "shoal_fabric_ops", &why);
    if (ops == NULL)
        return error_set(error, STATUS_UNSUPPORTED, "install the package shoal-ucx (%s)", why);
    *out = ops;
    return ops->check(error);
}

enum status fabric_check_options(int fabric, const char *devices, struct error *error)
{
    if (fabric == FABRIC_UCX && (devices == NULL || devices[0] == '\0'))
        return error_set(
            error, STATUS_INVALID,
            "--fabric ucx needs --fabric-devices, such as mlx5_0:1; `shoal preflight --fabric` lists them");
    return STATUS_OK;
}
