/* cuda/attention_device: what the exact kernels of attention share with those on tensor cores: their parameters, and where
 * a thread block's queries and results are. Thread block x has work x / kv_heads and kv head x % kv_heads. Its queries are
 * numbered token by token, head by head. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_ATTENTION_DEVICE_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_ATTENTION_DEVICE_H

#include "worker/engine/compute/cuda/numbers.h"

/* See kernels_attention. */
struct attend {
    const struct kernels_work *works;
    const struct kernels_merge *merges;
    const uint32_t *tables;
    size_t table_stride;
    unsigned q_heads, kv_heads, head_dim, per_kv, q_before, window;
    unsigned on_tensor_cores;
    struct kernels_floats q;
    struct backend_kv kv;
    size_t unit_bytes;
    struct kernels_out out;
    float *scratch;
};

/* The rank's q heads that read the thread block's kv head. */
struct heads {
    unsigned first, count;
};

DEVICE struct heads heads_of(const struct attend *p)
{
    const unsigned begin = block_x() % p->kv_heads * p->per_kv;
    struct heads heads;
    heads.first = begin > p->q_before ? begin - p->q_before : 0;
    heads.count = least(begin + p->per_kv - p->q_before, p->q_heads) - heads.first;
    return heads;
}

DEVICE float *q_at(const struct attend *p, unsigned token, unsigned head)
{
    return p->q.data + token * p->q.stride + head * p->head_dim;
}

/* acc[head_dim], then the sum of the weights, then the score that they are relative to. */
DEVICE float *partial_at(const struct attend *p, unsigned row, unsigned head)
{
    return p->scratch + ((size_t)row * p->q_heads + head) * KERNELS_PARTIAL_FLOATS(p->head_dim);
}

/* The last step on tensor cores. Adding zero drops the sign of a zero, which depends on where spans were merged. */
DEVICE float tensor_result(float acc, float inverse_sum)
{
    return fmaf(acc, inverse_sum, 0.0f);
}

/* kernels_tensor.cu: launches the first `works` of p->works. */
void attend_on_tensor_cores(cudaStream_t stream, struct attend *p, size_t works);

#endif
