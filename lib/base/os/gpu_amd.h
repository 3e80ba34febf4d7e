/* base/os/gpu_amd: AMD's GPUs, as the kernel's amdgpu driver shows them in sysfs. That needs no ROCm on the host.
 *
 * The GPUs are the nodes of /sys/class/kfd/kfd/topology that have SIMDs, in the order of their numbers, which is also ROCm's. Their use
 * and their faults are in /sys/class/drm/renderD<minor>/device. A GPU that a container may not use has no readable node, so it is left out.
 * Tests put a folder of their own in place of / with SHOAL_TEST_AMD_ROOT. */
#ifndef SHOAL_BASE_OS_GPU_AMD_H
#define SHOAL_BASE_OS_GPU_AMD_H

#include "base/os/gpu.h"

#define GPU_AMD_KIND "AMD " /* begins the name of each */

/* As gpu_look; it keeps no driver open. */
void gpu_amd_look(struct gpu_driver **driver, struct gpu_survey *survey);
/* As gpu_list_visible. ROCR_VISIBLE_DEVICES selects first, and HIP_VISIBLE_DEVICES or else CUDA_VISIBLE_DEVICES counts within that. */
MUST_CHECK enum status gpu_amd_list_visible(struct gpu_visible *list, unsigned count_max, unsigned *count,
                                            struct error *error);
/* The number that ROCm has for it now, if no variable hides any. It changes when a GPU is lost. -1: it is not there. */
int gpu_amd_index(struct bytes uuid);

#endif
