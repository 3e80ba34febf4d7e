/* A GPU's attention gives the CPU's bits, and fills the pool with the same bytes: over shuffled blocks, one token or
 * several at once, spans merged in one thread block or apart, whatever a rank has of the heads. On tensor cores it is
 * near them, and has the same bits however it is divided. Like test_cuda_kernels.c on the host's stand-in for a GPU. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/support/device_tensor.h"
#include "tests/unit/worker/kernel_data.h"
#include "worker/engine/compute/cuda/attention_plan.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/threads/float_mode.h"

enum { SLOTS = 2, SLOT_BLOCKS = 46, BLOCKS = SLOTS * SLOT_BLOCKS, TILES_MAX = 4, TOKENS_MAX = 80, GAP = 5 };

static const struct backend *cpu;
static const enum decoder_kv_type TYPES[] = {DECODER_KV_F32, DECODER_KV_F16, DECODER_KV_BF16, DECODER_KV_INT8};

/* What a rank has, and the streams' new tokens: `count` of them from `position` on. */
struct scene {
    enum decoder_kv_type type;
    size_t head_dim, half, q_heads, kv_heads, per_kv, q_before;
    struct stretch {
        uint32_t slot, position, count;
    } stretch[TILES_MAX];
    uint32_t scratch_rows;
    uint32_t chunk; /* the most tokens of a row; 0: a stretch is a row */
    bool bias, norms, on_tensor_cores;
    uint32_t window;
};

struct stage {
    const struct scene *scene;
    struct kvpool pool;
    float *q, *k, *v, *out;
    float *q_bias, *k_bias, *v_bias, *q_norm, *k_norm, *cosines, *sines;
    uint32_t tables[SLOTS][SLOT_BLOCKS];
    uint32_t positions[TOKENS_MAX], slots[TOKENS_MAX];
    struct device_row tiles[TILES_MAX];
    size_t tokens, tiles_count;
};

static struct backend_kv view_of(const struct stage *stage, size_t kv_head)
{
    return kvpool_view(&stage->pool, 1, kv_head);
}

/* What the streams' earlier tokens left in the pool; behind them lies what is not a number. */
static void fill_pool(struct stage *stage, struct rng *rng)
{
    const size_t d = stage->scene->head_dim;
    float *key = random_floats(rng, d, 2.0f), *value = random_floats(rng, d, 2.0f);
    for (size_t head = 0; head < stage->scene->kv_heads; head++) {
        const struct backend_kv view = view_of(stage, head);
        for (uint32_t p = 0; p < BLOCKS * 16; p++) {
            const uint32_t slot = p / (SLOT_BLOCKS * 16), position = p % (SLOT_BLOCKS * 16);
            bool before = false;
            for (size_t t = 0; t < stage->tiles_count; t++)
                before = before || (stage->tiles[t].slot == slot && position < stage->scene->stretch[t].position);
            for (size_t i = 0; i < d; i++) {
                key[i] = before ? random_float(rng, 1.0f) : NAN;
                value[i] = before ? random_float(rng, 2.0f) : NAN;
            }
            cpu->kv_store(&view, stage->tables[slot][position / 16], position % 16, key, value);
        }
    }
    mem_free(key);
    mem_free(value);
}

static void stage_tiles(struct stage *stage)
{
    for (size_t t = 0; t < TILES_MAX && stage->scene->stretch[t].count > 0; t++) {
        const struct stretch *stretch = &stage->scene->stretch[t];
        stage->tiles[stage->tiles_count++] =
            (struct device_row){.slot = stretch->slot, .token = (uint32_t)stage->tokens, .count = stretch->count};
        for (uint32_t i = 0; i < stretch->count; i++, stage->tokens++) {
            stage->positions[stage->tokens] = stretch->position + i;
            stage->slots[stage->tokens] = stretch->slot;
        }
    }
}

/* Equal for equal seeds. */
static struct stage *stage_new(const struct scene *scene)
{
    struct rng rng;
    rng_init(&rng, 11);
    struct stage *stage = mem_new(struct stage);
    stage->scene = scene;
    stage_tiles(stage);
    for (uint32_t b = 0; b < BLOCKS; b++)
        stage->tables[b / SLOT_BLOCKS][b % SLOT_BLOCKS] = (b * 7 + 3) % BLOCKS;
    const struct kvpool_shape shape = {
        .layers = 2, .kv_heads = scene->kv_heads, .head_dim = scene->head_dim, .type = scene->type};
    struct error error;
    assert_int_equal(kvpool_open(&stage->pool, &shape, BLOCKS, 0, NULL, &error), STATUS_OK);
    fill_pool(stage, &rng);
    const size_t q = scene->q_heads * scene->head_dim, kv = scene->kv_heads * scene->head_dim;
    stage->q = random_floats(&rng, stage->tokens * q, 2.0f);
    stage->k = random_floats(&rng, stage->tokens * kv, 1.0f);
    stage->v = random_floats(&rng, stage->tokens * kv, 2.0f);
    stage->out = random_floats(&rng, stage->tokens * (q + GAP), 1.0f);
    stage->cosines = random_floats(&rng, stage->tokens * scene->half, 1.0f);
    stage->sines = random_floats(&rng, stage->tokens * scene->half, 1.0f);
    if (scene->norms) {
        stage->q_norm = random_floats(&rng, scene->head_dim, 1.0f);
        stage->k_norm = random_floats(&rng, scene->head_dim, 1.0f);
    }
    if (scene->bias) {
        stage->q_bias = random_floats(&rng, q, 1.0f);
        stage->k_bias = random_floats(&rng, kv, 1.0f);
        stage->v_bias = random_floats(&rng, kv, 1.0f);
    }
    return stage;
}

static void stage_free(struct stage *stage)
{
    float *const all[] = {stage->q,      stage->k,       stage->v,     stage->out,    stage->q_bias, stage->k_bias,
                          stage->v_bias, stage->cosines, stage->sines, stage->q_norm, stage->k_norm};
    for (size_t i = 0; i < COUNT_OF(all); i++)
        mem_free(all[i]);
    kvpool_close(&stage->pool);
    mem_free(stage);
}

/* ── on the CPU, as the decoder does it ──────────────────────────────────────────────────────────────────────── */

static const float QUERY_SCALE = 0.125f;

static void add_bias(float *y, const float *bias, size_t n)
{
    for (size_t i = 0; bias != NULL && i < n; i++)
        y[i] = y[i] + bias[i];
}

static void norm_head(float *head, const float *norm, size_t head_dim)
{
    if (norm != NULL)
        cpu->norm(head, norm, 1e-5f, head_dim, head);
}

static void cpu_store(struct stage *stage)
{
    const struct scene *scene = stage->scene;
    const size_t d = scene->head_dim, q = scene->q_heads * d, kv = scene->kv_heads * d;
    for (size_t t = 0; t < stage->tokens; t++) {
        const float *cosines = stage->cosines + t * scene->half, *sines = stage->sines + t * scene->half;
        add_bias(stage->q + t * q, stage->q_bias, q);
        add_bias(stage->k + t * kv, stage->k_bias, kv);
        add_bias(stage->v + t * kv, stage->v_bias, kv);
        for (size_t h = 0; h < scene->q_heads; h++)
            norm_head(stage->q + t * q + h * d, stage->q_norm, d);
        for (size_t h = 0; h < scene->kv_heads; h++)
            norm_head(stage->k + t * kv + h * d, stage->k_norm, d);
        for (size_t h = 0; h < scene->q_heads; h++)
            cpu->rope(stage->q + t * q + h * d, cosines, sines, scene->half, d, QUERY_SCALE);
        for (size_t h = 0; h < scene->kv_heads; h++) {
            const struct backend_kv view = view_of(stage, h);
            const uint32_t position = stage->positions[t];
            float *key = stage->k + t * kv + h * d;
            cpu->rope(key, cosines, sines, scene->half, d, 1.0f);
            cpu->kv_store(&view, stage->tables[stage->slots[t]][position / 16], position % 16, key,
                          stage->v + t * kv + h * d);
        }
    }
}

static void cpu_attend(struct stage *stage)
{
    const struct scene *scene = stage->scene;
    const size_t d = scene->head_dim, q = scene->q_heads * d;
    float acc[2][BACKEND_HEAD_DIM_MAX];
    for (size_t i = 0; i < stage->tokens * scene->q_heads; i++) {
        const size_t t = i / scene->q_heads, h = i % scene->q_heads;
        const struct backend_kv view = view_of(stage, (h + scene->q_before) / scene->per_kv);
        const uint32_t position = stage->positions[t], window = scene->window;
        const struct backend_query query = {.q = stage->q + t * q + h * d,
                                            .position = position,
                                            .first = window == 0 || position < window ? 0 : position + 1 - window};
        struct backend_partial total = {.acc = acc[0]}, next = {.acc = acc[1]};
        const size_t begin = query.first / BACKEND_SPAN;
        for (size_t span = begin; span <= query.position / BACKEND_SPAN; span++) {
            cpu->attend(&view, stage->tables[stage->slots[t]], span, &query, 1, span == begin ? &total : &next);
            if (span > begin)
                cpu->attend_merge(&total, &next, d);
        }
        cpu->attend_finish(&total, d, stage->out + t * (q + GAP) + h * d);
    }
}

/* ── and on the other ────────────────────────────────────────────────────────────────────────────────────────── */

static struct kernels_work works[TOKENS_MAX + ATTENTION_PLAN_SPLITS_MAX];
static struct kernels_merge merges[TOKENS_MAX];

static struct attention_plan plan_of(const struct stage *stage)
{
    const struct scene *scene = stage->scene;
    const uint32_t chunk = scene->chunk > 0 ? scene->chunk : TOKENS_MAX;
    struct device_row rows[TOKENS_MAX];
    struct device_step step = {.rows = rows, .positions = stage->positions};
    struct attention_plan plan = {.window = scene->window,
                                  .tile_tokens = kernels_tile_tokens(scene->on_tensor_cores, scene->per_kv),
                                  .kv_heads = (uint32_t)scene->kv_heads,
                                  .scratch_rows = scene->scratch_rows};
    for (const struct device_row *tile = stage->tiles; tile < stage->tiles + stage->tiles_count; tile++) {
        for (uint32_t t = 0; t < tile->count; t += chunk)
            rows[step.rows_count++] = (struct device_row){tile->slot, tile->token + t, MIN_OF(chunk, tile->count - t)};
    }
    (void)attention_plan_make(&plan, &step, works, merges);
    return plan;
}

/* `stored`: what the queries and the pool must be before attention; may be NULL. Returns the rounds that had merges. */
static size_t gpu_attend(struct stage *got, const struct stage *stored)
{
    const struct scene *scene = got->scene;
    const size_t q = scene->q_heads * scene->head_dim, kv = scene->kv_heads * scene->head_dim;
    const struct attention_plan plan = plan_of(got);
    float *scratch =
        mem_new_array(float, scene->scratch_rows * scene->q_heads * KERNELS_PARTIAL_FLOATS(scene->head_dim) + 1);
    const struct kernels_attention attention = {.tokens = got->tokens,
                                                .positions = got->positions,
                                                .slots = got->slots,
                                                .tables = got->tables[0],
                                                .table_stride = SLOT_BLOCKS,
                                                .works = works,
                                                .merges = merges,
                                                .on_tensor_cores = scene->on_tensor_cores,
                                                .q_heads = scene->q_heads,
                                                .kv_heads = scene->kv_heads,
                                                .head_dim = scene->head_dim,
                                                .per_kv = scene->per_kv,
                                                .q_before = scene->q_before,
                                                .window = scene->window,
                                                .q_norm = got->q_norm,
                                                .k_norm = got->k_norm,
                                                .epsilon = 1e-5f,
                                                .cosines = got->cosines,
                                                .sines = got->sines,
                                                .half = scene->half,
                                                .query_scale = QUERY_SCALE,
                                                .q = {got->q, q},
                                                .k = {got->k, kv},
                                                .v = {got->v, kv},
                                                .q_bias = got->q_bias,
                                                .k_bias = got->k_bias,
                                                .v_bias = got->v_bias,
                                                .kv = view_of(got, 0),
                                                .unit_bytes = got->pool.unit_bytes,
                                                .out = {got->out, q + GAP, MODEL_F32},
                                                .scratch = scratch};
    size_t merged = 0;
    kernels_store(NULL, &attention);
    if (stored != NULL) {
        assert_memory_equal(stored->q, got->q, got->tokens * q * sizeof(float));
        assert_memory_equal(stored->pool.memory, got->pool.memory, got->pool.stride_bytes * BLOCKS);
    }
    for (size_t i = 0; i < plan.rounds_count; i++) {
        kernels_attend(NULL, &attention, &plan.rounds[i]);
        merged += plan.rounds[i].merges > 0;
    }
    mem_free(scratch);
    return merged;
}

static void assert_same_results(const struct stage *want, const struct stage *got)
{
    const struct scene *scene = got->scene;
    const size_t q = scene->q_heads * scene->head_dim;
    for (size_t i = 0; i < got->tokens * (q + GAP); i++) {
        if (memcmp(&want->out[i], &got->out[i], sizeof(float)) != 0)
            fail_msg("type %d, head_dim %zu, token %zu, float %zu: %a, not %a", scene->type, scene->head_dim,
                     i / (q + GAP), i % (q + GAP), (double)got->out[i], (double)want->out[i]);
    }
}

static void check_scene(const struct scene *scene)
{
    struct stage *want = stage_new(scene), *got = stage_new(scene);
    cpu_store(want);
    cpu_attend(want);
    (void)gpu_attend(got, want);
    assert_same_results(want, got);
    stage_free(want);
    stage_free(got);
}

enum { PLENTY = 256 };

static void one_token_of_each_stream(void **state)
{
    (void)state;
    static const uint32_t positions[] = {0, 255, 256, 700};
    for (size_t i = 0; i < COUNT_OF(TYPES) * COUNT_OF(positions); i++) {
        struct scene scene = {.type = TYPES[i % COUNT_OF(TYPES)],
                              .head_dim = 64,
                              .half = 32,
                              .q_heads = 3,
                              .kv_heads = 1,
                              .per_kv = 3,
                              .stretch = {{1, positions[i / COUNT_OF(TYPES)], 1}, {0, 270, 1}},
                              .bias = i % 2 == 0};
        check_scene(&scene);
        scene.scratch_rows = PLENTY; /* spans apart */
        check_scene(&scene);
        scene.q_heads = scene.kv_heads = 2;
        scene.per_kv = 1;
        check_scene(&scene);
    }
}

static void eight_tokens_of_a_stream(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT_OF(TYPES); i++) {
        struct scene scene = {.type = TYPES[i],
                              .head_dim = 32,
                              .half = 16,
                              .q_heads = 4,
                              .kv_heads = 1,
                              .per_kv = 4,
                              .stretch = {{1, 508, 8}, {1, 516, 3}, {0, 0, 8}, {0, 8, 1}}};
        check_scene(&scene);
        scene.scratch_rows = PLENTY;
        check_scene(&scene);
    }
}

/* Scratch memory has room for all, or it takes several rounds. */
static void decoding_rows_between_prompt_rows(void **state)
{
    (void)state;
    struct scene scene = {.type = DECODER_KV_F16,
                          .head_dim = 32,
                          .half = 16,
                          .q_heads = 4,
                          .kv_heads = 2,
                          .per_kv = 2,
                          .stretch = {{0, 506, 3}, {1, 600, 1}, {0, 509, 8}, {0, 517, 1}},
                          .scratch_rows = 7};
    check_scene(&scene);
    scene.scratch_rows = PLENTY;
    check_scene(&scene);
}

/* Windows that end within the span, in the one before, and two before; each head normed by itself. */
static void windows_and_normed_heads(void **state)
{
    (void)state;
    static const uint32_t windows[] = {1, 3, 8, 100, 256, 300};
    for (size_t i = 0; i < COUNT_OF(windows) * COUNT_OF(TYPES); i++) {
        struct scene scene = {.type = TYPES[i % COUNT_OF(TYPES)],
                              .head_dim = 24,
                              .half = 12,
                              .q_heads = 2,
                              .kv_heads = 1,
                              .per_kv = 2,
                              .stretch = {{1, 516, 8}, {0, 259, 1}},
                              .window = windows[i / COUNT_OF(TYPES)],
                              .norms = true,
                              .bias = i % 2 == 0};
        check_scene(&scene);
        scene.scratch_rows = PLENTY;
        check_scene(&scene);
    }
}

/* q heads 5 to 9 of a model where four have one kv head: kv heads 1 and 2, the first of which lacks one. */
static void a_rank_may_begin_within_a_group_of_heads(void **state)
{
    (void)state;
    struct scene scene = {.type = DECODER_KV_F16,
                          .head_dim = 16,
                          .half = 8,
                          .q_heads = 5,
                          .kv_heads = 2,
                          .per_kv = 4,
                          .q_before = 1,
                          .stretch = {{0, 100, 1}, {1, 3, 1}}};
    check_scene(&scene);
    scene.stretch[0].count = 6;
    check_scene(&scene);
}

static void heads_of_all_sizes(void **state)
{
    (void)state;
    static const size_t dims[][2] = {{8, 4}, {24, 8}, {80, 40}, {128, 32}, {160, 0}, {256, 128}}; /* dims, half */
    for (size_t i = 0; i < COUNT_OF(dims) * COUNT_OF(TYPES); i++) {
        struct scene scene = {.type = TYPES[i % COUNT_OF(TYPES)],
                              .head_dim = dims[i / COUNT_OF(TYPES)][0],
                              .half = dims[i / COUNT_OF(TYPES)][1],
                              .q_heads = 2,
                              .kv_heads = 1,
                              .per_kv = 2,
                              .stretch = {{1, 258, 1}},
                              .scratch_rows = i % 2 == 0 ? PLENTY : 0};
        check_scene(&scene);
        scene.stretch[0].count = 3;
        check_scene(&scene);
    }
}

/* ── tensor cores ────────────────────────────────────────────────────────────────────────────────────────────── */

/* Of the head that is farthest from the CPU's, as a share of its length. */
static void assert_near(const struct stage *want, const struct stage *got, double share)
{
    const size_t d = got->scene->head_dim, heads = got->scene->q_heads;
    for (size_t head = 0; head < got->tokens * heads; head++) {
        const size_t first = head * d + head / heads * GAP;
        double apart = 0, length = 0;
        for (size_t i = first; i < first + d; i++) {
            apart += pow(got->out[i] - want->out[i], 2);
            length += pow(want->out[i], 2);
        }
        if (!(sqrt(apart / length) < share))
            fail_msg("token %zu, head %zu is %g from the CPU's", head / heads, head % heads, sqrt(apart / length));
    }
}

/* A prompt in one piece; in chunks, split over several rounds where it is long; and token by token, split. */
static void tensor_cores_give_the_same_bits_in_any_division(void **state)
{
    (void)state;
    static const struct scene scenes[] = {
        {DECODER_KV_F16, 128, .q_heads = 7, .kv_heads = 1, .per_kv = 7, .stretch = {{0, 507, 10}, {1, 0, 2}}},
        {DECODER_KV_BF16, 64, .q_heads = 5, .kv_heads = 2, .per_kv = 4, .q_before = 1, .stretch = {{1, 510, 6}}},
        {DECODER_KV_BF16, 128, .q_heads = 2, .kv_heads = 1, .per_kv = 2, .stretch = {{0, 552, 6}}, .window = 300},
        {DECODER_KV_F16, 64, .q_heads = 1, .kv_heads = 1, .per_kv = 1, .stretch = {{0, 0, 66}, {1, 255, 6}},
         .window = 9}};
    static const struct tensor_rounding roundings[] = {TENSOR_A100, TENSOR_H100};
    for (size_t i = 0; i < COUNT_OF(scenes); i++) {
        struct scene scene = scenes[i];
        scene.on_tensor_cores = true;
        tensor_rounding = roundings[i % 2];
        struct stage *want = stage_new(&scene), *whole = stage_new(&scene);
        cpu_store(want);
        cpu_attend(want);
        assert_int_equal(gpu_attend(whole, want), 0);
        assert_near(want, whole, scene.type == DECODER_KV_F16 ? 1e-3 : 8e-3);
        scene.scratch_rows = 9;
        for (scene.chunk = 1; scene.chunk <= 4; scene.chunk += 3) {
            struct stage *divided = stage_new(&scene);
            assert_true(gpu_attend(divided, NULL) > 1 || (scene.chunk > 1 && scene.window > 0));
            assert_same_results(whole, divided);
            stage_free(divided);
        }
        stage_free(want);
        stage_free(whole);
    }
}

static void numbers_too_large_for_f16_spoil_no_token(void **state)
{
    (void)state;
    const struct scene scene = {
        DECODER_KV_F16, 64, .q_heads = 1, .kv_heads = 1, .per_kv = 1, .stretch = {{0, 3, 2}}, .on_tensor_cores = true};
    struct stage *plain = stage_new(&scene), *large = stage_new(&scene);
    large->q[64] = large->k[64] = large->v[64] = 1e7f; /* of the second token */
    (void)gpu_attend(plain, NULL);
    (void)gpu_attend(large, NULL);
    assert_memory_equal(plain->out, large->out, 64 * sizeof(float));
    assert_true(isfinite(large->out[64 + GAP]));
    stage_free(plain);
    stage_free(large);
}

static int setup(void **state)
{
    (void)state;
    const struct backend *paths[PATHS_MAX];
    (void)cpu_backends(paths, PATHS_MAX);
    cpu = paths[0];
    (void)float_mode_enter();
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_token_of_each_stream),
        cmocka_unit_test(eight_tokens_of_a_stream),
        cmocka_unit_test(windows_and_normed_heads),
        cmocka_unit_test(a_rank_may_begin_within_a_group_of_heads),
        cmocka_unit_test(heads_of_all_sizes),
        cmocka_unit_test(decoding_rows_between_prompt_rows),
        cmocka_unit_test(tensor_cores_give_the_same_bits_in_any_division),
        cmocka_unit_test(numbers_too_large_for_f16_spoil_no_token),
    };
    return cmocka_run_group_tests(tests, setup, NULL);
}
