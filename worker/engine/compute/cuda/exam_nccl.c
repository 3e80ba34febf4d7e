/* cuda/exam_nccl: see exam.h. All that can fail for want of memory is done before the ranks meet, so that none waits
 * for one that will not come. */
#include "worker/engine/compute/cuda/exam.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "worker/engine/compute/cuda/ranks_nccl.h"

enum { COLUMNS = 14336, TOKENS = 256, SMALL_COLUMNS = 2048, PACK = 16, REPEATS = 5 };
static const double patience_s = 20;

struct exam;

struct member {
    struct exam *exam;
    struct cuda_ranks ranks;
    float *data;       /* [2][TOKENS][COLUMNS], on the device: whole rows, then the rank's slice */
    float *host;       /* [TOKENS][COLUMNS], to fill and to compare */
    bool worked;       /* every gather and sum was right */
    double times_s[3]; /* gather of many tokens, sum of as much, gather of one token */
};

struct exam {
    ncclUniqueId id;
    unsigned count;
    pthread_mutex_t door; /* the ranks meet when it opens: all have a thread then, or `called_off` is set */
    bool called_off;
    struct member members[CUDA_EXAM_DEVICES_MAX];
};

/* Columns as a matrix's rows are split: whole packs, the first ranks have one more. */
static struct cuda_area area_of(const struct member *member, size_t rows, size_t columns, size_t *first)
{
    const size_t packs = columns / PACK, count = member->exam->count;
    for (size_t i = 0; i <= count; i++)
        first[i] = PACK * (packs / count * i + (i < packs % count ? i : packs % count));
    return (struct cuda_area){.own = member->data + (size_t)TOKENS * COLUMNS,
                              .whole = member->data,
                              .rows = rows,
                              .element_bytes = sizeof(float),
                              .multiple = PACK,
                              .first = first};
}

/* What should stand there in the end; every float of an area differs from its neighbours. */
static float content(size_t row, size_t column)
{
    return (float)((row * 31 + column) % 4093);
}

/* The rank's slice as it should be, and the whole rows wrong. */
static bool fill(struct member *member, const struct cuda_area *area)
{
    struct cuda_ranks *ranks = &member->ranks;
    const size_t first = area->first[ranks->rank], width = area->first[ranks->rank + 1] - first;
    for (size_t at = 0; at < area->rows * width; at++)
        member->host[at] = content(at / width, first + at % width);
    return cuda_ranks_cuda(ranks, cudaMemset(area->whole, 0, sizeof(float) * TOKENS * COLUMNS), "clearing memory") &&
           cuda_ranks_cuda(
               ranks,
               cudaMemcpy((void *)area->own, member->host, area->rows * width * sizeof(float), cudaMemcpyHostToDevice),
               "a copy to it");
}

static bool compare(struct member *member, const struct cuda_area *area, float times)
{
    struct cuda_ranks *ranks = &member->ranks;
    const size_t columns = area->first[ranks->ranks];
    if (!cuda_ranks_cuda(
            ranks, cudaMemcpy(member->host, area->whole, area->rows * columns * sizeof(float), cudaMemcpyDeviceToHost),
            "a copy from it"))
        return false;
    for (size_t at = 0; at < area->rows * columns; at++) {
        const float got = member->host[at], want = times * content(at / columns, at % columns);
        if (got < want || got > want) {
            (void)snprintf(ranks->error, sizeof(ranks->error), "device %d: row %zu, column %zu is %g, not %g",
                           ranks->device, at / columns, at % columns, (double)got, (double)want);
            return false;
        }
    }
    return true;
}

static bool sum(struct cuda_ranks *ranks, const struct cuda_area *area)
{
    return cuda_ranks_nccl(ranks,
                           ncclAllReduce(area->whole, area->whole, area->rows * area->first[ranks->ranks], ncclFloat,
                                         ncclSum, ranks->comm, ranks->stream),
                           "an all-reduce");
}

/* Seconds of one, of several that follow each other; 0: it failed. */
static double time_of(struct member *member, const struct cuda_area *area,
                      bool (*operation)(struct cuda_ranks *, const struct cuda_area *))
{
    double begin_s = 0;
    for (int repeat = -2; repeat < REPEATS; repeat++) {
        if (repeat == 0)
            begin_s = cuda_ranks_now_s();
        if (!operation(&member->ranks, area) || !cuda_ranks_wait(&member->ranks, patience_s))
            return 0;
    }
    return (cuda_ranks_now_s() - begin_s) / REPEATS;
}

static bool try_gather(struct member *member, size_t rows, size_t columns, double *time_s)
{
    size_t first[CUDA_EXAM_DEVICES_MAX + 1];
    const struct cuda_area area = area_of(member, rows, columns, first);
    return fill(member, &area) && (*time_s = time_of(member, &area, cuda_ranks_gather)) > 0 &&
           compare(member, &area, 1);
}

/* Sums what the gather left: once to compare, then for the time, when the values mean nothing any more. */
static bool try_sum(struct member *member, double *time_s)
{
    size_t first[CUDA_EXAM_DEVICES_MAX + 1];
    const struct cuda_area area = area_of(member, TOKENS, COLUMNS, first);
    return sum(&member->ranks, &area) && cuda_ranks_wait(&member->ranks, patience_s) &&
           compare(member, &area, (float)member->exam->count) && (*time_s = time_of(member, &area, sum)) > 0;
}

static void *run(void *argument)
{
    struct member *member = argument;
    const unsigned rank = (unsigned)(member - member->exam->members);
    (void)pthread_mutex_lock(&member->exam->door);
    const bool called_off = member->exam->called_off;
    (void)pthread_mutex_unlock(&member->exam->door);
    if (called_off)
        return NULL;
    member->worked = cuda_ranks_join(&member->ranks, member->exam->id, rank, member->exam->count) &&
                     try_gather(member, TOKENS, COLUMNS, &member->times_s[0]) && try_sum(member, &member->times_s[1]) &&
                     try_gather(member, 1, SMALL_COLUMNS, &member->times_s[2]);
    return NULL;
}

static bool prepare(struct member *member, int device)
{
    const size_t floats = (size_t)TOKENS * COLUMNS;
    member->host = malloc(floats * sizeof(float));
    return cuda_ranks_prepare(&member->ranks, device,
                              sizeof(float) * TOKENS * (COLUMNS + PACK * member->exam->count)) &&
           cuda_ranks_cuda(&member->ranks, cudaMalloc((void **)&member->data, 2 * floats * sizeof(float)),
                           "allocating memory") &&
           cuda_ranks_cuda(&member->ranks, member->host != NULL ? cudaSuccess : cudaErrorMemoryAllocation,
                           "out of host memory");
}

static void close_member(struct member *member)
{
    (void)cudaSetDevice(member->ranks.device);
    (void)cudaFree(member->data);
    free(member->host);
    cuda_ranks_close(&member->ranks);
}

static void meet(struct exam *exam)
{
    pthread_t threads[CUDA_EXAM_DEVICES_MAX];
    unsigned started = 0;
    (void)pthread_mutex_lock(&exam->door);
    while (started < exam->count && pthread_create(&threads[started], NULL, run, &exam->members[started]) == 0)
        started++;
    exam->called_off = started < exam->count;
    if (exam->called_off)
        (void)snprintf(exam->members[started].ranks.error, sizeof(exam->members[started].ranks.error),
                       "device %u: can't start its thread", started);
    (void)pthread_mutex_unlock(&exam->door);
    for (unsigned i = 0; i < started; i++)
        (void)pthread_join(threads[i], NULL);
}

/* The slowest rank's times: what a step would wait for. */
static void report(const struct exam *exam, struct cuda_exam *out)
{
    double slowest_s[3] = {0};
    out->worked = exam->count > 0;
    for (unsigned i = 0; i < exam->count; i++) {
        const struct member *member = &exam->members[i];
        for (size_t t = 0; t < 3; t++)
            slowest_s[t] = member->times_s[t] > slowest_s[t] ? member->times_s[t] : slowest_s[t];
        out->worked = out->worked && member->worked;
        if (out->error[0] == '\0')
            memcpy(out->error, member->ranks.error, sizeof(out->error));
    }
    if (!out->worked)
        return;
    out->gather_bytes_per_s = (double)TOKENS * COLUMNS * sizeof(float) / slowest_s[0];
    out->reduce_bytes_per_s = (double)TOKENS * COLUMNS * sizeof(float) / slowest_s[1];
    out->gather_small_s = slowest_s[2];
}

__attribute__((visibility("default"))) void cuda_exam(struct cuda_exam *out)
{
    static struct exam exam;
    int version = 0, count = 0;
    struct cuda_ranks none = {0};
    exam = (struct exam){.door = PTHREAD_MUTEX_INITIALIZER};
    *out = (struct cuda_exam){0};
    if (ncclGetVersion(&version) == ncclSuccess)
        out->nccl_version = (unsigned)version;
    const cudaError_t found = cudaGetDeviceCount(&count);
    if (found != cudaSuccess || count == 0) {
        (void)snprintf(out->error, sizeof(out->error), "no device: %s", cudaGetErrorString(found));
        return;
    }
    exam.count = out->devices = (unsigned)(count < CUDA_EXAM_DEVICES_MAX ? count : CUDA_EXAM_DEVICES_MAX);
    bool good = cuda_ranks_nccl(&none, ncclGetUniqueId(&exam.id), "NCCL failed to initialise");
    for (unsigned i = 0; i < exam.count; i++) {
        exam.members[i].exam = &exam;
        good = good && prepare(&exam.members[i], (int)i);
    }
    if (good)
        meet(&exam);
    memcpy(out->error, none.error, sizeof(out->error));
    report(&exam, out);
    for (unsigned i = 0; i < exam.count; i++)
        close_member(&exam.members[i]);
}
