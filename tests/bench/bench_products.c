/* bench_products: how near the products of a prompt's tokens come to the most that one core's dot product can do.
 *
 * The peaks are of registers alone: AVX2's vpmaddubsw, vpmaddwd and vpaddd, which any bytes allow, or on the path avx512 VNNI's
 * vpdpbusd; and AVX2's vpmaddubsw and vpaddw, which small numbers allow; for BF16, AVX2's vfmadd231ps. A round measures both and then each type, by the thread's own time, so that other work
 * on the machine counts for little; medians are printed, one line of logfmt a type. A multiplication and its addition
 * are one operation. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "base/rng.h"
#include "tests/bench/stepper.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/cpu/inline.h"
#include "worker/engine/compute/probe.h"
#include "worker/engine/compute/weights.h"
#include "worker/engine/threads/float_mode.h"

enum { ROUNDS_MAX = 1000 };

struct bench_options {
    int64_t rows, columns, tokens, rounds;
    const char *path;
};

static const struct opts_entry ENTRIES[] = {
    {"rows", 0, OPTS_INT, offsetof(struct bench_options, rows), "2048", 1, 65536, NULL, "N", "outputs of a matrix"},
    {"columns", 0, OPTS_INT, offsetof(struct bench_options, columns), "2048", 256, 65536, NULL, "N",
     "inputs, a multiple of 256"},
    {"tokens", 0, OPTS_INT, offsetof(struct bench_options, tokens), "512", 1, 8192, NULL, "N", "tokens of a prompt"},
    {"rounds", 'r', OPTS_INT, offsetof(struct bench_options, rounds), "9", 1, ROUNDS_MAX, NULL, "N",
     "rounds; medians are printed"},
    {"path", 0, OPTS_TEXT, offsetof(struct bench_options, path), NULL, 0, 0, NULL, "NAME",
     "kernels, as shoal run --cpu takes them"},
};
static const struct opts OPTS = {.usage = "bench_products [options]",
                                 .summary = "Measures products of many tokens beside the peak of the dot product.",
                                 .entries = ENTRIES,
                                 .entries_count = COUNT_OF(ENTRIES)};

static double thread_now_s(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec * 1e-9;
}

/* ── peaks ───────────────────────────────────────────────────────────────────────────────────────────────────── */

enum { PEAK_STEPS = 2000000, PEAK_SUMS = 10 };

#if defined(__x86_64__)
#include <immintrin.h>

/* The empty assembler statements keep the compiler from making one product serve all steps. */
#define PEAK_FUNCTION(name, add, product)                                                                              \
    __attribute__((target("avx2"))) static void name(void)                                                             \
    {                                                                                                                  \
        const __m256i ones = _mm256_set1_epi16(1);                                                                     \
        __m256i sums[PEAK_SUMS], w = _mm256_set1_epi8(1), a = _mm256_set1_epi8(1);                                     \
        KERNEL_UNROLL                                                                                                  \
        for (int i = 0; i < PEAK_SUMS; i++)                                                                            \
            sums[i] = ones;                                                                                            \
        for (int step = 0; step < PEAK_STEPS; step++) {                                                                \
            KERNEL_UNROLL                                                                                              \
            for (int i = 0; i < PEAK_SUMS; i++) {                                                                      \
                __asm__ volatile("" : "+x"(w), "+x"(a));                                                               \
                sums[i] = add(sums[i], product);                                                                       \
            }                                                                                                          \
        }                                                                                                              \
        KERNEL_UNROLL                                                                                                  \
        for (int i = 0; i < PEAK_SUMS; i++)                                                                            \
            __asm__ volatile("" : : "x"(sums[i]));                                                                     \
    }

PEAK_FUNCTION(peak_wide, _mm256_add_epi32, _mm256_madd_epi16(_mm256_maddubs_epi16(w, a), ones))
PEAK_FUNCTION(peak_narrow, _mm256_add_epi16, _mm256_maddubs_epi16(w, a))

__attribute__((target("avx512f,avx512vnni"))) static void peak_vnni(void)
{
    __m512i sums[PEAK_SUMS], w = _mm512_set1_epi8(1), a = _mm512_set1_epi8(1);
    KERNEL_UNROLL
    for (int i = 0; i < PEAK_SUMS; i++)
        sums[i] = _mm512_set1_epi32(i);
    for (int step = 0; step < PEAK_STEPS / 2; step++) { /* of twice the width */
        KERNEL_UNROLL
        for (int i = 0; i < PEAK_SUMS; i++)
            __asm__ volatile("vpdpbusd %2, %1, %0" : "+v"(sums[i]) : "v"(w), "v"(a));
    }
}

__attribute__((target("avx2,fma"))) static void peak_floats(void)
{
    __m256 sums[PEAK_SUMS], w = _mm256_set1_ps(1), a = _mm256_set1_ps(1);
    KERNEL_UNROLL
    for (int i = 0; i < PEAK_SUMS; i++)
        sums[i] = w;
    for (int step = 0; step < PEAK_STEPS * 4; step++) { /* of 8 lanes */
        KERNEL_UNROLL
        for (int i = 0; i < PEAK_SUMS; i++)
            __asm__ volatile("vfmadd231ps %2, %1, %0" : "+x"(sums[i]) : "x"(w), "x"(a));
    }
}

/* Operations per second. */
static double peak(void (*function)(void))
{
    const double begin = thread_now_s();
    function();
    return 32.0 * PEAK_SUMS * PEAK_STEPS / (thread_now_s() - begin);
}
#endif

/* ── products ────────────────────────────────────────────────────────────────────────────────────────────────── */

struct product {
    struct backend_matrix matrix;
    uint8_t *memory;
    double rates[ROUNDS_MAX];
};

static void product_open(struct product *product, struct rng *rng, enum model_type type, size_t rows, size_t columns)
{
    const size_t bytes = rows * columns / model_type_block(type) * model_type_block_bytes(type);
    uint8_t *raw = mem_alloc(bytes);
    probe_weights(rng, type, raw, bytes);
    product->memory = mem_alloc(weights_matrix_bytes(type, rows, columns) + 64);
    const struct model_tensor tensor = {.data = raw, .type = type, .rows = rows, .columns = columns};
    weights_pack(&tensor, backend_line(product->memory), &product->matrix);
    mem_free(raw);
}

/* What a thread of the decoder takes at a time: a few packs, all tokens. */
static double product_run(const struct product *product, const struct backend *backend, struct backend_matmul call)
{
    const struct backend_matrix *matrix = &product->matrix;
    const double begin = thread_now_s();
    call.matrix = matrix;
    for (size_t pack = 0; pack < matrix->packs; pack += 4)
        backend->matmul(&call, pack, MIN_OF(pack + 4, matrix->packs));
    return (double)(call.token_last * matrix->rows * matrix->columns) / (thread_now_s() - begin);
}

static void run(const struct bench_options *options, const struct backend *backend)
{
    const size_t rows = (size_t)options->rows, columns = (size_t)options->columns, tokens = (size_t)options->tokens;
    const size_t blocks = columns / BACKEND_BLOCK, tiles = backend_tiles_bytes(backend, tokens, columns);
    struct rng rng;
    rng_init(&rng, 7);
    uint8_t *tiles_memory = mem_alloc(tiles + 64);
    const struct backend_act act = {.columns = columns,
                                    .q = mem_new_array(int8_t, tokens * columns),
                                    .d = mem_new_array(float, tokens *blocks),
                                    .dsum = mem_new_array(float, tokens *blocks),
                                    .sum = mem_new_array(int32_t, tokens * blocks),
                                    .pairs = mem_alloc_array(tokens * blocks, sizeof *act.pairs),
                                    .tiles = tiles > 0 ? backend_line(tiles_memory) : NULL};
    float *x = mem_new_array(float, tokens *columns), *y = mem_new_array(float, tokens *rows);
    for (size_t token = 0; token < tokens; token++) {
        for (size_t i = 0; i < columns; i++)
            x[token * columns + i] = (float)(rng_unit(&rng) * 4.0 - 2.0);
        backend->quantize(&act, token, x + token * columns);
    }
    struct product *products = mem_new_array(struct product, MODEL_TYPE_COUNT);
    for (int type = 0; type < MODEL_TYPE_COUNT; type++) {
        if (backend_type_is_integer((enum model_type)type) || type == MODEL_BF16 || type == MODEL_FP8)
            product_open(&products[type], &rng, (enum model_type)type, rows, columns);
    }
    const struct backend_matmul call = {
        .act = &act, .x = x, .x_stride = columns, .token_last = tokens, .y = y, .y_stride = rows};
    double wide[ROUNDS_MAX] = {0}, narrow[ROUNDS_MAX] = {0}, floats[ROUNDS_MAX] = {0};
    for (int64_t round = 0; round < options->rounds; round++) {
#if defined(__x86_64__)
        wide[round] = peak(strcmp(backend->name, "avx512") == 0 ? peak_vnni : peak_wide);
        narrow[round] = peak(peak_narrow);
        floats[round] = peak(peak_floats);
#endif
        for (int type = 0; type < MODEL_TYPE_COUNT; type++) {
            if (products[type].memory != NULL)
                products[type].rates[round] = product_run(&products[type], backend, call);
        }
    }
    const size_t rounds = (size_t)options->rounds;
    const double peaks[] = {stepper_median(wide, rounds), stepper_median(narrow, rounds),
                            stepper_median(floats, rounds)};
    printf("path=%s rows=%zu columns=%zu tokens=%zu peak_gops=%.1f peak_16_bit_gops=%.1f peak_float_gops=%.1f\n",
           backend->name, rows, columns, tokens, peaks[0] * 1e-9, peaks[1] * 1e-9, peaks[2] * 1e-9);
    for (int type = 0; type < MODEL_TYPE_COUNT; type++) {
        if (products[type].memory == NULL)
            continue;
        const double rate = stepper_median(products[type].rates, rounds);
        printf("type=%s gops=%.1f share_of_peak=%.2f share_of_16_bit_peak=%.2f\n",
               model_type_name((enum model_type)type), rate * 1e-9,
               rate / peaks[backend_type_is_integer((enum model_type)type) ? 0 : 2], rate / peaks[1]);
        mem_free(products[type].memory);
    }
    mem_free(products);
    void *const memory[] = {act.q, act.d, act.dsum, act.sum, act.pairs, tiles_memory, x, y};
    for (size_t i = 0; i < COUNT_OF(memory); i++)
        mem_free(memory[i]);
}

int main(int argc, char **argv)
{
    struct bench_options options = {0};
    struct error error = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!opts_take(&OPTS, "bench_products", argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    const struct backend *backend;
    if (cpu_backend(options.path, &backend, &error) != STATUS_OK)
        stepper_die(&error);
    const unsigned mode = float_mode_enter();
    options.columns -= options.columns % 256;
    run(&options, backend);
    float_mode_leave(mode);
    return 0;
}
