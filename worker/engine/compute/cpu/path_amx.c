/* path_amx: the kernels of path_avx512, and products of many tokens in the matrix unit; this file alone is compiled with
 * AMX (tiles of bfloat16). */
#include "worker/engine/compute/cpu/cpu.h"

#if defined(__x86_64__)
#define VEC_VNNI 1
#include "worker/engine/compute/cpu/vec_avx512.h"

#include "worker/engine/compute/cpu/kernels.h"

#include "worker/engine/compute/cpu/pairs_avx512.h"

#include "worker/engine/compute/cpu/tiles_amx.h"

const struct backend *cpu_table_amx(void)
{
    static const struct backend table = KERNEL_TABLE("amx", amx_quantize, amx_matmul, AMX_BLOCK_BYTES, AMX_TOKENS_MIN);
    return &table;
}
#else
const struct backend *cpu_table_amx(void)
{
    return NULL;
}
#endif
