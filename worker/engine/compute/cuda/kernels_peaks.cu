/* cuda/kernels_peaks: numbers that go round in registers, for cuda/peaks. The sums are written out only so that no
 * compiler leaves the work out. */
#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/cuda/numbers.h"

enum { CHAINS = 8 };

struct peaks {
    unsigned rounds;
    float *out; /* [thread blocks] */
};

KERNEL(integer_peak, peaks, KERNELS_PEAK_THREADS, 4)
{
    int32_t c[CHAINS][4];
    uint32_t a[4], b[2];
    UNROLL
    for (unsigned i = 0; i < 4; i++)
        a[i] = thread_index() * 0x01010101u + i;
    b[0] = b[1] = 0x01020304u;
    UNROLL
    for (unsigned chain = 0; chain < CHAINS; chain++)
        c[chain][0] = c[chain][1] = c[chain][2] = c[chain][3] = 0;
    for (unsigned round = 0; round < p->rounds; round++) {
        UNROLL
        for (unsigned chain = 0; chain < CHAINS; chain++)
            mma_s8(c[chain], a, b);
    }
    int32_t sum = 0;
    UNROLL
    for (unsigned chain = 0; chain < CHAINS; chain++)
        sum ^= c[chain][0] ^ c[chain][1] ^ c[chain][2] ^ c[chain][3];
    if (thread_index() == 0 || sum == INT32_MIN)
        p->out[block_x()] = (float)sum;
}

KERNEL(float_peak, peaks, KERNELS_PEAK_THREADS, 4)
{
    float c[CHAINS];
    const float factor = 1.0f - (float)thread_index() * 0x1p-20f;
    UNROLL
    for (unsigned chain = 0; chain < CHAINS; chain++)
        c[chain] = (float)chain;
    for (unsigned round = 0; round < p->rounds; round++) {
        UNROLL
        for (unsigned chain = 0; chain < CHAINS; chain++)
            c[chain] = fmaf(c[chain], factor, 0.5f);
    }
    float sum = 0;
    UNROLL
    for (unsigned chain = 0; chain < CHAINS; chain++)
        sum += c[chain];
    if (thread_index() == 0 || sum < 0.0f)
        p->out[block_x()] = sum;
}

double kernels_peak(cudaStream_t stream, bool integer, size_t blocks, unsigned rounds, float *out)
{
    struct peaks p;
    p.rounds = rounds;
    p.out = out;
    LAUNCH(integer ? integer_peak : float_peak, blocks, 1, 1, KERNELS_PEAK_THREADS, 0, &p, stream);
    const double steps = (double)blocks * rounds * (int)CHAINS;
    return integer ? steps * (KERNELS_PEAK_THREADS / 32) * (2.0 * 16 * 8 * 32) : steps * (KERNELS_PEAK_THREADS * 2);
}
