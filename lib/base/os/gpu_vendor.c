/* base/os/gpu_vendor.c: see gpu_vendor.h. */
#include "base/os/gpu_vendor.h"

#include <string.h>

#include "base/os/gpu_amd.h"

static const struct gpu_vendor nvidia = {
    .look = gpu_look, .list_visible = gpu_list_visible, .variables = {"CUDA_VISIBLE_DEVICES"}, .runs_own_engine = true};

/* On ROCm, vLLM takes only numbers, and fails unless both variables agree. */
static const struct gpu_vendor amd = {.look = gpu_amd_look,
                                      .list_visible = gpu_amd_list_visible,
                                      .index_of = gpu_amd_index,
                                      .variables = {"HIP_VISIBLE_DEVICES", "CUDA_VISIBLE_DEVICES"},
                                      .removed = "ROCR_VISIBLE_DEVICES"};

const struct gpu_vendor *gpu_vendor_of(const char *device)
{
    return device != NULL && strncmp(device, "rocm", strlen("rocm")) == 0 ? &amd : &nvidia;
}
