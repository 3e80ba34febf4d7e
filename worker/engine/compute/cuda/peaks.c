/* cuda/peaks: see peaks.h. Each figure is the best of a few runs that are long enough for the clock. */
#include "worker/engine/compute/cuda/peaks.h"

#include <stdbool.h>
#include <string.h>

#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/cuda/ranks_nccl.h"

enum { RUNS = 5, BLOCKS_PER_SM = 8, ROUNDS_MAX = 1 << 20 };
static const double patience_s = 10, long_enough_s = 0.01;
static const size_t copied_bytes_max = (size_t)1 << 30;

/* Seconds until all that `ranks` has queued is done; 0: it failed. */
static double time_from(struct cuda_ranks *ranks, double begin_s)
{
    return cuda_ranks_cuda(ranks, cudaGetLastError(), "a kernel") && cuda_ranks_wait(ranks, patience_s)
               ? cuda_ranks_now_s() - begin_s
               : 0;
}

/* Longer and longer, until the start no longer counts. */
static double operations(struct cuda_ranks *ranks, bool integer, size_t blocks, float *out)
{
    double best = 0;
    unsigned rounds = 4, runs = 0;
    while (runs < RUNS) {
        const double begin_s = cuda_ranks_now_s();
        const double done = kernels_peak(ranks->stream, integer, blocks, rounds, out);
        const double took_s = time_from(ranks, begin_s);
        if (took_s <= 0)
            return 0;
        if (took_s < long_enough_s && rounds < ROUNDS_MAX) {
            rounds *= 2;
            continue;
        }
        best = done / took_s > best ? done / took_s : best;
        runs++;
    }
    return best;
}

static double bandwidth(struct cuda_ranks *ranks, uint8_t *memory, size_t bytes)
{
    double best = 0;
    for (int run = 0; run <= RUNS; run++) { /* the first one wakes the memory */
        const double begin_s = cuda_ranks_now_s();
        if (!cuda_ranks_cuda(ranks,
                             cudaMemcpyAsync(memory, memory + bytes, bytes, cudaMemcpyDeviceToDevice, ranks->stream),
                             "a copy"))
            return 0;
        const double took_s = time_from(ranks, begin_s);
        if (took_s <= 0)
            return 0;
        best = run > 0 && 2 * (double)bytes / took_s > best ? 2 * (double)bytes / took_s : best;
    }
    return best;
}

__attribute__((visibility("default"))) void cuda_peaks(unsigned device, struct cuda_peaks *out)
{
    struct cuda_ranks ranks;
    size_t available = 0, total = 0;
    int processors = 0;
    uint8_t *memory = NULL;
    *out = (struct cuda_peaks){0};
    bool good =
        cuda_ranks_prepare(&ranks, (int)device, 0) &&
        cuda_ranks_cuda(&ranks, cudaMemGetInfo(&available, &total), "its memory") &&
        cuda_ranks_cuda(&ranks, cudaDeviceGetAttribute(&processors, cudaDevAttrMultiProcessorCount, (int)device),
                        "its processors");
    const size_t bytes = (available / 16 < copied_bytes_max ? available / 16 : copied_bytes_max) / 4096 * 4096;
    const size_t blocks = (size_t)processors * BLOCKS_PER_SM;
    good = good && cuda_ranks_cuda(&ranks, cudaMalloc((void **)&memory, 2 * bytes), "allocating memory") &&
           cuda_ranks_cuda(&ranks, cudaMemset(memory, 0, 2 * bytes), "its memory can't be cleared");
    if (good) {
        out->bytes_per_s = bandwidth(&ranks, memory, bytes);
        out->integer_ops_per_s = operations(&ranks, true, blocks, (float *)(void *)memory);
        out->float_ops_per_s = operations(&ranks, false, blocks, (float *)(void *)memory);
    }
    memcpy(out->error, ranks.error, sizeof(out->error));
    (void)cudaFree(memory);
    cuda_ranks_close(&ranks);
}
