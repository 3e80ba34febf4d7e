/* The kernels of recurrent layers and of latent attention: near a float64 oracle, and equal bits on all paths however the
 * tokens or queries are grouped. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/worker/kernel_data.h"
#include "worker/engine/threads/float_mode.h"

static const struct backend *paths[PATHS_MAX];
static size_t paths_count;

/* ── the recurrence ──────────────────────────────────────────────────────────────────────────────────────────── */

enum { TOKENS = 70 /* two whole runs and a part */ };

struct layer {
    struct backend_recurrence call;
    size_t channels, width, state_floats;
    void *memory[5];
};

static void layer_open(struct layer *layer, struct model_recurrent shape)
{
    struct rng rng;
    rng_init(&rng, shape.key_dim);
    const size_t keys = shape.key_heads * shape.key_dim, width = shape.value_heads * shape.value_dim;
    *layer = (struct layer){.call.shape = shape,
                            .channels = 2 * keys + width,
                            .width = width,
                            .state_floats = backend_state_floats(&shape)};
    struct backend_recurrence *call = &layer->call;
    const float *taps = layer->memory[0] = random_floats(&rng, layer->channels * shape.taps, 1.0f);
    for (size_t i = 0; i < COUNT_OF(call->taps); i++)
        call->taps[i] = taps + i * keys * shape.taps;
    float *rates = layer->memory[1] = random_floats(&rng, shape.value_heads, 3.0f);
    for (size_t h = 0; h < shape.value_heads; h++)
        rates[h] = -expf(rates[h] - 2);
    call->rates = rates;
    call->step_bias = layer->memory[2] = random_floats(&rng, shape.value_heads, 2.0f);
    call->norm = layer->memory[3] = random_floats(&rng, shape.value_dim, 1.5f);
    call->epsilon = 1e-6f;
    call->rows_stride = layer->channels + 2 * shape.value_heads + layer->width;
    call->rows = layer->memory[4] = random_floats(&rng, TOKENS * call->rows_stride, 3.0f);
}

static void layer_close(struct layer *layer)
{
    for (size_t i = 0; i < COUNT_OF(layer->memory); i++)
        mem_free(layer->memory[i]);
}

/* Returns the states of all key heads; `out` may be NULL. */
static float *pass(const struct layer *layer, const struct backend *path, size_t chunk, float *out)
{
    float *states = mem_new_array(float, layer->call.shape.key_heads * layer->state_floats);
    struct backend_recurrence call = layer->call;
    for (size_t token = 0; token < TOKENS; token += chunk) {
        call.rows = layer->call.rows + token * call.rows_stride;
        call.tokens = MIN_OF(chunk, TOKENS - token);
        call.out = out != NULL ? out + token * layer->width : NULL;
        for (call.key_head = 0; call.key_head < call.shape.key_heads; call.key_head++) {
            call.state = states + call.key_head * layer->state_floats;
            path->recur(&call);
        }
    }
    return states;
}

static double silu(double x)
{
    return x / (1 + exp(-x));
}

/* Channels [first, first + n) of a token; they get that length unless it is 0. */
static void convolved(const struct layer *layer, size_t token, size_t first, size_t n, double length, double *out)
{
    const size_t taps = layer->call.shape.taps;
    double squares = 1e-6;
    for (size_t i = 0; i < n; i++) {
        const float *weights = layer->call.taps[0] + (first + i) / 16 * taps * 16 + (first + i) % 16;
        double sum = 0;
        for (size_t back = 0; back < taps && back <= token; back++)
            sum += (double)weights[(taps - 1 - back) * 16] *
                   (double)layer->call.rows[(token - back) * layer->call.rows_stride + first + i];
        out[i] = silu(sum);
        squares += out[i] * out[i];
    }
    for (size_t i = 0; i < n && length != 0; i++)
        out[i] *= length / sqrt(squares);
}

static void check_head(const struct layer *layer, size_t head, const float *got)
{
    const struct backend_recurrence *call = &layer->call;
    const size_t dk = call->shape.key_dim, dv = call->shape.value_dim, keys = call->shape.key_heads * dk;
    const size_t key_head = model_key_head(&call->shape, head);
    const double rate = (double)call->rates[head];
    double *s = mem_new_array(double, dk *dv);
    double q[BACKEND_RECURRENT_DIM_MAX], k[BACKEND_RECURRENT_DIM_MAX], v[BACKEND_RECURRENT_DIM_MAX];
    for (size_t t = 0; t < TOKENS; t++) {
        const float *gates = call->rows + t * call->rows_stride + layer->channels;
        const double step = log1p(exp((double)gates[call->shape.value_heads + head] + (double)call->step_bias[head]));
        const double decay = exp(rate * step), strength = 1 / (1 + exp(-(double)gates[head]));
        double squares = 0;
        convolved(layer, t, key_head * dk, dk, 1 / sqrt((double)dk), q);
        convolved(layer, t, keys + key_head * dk, dk, 1, k);
        convolved(layer, t, 2 * keys + head * dv, dv, 0, v);
        for (size_t j = 0; j < dv; j++) {
            double held = 0, found = 0;
            for (size_t i = 0; i < dk; i++)
                held += (s[j * dk + i] *= decay) * k[i];
            for (size_t i = 0; i < dk; i++)
                found += (s[j * dk + i] += k[i] * strength * (v[j] - held)) * q[i];
            v[j] = found;
            squares += found * found;
        }
        for (size_t j = 0; j < dv; j++) {
            const double want = v[j] / sqrt(squares / (double)dv + 1e-6) * (double)call->norm[j] *
                                silu((double)gates[2 * call->shape.value_heads + head * dv + j]);
            assert_true(fabs((double)got[t * layer->width + head * dv + j] - want) < 1e-4);
        }
    }
    mem_free(s);
}

static void check_layer(struct model_recurrent shape)
{
    static const size_t chunks[] = {1, 2, 17, TOKENS};
    struct layer layer;
    layer_open(&layer, shape);
    const size_t state_bytes = shape.key_heads * layer.state_floats * sizeof(float);
    float *want = mem_new_array(float, TOKENS *layer.width), *got = mem_new_array(float, TOKENS *layer.width);
    float *want_states = pass(&layer, paths[0], TOKENS, want);
    for (size_t head = 0; head < shape.value_heads; head++)
        check_head(&layer, head, want);
    for (size_t i = 0; i < paths_count * COUNT_OF(chunks); i++) {
        memset(got, 0, TOKENS * layer.width * sizeof(float));
        float *states = pass(&layer, paths[i % paths_count], chunks[i / paths_count], got);
        assert_memory_equal(want, got, TOKENS * layer.width * sizeof(float));
        assert_memory_equal(want_states, states, state_bytes);
        mem_free(states);
    }
    float *replayed = pass(&layer, paths[paths_count - 1], 3, NULL);
    assert_memory_equal(want_states, replayed, state_bytes);
    mem_free(replayed);
    mem_free(want_states);
    mem_free(want);
    mem_free(got);
    layer_close(&layer);
}

static void test_the_recurrence_is_near_float64_and_equal_for_all_paths_and_chunks(void **state)
{
    (void)state;
    static const struct model_recurrent shapes[] = {
        {.key_heads = 1, .value_heads = 1, .key_dim = 128, .value_dim = 128, .taps = 4},
        {.key_heads = 2, .value_heads = 6, .key_dim = 16, .value_dim = 80, .taps = 2, .tiled = true},
        {.key_heads = 3, .value_heads = 6, .key_dim = 48, .value_dim = 16, .taps = BACKEND_TAPS_MAX}};
    for (size_t i = 0; i < COUNT_OF(shapes); i++)
        check_layer(shapes[i]);
}

/* ── latent attention ────────────────────────────────────────────────────────────────────────────────────────── */

enum { ROTATED = 8, LATENT = 48, QUERY = ROTATED + LATENT, POSITIONS = 80, UNIT = 16 * QUERY * 4 + 128 };

static void check_latent_oracle(const float *tokens, const struct backend_query *query, const float *got, double bound)
{
    double want[LATENT] = {0}, sum = 0;
    for (size_t p = 0; p <= query->position; p++) {
        double score = 0;
        for (size_t d = 0; d < QUERY; d++)
            score += (double)query->q[d] * (double)tokens[p * QUERY + d];
        sum += exp(score);
        for (size_t d = 0; d < LATENT; d++)
            want[d] += exp(score) * (double)tokens[p * QUERY + ROTATED + d];
    }
    for (size_t d = 0; d < LATENT; d++)
        assert_true(fabs((double)got[d] - want[d] / sum) < bound);
}

static void check_latents(enum decoder_kv_type type, uint32_t position, double bound)
{
    static const uint32_t table[POSITIONS / 16] = {3, 0, 4, 2, 1};
    const struct backend_kv kv = {.blocks = mem_alloc(UNIT * COUNT_OF(table)),
                                  .block_bytes = UNIT,
                                  .type = type,
                                  .head_dim = ROTATED,
                                  .head_dim_padded = LATENT,
                                  .latent_dim = LATENT,
                                  .values = 16 * ROTATED * 4,
                                  .key_scales = UNIT - 128,
                                  .value_scales = UNIT - 64};
    struct rng rng;
    rng_init(&rng, position);
    float *tokens = random_floats(&rng, POSITIONS * QUERY, 1.0f);
    float *q = random_floats(&rng, BACKEND_QUERIES_MAX * QUERY, 1.0f);
    float want[BACKEND_QUERIES_MAX][LATENT], got[BACKEND_QUERIES_MAX][LATENT];
    struct backend_query queries[BACKEND_QUERIES_MAX];
    struct backend_partial partials[BACKEND_QUERIES_MAX];
    memset(kv.blocks, 0xff, UNIT * COUNT_OF(table)); /* not a number, behind the last token */
    for (uint32_t p = 0; p < position + BACKEND_QUERIES_MAX / 2; p++)
        paths[p % paths_count]->kv_store(&kv, table[p / 16], p % 16, tokens + p * QUERY, tokens + p * QUERY + ROTATED);
    for (uint32_t i = 0; i < BACKEND_QUERIES_MAX; i++) {
        queries[i] = (struct backend_query){.q = q + i * QUERY, .position = position + i / 2};
        partials[i].acc = got[i];
        paths[0]->attend(&kv, table, 0, &queries[i], 1, &partials[i]);
        paths[0]->attend_finish(&partials[i], LATENT, want[i]);
        check_latent_oracle(tokens, &queries[i], want[i], bound);
    }
    for (size_t path = 0; path < paths_count; path++) {
        for (size_t count = 1; count <= BACKEND_QUERIES_MAX; count++) {
            paths[path]->attend(&kv, table, 0, queries, count, partials);
            for (size_t i = 0; i < count; i++)
                paths[path]->attend_finish(&partials[i], LATENT, got[i]);
            assert_memory_equal(want, got, count * sizeof got[0]);
        }
    }
    mem_free(tokens);
    mem_free(q);
    mem_free(kv.blocks);
}

static void test_a_latent_is_both_key_and_value(void **state)
{
    (void)state;
    static const uint32_t positions[] = {0, 14, 16, 45, POSITIONS - 3};
    for (size_t i = 0; i < COUNT_OF(positions); i++) {
        check_latents(DECODER_KV_F32, positions[i], 1e-5);
        check_latents(DECODER_KV_F16, positions[i], 2e-3);
        check_latents(DECODER_KV_BF16, positions[i], 2e-2);
        check_latents(DECODER_KV_INT8, positions[i], 3e-2);
    }
}

static int setup(void **state)
{
    (void)state;
    paths_count = cpu_backends(paths, PATHS_MAX);
    (void)float_mode_enter();
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_recurrence_is_near_float64_and_equal_for_all_paths_and_chunks),
        cmocka_unit_test(test_a_latent_is_both_key_and_value),
    };
    return cmocka_run_group_tests(tests, setup, NULL);
}
