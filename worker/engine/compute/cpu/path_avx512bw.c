/* path_avx512bw: the kernels for CPUs that have AVX-512 without VNNI (F, BW, DQ, VL); this file alone is compiled with them. */
#include "worker/engine/compute/cpu/cpu.h"

#if defined(__x86_64__)
#define VEC_VNNI 0
#include "worker/engine/compute/cpu/vec_avx512.h"

#include "worker/engine/compute/cpu/kernels.h"

#include "worker/engine/compute/cpu/blocks_avx512.h"

const struct backend *cpu_table_avx512bw(void)
{
    static const struct backend table =
        KERNEL_TABLE("avx512bw", sixes_quantize, blocks_matmul, SIX_TILE_BYTES, BLOCKS_TOKENS_MIN);
    return &table;
}
#else
const struct backend *cpu_table_avx512bw(void)
{
    return NULL;
}
#endif
