/* The GPU's kernels give the CPU's bits. They run here as the same text that nvcc compiles, on the host's stand-in for
 * a GPU (tests/support/device_host.h), against plain C; every comparison is of bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#include "tests/unit/worker/kernel_data.h"
#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/sampler.h"
#include "worker/engine/threads/float_mode.h"

static const struct backend *cpu;
static const size_t TOKENS[] = {1, 3, 8, 9, 40};

static void assert_same(const void *want, const void *got, size_t count, const char *what)
{
    const uint32_t *a = want, *b = got;
    for (size_t i = 0; i < count; i++) {
        if (a[i] != b[i])
            fail_msg("%s: at %zu %a, not %a", what, i, (double)half_bits_float(b[i]), (double)half_bits_float(a[i]));
    }
}

/* ── matrix products ─────────────────────────────────────────────────────────────────────────────────────────── */

enum { GAP = 3 }; /* floats between rows of outputs, which stay as they are */

/* Some matrices with one input. */
struct set {
    struct model_tensor tensor[KERNELS_PRODUCTS_MAX];
    struct packed packed[KERNELS_PRODUCTS_MAX];
    struct backend_matmul call[KERNELS_PRODUCTS_MAX];
    float *want[KERNELS_PRODUCTS_MAX], *got[KERNELS_PRODUCTS_MAX];
    size_t count, tokens;
    float *x;
    struct backend_act act;
};

static void set_open(struct set *set, struct rng *rng, size_t columns, size_t tokens, bool integer)
{
    *set = (struct set){.tokens = tokens};
    set->x = random_floats(rng, tokens * columns, 3.0f);
    if (!integer)
        return;
    set->act = act_new(tokens, columns);
    for (size_t t = 0; t < tokens; t++)
        cpu->quantize(&set->act, t, set->x + t * columns);
}

static void set_add(struct set *set, struct rng *rng, enum model_type type, size_t rows, size_t columns, bool add)
{
    const size_t i = set->count++, stride = rows + GAP;
    set->tensor[i] = random_tensor(rng, type, rows, columns);
    set->packed[i] = packed_of(&set->tensor[i]);
    set->want[i] = random_floats(rng, set->tokens * stride, 1.0f);
    set->got[i] = mem_dup(set->want[i], set->tokens * stride * sizeof(float));
    set->call[i] = (struct backend_matmul){.matrix = &set->packed[i].matrix,
                                           .act = &set->act,
                                           .x = set->x,
                                           .x_stride = columns,
                                           .token_last = set->tokens,
                                           .y_stride = stride,
                                           .add = add};
}

/* Runs both, compares, and frees all. */
static void set_check(struct set *set)
{
    for (size_t i = 0; i < set->count; i++) {
        set->call[i].y = set->want[i];
        cpu->matmul(&set->call[i], 0, set->packed[i].matrix.packs);
        set->call[i].y = set->got[i];
    }
    kernels_multiply(NULL, set->call, set->count);
    for (size_t i = 0; i < set->count; i++) {
        char what[80];
        (void)snprintf(what, sizeof what, "%s [%zu][%zu], %zu tokens", model_type_name(set->tensor[i].type),
                       set->tensor[i].rows, set->tensor[i].columns, set->tokens);
        assert_same(set->want[i], set->got[i], set->tokens * set->call[i].y_stride, what);
        mem_free((void *)set->tensor[i].data);
        mem_free(set->packed[i].memory);
        mem_free(set->want[i]);
        mem_free(set->got[i]);
    }
    mem_free(set->x);
    if (set->act.q != NULL)
        act_free(&set->act);
}

static void check_product(struct rng *rng, enum model_type type, size_t rows, size_t columns, size_t tokens, bool add)
{
    struct set set;
    columns = whole_blocks(type, columns);
    set_open(&set, rng, columns, tokens, backend_type_is_integer(type));
    set_add(&set, rng, type, rows, columns, add);
    set_check(&set);
}

static void products_have_the_cpus_bits_at_every_m(void **state)
{
    (void)state;
    struct rng rng;
    rng_init(&rng, 1);
    for (int type = 0; types_run_on_devices((enum model_type)type); type++) {
        for (size_t m = 0; m < COUNT_OF(TOKENS); m++) {
            check_product(&rng, (enum model_type)type, 37, 96, TOKENS[m], false);
            check_product(&rng, (enum model_type)type, 16, 352, TOKENS[m], true);
        }
        check_product(&rng, (enum model_type)type, 1, 32, 2, false);
        check_product(&rng, (enum model_type)type, 50, 1120, 5, true); /* longer than what is in flight */
        check_product(&rng, (enum model_type)type, 50, 1120, 20, false);
    }
    static const size_t columns[] = {1, 3, 31, 172, 577};
    for (size_t i = 0; i < COUNT_OF(columns); i++) {
        for (size_t m = 0; m < COUNT_OF(TOKENS); m++) {
            check_product(&rng, MODEL_F32, 18, columns[i], TOKENS[m], false);
            check_product(&rng, MODEL_F16, 18, columns[i], TOKENS[m], true);
            check_product(&rng, MODEL_BF16, 18, columns[i], TOKENS[m], false);
        }
    }
}

/* Enough outputs and tokens for each kind of tile that prompts get: 64 × 64, 64 × 128. */
static void prompts_have_the_same_bits(void **state)
{
    (void)state;
    struct rng rng;
    rng_init(&rng, 2);
    for (int type = 0; types_run_on_devices((enum model_type)type); type++) {
        check_product(&rng, (enum model_type)type, 64 * 100 - 21, 96, 40, false);
        check_product(&rng, (enum model_type)type, 128 * 50 - 21, 160, 129, false);
    }
    check_product(&rng, MODEL_Q5_K, 64 * 100 - 21, 512, 33, true); /* stages of two heads */
}

static void products_share_an_input(void **state)
{
    (void)state;
    struct rng rng;
    rng_init(&rng, 3);
    for (size_t m = 0; m < COUNT_OF(TOKENS); m++) {
        struct set set;
        set_open(&set, &rng, 64, TOKENS[m], true);
        set_add(&set, &rng, MODEL_Q4_0, 70, 64, false);
        set_add(&set, &rng, MODEL_Q8_0, 17, 64, false); /* another type between two of one */
        set_add(&set, &rng, MODEL_Q4_0, 33, 64, true);
        set_check(&set);
        set_open(&set, &rng, 40, TOKENS[m], false);
        set_add(&set, &rng, MODEL_F16, 70, 40, false);
        set_add(&set, &rng, MODEL_F16, 17, 40, true);
        set_add(&set, &rng, MODEL_F32, 33, 40, false);
        set_check(&set);
    }
}

/* Every weight and activation at its end. */
static void integer_sums_do_not_overflow(void **state)
{
    (void)state;
    static const enum model_type types[] = {MODEL_Q8_0, MODEL_Q4_0, MODEL_Q4_1};
    struct rng rng;
    rng_init(&rng, 4);
    for (size_t i = 0; i < COUNT_OF(types) * COUNT_OF(TOKENS); i++) {
        const enum model_type type = types[i % COUNT_OF(types)];
        struct set set;
        set_open(&set, &rng, 64, TOKENS[i / COUNT_OF(types)], true);
        memset(set.x, 0, 64 * sizeof(float)); /* a token of zeros */
        cpu->quantize(&set.act, 0, set.x);
        memset(set.act.q + 64, 127, (set.tokens - 1) * 64);
        for (size_t b = 2; b < set.tokens * 2; b++)
            set.act.sum[b] = 32 * 127;
        set_add(&set, &rng, type, 16, 64, false);
        uint8_t *data = set.packed[0].matrix.data;
        const size_t head = type == MODEL_Q4_1 ? 64 : 32, bytes = set.packed[0].matrix.pack_bytes / 2;
        for (size_t b = 0; b < 2; b++)
            memset(data + b * bytes + head, type == MODEL_Q8_0 ? 0x80 : b == 0 ? 0xff : 0, bytes - head);
        set_check(&set);
    }
}

/* ── rows ────────────────────────────────────────────────────────────────────────────────────────────────────── */

static void embeddings_are_the_matrixs_rows(void **state)
{
    (void)state;
    static const uint32_t ids[] = {0, 34, 16, 5, 34};
    struct rng rng;
    rng_init(&rng, 5);
    for (int type = 0; types_run_on_devices((enum model_type)type); type++) {
        const size_t columns = whole_blocks((enum model_type)type, 275);
        const struct model_tensor tensor = random_tensor(&rng, (enum model_type)type, 35, columns);
        struct packed packed = packed_of(&tensor);
        float *want = mem_new_array(float, COUNT_OF(ids) * columns),
              *got = mem_new_array(float, COUNT_OF(ids) * columns);
        for (size_t i = 0; i < COUNT_OF(ids); i++)
            cpu->gather(&packed.matrix, ids[i], want + i * columns);
        kernels_embed(NULL, &packed.matrix, ids, COUNT_OF(ids), 0.0f, got);
        assert_same(want, got, COUNT_OF(ids) * columns, model_type_name((enum model_type)type));
        mem_free((void *)tensor.data);
        mem_free(packed.memory);
        mem_free(want);
        mem_free(got);
    }
}

/* rows: which of x's, or NULL. */
static void check_prepare(struct rng *rng, size_t columns, bool norm, const uint32_t *rows, bool out, bool integer)
{
    enum { COUNT = 4, X_ROWS = 6 };
    float *x = random_floats(rng, X_ROWS * columns, 5.0f), *weight = random_floats(rng, columns, 1.0f);
    float *want = mem_new_array(float, COUNT *columns), *got = mem_dup(want, COUNT * columns * sizeof(float));
    struct backend_act want_act = act_new(COUNT, columns), got_act = act_new(COUNT, columns);
    memset(x, 0, 32 * sizeof(float) < columns * sizeof(float) ? 32 * sizeof(float) : 0); /* a block of zeros */
    for (size_t i = 0; i < COUNT; i++) {
        const float *row = x + (rows != NULL ? rows[i] : i) * columns;
        if (norm)
            cpu->norm(row, weight, 1e-5f, columns, want + i * columns);
        else
            memcpy(want + i * columns, row, columns * sizeof(float));
        if (integer)
            cpu->quantize(&want_act, i, want + i * columns);
    }
    const struct kernels_rows call = {.x = x,
                                      .rows = rows,
                                      .count = COUNT,
                                      .columns = columns,
                                      .norm = norm ? weight : NULL,
                                      .epsilon = 1e-5f,
                                      .out = out ? got : NULL,
                                      .act = integer ? &got_act : NULL};
    kernels_prepare(NULL, &call);
    if (out)
        assert_same(want, got, COUNT * columns, "prepared rows");
    if (integer) {
        assert_memory_equal(want_act.q, got_act.q, COUNT * columns);
        assert_same(want_act.d, got_act.d, COUNT * columns / 32, "scales");
        assert_same(want_act.dsum, got_act.dsum, COUNT * columns / 32, "scaled sums");
        assert_same(want_act.sum, got_act.sum, COUNT * columns / 32, "sums");
    }
    mem_free(x);
    mem_free(weight);
    mem_free(want);
    mem_free(got);
    act_free(&want_act);
    act_free(&got_act);
}

static void inputs_are_prepared_with_the_cpus_bits(void **state)
{
    (void)state;
    static const uint32_t rows[] = {5, 0, 3, 3};
    static const size_t columns[] = {32, 64, 576, 4096 + 1056};
    struct rng rng;
    rng_init(&rng, 6);
    for (size_t i = 0; i < COUNT_OF(columns); i++) {
        for (int choice = 0; choice < 8; choice++)
            check_prepare(&rng, columns[i], choice & 1, choice & 2 ? rows : NULL, choice & 4, true);
    }
    for (size_t n = 1; n < 5000; n = n * 3 + 1)
        check_prepare(&rng, n, true, rows, true, false);
}

static void check_gate(enum model_act act, void (*on_cpu)(float *gate, const float *up, size_t n))
{
    enum { TOKENS_COUNT = 3, COLUMNS = 333, GATE = COLUMNS + 5, UP = COLUMNS + 2 };
    struct rng rng;
    rng_init(&rng, 7);
    float *gate = random_floats(&rng, TOKENS_COUNT * GATE, 20.0f), *up = random_floats(&rng, TOKENS_COUNT * UP, 3.0f);
    static const float ends[] = {-1000.0f, 1000.0f, 0.0f, -0.0f, -88.5f, 87.5f, -87.0f, 1e-30f, -1e-38f, 1e-42f, 1e30f};
    memcpy(gate, ends, sizeof ends);
    float *got = mem_dup(gate, TOKENS_COUNT * GATE * sizeof(float));
    for (size_t t = 0; t < TOKENS_COUNT; t++)
        on_cpu(gate + t * GATE, up + t * UP, COLUMNS);
    kernels_activate(NULL, act, (struct kernels_floats){got, GATE}, (struct kernels_floats){up, UP},
                     (struct kernels_out){got, GATE, MODEL_F32}, COLUMNS, TOKENS_COUNT);
    assert_same(gate, got, TOKENS_COUNT * GATE, "a gate");
    mem_free(gate);
    mem_free(up);
    mem_free(got);
}

static void gates_have_the_cpus_bits(void **state)
{
    (void)state;
    check_gate(MODEL_ACT_SILU, cpu->swiglu);
    check_gate(MODEL_ACT_GELU, cpu->geglu);
}

/* Equals, infinities and what is no number, anywhere in the row. */
static void the_largest_value_is_the_cpus(void **state)
{
    (void)state;
    enum { ROWS = 7, COLUMNS = 1031 };
    static const float ends[] = {NAN, INFINITY, -INFINITY, 2.0f};
    struct rng rng;
    rng_init(&rng, 8);
    float *values = random_floats(&rng, (size_t)ROWS * COLUMNS, 1.0f);
    uint32_t got[ROWS];
    const struct kernels_draw greedy[ROWS] = {0};
    struct kernels_adjust none;
    const struct kernels_sampling sampling = {
        .logits = {values, COLUMNS}, .rows = ROWS, .vocab = COLUMNS, .draws = greedy, .adjusts = &none, .ids = got};
    for (int round = 0; round < 40; round++) {
        for (int i = 0; i < 20; i++) /* ties and holes first, since what follows ends all draws */
            values[rng_below(&rng, ROWS * COLUMNS)] = ends[3 - rng_below(&rng, (uint64_t)(1 + round / 10))];
        for (size_t i = 0; i < COLUMNS; i++) /* none, and none but the smallest */
            values[i] = round % 2 == 0 || i < 5 ? NAN : -INFINITY;
        kernels_sample(NULL, &sampling);
        for (size_t row = 0; row < ROWS; row++)
            assert_int_equal(got[row], sampler_can_draw(values + row * COLUMNS, COLUMNS)
                                           ? cpu->argmax(values + row * COLUMNS, COLUMNS)
                                           : KERNELS_UNDRAWN);
    }
    mem_free(values);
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
        cmocka_unit_test(products_have_the_cpus_bits_at_every_m),
        cmocka_unit_test(prompts_have_the_same_bits),
        cmocka_unit_test(products_share_an_input),
        cmocka_unit_test(integer_sums_do_not_overflow),
        cmocka_unit_test(embeddings_are_the_matrixs_rows),
        cmocka_unit_test(inputs_are_prepared_with_the_cpus_bits),
        cmocka_unit_test(gates_have_the_cpus_bits),
        cmocka_unit_test(the_largest_value_is_the_cpus),
    };
    return cmocka_run_group_tests(tests, setup, NULL);
}
