/* cli/preflight/preflight_speed: what memory and kernels of this machine give, all usable cores at once. See preflight.h.
 *
 * The memory figure is a read sweep over 256 MiB, the kernel figure the engine's own 8-bit matrix product with weights
 * that stay in each core's cache: the two floors that a model's steps are measured against. Best of several tries: the
 * machine's ability, not its load. */
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "cli/preflight/preflight.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/threads/pool.h"

enum {
    READ_BYTES = 256 << 20,
    DOT_ROWS = 64,
    DOT_COLUMNS = 512,
    DOT_TOKENS = 128, /* as in prefill */
    DOT_REPEATS = 50,
    Q8_0_PACK_BYTES = 544
};

static const double TRY_FOR_S = 0.25;

struct reading {
    struct pool *pool;
    const uint64_t *words;
    _Atomic uint64_t sink; /* so that the sums are wanted */
};

static void read_all(void *context, unsigned thread)
{
    struct reading *reading = context;
    const struct pool_range range = pool_share(READ_BYTES / 8, thread, pool_threads(reading->pool));
    uint64_t sum[8] = {0};
    for (size_t i = range.first; i + 8 <= range.last; i += 8) {
        for (size_t j = 0; j < 8; j++)
            sum[j] += reading->words[i + j];
    }
    reading->sink += sum[0] + sum[1] + sum[2] + sum[3] + sum[4] + sum[5] + sum[6] + sum[7];
}

/* The largest amount per second of repeated runs. */
static double best_rate(struct pool *pool, pool_function *function, void *context, double amount)
{
    double best = 0;
    const uint64_t end_ns = clock_mono_ns() + (uint64_t)(TRY_FOR_S * 1e9);
    do {
        const uint64_t begin_ns = clock_mono_ns();
        pool_run(pool, function, context);
        const double rate = amount / ((double)(clock_mono_ns() - begin_ns) * 1e-9);
        best = MAX_OF(rate, best);
    } while (clock_mono_ns() < end_ns);
    return best;
}

struct multiplying {
    const struct backend *backend;
    struct backend_matrix matrix;
    struct backend_act act;
    float *y; /* [threads][DOT_TOKENS][DOT_ROWS] */
};

static void multiply(void *context, unsigned thread)
{
    const struct multiplying *multiplying = context;
    struct backend_matmul call = {.matrix = &multiplying->matrix,
                                  .act = &multiplying->act,
                                  .token_last = DOT_TOKENS,
                                  .y = multiplying->y + (size_t)thread * DOT_TOKENS * DOT_ROWS,
                                  .y_stride = DOT_ROWS};
    for (int i = 0; i < DOT_REPEATS; i++)
        multiplying->backend->matmul(&call, 0, multiplying->matrix.packs);
}

static double dot_rate(struct pool *pool)
{
    struct multiplying multiplying = {.matrix = {.type = MODEL_Q8_0,
                                                 .rows = DOT_ROWS,
                                                 .columns = DOT_COLUMNS,
                                                 .packs = DOT_ROWS / BACKEND_PACK,
                                                 .pack_bytes = (size_t)DOT_COLUMNS / BACKEND_BLOCK * Q8_0_PACK_BYTES},
                                      .act = {.columns = DOT_COLUMNS}};
    struct error error;
    if (cpu_backend(NULL, &multiplying.backend, &error) != STATUS_OK)
        return 0;
    const size_t inputs = (size_t)DOT_TOKENS * DOT_COLUMNS, blocks = inputs / BACKEND_BLOCK;
    const size_t weights = multiplying.matrix.packs * multiplying.matrix.pack_bytes;
    uint8_t *memory = mem_alloc(weights + 64);
    multiplying.matrix.data = memory + (64 - (uintptr_t)memory % 64) % 64;
    memset(multiplying.matrix.data, 0x2c, weights); /* scales of 0.07, weights of 44 */
    multiplying.act.q = mem_new_array(int8_t, inputs);
    multiplying.act.d = mem_new_array(float, blocks);
    multiplying.act.dsum = mem_new_array(float, blocks);
    multiplying.act.sum = mem_new_array(int32_t, blocks);
    multiplying.y = mem_new_array(float, (size_t)pool_threads(pool) * DOT_TOKENS * DOT_ROWS);
    memset(multiplying.act.q, 3, inputs);
    const size_t tiles = backend_tiles_bytes(multiplying.backend, DOT_TOKENS, DOT_COLUMNS);
    void *tiles_memory = mem_alloc(tiles + 64);
    multiplying.act.tiles = tiles > 0 ? backend_line(tiles_memory) : NULL;
    double operations = 2.0 * DOT_ROWS * DOT_COLUMNS * DOT_TOKENS * DOT_REPEATS * pool_threads(pool);
    double rate = best_rate(pool, multiply, &multiplying, operations);
    mem_free(memory);
    mem_free(tiles_memory);
    mem_free(multiplying.act.q);
    mem_free(multiplying.act.d);
    mem_free(multiplying.act.dsum);
    mem_free(multiplying.act.sum);
    mem_free(multiplying.y);
    return rate;
}

/* Of all threads of this process. */
static double cpu_seconds(void)
{
    struct timespec used;
    return clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used) == 0 ? (double)used.tv_sec + (double)used.tv_nsec * 1e-9 : 0;
}

void preflight_speed(struct preflight_facts *facts)
{
    struct pool *pool;
    struct error error;
    if (facts->memory_available_bytes < 2 * (uint64_t)READ_BYTES || pool_open(0, 0, &pool, &error) != STATUS_OK)
        return;
    uint64_t *words = mem_alloc(READ_BYTES);
    memset(words, 1, READ_BYTES);
    struct reading reading = {.pool = pool, .words = words};
    const double cpu_s = cpu_seconds();
    const uint64_t begin_ns = clock_mono_ns();
    facts->read_bytes_per_s = best_rate(pool, read_all, &reading, READ_BYTES);
    facts->cores_share =
        (cpu_seconds() - cpu_s) / ((double)(clock_mono_ns() - begin_ns) * 1e-9 * (double)pool_threads(pool));
    facts->dot_ops_per_s = dot_rate(pool);
    mem_free(words);
    pool_close(pool);
}
