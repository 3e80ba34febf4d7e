/* cuda/device: what the kernels say to the machine that runs them, in words that a GPU and a host both understand.
 *
 * Kernels are written in the common part of C and C++, and compiled twice: by nvcc, with the definitions below, and
 * by the host's C compiler for tests, which is given a stand-in for them before this file (tests/support/device_host.h:
 * each thread of a block is a fibre there). So the text that runs on GPUs is held against the CPU's kernels on machines
 * without one.
 *
 *   KERNEL(name, parameters, threads, per_sm) { … p->x … }   `per_sm` thread blocks should fit on a multiprocessor;
 *                                                            LAUNCH starts it with the parameters, which are copied
 *   SHARED(type, name)                           a struct in the thread block's memory, of one type in a kernel
 *   meet()                                       all threads of the block; what each wrote before is seen by all
 *   warp_…(), mma_…(), load_transposed()         all 32 threads of a warp together
 *   atomic_add(), atomic_max()                   on a word of the block's memory; the first returns the old value
 *   copy_async…(), copy_commit(), copy_wait(n)   from the device's memory into the block's, in groups; waits until at
 *                                                most n groups of this thread are under way */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_DEVICE_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_DEVICE_H

#include <cuda_runtime_api.h>
#include <math.h>
#include <stdint.h>
#include <string.h>

#ifdef __CUDACC__

#define DEVICE             static __device__ __forceinline__
#define BOTH               static __host__ __device__ __forceinline__ /* what sizes a launch, too */
#define UNROLL             _Pragma("unroll")
#define ROLLED             _Pragma("unroll 1") /* where unrolling would cost more registers than there are */
#define ALIGNED(bytes)     __align__(bytes)
#define SHARED(type, name) struct type *const name = (struct type *)(void *)device_memory

extern __shared__ __align__(16) uint8_t device_memory[];

#define KERNEL(name, parameters, threads, per_sm)                                                                      \
    DEVICE void name##_body(const struct parameters *p);                                                               \
    static __global__ void __launch_bounds__(threads, per_sm) name(const __grid_constant__ struct parameters p)        \
    {                                                                                                                  \
        name##_body(&p);                                                                                               \
    }                                                                                                                  \
    DEVICE void name##_body(const struct parameters *p)

DEVICE unsigned thread_index(void)
{
    return threadIdx.x;
}

DEVICE unsigned block_x(void)
{
    return blockIdx.x;
}

DEVICE unsigned block_y(void)
{
    return blockIdx.y;
}

DEVICE unsigned block_z(void)
{
    return blockIdx.z;
}

DEVICE void meet(void)
{
    __syncthreads();
}

DEVICE float warp_xor_float(float value, unsigned distance)
{
    return __shfl_xor_sync(0xffffffffu, value, (int)distance);
}

DEVICE int32_t warp_xor_int(int32_t value, unsigned distance)
{
    return __shfl_xor_sync(0xffffffffu, value, (int)distance);
}

DEVICE uint32_t atomic_add(uint32_t *word, uint32_t value)
{
    return atomicAdd(word, value);
}

DEVICE void atomic_max(uint32_t *word, uint32_t value)
{
    (void)atomicMax(word, value);
}

/* c[16][8] += a[16][32] · b[32][8], int8 into int32; the fragments are PTX's of m16n8k32. Volatile, or a compiler could
 * move it to where only some of the warp's threads need what they get. */
DEVICE void mma_s8(int32_t c[4], const uint32_t a[4], const uint32_t b[2])
{
    asm volatile("mma.sync.aligned.m16n8k32.row.col.s32.s8.s8.s32 "
                 "{%0, %1, %2, %3}, {%4, %5, %6, %7}, {%8, %9}, {%0, %1, %2, %3};"
                 : "+r"(c[0]), "+r"(c[1]), "+r"(c[2]), "+r"(c[3])
                 : "r"(a[0]), "r"(a[1]), "r"(a[2]), "r"(a[3]), "r"(b[0]), "r"(b[1]));
}

#define MMA_HALVES(types)                                                                                              \
    asm volatile("mma.sync.aligned.m16n8k16.row.col.f32." types ".f32 "                                                \
                 "{%0, %1, %2, %3}, {%4, %5, %6, %7}, {%8, %9}, {%0, %1, %2, %3};"                                     \
                 : "+f"(c[0]), "+f"(c[1]), "+f"(c[2]), "+f"(c[3])                                                      \
                 : "r"(a[0]), "r"(a[1]), "r"(a[2]), "r"(a[3]), "r"(b[0]), "r"(b[1]))

/* c[16][8] += a[16][16] · b[16][8], F16 or BF16 into F32; the fragments are PTX's of m16n8k16. */
DEVICE void mma_halves(const bool bf16, float c[4], const uint32_t a[4], const uint32_t b[2])
{
    if (bf16)
        MMA_HALVES("bf16.bf16");
    else
        MMA_HALVES("f16.f16");
}

/* Four matrices of 8 × 8 halves from the block's memory, transposed; lane 8m + r names row r of matrix m. */
DEVICE void load_transposed(uint32_t to[4], const void *row)
{
    asm volatile("ldmatrix.sync.aligned.m8n8.x4.trans.shared.b16 {%0, %1, %2, %3}, [%4];"
                 : "=r"(to[0]), "=r"(to[1]), "=r"(to[2]), "=r"(to[3])
                 : "r"((unsigned)__cvta_generic_to_shared(row))
                 : "memory");
}

DEVICE uint32_t halves_of(const bool bf16, float low, float high)
{
    uint32_t both;
    if (bf16)
        asm("cvt.rn.bf16x2.f32 %0, %1, %2;" : "=r"(both) : "f"(high), "f"(low));
    else
        asm("cvt.rn.f16x2.f32 %0, %1, %2;" : "=r"(both) : "f"(high), "f"(low));
    return both;
}

/* Approximate, but exact for 0 and −infinity. */
DEVICE float two_to(float x)
{
    float y;
    asm("ex2.approx.ftz.f32 %0, %1;" : "=f"(y) : "f"(x));
    return y;
}

DEVICE void copy_async_16(void *to, const void *from)
{
    asm volatile("cp.async.cg.shared.global [%0], [%1], 16;" ::"r"((unsigned)__cvta_generic_to_shared(to)), "l"(from)
                 : "memory");
}

DEVICE void copy_async_4(void *to, const void *from)
{
    asm volatile("cp.async.ca.shared.global [%0], [%1], 4;" ::"r"((unsigned)__cvta_generic_to_shared(to)), "l"(from)
                 : "memory");
}

DEVICE void copy_commit(void)
{
    asm volatile("cp.async.commit_group;" ::: "memory");
}

/* `groups` is a constant up to 3. */
DEVICE void copy_wait(const unsigned groups)
{
    if (groups == 0)
        asm volatile("cp.async.wait_group 0;" ::: "memory");
    else if (groups == 1)
        asm volatile("cp.async.wait_group 1;" ::: "memory");
    else if (groups == 2)
        asm volatile("cp.async.wait_group 2;" ::: "memory");
    else
        asm volatile("cp.async.wait_group 3;" ::: "memory");
}

DEVICE float half_value(uint16_t half)
{
    float value;
    asm("cvt.f32.f16 %0, %1;" : "=f"(value) : "h"(half));
    return value;
}

DEVICE uint16_t half_of(float value)
{
    uint16_t half;
    asm("cvt.rn.f16.f32 %0, %1;" : "=h"(half) : "f"(value));
    return half;
}

DEVICE float bits_float(uint32_t bits)
{
    return __uint_as_float(bits);
}

DEVICE uint32_t float_bits(float value)
{
    return __float_as_uint(value);
}

#endif

/* Eight and sixteen bytes that are read at once. */
struct ALIGNED(8) words2 {
    uint32_t word[2];
};

struct ALIGNED(16) words4 {
    uint32_t word[4];
};

DEVICE struct words2 read2(const void *from)
{
    return *(const struct words2 *)from;
}

DEVICE struct words4 read4(const void *from)
{
    return *(const struct words4 *)from;
}

DEVICE float bf16_value(uint16_t bf16)
{
    return bits_float((uint32_t)bf16 << 16);
}

DEVICE uint16_t bf16_of(float value)
{
    const uint32_t bits = float_bits(value);
    if ((bits & 0x7fffffffu) > 0x7f800000u)
        return (uint16_t)(bits >> 16 | 0x40u);
    return (uint16_t)((bits + 0x7fffu + (bits >> 16 & 1u)) >> 16);
}

/* Starts grid[0] × grid[1] × grid[2] thread blocks; `shared` is the size of what SHARED names, up to 96 KiB. */
static inline void launch(const void *kernel, const size_t grid_size[3], unsigned threads, size_t shared,
                          void *parameters, cudaStream_t stream)
{
    struct dim3 grid, block;
    void *arguments[1];
    arguments[0] = parameters;
    grid.x = (unsigned)grid_size[0];
    grid.y = (unsigned)grid_size[1];
    grid.z = (unsigned)grid_size[2];
    block.x = threads;
    block.y = block.z = 1;
    /* Above 48 KiB a kernel must ask, once per device. Errors are kept for cudaGetLastError. */
    if (shared > 48 * 1024)
        (void)cudaFuncSetAttribute(kernel, cudaFuncAttributeMaxDynamicSharedMemorySize, (int)shared);
    (void)cudaLaunchKernel(kernel, grid, block, arguments, shared, stream);
}

#define LAUNCH(kernel, x, y, z, threads, shared, parameters, stream)                                                   \
    do {                                                                                                               \
        const size_t grid_size[3] = {x, y, z};                                                                         \
        launch((const void *)(kernel), grid_size, threads, shared, parameters, stream);                                \
    } while (0)

#endif
