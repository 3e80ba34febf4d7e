/* gates: rows that are weighted by other rows, for models with experts or gated attention. Part of kernels.h, after
 * activations.h. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_GATES_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_GATES_H

static void kernel_sigmoid_gate(float *x, const float *gate, size_t n)
{
    for (size_t i = 0; i < n; i += 16) {
        const vf16 negated = vf_sub(vf_set1(0.0f), vf_load_some(gate + i, n - i));
        vf_store_some(x + i, vf_gated(vf_load_some(x + i, n - i), negated), n - i);
    }
}

static void kernel_swiglu_clamped(float *gate, const float *up, size_t n, float limit, float alpha)
{
    for (size_t i = 0; i < n; i += 16) {
        const vf16 g = vf_min(vf_load_some(gate + i, n - i), vf_set1(limit));
        const vf16 u = vf_max(vf_min(vf_load_some(up + i, n - i), vf_set1(limit)), vf_set1(-limit));
        vf_store_some(gate + i, vf_mul(vf_gated(g, vf_mul(g, vf_set1(-alpha))), vf_add(u, vf_set1(1.0f))), n - i);
    }
}

static void kernel_add_scaled(float *sum, const float *x, float weight, size_t n)
{
    for (size_t i = 0; i < n; i += 16)
        vf_store_some(sum + i, vf_fma(vf_load_some(x + i, n - i), vf_set1(weight), vf_load_some(sum + i, n - i)),
                      n - i);
}

#endif
