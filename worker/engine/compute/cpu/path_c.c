/* path_c: the kernels in plain C: runs everywhere, and is the oracle of the vector paths. */
#include "worker/engine/compute/cpu/vec_c.h"

#include "worker/engine/compute/cpu/kernels.h"

#include "worker/engine/compute/cpu/cpu.h"

const struct backend *cpu_table_c(void)
{
    static const struct backend table = KERNEL_TABLE("c", kernel_quantize, kernel_matmul, 0, 0);
    return &table;
}
