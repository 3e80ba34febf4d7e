/* path_avx512: the kernels with AVX-512 (F, BW, DQ, VL, VNNI); this file alone is compiled with them. */
#include "worker/engine/compute/cpu/cpu.h"

#if defined(__x86_64__)
#define VEC_VNNI 1
#include "worker/engine/compute/cpu/vec_avx512.h"

#include "worker/engine/compute/cpu/kernels.h"

#include "worker/engine/compute/cpu/blocks_avx512.h"

#include "worker/engine/compute/cpu/sixes_avx512.h"

const struct backend *cpu_table_avx512(void)
{
    static const struct backend table =
        KERNEL_TABLE("avx512", sixes_quantize, sixes_matmul, SIX_TILE_BYTES, BLOCKS_TOKENS_MIN);
    return &table;
}
#else
const struct backend *cpu_table_avx512(void)
{
    return NULL;
}
#endif
