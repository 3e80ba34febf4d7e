/* cuda/ranks_nccl: the ranks of a stage whose activations lie on GPUs.
 *
 * Ranks on CPUs write into memory that all of them see, so a gather is a meeting and moves nothing (group.h). On GPUs
 * each rank computes its columns of every row into a slice of its own, and the gather brings it whole rows. NCCL only
 * moves bytes, nothing is summed between ranks: the bits are those of a single one.
 *
 *   own slice ── ncclAllGather ──▶ all slices, each padded to the largest ── kernels_join ──▶ whole rows
 *
 * A rank is a device and the thread or process that drives it; calls of one rank come from one thread. Gathers are
 * queued on the rank's stream, behind the kernels that wrote and before those that will read; who needs the result on
 * the host waits. A failed call says why in `error`, once, and means that the group is lost. Private to the CUDA
 * module. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_RANKS_NCCL_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_RANKS_NCCL_H

#include <cuda_runtime_api.h>
#include <nccl.h>
#include <stdbool.h>
#include <stddef.h>

struct cuda_ranks {
    unsigned rank, ranks;
    int device;
    cudaStream_t stream;
    ncclComm_t comm;
    void *packed; /* [packed_bytes], on the device: slices one behind the other */
    size_t packed_bytes;
    char error[160]; /* "": none */
};

/* Rows on the device, of which rank i has columns first[i] … first[i + 1] − 1. */
struct cuda_area {
    const void *own; /* [rows][the rank's columns, padded]; its buffer has room for the widest rank's */
    void *whole;     /* [rows][first[ranks]] */
    size_t rows, element_bytes;
    size_t multiple;     /* that each rank's columns are padded to */
    const size_t *first; /* [ranks + 1] */
};

/* The device's part, which waits for nobody: a stream, and memory for ranks × the largest slice of any gather. */
bool cuda_ranks_prepare(struct cuda_ranks *ranks, int device, size_t packed_bytes);
/* Meets the other ranks; returns when all `count` have come with the same id (ncclGetUniqueId, made by one of them). */
bool cuda_ranks_join(struct cuda_ranks *ranks, ncclUniqueId id, unsigned rank, unsigned count);
bool cuda_ranks_gather(struct cuda_ranks *ranks, const struct cuda_area *area);
/* Gives all ranks the bytes of rank 0. */
bool cuda_ranks_broadcast(struct cuda_ranks *ranks, void *data, size_t bytes);
/* Until the stream is through; false: something on it failed, or `patience_s` were over and the group is given up. */
bool cuda_ranks_wait(struct cuda_ranks *ranks, double patience_s);
/* Until the event (NULL: all that was queued) has come, at most to `end_s` by cuda_ranks_now_s. */
bool cuda_ranks_reach(struct cuda_ranks *ranks, cudaEvent_t event, double end_s);
void cuda_ranks_close(struct cuda_ranks *ranks);
double cuda_ranks_now_s(void); /* by a clock that only goes forward */

/* False, with `what` and the library's own words in `error` unless there is one. */
bool cuda_ranks_cuda(struct cuda_ranks *ranks, cudaError_t status, const char *what);
bool cuda_ranks_nccl(struct cuda_ranks *ranks, ncclResult_t status, const char *what);

#endif
