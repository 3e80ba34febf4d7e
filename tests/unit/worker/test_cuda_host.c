/* The host's stand-in for a GPU (tests/support/device_host.h) must be as strict as a device, or the tests of kernels
 * mean little: a barrier that is missing shows, a thread that misses one is named, copies come when they are waited
 * for, and an mma is the product that PTX describes. The kernels here are small and partly wrong. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/support/device_host.h"
#include "worker/engine/compute/cuda/device.h"

enum { THREADS = 64, BLOCKS = 2 };

struct numbers {
    unsigned at[THREADS];
};

struct call {
    unsigned *out; /* [BLOCKS][THREADS] */
    const uint8_t *from;
    int32_t *sums; /* [16][8] */
    unsigned meets;
};

/* Everyone gets its neighbours' numbers: only if all have written before any reads. */
KERNEL(neighbours, call, THREADS, 1)
{
    SHARED(numbers, shared);
    const unsigned thread = thread_index();
    shared->at[thread] = thread;
    if (p->meets)
        meet();
    p->out[block_x() * THREADS + thread] =
        shared->at[(thread + 1) % THREADS] * 1000 + shared->at[(thread + THREADS - 1) % THREADS];
}

static unsigned right_ones(unsigned meets)
{
    unsigned out[BLOCKS * THREADS], right = 0;
    struct call call = {.out = out, .meets = meets};
    LAUNCH(neighbours, BLOCKS, 1, 1, THREADS, sizeof(struct numbers), &call, NULL);
    for (unsigned i = 0; i < BLOCKS * THREADS; i++)
        right += out[i] == (i + 1) % THREADS * 1000 + (i + THREADS - 1) % THREADS;
    return right;
}

static void a_missing_barrier_shows(void **state)
{
    (void)state;
    assert_int_equal(right_ones(1), BLOCKS * THREADS);
    assert_int_equal(right_ones(0), BLOCKS); /* the thread that comes last in each */
}

KERNEL(misses, call, THREADS, 1)
{
    if (thread_index() != 40)
        meet();
    p->out[thread_index()] = 0;
}

static void a_thread_that_misses_a_barrier_is_named(void **state)
{
    (void)state;
    int ends[2], status;
    char text[200] = {0};
    assert_int_equal(pipe(ends), 0);
    const pid_t child = fork();
    if (child == 0) {
        unsigned out[THREADS];
        struct call call = {.out = out};
        (void)signal(SIGABRT, SIG_DFL);
        (void)dup2(ends[1], STDERR_FILENO);
        LAUNCH(misses, 1, 1, 1, THREADS, 0, &call, NULL);
        _exit(0);
    }
    (void)close(ends[1]);
    assert_true(read(ends[0], text, sizeof text - 1) > 0);
    (void)close(ends[0]);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    assert_non_null(strstr(text, "thread 40 ended"));
}

struct two {
    ALIGNED(16) uint8_t bytes[2][16];
};

/* out: what stands there before a wait, after waiting for the first group, and after the second. */
KERNEL(copies, call, 32, 1)
{
    SHARED(two, shared);
    if (thread_index() == 0) {
        for (unsigned i = 0; i < 2; i++) {
            copy_async_16(shared->bytes[i], p->from + 16 * i);
            copy_commit();
        }
        for (unsigned i = 0; i < 3; i++) {
            p->out[i] = shared->bytes[0][3] * 1000u + shared->bytes[1][3];
            copy_wait(1 - i % 2);
        }
    }
}

static void copies_come_when_they_are_waited_for(void **state)
{
    (void)state;
    ALIGNED(16) uint8_t from[32];
    unsigned out[3];
    struct call call = {.out = out, .from = from};
    for (unsigned i = 0; i < 32; i++)
        from[i] = (uint8_t)i;
    LAUNCH(copies, 1, 1, 1, 32, sizeof(struct two), &call, NULL);
    assert_int_equal(out[0], 255 * 1000 + 255); /* what a block's memory begins with */
    assert_int_equal(out[1], 3 * 1000 + 255);
    assert_int_equal(out[2], 3 * 1000 + 19);
}

/* Elements where PTX's manual has them: m16n8k32, .s8. */
KERNEL(product, call, 32, 1)
{
    const unsigned group = thread_index() / 4, member = thread_index() % 4;
    int8_t a[16], b[8];
    uint32_t a_words[4], b_words[2];
    int32_t c[4] = {1, 1, 1, 1};
    for (unsigned i = 0; i < 16; i++) {
        const unsigned row = i < 4 || (i >= 8 && i < 12) ? group : group + 8;
        const unsigned column = i < 8 ? member * 4 + (i & 3) : member * 4 + (i & 3) + 16;
        a[i] = (int8_t)p->from[row * 32 + column];
    }
    for (unsigned i = 0; i < 8; i++) {
        const unsigned row = i < 4 ? member * 4 + (i & 3) : member * 4 + (i & 3) + 16;
        b[i] = (int8_t)p->from[16 * 32 + row * 8 + group];
    }
    memcpy(a_words, a, sizeof a);
    memcpy(b_words, b, sizeof b);
    mma_s8(c, a_words, b_words);
    for (unsigned i = 0; i < 4; i++)
        p->sums[(i < 2 ? group : group + 8) * 8 + member * 2 + (i & 1)] = c[i];
}

static void an_mma_is_a_product_of_matrices(void **state)
{
    (void)state;
    uint8_t from[16 * 32 + 32 * 8];
    int32_t sums[16 * 8];
    struct call call = {.from = from, .sums = sums};
    for (unsigned i = 0; i < sizeof from; i++)
        from[i] = (uint8_t)(i * i * 7 + i * 13 + i / 31);
    LAUNCH(product, 1, 1, 1, 32, 0, &call, NULL);
    for (unsigned row = 0; row < 16; row++) {
        for (unsigned column = 0; column < 8; column++) {
            int32_t want = 1;
            for (unsigned k = 0; k < 32; k++)
                want += (int8_t)from[row * 32 + k] * (int8_t)from[16 * 32 + k * 8 + column];
            assert_int_equal(sums[row * 8 + column], want);
        }
    }
}

/* The bits of a chain of 100 random dot products, added up. */
static uint32_t chain_of_dots(bool bf16)
{
    uint32_t random = 1, total = 0, a[TENSOR_LANES][4] = {{0}}, b[TENSOR_LANES][2] = {{0}};
    float c[TENSOR_LANES][4] = {{0}};
    struct tensor_lane lanes[TENSOR_LANES];
    for (unsigned lane = 0; lane < TENSOR_LANES; lane++)
        lanes[lane] = (struct tensor_lane){c[lane], a[lane], b[lane]};
    for (unsigned dot = 0; dot < 100; dot++) {
        for (unsigned i = 0; i < 32; i++) { /* a's first row, then b's first column */
            uint32_t *word = i < 16 ? &a[i / 2 % 4][i / 8 * 2] : &b[i / 2 % 4][i / 8 % 2];
            random = random * 1664525 + 1013904223;
            *word = *word >> 16 | (random & 0xbfff0000) | (bf16 ? 0x3c000000 : 0);
        }
        (bf16 ? tensor_mma_bf16 : tensor_mma_f16)(lanes);
        total += float_bits(c[0][0]);
    }
    return total;
}

/* The numbers were computed with mmasim 2.1.1, a simulator of tensor cores, for Ampere and Hopper. */
static void an_mma_rounds_as_tensor_cores_do(void **state)
{
    (void)state;
    tensor_rounding = (struct tensor_rounding)TENSOR_A100;
    assert_int_equal(chain_of_dots(false), 0x64585117);
    assert_int_equal(chain_of_dots(true), 0xb3f3fd3a);
    tensor_rounding = (struct tensor_rounding)TENSOR_H100;
    assert_int_equal(chain_of_dots(false), 0x645850e7);
    assert_int_equal(chain_of_dots(true), 0xb3f3fd36);
}

static void *launch_often(void *right)
{
    for (unsigned i = 0; i < 200; i++)
        *(unsigned *)right += right_ones(1);
    return NULL;
}

/* Ranks are threads of one process in the tests of groups. */
static void host_threads_launch_side_by_side(void **state)
{
    (void)state;
    pthread_t threads[3];
    unsigned right[3] = {0};
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, launch_often, &right[i]), 0);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
        assert_int_equal(right[i], 200 * BLOCKS * THREADS);
    }
}

static void a_grid_of_nothing_is_an_error(void **state)
{
    (void)state;
    struct call call = {0};
    assert_int_equal(cudaGetLastError(), cudaSuccess);
    LAUNCH(neighbours, 0, 1, 1, THREADS, 0, &call, NULL);
    assert_int_equal(cudaGetLastError(), cudaErrorInvalidConfiguration);
    assert_int_equal(cudaGetLastError(), cudaSuccess);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_missing_barrier_shows),
        cmocka_unit_test(a_thread_that_misses_a_barrier_is_named),
        cmocka_unit_test(copies_come_when_they_are_waited_for),
        cmocka_unit_test(an_mma_rounds_as_tensor_cores_do),
        cmocka_unit_test(an_mma_is_a_product_of_matrices),
        cmocka_unit_test(host_threads_launch_side_by_side),
        cmocka_unit_test(a_grid_of_nothing_is_an_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
