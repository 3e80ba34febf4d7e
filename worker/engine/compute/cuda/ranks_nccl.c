/* cuda/ranks_nccl: see ranks_nccl.h. */
#include "worker/engine/compute/cuda/ranks_nccl.h"

#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "worker/engine/compute/cuda/kernels.h"

bool cuda_ranks_cuda(struct cuda_ranks *ranks, cudaError_t status, const char *what)
{
    if (status != cudaSuccess && ranks->error[0] == '\0')
        (void)snprintf(ranks->error, sizeof(ranks->error), "device %d: %s: %s", ranks->device, what,
                       cudaGetErrorString(status));
    return status == cudaSuccess;
}

bool cuda_ranks_nccl(struct cuda_ranks *ranks, ncclResult_t status, const char *what)
{
    if (status != ncclSuccess && ranks->error[0] == '\0')
        (void)snprintf(ranks->error, sizeof(ranks->error), "device %d: %s: %s", ranks->device, what,
                       ncclGetErrorString(status));
    return status == ncclSuccess;
}

bool cuda_ranks_prepare(struct cuda_ranks *ranks, int device, size_t packed_bytes)
{
    *ranks = (struct cuda_ranks){.device = device, .packed_bytes = packed_bytes};
    return cuda_ranks_cuda(ranks, cudaSetDevice(device), "can't be used") &&
           cuda_ranks_cuda(ranks, cudaStreamCreate(&ranks->stream), "can't create a stream") &&
           (packed_bytes == 0 || cuda_ranks_cuda(ranks, cudaMalloc(&ranks->packed, packed_bytes), "allocating memory"));
}

bool cuda_ranks_join(struct cuda_ranks *ranks, ncclUniqueId id, unsigned rank, unsigned count)
{
    ranks->rank = rank;
    ranks->ranks = count;
    return cuda_ranks_cuda(ranks, cudaSetDevice(ranks->device), "can't be used") &&
           cuda_ranks_nccl(ranks, ncclCommInitRank(&ranks->comm, (int)count, id, (int)rank),
                           "NCCL failed to initialise");
}

bool cuda_ranks_gather(struct cuda_ranks *ranks, const struct cuda_area *area)
{
    struct kernels_join join = {
        .slices = ranks->packed, .whole = area->whole, .count = ranks->ranks, .rows = (uint32_t)area->rows};
    CHECK(ranks->ranks <= KERNELS_SLICES_MAX);
    for (unsigned i = 0; i < ranks->ranks; i++) {
        const size_t padded =
            (area->first[i + 1] - area->first[i] + area->multiple - 1) / area->multiple * area->multiple;
        join.first[i + 1] = (uint32_t)(area->first[i + 1] * area->element_bytes);
        join.stride[i] = (uint32_t)(padded * area->element_bytes);
        join.slice_bytes = MAX_OF(join.slice_bytes, area->rows * join.stride[i]);
    }
    if (join.count * join.slice_bytes > ranks->packed_bytes)
        return cuda_ranks_cuda(ranks, cudaErrorInvalidValue, "an area larger than declared");
    const bool arrives_whole = join.count * join.slice_bytes == join.first[join.count]; /* one row, without padding */
    if (!cuda_ranks_nccl(ranks,
                         ncclAllGather(area->own, arrives_whole ? area->whole : ranks->packed, join.slice_bytes,
                                       ncclUint8, ranks->comm, ranks->stream),
                         "a gather"))
        return false;
    if (!arrives_whole)
        kernels_join(ranks->stream, &join);
    return true;
}

bool cuda_ranks_broadcast(struct cuda_ranks *ranks, void *data, size_t bytes)
{
    return cuda_ranks_nccl(ranks, ncclBroadcast(data, data, bytes, ncclUint8, 0, ranks->comm, ranks->stream),
                           "a broadcast");
}

/* After any failure others may wait for us, or we for them: then the group is aborted, since an orderly end would wait,
 * too. */
static void leave(struct cuda_ranks *ranks)
{
    if (ranks->comm != NULL)
        (void)(ranks->error[0] != '\0' ? ncclCommAbort(ranks->comm) : ncclCommDestroy(ranks->comm));
    ranks->comm = NULL;
}

double cuda_ranks_now_s(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Of a rank that works alone there is nothing to know. */
static ncclResult_t ask_others(const struct cuda_ranks *ranks)
{
    ncclResult_t lost = ncclSuccess;
    const ncclResult_t asked = ranks->comm != NULL ? ncclCommGetAsyncError(ranks->comm, &lost) : ncclSuccess;
    return asked != ncclSuccess ? asked : lost;
}

/* A lost peer leaves the stream unfinished for ever; NCCL knows of some, the clock of all. */
bool cuda_ranks_reach(struct cuda_ranks *ranks, cudaEvent_t event, double end_s)
{
    for (;;) {
        const cudaError_t status = event != NULL ? cudaEventQuery(event) : cudaStreamQuery(ranks->stream);
        if (status != cudaErrorNotReady)
            return cuda_ranks_cuda(ranks, status, "a step");
        if (!cuda_ranks_nccl(ranks, ask_others(ranks), "the other ranks"))
            break;
        if (cuda_ranks_now_s() >= end_s) {
            (void)cuda_ranks_cuda(ranks, cudaErrorLaunchTimeout, "a step");
            break;
        }
        (void)sched_yield();
    }
    leave(ranks);
    return false;
}

bool cuda_ranks_wait(struct cuda_ranks *ranks, double patience_s)
{
    return cuda_ranks_reach(ranks, NULL, cuda_ranks_now_s() + patience_s);
}

void cuda_ranks_close(struct cuda_ranks *ranks)
{
    (void)cudaSetDevice(ranks->device);
    leave(ranks);
    (void)cudaFree(ranks->packed);
    if (ranks->stream != NULL)
        (void)cudaStreamDestroy(ranks->stream);
}
