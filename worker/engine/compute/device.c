/* device: finds the module of a device by its name. */
#include "worker/engine/compute/device.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/os/module.h"

static const char cuda_module[] = "shoal-cuda.so", cuda_fast[] = "cuda-fast";

enum status device_symbol(const char *module, const char *symbol, void **out, struct error *error)
{
    const char *why = NULL;
    *out = module_symbol(module, symbol, &why);
    if (*out != NULL)
        return STATUS_OK;
    return error_set(error, STATUS_UNSUPPORTED,
                     "The CUDA module is missing (%s). Install the package shoal-cuda, or build on a machine with the "
                     "CUDA toolkit and NCCL.",
                     why);
}

/* Of "2", the number that is `member` behind it; of "2,5", that member's. False: it is neither, or has none for it. */
static bool read_index(const char *text, unsigned member, unsigned *index)
{
    bool found = false;
    for (unsigned count = 0;; count++) {
        char *end;
        const unsigned long value = text[0] >= '0' && text[0] <= '9' ? strtoul(text, &end, 10) : ULONG_MAX;
        if (value > UINT16_MAX || (*end != ',' && *end != '\0'))
            return false;
        if (count == member || (count == 0 && *end == '\0')) {
            *index = (unsigned)value + member - count;
            found = true;
        }
        if (*end == '\0')
            return found;
        text = end + 1;
    }
}

enum status device_check_types(const char *name, const struct model_desc *desc, struct error *error)
{
    const uint32_t types = model_types(desc);
    for (enum model_type type = 0; type < MODEL_TYPE_COUNT; type++) {
        if ((types >> type & 1) != 0 && !types_run_on_devices(type))
            return error_set(
                error, STATUS_UNSUPPORTED,
                "Weights of type %s run on the CPU, not on %s; use another quantization, or " DEVICE_OTHER_SERVER ".",
                model_type_name(types_packed_as(type)), name);
    }
    return STATUS_OK;
}

bool device_is_fast(const char *name)
{
    return strncmp(name, cuda_fast, strlen(cuda_fast)) == 0;
}

enum status device_find(const char *name, unsigned member, const struct device_ops **out, unsigned *index,
                        struct error *error)
{
    const char *cuda = device_is_fast(name) ? cuda_fast : "cuda";
    const size_t length = strlen(cuda);
    *index = member;
    if (strcmp(name, cuda) != 0 &&
        (strncmp(name, cuda, length) != 0 || name[length] != ':' || !read_index(name + length + 1, member, index)))
        return error_set(
            error, STATUS_INVALID,
            "There is no device '%s'; use cuda or cuda-fast, with :N for device N or :N,M,... for one device per rank.",
            name);
    if (out == NULL)
        return STATUS_OK;
    void *table;
    enum status status = device_symbol(cuda_module, DEVICE_CUDA_SYMBOL, &table, error);
    *out = table;
    return status;
}
