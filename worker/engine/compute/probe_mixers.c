/* probe_mixers: see probe.h. The kernels of recurrent layers and latent attention, on inputs of their own. */
#include "worker/engine/compute/probe.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "model/features.h"
#include "worker/engine/threads/float_mode.h"

enum { TOKENS = 5, INPUTS = 2048 };

static uint64_t probe_recurrence(const struct backend *backend, const float *inputs, uint64_t hash)
{
    enum { KEY = 16, VALUE = 80, TAPS = 4 };
    static const float rate = -0.5f;
    float state[KEY * VALUE + (TAPS - 1) * (2 * KEY + VALUE)] = {0}, out[TOKENS * VALUE];
    const struct backend_recurrence call = {
        .shape = {.key_heads = 1, .value_heads = 1, .key_dim = KEY, .value_dim = VALUE, .taps = TAPS},
        .taps = {inputs + 1, inputs + 2, inputs + 3},
        .rates = &rate,
        .step_bias = inputs + 4,
        .norm = inputs + 5,
        .epsilon = 1e-6f,
        .state = state,
        .rows = inputs,
        .rows_stride = 2 * KEY + 2 * VALUE + 2,
        .tokens = TOKENS,
        .out = out};
    backend->recur(&call);
    return hash_xx64(state, sizeof state, hash_xx64(out, sizeof out, hash));
}

static uint64_t probe_latents(const struct backend *backend, const float *inputs, uint64_t hash)
{
    enum { ROTATED = 8, LATENT = 32, VALUES = 16 * ROTATED * 4, SCALES = VALUES + 16 * LATENT * 4 };
    static const uint32_t table[] = {0};
    struct backend_kv kv = {.blocks = mem_alloc(SCALES + 128),
                            .head_dim = ROTATED,
                            .head_dim_padded = LATENT,
                            .latent_dim = LATENT,
                            .values = VALUES,
                            .key_scales = SCALES,
                            .value_scales = SCALES + 64};
    for (kv.type = DECODER_KV_F32; kv.type <= DECODER_KV_INT8; kv.type++) {
        float found[LATENT];
        for (size_t p = 0; p < TOKENS; p++)
            backend->kv_store(&kv, 0, p, inputs + 64 * (p + 1), inputs + 64 * (p + 1) + ROTATED);
        backend->attend(&kv, table, 0, &(struct backend_query){.q = inputs, .position = TOKENS - 1}, 1,
                        &(struct backend_partial){.acc = found});
        hash = hash_xx64(found, sizeof found, hash);
    }
    mem_free(kv.blocks);
    return hash;
}

uint64_t probe_mixers(const struct backend *backend, unsigned features, uint64_t class_id)
{
    float inputs[INPUTS];
    struct rng rng;
    const unsigned mode = float_mode_enter();
    rng_init(&rng, 2);
    for (size_t i = 0; i < INPUTS; i++)
        inputs[i] = (float)(rng_unit(&rng) * 2.0 - 1.0);
    if ((features & MODEL_HAS_RECURRENT) != 0)
        class_id = probe_recurrence(backend, inputs, class_id);
    if ((features & MODEL_HAS_LATENT) != 0)
        class_id = probe_latents(backend, inputs, class_id);
    float_mode_leave(mode);
    return class_id;
}
