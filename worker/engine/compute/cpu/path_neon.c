/* path_neon: the kernels with NEON and the dot product of ARMv8.2; this file alone is compiled with the latter. */
#include "worker/engine/compute/cpu/cpu.h"

#if defined(__aarch64__)
#include "worker/engine/compute/cpu/vec_neon.h"

#include "worker/engine/compute/cpu/kernels.h"

const struct backend *cpu_table_neon(void)
{
    static const struct backend table = KERNEL_TABLE("neon", kernel_quantize, kernel_matmul, 0, 0);
    return &table;
}
#else
const struct backend *cpu_table_neon(void)
{
    return NULL;
}
#endif
