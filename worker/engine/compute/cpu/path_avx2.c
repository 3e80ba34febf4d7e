/* path_avx2: the kernels with AVX2, FMA and F16C; this file alone is compiled with them. */
#include "worker/engine/compute/cpu/cpu.h"

#if defined(__x86_64__)
#include "worker/engine/compute/cpu/vec_avx2.h"

#include "worker/engine/compute/cpu/kernels.h"

#if defined(WITHOUT_SIXES)
#define sixes_quantize kernel_quantize
#define sixes_matmul   kernel_matmul
enum { SIX_TILE_BYTES = 0, SIXES_TOKENS_MIN = 0 };
#else
#include "worker/engine/compute/cpu/sixes_avx2.h"
#endif

const struct backend *cpu_table_avx2(void)
{
    static const struct backend table =
        KERNEL_TABLE("avx2", sixes_quantize, sixes_matmul, SIX_TILE_BYTES, SIXES_TOKENS_MIN);
    return &table;
}
#else
const struct backend *cpu_table_avx2(void)
{
    return NULL;
}
#endif
