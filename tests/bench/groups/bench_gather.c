/* bench_gather: what a gather of the group's own shared mapping costs, beside Open MPI's all-gather and all-reduce of
 * the same bytes: two ranks, rounds of both in turn, in one run. Each rank writes its half of the floats (as a step's
 * products do), gathers, and reads the whole. Two areas take turns, as a layer's do: who writes to one again has met
 * the others behind their reading of it. Build and run: mpirun --bind-to none -np 2 bench_gather
 * The floor is what the same writes and reads cost one core without any waiting; it is printed first. */
#include <fcntl.h>
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "worker/engine/group/group_shm.h"

enum { ROUNDS = 40, FLOATS_MAX = 262144 };

struct way {
    const char *name;
    double best_us[3];
};

struct bench {
    struct group *group;
    float *shared, *own, *whole, *sum;
    unsigned turn;
    int rank;
    double sink;
};

static void produce(const struct bench *bench, float *to, size_t count, float value)
{
    for (size_t i = 0; i < count; i++)
        to[i] = value + (float)bench->rank;
}

static void consume(struct bench *bench, const float *from, size_t count)
{
    float sums[16] = {0};
    for (size_t i = 0; i + 16 <= count; i += 16) {
        for (size_t j = 0; j < 16; j++)
            sums[j] += from[i + j];
    }
    for (size_t j = 0; j < 16; j++)
        bench->sink += (double)sums[j];
}

static void floor_once(struct bench *bench, size_t count)
{
    produce(bench, bench->own, count / 2, 1.0f);
    consume(bench, bench->whole, count);
}

static void shm_once(struct bench *bench, size_t count)
{
    float *area = bench->shared + (size_t)(bench->turn++ % 2) * FLOATS_MAX;
    produce(bench, area + (size_t)bench->rank * (count / 2), count / 2, 1.0f);
    CHECK(bench->group->ops->gather(bench->group) == STATUS_OK);
    consume(bench, area, count);
}

static void mpi_gather_once(struct bench *bench, size_t count)
{
    produce(bench, bench->own, count / 2, 1.0f);
    MPI_Allgather(bench->own, (int)(count / 2), MPI_FLOAT, bench->whole, (int)(count / 2), MPI_FLOAT, MPI_COMM_WORLD);
    consume(bench, bench->whole, count);
}

/* What ranks that sum would need in a gather's place. */
static void mpi_reduce_once(struct bench *bench, size_t count)
{
    produce(bench, bench->whole, count, 1.0f);
    MPI_Allreduce(bench->whole, bench->sum, (int)count, MPI_FLOAT, MPI_SUM, MPI_COMM_WORLD);
    consume(bench, bench->sum, count);
}

static double time_us(struct bench *bench, void (*once)(struct bench *, size_t), size_t count, unsigned repeats)
{
    MPI_Barrier(MPI_COMM_WORLD);
    const uint64_t begin = clock_mono_ns();
    for (unsigned i = 0; i < repeats; i++)
        once(bench, count);
    return (double)(clock_mono_ns() - begin) / 1e3 / repeats;
}

static int by_value(const void *a, const void *b)
{
    const double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static void measure(struct bench *bench, size_t bytes)
{
    static void (*const ways[])(struct bench *, size_t) = {floor_once, shm_once, mpi_gather_once, mpi_reduce_once};
    double times[4][ROUNDS];
    const unsigned repeats = bytes > 262144 ? 20 : 200;
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (size_t w = 0; w < COUNT_OF(ways); w++)
            times[w][round] = time_us(bench, ways[w], bytes / sizeof(float), repeats);
    }
    for (size_t w = 0; w < COUNT_OF(ways); w++)
        qsort(times[w], ROUNDS, sizeof(double), by_value);
    if (bench->rank != 0)
        return;
    printf("bytes=%zu floor=%.2f own=%.2f allgather=%.2f allreduce=%.2f best: floor=%.2f own=%.2f allgather=%.2f "
           "allreduce=%.2f\n",
           bytes, times[0][ROUNDS / 2], times[1][ROUNDS / 2], times[2][ROUNDS / 2], times[3][ROUNDS / 2], times[0][0],
           times[1][0], times[2][0], times[3][0]);
}

/* The launcher closes what it doesn't know, so rank 0's memory file is opened through /proc. */
static void *map_of_rank_0(int rank, size_t bytes)
{
    int address[2] = {0};
    int fd = -1;
    if (rank == 0) {
        fd = memfd_create("bench_gather", MFD_CLOEXEC);
        CHECK(fd >= 0 && ftruncate(fd, (off_t)bytes) == 0);
        address[0] = (int)getpid();
        address[1] = fd;
    }
    MPI_Bcast(address, 2, MPI_INT, 0, MPI_COMM_WORLD);
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/fd/%d", address[0], address[1]);
    if (rank != 0)
        fd = open(path, O_RDWR | O_CLOEXEC);
    void *mapping = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, fd, 0);
    CHECK(mapping != MAP_FAILED);
    return mapping;
}

int main(int argc, char **argv)
{
    struct bench bench = {0};
    int size;
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &bench.rank);
    MPI_Comm_size(MPI_COMM_WORLD, &size);
    CHECK(size == 2);
    const size_t shared_bytes = 2 * FLOATS_MAX * sizeof(float), bytes = group_shm_bytes(2, shared_bytes);
    void *mapping = map_of_rank_0(bench.rank, bytes);
    if (bench.rank == 0)
        group_shm_format(mapping, 2, shared_bytes);
    MPI_Barrier(MPI_COMM_WORLD);
    const struct pipe_limits limits = {1, 1, 1, 0};
    struct error error;
    CHECK(group_shm_open(mapping, bytes, (unsigned)bench.rank, 2, &limits, true, &bench.group, &error) == STATUS_OK);
    bench.shared = bench.group->ops->shared(bench.group, shared_bytes);
    bench.own = mem_new_array(float, FLOATS_MAX);
    bench.whole = mem_new_array(float, FLOATS_MAX);
    bench.sum = mem_new_array(float, FLOATS_MAX);
    static const size_t sizes[] = {8 << 10, 64 << 10, 1 << 20};
    for (size_t i = 0; i < COUNT_OF(sizes); i++)
        measure(&bench, sizes[i]);
    group_shm_close(bench.group);
    mem_free(bench.own);
    mem_free(bench.whole);
    mem_free(bench.sum);
    munmap(mapping, bytes);
    MPI_Finalize();
    return bench.sink == 0.5 ? 1 : 0;
}
