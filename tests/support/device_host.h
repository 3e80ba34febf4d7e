/* device_host: the language of GPU kernels (worker/engine/compute/cuda/device.h) on the host, for tests.
 *
 * The compiler is given this file before a kernel's own text. cudaLaunchKernel runs the blocks of a grid one after the
 * other, each of its threads as a fibre that gives way where threads meet; see device_host.c for what is found that
 * way. Several host threads may launch at once: nothing is shared between them. */
#ifndef SHOAL_TESTS_SUPPORT_DEVICE_HOST_H
#define SHOAL_TESTS_SUPPORT_DEVICE_HOST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "tests/support/device_tensor.h"
#include "worker/engine/compute/types/half.h"

#define DEVICE static inline __attribute__((always_inline, unused))
#define BOTH   DEVICE
#define UNROLL
#define ROLLED
#define ALIGNED(bytes)     __attribute__((aligned(bytes)))
#define SHARED(type, name) struct type *const name = device_shared(sizeof(struct type))

/* A launch copies the parameters, so each kernel tells their size, as nvcc's do. */
void device_register(void (*kernel)(void), size_t parameters_bytes);
#define KERNEL(name, parameters, threads, per_sm)                                                                      \
    static void name(const struct parameters *p);                                                                      \
    __attribute__((constructor)) static void register_##name(void)                                                     \
    {                                                                                                                  \
        device_register((void (*)(void))name, sizeof(struct parameters));                                              \
    }                                                                                                                  \
    static void name(const struct parameters *p)

struct device_place {
    unsigned thread, x, y, z;
};
extern _Thread_local struct device_place device_place;

/* The running block's memory: the same for all its threads, and garbage at first. */
void *device_shared(size_t bytes);
void device_meet(void);
void device_warp_xor(uint32_t *value, unsigned distance);
void device_tensor(void (*instruction)(const struct tensor_lane *), void *c, const void *a, const void *b);
void device_copy_async(void *to, const void *from, size_t bytes);
void device_copy_commit(void);
void device_copy_wait(unsigned groups);

static inline unsigned thread_index(void)
{
    return device_place.thread;
}

static inline unsigned block_x(void)
{
    return device_place.x;
}

static inline unsigned block_y(void)
{
    return device_place.y;
}

static inline unsigned block_z(void)
{
    return device_place.z;
}

static inline float warp_xor_float(float value, unsigned distance)
{
    uint32_t bits = half_float_bits(value);
    device_warp_xor(&bits, distance);
    return half_bits_float(bits);
}

static inline int32_t warp_xor_int(int32_t value, unsigned distance)
{
    uint32_t bits = (uint32_t)value;
    device_warp_xor(&bits, distance);
    return (int32_t)bits;
}

/* Fibres give way only where they meet. */
static inline uint32_t atomic_add(uint32_t *word, uint32_t value)
{
    *word += value;
    return *word - value;
}

static inline void atomic_max(uint32_t *word, uint32_t value)
{
    *word = value > *word ? value : *word;
}

static inline uint32_t halves_of(bool bf16, float low, float high)
{
    return bf16 ? bf16_from_float(low) | (uint32_t)bf16_from_float(high) << 16
                : half_from_float(low) | (uint32_t)half_from_float(high) << 16;
}

#define meet                      device_meet
#define mma_s8(c, a, b)           device_tensor(tensor_mma_s8, c, a, b)
#define mma_halves(bf16, c, a, b) device_tensor((bf16) ? tensor_mma_bf16 : tensor_mma_f16, c, a, b)
#define load_transposed(to, row)  device_tensor(tensor_load_transposed, to, row, NULL)
#define two_to                    exp2f
#define copy_async_16(to, from)   device_copy_async(to, from, 16)
#define copy_async_4(to, from)    device_copy_async(to, from, 4)
#define copy_commit               device_copy_commit
#define copy_wait                 device_copy_wait
#define half_value                half_to_float
#define half_of                   half_from_float
#define bits_float                half_bits_float
#define float_bits                half_float_bits

#endif
