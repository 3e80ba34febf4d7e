/* cuda/blocks_cuda: copies KV blocks between a device and the host's pool, and pins that pool.
 *
 * Saves have a stream of their own, so that steps go on beside them. That stream waits for no event: a block is only saved
 * after the host has seen its step end. */
#include <string.h>

#include "base/check.h"
#include "worker/engine/compute/cuda/device_parts.h"

enum { PAGE_BLOCKS = 64 /* so many blocks of any size fill whole pages */, TESTED_BYTES = 1024 };
static const size_t piece_bytes_max = (size_t)64 << 30; /* pinning 512 GiB in one call is known to fail */
static const double patience_s = 60;

static bool await_saves(struct device *device)
{
    struct cuda_ranks *saving = &device->saving;
    return cuda_ranks_cuda(saving, cudaEventRecord(device->saved, saving->stream), "an event") &&
           cuda_ranks_reach(saving, device->saved, cuda_ranks_now_s() + patience_s);
}

/* Whether the second stream brings back what the first one wrote. The buffers for a step's inputs are still unused. */
static bool test_saving(struct device *device)
{
    struct cuda_ranks *ranks = &device->ranks, *saving = &device->saving;
    uint8_t *sent = device->inputs.host, *there = device->inputs.device, *back = sent + TESTED_BYTES;
    CHECK(device->inputs.bytes >= (size_t)2 * TESTED_BYTES);
    memset(sent, 0xa5, TESTED_BYTES);
    memset(back, 0, TESTED_BYTES);
    return cuda_ranks_cuda(ranks, cudaMemcpyAsync(there, sent, TESTED_BYTES, cudaMemcpyHostToDevice, ranks->stream),
                           "a copy") &&
           cuda_ranks_wait(ranks, patience_s) &&
           cuda_ranks_cuda(saving, cudaMemcpyAsync(back, there, TESTED_BYTES, cudaMemcpyDeviceToHost, saving->stream),
                           "a copy") &&
           await_saves(device) && memcmp(sent, back, TESTED_BYTES) == 0;
}

void blocks_open(struct device *device)
{
    struct cuda_ranks *ranks = &device->ranks, *saving = &device->saving;
    if (ranks->error[0] != '\0' ||
        !cuda_ranks_cuda(ranks, cudaEventCreateWithFlags(&device->saved, cudaEventDisableTiming),
                         "can't create an event") ||
        (cuda_ranks_prepare(saving, ranks->device, 0) && test_saving(device))) {
        return;
    }
    device_warn(device->config.warning, "saving KV blocks holds up steps, because a second stream failed: %s",
                saving->error[0] != '\0' ? saving->error : "it copies wrongly");
    cuda_ranks_close(saving);
    (void)cudaGetLastError();
    *saving = (struct cuda_ranks){.device = ranks->device, .stream = ranks->stream};
}

/* A copy must not span two pinned pieces, and two pieces must not share a page. */
static size_t piece_blocks(const struct kvpool *pool)
{
    return MAX_OF(piece_bytes_max / pool->stride_bytes / PAGE_BLOCKS, (size_t)1) * PAGE_BLOCKS;
}

void blocks_pin(struct device *device)
{
    const struct kvpool *pool = device->config.pool;
    cudaError_t status = cudaSetDevice(device->ranks.device);
    while (status == cudaSuccess && device->pinned_blocks < pool->blocks) {
        const size_t count = MIN_OF(piece_blocks(pool), pool->blocks - device->pinned_blocks);
        status = cudaHostRegister(pool->memory + device->pinned_blocks * pool->stride_bytes, count * pool->stride_bytes,
                                  cudaHostRegisterPortable);
        device->pinned_blocks += status == cudaSuccess ? count : 0;
    }
    if (status != cudaSuccess) {
        (void)cudaGetLastError();
        device_warn(device->config.warning,
                    "KV blocks are copied slowly, because %zu MiB of host memory can't be pinned (%s): free some, or "
                    "lower --pool-tokens",
                    ((pool->blocks - device->pinned_blocks) * pool->stride_bytes + (1 << 20) - 1) >> 20,
                    cudaGetErrorString(status));
    }
}

void blocks_close(struct device *device)
{
    const struct kvpool *pool = device->config.pool;
    for (size_t block = 0; block < device->pinned_blocks; block += piece_blocks(pool)) {
        (void)cudaHostUnregister(pool->memory + block * pool->stride_bytes);
    }
    if (device->saved != NULL) {
        (void)cudaEventDestroy(device->saved);
    }
    if (device->saving.stream != NULL && device->saving.stream != device->ranks.stream) {
        cuda_ranks_close(&device->saving);
    }
}

/* One copy for each block, with a row for each layer. */
static bool queue_copies(struct device *device, const uint32_t *blocks, size_t count, bool saves)
{
    const struct kvpool *pool = device->config.pool;
    const struct group_slice own = device->config.places, heads = saves ? device->config.saved : own;
    const size_t width = heads.count * pool->unit_bytes;
    const size_t host_pitch = pool->kv_heads * pool->unit_bytes, device_pitch = own.count * pool->unit_bytes;
    struct cuda_ranks *lane = saves ? &device->saving : &device->ranks;
    cudaError_t status = cudaSetDevice(lane->device);
    for (size_t i = 0; i < count && width > 0 && status == cudaSuccess; i++) {
        uint8_t *host = pool->memory + blocks[i] * pool->stride_bytes + heads.first * pool->unit_bytes;
        uint8_t *there =
            device->blocks + blocks[i] * device->block_bytes + (heads.first - own.first) * pool->unit_bytes;
        status = saves ? cudaMemcpy2DAsync(host, host_pitch, there, device_pitch, width, pool->layers,
                                           cudaMemcpyDeviceToHost, lane->stream)
                       : cudaMemcpy2DAsync(there, device_pitch, host, host_pitch, width, pool->layers,
                                           cudaMemcpyHostToDevice, lane->stream);
    }
    return cuda_ranks_cuda(lane, status, "KV blocks between it and the host");
}

enum status blocks_load(struct device *device, const uint32_t *blocks, size_t count, struct error *error)
{
    const bool good = queue_copies(device, blocks, count, false) && cuda_ranks_wait(&device->ranks, patience_s);
    return good ? STATUS_OK : device_failed(device, error);
}

enum status blocks_save(struct device *device, const uint32_t *blocks, size_t count, struct error *error)
{
    const bool good = queue_copies(device, blocks, count, true) && await_saves(device);
    return good ? STATUS_OK : error_set(error, STATUS_IO, "CUDA: %s.", device->saving.error);
}
