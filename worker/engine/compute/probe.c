/* probe: see probe.h. The inputs come from xoshiro256** with a fixed seed; results are hashed as bytes, in order. */
#include "worker/engine/compute/probe.h"

#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "model/features.h"
#include "worker/engine/compute/types/half.h"
#include "worker/engine/compute/weights.h"
#include "worker/engine/threads/float_mode.h"

enum { ROWS = 40, COLUMNS = 96, COLUMNS_MAX = 256, TOKENS = 5, POSITIONS = 300, HEAD_DIM = 32 };
enum { TYPES_ALWAYS = MODEL_Q4_1 + 1 }; /* the first ones are in every class */

struct probe {
    const struct backend *backend;
    struct rng rng;
    uint64_t hash;
    float x[TOKENS * COLUMNS];
};

static void absorb(struct probe *probe, const float *values, size_t count)
{
    probe->hash = hash_xx64(values, count * sizeof(float), probe->hash);
}

static void fill(struct probe *probe, float *values, size_t count)
{
    for (size_t i = 0; i < count; i++)
        values[i] = (float)(rng_unit(&probe->rng) * 4.0 - 2.0);
}

void probe_weights(struct rng *rng, enum model_type type, uint8_t *data, size_t bytes)
{
    const struct type_form form = types_form(type);
    for (size_t i = 0; i < bytes; i++)
        data[i] = (uint8_t)rng_u64(rng);
    for (size_t i = 0; i < bytes && type == MODEL_FP8; i++)
        data[i] &= 0x9f; /* below 1/8 */
    if (type == MODEL_FP8 || type == MODEL_MXFP4_HF)
        return;
    for (size_t i = form.d_at; i < bytes; i += model_type_block_bytes(type)) {
        if (form.scales == TYPE_SCALES_EXPONENTS) {
            data[i] = (uint8_t)(118 + data[i] % 8);
            continue;
        }
        const float value =
            (float)(rng_unit(rng) * 0.25 - 0.125) * (form.scales == TYPE_SCALES_NONE ? 1.0f : 1.0f / 64);
        const uint16_t half = type == MODEL_BF16 ? bf16_from_float(value) : half_from_float(value);
        memcpy(data + i, type == MODEL_F32 ? (const void *)&value : (const void *)&half, type == MODEL_F32 ? 4 : 2);
        if (type_has_m(form))
            memcpy(data + i + 2, &half, 2);
    }
}

static void probe_product(struct probe *probe, enum model_type type, const struct backend_act *act, const float *x)
{
    const size_t columns = act->columns;
    const size_t bytes = ROWS * columns / model_type_block(type) * model_type_block_bytes(type);
    uint8_t *raw = mem_alloc(bytes);
    uint8_t *packed = mem_alloc(weights_matrix_bytes(type, ROWS, columns));
    probe_weights(&probe->rng, type, raw, bytes);
    const struct model_tensor tensor = {.data = raw, .type = type, .rows = ROWS, .columns = columns};
    struct backend_matrix matrix;
    weights_pack(&tensor, packed, &matrix);
    float y[TOKENS * ROWS] = {0};
    const struct backend_matmul call = {
        .matrix = &matrix, .act = act, .x = x, .x_stride = columns, .token_last = TOKENS, .y = y, .y_stride = ROWS};
    probe->backend->matmul(&call, 0, matrix.packs);
    absorb(probe, y, TOKENS * ROWS);
    mem_free(packed);
    mem_free(raw);
}

/* With inputs [TOKENS][columns], for types [first, last). */
static void probe_products(struct probe *probe, const float *x, size_t columns, int first, int last)
{
    int8_t q[TOKENS * COLUMNS_MAX];
    float d[TOKENS * COLUMNS_MAX / 32], dsum[TOKENS * COLUMNS_MAX / 32];
    int32_t sum[TOKENS * COLUMNS_MAX / 32];
    int16_t pairs[TOKENS * COLUMNS_MAX / 32][4];
    const struct backend_act act = {.columns = columns, .q = q, .d = d, .dsum = dsum, .sum = sum, .pairs = pairs};
    for (size_t t = 0; t < TOKENS; t++)
        probe->backend->quantize(&act, t, x + t * columns);
    absorb(probe, d, TOKENS * columns / 32);
    for (int type = first; type < last; type++)
        probe_product(probe, (enum model_type)type, &act, x);
}

/* Its random numbers are its own, so that it counts alike whatever else a model has. */
static void probe_added_type(struct probe *probe, int type)
{
    float x[TOKENS * COLUMNS_MAX];
    rng_init(&probe->rng, (uint64_t)type);
    fill(probe, x, COUNT_OF(x));
    probe_products(probe, x, COLUMNS_MAX, type, type + 1);
}

static void probe_attention(struct probe *probe, enum decoder_kv_type type)
{
    enum { UNIT = HEAD_DIM * 16 * 4 * 2 + 128, BLOCKS = (POSITIONS + 15) / 16 };
    uint8_t *blocks = mem_alloc((size_t)UNIT * BLOCKS);
    const struct backend_kv kv = {.blocks = blocks,
                                  .block_bytes = UNIT,
                                  .type = type,
                                  .head_dim = HEAD_DIM,
                                  .head_dim_padded = HEAD_DIM,
                                  .values = HEAD_DIM * 16 * 4,
                                  .key_scales = HEAD_DIM * 16 * 4 * 2,
                                  .value_scales = HEAD_DIM * 16 * 4 * 2 + 64};
    uint32_t table[BLOCKS];
    float key[HEAD_DIM], value[HEAD_DIM], out[HEAD_DIM];
    for (uint32_t p = 0; p < POSITIONS; p++) {
        table[p / 16] = p / 16;
        fill(probe, key, HEAD_DIM);
        fill(probe, value, HEAD_DIM);
        probe->backend->kv_store(&kv, p / 16, p % 16, key, value);
    }
    float acc[2][HEAD_DIM];
    struct backend_partial partial[] = {{.acc = acc[0]}, {.acc = acc[1]}};
    const struct backend_query query = {.q = key, .position = POSITIONS - 1};
    probe->backend->attend(&kv, table, 0, &query, 1, &partial[0]);
    probe->backend->attend(&kv, table, 1, &query, 1, &partial[1]);
    probe->backend->attend_merge(&partial[0], &partial[1], HEAD_DIM);
    probe->backend->attend_finish(&partial[0], HEAD_DIM, out);
    absorb(probe, out, HEAD_DIM);
    mem_free(blocks);
}

uint64_t probe_choosing(const struct backend *backend)
{
    enum { SUMMARY = HEAD_DIM * 16 * 4 * 2 + 128, UNIT = SUMMARY + HEAD_DIM * 4, BLOCKS = 20, HEADS = 7, WANTED = 6 };
    struct probe probe = {.backend = backend};
    struct backend_kv kv = {.blocks = mem_alloc((size_t)UNIT * BLOCKS),
                            .block_bytes = UNIT,
                            .head_dim = HEAD_DIM,
                            .head_dim_padded = HEAD_DIM,
                            .values = HEAD_DIM * 16 * 4,
                            .key_scales = SUMMARY - 128,
                            .value_scales = SUMMARY - 64,
                            .summary = SUMMARY};
    uint32_t blocks[BLOCKS], chosen[WANTED];
    float key[HEAD_DIM], q[HEADS * HEAD_DIM], scratch[BACKEND_QUERIES_MAX + 1][32];
    const unsigned mode = float_mode_enter();
    rng_init(&probe.rng, 1);
    for (kv.type = DECODER_KV_F32; kv.type <= DECODER_KV_INT8; kv.type++) {
        for (uint32_t b = 0; b < BLOCKS; b++) {
            for (size_t offset = 0; offset < DECODER_BLOCK_TOKENS; offset++) {
                fill(&probe, key, HEAD_DIM);
                backend->kv_store(&kv, b, offset, key, key);
            }
            blocks[b] = b;
            backend->kv_summarize(&kv, b);
        }
        fill(&probe, q, COUNT_OF(q));
        backend->kv_choose(&kv, &(struct backend_choice){q, HEADS, blocks, BLOCKS, WANTED, chosen, scratch[0]});
        absorb(&probe, scratch[0], BLOCKS); /* the ratings */
        probe.hash = hash_xx64(chosen, sizeof(chosen), probe.hash);
    }
    float_mode_leave(mode);
    mem_free(kv.blocks);
    return probe.hash;
}

uint64_t probe_gates(const struct backend *backend)
{
    struct probe probe = {.backend = backend};
    float *gate = probe.x, *up = gate + COLUMNS, *sum = up + COLUMNS;
    const unsigned mode = float_mode_enter();
    rng_init(&probe.rng, 2);
    fill(&probe, probe.x, COUNT_OF(probe.x));
    backend->swiglu_clamped(gate, up, COLUMNS - 1, 1.5f, 1.702f);
    backend->sigmoid_gate(up, sum, COLUMNS - 1);
    backend->add_scaled(sum, gate, 0.3f, COLUMNS - 1);
    absorb(&probe, probe.x, COUNT_OF(probe.x));
    float_mode_leave(mode);
    return probe.hash;
}

uint64_t probe_class(const struct backend *backend, uint32_t types)
{
    struct probe probe = {.backend = backend};
    float gate[COLUMNS], up[COLUMNS];
    const unsigned mode = float_mode_enter();
    rng_init(&probe.rng, 0x73686f616c);
    fill(&probe, probe.x, COUNT_OF(probe.x));
    fill(&probe, gate, COLUMNS);
    fill(&probe, up, COLUMNS);
    probe_products(&probe, probe.x, COLUMNS, 0, TYPES_ALWAYS);
    for (int type = DECODER_KV_F32; type <= DECODER_KV_INT8; type++)
        probe_attention(&probe, (enum decoder_kv_type)type);
    backend->rope(probe.x, gate, up, HEAD_DIM / 2, HEAD_DIM, 0.125f);
    backend->norm(probe.x, up, 1e-5f, COLUMNS, probe.x + COLUMNS);
    backend->swiglu(gate, up, COLUMNS);
    absorb(&probe, probe.x, 2 * COLUMNS);
    absorb(&probe, gate, COLUMNS);
    const double sum = backend->softmax_weights(up, COLUMNS, 2.0f, 1.5f, gate);
    absorb(&probe, gate, COLUMNS);
    probe.hash = hash_xx64(&sum, sizeof sum, probe.hash);
    for (int type = TYPES_ALWAYS; type < MODEL_TYPE_COUNT; type++) {
        if (types >> type & 1)
            probe_added_type(&probe, type);
    }
    float_mode_leave(mode);
    return probe.hash;
}

/* ── comparing ───────────────────────────────────────────────────────────────────────────────────────────────── */

enum { MANY = 37 /* tokens: whole tiles of every kind, and a rest */, MANY_ROWS = 3 * BACKEND_PACK };

struct many {
    struct backend_matrix matrix;
    struct backend_act act;
    float *x, *y;
    void *memory[8];
};

static void many_open(struct many *many, const struct backend *backend, struct rng *rng, enum model_type type,
                      size_t tokens, size_t rows, size_t columns)
{
    const size_t blocks = columns / BACKEND_BLOCK;
    const size_t bytes = rows * columns / model_type_block(type) * model_type_block_bytes(type);
    const size_t tiles = backend_tiles_bytes(backend, tokens, columns);
    void *const memory[] = {mem_alloc(weights_matrix_bytes(type, rows, columns) + 64),
                            mem_new_array(int8_t, tokens * columns),
                            mem_new_array(float, tokens * 2 * blocks),
                            mem_new_array(int32_t, tokens * blocks),
                            mem_alloc_array(tokens * blocks, sizeof *many->act.pairs),
                            mem_alloc(tiles + 64),
                            mem_new_array(float, tokens *columns),
                            mem_new_array(float, tokens *rows)};
    memcpy(many->memory, memory, sizeof memory);
    many->act = (struct backend_act){.columns = columns,
                                     .q = memory[1],
                                     .d = memory[2],
                                     .dsum = (float *)memory[2] + tokens * blocks,
                                     .sum = memory[3],
                                     .pairs = memory[4],
                                     .tiles = tiles > 0 ? backend_line(memory[5]) : NULL};
    many->x = memory[6];
    many->y = memory[7];
    uint8_t *raw = mem_alloc(bytes);
    probe_weights(rng, type, raw, bytes);
    const struct model_tensor tensor = {.data = raw, .type = type, .rows = rows, .columns = columns};
    weights_pack(&tensor, backend_line(memory[0]), &many->matrix);
    mem_free(raw);
    for (size_t i = 0; i < tokens * columns; i++)
        many->x[i] = (float)(rng_unit(rng) * 4.0 - 2.0);
    for (size_t t = 0; t < tokens; t++)
        backend->quantize(&many->act, t, many->x + t * columns);
}

/* Of some tokens; the reference computes them one by one. */
static bool many_agree(const struct many *many, const struct backend *other, const struct backend *reference)
{
    static const size_t looked_at[] = {0, 5, 15, 16, 31, 35, 36};
    struct backend_matmul call = {.matrix = &many->matrix,
                                  .act = &many->act,
                                  .x = many->x,
                                  .x_stride = many->act.columns,
                                  .token_last = MANY,
                                  .y = many->y,
                                  .y_stride = MANY_ROWS};
    float want[MANY_ROWS];
    other->matmul(&call, 0, many->matrix.packs);
    call.y = want;
    call.y_stride = 0;
    for (size_t i = 0; i < COUNT_OF(looked_at); i++) {
        const size_t token = looked_at[i];
        call.token_first = token;
        call.token_last = token + 1;
        reference->matmul(&call, 0, many->matrix.packs);
        if (memcmp(want, many->y + token * MANY_ROWS, sizeof want) != 0)
            return false;
    }
    return true;
}

const char *probe_difference(const struct backend *other, const struct backend *reference)
{
    const uint32_t all = (1u << MODEL_TYPE_COUNT) - 1;
    const char *difference = probe_class(other, all) == probe_class(reference, all) ? NULL : "class";
    if (probe_gates(other) != probe_gates(reference))
        difference = "gates";
    if (probe_mixers(other, MODEL_HAS_ALL, 0) != probe_mixers(reference, MODEL_HAS_ALL, 0))
        difference = "mixers";
    const unsigned mode = float_mode_enter();
    struct rng rng;
    rng_init(&rng, 0x616c696b65);
    for (int type = 0; type < MODEL_TYPE_COUNT && difference == NULL; type++) {
        struct many many;
        many_open(&many, other, &rng, (enum model_type)type, MANY, MANY_ROWS,
                  model_type_block((enum model_type)type) == 256 ? 512 : 288);
        if (!many_agree(&many, other, reference))
            difference = model_type_name((enum model_type)type);
        for (size_t i = 0; i < COUNT_OF(many.memory); i++)
            mem_free(many.memory[i]);
    }
    float_mode_leave(mode);
    return difference;
}

bool probe_is_faster(const struct backend *other, const struct backend *reference)
{
    enum { TIMED_TOKENS = 64, TIMED_ROWS = 256, TIMED_COLUMNS = 1024, ROUNDS = 9 };
    const struct backend *const paths[] = {other, reference};
    uint64_t best_us[] = {UINT64_MAX, UINT64_MAX};
    struct many inputs[2];
    struct rng rng;
    const unsigned mode = float_mode_enter();
    rng_init(&rng, 1);
    for (size_t i = 0; i < 2; i++)
        many_open(&inputs[i], paths[i], &rng, MODEL_Q4_K, TIMED_TOKENS, TIMED_ROWS, TIMED_COLUMNS);
    for (size_t i = 0; i < 2 * ROUNDS; i++) {
        const struct many *many = &inputs[i % 2];
        const struct backend_matmul call = {.matrix = &many->matrix,
                                            .act = &many->act,
                                            .x = many->x,
                                            .x_stride = TIMED_COLUMNS,
                                            .token_last = TIMED_TOKENS,
                                            .y = many->y,
                                            .y_stride = TIMED_ROWS};
        const uint64_t begin_us = clock_thread_us();
        paths[i % 2]->matmul(&call, 0, many->matrix.packs);
        const uint64_t took_us = clock_thread_us() - begin_us;
        best_us[i % 2] = MIN_OF(best_us[i % 2], took_us);
    }
    for (size_t i = 0; i < 2 * COUNT_OF(inputs->memory); i++)
        mem_free(inputs[i % 2].memory[i / 2]);
    float_mode_leave(mode);
    return 11 * best_us[0] < 10 * best_us[1];
}
