/* cuda/ranks_nccl: see ranks_nccl.h. */
#include "worker/engine/compute/cuda/ranks_nccl.h"

#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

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

bool cuda_ranks_prepare(struct cuda_ranks *ranks, int device, size_t area_max)
{
    *ranks = (struct cuda_ranks){.device = device, .area_max = area_max};
    return cuda_ranks_cuda(ranks, cudaSetDevice(device), "can't be used") &&
           cuda_ranks_cuda(ranks, cudaStreamCreate(&ranks->stream), "can't create a stream") &&
           (area_max == 0 ||
            cuda_ranks_cuda(ranks, cudaMalloc((void **)&ranks->packed, area_max * sizeof(float)), "allocating memory"));
}

bool cuda_ranks_join(struct cuda_ranks *ranks, ncclUniqueId id, unsigned rank, unsigned count)
{
    ranks->rank = rank;
    ranks->ranks = count;
    return cuda_ranks_cuda(ranks, cudaSetDevice(ranks->device), "can't be used") &&
           cuda_ranks_nccl(ranks, ncclCommInitRank(&ranks->comm, (int)count, id, (int)rank),
                           "NCCL failed to initialise");
}

/* Between the area and the packed slices: rank i's begin behind rows × first[i] floats. */
static bool copy_slice(struct cuda_ranks *ranks, const struct cuda_area *area, unsigned rank, bool pack)
{
    const size_t first = area->first[rank], width = (area->first[rank + 1] - first) * sizeof(float);
    const size_t pitch = area->columns * sizeof(float);
    float *packed = ranks->packed + area->rows * first, *in_area = area->data + first;
    if (width == 0)
        return true;
    return cuda_ranks_cuda(ranks,
                           cudaMemcpy2DAsync(pack ? packed : in_area, pack ? width : pitch, pack ? in_area : packed,
                                             pack ? pitch : width, width, area->rows, cudaMemcpyDeviceToDevice,
                                             ranks->stream),
                           "a copy");
}

/* To and from each other rank, all at once. */
static bool exchange(struct cuda_ranks *ranks, const struct cuda_area *area, float *slices)
{
    const size_t *first = area->first, rows = area->rows;
    const size_t own = first[ranks->rank + 1] - first[ranks->rank];
    bool good = cuda_ranks_nccl(ranks, ncclGroupStart(), "a gather");
    for (unsigned peer = 0; good && peer < ranks->ranks; peer++) {
        const size_t theirs = first[peer + 1] - first[peer];
        if (peer == ranks->rank)
            continue;
        if (own > 0)
            good = cuda_ranks_nccl(ranks,
                                   ncclSend(slices + rows * first[ranks->rank], rows * own, ncclFloat, (int)peer,
                                            ranks->comm, ranks->stream),
                                   "a gather");
        if (good && theirs > 0)
            good = cuda_ranks_nccl(
                ranks,
                ncclRecv(slices + rows * first[peer], rows * theirs, ncclFloat, (int)peer, ranks->comm, ranks->stream),
                "a gather");
    }
    return cuda_ranks_nccl(ranks, ncclGroupEnd(), "a gather") && good;
}

bool cuda_ranks_gather(struct cuda_ranks *ranks, const struct cuda_area *area)
{
    if (area->rows * area->columns > ranks->area_max)
        return cuda_ranks_cuda(ranks, cudaErrorInvalidValue, "an area larger than declared");
    if (area->rows == 1)
        return exchange(ranks, area, area->data);
    bool good = copy_slice(ranks, area, ranks->rank, true) && exchange(ranks, area, ranks->packed);
    for (unsigned peer = 0; good && peer < ranks->ranks; peer++)
        good = peer == ranks->rank || copy_slice(ranks, area, peer, false);
    return good;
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
